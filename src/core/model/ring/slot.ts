/**
 * Maps a key to its hash slot and partition.
 *
 *     key "carts/{user:7}:items"         the bucket is ignored
 *     hash tag "user:7"                  between the first { and the next }, if not empty
 *     slot = CRC16("user:7") & 16383     the same slot as in every Redis Cluster client
 *     partition = top bits of the slot   256 partitions: slot >> 6
 *
 * A partition is therefore a contiguous range of slots, a slot-aware client can route by partition,
 * and keys with the same hash tag stay together. The partition count is a power of two and is fixed
 * when the cluster is created. An ordered key has the slot of a plain key whose bytes are its
 * partition key.
 *
 * All keys of a group have one partition, whatever their slots are.
 *
 * Slots are used only for placement: there are just 16384, and a client can easily target one. Hash
 * tables and Merkle segments use separate hashes.
 */
import { assert } from "../../base/assert.ts";
import { crc16, crc16OfString } from "../../base/hashes/crc16.ts";
import { Catalogue, databaseOf, DATABASES } from "../buckets/catalogue.ts";
import type { Key } from "../keys/key.ts";
import { bucketOf, isOrderedMark, partitionKeyOf, keyspaceOf } from "../keys/key.ts";

export const SLOT_COUNT = 16_384;
export const PARTITION_COUNT_MIN = 16;
export const PARTITION_COUNT_MAX: number = SLOT_COUNT;
export const PARTITION_COUNT_DEFAULT = 256;

const SLOT_BITS = 14;
/** No key starts with this. */
const NO_KEYSPACE = "/";
const LETTER_B = 0x62;
const LETTER_D = 0x64;
const OPEN_BRACE = 0x7b;
const CLOSE_BRACE = 0x7d;

/** Splits the slots into `count` equal, contiguous ranges. */
export class Partitioner {
  readonly count: number;
  readonly slotsPerPartition: number;
  readonly #shift: number;
  readonly #placements: Catalogue["placements"];
  readonly #catalogue: Catalogue;
  #lastKeyspace = NO_KEYSPACE;
  #lastPartition: number | undefined = undefined;

  constructor(count: number, catalogue: Catalogue = Catalogue.EMPTY) {
    this.#catalogue = catalogue;
    this.#placements = catalogue.placements;
    const problem = checkPartitionCount(count);
    assert(problem === undefined, problem ?? "");
    this.count = count;
    this.slotsPerPartition = SLOT_COUNT / count;
    this.#shift = SLOT_BITS - (31 - Math.clz32(count));
  }

  of(key: Key): number {
    return this.groupPartitionOf(key) ?? this.shardedPartitionOf(key);
  }

  /** Returns the partition that the key has if its bucket is sharded. */
  shardedPartitionOf(key: Key): number {
    return slotOf(key) >>> this.#shift;
  }

  /** Whether a row is a copy for a bucket move, or is left over from one. No read may see it. */
  isMisplaced(partition: number, key: Key): boolean {
    return this.#placements.size > 0 && this.of(key) !== partition;
  }

  /** Returns undefined if the bucket of the key is sharded. It also accepts a keyspace. */
  groupPartitionOf(key: string): number | undefined {
    const mayBeDatabase = key.charCodeAt(0) === LETTER_D && key.charCodeAt(1) === LETTER_B;
    if (!mayBeDatabase && this.#placements.size === 0) return undefined;
    // A request asks several times, and consecutive requests often have the same bucket.
    if (key.startsWith(this.#lastKeyspace)) return this.#lastPartition;
    const bucket = bucketOf(key);
    const database = databaseOf(bucket);
    this.#lastKeyspace = keyspaceOf(key) || NO_KEYSPACE;
    return (this.#lastPartition =
      database === undefined || this.#catalogue.isSharded(bucket)
        ? this.#placements.get(bucket)?.partition
        : this.partitionOfDatabase(database));
  }

  /** Returns the partition of a bucket from `db0` to `db15` while it is in its own group. */
  partitionOfDatabase(database: number): number {
    return (database * this.count) / DATABASES;
  }

  /** Whether one program can use both keys: they share a slot, or a grouped bucket. */
  areTogether(one: Key, other: Key): boolean {
    const partition = this.groupPartitionOf(one);
    if (partition !== this.groupPartitionOf(other)) return false;
    return partition === undefined
      ? slotOf(one) === slotOf(other)
      : bucketOf(one) === bucketOf(other);
  }

  firstSlotOf(partition: number): number {
    return partition << this.#shift;
  }
}

/** Also accepts a prefix of an ordered key, if it includes the whole partition key. */
export function slotOf(key: Key): number {
  const slash = key.indexOf("/");
  return isOrderedMark(key.charCodeAt(slash - 1))
    ? slotOfText(partitionKeyOf(key), 0)
    : slotOfText(key, slash + 1);
}

function slotOfText(text: string, start: number): number {
  const open = text.indexOf("{", start);
  const close = open < 0 ? -1 : text.indexOf("}", open + 1);
  const crc =
    close > open + 1
      ? crc16OfString(text, open + 1, close)
      : crc16OfString(text, start, text.length);
  return crc & (SLOT_COUNT - 1);
}

/** Like `slotOf`, for a plain key without its bucket. */
export function slotOfBytes(key: Uint8Array): number {
  let open = 0;
  while (open < key.length && key[open] !== OPEN_BRACE) open++;
  const close = open < key.length ? key.indexOf(CLOSE_BRACE, open + 1) : -1;
  const crc = close > open + 1 ? crc16(key, open + 1, close) : crc16(key, 0, key.length);
  return crc & (SLOT_COUNT - 1);
}

/** Returns an error message if the partition count is invalid, and otherwise undefined. */
export function checkPartitionCount(count: number): string | undefined {
  const allowed =
    Number.isInteger(count) &&
    count >= PARTITION_COUNT_MIN &&
    count <= PARTITION_COUNT_MAX &&
    (count & (count - 1)) === 0;
  if (allowed) return undefined;
  const range = `${PARTITION_COUNT_MIN} to ${PARTITION_COUNT_MAX}`;
  return `the partition count must be a power of two from ${range}, got ${count}`;
}
