/**
 * Causal contexts. A context is a compact representation of the set of dots that a replica or
 * client has seen.
 *
 * The dots of one actor are numbered 1, 2, 3 … and are usually seen in order, so an entry stores
 * "all dots up to n". Dots beyond a gap are stored in `ahead` as inclusive ranges:
 *
 *     n = 4, ahead = [6, 7, 9, 9]      seen   1 2 3 4 · 6 7 · 9
 *     + dot 5                          n = 7, ahead = [9, 9]
 *
 * With ranges, the size depends on the number of gaps and not on the number of writes after a gap.
 * Rounding a gap up ("all up to 9") would claim a value that was never seen, and the next write
 * would delete that value unread.
 *
 * Contexts are immutable, sorted by actor and normalized: no entry is empty and no two ranges
 * touch.
 */
import { type Actor, type ActorId, compareActors, sameIdentity } from "./actor.ts";

export interface ContextEntry extends Actor {
  /** All dots from 1 to n have been seen. */
  readonly n: number;
  /**
   * Further seen dots, as a flat list of `from, to` pairs. Each `from` is at least 2 above the
   * preceding `to`, or above `n`.
   */
  readonly ahead: readonly number[];
}

export type CausalContext = readonly ContextEntry[];

export const EMPTY_CONTEXT: CausalContext = [];
const NO_RANGES: readonly number[] = [];

export function createEntry(
  actor: Actor,
  n: number,
  ahead: readonly number[] = NO_RANGES,
): ContextEntry {
  return { high: actor.high, low: actor.low, epoch: actor.epoch, n, ahead };
}

export function contains(context: CausalContext, actor: Actor, n: number): boolean {
  for (let i = 0; i < context.length; i++) {
    const entry = context[i]!;
    if (entry.low === actor.low && entry.epoch === actor.epoch && entry.high === actor.high) {
      return n <= entry.n || rangesContain(entry.ahead, n);
    }
  }
  return false;
}

/** Returns true if `left` contains every dot of `right`. */
export function descends(left: CausalContext, right: CausalContext): boolean {
  let at = 0;
  for (let i = 0; i < right.length; i++) {
    const required = right[i]!;
    while (at < left.length && compareActors(left[at]!, required) < 0) at++;
    const entry = left[at];
    if (entry === undefined || compareActors(entry, required) !== 0) return false;
    if (!entryCovers(entry, required)) return false;
  }
  return true;
}

export function sameContext(left: CausalContext, right: CausalContext): boolean {
  return left.length === right.length && descends(left, right) && descends(right, left);
}

/**
 * Returns the union. If one argument already contains the other, it is returned without copying.
 */
export function joinContexts(left: CausalContext, right: CausalContext): CausalContext {
  if (left === right || descends(left, right)) return left;
  if (descends(right, left)) return right;
  const joined: ContextEntry[] = [];
  let i = 0;
  let j = 0;
  while (i < left.length && j < right.length) {
    const order = compareActors(left[i]!, right[j]!);
    if (order < 0) joined.push(left[i++]!);
    else if (order > 0) joined.push(right[j++]!);
    else joined.push(joinEntries(left[i++]!, right[j++]!));
  }
  while (i < left.length) joined.push(left[i++]!);
  while (j < right.length) joined.push(right[j++]!);
  return joined;
}

/** Returns the context with one dot added. */
export function withDot(context: CausalContext, actor: Actor, n: number): CausalContext {
  for (let i = 0; i < context.length; i++) {
    const entry = context[i]!;
    if (compareActors(entry, actor) !== 0) continue;
    if (entry.n !== n - 1 || entry.ahead.length > 0) break;
    // Common case: the next dot of an actor whose entry has no gaps.
    const next = context.slice();
    next[i] = createEntry(actor, n);
    return next;
  }
  return joinContexts(context, [n === 1 ? createEntry(actor, 1) : createEntry(actor, 0, [n, n])]);
}

type NumberedActor = Actor & { readonly n: number };

