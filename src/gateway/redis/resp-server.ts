/**
 * The Redis gateway: a RESP server in front of a node in this process. It accepts connections and
 * holds the state that they share. `docs/reference/redis.md` lists the supported commands and
 * explains how their guarantees differ from those of Redis.
 */
import { randomInt } from "node:crypto";
import { TransientMap } from "../../core/base/transient-map.ts";
import { createServer, type Server, type Socket } from "node:net";
import type { Token } from "../../net/auth/token.ts";
import type { TokenFile } from "../../net/auth/token-file.ts";
import { MemberRows } from "../../client/remote/member-rows.ts";
import type { CallScope } from "../../client/request/call.ts";
import { KeyQueue } from "../../client/api/key-queue.ts";
import { FairLimit } from "../../net/auth/fair-limit.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { GatewayConfig, GatewayOptions } from "../backend/gateway-settings.ts";
import { acceptTls, announceListener, closeWithin, listenAt } from "../backend/listening.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import { KeyPages } from "../../client/scan/key-pages.ts";
import { ScanCursors } from "./session/scan-cursors.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import { runForPeer } from "./commands/clients.ts";
import { ListenerStats } from "./session/listener-stats.ts";
import { PubSub, type Subscriber } from "./session/pubsub.ts";
import type { CommandLimits } from "./resp/command-reader.ts";
import type { CommandTable } from "./commands/command-table.ts";
import { COMMANDS } from "./commands/groups.ts";
import { BlockedClients } from "./session/blocked-clients.ts";
import { RespConnection } from "./resp-connection.ts";
import { resolveRespConfig, type RespConfig, type RespSettings } from "./resp-settings.ts";
import { RedisSession, type RespServerState } from "./session/session.ts";
import { SubscriberReports } from "./session/subscriber-reports.ts";
import { CLUSTER_LISTENER, SlotMap } from "./session/slot-map.ts";
import type { ResolvedSettings } from "../../server/config/node-settings.ts";
import type { GatewayHost } from "./session/keyspace.ts";
import { type RunsInFlight, SharedRuns } from "./session/runs.ts";
import { ScriptCache } from "./session/script-cache.ts";
import { CatalogueClient } from "../../client/api/catalogue-client.ts";
import type { MemoryStatus } from "../../core/node/reports/status.ts";
import { UNAUTHENTICATED } from "../../net/tcp/unauthenticated-pool.ts";
import type { SecureAcceptor } from "../../net/tcp/security.ts";
import type { BucketUsageReport } from "../../core/replica/size-limit/admin.ts";

const ARGS_MAX = 1_048_576;
/** The size limit for a whole command with many values, such as `MSET`. */
const COMMAND_BYTES_MAX = 256 * 1024 * 1024;

export class RespServer implements RespServerState {
  readonly host: GatewayHost;
  readonly scope: CallScope;
  readonly keyLocks: KeyQueue = new KeyQueue();
  readonly channels: PubSub;
  readonly scripts: ScriptCache = new ScriptCache();
  readonly runsInFlight: RunsInFlight = new TransientMap();
  readonly sharedRuns: SharedRuns;
  readonly blocked: BlockedClients;
  readonly pages: KeyPages;
  readonly cursors: ScanCursors;
  readonly members: MemberRows;
  readonly thresholds: Map<string, string> = new Map();
  readonly catalogue: CatalogueClient;
  readonly commands: CommandTable = COMMANDS;
  readonly tokens: TokenFile | undefined;
  readonly sessions: Map<number, RedisSession> = new Map();
  readonly settings: ResolvedSettings;
  readonly startedAt: number = performance.now();
  readonly stats: ListenerStats = new ListenerStats();
  port = 0;
  readonly valueBytesMax: number;
  readonly slots: SlotMap | undefined;
  /** The bound address, with the actual port. */
  address = "";
  readonly #node: RunningNode;
  readonly #limits: CommandLimits;
  readonly #connections: Map<Subscriber, RespConnection> = new Map();
  readonly #server: Server;
  readonly #tlsAcceptor: SecureAcceptor | undefined;
  readonly #admitted: FairLimit<Socket>;
  #stopFollowingLayout: (() => void) | undefined = undefined;
  /** The random start keeps the IDs of different nodes apart. */
  #lastId = randomInt(2 ** 20) * 2 ** 32;

  /**
   * Rejects with a `SettingsError` for invalid settings, or with the system error if the server
   * cannot listen.
   */
  static async start(
    node: RunningNode,
    settings: RespSettings,
    options: GatewayOptions<object> = {},
  ): Promise<RespServer> {
    const config = resolveRespConfig(settings, options);
    const server = new RespServer(node, config);
    await server.#listen(config.address);
    return server;
  }

  /** Returns a server that serves only the connections that are passed to `acceptRequest`. */
  static withoutPort(node: RunningNode, config: GatewayConfig): RespServer {
    const plain = { credentials: undefined, isCluster: false, published: undefined };
    const server = new RespServer(node, { ...config, ...plain });
    server.#followLayout();
    return server;
  }

