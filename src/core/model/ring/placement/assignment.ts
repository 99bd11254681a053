/**
 * The working state of the balanced placement strategy: current owners, previous owners, and the
 * moves that the zone rule allows.
 *
 * `find` prefers the move that transfers the least data. A node that gets back a partition it owned
 * before fetches nothing, and a node that gives up a newly assigned partition no longer has to
 * fetch it:
 *
 *     new on the source, and previously owned by the target     one transfer fewer
 *     only one of the two                                       no change
 *     neither                                                   one transfer more
 *
 * A partition with a grouped bucket may hold far more data than the others. It is the first
 * choice if the source has more than its share of those and the target less, or else the last.
 */
import type { PartitionMover } from "./balance-counts.ts";
import type { Zones } from "./zones.ts";

export class Assignment implements PartitionMover {
  readonly counts: Uint32Array;
  readonly #owned: readonly PartitionSet[];
  readonly #before: readonly PartitionSet[];
  readonly #zones: Zones;
  /** The number of owners of each partition in each zone. */
  readonly #zoneOwnerCounts: Uint8Array;
  readonly #ownerCounts: Uint16Array;
  /**
   * The index of the 32-bit `PartitionSet` word at which the last search ended. The next search
   * starts there, which spreads moves around the ring.
   */
  #cursor = 0;

  readonly #grouped: PartitionSet;
  #hasGrouped = false;
  /** The number of those partitions that each node has beyond its share. */
  readonly #groupedSurplus: Float64Array;

  constructor(nodeCount: number, partitionCount: number, zones: Zones) {
    this.#grouped = new PartitionSet(partitionCount);
    this.#groupedSurplus = new Float64Array(nodeCount);
    this.counts = new Uint32Array(nodeCount);
    this.#owned = Array.from({ length: nodeCount }, () => new PartitionSet(partitionCount));
    this.#before = Array.from({ length: nodeCount }, () => new PartitionSet(partitionCount));
    this.#zones = zones;
    this.#zoneOwnerCounts = new Uint8Array(partitionCount * zones.count);
    this.#ownerCounts = new Uint16Array(partitionCount);
  }

  /** Call this before the first assignment. `shares` has the target count of each node. */
  markGrouped(partitions: ReadonlySet<number>, shares: Uint32Array): void {
    this.#hasGrouped = partitions.size > 0;
    for (const partition of partitions) this.#grouped.add(partition);
    for (const [node, share] of shares.entries()) {
      this.#groupedSurplus[node] = (-share * partitions.size) / this.#ownerCounts.length;
    }
  }

  /** Returns the partitions currently assigned to the node. */
  owned(node: number): PartitionSet {
    return this.#owned[node]!;
  }

  ownerCount(partition: number): number {
    return this.#ownerCounts[partition]!;
  }

  /** Records that the node owned the partition in the previous layout. This does not assign it. */
  markPreviousOwner(partition: number, node: number): void {
    this.#before[node]!.add(partition);
  }

  assign(partition: number, node: number): void {
    this.#owned[node]!.add(partition);
    this.counts[node]! += 1;
    if (this.#grouped.has(partition)) this.#groupedSurplus[node]! += 1;
    this.#ownerCounts[partition]! += 1;
    this.#zoneOwnerCounts[this.#zoneIndex(partition, node)]! += 1;
  }

  unassign(partition: number, node: number): void {
    this.#owned[node]!.remove(partition);
    this.counts[node]! -= 1;
    if (this.#grouped.has(partition)) this.#groupedSurplus[node]! -= 1;
    this.#ownerCounts[partition]! -= 1;
    this.#zoneOwnerCounts[this.#zoneIndex(partition, node)]! -= 1;
  }

  canAssign(partition: number, node: number): boolean {
    return !this.#owned[node]!.has(partition) && this.#zoneHasCapacity(partition, node);
  }

  /** Returns true if the node's zone has more owners of the partition than the zone rule allows. */
  isZoneOverfull(partition: number, node: number): boolean {
    return this.#zoneOwnerCounts[this.#zoneIndex(partition, node)]! > this.#zones.limit;
  }

  move(partition: number, from: number, to: number): void {
    this.unassign(partition, from);
    this.assign(partition, to);
  }

  /**
   * A mover limited to moves that add no transfer. A chain of these is cheaper than a single move
   * that adds one.
   */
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
    const [source, target] = [this.#groupedSurplus[from]!, this.#groupedSurplus[to]!];
    const isUneven = source > 0 && target < 0 && source - target > 1;
    const found = this.#findAmong(isUneven, from, to, isFree);
    return found >= 0 || !this.#hasGrouped ? found : this.#findAmong(!isUneven, from, to, isFree);
  }

  #findAmong(isGrouped: boolean, from: number, to: number, isFree: boolean): number {
    const grouped = this.#grouped.words;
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
      const allowed = (isGrouped ? grouped[index]! : ~grouped[index]!) & ~targetOwned[index]!;
      for (let rest = sourceOwned[index]! & allowed; rest !== 0; rest &= rest - 1) {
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
    return this.#zoneOwnerCounts[this.#zoneIndex(partition, node)]! < this.#zones.limit;
  }

  #found(partition: number): number {
    if (partition >= 0) this.#cursor = partition >>> 5;
    return partition;
  }

  #zoneIndex(partition: number, node: number): number {
    return partition * this.#zones.count + this.#zones.ofNode[node]!;
  }
}

/**
 * A bit set of partitions.
 *
 * Balancing repeatedly looks for a partition that one node owns and another does not. With 32
 * partitions per word, that takes only a few instructions.
 */

export class PartitionSet {
  readonly words: Uint32Array;

  /** `partitionCount` is a power of two. Unused bits of the last word stay zero. */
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

  /** Yields the partitions in ascending order. */
  *[Symbol.iterator](): Generator<number, void> {
    for (const [index, word] of this.words.entries()) {
      for (let rest = word; rest !== 0; rest &= rest - 1) yield lowestIn(rest, index);
    }
  }
}

/** Returns the lowest partition in a non-zero word of a `PartitionSet`. */
export function lowestIn(word: number, wordIndex: number): number {
  return wordIndex * 32 + (31 - Math.clz32(word & -word));
}
