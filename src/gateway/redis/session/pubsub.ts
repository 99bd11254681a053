/**
 * Tracks the subscriptions of this server's connections and delivers published messages to them.
 *
 *     PUBLISH on any node ─▶ its buffer ─▶ each server with subscribers ─▶ matching sessions
 *
 * As in Redis, a message is delivered at most once, and only to current subscribers. Messages
 * published through the same node arrive in order.
 */
import type { RowBackend } from "../../../client/scan/row-backend.ts";
import { binaryToBytes, bytesToBinary } from "../../../core/base/utf8.ts";
import { bucketOf, type Key, kindOf } from "../../../core/model/keys/key.ts";
import type { PubSubMessage } from "../../../core/wire/pubsub-codec.ts";
import { KEY_EVENT_TOPICS, type PubSubBuffer } from "../../../server/admin/pubsub-buffer.ts";
import type { Host } from "../../../server/runtime/host.ts";
import type { SubscriberCounts } from "../../../server/runtime/subscriber-counts.ts";
import { Glob } from "../../../core/commands/glob.ts";
import { PubSubPoller } from "./pubsub-poller.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { PushReply } from "../../../core/commands/reply.ts";
import { redisNameOf } from "./redis-key.ts";
import type { SubscriberReports } from "./subscriber-reports.ts";

/**
 * The prefix of the command and message names: none for channels, `p` for patterns, and `s` for
 * shard channels.
 */
export type ChannelKind = "" | "p" | "s";

/** The part of a session that pub/sub uses. */
export interface Subscriber {
  readonly subscriptions: Readonly<Record<ChannelKind, Set<string>>>;
  readonly isSubscriber: boolean;
  readonly databases: readonly string[];
  isAllowed(permission: "read", prefix: string): boolean;
}

interface Subscription {
  readonly glob: Glob | undefined;
  readonly sessions: Set<Subscriber>;
}

type Push = (session: Subscriber, pushes: PushReply) => void;

/** For authorization, a channel is treated as a key in this bucket. */
export const CHANNELS = "channels/";
const SHARD_TOPICS = "#s";
const PLAIN_TOPICS = "#c";

const NAME_BYTES_MAX = 1_024;

const GLOBS = new WeakMap<object, Glob>();

export function channelName(arg: Uint8Array): string {
  if (arg.length <= NAME_BYTES_MAX) return bytesToBinary(arg);
  throw new CommandFailure(
    `ERR the channel name or pattern has ${arg.length} bytes; the limit is ${NAME_BYTES_MAX}`,
  );
}

export function messageItem(kind: "" | "s", channel: string, message: Uint8Array): PubSubMessage {
  const topic = (kind === "s" ? SHARD_TOPICS : PLAIN_TOPICS) + channel;
  // Copy the message, because the argument is a view that retains the whole received chunk.
  return { topic, body: new Uint8Array(message) };
}

/** Returns the number of subscriptions in the cluster that match a channel. */
export function countReceivers(
  { totals }: SubscriberCounts,
  kind: "" | "s",
  channel: string,
): number {
  let count = totals[kind || "c"].get(channel)?.count ?? 0;
  if (kind === "s") return count;
  for (const [pattern, total] of totals.p) {
    if (!GLOBS.has(total)) GLOBS.set(total, new Glob(pattern));
    if (GLOBS.get(total)!.tryMatch(channel) === true) count += total.count;
  }
  return count;
}

