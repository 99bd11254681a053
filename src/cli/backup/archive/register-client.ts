/**
 * Reads and writes single keys for backup and restore, mostly registers (keys of `cas` buckets). It
 * uses ordinary client requests with many more retries, because a majority of replicas may be
 * restarting. Once the retries run out, later requests get one attempt each until one succeeds.
 */
import { RECORD_QUERY, storedRecordOf } from "../../../client/api/collections/collection-handle.ts";
import type { Backend } from "../../../client/request/backend.ts";
import { Call, type SuccessOutcome, type CallScope } from "../../../client/request/call.ts";
import { defaultMode } from "../../../client/request/declared-settings.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { requestContext } from "../../../client/request/version.ts";
import type { RowBackend } from "../../../client/scan/row-backend.ts";
import { RatioBudget } from "../../../core/base/ratio-budget.ts";
import type { CausalRecord } from "../../../core/model/causality/record.ts";
import { bucketOf, type Key } from "../../../core/model/ring/key.ts";
import { ABSENT, decodeVersion } from "../../../core/protocol/cas-options.ts";
import { clientRequest, type ClientRequest } from "../../../core/protocol/requests.ts";

/** The cluster access that backup and restore need. `RemoteClient` provides it. */

export interface BackupBackend extends Backend, RowBackend {}

export interface FoundRegister {
  readonly value: Uint8Array | undefined;
  /** The wall-clock time at which the value expires, or 0 if it has no TTL. */
  readonly expiresAtMs: number;
  /** True if the replicas still have a record of the key's deletion. */
  readonly isDeleted: boolean;
}

type RequestFields = Pick<ClientRequest, "operation" | "key"> & Partial<ClientRequest>;

const TIMEOUT_MS = 5_000;
const FAIL_FAST_TIMEOUT_MS = 1_000;
const RETRIES = 50;
/** The retry budget is not shared, so it allows one retry per request plus this burst. */
const RETRY_BURST = 1_000;

export class BackupRegisterClient {
  readonly #scope: CallScope;
  #isFailingFast = false;
  /** Lowered when a node rejects a timeout as too long. */
  #timeoutMsMax = TIMEOUT_MS;

  constructor(backend: Backend) {
    this.#scope = { backend, retryBudget: new RatioBudget(1, RETRY_BURST), isClosed: false };
  }

  /** Rejects with a GrammeError. */
  async get(key: Key): Promise<FoundRegister> {
    const done = await this.#send({ operation: "get", key });
    const { counter, expiresAtMs } = decodeVersion(done.context) ?? ABSENT;
    if (done.kind === "found") {
      return { value: done.siblings[0]!.value, expiresAtMs, isDeleted: false };
    }
    // A register that never existed has ballot counter 0.
    return { value: undefined, expiresAtMs, isDeleted: counter > 0 };
  }

  /** Returns the live part of an ordinary key's record, once a majority of replicas stores it. */
  async getRecord(key: Key): Promise<CausalRecord> {
    const request = { operation: "query", key, value: RECORD_QUERY, session: true } as const;
    return storedRecordOf(await this.#send({ ...request, mode: this.#ordinaryMode(key) }));
  }

  /** Whether an ordinary read of the key succeeds. It fails if the key has a cas value. */
  isOrdinary(key: Key): Promise<boolean> {
    const read = this.#send({ operation: "get", key, mode: this.#ordinaryMode(key) });
    return read.then(() => true).catch(() => false);
  }

  /** Deletes an ordinary key. */
  async delete(key: Key): Promise<void> {
    await this.#send({ operation: "delete", key, session: true, mode: this.#ordinaryMode(key) });
  }

  /**
   * Returns false if `ifAbsent` is set and the key has a value. Other failures reject with a
   * GrammeError.
   */
  async put(key: Key, value: Uint8Array, ttlMs: number, ifAbsent: boolean): Promise<boolean> {
    const context = requestContext("cas", "put", { ifAbsent });
    try {
      await this.#send({ operation: "put", key, value, context, ttlMs });
      return true;
    } catch (error) {
      if (GrammeError.is(error, "CONFLICT")) return false;
      throw error;
    }
  }

  /** In a bucket that is declared as cas, the node rejects a request with the returned mode. */
  #ordinaryMode(key: Key): ClientRequest["mode"] {
    const declared = defaultMode(this.#scope.backend, bucketOf(key));
    return declared === "cas" ? "overwrite" : declared;
  }

  async #send(fields: RequestFields): Promise<SuccessOutcome> {
    const timeoutMs = Math.min(
      this.#isFailingFast ? FAIL_FAST_TIMEOUT_MS : TIMEOUT_MS,
      this.#timeoutMsMax,
    );
    const request = clientRequest({ mode: "cas", ...fields, timeoutMs });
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

/** Returns the node's timeout limit if the request was rejected for exceeding it. */
function timeoutLimitFrom(error: unknown, timeoutMs: number): number | undefined {
  if (!GrammeError.is(error, "INVALID_REQUEST") || error.got !== timeoutMs) return undefined;
  return error.needed !== undefined && error.needed < timeoutMs ? error.needed : undefined;
}
