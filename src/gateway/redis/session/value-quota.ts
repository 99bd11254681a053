/**
 * Bounds the memory of the values that commands such as `SETRANGE` and `APPEND` compute. A command
 * of a few bytes can write megabytes, which the buffers of its connection do not include.
 */

/** Smaller values are bounded well enough by the limit on concurrent commands. */
const COUNTED_BYTES_MIN = 16 * 1024;
/** The node runs large requests only a few megabytes at a time, so more would not be faster. */
const LIMIT_BYTES_MIN = 16 * 1024 * 1024;

interface Waiter {
  readonly bytes: number;
  readonly resolve: () => void;
}

export class ValueQuota {
  #freeBytes: number;
  readonly #waiting: Waiter[] = [];

  constructor(valueBytesMax: number) {
    this.#freeBytes = Math.max(valueBytesMax, LIMIT_BYTES_MIN);
  }

  /** Takes at most `valueBytesMax`. Returns a promise if the caller must wait for the bytes. */
  acquire(bytes: number): Promise<void> | undefined {
    if (bytes < COUNTED_BYTES_MIN) return undefined;
    if (this.#waiting.length > 0 || bytes > this.#freeBytes) {
      return new Promise((resolve) => this.#waiting.push({ bytes, resolve }));
    }
    this.#freeBytes -= bytes;
    return undefined;
  }

  release(bytes: number): void {
    if (bytes < COUNTED_BYTES_MIN) return;
    this.#freeBytes += bytes;
    while (this.#waiting.length > 0 && this.#waiting[0]!.bytes <= this.#freeBytes) {
      const waiter = this.#waiting.shift()!;
      this.#freeBytes -= waiter.bytes;
      waiter.resolve();
    }
  }
}
