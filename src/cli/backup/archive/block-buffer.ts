/** Groups the entries of one partition into blocks, and computes their totals and digest. */
import { sipHash, type SipKey, parseSipKey } from "../../../core/base/siphash.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { Block } from "./backup-format.ts";

/** The destination of blocks. `BackupWriter` implements it. */
export interface BlockSink {
  append(block: Block): Promise<void>;
}

const BLOCK_BYTES: number = 256 * 1024;

export class BlockBuffer {
  readonly sum: PartitionDigest = new PartitionDigest();
  readonly #block: Block;
  readonly #sink: BlockSink;

  constructor(partition: number, sink: BlockSink) {
    this.#block = new Block(partition);
    this.#sink = sink;
  }

  /** Returns false if the current block must be written before this record is added. */
  hasCapacityFor(record: Uint8Array): boolean {
    return this.#block.length === 0 || this.#block.length + record.length <= BLOCK_BYTES;
  }

  add(key: Key, record: Uint8Array): void {
    const entry = this.#block.add(key, record);
    this.sum.add(entry, 0, entry.length, key.length + record.length);
  }

  /** Writes the current block. Do not call `add` until the promise resolves. */
  async write(): Promise<void> {
    if (this.#block.length === 0) return;
    await this.#sink.append(this.#block);
    this.#block.clear();
  }
}

/**
 * The totals of a partition in a backup: entry count, byte count and a digest. The digest is
 * independent of order, because each replica scans in its own order.
 *
 *     digest = sum of SipHash-2-4 (entry), modulo 2^64
 *
 * It is a sum rather than an XOR so that duplicate entries do not cancel out.
 */

/** The key is not secret: the digest only detects accidental corruption. */
const KEY: SipKey = parseSipKey(binaryToBytes("gramme backup 1 "));
const U32 = 0x1_0000_0000;

export class PartitionDigest {
  entries = 0;
  /** The total size of the keys and records. */
  bytes = 0;
  #high = 0;
  #low = 0;

  /** Adds the entry encoded at bytes[start, end). */
  add(bytes: Uint8Array, start: number, end: number, keyAndRecordBytes: number): void {
    const { hi, lo } = sipHash(KEY, bytes, start, end);
    const low = this.#low + lo;
    this.#high = (this.#high + hi + (low >= U32 ? 1 : 0)) % U32;
    this.#low = low % U32;
    this.entries++;
    this.bytes += keyAndRecordBytes;
  }

  /** Returns 16 hexadecimal digits. */
  digest(): string {
    return [this.#high, this.#low].map((word) => word.toString(16).padStart(8, "0")).join("");
  }
}
