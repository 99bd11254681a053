/**
 * Writers that keep running through node failures and record every outcome in a `Ledger`.
 *
 * Each key has one writer, which waits for every response, so the order of writes to a key is
 * known. Library retries are disabled: a retried put creates a second version of the same value,
 * which the ledger could not distinguish.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { type Bucket, GrammeError, type Store, text } from "gramme/client";
import type { Random } from "#src/core/base/random.ts";
import { type Ending, Ledger } from "./durable-ledger.ts";

export interface LoadOptions {
  readonly keys: number;
  readonly writers: number;
  readonly valueBytesMax: number;
}

const DELETE_SHARE = 0.1;
const READ_SHARE = 0.25;
const TIMEOUT_MS = 5_000;
const PAUSE_MS = 5;
const ONCE = { retries: 0, timeoutMs: TIMEOUT_MS } as const;

export class LedgerLoad {
  readonly ledger: Ledger = new Ledger();
  readonly problems: string[] = [];
  reads = 0;
  readsFailed = 0;
  /** Counts of failed and unknown writes, by error code. */
  readonly failures: Map<string, number> = new Map();
  readonly #bucket: Bucket<string>;
  readonly #random: Random;
  readonly #options: LoadOptions;
  #isOver = false;
  #isPaused = false;
  #paused = 0;
  readonly #done: Promise<unknown>;

  constructor(store: Store, random: Random, options: LoadOptions) {
    this.#bucket = store.bucket("durable", text, { quorums: "strict" });
    this.#random = random;
    this.#options = options;
    const writers = Array.from({ length: options.writers }, (_, writer) => this.#write(writer));
    this.#done = Promise.all(writers);
  }

  /** Resolves when all operations in flight have completed. */
  async stop(): Promise<void> {
    this.#isOver = true;
    await this.#done;
  }

  async pause(): Promise<void> {
    this.#isPaused = true;
    while (this.#paused < this.#options.writers) await sleep(1);
  }

  resume(): void {
    this.#isPaused = false;
  }

  /** Reads every written key through `store` and checks it against the ledger. */
  async readAll(store: Store, consistency: "one" | "quorum" | "all"): Promise<void> {
    const bucket = store.bucket("durable", text, { quorums: "strict" });
    const { keys } = this.ledger;
    const values = await withRetries(() =>
      bucket.getMany(keys, { consistency, timeoutMs: 20_000 }),
    );
    for (const [index, key] of keys.entries()) {
      this.#verify(key, values[index], `at ${consistency}`);
    }
  }

  async #write(writer: number): Promise<void> {
    const { keys, writers } = this.#options;
    const own = Math.floor((keys - writer + writers - 1) / writers);
    while (!this.#isOver) {
      if (this.#isPaused) await this.#wait();
      const key = `key ${writer + this.#random.integer(own) * writers}`;
      const drawn = this.#random.fraction();
      if (drawn < READ_SHARE) await this.#read(key);
      else await this.#change(key, drawn < READ_SHARE + DELETE_SHARE ? "delete" : "put");
    }
  }

  async #wait(): Promise<void> {
    this.#paused += 1;
    while (this.#isPaused && !this.#isOver) await sleep(1);
    this.#paused -= 1;
  }

  async #read(key: string): Promise<void> {
    try {
      this.#verify(key, await this.#bucket.get(key, ONCE), "during the load");
    } catch (error) {
      this.#codeOf(error);
      this.readsFailed += 1;
      await sleep(PAUSE_MS);
    }
  }

  async #change(key: string, kind: "put" | "delete"): Promise<void> {
    const number = this.ledger.nextNumber();
    let ending: Ending = "acknowledged";
    try {
      if (kind === "delete") await this.#bucket.delete(key, ONCE);
      else await this.#bucket.put(key, this.#valueOf(number), ONCE);
    } catch (error) {
      const code = this.#codeOf(error);
      this.failures.set(code, (this.failures.get(code) ?? 0) + 1);
      ending = code === "OUTCOME_UNKNOWN" ? "unknown" : "refused";
      await sleep(PAUSE_MS);
    }
    this.ledger.record(key, number, kind, ending);
  }

  #valueOf(number: number): string {
    return `${number} `.padEnd(this.#random.integer(this.#options.valueBytesMax), ".");
  }

  #codeOf(error: unknown): string {
    if (!GrammeError.is(error)) throw error;
    return error.code;
  }

  #verify(key: string, value: string | undefined, when: string): void {
    this.reads += 1;
    const problem = this.ledger.problemOf(key, value === undefined ? value : parseInt(value, 10));
    if (problem !== undefined) this.problems.push(`${problem} (${when})`);
  }
}

const RETRY_WINDOW_MS = 20_000;

/**
 * Repeats a request after a temporary failure. The library's own retries are limited by a budget,
 * and exclude writes with an unknown outcome.
 */
export async function withRetries<Answer>(attempt: () => Promise<Answer>): Promise<Answer> {
  for (const end = performance.now() + RETRY_WINDOW_MS; ; await sleep(200)) {
    try {
      return await attempt();
    } catch (error) {
      const mayRepeat =
        GrammeError.is(error) && (error.retryable || error.code === "OUTCOME_UNKNOWN");
      if (!mayRepeat || performance.now() > end) throw error;
    }
  }
}
