/**
 * Reads and writes single keys for a restore. It uses ordinary client requests. Once one of them
 * has missed its deadline, later requests get one attempt each until one succeeds.
 */
import { RECORD_QUERY, storedRecordOf } from "../../client/api/collections/collection-handle.ts";
import type { Backend } from "../../client/request/backend.ts";
import { Call, type SuccessOutcome, type CallScope } from "../../client/request/call.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { RowBackend } from "../../client/scan/row-backend.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { RatioBudget } from "../../core/base/ratio-budget.ts";
import type { CommandCall } from "../../core/commands/command.ts";
import type { CausalRecord } from "../../core/model/causality/record.ts";
import type { Key } from "../../core/model/keys/key.ts";
import { replyOf } from "../../core/protocol/outcomes.ts";
import {
  clientRequest,
  type ClientRequestInit,
  operationOf,
} from "../../core/protocol/requests.ts";
import { FROM_NOW } from "../../core/journal/reads.ts";

/** The cluster access that backup and restore need. `RemoteClient` provides it. */
export interface BackupBackend extends Backend, RowBackend {}

const TIMEOUT_MS = 5_000;
const FAIL_FAST_TIMEOUT_MS = 1_000;

export class KeyClient {
  readonly #backend: BackupBackend;
  readonly #scope: CallScope;
  #isFailingFast = false;
  /** Lowered when a node rejects a timeout as too long. */
  #timeoutMsMax = TIMEOUT_MS;

  constructor(backend: BackupBackend) {
    this.#backend = backend;
    // The window of the restore already limits the requests, and each of them needs its retries.
    this.#scope = { backend, retryBudget: new RatioBudget(1, Infinity), isClosed: false };
  }

  isLinearizable(key: Key): boolean {
    return this.#backend.layout().catalogue.rulesOf(key).isLinearizable;
  }

  /** Returns the live part of the key's record, which a majority of the replicas stores. */
  async read(key: Key): Promise<CausalRecord> {
    return storedRecordOf(await this.#send({ operation: "query", key, body: RECORD_QUERY }));
  }

  async run<Reply>(key: Key, body: CommandCall<Reply>): Promise<Reply> {
    return replyOf(body, await this.#send({ operation: operationOf(body), key, body }));
  }

  /** Runs the commands as one atomic batch. */
  async mutateTogether(calls: readonly (readonly [Key, CommandCall])[]): Promise<void> {
    const unused = { context: EMPTY_BYTES, value: EMPTY_BYTES, ttlMs: 0 };
    const items = calls.map(([key, body]) => ({
      operation: "mutate" as const,
      key,
      body,
      ...unused,
    }));
    await this.#send({ operation: "batch", key: items[0]!.key, body: { checks: [], items } });
  }

  async put(key: Key, value: Uint8Array, ttlMs: number): Promise<void> {
    await this.#send({ operation: "put", key, value, ttlMs });
  }

  async delete(key: Key): Promise<void> {
    await this.#send({ operation: "delete", key });
  }

  /** Returns true unless the members that respond say that the journal is off. */
  async keepsJournal(journal: string): Promise<boolean> {
    const query = { journal, author: "", after: FROM_NOW, bytesMax: 0, prefix: "" } as const;
    const unused = { leaseMs: 0, consumer: "", consumerTime: 0, waits: false };
    const request = { kind: "journal-request", ...query, ...unused } as const;
    const { nodes } = this.#backend.layout();
    const responses = await Promise.all(
      nodes.map(({ id }) => this.#backend.copy(id, request, TIMEOUT_MS)),
    );
    const states = responses.flatMap((each) =>
      each.kind === "journal-response" ? each.isKept : [],
    );
    return states.length === 0 || states.includes(true);
  }

  async #send(fields: ClientRequestInit): Promise<SuccessOutcome> {
    const timeoutMs = Math.min(
      this.#isFailingFast ? FAIL_FAST_TIMEOUT_MS : TIMEOUT_MS,
      this.#timeoutMsMax,
    );
    const session = !this.isLinearizable(fields.key);
    const request = clientRequest({ ...fields, session, timeoutMs });
    const retries = this.#isFailingFast ? 0 : undefined;
    try {
      const done = await new Promise<SuccessOutcome>((resolve, reject) => {
        const caller = { read: (outcome: SuccessOutcome) => outcome, resolve, reject };
        new Call(this.#scope, request, { retries }, caller).start();
      });
      this.#isFailingFast = false;
      return done;
    } catch (error) {
      const timeoutMsMax = timeoutLimitFrom(error, timeoutMs);
      if (timeoutMsMax !== undefined) {
        this.#timeoutMsMax = timeoutMsMax;
        return this.#send(fields);
      }
      this.#isFailingFast = error instanceof GrammeError && error.retryable;
      throw error;
    }
  }
}

/** Returns the node's timeout limit if the request was rejected for exceeding it. */
function timeoutLimitFrom(error: unknown, timeoutMs: number): number | undefined {
  if (!GrammeError.is(error, "INVALID_REQUEST") || error.got !== timeoutMs) return undefined;
  return error.needed !== undefined && error.needed < timeoutMs ? error.needed : undefined;
}
