/**
 * The state of one Redis connection: its user, protocol, database, request options, transaction and
 * subscriptions. Commands read and change this state, and `RespConnection` acts on it.
 */
import type { RequestClient } from "../../../core/protocol/request-client.ts";
import { formatGrant, type Grant, type Permission } from "../../../net/auth/grant.ts";
import type { Token } from "../../../net/auth/token.ts";
import type { TokenFile } from "../../../net/auth/token-file.ts";
import { createShare, createUnauthenticatedShare, type Share } from "../../../net/time-slice.ts";
import type { CallScope } from "../../../client/request/call.ts";
import type { KeyQueue } from "../../../client/api/key-queue.ts";
import type { Layout } from "../../../core/model/ring/layout.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import type { KeyPages } from "../../../client/scan/key-pages.ts";
import type { ScanCursors } from "./scan-cursors.ts";
import {
  type CommandResult,
  type Invocation,
  ONE_KEY,
  type RunnableCommand,
  startedResult,
} from "./command-spec.ts";
import { NO_SUCH_DATABASE } from "./databases.ts";
import { canIsolate, type IsolatingSession, keysOf, runIsolated } from "./isolation.ts";
import type { ListenerStats } from "./listener-stats.ts";
import type { ScriptCache } from "./script-cache.ts";
import { Runs, type RunsInFlight, type SharedRuns } from "./runs.ts";
import type { BlockedClients, BlockingSession } from "./blocked-clients.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import type { ErrorReply, RespReply } from "../../../core/commands/reply.ts";
import { type GatewayHost, SessionKeyspace } from "./keyspace.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import type { NodeId } from "../../../core/model/node-id.ts";
import type { RespVersion } from "../resp/reply-writer.ts";
import type { SlotMap } from "./slot-map.ts";
import type { MultiBlock } from "./transaction.ts";
import type { ChannelKind, PubSub } from "./pubsub.ts";
import { Receipts } from "./receipts.ts";
import { DEFAULT_SESSION_OPTIONS, type SessionOptions } from "./session-options.ts";
import type { ResolvedSettings } from "../../../server/config/node-settings.ts";
import type { TokenAccess } from "../../../net/auth/token-access.ts";
import type { AdminBackend, CatalogueClient } from "../../../client/api/catalogue-client.ts";
import type { MemoryStatus } from "../../../core/node/reports/status.ts";
import type { Failed } from "../../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../../core/protocol/requests.ts";
import { ReplySize } from "../resp/reply-size.ts";
import type { BucketUsageReport } from "../../../core/replica/size-limit/admin.ts";
import { type CommandFinder, exceedsTransaction } from "./program-session.ts";
import { isTask, runTask, type Task, waitFor } from "../tasks/task.ts";
import type { EventClass } from "../../../core/commands/command.ts";
import { keyEventItem } from "../../../server/admin/pubsub-buffer.ts";

export const DEFAULT_USER = "default";
/** A step reads or writes up to one page. A command with more steps would occupy its keys. */
const ISOLATED_STEPS_MAX = 64;
/** The limit for a command with several keys in a grouped bucket, beyond two steps per key. */
const MULTI_KEY_STEPS_MAX = 1_024;

const NO_KEYS: readonly Key[] = [];

type SessionCommand = RunnableCommand<RedisSession>;

/** The command table, as sessions use it. */
export interface CommandLookup extends CommandFinder {
  readonly groups: readonly {
    readonly name: string;
    readonly commands: readonly SessionCommand[];
  }[];
  named(name: string): SessionCommand | undefined;
  find(args: CommandArgs): SessionCommand | ErrorReply;
}

