/**
 * A load of which no request may fail. Each key has one writer, which checks before and after each
 * write that a read returns the last acknowledged value.
 */
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import type { Bucket } from "gramme/client";
import { eventually } from "../eventually.ts";

const WRITERS = 8;
const KEYS_PER_WRITER = 50;
const PADDING = "x".repeat(300);

export class VerifiedLoad {
  /** The last acknowledged value of each key. */
  readonly last: Map<string, string> = new Map();
  /** Wrong values, and errors that remained after the client's own retries. */
  readonly failures: string[] = [];
  readonly #bucket: Bucket<string>;
  readonly #writes: number[] = Array.from({ length: WRITERS }, () => 0);
  readonly #loops: Promise<void>[] = [];
  #isDone = false;

  constructor(bucket: Bucket<string>) {
    this.#bucket = bucket;
    for (const writer of this.#writes.keys()) this.repeat(1, () => this.#write(writer));
  }

  /** Repeats a step until the load stops, and records its errors. */
  repeat(pauseMs: number, step: () => Promise<void>): void {
    const loop = async (): Promise<void> => {
      for (; !this.#isDone; await sleep(pauseMs)) {
        await step().catch((error: unknown) => this.failures.push(String(error)));
      }
    };
    this.#loops.push(loop());
  }

  /** Waits until every writer has written and read each of its keys once more. */
  untilEveryKeyIsWritten(withinMs: number): Promise<void> {
    const goals = this.#writes.map((count) => count + KEYS_PER_WRITER);
    const check = async (): Promise<void> =>
      assert.ok(this.#writes.every((count, writer) => count > goals[writer]!));
    return eventually("every writer continues", check, withinMs);
  }

  /** Resolves when all requests in flight have ended. */
  async stop(): Promise<void> {
    this.#isDone = true;
    await Promise.all(this.#loops);
  }

  async #write(writer: number): Promise<void> {
    const count = this.#writes[writer]!++;
    const key = `writer ${writer} key ${count % KEYS_PER_WRITER}`;
    const value = `${count} ${PADDING}`;
    if (this.last.has(key)) await this.#verify(key);
    await this.#bucket.put(key, value);
    this.last.set(key, value);
    await this.#verify(key);
  }

  async #verify(key: string): Promise<void> {
    assert.equal(await this.#bucket.get(key), this.last.get(key), `${key} lost its last write`);
  }
}
