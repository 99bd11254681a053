/**
 * Implements `Bucket.watch` on top of the change feed.
 *
 * Nodes report only which key changed, and the value is read when the consumer requests the next
 * event. Events from different nodes therefore need no ordering, and a slow consumer gets the
 * latest value of each key once instead of falling further behind.
 */
import type { Key } from "../../core/model/ring/key.ts";
import { aborted } from "../request/call.ts";
import type { GetOptions } from "../request/call-options.ts";
import { GrammeError } from "../request/gramme-error.ts";
import type { ChangeFeedSource } from "./change-feed.ts";
import { type PlainKey, toFullKey, toUserKey, type UserKey } from "../request/user-key.ts";

/**
 * Options for {@link Bucket.watch}. Read options apply to each read, and `signal` ends the watch.
 */
export interface WatchOptions extends GetOptions {
  /** Watches only keys that start with this prefix, and tuple keys whose first part does. */
  readonly prefix?: PlainKey | undefined;
}

/** An event of a {@link Watch}: either a changed key or a gap in the notifications. */
export type WatchEvent<V> =
  /** A key was written. `value` is undefined for a deleted key, a set or a map, as with `get`. */
  | { readonly type: "change"; readonly key: UserKey; readonly value: V | undefined }
  /** Changes may have been missed. Read the keys that you depend on again. */
  | { readonly type: "gap" };

/** The part of a bucket that a watch uses. */
interface WatchedBucket<V> {
  readonly name: string;
  get(key: UserKey, options: GetOptions): Promise<V | undefined>;
}

const GAP = { type: "gap" } as const;
const CHANGED_MAX = 16_384;
const READ_CONCURRENCY = 8;

/**
 * An async iterator over the changes in a bucket. Get one from {@link Bucket.watch}.
 *
 * A watch is not a log. Several writes to a key may produce one event, and the same value may be
 * reported twice. Expiry produces no event.
 */
export class Watch<V> implements AsyncIterable<WatchEvent<V>>, Disposable {
  readonly #bucket: WatchedBucket<V>;
  readonly #getOptions: GetOptions;
  readonly #changed: Set<Key> = new Set();
  #hasGap = false;
  #isDone = false;
  #error: GrammeError | undefined = undefined;
  #wake: () => void = () => {};
  #stop: () => void = () => {};

  /** Used by {@link Bucket.watch}. Call that method instead. */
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
      onEnd: (error) => {
        watch.#error = error;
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

  /** Ends the watch and any loop over it. So do its signal, a `break`, and closing the store. */
  close(): void {
    this.#stop();
  }

  /** Closes the watch at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close();
  }

  /** Yields events until the watch ends. Leaving the loop closes the watch. */
  async *[Symbol.asyncIterator](): AsyncGenerator<WatchEvent<V>, void> {
    try {
      while (!this.#isDone) {
        for (const event of await this.#next()) if (!this.#isDone) yield event;
      }
      if (this.#error !== undefined) throw this.#error;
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
      if (GrammeError.is(error, "WRONG_TYPE")) return { type: "change", key, value: undefined };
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
