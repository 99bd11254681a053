/**
 * Keys that were read beyond a page and not told yet, kept for whoever comes for the next one.
 *
 * They are found by a cursor that was drawn for them: a scan that began later is never given what
 * was read before it began, also when it comes to the same place.
 */
import type { Key } from "../../core/model/ring/key.ts";

export interface KeyRest {
  readonly keys: readonly Key[];
  /** The place of each. */
  readonly places: readonly number[];
  /** So many of them are told. */
  readonly told: number;
  /** Where reading goes on. */
  readonly next: number;
}

const RESTS_MAX = 64;
/** In all of them together, but for one that is longer by itself. */
const KEYS_MAX = 1_000_000;

export class KeyRests {
  /** The oldest first. */
  readonly #rests: Map<string, KeyRest> = new Map();
  #keys = 0;

  keep(under: string, cursor: number, rest: KeyRest): void {
    this.#rests.set(nameOf(under, cursor), rest);
    this.#keys += rest.keys.length;
    for (const name of this.#rests.keys()) {
      const isFull = this.#rests.size > RESTS_MAX || this.#keys > KEYS_MAX;
      if (!isFull || this.#rests.size === 1) break;
      this.#drop(name);
    }
  }

  take(under: string, cursor: number): KeyRest | undefined {
    return this.#drop(nameOf(under, cursor));
  }

  #drop(name: string): KeyRest | undefined {
    const rest = this.#rests.get(name);
    if (rest === undefined) return undefined;
    this.#rests.delete(name);
    this.#keys -= rest.keys.length;
    return rest;
  }
}

function nameOf(under: string, cursor: number): string {
  return `${cursor} ${under}`;
}
