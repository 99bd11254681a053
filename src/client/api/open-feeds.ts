/** The open change feeds of a store or a gateway, whose number is limited. */
import { FairSlots } from "../../net/auth/fair-slots.ts";
import { closed } from "../request/call.ts";
import { GrammeError } from "../request/gramme-error.ts";

export interface OpenFeed {
  /** The text with which the selected keys start. It includes the bucket. */
  readonly prefix: string;
  /** Ends the feed. With an error, its loop throws. It resolves once its lease is released. */
  end(error?: GrammeError): Promise<void>;
}

export interface FeedRegistry {
  /** Throws if the feed may not start. It counts toward the share of `tokenName`. */
  add(feed: OpenFeed, tokenName?: string): void;
  delete(feed: OpenFeed): void;
}

/** Each feed has a request pending at every member, on the connection that others also use. */
const FEEDS_MAX = 512;

export class OpenFeeds implements FeedRegistry {
  readonly #feeds: FairSlots<OpenFeed> = new FairSlots(
    FEEDS_MAX,
    (evicted) =>
      void evicted.end(tooManyFeeds("this one was closed because its token holds the most")),
  );
  #isClosed = false;

  add(feed: OpenFeed, tokenName?: string): void {
    if (this.#isClosed) throw closed();
    if (!this.#feeds.tryReserve(tokenName)) throw tooManyFeeds("no more can be opened");
    this.#feeds.add(tokenName, feed);
  }

  delete(feed: OpenFeed): void {
    this.#feeds.delete(feed);
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    await Promise.all([...this.#feeds].map((feed) => feed.end()));
  }
}

function tooManyFeeds(effect: string): GrammeError {
  const problem = `${FEEDS_MAX} change feeds are open, which is the limit per store or gateway`;
  return new GrammeError("OVERLOADED", `${problem}; ${effect}`, {
    hint: "Close a feed, or use one feed for a common prefix",
  });
}
