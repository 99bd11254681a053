/**
 * Caches the end of the log in memory. Records are encoded here first, and the disk receives views
 * of the same bytes. Recent rows are read from here without a system call or checksum verification.
 *
 *     ┌ chunk ────────┐┌ chunk ────────┐┌ chunk ──────
 *     │ segment 4, 30 ││ segment 4, 1M ││ segment 5, 30 …          a chunk is part of one segment
 *     └───────────────┘└───────────────┘└─────────────
 *       oldest: evicted when the cache is over capacity and the chunk has been written
 *
 * A large row is not copied. It becomes a chunk of its own, after a chunk with its header and key.
 * Written bytes are never modified, so a view of them stays valid after its chunk is evicted.
 */
import { assert } from "../../base/assert.ts";

export interface TailChunk {
  readonly segment: number;
  /** The offset of the chunk's first byte in the segment. */
  readonly start: number;
  readonly bytes: Uint8Array;
  used: number;
}

export class TailCache {
  readonly #chunkBytes: number;
  readonly #capacityBytes: number;
  readonly #chunks: TailChunk[] = [];
  #bytes = 0;

  constructor(chunkBytes: number, capacityBytes: number) {
    this.#chunkBytes = chunkBytes;
    this.#capacityBytes = capacityBytes;
  }

  /** Returns a chunk with `size` free bytes at this log position, allocating one if needed. */
  chunkFor(segment: number, offset: number, size: number): TailChunk {
    const last = this.#chunks.at(-1);
    if (last !== undefined && last.segment === segment && last.used + size <= last.bytes.length) {
      assert(
        last.start + last.used === offset,
        "gap in the tail cache before offset {} of segment {}",
        offset,
        segment,
      );
      return last;
    }
    return this.add(segment, offset, new Uint8Array(Math.max(size, this.#chunkBytes)));
  }

  /** Makes `bytes` the chunk that starts at this log position. */
  add(segment: number, offset: number, bytes: Uint8Array): TailChunk {
    const chunk = { segment, start: offset, bytes, used: 0 };
    this.#chunks.push(chunk);
    this.#bytes += bytes.length;
    return chunk;
  }

  find(segment: number, offset: number): TailChunk | undefined {
    const chunks = this.#chunks;
    let low = 0;
    let high = chunks.length;
    // Find the last chunk that starts at or before this position.
    while (low < high) {
      const middle = (low + high) >> 1;
      const { segment: other, start } = chunks[middle]!;
      if (other < segment || (other === segment && start <= offset)) low = middle + 1;
      else high = middle;
    }
    // V8 treats index -1 as a property lookup, which is slower than reading from the file.
    if (low === 0) return undefined;
    const chunk = chunks[low - 1]!;
    const holds = chunk.segment === segment && offset < chunk.start + chunk.used;
    return holds ? chunk : undefined;
  }

  /** While over capacity, evicts the oldest chunks that end at or before this written position. */
  trim(segment: number, offset: number): void {
    const chunks = this.#chunks;
    let count = 0;
    while (count < chunks.length - 1 && this.#bytes > this.#capacityBytes) {
      const chunk = chunks[count]!;
      const isWritten =
        chunk.segment < segment ||
        (chunk.segment === segment && chunk.start + chunk.used <= offset);
      if (!isWritten) break;
      this.#bytes -= chunk.bytes.length;
      count++;
    }
    if (count > 0) chunks.splice(0, count);
  }
}
