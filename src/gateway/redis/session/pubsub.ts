/**
 * Tracks the subscriptions of this server's connections and delivers published messages to them.
 *
 *     PUBLISH on any node ─▶ its change feed ─▶ each server with subscribers ─▶ matching sessions
 *
 * As in Redis, a message is delivered at most once, and only to current subscribers. Messages
 * published through the same node arrive in order.
 */
import type { ChangeFeedSource } from "../../../client/api/change-feed.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";
import type { ChangeFeedItem } from "../../../core/wire/change-feed-codec.ts";
import type { ChangeFeed } from "../../../server/admin/change-feed.ts";
import { Glob } from "./glob.ts";
import { PushReply } from "../resp/reply.ts";

/**
 * The prefix of the command and message names: none for channels, `p` for patterns, and `s` for
 * shard channels.
 */
export type ChannelKind = "" | "p" | "s";

/** The part of a session that pub/sub uses. */
export interface Subscriber {
  readonly subscriptions: Readonly<Record<ChannelKind, Set<string>>>;
  isAllowed(permission: "read", prefix: string): boolean;
}

interface Subscription {
  readonly glob: Glob | undefined;
  readonly sessions: Set<Subscriber>;
}

type Push = (session: Subscriber, pushes: PushReply) => void;

/** For authorization, a channel is treated as a key in this bucket. */
export const CHANNELS = "channels/";
/** The prefix of pub/sub topics in the change feed. No full key starts with it. */
const TOPICS = "#";
const SHARD_TOPICS = "#s";
const PLAIN_TOPICS = "#c";

export class PubSub {
  readonly #feed: ChangeFeed;
  readonly #feedSource: ChangeFeedSource;
  readonly #push: Push;
  readonly #byKind: Record<ChannelKind, Map<string, Subscription>> = {
    "": new Map(),
    p: new Map(),
    s: new Map(),
  };
  #listening: Promise<unknown> | undefined = undefined;

  constructor(feed: ChangeFeed, feedSource: ChangeFeedSource, push: Push) {
    this.#feed = feed;
    this.#feedSource = feedSource;
    this.#push = push;
  }

  /**
   * Subscribes this server to the messages of all nodes. It is first called for the first
   * subscriber.
   */
  listen(): Promise<unknown> {
    this.#listening ??= this.#feedSource.listen(TOPICS, { onItem: (item) => this.#deliver(item) });
    return this.#listening;
  }

  /** Publishes a message and returns the number of subscribers on this server. */
  publish(kind: "" | "s", channel: string, message: Uint8Array): number {
    const topic = (kind === "s" ? SHARD_TOPICS : PLAIN_TOPICS) + channel;
    // Copy the message, because the argument is a view that retains the whole received chunk.
    this.#feed.publish({ topic, body: new Uint8Array(message) });
    return this.#matchingSubscriptions(kind, channel).reduce(
      (sum, [, { sessions }]) => sum + sessions.size,
      0,
    );
  }

  add(session: Subscriber, kind: ChannelKind, name: string): void {
    const byKind = this.#byKind[kind];
    const glob = kind === "p" ? new Glob(name) : undefined;
    const subscription = byKind.get(name) ?? { glob, sessions: new Set() };
    byKind.set(name, subscription);
    subscription.sessions.add(session);
    session.subscriptions[kind].add(name);
  }

  remove(session: Subscriber, kind: ChannelKind, name: string): void {
    if (!session.subscriptions[kind].delete(name)) return;
    const { sessions } = this.#byKind[kind].get(name)!;
    sessions.delete(session);
    if (sessions.size === 0) this.#byKind[kind].delete(name);
  }

  unsubscribeAll(session: Subscriber): void {
    for (const kind of ["", "p", "s"] as const) {
      for (const name of session.subscriptions[kind]) this.remove(session, kind, name);
    }
  }

  names(kind: ChannelKind): readonly string[] {
    return [...this.#byKind[kind].keys()];
  }

  countOf(kind: ChannelKind, name: string): number {
    return this.#byKind[kind].get(name)?.sessions.size ?? 0;
  }

  #deliver({ topic, body }: ChangeFeedItem): void {
    const kind = topic.startsWith(SHARD_TOPICS) ? "s" : "";
    const channel = topic.slice(PLAIN_TOPICS.length);
    for (const [name, { glob, sessions }] of this.#matchingSubscriptions(kind, channel)) {
      const head = glob === undefined ? [`${kind}message`] : ["pmessage", binaryToBytes(name)];
      const pushes = new PushReply([[...head, binaryToBytes(channel), body]]);
      for (const session of sessions) {
        if (session.isAllowed("read", CHANNELS + channel)) this.#push(session, pushes);
      }
    }
  }

  #matchingSubscriptions(
    kind: "" | "s",
    channel: string,
  ): readonly (readonly [string, Subscription])[] {
    const own = this.#byKind[kind].get(channel);
    const patterns = kind === "s" ? [] : [...this.#byKind.p];
    const matching = patterns.filter(([, { glob }]) => glob!.tryMatch(channel) === true);
    return own === undefined ? matching : [[channel, own], ...matching];
  }
}
