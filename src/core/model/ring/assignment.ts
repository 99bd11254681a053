/**
 * A placement under construction: who owns what, who owned what before, and which exchanges the
 * rules allow.
 *
 * Exchanges prefer what costs least to move. A node that takes back a partition it owned before
 * fetches nothing; a node that gives away a partition it was only just given never fetched it:
 *
 *     giver was just given it, taker owned it before     one fetch less than without
 *     one of the two                                     as many
 *     neither                                            one more
 */
import type { PartitionMover } from "./balance-counts.ts";
import type { Zones } from "./zones.ts";

export class Assignment implements PartitionMover {
  readonly counts: Uint32Array;
  readonly #owned: readonly PartitionSet[];
  readonly #before: readonly PartitionSet[];
  readonly #zones: Zones;
  /** Owners of each partition in each zone. */
  readonly #zoneOwnerCounts: Uint8Array;
  readonly #ownerCounts: Uint16Array;
  /**
   * Where the last search ended. The next starts there, so that moves are taken from all around the
   * ring.
   */
  #cursor = 0;

  constructor(nodeCount: number, partitionCount: number, zones: Zones) {
    this.counts = new Uint32Array(nodeCount);
    this.#owned = Array.from({ length: nodeCount }, () => new PartitionSet(partitionCount));
    this.#before = Array.from({ length: nodeCount }, () => new PartitionSet(partitionCount));
    this.#zones = zones;
    this.#zoneOwnerCounts = new Uint8Array(partitionCount * zones.count);
    this.#ownerCounts = new Uint16Array(partitionCount);
  }

  /** What the node owns now. */
  owned(node: number): PartitionSet {
    return this.#owned[node]!;
  }

  ownerCount(partition: number): number {
    return this.#ownerCounts[partition]!;
  }

  /**
   * Notes that the node owned the partition before. It does not own it now, until it is given it.
   */
  markPreviousOwner(partition: number, node: number): void {
    this.#before[node]!.add(partition);
  }

  assign(partition: number, node: number): void {
    this.#owned[node]!.add(partition);
    this.counts[node]! += 1;
    this.#ownerCounts[partition]! += 1;
    this.#zoneOwnerCounts[this.#zoneSlot(partition, node)]! += 1;
  }

  unassign(partition: number, node: number): void {
    this.#owned[node]!.remove(partition);
    this.counts[node]! -= 1;
    this.#ownerCounts[partition]! -= 1;
    this.#zoneOwnerCounts[this.#zoneSlot(partition, node)]! -= 1;
  }

  canAssign(partition: number, node: number): boolean {
    return !this.#owned[node]!.has(partition) && this.#zoneHasCapacity(partition, node);
  }

  /** Whether the node's zone holds more owners of the partition than the zone rule allows. */
  isZoneOverfull(partition: number, node: number): boolean {
    return this.#zoneOwnerCounts[this.#zoneSlot(partition, node)]! > this.#zones.limit;
  }

  move(partition: number, from: number, to: number): void {
    this.unassign(partition, from);
    this.assign(partition, to);
  }

  /** The exchanges without a further fetch. Chains of them are better than one step that is not. */
  get freeMoves(): PartitionMover {
    return {
      counts: this.counts,
      find: (from, to) => this.#find(from, to, true),
      move: (partition, from, to) => this.move(partition, from, to),
    };
  }

  find(from: number, to: number): number {
    return this.#find(from, to, false);
  }

  #find(from: number, to: number, isFree: boolean): number {
    const sourceOwned = this.#owned[from]!.words;
    const targetOwned = this.#owned[to]!.words;
    const sourceOwnedBefore = this.#before[from]!.words;
    const targetOwnedBefore = this.#before[to]!.words;
    const sameZone = this.#zones.ofNode[from] === this.#zones.ofNode[to];
    const wordCount = sourceOwned.length;
    let neutral = -1;
    let costly = -1;
    for (let step = 0; step < wordCount; step++) {
      const index = (this.#cursor + step) & (wordCount - 1);
      for (let rest = sourceOwned[index]! & ~targetOwned[index]!; rest !== 0; rest &= rest - 1) {
        const bit = rest & -rest;
        const fresh = (sourceOwnedBefore[index]! & bit) === 0;
        const returns = (targetOwnedBefore[index]! & bit) !== 0;
        if (!fresh && !returns && (isFree || costly >= 0)) continue;
        if (fresh !== returns && neutral >= 0) continue;
        const partition = lowestIn(rest, index);
        if (!sameZone && !this.#zoneHasCapacity(partition, to)) continue;
        if (fresh && returns) return this.#found(partition);
        if (fresh || returns) neutral = partition;
        else costly = partition;
      }
    }
    return this.#found(neutral >= 0 ? neutral : costly);
  }

  #zoneHasCapacity(partition: number, node: number): boolean {
    return this.#zoneOwnerCounts[this.#zoneSlot(partition, node)]! < this.#zones.limit;
  }

  #found(partition: number): number {
    if (partition >= 0) this.#cursor = partition >>> 5;
    return partition;
  }

  #zoneSlot(partition: number, node: number): number {
    return partition * this.#zones.count + this.#zones.ofNode[node]!;
  }
}

/**
 * A set of partitions, one bit each.
 *
 * Balancing asks again and again "is there a partition that this node owns and that one does not":
 * with 32 partitions to a word the answer takes a few instructions.
 */

export class PartitionSet {
  readonly words: Uint32Array;

  /** `partitionCount` is a power of two; the bits beyond it in the last word stay zero. */
  constructor(partitionCount: number) {
    this.words = new Uint32Array(Math.ceil(partitionCount / 32));
  }

  has(partition: number): boolean {
    return (this.words[partition >>> 5]! & (1 << (partition & 31))) !== 0;
  }

  add(partition: number): void {
    this.words[partition >>> 5]! |= 1 << (partition & 31);
  }

  remove(partition: number): void {
    this.words[partition >>> 5]! &= ~(1 << (partition & 31));
  }

  /** Ascending. */
  *[Symbol.iterator](): Generator<number, void> {
    for (const [index, word] of this.words.entries()) {
      for (let rest = word; rest !== 0; rest &= rest - 1) yield lowestIn(rest, index);
    }
  }
}

/** The lowest partition in a non-zero word of a set. */
export function lowestIn(word: number, wordIndex: number): number {
  return wordIndex * 32 + (31 - Math.clz32(word & -word));
}
