/** The open change feeds of a store or a gateway, whose number and memory are limited. */
import { FairLimit } from "../../net/auth/fair-limit.ts";
import { closed } from "../request/call.ts";
import { GrammeError } from "../request/gramme-error.ts";

export interface OpenFeed {
  /** Covers the keys of the feed, as for `isSelected`. */
  readonly prefix: string;
  /** Ends the feed. With an error, its loop throws. It resolves once its lease is released. */
  end(error?: GrammeError): Promise<void>;
}

export interface FeedRegistry {
  /** Throws if the feed may not start. It counts toward the share of `tokenName`. */
  add(feed: OpenFeed, tokenName?: string): void;
  /**
   * Notes the size of the feed's window, which may end this feed or another one. Returns the bytes
   * that the feed may use for the digests of older changes.
   */
  resize(feed: OpenFeed, bytes: number): number;
  delete(feed: OpenFeed): void;
}

/** Each feed has a request pending at every member, on the connection that others also use. */
const FEEDS_MAX = 512;
/** Each feed remembers its writes of the last seconds, to recognize their copies. */
const MIB_MAX = 64;
/** The feeds have equal shares of this for their `DeliveredStates`. */
const DIGEST_BYTES_MAX = 16 * 2 ** 20;

interface Usage {
  readonly tokenName: string | undefined;
  bytes: number;
}

export class OpenFeeds implements FeedRegistry {
  readonly #feeds: FairLimit<OpenFeed> = new FairLimit(
    FEEDS_MAX,
    (evicted) =>
      void evicted.end(tooManyFeeds("this one was closed because its token holds the most")),
  );
  readonly #usage: Map<OpenFeed, Usage> = new Map();
  #bytes = 0;
  #isClosed = false;

  add(feed: OpenFeed, tokenName?: string): void {
    if (this.#isClosed) throw closed();
    if (!this.#feeds.tryReserve(tokenName)) throw tooManyFeeds("no more can be opened");
    this.#feeds.add(tokenName, feed);
    this.#usage.set(feed, { tokenName, bytes: 0 });
  }

  resize(feed: OpenFeed, bytes: number): number {
    const usage = this.#usage.get(feed);
    if (usage === undefined) return 0;
    this.#bytes += bytes - usage.bytes;
    usage.bytes = bytes;
    while (this.#bytes > MIB_MAX * 2 ** 20) {
      const largest = this.#largestOfLargestToken();
      this.#forgetUsage(largest);
      const problem = `the open change feeds hold ${MIB_MAX} MiB of recent writes`;
      const hint = "Resume from the last cursor, with fewer feeds per store or gateway";
      void largest.end(
        new GrammeError("OVERLOADED", `${problem}, so this one was closed`, { hint }),
      );
    }
    return DIGEST_BYTES_MAX / Math.max(1, this.#usage.size);
  }

  delete(feed: OpenFeed): void {
    this.#forgetUsage(feed);
    this.#feeds.delete(feed);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#feeds].map((feed) => feed.end()));
  }

  #largestOfLargestToken(): OpenFeed {
    const totals = new Map<string | undefined, number>();
    for (const { tokenName, bytes } of this.#usage.values()) {
      totals.set(tokenName, (totals.get(tokenName) ?? 0) + bytes);
    }
    const totalOf = ({ tokenName }: Usage): number => totals.get(tokenName)!;
    const sorted = [...this.#usage].sort(([, left], [, right]) => {
      return totalOf(right) - totalOf(left) || right.bytes - left.bytes;
    });
    return sorted[0]![0];
  }

  #forgetUsage(feed: OpenFeed): void {
    this.#bytes -= this.#usage.get(feed)?.bytes ?? 0;
    this.#usage.delete(feed);
  }
}

function tooManyFeeds(effect: string): GrammeError {
  const problem = `${FEEDS_MAX} change feeds are open, which is the limit per store or gateway`;
  return new GrammeError("OVERLOADED", `${problem}; ${effect}`, {
    hint: "Close a feed, or use one feed for a common prefix",
  });
}
