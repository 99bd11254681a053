/** Entries of one partition on their way into a backup, in blocks, and what they amount to. */
import { sipHash, type SipKey, parseSipKey } from "../../../core/base/siphash.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { Block, type BlockContent } from "./backup-format.ts";

/** Where blocks go: `BackupWriter`. */
export interface BlockSink {
  append(block: Block): Promise<void>;
}

const BLOCK_BYTES: number = 256 * 1024;

export class BlockBuffer {
  readonly sum: PartitionDigest = new PartitionDigest();
  readonly #block: Block;
  readonly #sink: BlockSink;

  constructor(partition: number, content: BlockContent, sink: BlockSink) {
    this.#block = new Block(partition, content);
    this.#sink = sink;
  }

  /** False when what is there is to be written before this one is added. */
  hasCapacityFor(record: Uint8Array): boolean {
    return this.#block.length === 0 || this.#block.length + record.length <= BLOCK_BYTES;
  }

  add(key: Key, record: Uint8Array): void {
    const entry = this.#block.add(key, record);
    this.sum.add(entry, 0, entry.length, key.length + record.length);
  }

  /** Writes what is there. Until then nothing is added. */
  async write(): Promise<void> {
    if (this.#block.length === 0) return;
    await this.#sink.append(this.#block);
    this.#block.clear();
  }
}

/**
 * What a partition of a backup amounts to: how many entries, how many bytes, and a digest that does
 * not depend on their order, since owners scan in orders of their own.
 *
 *     digest = sum of SipHash-2-4 (entry), modulo 2^64
 *
 * A sum and not an exclusive or: an entry that stands there twice must show.
 */

/** "gramme backup 1 ": not a secret, the digest guards against accidents. */
const KEY: SipKey = parseSipKey(binaryToBytes("gramme backup 1 "));
const U32 = 0x1_0000_0000;

export class PartitionDigest {
  entries = 0;
  /** Of keys and records. */
  bytes = 0;
  #high = 0;
  #low = 0;

  /** The entry lies at bytes[start, end). */
  add(bytes: Uint8Array, start: number, end: number, keyAndRecordBytes: number): void {
    const { hi, lo } = sipHash(KEY, bytes, start, end);
    const low = this.#low + lo;
    this.#high = (this.#high + hi + (low >= U32 ? 1 : 0)) % U32;
    this.#low = low % U32;
    this.entries++;
    this.bytes += keyAndRecordBytes;
  }

  /** 16 hexadecimal digits. */
  digest(): string {
    return [this.#high, this.#low]
      .map((incomplete) => incomplete.toString(16).padStart(8, "0"))
      .join("");
  }
}
