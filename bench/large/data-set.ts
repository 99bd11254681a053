/**
 * The data of the benchmark `large`. Even records are plain keys, of which half have a TTL. Odd
 * records are tuple keys in groups of 1,000. A key and its value have 250 bytes, and values are
 * random, so that they do not compress.
 */
import { randomBytes } from "node:crypto";
import { keyOf } from "#src/core/model/keys/key.ts";
import { Partitioner } from "#src/core/model/ring/slot.ts";

export const RECORD_BYTES = 250;
export const GROUP_KEYS = 1_000;
const PARTITIONS = 256;
const VALUE_BYTES = 230;
const DAY_MS = 86_400_000;
/** Bytes below 128 are the same in every encoding that the clients use. */
const POOL = Buffer.from(randomBytes(16 * 1024 * 1024).map((byte) => byte & 0x7f));

/** `index` counts the plain keys. Multiplying by an odd number scatters them. */
export function plainKey(index: number): string {
  return `user${`${Math.imul(index, 0x9e3779b1) >>> 0}`.padStart(16, "0")}`;
}

export function ttlMsOf(index: number): number | undefined {
  return index % 2 === 0 ? 30 * DAY_MS + (index % DAY_MS) : undefined;
}

/** `index` counts the tuple keys. */
export function tupleKey(index: number): [string, number] {
  return [`group${Math.floor(index / GROUP_KEYS)}`, index % GROUP_KEYS];
}

/**
 * Returns the record numbers by partition, which is the order of a restore. Within a partition,
 * plain keys stay scattered. A load in random order would spend most of its time on compaction.
 */
export function recordsByPartition(count: number): Uint32Array {
  const partitioner = new Partitioner(PARTITIONS);
  const partitions = Uint8Array.from({ length: count }, (_, record) => {
    const name = record % 2 === 0 ? plainKey(record >>> 1) : tupleKey(record >>> 1)[0];
    return partitioner.of(keyOf("any", name));
  });
  const ends = new Uint32Array(PARTITIONS);
  for (const partition of partitions) ends[partition]!++;
  for (let at = 1; at < PARTITIONS; at++) ends[at]! += ends[at - 1]!;
  const records = new Uint32Array(count);
  for (let record = count - 1; record >= 0; record--) {
    records[--ends[partitions[record]!]!] = record;
  }
  return records;
}

export function randomValue(): Buffer {
  const start = randomBelow(POOL.length - VALUE_BYTES);
  return POOL.subarray(start, start + VALUE_BYTES);
}

export function randomBelow(end: number): number {
  return Math.floor(Math.random() * end);
}

/** Calls `run` for 0 to `count` - 1, with `callers` calls in flight. */
export async function inParallel(
  count: number,
  callers: number,
  run: (index: number, caller: number) => Promise<unknown>,
): Promise<void> {
  let next = 0;
  const work = async (caller: number): Promise<void> => {
    while (next < count) await run(next++, caller);
  };
  await Promise.all(Array.from({ length: callers }, (_, caller) => work(caller)));
}
