/**
 * What a client has said about itself and chosen for its connection. Commands read and change it;
 * the connection behind it does what follows.
 */
import { allows, type Permission } from "../../auth/grant.ts";
import type { Token } from "../../auth/token.ts";
import type { TokenFile } from "../../auth/token-file.ts";
import { AuthorizedBackend } from "../../auth/authorized-backend.ts";
import type { CallScope } from "../../../client/request/call.ts";
import type { KeyQueue } from "../../../client/api/key-queue.ts";
import type { Layout } from "../../../core/model/ring/layout.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { KeyPages } from "../../../client/scan/key-pages.ts";
import type { RunnableCommand } from "./command-spec.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import type { ErrorReply } from "../resp/reply.ts";
import { bucketOf, Keyspace } from "./keyspace.ts";
import { RedisError } from "../resp/redis-error.ts";
import type { ConcurrencyLimit } from "./concurrency-limit.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import type { RespVersion } from "../resp/reply-writer.ts";
import type { SlotMap } from "./slot-map.ts";
import type { Transaction } from "./transaction.ts";
import type { ChannelKind, PubSub } from "./pubsub.ts";
import { Receipts } from "./receipts.ts";
import { type SessionOptions, DEFAULT_SESSION_OPTIONS } from "./session-options.ts";

export const DEFAULT_USER = "default";

type SessionCommand = RunnableCommand<RedisSession>;

/** The command table, as sessions use it. */
export interface CommandLookup {
  readonly groups: readonly {
    readonly name: string;
    readonly commands: readonly SessionCommand[];
  }[];
  named(name: string): SessionCommand | undefined;
  find(args: CommandArgs): SessionCommand | ErrorReply;
}

/** What commands see of the server. */
export interface RespServerState {
  readonly scope: CallScope;
  readonly keyLocks: KeyQueue;
  readonly channels: PubSub;
  readonly concurrencyLimit: ConcurrencyLimit;
  readonly pages: KeyPages;
  readonly commands: CommandLookup;
  /** Without them everybody who can connect is let in, and may do everything. */
  readonly tokens: TokenFile | undefined;
  readonly sessions: ReadonlyMap<number, RedisSession>;
  /** What clients have set and expect to read again. It has no effect. */
  readonly settings: Map<string, string>;
  readonly startedAt: number;
  readonly port: number;
  readonly valueBytesMax: number;
  /** Of the door for clients that know slots. */
  readonly slots: SlotMap | undefined;
  readonly nodeId: NodeId;
  layout(): Layout;
  disconnect(session: RedisSession): void;
  /** Of all connections: received, and not made commands of yet. */
  bufferedBytes: number;
  connectionCount: number;
  commandCount: number;
}

/** Which commands are answered, as `CLIENT REPLY` says. */
export type ReplySuppression = "none" | "this" | "next" | "all";

export class RedisSession {
  readonly id: number;
  readonly server: RespServerState;
  readonly remote: string;
  readonly startedAt: number = performance.now();
  /** Undefined for a stranger. */
  user: string | undefined;
  #token: Token | undefined = undefined;
  name = "";
  libraryName = "";
  libraryVersion = "";
  protocol: RespVersion = 2;
  database = 0;
  bucket: string = bucketOf(0);
  options: SessionOptions = DEFAULT_SESSION_OPTIONS;
  /** As narrow as its token makes it. */
  scope: CallScope;
  /** The way to what is stored: a transaction may hold some keys on it. */
  keyspace: Keyspace = new Keyspace(this);
  transaction: Transaction<RedisSession> | undefined = undefined;
  /** What `WATCH` has seen of keys. */
  readonly watched: Map<Key, Uint8Array> = new Map();
  suppression: ReplySuppression = "none";
  /** It is closed as soon as everything before is answered. */
  isClosing = false;
  /** The client says nothing more, and may still listen. */
  isInputEnded = false;
  lastCommand = "";
  lastCommandAt: number = this.startedAt;
  /** When it was last told where a key is at home. */
  redirectedAt: number = Number.NEGATIVE_INFINITY;
  readonly receipts: Receipts = new Receipts();
  /** Channels and patterns that it listens to. */
  readonly subscriptions: Record<ChannelKind, Set<string>> = {
    "": new Set(),
    p: new Set(),
    s: new Set(),
  };

  constructor(id: number, remote: string, server: RespServerState) {
    this.id = id;
    this.remote = remote;
    this.server = server;
    this.scope = server.scope;
    this.user = server.tokens === undefined ? DEFAULT_USER : undefined;
  }

  /** Whoever has a token is called as that is, and sees what it allows. */
  logIn(token: Token): void {
    const { scope, tokens } = this.server;
    this.user = token.name;
    this.#token = token;
    this.scope = { ...scope, backend: new AuthorizedBackend(scope.backend, tokens!, token) };
  }

  /** `under` is how the keys begin, with their bucket; empty for all. */
  isAllowed(permission: Permission, prefix: string): boolean {
    if (this.#token === undefined) return true;
    const token = this.server.tokens!.revalidate(this.#token);
    return token !== undefined && allows(token.grants, permission, prefix);
  }

  /** It counts as a request. */
  assertAllowed(permission: Permission, prefix: string): void {
    if (this.#token === undefined) return;
    if (!this.isAllowed(permission, prefix)) {
      throw new RedisError(`NOPERM the token ${this.user} does not allow that`);
    }
    const { tokens } = this.server;
    const rateLimited = tokens!.rateLimiter.tryAcquire(
      tokens!.revalidate(this.#token) ?? this.#token,
      performance.now(),
    );
    if (rateLimited !== undefined) {
      throw new RedisError(`${rateLimited.code} ${rateLimited.detail}`);
    }
  }

  /** In RESP2 a message looks like a reply, so who listens can do little else. */
  get isSubscribeMode(): boolean {
    const { "": channels, p, s } = this.subscriptions;
    return this.protocol === 2 && channels.size + p.size + s.size > 0;
  }

  /** What it is after `RESET`, and at first. */
  reset(): void {
    this.user = this.server.tokens === undefined ? DEFAULT_USER : undefined;
    this.#token = undefined;
    this.scope = this.server.scope;
    this.server.channels.unsubscribeAll(this);
    this.name = "";
    this.protocol = 2;
    this.database = 0;
    this.bucket = bucketOf(0);
    this.options = DEFAULT_SESSION_OPTIONS;
    this.transaction = undefined;
    this.watched.clear();
    this.suppression = "none";
  }

  /** Whether the command that has just run is answered. */
  shouldReply(): boolean {
    const { suppression } = this;
    if (suppression === "this") this.suppression = "next";
    else if (suppression === "next") this.suppression = "none";
    return suppression === "none";
  }
}
