/**
 * The record that is stored for each key, and the join that merges two copies of it. All data types
 * share this record and this join. See docs/internals/causality.md.
 *
 * A record consists of a context, which holds every dot that this copy has seen, and the live dots
 * among them. A dot that is in the context but not live was overwritten or deleted. The join has
 * one rule:
 *
 *     keep a dot that is live on both sides, or live on one side and unseen by the other
 *
 *     A  seen {a1, b1}       live a1, b1        join: seen {a1, b1, b2}, live b1, b2
 *     B  seen {a1, b2}       live b2            (B saw a1 and no longer has it, so a1 is dropped)
 *
 * The join ignores data types: a dot's path and kind select the view that reads it, and its payload
 * is opaque here. The join is commutative, associative and idempotent, so deltas may be lost,
 * duplicated and reordered in transit. A delta is also a record: the new dots plus the context that
 * they cover. A record without live dots is a tombstone.
 *
 * Counters need extra state, because a counter dot holds the running sum of its actor. A
 * `CounterReset` records how much of that sum was removed, and the join keeps the latest reset for
 * each actor and path.
 *
 * The design combines a dotted version vector set (Almeida et al., "Scalable and Accurate Causality
 * Tracking") with a causal delta store whose dots have paths.
 */
import type { Decimal } from "../../base/decimal.ts";
import { type Actor, compareActors } from "./actor.ts";
import type { CausalContext } from "./context.ts";
import { contains, descends, EMPTY_CONTEXT, joinContexts, withDot } from "./context.ts";

/**
 * Dot kind: a value. A plain value is a register at the empty path (see `register.ts`). Here, a
 * register is a dot that holds a value, and is unrelated to a consensus register.
 */
export const REGISTER = 1;
/** Dot kind: a register whose payload includes the time at which its value expires. */
export const EXPIRING = 2;
/** Dot kind: the running sum of one actor's increments to a counter (see `counter.ts`). */
export const COUNT = 3;
/** Dot kind: the expiry time of the whole key (see `keyExpiryOf` in `register.ts`). */
export const KEY_TTL = 4;
/** Dot kind: shows that a collection has more parts in chunk rows (see `crdt/data-type.ts`). */
export const MARKER = 5;

/** One live write. The actor and `n` identify it uniquely within its key. */
export interface Dot extends Actor {
  readonly n: number;
  readonly kind: number;
  /**
   * A binary string that names a field, member or element within the key. It is empty for the key's
   * own value.
   */
  readonly path: string;
  readonly payload: Uint8Array;
}

/**
 * Records the removal of a counter: the chain that this actor started at dot `since` was removed
 * when it had reached `sum` at dot `n`. The actor may have extended the chain concurrently. An
 * actor that starts a new chain no longer extends earlier ones, so only the latest reset is kept,
 * and a key that is repeatedly incremented and deleted does not grow.
 */
export interface CounterReset extends Actor {
  readonly path: string;
  readonly since: number;
  readonly n: number;
  readonly sum: Decimal;
}

export const NO_RESETS: readonly CounterReset[] = [];

/** An immutable copy of a key's state, or a delta to it. */
export class CausalRecord {
  readonly context: CausalContext;
  /** The live dots, sorted by actor and then number. All of them are in the context. */
  readonly dots: readonly Dot[];
  /** Sorted by actor and path, with at most one reset for each pair. */
  readonly resets: readonly CounterReset[];

  constructor(
    context: CausalContext,
    dots: readonly Dot[],
    resets: readonly CounterReset[] = NO_RESETS,
  ) {
    this.context = context;
    this.dots = dots;
    this.resets = resets.length === 0 ? NO_RESETS : resets;
  }

  get isTombstone(): boolean {
    return this.dots.length === 0;
  }

  /** Merges two records. If the result equals one of them, that record is returned. */
  join(other: CausalRecord): CausalRecord {
    if (this === other || other.context.length === 0) return this;
    if (this.context.length === 0) return other;
    const resets = joinResets(this.resets, other.resets);
    if (resets === other.resets && replaces(other, this)) return other;
    const dots = joinDots(this, other);
    const context = joinContexts(this.context, other.context);
    const isThis = context === this.context && resets === this.resets;
    if (isThis && sameDots(dots, this.dots)) return this;
    // If the contexts are equal, `joinContexts` returns the first, but the result may still equal
    // `other`.
    const isOther = context === other.context || descends(other.context, context);
    const isOtherComplete =
      isOther && sameResets(resets, other.resets) && sameDots(dots, other.dots);
    return isOtherComplete ? other : new CausalRecord(context, dots, resets);
  }

