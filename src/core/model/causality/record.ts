/**
 * The one record that is stored for a key, and its one join (DESIGN: "one record, one type-blind
 * join").
 *
 * A record is a context, everything that this copy has seen, and the live dots among it. A dot that
 * is in the context and not among the live ones has been overwritten or deleted. That is the whole
 * rule of the join:
 *
 *     keep a dot that both have; keep a dot of one side unless the other side has seen it
 *
 *     A  seen {a1, b1}   live a1            join: seen {a1, b1, b2}, live b2
 *     B  seen {a1, b2}   live b2            (B saw a1 and no longer has it, so it is gone)
 *
 * The join knows no types: a dot's path and kind say which view reads it, its payload is opaque
 * here. It is commutative, associative and idempotent, so deltas may be lost, doubled and reordered
 * on the way. A delta is a record too: new dots and the context they cover. A record without live
 * dots is the tombstone.
 *
 * Counters need one thing more, since a dot of theirs stands for all that its actor has ever added:
 * what was removed of it (`Reset`), of which the join keeps the latest of each actor and path.
 *
 * A hybrid of a dotted version vector set (Almeida et al., "Scalable and Accurate Causality
 * Tracking") and a causal delta store with dots at paths.
 */
import type { Actor } from "./actor.ts";
import { compareActors } from "./actor.ts";
import type { CausalContext } from "./context.ts";
import { contains, descends, EMPTY_CONTEXT, joinContexts, withDot } from "./context.ts";

/**
 * What a dot means. Plain values are registers at the empty path; further kinds come with their
 * views.
 */
export const REGISTER = 1;
/** A register whose value is gone from a moment on that its payload names. */
export const EXPIRING = 2;
/** What one actor has added to a counter: see `count.ts`. */
export const COUNT = 3;
/** Until when all that stands beside it lives: see `life.ts`. */
export const KEY_TTL = 4;

export interface Dot extends Actor {
  readonly n: number;
  readonly kind: number;
  /** A binary string: the field, member or element inside the key; empty for the key itself. */
  readonly path: string;
  readonly payload: Uint8Array;
}

/**
 * What was taken off a counter: the chain of counts that this actor began with its dot `since` was
 * removed when it had come to `sum` with dot `n`. A later dot of it may have been written without
 * knowing of that. Who has begun another chain knew, so of earlier ones nothing is kept: a key that
 * is counted at and deleted for ever stays as short as it is.
 */
export interface CounterReset extends Actor {
  readonly path: string;
  readonly since: number;
  readonly n: number;
  readonly sum: number;
}

export const NO_RESETS: readonly CounterReset[] = [];

export class CausalRecord {
  readonly context: CausalContext;
  /** Sorted by actor, then number. Every one of them is in the context. */
  readonly dots: readonly Dot[];
  /** Sorted by actor and path, one of each. */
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

  /** Everything that both know; answers one of the two whenever that is the result. */
  join(other: CausalRecord): CausalRecord {
    if (this === other || other.context.length === 0) return this;
    if (this.context.length === 0) return other;
    const resets = joinResets(this.resets, other.resets);
    if (resets === other.resets && replaces(other, this)) return other;
    const dots = joinDots(this, other);
    const context = joinContexts(this.context, other.context);
    const isThis = context === this.context && resets === this.resets;
    if (isThis && sameDots(dots, this.dots)) return this;
    // Of two equal contexts the join keeps the first, and the other record may still say it all.
    const isOther = context === other.context || descends(other.context, context);
    const isOtherComplete =
      isOther && sameResets(resets, other.resets) && sameDots(dots, other.dots);
    return isOtherComplete ? other : new CausalRecord(context, dots, resets);
  }

  /** True when joining `other` would change nothing. */
  absorbs(other: CausalRecord): boolean {
    return descends(this.context, other.context) && this.join(other) === this;
  }
}

export const EMPTY_RECORD: CausalRecord = new CausalRecord(EMPTY_CONTEXT, []);

/** A write: one new dot, and everything it replaces. */
export function putDelta(
  covered: CausalContext,
  dot: Dot,
  resets?: readonly CounterReset[],
): CausalRecord {
  return new CausalRecord(withDot(covered, dot, dot.n), [dot], resets);
}

/** A deletion: everything it covers, and nothing new. */
export function deleteDelta(
  covered: CausalContext,
  resets?: readonly CounterReset[],
): CausalRecord {
  return new CausalRecord(covered, [], resets);
}

type ResetKey = Actor & Pick<CounterReset, "path">;
type ResetVersion = Pick<CounterReset, "since" | "n">;

/** Zero for two about the same counts, of which the later one holds. */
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
 * The usual write, found without joining anything: `later` has seen all that `earlier` has, and
 * each of its dots is new to it.
 */
function replaces(later: CausalRecord, earlier: CausalRecord): boolean {
  if (later.dots.length === 0 || !descends(later.context, earlier.context)) return false;
  for (const dot of later.dots) if (contains(earlier.context, dot, dot.n)) return false;
  return true;
}

/** Of two about the same the later one. Answers one of its arguments whenever that says it all. */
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
