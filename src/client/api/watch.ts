/**
 * The keys of a bucket that are written, each with what it holds then.
 *
 * Nodes tell only which key it was; the value is read when the program asks for the next event. So
 * events of different nodes need no order, and a program that is slow gets the latest state of a
 * key, once, instead of falling ever further behind.
 */
import type { Key } from "../../core/model/ring/key.ts";
import { aborted } from "../request/call.ts";
import type { GetOptions } from "../request/call-options.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { ChangeFeedSource } from "./change-feed.ts";
import { toUserKey } from "./scan.ts";
import { toFullKey, type UserKey } from "../request/user-key.ts";

/** Those of a get are for each read; the signal ends the watch. */
export interface WatchOptions extends GetOptions {
  /** Only keys that begin so. */
  readonly prefix?: UserKey | undefined;
}

export type WatchEvent<V> =
  /** The value is what a get shows: undefined of a key that was deleted, and of sets and maps. */
  | { readonly type: "change"; readonly key: UserKey; readonly value: V | undefined }
  /** Changes may have been missed: read again what matters. */
  | { readonly type: "gap" };

/** What a watch needs of its bucket. */
interface WatchedBucket<V> {
  readonly name: string;
  get(key: UserKey, options: GetOptions): Promise<V | undefined>;
}

const GAP = { type: "gap" } as const;
const CHANGED_MAX = 16_384;
const READ_CONCURRENCY = 8;

export class Watch<V> implements AsyncIterable<WatchEvent<V>>, Disposable {
  readonly #bucket: WatchedBucket<V>;
  readonly #getOptions: GetOptions;
  readonly #changed: Set<Key> = new Set();
  #hasGap = false;
  #isDone = false;
  #wake: () => void = () => {};
  #stop: () => void = () => {};

  static async start<V>(
    changeFeed: ChangeFeedSource,
    bucket: WatchedBucket<V>,
    { prefix = "", signal, ...getOptions }: WatchOptions,
  ): Promise<Watch<V>> {
    const watch = new Watch(bucket, getOptions);
    const keyPrefix = prefix.length === 0 ? `${bucket.name}/` : toFullKey(bucket.name, prefix);
    const close = (): void => watch.close();
    watch.#stop = await changeFeed.listen(keyPrefix, {
      onItem: ({ topic }) => watch.#onChanged(topic as Key),
      onGap: () => watch.#onGap(),
      onEnd: () => {
        signal?.removeEventListener("abort", close);
        watch.#isDone = true;
        watch.#wake();
      },
    });
    signal?.addEventListener("abort", close);
    if (signal?.aborted !== true) return watch;
    close();
    throw aborted(signal);
  }

  private constructor(bucket: WatchedBucket<V>, getOptions: GetOptions) {
    this.#bucket = bucket;
    this.#getOptions = getOptions;
  }

  /** Ends a loop over it. So do its signal, a `break`, and the closing of the store. */
  close(): void {
    this.#stop();
  }

  [Symbol.dispose](): void {
    this.close();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<WatchEvent<V>, void> {
    try {
      while (!this.#isDone) {
        for (const event of await this.#next()) if (!this.#isDone) yield event;
      }
    } finally {
      this.close();
    }
  }

  async #next(): Promise<readonly WatchEvent<V>[]> {
    if (!this.#hasGap && this.#changed.size === 0) {
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    if (this.#hasGap) {
      this.#hasGap = false;
      return [GAP];
    }
    const reads: Promise<WatchEvent<V>>[] = [];
    for (const key of this.#changed) {
      this.#changed.delete(key);
      if (reads.push(this.#read(toUserKey(key))) === READ_CONCURRENCY) break;
    }
    return Promise.all(reads);
  }

  async #read(key: UserKey): Promise<WatchEvent<V>> {
    try {
      return { type: "change", key, value: await this.#bucket.get(key, this.#getOptions) };
    } catch (error) {
      if (this.#isDone || (GrammeError.is(error) && error.retryable)) return GAP;
      throw error;
    }
  }

  #onChanged(key: Key): void {
    if (this.#changed.add(key).size > CHANGED_MAX) {
      this.#changed.clear();
      this.#hasGap = true;
    }
    this.#wake();
  }

  #onGap(): void {
    this.#hasGap = true;
    this.#wake();
  }
}
