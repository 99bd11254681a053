/** The open change feeds of a store or a gateway, whose number and memory are limited. */
import { FairLimit } from "../../net/auth/fair-limit.ts";
import { closed } from "../request/call.ts";
import { GrammeError } from "../request/gramme-error.ts";

export interface OpenFeed {
  /** Covers the keys of the feed, as for `isSelected`. */
  readonly prefix: string;
  /** A watch sends no requests of its own. Its shared reader counts as a feed instead. */
  readonly isWatch?: boolean;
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
const WATCHES_MAX = 65_536;
/** Each feed remembers its writes of the last seconds, to recognize their copies. */
const MIB_MAX = 64;
/** Feeds are closed until this much is left, so that one sort serves many small ones. */
const MIB_AFTER_CLOSING = 60;
/** The watches have equal shares of this for their `DeliveredStates`, and so do the others. */
const DIGEST_BYTES_MAX = 16 * 2 ** 20;

interface Usage {
  readonly tokenName: string | undefined;
  bytes: number;
}

export class OpenFeeds implements FeedRegistry {
  readonly #feeds: FairLimit<OpenFeed> = new FairLimit(FEEDS_MAX, evict);
  readonly #watches: FairLimit<OpenFeed> = new FairLimit(WATCHES_MAX, evict);
  readonly #usage: Map<OpenFeed, Usage> = new Map();
  #bytes = 0;
  #isClosed = false;

  add(feed: OpenFeed, tokenName?: string): void {
    if (this.#isClosed) throw closed();
    const limit = this.#limitOf(feed);
    if (!limit.tryReserve(tokenName)) throw tooMany(feed, "no more can be opened");
    limit.add(tokenName, feed);
    this.#usage.set(feed, { tokenName, bytes: 0 });
  }

  resize(feed: OpenFeed, bytes: number): number {
    const usage = this.#usage.get(feed);
    if (usage === undefined) return 0;
    this.#bytes += bytes - usage.bytes;
    usage.bytes = bytes;
    for (const [largest] of this.#bytes > MIB_MAX * 2 ** 20 ? this.#largestFirst() : []) {
      if (this.#bytes <= MIB_AFTER_CLOSING * 2 ** 20) break;
      this.#forgetUsage(largest);
      const problem = `the open change feeds hold ${MIB_MAX} MiB of recent writes`;
      const remedy = "Resume from the last cursor, with fewer feeds per store or gateway";
      void largest.end(
        new GrammeError("OVERLOADED", `${problem}, so this one was closed`, { remedy }),
      );
    }
    return DIGEST_BYTES_MAX / Math.max(1, this.#limitOf(feed).size);
  }

  delete(feed: OpenFeed): void {
    this.#forgetUsage(feed);
    this.#limitOf(feed).delete(feed);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#watches, ...this.#feeds].map((feed) => feed.end()));
  }

  #limitOf(feed: OpenFeed): FairLimit<OpenFeed> {
    return feed.isWatch ? this.#watches : this.#feeds;
  }

  /** The feeds of the token that holds the most come first. */
  #largestFirst(): readonly [OpenFeed, Usage][] {
    const totals = new Map<string | undefined, number>();
    for (const { tokenName, bytes } of this.#usage.values()) {
      totals.set(tokenName, (totals.get(tokenName) ?? 0) + bytes);
    }
    const totalOf = ({ tokenName }: Usage): number => totals.get(tokenName)!;
    const holding = [...this.#usage].filter(([, { bytes }]) => bytes > 0);
    return holding.sort(([, left], [, right]) => {
      return totalOf(right) - totalOf(left) || right.bytes - left.bytes;
    });
  }

  #forgetUsage(feed: OpenFeed): void {
    this.#bytes -= this.#usage.get(feed)?.bytes ?? 0;
    this.#usage.delete(feed);
  }
}

function evict(feed: OpenFeed): void {
  void feed.end(tooMany(feed, "this one was closed because its token holds the most"));
}

function tooMany({ isWatch }: OpenFeed, effect: string): GrammeError {
  const open = isWatch ? `${WATCHES_MAX} watches` : `${FEEDS_MAX} change feeds`;
  const problem = `${open} are open, which is the limit per store or gateway; ${effect}`;
  return new GrammeError("OVERLOADED", problem, { remedy: "Close one, or use another store" });
}
