/**
 * Who listens to what on the connections of this server.
 *
 *     PUBLISH at any member ─▶ its news ─▶ each server that has listeners ─▶ those that it concerns
 *
 * As with Redis a message is told once at most, to who listens then; those that were published
 * through one member come in their order.
 */
import type { ChangeFeedSource } from "../../../client/api/change-feed.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";
import type { ChangeFeedItem } from "../../../core/wire/change-feed-codec.ts";
import type { ChangeFeed } from "../../../server/admin/change-feed.ts";
import { Glob } from "./glob.ts";
import { PushReply } from "../resp/reply.ts";

/** How the commands and messages begin: for channels, for patterns of those, for shard channels. */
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

/** To tokens a channel is a key of this bucket. */
export const CHANNELS = "channels/";
/** No key begins so. */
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

  /** From the first listener on, this server hears what is published anywhere. */
  listen(): Promise<unknown> {
    this.#listening ??= this.#feedSource.listen(TOPICS, { onItem: (item) => this.#deliver(item) });
    return this.#listening;
  }

  /** Answers how many listen here. */
  publish(kind: "" | "s", channel: string, message: Uint8Array): number {
    const topic = (kind === "s" ? SHARD_TOPICS : PLAIN_TOPICS) + channel;
    // The word is a view of all that was received with it.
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
