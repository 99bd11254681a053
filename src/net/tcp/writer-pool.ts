/**
 * Buffers for bytes on their way to a socket, used again and again.
 *
 * A socket holds one only while it has something to say, so ten thousand silent connections cost
 * none. What is kept for the next is bounded in bytes: after a burst of large values the pool gives
 * back to the collector what it cannot keep.
 */
import { ByteWriter } from "../../core/base/bytes.ts";

const INITIAL_BYTES = 16 * 1024;
const POOLED_BYTES_MAX = 32 * 1024 * 1024;

export class WriterPool {
  readonly #writers: ByteWriter[] = [];
  #pooledBytes = 0;

  acquire(): ByteWriter {
    const writer = this.#writers.pop();
    if (writer === undefined) return new ByteWriter(INITIAL_BYTES);
    this.#pooledBytes -= writer.bytes.length;
    return writer;
  }

  /** Only when nobody reads the bytes any more: the next to take it writes over them. */
  release(writer: ByteWriter): void {
    if (this.#pooledBytes + writer.bytes.length > POOLED_BYTES_MAX) return;
    writer.reset();
    this.#pooledBytes += writer.bytes.length;
    this.#writers.push(writer);
  }
}