  private constructor(node: RunningNode, config: RespConfig) {
    const { authenticator, isCluster, published } = config;
    this.#node = node;
    this.host = node.host;
    this.settings = node.settings;
    this.members = new MemberRows(node);
    this.slots = isCluster ? new SlotMap(node, this.members, published) : undefined;
    // `isClosed` stays false, because the backend itself rejects requests once it is closed.
    this.scope = {
      backend: {
        submit: (request, settle, client) => node.host.submitWaiting(request, settle, client),
        cancel: (id) => node.host.cancel(id),
        layout: () => node.host.layout(),
        close: () => node.host.close(),
      },
      retryBudget: retryBudget(),
      isClosed: false,
    };
    const { limits } = node.settings;
    this.#admitted = new FairLimit(
      () => limits.clientConnectionsMax,
      (socket) => socket.destroy(),
    );
    const reports = new SubscriberReports(this.members, node.host.id);
    const databases = (): readonly string[] => this.databases;
    this.channels = new PubSub(node, this.members, reports, databases, (session, pushes) => {
      this.#connections.get(session)?.push(pushes);
    });
    this.sharedRuns = new SharedRuns(node.socketEnv.tick);
    this.blocked = new BlockedClients(node.host);
    this.pages = new KeyPages(this.members);
    this.cursors = new ScanCursors(this.pages, () => this.members.layout());
    this.catalogue = new CatalogueClient(this.members);
    this.tokens = authenticator.file;
    const { valueBytesMax } = node.settings.config;
    this.valueBytesMax = valueBytesMax;
    this.#limits = {
      argsMax: ARGS_MAX,
      argBytesMax: valueBytesMax,
      commandBytesMax: COMMAND_BYTES_MAX,
    };
    this.#server = createServer({ allowHalfOpen: true }, (socket) => this.#onConnection(socket));
    const timeoutMs = limits.handshakeTimeoutMs;
    this.#tlsAcceptor = acceptTls(this.#server, config, { timeoutMs });
  }

  get nodeId(): NodeId {
    return this.#node.host.id;
  }

  get databases(): readonly string[] {
    const { catalogue } = this.layout();
    return this.slots === undefined ? catalogue.databases : catalogue.clusterDatabases;
  }

  layout(): Layout {
    return this.#node.host.layout();
  }

  memoryStatus(): MemoryStatus {
    return this.#node.host.memory.status();
  }

  bucketUsage(): readonly BucketUsageReport[] {
    return this.#node.host.subsystems.sizeLimits.report();
  }

  /** Serves the commands of one HTTP request. Without a valid token, they get `NOAUTH`. */
  acceptRequest(socket: Socket, remote: string, token: Token | undefined): void {
    const session = this.#onConnection(socket, remote);
    session.mayBlock = false;
    if (token !== undefined) session.logIn(token);
  }

  disconnect(session: RedisSession): void {
    this.#connections.get(session)?.destroy("killed by another client");
  }

  /**
   * Sends pending replies for up to `limits.drainMs`, then closes all connections. The node keeps
   * running.
   */
  async close(): Promise<void> {
    this.#stopFollowingLayout?.();
    this.#tlsAcceptor?.close();
    this.blocked.close();
    this.channels.close();
    for (const connection of this.#connections.values()) connection.drain();
    await closeWithin(this.#server, this.#node.settings.limits.drainMs, () => {
      for (const connection of this.#connections.values()) connection.destroy("the node is closed");
    });
    await this.members.close();
  }

  #followLayout(): void {
    this.#stopFollowingLayout = this.#node.host.onEvent(({ kind }) => {
      if (kind !== "layout-adopted") return;
      // A listener must not call back into the node, as the end of a blocking command would.
      queueMicrotask(() => this.#connections.forEach((connection) => connection.followDatabase()));
    });
  }

  async #listen(address: Address): Promise<void> {
    const bound = await listenAt(this.#server, address);
    this.#followLayout();
    this.port = bound.port;
    this.address = formatAddress(bound);
    const name = this.slots === undefined ? "redis" : CLUSTER_LISTENER;
    announceListener(this.#node, name, this.address);
    if (this.slots === undefined) this.#node.host.redisClients = (call) => runForPeer(this, call);
  }

  #onConnection(socket: Socket, remote = remoteOf(socket)): RedisSession {
    const { socketEnv } = this.#node;
    const { limits } = this.#node.settings;
    this.stats.onConnection(socket);
    const session = new RedisSession(++this.#lastId, remote, localOf(socket), this);
    // Without tokens, a connection pool may open connections long before it uses them.
    const timeoutMs = this.tokens === undefined ? Infinity : limits.handshakeTimeoutMs;
    const entry = UNAUTHENTICATED.addConnection(socket, timeoutMs);
    const admit = (): boolean => {
      if (!this.#admitted.tryReserve(session.user)) return false;
      this.#admitted.add(session.user, socket);
      UNAUTHENTICATED.remove(entry);
      return true;
    };
    this.sessions.set(session.id, session);
    const onClosed = (): void => {
      this.#admitted.delete(socket);
      this.channels.unsubscribeAll(session);
      this.sessions.delete(session.id);
      this.#connections.delete(session);
    };
    const deps = {
      socketEnv,
      limits,
      commandLimits: this.#limits,
      buffers: this.#node.host.memory.buffers,
      admit,
      onClosed,
    };
    this.#connections.set(session, new RespConnection(socket, session, deps));
    return session;
  }
}

function remoteOf({ remoteAddress = "", remotePort = 0 }: Socket): string {
  return formatAddress({ host: remoteAddress, port: remotePort });
}

function localOf({ localAddress = "", localPort = 0 }: Socket): string {
  return formatAddress({ host: localAddress, port: localPort });
}
