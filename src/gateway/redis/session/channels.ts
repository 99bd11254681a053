/**
 * Who listens to what on the connections of this server.
 *
 *     PUBLISH at any member ─▶ its news ─▶ each server that has listeners ─▶ those that it concerns
 *
 * As with Redis a message is told once at most, to who listens then; those that were published
 * through one member come in their order.
 */
import type { NewsSource } from "../../../client/api/news.ts";
import { binaryToBytes } from "../../../core/base/utf8.ts";
import type { NewsItem } from "../../../core/wire/news-codec.ts";
import type { NewsBoard } from "../../../server/admin/news-board.ts";
import { Glob } from "./glob.ts";
import { Pushes } from "../resp/reply.ts";
import type { Session } from "./session.ts";

/** How the commands and messages begin: for channels, for patterns of those, for shard channels. */
export type ChannelKind = "" | "p" | "s";

interface Audience {
  readonly glob: Glob | undefined;
  readonly sessions: Set<Session>;
}

type Push = (session: Session, pushes: Pushes) => void;

/** To tokens a channel is a key of this bucket. */
export const CHANNELS = "channels/";
/** No key begins so. */
const TOPICS = "#";
const SHARD_TOPICS = "#s";
const PLAIN_TOPICS = "#c";

export class Channels {
  readonly #board: NewsBoard;
  readonly #news: NewsSource;
  readonly #push: Push;
  readonly #audiences: Record<ChannelKind, Map<string, Audience>> = {
    "": new Map(),
    p: new Map(),
    s: new Map(),
  };
  #listening: Promise<unknown> | undefined = undefined;

  constructor(board: NewsBoard, news: NewsSource, push: Push) {
    this.#board = board;
    this.#news = news;
    this.#push = push;
  }

  /** From the first listener on, this server hears what is published anywhere. */
  listen(): Promise<unknown> {
    this.#listening ??= this.#news.listen(TOPICS, { onItem: (item) => this.#deliver(item) });
    return this.#listening;
  }

  /** Answers how many listen here. */
  publish(kind: "" | "s", channel: string, message: Uint8Array): number {
    const topic = (kind === "s" ? SHARD_TOPICS : PLAIN_TOPICS) + channel;
    // The word is a view of all that was received with it.
    this.#board.post({ topic, body: new Uint8Array(message) });
    return this.#concerned(kind, channel).reduce((sum, [, { sessions }]) => sum + sessions.size, 0);
  }

  add(session: Session, kind: ChannelKind, name: string): void {
    const audiences = this.#audiences[kind];
    const glob = kind === "p" ? new Glob(name) : undefined;
    const audience = audiences.get(name) ?? { glob, sessions: new Set() };
    audiences.set(name, audience);
    audience.sessions.add(session);
    session.subscriptions[kind].add(name);
  }

  remove(session: Session, kind: ChannelKind, name: string): void {
    if (!session.subscriptions[kind].delete(name)) return;
    const { sessions } = this.#audiences[kind].get(name)!;
    sessions.delete(session);
    if (sessions.size === 0) this.#audiences[kind].delete(name);
  }

  forget(session: Session): void {
    for (const kind of ["", "p", "s"] as const) {
      for (const name of session.subscriptions[kind]) this.remove(session, kind, name);
    }
  }

  names(kind: ChannelKind): readonly string[] {
    return [...this.#audiences[kind].keys()];
  }

  countOf(kind: ChannelKind, name: string): number {
    return this.#audiences[kind].get(name)?.sessions.size ?? 0;
  }

  #deliver({ topic, body }: NewsItem): void {
    const kind = topic.startsWith(SHARD_TOPICS) ? "s" : "";
    const channel = topic.slice(PLAIN_TOPICS.length);
    for (const [name, { glob, sessions }] of this.#concerned(kind, channel)) {
      const head = glob === undefined ? [`${kind}message`] : ["pmessage", binaryToBytes(name)];
      const pushes = new Pushes([[...head, binaryToBytes(channel), body]]);
      for (const session of sessions) {
        if (session.may("read", CHANNELS + channel)) this.#push(session, pushes);
      }
    }
  }

  #concerned(kind: "" | "s", channel: string): readonly (readonly [string, Audience])[] {
    const own = this.#audiences[kind].get(channel);
    const patterns = kind === "s" ? [] : [...this.#audiences.p];
    const matching = patterns.filter(([, { glob }]) => glob!.verdictOn(channel) === true);
    return own === undefined ? matching : [[channel, own], ...matching];
  }
}
