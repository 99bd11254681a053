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
import type { Context } from "./context.ts";
import { descends, entryOf } from "./context.ts";
import type { Dot, Record, Reset } from "./record.ts";
import { compareResets, COUNT, isLaterReset } from "./record.ts";

export interface Count {
  /** The number of the dot that the actor began with. */
  readonly since: number;
  readonly sum: number;
}

const COUNT_BYTES_MAX = 16;
const DIGITS_MAX = 32;
const NUMBER = /^[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i;

export function countPayload({ since, sum }: Count): Uint8Array {
  const writer = new ByteWriter(COUNT_BYTES_MAX);
  writer.varint(since);
  writer.f64(sum);
  return writer.finish();
}

/** What cannot be read has counted nothing. */
export function countIn({ payload, n }: Dot): Count {
  const reader = new ByteReader(payload);
  const since = reader.varint();
  const sum = reader.f64();
  return reader.failed ? { since: n, sum: 0 } : { since, sum };
}

/** What the counter at this path has come to; undefined when nobody has counted there. */
export function countAt({ dots, resets }: Record, path: string): number | undefined {
  let total: number | undefined = undefined;
  for (const [index, dot] of dots.entries()) {
    if (dot.kind !== COUNT || dot.path !== path) continue;
    const { since, sum } = countIn(dot);
    // Where a write was missed an earlier dot of the chain is live still: the last stands for all.
    const isLast = dots.slice(index + 1).every((later) => !isOfChain(later, dot, since));
    if (!isLast) continue;
    const reset = resetOf(resets, dot);
    const isReset = reset?.since === since;
    // And where it was the last that was missed, all of this one was removed, and more.
    if (isReset && reset.n >= dot.n) continue;
    total = (total ?? 0) + sum - (isReset ? reset.sum : 0);
  }
  return total;
}

/** A number as people write it; undefined for any other text. */
export function numberIn(value: Uint8Array): number | undefined {
  if (value.length > DIGITS_MAX) return undefined;
  const text = utf8Decode(value);
  return text !== undefined && NUMBER.test(text) ? Number(text) : undefined;
}

export function digitsOf(number: number): Uint8Array {
  return utf8Encode(String(number));
}

/** The chain that the next dot of this author goes on with; nothing when it begins another one. */
export function chainOf(record: Record, dots: readonly Dot[], author: Dotted): Dot | undefined {
  const last = dots.findLast((dot) => dot.kind === COUNT && compareActors(dot, author) === 0);
  if (last === undefined || !hasOwnSince(record.context, last, author)) return undefined;
  const reset = resetOf(record.resets, last);
  const isRemoved = reset !== undefined && isLaterReset(reset, { ...last, ...countIn(last) });
  return isRemoved ? undefined : last;
}

/**
 * What a write that covers these dots leaves behind for the next of their actors that does not know
 * of it.
 */
export function resetsBy(dots: readonly Dot[]): readonly Reset[] {
  const resets: Reset[] = [];
  for (const dot of dots) {
    if (dot.kind !== COUNT) continue;
    const { high, low, epoch, path, n } = dot;
    resets.push({ high, low, epoch, path, n, ...countIn(dot) });
  }
  if (resets.length < 2) return resets;
  resets.sort((left, right) => compareResets(left, right) || (isLaterReset(left, right) ? -1 : 1));
  return resets.filter((reset, index) => {
    return index === 0 || compareResets(resets[index - 1]!, reset) !== 0;
  });
}

/** The same for those of the dots whose actor is not just this author, who knows what it does. */
export function resetsOfOthers(
  { context }: Record,
  dots: readonly Dot[],
  author: Dotted,
): readonly Reset[] {
  return resetsBy(dots.filter((dot) => !hasOwnSince(context, dot, author)));
}

/** An actor with the number of its next dot. */
type Dotted = Actor & { readonly n: number };

/** Whether this dot is the author's, and the context has all that it has written since. */
function hasOwnSince(context: Context, dot: Dot, author: Dotted): boolean {
  if (compareActors(dot, author) !== 0) return false;
  return dot.n >= author.n - 1 || descends(context, [entryOf(dot, 0, [dot.n, author.n - 1])]);
}

/** They are sorted, and may be as many as there are parts. */
function resetOf(resets: readonly Reset[], about: Dot): Reset | undefined {
  let from = 0;
  let to = resets.length;
  while (from < to) {
    const middle = (from + to) >>> 1;
    const order = compareResets(resets[middle]!, about);
    if (order === 0) return resets[middle];
    if (order < 0) from = middle + 1;
    else to = middle;
  }
  return undefined;
}

function isOfChain(later: Dot, dot: Dot, since: number): boolean {
  if (later.kind !== COUNT || later.path !== dot.path) return false;
  return compareActors(later, dot) === 0 && countIn(later).since === since;
}