  /** Returns true if joining `other` would change nothing. */
  absorbs(other: CausalRecord): boolean {
    return descends(this.context, other.context) && this.join(other) === this;
  }
}

export const EMPTY_RECORD: CausalRecord = new CausalRecord(EMPTY_CONTEXT, []);

/** Returns the delta of a write: one new dot, and the context that it replaces. */
export function putDelta(
  covered: CausalContext,
  dot: Dot,
  resets?: readonly CounterReset[],
): CausalRecord {
  return new CausalRecord(withDot(covered, dot, dot.n), [dot], resets);
}

/** Returns the delta of a delete: the context that it removes, and no new dot. */
export function deleteDelta(
  covered: CausalContext,
  resets?: readonly CounterReset[],
): CausalRecord {
  return new CausalRecord(covered, [], resets);
}

type ResetKey = Actor & Pick<CounterReset, "path">;
type ResetVersion = Pick<CounterReset, "since" | "n">;

/** Orders resets by actor and path. Of two resets that compare equal, the later one wins a join. */
export function compareResets(left: ResetKey, right: ResetKey): number {
  const order = compareActors(left, right);
  if (order !== 0 || left.path === right.path) return order;
  return left.path < right.path ? -1 : 1;
}

export function isLaterReset(reset: ResetVersion, other: ResetVersion): boolean {
  return reset.since !== other.since ? reset.since > other.since : reset.n > other.n;
}

export function compareDots(left: Dot, right: Dot): number {
  const order = compareActors(left, right);
  return order !== 0 ? order : left.n - right.n;
}

/**
 * Detects a plain overwrite without joining: `later` has seen everything in `earlier`, and
 * `earlier` has seen none of the live dots of `later`.
 */
function replaces(later: CausalRecord, earlier: CausalRecord): boolean {
  if (later.dots.length === 0 || !descends(later.context, earlier.context)) return false;
  for (const dot of later.dots) if (contains(earlier.context, dot, dot.n)) return false;
  return true;
}

/**
 * Keeps the later reset for each actor and path. If the result equals one of the arguments, that
 * argument is returned.
 */
function joinResets(
  left: readonly CounterReset[],
  right: readonly CounterReset[],
): readonly CounterReset[] {
  if (left === right || right.length === 0) return left;
  if (left.length === 0) return right;
  const joined: CounterReset[] = [];
  let i = 0;
  let j = 0;
  while (i < left.length || j < right.length) {
    const order =
      i >= left.length ? 1 : j >= right.length ? -1 : compareResets(left[i]!, right[j]!);
    if (order < 0) joined.push(left[i++]!);
    else if (order > 0) joined.push(right[j++]!);
    else {
      joined.push(isLaterReset(right[j]!, left[i]!) ? right[j]! : left[i]!);
      i++;
      j++;
    }
  }
  if (sameResets(joined, left)) return left;
  return sameResets(joined, right) ? right : joined;
}

function sameResets(left: readonly CounterReset[], right: readonly CounterReset[]): boolean {
  if (left === right) return true;
  if (left.length !== right.length) return false;
  return left.every((reset, index) => {
    const other = right[index]!;
    return compareResets(reset, other) === 0 && reset.since === other.since && reset.n === other.n;
  });
}

function joinDots(left: CausalRecord, right: CausalRecord): readonly Dot[] {
  const joined: Dot[] = [];
  const a = left.dots;
  const b = right.dots;
  let i = 0;
  let j = 0;
  while (i < a.length || j < b.length) {
    const order = i >= a.length ? 1 : j >= b.length ? -1 : compareDots(a[i]!, b[j]!);
    if (order === 0) {
      joined.push(a[i]!);
      i++;
      j++;
    } else if (order < 0) {
      const dot = a[i++]!;
      if (!contains(right.context, dot, dot.n)) joined.push(dot);
    } else {
      const dot = b[j++]!;
      if (!contains(left.context, dot, dot.n)) joined.push(dot);
    }
  }
  return joined;
}

function sameDots(left: readonly Dot[], right: readonly Dot[]): boolean {
  if (left.length !== right.length) return false;
  for (let i = 0; i < left.length; i++) {
    if (compareDots(left[i]!, right[i]!) !== 0) return false;
  }
  return true;
}
