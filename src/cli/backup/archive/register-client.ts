/**
 * Registers of `cas` buckets as any client reads and writes them, with more patience: a majority of
 * the owners may just be restarting. Once that was waited for in vain, the next ones are asked once
 * each, until one is answered.
 */
import type { Backend } from "../../../client/request/backend.ts";
import { Call, type SuccessOutcome, type CallScope } from "../../../client/request/call.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { requestContext } from "../../../client/request/version.ts";
import type { RowBackend } from "../../../client/scan/row-backend.ts";
import { RatioBudget } from "../../../core/base/ratio-budget.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { decodeVersion } from "../../../core/protocol/cas-options.ts";
import { clientRequest, type ClientRequest } from "../../../core/protocol/requests.ts";

/** The way of backups and restores to the nodes: `RemoteClient`. */

export interface BackupBackend extends Backend, RowBackend {}

export interface FoundRegister {
  readonly value: Uint8Array | undefined;
  /** There was one, as far as the owners know. */
  readonly isDeleted: boolean;
}

type RequestFields = Pick<ClientRequest, "operation" | "key"> & Partial<ClientRequest>;

const TIMEOUT_MS = 5_000;
const FAIL_FAST_TIMEOUT_MS = 1_000;
const RETRIES = 50;
/** Nobody else asks here: each request may be asked again, and so many more than once. */
const RETRY_BURST = 1_000;

export class BackupRegisterClient {
  readonly #scope: CallScope;
  #isFailingFast = false;
  /** What the nodes allow, as far as one has said. */
  #timeoutMsMax = TIMEOUT_MS;

  constructor(backend: Backend) {
    this.#scope = { backend, retryBudget: new RatioBudget(1, RETRY_BURST), isClosed: false };
  }

  /** Rejects with a GrammeError. */
  async get(key: Key): Promise<FoundRegister> {
    const done = await this.#send({ operation: "get", key });
    if (done.kind === "found") return { value: done.siblings[0]!.value, isDeleted: false };
    // One that never was has seen no ballot.
    const isDeleted = (decodeVersion(done.context)?.counter ?? 0) > 0;
    return { value: undefined, isDeleted };
  }

  /** False when there is a value already. Rejects with a GrammeError. */
  async create(key: Key, value: Uint8Array): Promise<boolean> {
    const context = requestContext("cas", "put", { ifAbsent: true });
    try {
      await this.#send({ operation: "put", key, value, context });
      return true;
    } catch (error) {
      if (GrammeError.is(error, "CONFLICT")) return false;
      throw error;
    }
  }

  async #send(fields: RequestFields): Promise<SuccessOutcome> {
    const timeoutMs = Math.min(
      this.#isFailingFast ? FAIL_FAST_TIMEOUT_MS : TIMEOUT_MS,
      this.#timeoutMsMax,
    );
    const request = clientRequest({ ...fields, mode: "cas", timeoutMs });
    const retries = this.#isFailingFast ? 0 : RETRIES;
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

/** Of a node that lets no request take as long as this one was given; else nothing. */
function timeoutLimitFrom(error: unknown, timeoutMs: number): number | undefined {
  if (!GrammeError.is(error, "INVALID_REQUEST") || error.got !== timeoutMs) return undefined;
  return error.needed !== undefined && error.needed < timeoutMs ? error.needed : undefined;
}
