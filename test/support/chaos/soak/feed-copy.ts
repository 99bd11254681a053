/** Follows the change feed of a bucket, keeps a copy of it, and checks that every put arrives. */
import { setTimeout as sleep } from "node:timers/promises";
import type { Bucket } from "gramme/client";
import type { Operations } from "./operations.ts";

export class FeedCopy {
  readonly values: Map<string, string> = new Map();
  readonly #operations: Operations;
  /** The values that have not arrived yet, with the time at which their puts began. */
  readonly #awaited: Map<string, number> = new Map();

  constructor(operations: Operations) {
    this.#operations = operations;
  }

  get isComplete(): boolean {
    return this.#awaited.size === 0;
  }

  /** Resolves when the feed has started. It then runs until the process ends. */
  async follow(bucket: Bucket<string>): Promise<void> {
    using first = bucket.changes();
    void this.#run(bucket, await first.start());
  }

  /** Runs a put, whose value must arrive if the put is acknowledged. */
  async expect(value: string, put: () => Promise<unknown>): Promise<void> {
    this.#awaited.set(value, this.#operations.now());
    try {
      await put();
    } catch (error) {
      this.#awaited.delete(value);
      throw error;
    }
  }

  reportMissing(beganBefore: number): void {
    for (const [value, beganAt] of this.#awaited) {
      if (beganAt >= beganBefore) return;
      this.#awaited.delete(value);
      const put = `${value.slice(0, 12)} at ${(beganAt / 1_000).toFixed(3)} s`;
      this.#operations.report("other", `the change feed has not delivered the put of ${put}`);
    }
  }

  async #run(bucket: Bucket<string>, start: string): Promise<never> {
    for (let cursor = start; ; await sleep(1_000)) {
      try {
        using feed = bucket.changes({ cursor });
        for await (const batch of feed.batches()) {
          for (const change of batch.changes) {
            if (change.type === "gap") {
              this.#operations.report("other", "the change feed has a gap");
            } else if (change.type === "put") {
              this.values.set(change.key as string, change.value);
              for (const value of change.siblings ?? [change.value]) this.#awaited.delete(value);
            } else {
              this.values.delete(change.key as string);
            }
          }
          cursor = batch.cursor;
        }
      } catch (error) {
        this.#operations.report("other", `the change feed has failed: ${String(error)}`);
      }
    }
  }
}
