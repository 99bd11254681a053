/**
 * The real connections, sessions and commands of the Redis gateway, between sockets in memory and a
 * `ModelServer`. No node runs, and no step depends on the speed of the machine.
 */
import { EventEmitter } from "node:events";
import type { Socket } from "node:net";
import type { TestContext } from "node:test";
import { KeyQueue } from "#src/client/api/key-queue.ts";
import { TransientMap } from "#src/core/base/transient-map.ts";
import { binaryToBytes, bytesToBinary } from "#src/core/base/utf8.ts";
import type { ClientRequest } from "#src/core/protocol/requests.ts";
import { retryBudget } from "#src/core/retry/retries.ts";
import { COMMANDS } from "#src/gateway/redis/commands/groups.ts";
import { RespConnection } from "#src/gateway/redis/resp-connection.ts";
import { ListenerStats } from "#src/gateway/redis/session/listener-stats.ts";
import { SharedRuns } from "#src/gateway/redis/session/runs.ts";
import { ScriptCache } from "#src/gateway/redis/session/script-cache.ts";
import { RedisSession, type RespServerState } from "#src/gateway/redis/session/session.ts";
import { Tick } from "#src/net/tcp/tick.ts";
import { WriterPool } from "#src/net/tcp/writer-pool.ts";
import type { ServerLimits } from "#src/server/config/server-limits.ts";
import { BufferBudget } from "#src/server/runtime/buffer-budget.ts";
import type { ModelServer } from "../scenarios/model-server.ts";

/** An error is a dash and its first word. */
export type ParsedReply = string | number | null | readonly ParsedReply[];

type Limits = Pick<ServerLimits, "clientInFlightMax" | "clientOutboundBytesMax">;

const BYTES_MAX = 2 ** 26;

/** Stops the clock of the time slices for one test. `skipMs` returns how far each reading jumps. */
export function controlSlices(t: TestContext, skipMs: () => number = () => 0): void {
  let now = performance.now();
  performance.now = () => (now += skipMs());
  t.after(() => void Reflect.deleteProperty(performance, "now"));
}

export class VirtualGateway {
  readonly state: RespServerState;
  /** These two stand for what the host knows of its disk. */
  readonly loader = { isActive: false };
  readonly rowBytes: Map<string, number> = new Map();
  readonly #model: ModelServer;
  readonly #limits: Limits;
  readonly #socketEnv = { tick: new Tick(), pool: new WriterPool() };
  readonly #buffers = new BufferBudget(2 ** 30);
  #lastId = 0;

  constructor(model: ModelServer, limits: Partial<Limits> = {}) {
    this.#model = model;
    this.#limits = { clientInFlightMax: 1_024, clientOutboundBytesMax: BYTES_MAX, ...limits };
    const layout = (): unknown => model.layout();
    const host = {
      layout,
      wallMs: () => model.wallMs(),
      loadedBytesOf: ({ key }: ClientRequest) => this.rowBytes.get(key) ?? 0,
      pipelineCapacity: Infinity,
      requestTimeoutMsMax: 60_000,
      node: {},
      subsystems: { clocks: {}, loader: this.loader },
    };
    this.state = {
      host,
      layout,
      scope: { backend: model, retryBudget: retryBudget(), isClosed: false },
      keyLocks: new KeyQueue({ ...model.clock, after: () => () => {} }),
      scripts: new ScriptCache(),
      runsInFlight: new TransientMap(),
      sharedRuns: new SharedRuns(this.#socketEnv.tick),
      blocked: { unblock: () => false },
      databases: model.layout().catalogue.databases,
      commands: COMMANDS,
      stats: new ListenerStats(),
      valueBytesMax: BYTES_MAX,
    } as unknown as RespServerState;
  }

  connect(): VirtualClient {
    const id = ++this.#lastId;
    const session = new RedisSession(id, `client:${id}`, "gateway:1", this.state);
    const socket = new MemorySocket(this.#model);
    const connection = new RespConnection(socket as unknown as Socket, session, {
      socketEnv: this.#socketEnv,
      limits: this.#limits as ServerLimits,
      commandLimits: { argsMax: 1_024, argBytesMax: BYTES_MAX, commandBytesMax: BYTES_MAX },
      buffers: this.#buffers,
      admit: () => true,
      onClosed: () => {},
    });
    return new VirtualClient(this.#model, socket, session, connection);
  }
}

export class VirtualClient {
  readonly socket: MemorySocket;
  readonly session: RedisSession;
  readonly connection: RespConnection;
  readonly #model: ModelServer;

  constructor(
    model: ModelServer,
    socket: MemorySocket,
    session: RedisSession,
    connection: RespConnection,
  ) {
    this.#model = model;
    this.socket = socket;
    this.session = session;
    this.connection = connection;
  }

  get replies(): readonly ParsedReply[] {
    const lines = this.socket.received.split("\r\n").slice(0, -1).toReversed();
    const replies: ParsedReply[] = [];
    while (lines.length > 0) replies.push(parseReply(lines));
    return replies;
  }

  /** The words `SCRIPT` and `SCRIPT_RO` at the start of a line stand for the model's scripts. */
  write(...lines: readonly string[]): void {
    const text = lines.map((line) => {
      const words = line.replace(/^SCRIPT(_RO)? /, "EVAL$1 script ").split(" ");
      const args = words.map((word) => `$${word.length}\r\n${word}\r\n`);
      return `*${args.length}\r\n${args.join("")}`;
    });
    if (this.socket.writable) this.socket.emit("data", binaryToBytes(text.join("")));
  }

  /** Writes the lines, and waits until the gateway has started what it can. */
  async send(...lines: readonly string[]): Promise<void> {
    this.write(...lines);
    await this.#model.untilQuiet();
  }
}

/** It has the members of `net.Socket` that a connection uses. */
class MemorySocket extends EventEmitter {
  writable = true;
  received = "";
  readonly #model: ModelServer;
  /** Set while the client does not read. It has the callbacks of the pending writes. */
  #unread: (() => void)[] | undefined = undefined;

  constructor(model: ModelServer) {
    super();
    this.#model = model;
  }

  setReading(isReading: boolean): void {
    const unread = this.#unread ?? [];
    this.#unread = isReading ? undefined : unread;
    if (isReading) for (const onWritten of unread) onWritten();
  }

  write(bytes: Uint8Array, onWritten: () => void = () => {}): void {
    this.#model.activity++;
    if (this.writable) this.received += bytesToBinary(bytes);
    if (this.#unread === undefined) process.nextTick(onWritten);
    else this.#unread.push(onWritten);
  }

  /** Like a real socket, it reports the close after the callbacks of `setImmediate`. */
  destroy(): void {
    if (!this.writable) return;
    this.writable = false;
    this.#model.activity++;
    setImmediate(() => setImmediate(() => this.emit("close")));
  }

  end(): void {
    this.destroy();
  }

  setNoDelay(): void {}

  setKeepAlive(): void {}

  pause(): void {}

  resume(): void {}
}

/** Takes one reply from the end of the lines. */
function parseReply(lines: string[]): ParsedReply {
  const line = lines.pop()!;
  const [type, rest] = [line[0], line.slice(1)];
  if (type === "-") return line.split(" ")[0]!;
  if (type === "+") return rest;
  if (type === ":") return Number(rest);
  if (rest === "-1") return null;
  if (type === "$") return lines.pop()!;
  return Array.from({ length: Number(rest) }, () => parseReply(lines));
}