/** The server state that commands can access. */
export interface RespServerState {
  readonly host: GatewayHost;
  readonly scope: CallScope;
  readonly keyLocks: KeyQueue;
  readonly channels: PubSub;
  readonly scripts: ScriptCache;
  readonly runsInFlight: RunsInFlight;
  readonly sharedRuns: SharedRuns;
  readonly blocked: BlockedClients;
  readonly pages: KeyPages;
  readonly cursors: ScanCursors;
  readonly members: AdminBackend;
  /** The bucket of each database. */
  readonly databases: readonly string[];
  /** The encoding thresholds that `CONFIG SET` has changed. They have no effect. */
  readonly thresholds: Map<string, string>;
  readonly catalogue: CatalogueClient;
  readonly commands: CommandLookup;
  /** The token file. Without one, every client that can connect has full access. */
  readonly tokens: TokenFile | undefined;
  readonly sessions: ReadonlyMap<number, RedisSession>;
  readonly settings: ResolvedSettings;
  readonly stats: ListenerStats;
  readonly startedAt: number;
  readonly port: number;
  readonly valueBytesMax: number;
  /** The slot map. It is set only on the Redis Cluster listener. */
  readonly slots: SlotMap | undefined;
  readonly nodeId: NodeId;
  layout(): Layout;
  disconnect(session: RedisSession): void;
  memoryStatus(): MemoryStatus;
  bucketUsage(): readonly BucketUsageReport[];
}

/** The replies to suppress, as set by `CLIENT REPLY`. */
export type ReplySuppression = "none" | "this" | "next" | "all";

export class RedisSession implements IsolatingSession {
  readonly id: number;
  readonly server: RespServerState;
  readonly remote: string;
  /** The address to which the client has connected. */
  readonly local: string;
  readonly startedAt: number = performance.now();
  /** The user name, or undefined until the client authenticates. */
  user: string | undefined;
  share: Share;
  #access: TokenAccess | undefined = undefined;
  name = "";
  libraryName = "";
  libraryVersion = "";
  protocol: RespVersion = 2;
  /** It is undefined while `GRAMME.BUCKET` has selected a bucket by name. */
  database: number | undefined = 0;
  bucket: string;
  /** The only bucket that the connection can select, if its token is bound to one. */
  boundBucket: string | undefined = undefined;
  options: SessionOptions = DEFAULT_SESSION_OPTIONS;
  readonly runs: Runs = new Runs(this);
  readonly keyspace: SessionKeyspace = new SessionKeyspace(this);
  transaction: MultiBlock<RedisSession> | undefined = undefined;
  /** The hash of each watched key's record at the time of `WATCH`. */
  readonly watched: Map<Key, Uint8Array> = new Map();
  suppression: ReplySuppression = "none";
  /** It is false for an HTTP request, which cannot tell whether a popped element was delivered. */
  mayBlock = true;
  /** The connection closes once all pending replies are sent. */
  isClosing = false;
  /** The client has half-closed the connection, and may still be reading replies. */
  isInputEnded = false;
  afterReply: BlockingSession["afterReply"] = undefined;
  /** Set by the connection. Adds to its buffered bytes, and returns false once it is closed. */
  holdBytes: (bytes: number) => boolean = () => true;
  /** Set by the connection. */
  setBlocked: BlockingSession["setBlocked"] = () => {};
  lastCommand = "";
  /** The command that a new request belongs to. It is unknown while several are in flight. */
  runningCommand: string | undefined = undefined;
  lastCommandAt: number = this.startedAt;
  /** The time of the last `MOVED` redirect. */
  redirectedAt: number = Number.NEGATIVE_INFINITY;
  readonly receipts: Receipts = new Receipts();
  /** The subscribed channels and patterns. */
  readonly subscriptions: Record<ChannelKind, Set<string>> = {
    "": new Set(),
    p: new Set(),
    s: new Set(),
  };

  constructor(id: number, remote: string, local: string, server: RespServerState) {
    this.id = id;
    this.remote = remote;
    this.local = local;
    this.server = server;
    this.bucket = this.bucketOf(0);
    this.user = server.tokens === undefined ? DEFAULT_USER : undefined;
    this.share = server.tokens ? createUnauthenticatedShare() : createShare(undefined);
  }

  wallMs(): number {
    return this.server.host.wallMs();
  }

  get valueBytesMax(): number {
    return this.server.valueBytesMax;
  }

  get client(): RequestClient {
    return {
      protocol: "redis",
      address: this.remote,
      token: this.#access?.tokenName,
      name: this.name || undefined,
      command: this.runningCommand,
    };
  }

