/**
 * Registers on their way back: each is put on the condition that there is none, by way of the
 * cluster like any change of a client. What is there instead stays, and is told.
 *
 *     in the backup   in the cluster     then
 *     x               never was          x is put
 *     x               x                  nothing: so a restore can be run again
 *     x               y                  y stays
 *     x               was deleted        it stays deleted: a lock that was given back is free
 *     x               an ordinary value  that stays, and there is no register
 *
 * A deletion that the owners have forgotten looks as if there never was a value.
 */
import type { Backend } from "../../../client/request/backend.ts";
import { type ErrorCode, GrammeError } from "../../../client/request/gramme-error.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { printableKey } from "./manifest.ts";
import { BackupRegisterClient } from "./register-client.ts";

/** What stands in the way of a register. */
export type RegisterSkipReason = "another-value" | "deleted" | "ordinary-value";

/** A register that was left as it is in the cluster. */
export interface SkippedRegister extends ReturnType<typeof printableKey> {
  readonly reason: RegisterSkipReason;
}

export interface RegisterRestoreReport {
  readonly created: number;
  /** They had the same value already. */
  readonly unchanged: number;
  readonly skipped: { readonly count: number; readonly rows: readonly SkippedRegister[] };
  /** Why a register may not be there now, and how often. */
  readonly failures: ReadonlyMap<ErrorCode, number>;
}

/** Of registers that were left as they are so many are named. */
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

  /** Resolves when there is room for another one. */
  async add(key: Key, value: Uint8Array): Promise<void> {
    while (this.#inFlight.size >= CONCURRENT_WRITES) await Promise.race(this.#inFlight);
    const inFlight: Promise<void> = this.#restore(key, value).finally(() =>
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

  async #restore(key: Key, value: Uint8Array): Promise<void> {
    try {
      let found = await this.#calls.get(key);
      if (found.value === undefined && !found.isDeleted) {
        if (await this.#calls.create(key, value)) return void this.#created++;
        // Somebody was faster.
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
