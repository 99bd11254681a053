/**
 * One partition on its way into a backup: what its owners hold, joined by key, until it is written.
 *
 *     n1 ─▶ {a: 1, b: 2}  ┐
 *     n2 ─▶ {a: 1, c: 3}  ├─▶ a, b ⊔ b', c ─▶ blocks
 *     n3 ─▶ {b': 4}       ┘
 *
 * Owners scan in orders of their own, so a partition is held until all have been read; and since it
 * may be larger than memory, only up to a bound. Beyond it what is held is written, and of each key
 * the digest is kept: a copy that is the same is passed over, one that differs becomes another
 * entry, which the restore joins.
 */
import {
  type RecordDigest,
  decodeRecord,
  digestOf,
  encodeRecord,
} from "../../../core/model/causality/record-codec.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { KeyRecord } from "../../../core/wire/bulk-codec.ts";
import { type BlockSink, BlockBuffer, type PartitionDigest } from "./block-buffer.ts";

export const BUFFERED_BYTES_MAX: number = 64 * 1024 * 1024;

export class PartitionCopy {
  readonly partition: number;
  readonly #bufferedBytesMax: number;
  readonly #blocks: BlockBuffer;
  #buffered: Map<Key, Uint8Array> = new Map();
  #bufferedBytes = 0;
  /** The digests of what was written of a key, when it was written before the end. */
  readonly #written: Map<Key, RecordDigest[]> = new Map();
  #keys = 0;
  #writing: Promise<void> = Promise.resolve();

  constructor(partition: number, sink: BlockSink, bufferedBytesMax: number = BUFFERED_BYTES_MAX) {
    this.partition = partition;
    this.#bufferedBytesMax = bufferedBytesMax;
    this.#blocks = new BlockBuffer(partition, "records", sink);
  }

  get sum(): PartitionDigest {
    return this.#blocks.sum;
  }

  /** So far; every key once. */
  get keys(): number {
    return this.#keys;
  }

  has(key: Key): boolean {
    return this.#buffered.has(key) || this.#written.has(key);
  }

  /** False for a record that is malformed: nothing of it is taken. */
  add({ key, record }: KeyRecord): boolean {
    const buffered = this.#buffered.get(key);
    if (buffered === undefined) return this.#addFirst(key, record);
    if (sameDigest(digestOf(buffered), digestOf(record))) return true;
    const incoming = decodeRecord(record);
    if (incoming === undefined) return false;
    const joined = encodeRecord(decodeRecord(buffered)!.join(incoming));
    this.#bufferedBytes += joined.length - buffered.length;
    this.#buffered.set(key, joined);
    return true;
  }

  /** Resolves when there is room for more. */
  async flushIfFull(): Promise<void> {
    if (this.#bufferedBytes > this.#bufferedBytesMax) await this.#write(true);
  }

  /** Writes what is left. */
  async end(): Promise<void> {
    await this.#write(false);
  }

  #addFirst(key: Key, record: Uint8Array): boolean {
    if (decodeRecord(record) === undefined) return false;
    const written = this.#written.get(key);
    const digest = written === undefined ? undefined : digestOf(record);
    if (digest !== undefined && written!.some((other) => sameDigest(other, digest))) return true;
    if (written === undefined) this.#keys++;
    this.#buffered.set(key, record);
    this.#bufferedBytes += key.length + record.length;
    return true;
  }

  #write(hasMore: boolean): Promise<void> {
    const buffered = this.#buffered;
    this.#buffered = new Map();
    this.#bufferedBytes = 0;
    if (hasMore) {
      for (const [key, record] of buffered) {
        const digests = this.#written.get(key);
        if (digests === undefined) this.#written.set(key, [digestOf(record)]);
        else digests.push(digestOf(record));
      }
    }
    // The blocks are filled one after the other: whoever writes waits for whoever wrote before.
    this.#writing = this.#writing.then(() => this.#writeBlocks(buffered));
    return this.#writing;
  }

  async #writeBlocks(buffered: ReadonlyMap<Key, Uint8Array>): Promise<void> {
    const blocks = this.#blocks;
    for (const [key, record] of buffered) {
      if (!blocks.hasCapacityFor(record)) await blocks.write();
      blocks.add(key, record);
    }
    await blocks.write();
  }
}

function sameDigest(left: RecordDigest, right: RecordDigest): boolean {
  return left.high === right.high && left.low === right.low;
}
