/**
 * Counters: the view over the `COUNT` dots of a record at one path.
 *
 * The increments of one actor form a chain. Each dot holds the running sum since the first dot of
 * the chain (`since`) and replaces the previous dot. Any number of increments therefore costs one
 * live dot per actor, and the counter's value is the sum over all chains:
 *
 *     a adds 3, 4     a2 {since a1, 7}
 *     b adds 1        b1 {since b1, 1}      8
 *
 * Removing the counter covers the dots that the remover has seen. An actor that increments
 * concurrently still includes the old sum in its next dot, so the removal also records a
 * `CounterReset`:
 *
 *     c removes       a2 at 7, b1 at 1
 *     a adds 5        a3 {since a1, 12}     5, because 7 of a's 12 were removed
 *
 * An actor starts a new chain when its last chain was removed. It also does so when it lacks one of
 * its own later dots because its disk was full, since it cannot know the sum in that dot.
 *
 *     payload of a COUNT dot       since varint | sum decimal
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import {
  addDecimals,
  type Decimal,
  DECIMAL_BYTES_MAX,
  readDecimal,
  writeDecimal,
} from "../../base/decimal.ts";
import { utf8Decode, utf8Encode } from "../../base/utf8.ts";
import { type Actor, compareActors } from "./actor.ts";
import { type CausalContext, descends, createEntry } from "./context.ts";
import type { Dot, CausalRecord, CounterReset } from "./record.ts";
import { compareResets, COUNT, isLaterReset } from "./record.ts";

export interface CounterChain {
  /** The number of the first dot of the chain. */
  readonly since: number;
  readonly sum: Decimal;
}

const COUNT_BYTES_MAX = 16;
const NUMBER = /^[+-]?(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?$/i;

export function encodeCount({ since, sum }: CounterChain): Uint8Array {
  const writer = new ByteWriter(COUNT_BYTES_MAX);
  writer.varint(since);
  writeDecimal(writer, sum);
  return writer.finish();
}

/** Decodes a `COUNT` dot. A malformed payload counts as zero. */
export function decodeCount({ payload, n }: Dot): CounterChain {
  const reader = new ByteReader(payload);
  const since = reader.varint();
  const sum = readDecimal(reader);
  return reader.failed ? { since: n, sum: 0 } : { since, sum };
}

/** Returns the value of the counter at `path`, or undefined if there is no counter. */
export function counterValueAt({ dots, resets }: CausalRecord, path: string): Decimal | undefined {
  let total: Decimal | undefined = undefined;
  for (const [index, dot] of dots.entries()) {
    if (dot.kind !== COUNT || dot.path !== path) continue;
    const { since, sum } = decodeCount(dot);
    // If this replica missed a write, an earlier dot of the chain is still live. Only the last dot
    // counts, because it includes the earlier ones.
    const isLast = dots.slice(index + 1).every((later) => !isInChain(later, dot, since));
    if (!isLast) continue;
    const reset = findReset(resets, dot);
    const isReset = reset?.since === since;
    // If this replica missed the last write instead, the reset covers this whole dot.
    if (isReset && reset.n >= dot.n) continue;
    const kept = isReset ? addDecimals(sum, reset.sum, -1) : sum;
    total = total === undefined ? kept : addDecimals(total, kept);
  }
  return total;
}

/** Parses a decimal number. Returns undefined for any other text. */
export function parseNumber(value: Uint8Array): number | undefined {
  if (value.length > DECIMAL_BYTES_MAX) return undefined;
  const text = utf8Decode(value);
  return text !== undefined && NUMBER.test(text) ? Number(text) : undefined;
}

export function encodeNumber(number: number): Uint8Array {
  return utf8Encode(String(number));
}

/**
 * Returns the last dot of the chain that the author's next increment continues, or undefined if the
 * author must start a new chain.
 */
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
 * Returns the resets that a write must record when it covers these dots, so that a concurrent
 * increment does not bring back the removed sums.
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

/**
 * Like `resetsFor`, but skips the author's own chains if it has seen all its dots since. The author
 * cannot be concurrent with itself, so those need no reset.
 */
export function resetsForOtherActors(
  { context }: CausalRecord,
  dots: readonly Dot[],
  author: ActorDot,
): readonly CounterReset[] {
  return resetsFor(dots.filter((dot) => !hasAllOwnDotsSince(context, dot, author)));
}

/** An actor and the number of its next dot. */
type ActorDot = Actor & { readonly n: number };

/**
 * Returns true if the dot is the author's and the context contains all of the author's later dots.
 */
function hasAllOwnDotsSince(context: CausalContext, dot: Dot, author: ActorDot): boolean {
  if (compareActors(dot, author) !== 0) return false;
  return dot.n >= author.n - 1 || descends(context, [createEntry(dot, 0, [dot.n, author.n - 1])]);
}

/** Uses binary search, because a record may have as many resets as parts. */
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
