/**
 * Serves Redis clients from a node in this process: strings, keys and transactions of Redis, with
 * the promises of a store without a leader (`docs/redis.md`).
 */
import { createServer, type Server, type Socket } from "node:net";
import { createServer as createSecureServer } from "node:tls";
import type { TokenFile } from "../auth/token-file.ts";
import type { Door } from "../../client/request/door.ts";
import { MemberRows } from "../../client/api/member-rows.ts";
import type { Line } from "../../client/request/call.ts";
import { KeyQueue } from "../../client/api/key-queue.ts";
import { News } from "../../client/api/news.ts";
import { retryBudget } from "../../core/retry/retries.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { DoorOptions } from "../backend/door-settings.ts";
import { closeWithin, listenAt } from "../backend/listening.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import { KeyPages } from "../../client/scan/key-pages.ts";
import { type Address, formatAddress, parseAddress } from "../../net/tcp/address.ts";
import { Channels } from "./session/channels.ts";
import type { CommandLimits } from "./resp/command-reader.ts";
import { CommandTable } from "./commands/command-table.ts";
import { COMMAND_GROUPS } from "./commands/groups.ts";
import { Pace } from "./session/pace.ts";
import { RespConnection } from "./resp-connection.ts";
import { checkedResp, type RespRules, type RespSettings } from "./resp-settings.ts";
import { Session, type Surroundings } from "./session/session.ts";
import { CLUSTER_DOOR, SlotMap } from "./session/slot-map.ts";

const WORDS_MAX = 1_048_576;
/** Of a command with many values, as MSET. */
const COMMAND_BYTES_MAX = 256 * 1024 * 1024;
const TOO_MANY = "-ERR max number of clients reached\r\n";

export class RespServer implements Surroundings {
  readonly line: Line;
  readonly turns: KeyQueue = new KeyQueue();
  readonly channels: Channels;
  readonly pace: Pace;
  readonly pages: KeyPages;
  readonly commands: CommandTable = new CommandTable(COMMAND_GROUPS);
  readonly tokens: TokenFile | undefined;
  readonly sessions: Map<number, Session> = new Map();
  readonly settings: Map<string, string> = new Map();
  readonly startedAt: number = performance.now();
  heldBytes = 0;
  connectionCount = 0;
  commandCount = 0;
  port = 0;
  readonly valueBytesMax: number;
  readonly slots: SlotMap | undefined;
  /** With the port that listening found. */
  address = "";
  readonly #node: RunningNode;
  readonly #rows: MemberRows;
  readonly #news: News;
  readonly #limits: CommandLimits;
  readonly #connections: Map<Session, RespConnection> = new Map();
  readonly #server: Server;
  #lastId = 0;

  /**
   * Rejects with a SettingsError, or with the system's error when it cannot listen. What it is
   * asked goes through `door`.
   */
  static async start(
    node: RunningNode,
    door: Door,
    settings: RespSettings,
    options: DoorOptions<object> = {},
  ): Promise<RespServer> {
    const rules = checkedResp(settings, options);
    const server = new RespServer(node, door, rules);
    await server.#listen(rules.address);
    return server;
  }

  private constructor(node: RunningNode, door: Door, { gate, credentials, isCluster }: RespRules) {
    this.#node = node;
    this.#rows = new MemberRows(node);
    this.slots = isCluster ? new SlotMap(node, this.#rows) : undefined;
    // The door itself refuses what comes when it is closed.
    this.line = { door, retryBudget: retryBudget(), isClosed: false };
    this.#news = new News(this.#rows);
    this.channels = new Channels(node.news, this.#news, (session, pushes) => {
      this.#connections.get(session)?.push(pushes);
    });
    this.pages = new KeyPages(this.#rows);
    this.tokens = gate.file;
    const { valueBytesMax, inFlightMax } = node.settings.config;
    this.pace = new Pace(inFlightMax);
    this.valueBytesMax = valueBytesMax;
    this.#limits = {
      wordsMax: WORDS_MAX,
      wordBytesMax: valueBytesMax,
      commandBytesMax: COMMAND_BYTES_MAX,
    };
    this.#server = this.#serverFor(credentials);
  }

  get nodeId(): NodeId {
    return this.#node.host.id;
  }

  layout(): Layout {
    return this.#node.host.layout();
  }

  disconnect(session: Session): void {
    this.#connections.get(session)?.destroy("ended by another client");
  }

  /** Answers what is open, for a bounded time, and ends all connections. The node goes on. */
  async close(): Promise<void> {
    this.#news.close();
    for (const connection of this.#connections.values()) connection.leave();
    await closeWithin(this.#server, this.#node.settings.limits.drainMs, () => {
      for (const connection of this.#connections.values()) connection.destroy("the node is closed");
    });
    await this.#rows.close();
  }

  #serverFor(credentials: RespRules["credentials"]): Server {
    const { greetingTimeoutMs: handshakeTimeout, clientConnectionsMax } =
      this.#node.settings.limits;
    const onConnection = (socket: Socket): void => this.#onConnection(socket);
    if (credentials === undefined) return createServer({ allowHalfOpen: true }, onConnection);
    const options = { ...credentials.current.options, handshakeTimeout, allowHalfOpen: true };
    const server = createSecureServer(options, onConnection);
    server.on("tlsClientError", (_error, socket) => socket.destroy());
    // Those that are still shaking hands are no sessions yet.
    server.maxConnections = 2 * clientConnectionsMax;
    credentials.keepUpToDate(server);
    return server;
  }

  async #listen(address: Address): Promise<void> {
    const bound = await listenAt(this.#server, address);
    this.port = bound.port;
    this.address = formatAddress(bound);
    this.#announce(bound.host);
  }

  /** Where it listens everywhere, others reach it as they reach its node. */
  #announce(host: string): void {
    const own = parseAddress(this.#node.address);
    const isAnywhere = host === "0.0.0.0" || host === "::";
    const shown = isAnywhere && "host" in own ? own.host : host;
    const name = this.slots === undefined ? "redis" : CLUSTER_DOOR;
    this.#node.doors.set(name, formatAddress({ host: shown, port: this.port }));
  }

  #onConnection(socket: Socket): void {
    const { plant } = this.#node;
    const { limits } = this.#node.settings;
    if (this.sessions.size >= limits.clientConnectionsMax) {
      socket.on("error", () => undefined);
      socket.end(TOO_MANY);
      return;
    }
    this.connectionCount++;
    const remote = formatAddress({
      host: socket.remoteAddress ?? "",
      port: socket.remotePort ?? 0,
    });
    const session = new Session(++this.#lastId, remote, this);
    this.sessions.set(session.id, session);
    const onClosed = (): void => {
      this.channels.forget(session);
      this.sessions.delete(session.id);
      this.#connections.delete(session);
    };
    const setup = { plant, limits, commandLimits: this.#limits, onClosed };
    this.#connections.set(session, new RespConnection(socket, session, setup));
  }
}
