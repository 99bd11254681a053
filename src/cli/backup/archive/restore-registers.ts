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
import type { Door } from "../../../client/request/door.ts";
import { type ErrorCode, GrammeError } from "../../../client/request/gramme-error.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { keyText } from "./manifest.ts";
import { RegisterCalls } from "./register-calls.ts";

/** What stands in the way of a register. */
export type RegisterObstacle = "another-value" | "deleted" | "ordinary-value";

/** A register that was left as it is in the cluster. */
export interface LeftRegister extends ReturnType<typeof keyText> {
  readonly found: RegisterObstacle;
}

export interface RegistersReport {
  readonly put: number;
  /** They had the same value already. */
  readonly same: number;
  readonly left: { readonly count: number; readonly rows: readonly LeftRegister[] };
  /** Why a register may not be there now, and how often. */
  readonly failures: ReadonlyMap<ErrorCode, number>;
}

/** Of registers that were left as they are so many are named. */
const NAMED_MAX = 1_000;
const OPEN_MAX = 32;

export class RestoredRegisters {
  readonly #calls: RegisterCalls;
  readonly #open: Set<Promise<void>> = new Set();
  readonly #left: LeftRegister[] = [];
  readonly #failures: Map<ErrorCode, number> = new Map();
  #put = 0;
  #same = 0;
  #leftCount = 0;

  constructor(door: Door) {
    this.#calls = new RegisterCalls(door);
  }

  /** Resolves when there is room for another one. */
  async add(key: Key, value: Uint8Array): Promise<void> {
    while (this.#open.size >= OPEN_MAX) await Promise.race(this.#open);
    const open: Promise<void> = this.#restore(key, value).finally(() => this.#open.delete(open));
    this.#open.add(open);
  }

  async end(): Promise<RegistersReport> {
    await Promise.all(this.#open);
    const left = { count: this.#leftCount, rows: this.#left };
    return { put: this.#put, same: this.#same, left, failures: this.#failures };
  }

  async #restore(key: Key, value: Uint8Array): Promise<void> {
    try {
      let found = await this.#calls.get(key);
      if (found.value === undefined && !found.isDeleted) {
        if (await this.#calls.create(key, value)) return void this.#put++;
        // Somebody was faster.
        found = await this.#calls.get(key);
      }
      if (found.value === undefined) this.#leave(key, "deleted");
      else if (Buffer.compare(found.value, value) === 0) this.#same++;
      else this.#leave(key, "another-value");
    } catch (error) {
      if (!(error instanceof GrammeError)) throw error;
      const { code } = error;
      if (code === "INVALID_REQUEST") this.#leave(key, "ordinary-value");
      else this.#failures.set(code, (this.#failures.get(code) ?? 0) + 1);
    }
  }

  #leave(key: Key, found: RegisterObstacle): void {
    this.#leftCount++;
    if (this.#left.length < NAMED_MAX) this.#left.push({ ...keyText(key), found });
  }
}
