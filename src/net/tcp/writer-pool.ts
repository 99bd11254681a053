/**
 * A pool of reusable output buffers.
 *
 * A socket holds a buffer only while it has output, so idle connections hold none. The pool's total
 * size is bounded, and excess buffers are garbage collected after a burst of large values.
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

  /** Call only when the bytes are no longer in use, because the next user overwrites them. */
  release(writer: ByteWriter): void {
    if (this.#pooledBytes + writer.bytes.length > POOLED_BYTES_MAX) return;
    writer.reset();
    this.#pooledBytes += writer.bytes.length;
    this.#writers.push(writer);
  }
}
