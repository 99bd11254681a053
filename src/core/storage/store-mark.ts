/**
 * A store mark records the progress of a row store: a random ID chosen at creation, and a counter
 * that increases with every write. The node identity holds the last known mark, so a boot can
 * detect rows that were restored separately or belong to another store.
 *
 *     identity   store A, 250    store A, 250    store A, 250    store A, 0      no mark
 *     rows       store A, 260    store A, 130    store B, 900    store C, 0      store A, 130
 *     result     current         rolled back     other store     never written   undecidable
 */
import { bytesEqual } from "../base/bytes.ts";

export interface StoreMark {
  /** The 8-byte store ID. */
  readonly store: Uint8Array;
  /** Never decreases. It is 0 until the first write, which also persists the store ID. */
  readonly writes: number;
}

export const STORE_ID_BYTES = 8;

/** Returns whether `mark` is older than `known` or belongs to another store. */
export function isBehind(mark: StoreMark | undefined, known: StoreMark | undefined): boolean {
  if (mark === undefined || known === undefined || known.writes === 0) return false;
  return mark.writes < known.writes || !bytesEqual(mark.store, known.store);
}