  get grants(): readonly Grant[] | undefined {
    return this.#access?.grants;
  }

  /** The bucket of each database. */
  get databases(): readonly string[] {
    return this.boundBucket === undefined ? this.server.databases : [this.boundBucket];
  }

  get isSharded(): boolean {
    return this.server.host.layout().catalogue.isSharded(this.bucket);
  }

  get isLinearizable(): boolean {
    return this.server.host.layout().catalogue.rules(this.bucket).isLinearizable;
  }

  bucketOf(database: number): string {
    const bucket = this.databases[database];
    if (bucket === undefined) throw new CommandFailure(NO_SUCH_DATABASE);
    return bucket;
  }

  select(database: number): void {
    this.bucket = this.bucketOf(database);
    this.database = database;
  }

  areTogether(one: Key, other: Key): boolean {
    return this.server.host.layout().partitioner.areTogether(one, other);
  }

  /**
   * Starts a command, outside of any transaction of `MULTI` or a script. In a grouped bucket, a
   * command with several keys is a transaction, unless it waits for data or does not fit in one.
   */
  run(
    invocation: Invocation<SessionCommand>,
    run: SessionCommand["run"] = invocation.command.run,
  ): CommandResult {
    const { command, args } = invocation;
    const isBlocking = command.flags.includes("blocking");
    const mayIsolate = command.keys !== ONE_KEY && command.isData && !isBlocking;
    const keys = mayIsolate && !this.isSharded ? keysOf(this.bucket, invocation) : NO_KEYS;
    const isReadOnly = command.flags.includes("readonly");
    if (keys.length < 2) {
      const result = run(this, args);
      const isPaged = isReadOnly && command.isData && isTask<RespReply>(result);
      const read = isPaged && !isBlocking ? keysOf(this.bucket, invocation) : NO_KEYS;
      const hasOneKey = isPaged && read.length === 1;
      return startedResult(hasOneKey ? this.#readSnapshot(args, read, result) : result);
    }
    const stepsMax = MULTI_KEY_STEPS_MAX + 2 * keys.length;
    return runIsolated(this, { keys, commands: [args], stepsMax, isReadOnly }).then(
      (replies) => replies![0]!,
      (error: unknown) => {
        if (!exceedsTransaction(error)) throw error;
        return this.keyspace.resolve(startedResult(run(this, args)));
      },
    );
  }

  /**
   * Runs a read of one key. Its pages could show different states of the key, so it starts again as
   * a transaction when it asks for a second one. It goes on in pages if it does not fit in that.
   */
  *#readSnapshot(args: CommandArgs, keys: readonly Key[], read: Task<RespReply>): Task<RespReply> {
    const { keyspace, bucket } = this;
    let step: IteratorResult<Promise<void>, RespReply>;
    for (let requests = 0; ; yield step.value) {
      const { sentCount } = keyspace;
      step = read.next();
      if (step.done === true) return step.value;
      if ((requests += keyspace.sentCount - sentCount) > 1) break;
    }
    const stepsMax = ISOLATED_STEPS_MAX;
    const isolated = { bucket, keys, commands: [args], stepsMax, isReadOnly: true };
    try {
      return (yield* waitFor(runIsolated(this, isolated)))![0]!;
    } catch (error) {
      if (!exceedsTransaction(error)) throw error;
      yield step.value;
      return yield* read;
    } finally {
      // This frees the memory of the pages that it has read.
      read.return(null);
    }
  }

  notify(eventClass: EventClass, name: string, key: Key): void {
    const { host, channels } = this.server;
    if (host.layout().catalogue.notifies(eventClass)) channels.publish(keyEventItem(key, name));
  }

  async isolate(args: CommandArgs): Promise<RespReply> {
    const command = this.server.commands.find(args) as SessionCommand;
    const keys = keysOf(this.bucket, { command, args });
    return (await runIsolated(this, { keys, commands: [args] }))![0]!;
  }

