/** Entries of one partition on their way into a backup, in blocks, and what they amount to. */
import type { Key } from "../../../core/model/ring/key.ts";
import { Block, type BlockContent } from "./backup-format.ts";
import { PartitionSum } from "./partition-sum.ts";

/** Where blocks go: `BackupWriter`. */
export interface BlockSink {
  append(block: Block): Promise<void>;
}

const BLOCK_BYTES: number = 256 * 1024;

export class EntryBlocks {
  readonly sum: PartitionSum = new PartitionSum();
  readonly #block: Block;
  readonly #sink: BlockSink;

  constructor(partition: number, content: BlockContent, sink: BlockSink) {
    this.#block = new Block(partition, content);
    this.#sink = sink;
  }

  /** False when what is there is to be written before this one is added. */
  hasRoomFor(record: Uint8Array): boolean {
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
