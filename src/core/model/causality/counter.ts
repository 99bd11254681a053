/**
 * Counters: the view of a record's counts at one path.
 *
 * What an actor adds makes a chain: each dot stands for all since the first of it (`since`) and
 * covers the one before. So adding costs a dot, however often it is done, and the counter is the
 * sum over the chains:
 *
 *     a adds 3, 4     a2 {since a1, 7}
 *     b adds 1        b1 {since b1, 1}      8
 *
 * Who removes the counter covers the dots that it sees. An actor that adds meanwhile does not know
 * that, and its next dot still has the old sum in it, so the removal also leaves a `Reset`:
 *
 *     c removes       a2 at 7, b1 at 1
 *     a adds 5        a3 {since a1, 12}     5: of a's 12 seven were removed
 *
 * An actor begins another chain when its last one was removed, and when it lacks one of its own
 * dots since then, for which its disk had no room: what it had come to with that it cannot know.
 *
 *     payload of a count       since varint | sum f64
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import { utf8Decode, utf8Encode } from "../../base/utf8.ts";
import type { Actor } from "./actor.ts";
import { compareActors } from "./actor.ts";
import type { CausalContext } from "./context.ts";
import { descends, createEntry } from "./context.ts";
import type { Dot, CausalRecord, CounterReset } from "./record.ts";
import { compareResets, COUNT, isLaterReset } from "./record.ts";

export interface CounterChain {
  /** The number of the dot that the actor began with. */
  readonly since: number;
  readonly sum: number;
}

const COUNT_BYTES_MAX = 16;
const DIGITS_MAX = 32;
const NUMBER = /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i;

export function encodeCount({ since, sum }: CounterChain): Uint8Array {
  const writer = new ByteWriter(COUNT_BYTES_MAX);
  writer.varint(since);
  writer.f64(sum);
  return writer.finish();
}

/** What cannot be read has counted nothing. */
export function decodeCount({ payload, n }: Dot): CounterChain {
  const reader = new ByteReader(payload);
  const since = reader.varint();
  const sum = reader.f64();
  return reader.failed ? { since: n, sum: 0 } : { since, sum };
}

/** What the counter at this path has come to; undefined when nobody has counted there. */
export function counterValueAt({ dots, resets }: CausalRecord, path: string): number | undefined {
  let total: number | undefined = undefined;
  for (const [index, dot] of dots.entries()) {
    if (dot.kind !== COUNT || dot.path !== path) continue;
    const { since, sum } = decodeCount(dot);
    // Where a write was missed an earlier dot of the chain is live still: the last stands for all.
    const isLast = dots.slice(index + 1).every((later) => !isInChain(later, dot, since));
    if (!isLast) continue;
    const reset = findReset(resets, dot);
    const isReset = reset?.since === since;
    // And where it was the last that was missed, all of this one was removed, and more.
    if (isReset && reset.n >= dot.n) continue;
    total = (total ?? 0) + sum - (isReset ? reset.sum : 0);
  }
  return total;
}

/** A number as people write it; undefined for any other text. */
export function parseNumber(value: Uint8Array): number | undefined {
  if (value.length > DIGITS_MAX) return undefined;
  const text = utf8Decode(value);
  return text !== undefined && NUMBER.test(text) ? Number(text) : undefined;
}

export function encodeNumber(number: number): Uint8Array {
  return utf8Encode(String(number));
}

/** The chain that the next dot of this author goes on with; nothing when it begins another one. */
export function activeChain(
  record: CausalRecord,
  dots: readonly Dot[],
  author: ActorDot,
): Dot | undefined {
  const last = dots.findLast((dot) => dot.kind === COUNT && compareActors(dot, author) === 0);
  if (last === undefined || !hasAllOwnDotsSince(record.context, last, author)) return undefined;
  const reset = findReset(record.resets, last);
  const isRemoved = reset !== undefined && isLaterReset(reset, { ...last, ...decodeCount(last) });
  return isRemoved ? undefined : last;
}

/**
 * What a write that covers these dots leaves behind for the next of their actors that does not know
 * of it.
 */
export function resetsFor(dots: readonly Dot[]): readonly CounterReset[] {
  const resets: CounterReset[] = [];
  for (const dot of dots) {
    if (dot.kind !== COUNT) continue;
    const { high, low, epoch, path, n } = dot;
    resets.push({ high, low, epoch, path, n, ...decodeCount(dot) });
  }
  if (resets.length < 2) return resets;
  resets.sort((left, right) => compareResets(left, right) || (isLaterReset(left, right) ? -1 : 1));
  return resets.filter((reset, index) => {
    return index === 0 || compareResets(resets[index - 1]!, reset) !== 0;
  });
}

/** The same for those of the dots whose actor is not just this author, who knows what it does. */
export function resetsForOtherActors(
  { context }: CausalRecord,
  dots: readonly Dot[],
  author: ActorDot,
): readonly CounterReset[] {
  return resetsFor(dots.filter((dot) => !hasAllOwnDotsSince(context, dot, author)));
}

/** An actor with the number of its next dot. */
type ActorDot = Actor & { readonly n: number };

/** Whether this dot is the author's, and the context has all that it has written since. */
function hasAllOwnDotsSince(context: CausalContext, dot: Dot, author: ActorDot): boolean {
  if (compareActors(dot, author) !== 0) return false;
  return dot.n >= author.n - 1 || descends(context, [createEntry(dot, 0, [dot.n, author.n - 1])]);
}

/** They are sorted, and may be as many as there are parts. */
function findReset(resets: readonly CounterReset[], dot: Dot): CounterReset | undefined {
  let from = 0;
  let to = resets.length;
  while (from < to) {
    const middle = (from + to) >>> 1;
    const order = compareResets(resets[middle]!, dot);
    if (order === 0) return resets[middle];
    if (order < 0) from = middle + 1;
    else to = middle;
  }
  return undefined;
}

function isInChain(later: Dot, dot: Dot, since: number): boolean {
  if (later.kind !== COUNT || later.path !== dot.path) return false;
  return compareActors(later, dot) === 0 && decodeCount(later).since === since;
}
