/** Implements `Bucket.changes` and `Bucket.watch`: the life of a feed, and its consumer's lease. */
import { GrammeError } from "../request/gramme-error.ts";
import { toFullPrefix, type UserKey } from "../request/user-key.ts";
import type { ChangeReader } from "./change-reader.ts";
import type { Change } from "./change.ts";
import type { Lease } from "./handlers/consumer-lease.ts";
import type { ChangeBatch, ChangesOptions, ChangesSource } from "./feed-contract.ts";
import type { OpenFeed } from "./open-feeds.ts";

/** An async iterator over the changes of a bucket. Get one from {@link Bucket.changes}. */
export class Changes<V, K extends UserKey = UserKey>
  implements AsyncIterable<Change<V, K>>, Disposable
{
  readonly #source: ChangesSource<V>;
  readonly #options: ChangesOptions;
  readonly #stop: AbortController = new AbortController();
  readonly #entry: OpenFeed;
  #error: GrammeError | undefined = undefined;
  #start: Promise<string> | undefined = undefined;
  #lease: Lease | undefined = undefined;
  #isRead = false;

  /** Used by {@link Bucket.changes}. Call that method instead. */
  constructor(source: ChangesSource<V>, options: ChangesOptions) {
    this.#source = source;
    this.#options = options;
    this.#entry = {
      prefix: toFullPrefix(source.bucket, options.prefix),
      isWatch: source.leaseMs > 0,
      end: async (error) => {
        this.#error = error;
        this.close();
        await this.#lease?.release();
      },
    };
  }

  /**
   * Fixes the start of the feed, and returns its cursor. The feed has every write that begins after
   * this resolves, and every write that this store begins after the call. Without this call, the
   * start is the first step of the iteration. A named consumer that exists returns its committed
   * cursor, and takes the lease only in the loop.
   */
  start(): Promise<string> {
    this.#start ??= this.#begin().catch((error: unknown) => {
      this.#unregister();
      throw this.#error ?? error;
    });
    return this.#start;
  }

  /** Yields the changes in batches, at least one per second. Leaving the loop closes the feed. */
  async *batches(): AsyncGenerator<ChangeBatch<V, K>, void> {
    if (this.#isRead) {
      const remedy = "Call changes() again, with the last cursor";
      throw new GrammeError("INVALID_ARGUMENT", "a feed can be iterated only once", { remedy });
    }
    this.#isRead = true;
    try {
      const cursor = await this.start();
      const { consumer } = this.#source;
      const changes = await this.#reader();
      const batches =
        consumer === undefined
          ? changes.follow(cursor)
          : changes.consume(consumer, (lease) => (this.#lease = lease));
      const isCaughtUp = this.#options.untilCaughtUp ? await changes.caughtUpTest() : undefined;
      for await (const batch of batches) {
        yield batch as ChangeBatch<V, K>;
        this.#lease?.markDone(batch);
        if (isCaughtUp?.(batch.cursor) && this.#lease?.isValid !== false) break;
      }
    } catch (error) {
      if (!this.#stop.signal.aborted) throw error;
    } finally {
      this.close();
    }
    if (this.#error !== undefined) throw this.#error;
  }

  /** Yields changes until the feed ends. Leaving the loop closes the feed. */
  async *[Symbol.asyncIterator](): AsyncGenerator<Change<V, K>, void> {
    for await (const { changes } of this.batches()) {
      const lease = this.#lease;
      let isBetweenWrites = true;
      for (const change of changes) {
        const isLost = isBetweenWrites && lease?.isValid === false && !(await lease.confirm());
        if (this.#error !== undefined) throw this.#error;
        if (this.#stop.signal.aborted) return;
        if (isLost) break;
        yield change;
        lease?.markDone(change);
        isBetweenWrites = change.type === "gap" || change.endsWrite;
      }
    }
  }

  /** Ends the feed and any loop over it. So do its signal, a `break`, and closing the store. */
  readonly close = (): void => {
    // The loop releases a lease once its body has finished. Until then, the store must know of it.
    if (this.#lease === undefined) this.#unregister();
    this.#stop.abort();
  };

  /** Closes the feed at the end of a `using` block. */
  [Symbol.dispose](): void {
    this.close();
  }

  #unregister(): void {
    this.#options.signal?.removeEventListener("abort", this.close);
    this.#source.feeds.delete(this.#entry);
  }

  async #begin(): Promise<string> {
    const { feeds, holds, bucket } = this.#source;
    const { signal, cursor } = this.#options;
    feeds.add(this.#entry);
    const heldCount = holds?.heldCounts.get(bucket);
    let release = (): void => {};
    if (cursor === undefined) holds?.add(bucket, new Promise((resolve) => (release = resolve)));
    this.#stop.signal.addEventListener("abort", () => release());
    signal?.addEventListener("abort", this.close);
    if (signal?.aborted === true) this.close();
    try {
      await this.#source.ready();
      return await (await this.#reader()).start(release, heldCount);
    } finally {
      release();
    }
  }

  /** Most applications read no feed, so this code loads on first use. */
  async #reader(): Promise<ChangeReader<V>> {
    const { ChangeReader } = await import("./change-reader.ts");
    const options = { ...this.#options, signal: this.#stop.signal };
    return new ChangeReader(this.#source, options, this.#entry);
  }
}
