/**
 * Sorts the handles of keys, in slices, and without making a string of any key.
 *
 * It is a multikey quicksort (Bentley and Sedgewick, 1997). A *digit* is a number that holds the
 * next six bytes of a key. A range is split into the digits below, equal to and above a pivot, and
 * only the keys with an equal digit are read again, for their next one.
 */
import { halfSipHash, type HashSecret } from "../base/hashes/half-siphash.ts";

const DIGIT_BYTES = 6;
/** Clients choose the keys, so the pivot of a longer range is one that they cannot predict. */
const MIDDLE_PIVOT_MAX = 64;
/** More keys would leave the CPU's cache before they are used. */
export const PREFETCH_KEYS = 128;
/** The steps between two yields. A step reads one digit or compares four, and costs a byte. */
export const SORT_STEPS = 4_096;

/** A count that long work raises, and that others read between its slices. */
export interface WorkCount {
  done: number;
}

export interface KeyDigits {
  digitAt(handle: number, offset: number): number;
  /** Reads a key into the CPU's cache. The result has no meaning. */
  touch(handle: number): number;
}

/** Returns the digit of the `length` bytes from `start` on. Digits sort like their bytes. */
export function digitOf(bytes: Uint8Array, start: number, length: number): number {
  let digit = 0;
  for (let i = 0; i < DIGIT_BYTES; i++) digit = digit * 256 + (i < length ? bytes[start + i]! : 0);
  // The length tells a key that has ended from one that continues with zeros.
  return digit * 8 + Math.min(length, DIGIT_BYTES);
}

/**
 * The keys must be distinct. It yields the cost of each slice, and adds the keys that have reached
 * their place to `progress`.
 */
export function* sortKeys(
  handles: Int32Array,
  keys: KeyDigits,
  secret: HashSecret,
  progress: WorkCount = { done: 0 },
): Generator<number, void> {
  const digits = new Float64Array(handles.length);
  /** The start, end and key offset of each unsorted range, and 1 if its digits are not read yet. */
  const ranges = [0, handles.length, 0, 1];
  let [steps, pivots] = [0, 0];
  while (ranges.length > 0) {
    const isUnread = ranges.pop() === 1;
    const offset = ranges.pop()!;
    const end = ranges.pop()!;
    const start = ranges.pop()!;
    const count = end - start;
    if (count < 2) {
      progress.done += count;
      continue;
    }
    for (let from = start; isUnread && from < end; from += PREFETCH_KEYS) {
      const to = Math.min(end, from + PREFETCH_KEYS);
      readDigits(handles, digits, from, to, offset, keys);
      if ((steps += to - from) < SORT_STEPS) continue;
      yield steps;
      steps = 0;
    }
    const choice = count > MIDDLE_PIVOT_MAX ? halfSipHash(secret, `${pivots++}`) >>> 1 : count >> 1;
    const pivot = digits[start + (choice % count)]!;
    // The first pass gathers the digits below the pivot, and the second one those equal to it.
    let equalStart = start;
    let equalEnd = start;
    for (let pass = 0; pass < 2; pass++) {
      equalStart = equalEnd;
      for (let from = equalStart; from < end; from += SORT_STEPS) {
        const to = Math.min(end, from + SORT_STEPS);
        equalEnd = gatherBelow(handles, digits, from, to, pivot + pass, equalEnd);
        if ((steps += (to - from + 3) >> 2) < SORT_STEPS) continue;
        yield steps;
        steps = 0;
      }
    }
    ranges.push(equalEnd, end, offset, 0);
    ranges.push(equalStart, equalEnd, offset + DIGIT_BYTES, 1);
    ranges.push(start, equalStart, offset, 0);
  }
  yield steps;
}

function readDigits(
  handles: Int32Array,
  digits: Float64Array,
  from: number,
  to: number,
  offset: number,
  keys: KeyDigits,
): void {
  // The first loop is short, so the CPU overlaps its cache misses.
  for (let at = from; at < to; at++) digits[at] = keys.touch(handles[at]!);
  for (let at = from; at < to; at++) digits[at] = keys.digitAt(handles[at]!, offset);
}

/**
 * Moves the keys whose digit is below the bound to `first` and the places after it, and returns the
 * next such place. The loop has no branch, because one would be mispredicted half of the time.
 */
function gatherBelow(
  handles: Int32Array,
  digits: Float64Array,
  from: number,
  to: number,
  bound: number,
  first: number,
): number {
  let next = first;
  for (let at = from; at < to; at++) {
    const handle = handles[at]!;
    const digit = digits[at]!;
    handles[at] = handles[next]!;
    digits[at] = digits[next]!;
    handles[next] = handle;
    digits[next] = digit;
    next += +(digit < bound);
  }
  return next;
}
