/**
 * Merges the records from a partition's replicas by key, and writes them to a backup.
 *
 *     n1 ─▶ {a: 1, b: 2}  ┐
 *     n2 ─▶ {a: 1, c: 3}  ├─▶ a, b ⊔ b', c ─▶ blocks
 *     n3 ─▶ {b': 4}       ┘
 *
 * Each replica scans in its own order, so records are buffered until all replicas have been read. A
 * partition may not fit in memory, so the buffer is bounded. A full buffer is written early, and
 * only a digest per key is kept. A later copy with the same digest is skipped; a different copy
 * becomes a second entry, which the restore merges.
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

const BUFFERED_BYTES_MAX: number = 64 * 1024 * 1024;

export class PartitionCopy {
  readonly partition: number;
  readonly #bufferedBytesMax: number;
  readonly #blocks: BlockBuffer;
  #buffered: Map<Key, Uint8Array> = new Map();
  #bufferedBytes = 0;
  /** The digests of the records that were written early, by key. */
  readonly #written: Map<Key, RecordDigest[]> = new Map();
  #keys = 0;
  #writing: Promise<void> = Promise.resolve();

  constructor(partition: number, sink: BlockSink, bufferedBytesMax: number = BUFFERED_BYTES_MAX) {
    this.partition = partition;
    this.#bufferedBytesMax = bufferedBytesMax;
    this.#blocks = new BlockBuffer(partition, sink);
  }

  get sum(): PartitionDigest {
    return this.#blocks.sum;
  }

  /** The number of distinct keys added so far. */
  get keys(): number {
    return this.#keys;
  }

  has(key: Key): boolean {
    return this.#buffered.has(key) || this.#written.has(key);
  }

  /** Returns false, and ignores the record, if it is malformed. */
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

  /** Resolves when the buffer has capacity again. */
  async flushIfFull(): Promise<void> {
    if (this.#bufferedBytes > this.#bufferedBytesMax) await this.#write(true);
  }

  /** Writes the remaining records. */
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
    // All writes share one block buffer, so they must run one at a time.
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
