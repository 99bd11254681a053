/** The subject of a transfer's stream: a partition, and the part of it that the receiver wants. */
import { ByteReader, ByteWriter } from "../../../base/bytes.ts";
import type { Key } from "../../../model/keys/key.ts";
import { LEAVES } from "../../../storage/merkle-shape.ts";
import { keyHash, type MerkleTree } from "../../../storage/merkle-tree.ts";
import type { StreamSubject } from "../../../stream/messages.ts";

const PARTS = ["all", "differences", "keys"] as const;
/** A receiver that lacks more keys than this asks for all rows. */
export const WANTED_KEYS_MAX = 65_536;

export interface PartitionSubject {
  readonly partition: number;
  readonly epoch: number;
  /**
   * `all`: every row. `differences`: the metadata of the rows in the Merkle leaves that differ from
   * the receiver's. `keys`: the rows of the keys with some hashes.
   */
  readonly part: (typeof PARTS)[number];
  /** The receiver's `summarize` for `differences`, or the `wantedHashOf` each key. */
  readonly numbers: readonly number[];
}

export function wantedHashOf(key: Key): number {
  return keyHash(key).first >>> 0;
}

export function encodeSubject(subject: PartitionSubject): StreamSubject {
  const writer = new ByteWriter();
  writer.u16(subject.partition);
  writer.varint(subject.epoch);
  writer.u8(PARTS.indexOf(subject.part));
  for (const number of subject.numbers) writer.u32(number);
  return { subjectKind: "partition", subject: writer.view() };
}

export function decodeSubject(bytes: Uint8Array): PartitionSubject | undefined {
  const reader = new ByteReader(bytes);
  const [partition, epoch, part] = [reader.u16(), reader.varint(), PARTS[reader.u8()]];
  const numbers: number[] = [];
  while (reader.remaining > 0 && numbers.length < WANTED_KEYS_MAX) numbers.push(reader.u32());
  const isSummary = numbers.length > 0 && numbers.length <= 2 * LEAVES && numbers.length % 2 === 0;
  if (part === "differences" && !isSummary) return undefined;
  return reader.finished && part !== undefined ? { partition, epoch, part, numbers } : undefined;
}

/**
 * Adds up the leaves whose numbers are equal modulo `count`, so that a small partition has a small
 * summary. Returns the sums of their high and low halves, interleaved.
 */
export function summarize({ leaves }: MerkleTree, count: number): number[] {
  const sums = new Uint32Array(2 * count);
  for (const leaf of leaves.used()) {
    sums[2 * (leaf % count)]! += leaves.high(leaf);
    sums[2 * (leaf % count) + 1]! += leaves.low(leaf);
  }
  return Array.from(sums);
}

/** Returns the leaves in which the tree may have something that the summarized one lacks. */
export function differingLeaves(tree: MerkleTree, theirs: readonly number[]): number[] {
  const own = summarize(tree, theirs.length / 2);
  const differs = (leaf: number): boolean => {
    const at = (2 * leaf) % own.length;
    return own[at] !== theirs[at] || own[at + 1] !== theirs[at + 1];
  };
  return tree.leaves
    .used()
    .filter(differs)
    .sort((one, other) => one - other);
}