  *tryIsolate(
    args: CommandArgs,
    keys: readonly Key[],
    run: () => Task<RespReply>,
  ): Task<RespReply> {
    if (canIsolate(this, keys)) {
      const isolated = { keys, commands: [args], stepsMax: ISOLATED_STEPS_MAX };
      try {
        return (yield* waitFor(runIsolated(this, isolated)))![0]!;
      } catch (error) {
        if (!exceedsTransaction(error)) throw error;
      }
    }
    return yield* waitFor(this.keyspace.withLocks(keys, () => runTask(run())));
  }

  /**
   * Authenticates the session. It takes the token's name and is restricted to the token's grants.
   */
  logIn(token: Token): void {
    const { bucket } = token;
    if (this.user !== token.name) this.share = createShare(token.name);
    this.user = token.name;
    this.#access = this.server.tokens!.accessFor(token, this);
    if (bucket === this.boundBucket) return;
    this.boundBucket = bucket;
    this.select(0);
  }

  /**
   * Checks a permission for the keys under `prefix`, which includes the bucket. An empty prefix
   * means all keys.
   */
  isAllowed(permission: Permission, prefix: string): boolean {
    return this.#access?.allows(permission, prefix) ?? true;
  }

  checkRequest(request: ClientRequest): Failed | undefined {
    return this.#access?.checkRequest(request);
  }

  /** Records a refusal that did not come from a check of the token. See `TokenAccess`. */
  recordRefusal(problem: string, command?: string): void {
    this.#access?.recordRefusal(problem, command, `${this.bucket}/`);
  }

  /** Throws unless the permission is granted. The call counts toward the token's rate limit. */
  assertAllowed(permission: Permission, prefix: string): void {
    const access = this.#access;
    if (access === undefined) return;
    const invalid = access.checkToken();
    if (invalid !== undefined) throw new CommandFailure(`NOPERM ${invalid.detail}`);
    if (access.checkPermission(permission, prefix) !== undefined) {
      const grant = formatGrant({ permission, prefix: prefix.slice(0, prefix.indexOf("/") + 1) });
      throw new CommandFailure(
        `NOPERM token ${this.user!} has no ${permission} grant that covers this command; use ` +
          `a token created with, for example, --allow "${grant}"`,
      );
    }
    const rateLimited = access.checkRate();
    if (rateLimited !== undefined) {
      throw new CommandFailure(`${rateLimited.code} ${rateLimited.detail}`);
    }
  }

  /**
   * In RESP2, a published message is indistinguishable from a reply, so a subscriber may run only a
   * few commands.
   */
  get isSubscribeMode(): boolean {
    return this.protocol === 2 && this.isSubscriber;
  }

  get isSubscriber(): boolean {
    const { "": channels, p, s } = this.subscriptions;
    return channels.size + p.size + s.size > 0;
  }

  /** Runs a command that builds its reply over time, and counts the parts as buffered bytes. */
  *buildReply<Reply>(build: (size: ReplySize) => Task<Reply>): Task<Reply> {
    let held = 0;
    let isDone = false;
    const size = new ReplySize((bytes) => {
      if (isDone) return;
      held += bytes;
      if (!this.holdBytes(bytes)) throw new CommandFailure("ERR the connection is closed");
    });
    try {
      return yield* build(size);
    } finally {
      isDone = true;
      this.holdBytes(-held);
    }
  }

  /** Restores the initial state, for `RESET`. */
  reset(): void {
    this.user = this.server.tokens === undefined ? DEFAULT_USER : undefined;
    if (this.user === undefined) this.share = createUnauthenticatedShare();
    this.#access = undefined;
    this.server.channels.unsubscribeAll(this);
    this.name = "";
    this.protocol = 2;
    this.boundBucket = undefined;
    this.select(0);
    this.options = DEFAULT_SESSION_OPTIONS;
    this.transaction = undefined;
    this.watched.clear();
    this.suppression = "none";
  }

  /**
   * Returns whether to send the reply of the command that just ran, and advances `CLIENT REPLY
   * SKIP`.
   */
  shouldReply(): boolean {
    const { suppression } = this;
    if (suppression === "this") this.suppression = "next";
    else if (suppression === "next") this.suppression = "none";
    return suppression === "none";
  }
}