function compareNumbered(left: NumberedActor, right: NumberedActor): number {
  return compareActors(left, right) || left.n - right.n;
}

/** Returns the context that contains exactly these dots. */
export function contextOf(dots: readonly NumberedActor[]): CausalContext {
  // The dots of a delta are nearly always in order, and even a short sort allocates much.
  const isSorted = dots.every((dot, at) => at === 0 || compareNumbered(dots[at - 1]!, dot) <= 0);
  const sorted = isSorted ? dots : dots.toSorted(compareNumbered);
  const context: ContextEntry[] = [];
  let ranges: number[] = [];
  for (let index = 0; index < sorted.length; index++) {
    const dot = sorted[index]!;
    ranges.push(dot.n, dot.n);
    const next = sorted[index + 1];
    if (next !== undefined && compareActors(dot, next) === 0) continue;
    context.push(normalizeEntry(dot, 0, ranges));
    ranges = [];
  }
  return context;
}

/**
 * Returns the highest dot in the latest epoch of an identity, or undefined if the context has no
 * dot of that identity.
 */
export function highestDotOf(
  context: CausalContext,
  identity: ActorId,
): { readonly epoch: number; readonly n: number } | undefined {
  // Entries are sorted by actor, so those of one identity are adjacent, with the latest epoch last.
  for (let i = context.length - 1; i >= 0; i--) {
    const entry = context[i]!;
    if (!sameIdentity(entry, identity)) continue;
    return { epoch: entry.epoch, n: entry.ahead.at(-1) ?? entry.n };
  }
  return undefined;
}

function rangesContain(ranges: readonly number[], n: number): boolean {
  for (let i = 0; i < ranges.length; i += 2) {
    if (n < ranges[i]!) return false;
    if (n <= ranges[i + 1]!) return true;
  }
  return false;
}

function entryCovers(entry: ContextEntry, required: ContextEntry): boolean {
  if (required.n > entry.n) return false;
  for (let i = 0; i < required.ahead.length; i += 2) {
    if (!coversRange(entry, required.ahead[i]!, required.ahead[i + 1]!)) return false;
  }
  return true;
}

function coversRange(entry: ContextEntry, from: number, to: number): boolean {
  if (to <= entry.n) return true;
  const start = Math.max(from, entry.n + 1);
  for (let i = 0; i < entry.ahead.length; i += 2) {
    if (start >= entry.ahead[i]! && to <= entry.ahead[i + 1]!) return true;
  }
  return false;
}

function joinEntries(left: ContextEntry, right: ContextEntry): ContextEntry {
  if (left.ahead.length === 0 && right.ahead.length === 0) {
    return left.n >= right.n ? left : right;
  }
  return normalizeEntry(left, Math.max(left.n, right.n), mergeRanges(left.ahead, right.ahead));
}

/** Merges two sorted range lists. Ranges in the result may still touch or overlap. */
function mergeRanges(left: readonly number[], right: readonly number[]): number[] {
  const merged: number[] = [];
  let i = 0;
  let j = 0;
  while (i < left.length || j < right.length) {
    const takeLeft = j >= right.length || (i < left.length && left[i]! <= right[j]!);
    if (takeLeft) merged.push(left[i++]!, left[i++]!);
    else merged.push(right[j++]!, right[j++]!);
  }
  return merged;
}

/** Extends the contiguous run by the ranges that it reaches, and merges ranges that touch. */
function normalizeEntry(actor: Actor, run: number, ranges: readonly number[]): ContextEntry {
  let n = run;
  const ahead: number[] = [];
  for (let i = 0; i < ranges.length; i += 2) {
    const from = ranges[i]!;
    const to = ranges[i + 1]!;
    const last = ahead.at(-1);
    if (last !== undefined && from <= last + 1) {
      ahead[ahead.length - 1] = Math.max(last, to);
    } else if (ahead.length === 0 && from <= n + 1) {
      n = Math.max(n, to);
    } else {
      ahead.push(from, to);
    }
  }
  return createEntry(actor, n, ahead.length === 0 ? NO_RANGES : ahead);
}
