/**
 * Bounds the memory of the values that transactions compute. A program of a few bytes can write
 * megabytes, which the node keeps until the transaction has committed. The size of its request does
 * not show that, so `RequestGate` cannot hold it back.
 */
import type { Key } from "../../core/model/keys/key.ts";
import { LARGE_BYTES_MIN, RUNNING_BYTES_MAX } from "./request-gate.ts";

interface LargeRun {
  /** The key of the request. */
  readonly key: Key;
  bytes: number;
  /** Releases the bytes of an abandoned transaction, whose end the node does not report. */
  readonly timer: NodeJS.Timeout;
}

export class TransactionWrites {
  readonly #timeoutMs: () => number;
  /** The oldest run is first. */
  readonly #runs: Map<number, LargeRun> = new Map();
  #bytes = 0;
  readonly #waiting: (() => void)[] = [];

  constructor(timeoutMs: () => number) {
    this.#timeoutMs = timeoutMs;
  }

  /** Returns a promise if the run must wait and then ask again. A large run never waits. */
  whenRoom(run: number): Promise<void> | undefined {
    if (this.#bytes < RUNNING_BYTES_MAX || this.#runs.has(run)) return undefined;
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  /** `bytes` is the size of all writes of the run so far. */
  onWrite(run: number, key: Key, bytes: number): void {
    if (bytes < LARGE_BYTES_MIN) return;
    let large = this.#runs.get(run);
    if (large === undefined) {
      const timer = setTimeout(() => this.release(run), this.#timeoutMs()).unref();
      this.#runs.set(run, (large = { key, bytes: 0, timer }));
    }
    this.#bytes += bytes - large.bytes;
    large.bytes = bytes;
  }

  /** The transactions of a key finish in about the order in which they ran. */
  onFinished(key: Key): void {
    for (const [run, large] of this.#runs) if (large.key === key) return this.release(run);
  }

  release(run: number): void {
    const large = this.#runs.get(run);
    if (large === undefined) return;
    clearTimeout(large.timer);
    this.#runs.delete(run);
    this.#bytes -= large.bytes;
    for (const resolve of this.#waiting.splice(0)) resolve();
  }
}
