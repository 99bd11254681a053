/**
 * The digests of the rows of one collection, at three levels. Each level is the XOR of the one
 * below, so a write updates all of them in constant time.
 *
 *     total      compared by every quorum read
 *     groups     one for each range of `groupRows` row numbers; compared if the totals differ
 *     rows       compared within the groups that differ
 */
import { ABSENT_DIGEST, type RecordDigest } from "../../model/causality/record-codec.ts";

/** The digest of a row or of a group, with its number. */
export interface NumberedDigest extends RecordDigest {
  readonly number: number;
}

/** Stands for an unreadable row, so that it differs from every copy of the row. */
export const DAMAGED_DIGEST: RecordDigest = { high: 0, low: 1 };

export function sameDigest(left: RecordDigest, right: RecordDigest): boolean {
  return left.high === right.high && left.low === right.low;
}

/** Returns the numbers whose digests differ or appear in only one list, in ascending order. */
export function differingNumbers(
  ours: readonly NumberedDigest[],
  theirs: readonly NumberedDigest[],
): number[] {
  const unmatched = new Map(theirs.map((digest) => [digest.number, digest]));
  const numbers: number[] = [];
  for (const digest of ours) {
    const other = unmatched.get(digest.number);
    unmatched.delete(digest.number);
    if (other === undefined || !sameDigest(digest, other)) numbers.push(digest.number);
  }
  return [...numbers, ...unmatched.keys()].sort((left, right) => left - right);
}

interface Group {
  high: number;
  low: number;
  /** The two halves of each row's digest, up to the last row that has had one. */
  readonly rows: number[];
}

const GROUP_BYTES = 128;
const ROW_BYTES = 16;

export class RowDigests {
  readonly #groupRows: number;
  readonly #groups: Map<number, Group> = new Map();
  readonly #damaged: Set<number> = new Set();
  #rowCount = 0;
  #high = 0;
  #low = 0;

  constructor(groupRows: number) {
    this.#groupRows = groupRows;
  }

  get total(): RecordDigest {
    return { high: this.#high >>> 0, low: this.#low >>> 0 };
  }

  /** The numbers of the rows that are unreadable. */
  get damaged(): ReadonlySet<number> {
    return this.#damaged;
  }

  get memoryBytes(): number {
    return this.#groups.size * GROUP_BYTES + this.#rowCount * ROW_BYTES;
  }

  get(row: number): RecordDigest {
    const rows = this.#groups.get(Math.floor(row / this.#groupRows))?.rows;
    const at = (row % this.#groupRows) * 2;
    if (rows === undefined || at >= rows.length) return ABSENT_DIGEST;
    return { high: rows[at]! >>> 0, low: rows[at + 1]! >>> 0 };
  }

  /** Returns whether the digest has changed. */
  set(row: number, digest: RecordDigest): boolean {
    const before = this.get(row);
    if (sameDigest(before, digest)) return false;
    const number = Math.floor(row / this.#groupRows);
    let group = this.#groups.get(number);
    if (group === undefined) {
      group = { high: 0, low: 0, rows: [] };
      this.#groups.set(number, group);
    }
    const high = scramble(row, before.high) ^ scramble(row, digest.high);
    const low = scramble(row, before.low) ^ scramble(row, digest.low);
    const at = (row % this.#groupRows) * 2;
    for (; group.rows.length <= at; this.#rowCount++) group.rows.push(0, 0);
    group.rows[at] = digest.high | 0;
    group.rows[at + 1] = digest.low | 0;
    group.high ^= high;
    group.low ^= low;
    this.#high ^= high;
    this.#low ^= low;
    if (group.high === 0 && group.low === 0) {
      this.#groups.delete(number);
      this.#rowCount -= group.rows.length / 2;
    }
    if (sameDigest(digest, DAMAGED_DIGEST)) this.#damaged.add(row);
    else this.#damaged.delete(row);
    return true;
  }

  groups(): NumberedDigest[] {
    return Array.from(this.#groups, ([number, { high, low }]) => {
      return { number, high: high >>> 0, low: low >>> 0 };
    });
  }

  /** Returns the rows of a group that exist, in ascending order. */
  rowsOf(group: number): NumberedDigest[] {
    const digests: NumberedDigest[] = [];
    if (!this.#groups.has(group)) return digests;
    for (let at = 0; at < this.#groupRows; at++) {
      const number = group * this.#groupRows + at;
      const digest = this.get(number);
      if (!sameDigest(digest, ABSENT_DIGEST)) digests.push({ number, ...digest });
    }
    return digests;
  }

  /** Returns the numbers of the rows that exist from `from` up to, but not including, `to`. */
  rowsBetween(from: number, to: number): number[] {
    const first = Math.floor(from / this.#groupRows);
    const rows: number[] = [];
    for (const group of this.#groups.keys()) {
      if (group < first || group * this.#groupRows >= to) continue;
      for (const { number } of this.rowsOf(group)) {
        if (number >= from && number < to) rows.push(number);
      }
    }
    return rows;
  }
}

/** Mixes in the row's number, so that two rows with one digest do not cancel each other out. */
function scramble(row: number, word: number): number {
  return mix(word ^ mix(row + 1)) ^ mix(mix(row + 1));
}

function mix(word: number): number {
  const first = Math.imul(word ^ (word >>> 16), 0x85ebca6b);
  const second = Math.imul(first ^ (first >>> 13), 0xc2b2ae35);
  return second ^ (second >>> 16);
}