export class PubSub {
  readonly reports: SubscriberReports;
  readonly #host: Pick<Host, "layout">;
  readonly #buffer: PubSubBuffer;
  readonly #poller: PubSubPoller;
  readonly #push: Push;
  readonly #databases: () => readonly string[];
  readonly #byKind: Record<ChannelKind, Map<string, Subscription>> = {
    "": new Map(),
    p: new Map(),
    s: new Map(),
  };
  #listening: Promise<unknown> | undefined = undefined;

  constructor(
    node: { readonly host: Pick<Host, "layout">; readonly pubSubBuffer: PubSubBuffer },
    members: RowBackend,
    reports: SubscriberReports,
    databases: () => readonly string[],
    push: Push,
  ) {
    this.#databases = databases;
    this.reports = reports;
    this.#host = node.host;
    this.#buffer = node.pubSubBuffer;
    this.#poller = new PubSubPoller(members, (item) => this.#onItem(item));
    this.#push = push;
  }

  /**
   * Subscribes this server to the messages of all nodes. It is first called for the first
   * subscriber.
   */
  listen(): Promise<unknown> {
    this.#listening ??= this.#poller.start();
    return this.#listening;
  }

  publish(item: PubSubMessage): void {
    this.#buffer.publish(item);
  }

  close(): void {
    this.#poller.close();
    this.reports.close();
  }

  add(session: Subscriber, kind: ChannelKind, name: string): void {
    const byKind = this.#byKind[kind];
    const glob = kind === "p" ? new Glob(name) : undefined;
    const subscription = byKind.get(name) ?? { glob, sessions: new Set() };
    byKind.set(name, subscription);
    subscription.sessions.add(session);
    session.subscriptions[kind].add(name);
    this.reports.set((kind || "c") + name, subscription.sessions.size);
  }

  remove(session: Subscriber, kind: ChannelKind, name: string): void {
    if (!session.subscriptions[kind].delete(name)) return;
    const { sessions } = this.#byKind[kind].get(name)!;
    sessions.delete(session);
    if (sessions.size === 0) this.#byKind[kind].delete(name);
    this.reports.set((kind || "c") + name, sessions.size);
  }

  unsubscribeAll(session: Subscriber): void {
    if (!session.isSubscriber) return;
    for (const kind of ["", "p", "s"] as const) {
      for (const name of session.subscriptions[kind]) this.remove(session, kind, name);
    }
    void this.reports.flush();
  }

  /** The number of distinct patterns on this listener. */
  get patternCount(): number {
    return this.#byKind.p.size;
  }

  #onItem({ topic, body }: PubSubMessage): void {
    const name = topic.slice(PLAIN_TOPICS.length);
    if (topic.startsWith(KEY_EVENT_TOPICS)) this.#deliverEvent(name as Key, body);
    else this.#deliver(topic.startsWith(SHARD_TOPICS) ? "s" : "", name, body);
  }

  /** A subscriber must be allowed to read the key. A bucket without a number has its name. */
  #deliverEvent(key: Key, event: Uint8Array): void {
    if (kindOf(key) !== "plain") return;
    const flags = this.#host.layout().catalogue.keyspaceEvents;
    const [bucket, name] = [bucketOf(key), redisNameOf(key)];
    // Connections may know a bucket by different numbers.
    for (const database of new Set([this.#databases().indexOf(bucket), 0, -1])) {
      const label = database < 0 ? bucket : database;
      const isFor = (session: Subscriber): boolean =>
        session.databases.indexOf(bucket) === database && session.isAllowed("read", key);
      if (flags.includes("K")) this.#deliver("", `__keyspace@${label}__:${name}`, event, isFor);
      if (!flags.includes("E")) continue;
      this.#deliver(
        "",
        `__keyevent@${label}__:${bytesToBinary(event)}`,
        binaryToBytes(name),
        isFor,
      );
    }
  }

  #deliver(
    kind: "" | "s",
    channel: string,
    body: Uint8Array,
    isFor?: (session: Subscriber) => boolean,
  ): void {
    for (const [name, { glob, sessions }] of this.#matchingSubscriptions(kind, channel)) {
      const head = glob === undefined ? [`${kind}message`] : ["pmessage", binaryToBytes(name)];
      const pushes = new PushReply([[...head, binaryToBytes(channel), body]]);
      for (const session of sessions) {
        if (isFor?.(session) === false) continue;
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
