/**
 * Restores registers (keys of `cas` buckets) with ordinary put-if-absent requests. Any existing
 * state of the key stays, and the key is reported as skipped.
 *
 *     in the backup   in the cluster     result
 *     x               never existed      x is written
 *     x               x                  no change, so a restore can be repeated
 *     x               y                  y stays
 *     x               deleted            stays deleted, so a released lock stays free
 *     x, now expired  any                no change
 *     x               a non-cas value    that value stays, and no register is created
 *
 * Once a delete has been garbage-collected, the key looks as if it never existed.
 */
import type { Backend } from "../../../client/request/backend.ts";
import { type ErrorCode, GrammeError } from "../../../client/request/gramme-error.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type BackedUpValue, decodeBackedUpValue } from "./backup-format.ts";
import { printableKey } from "./manifest.ts";
import { BackupRegisterClient } from "./register-client.ts";

/** The reason why a register was not restored. */
export type RegisterSkipReason = "another-value" | "deleted" | "expired" | "ordinary-value";

/** A register that the restore left unchanged because of conflicting state in the cluster. */
export interface SkippedRegister extends ReturnType<typeof printableKey> {
  readonly reason: RegisterSkipReason;
}

export interface RegisterRestoreReport {
  readonly created: number;
  /** The number of registers that already had the backed-up value. */
  readonly unchanged: number;
  readonly skipped: { readonly count: number; readonly rows: readonly SkippedRegister[] };
  /** The number of registers that may not have been restored, by error code. */
  readonly failures: ReadonlyMap<ErrorCode, number>;
}

/** The maximum number of skipped registers that a report lists. */
const LISTED_MAX = 1_000;
const CONCURRENT_WRITES = 32;

export class RegisterRestore {
  readonly #calls: BackupRegisterClient;
  readonly #inFlight: Set<Promise<void>> = new Set();
  readonly #skipped: SkippedRegister[] = [];
  readonly #failures: Map<ErrorCode, number> = new Map();
  #created = 0;
  #unchanged = 0;
  #skippedCount = 0;

  constructor(backend: Backend) {
    this.#calls = new BackupRegisterClient(backend);
  }

  /** Resolves when the write has started, after waiting for a free slot. */
  async add(key: Key, entry: Uint8Array): Promise<void> {
    while (this.#inFlight.size >= CONCURRENT_WRITES) await Promise.race(this.#inFlight);
    const inFlight: Promise<void> = this.#restore(key, decodeBackedUpValue(entry)).finally(() =>
      this.#inFlight.delete(inFlight),
    );
    this.#inFlight.add(inFlight);
  }

  async end(): Promise<RegisterRestoreReport> {
    await Promise.all(this.#inFlight);
    const skipped = { count: this.#skippedCount, rows: this.#skipped };
    return {
      created: this.#created,
      unchanged: this.#unchanged,
      skipped,
      failures: this.#failures,
    };
  }

  async #restore(key: Key, { value, expiresAtMs }: BackedUpValue): Promise<void> {
    const ttlMs = expiresAtMs === 0 ? 0 : expiresAtMs - Date.now();
    if (expiresAtMs > 0 && ttlMs <= 0) return this.#skip(key, "expired");
    try {
      let found = await this.#calls.get(key);
      if (found.value === undefined && !found.isDeleted) {
        if (await this.#calls.create(key, value, ttlMs)) return void this.#created++;
        // Another client created the key first.
        found = await this.#calls.get(key);
      }
      if (found.value === undefined) this.#skip(key, "deleted");
      else if (Buffer.compare(found.value, value) === 0) this.#unchanged++;
      else this.#skip(key, "another-value");
    } catch (error) {
      if (!(error instanceof GrammeError)) throw error;
      const { code } = error;
      if (code === "INVALID_REQUEST") this.#skip(key, "ordinary-value");
      else this.#failures.set(code, (this.#failures.get(code) ?? 0) + 1);
    }
  }

  #skip(key: Key, found: RegisterSkipReason): void {
    this.#skippedCount++;
    if (this.#skipped.length < LISTED_MAX) {
      this.#skipped.push({ ...printableKey(key), reason: found });
    }
  }
}
