/**
 * Connects the client API to an embedded node and its gateways. `open` in index.ts loads this
 * module on demand, because it imports the whole server.
 */
import { runRedisProgram } from "../gateway/redis/lazy-program-runner.ts";
import { Store } from "../client/api/store.ts";
import type { RemoteOptions } from "../client/remote/remote-options.ts";
import { GrammeError } from "../client/request/gramme-error.ts";
import { MemberRows } from "../client/remote/member-rows.ts";
import { joinsAgain } from "../core/cluster/startup/join.ts";
import type { Layout } from "../core/model/ring/layout.ts";
import { EmbeddedMember, type StartedMember } from "./embedded-member.ts";
import {
  extraBodyBytes,
  type HttpSettings,
  gatewayTls,
} from "../gateway/backend/gateway-settings.ts";
import { announceListener } from "../gateway/backend/listening.ts";
import type { HttpGateway } from "../gateway/http/http-gateway.ts";
import { HTTP_LIMITS } from "../gateway/http/http-limits.ts";
import type { RespServer } from "../gateway/redis/resp-server.ts";
import type { RespSettings } from "../gateway/redis/resp-settings.ts";
import { listenErrorCause } from "../net/tcp/listen-error.ts";
import { throwLater } from "../net/tcp/throw-later.ts";
import { type NodeSettings, resolveSettings } from "../server/config/node-settings.ts";
import type { ReplicationOptions } from "../server/config/replication-settings.ts";
import { SettingsError } from "../server/config/settings-error.ts";
import type { StorageOptions } from "../server/config/storage-settings.ts";
import { DirectoryError } from "../server/disk/directory/directory-error.ts";
import { MissingPackageError } from "../server/optional-package.ts";
import { startStandaloneNode } from "../server/lifecycle/standalone-node.ts";
import {
  type RunningNode,
  type StartOptions,
  startNode,
  StartupAbortedError,
} from "../server/lifecycle/start-node.ts";
import type { NodeEvent } from "../server/runtime/events.ts";
import { MemoryBackend } from "./memory-backend.ts";
import { openShared } from "./shared-store.ts";

/** The option that every store with an embedded node accepts. */
export interface FatalErrorOptions {
  /**
   * Called at most once, after a disk failure or an internal error has stopped the node. Close the
   * store then. Without this option, the error is thrown as an uncaught exception.
   */
  readonly onFatal?: (error: Error) => void;
}

type FatalListener = (error: unknown) => void;

/** Options for a single in-memory node in this process, without sockets or files. */
export interface MemoryOptions
  extends
    FatalErrorOptions,
    Omit<ReplicationOptions, "gossip" | "antiEntropy" | "replacement">,
    Pick<NodeSettings, "maxMemory"> {
  /** Selects an in-memory store. Its data is lost when it closes. */
  readonly memory: true;
  /** Receives every event of the node. It should only record them and must not call the store. */
  readonly onEvent?: (event: NodeEvent) => void;
}

/** Options for a single durable node without a network port. */
export interface DataDirOptions
  extends
    FatalErrorOptions,
    StorageOptions,
    Omit<ReplicationOptions, "gossip" | "antiEntropy" | "replacement">,
    Pick<NodeSettings, "maxMemory"> {
  /** The directory that holds the data. All opens of it share one store, also across processes. */
  readonly dataDir: string;
  /**
   * Receives every event of the node while this process runs it. It should only record them and
   * must not call the store.
   */
  readonly onEvent?: (event: NodeEvent) => void;
}

/** Options for a cluster member that runs in this process. */
export interface NodeOptions extends FatalErrorOptions {
  /** The node's settings. See docs/reference/configuration.md. */
  readonly node: NodeSettings;
  /** Also serves the HTTP API. See docs/reference/http.md. */
  readonly http?: HttpSettings;
  /** Also serves Redis clients. See docs/reference/redis.md. */
  readonly redis?: RespSettings;
  /**
   * The time to wait for connections to the other members, or 0 to not wait. The default is 1,000.
   * Members that are still unreachable are not an error: the node continues without them. A
   * node that started empty also waits for its refill, for as long as that makes progress.
   */
  readonly connectTimeoutMs?: number;
  /** Receives every event of the node. It should only record them and must not call the store. */
  readonly onEvent?: (event: NodeEvent) => void;
  /**
   * Aborts an `open` that is waiting for other nodes: to join or bootstrap a cluster, or to check a
   * restored data directory.
   */
  readonly signal?: AbortSignal;
}

/** Options for a client of a remote cluster. */
export interface ClusterOptions extends Partial<RemoteOptions> {
  /** The "host:port" addresses of one or more members. One reachable address is enough. */
  readonly cluster: readonly string[];
}

/** The options of {@link open}. Set exactly one of `memory`, `dataDir`, `node` and `cluster`. */
export type OpenOptions =
  | (MemoryOptions & { readonly dataDir?: never; readonly node?: never; readonly cluster?: never })
  | (DataDirOptions & { readonly memory?: never; readonly node?: never; readonly cluster?: never })
  | (NodeOptions & { readonly memory?: never; readonly dataDir?: never; readonly cluster?: never })
  | (ClusterOptions & { readonly memory?: never; readonly dataDir?: never; readonly node?: never });

const CONNECT_TIMEOUT_MS_DEFAULT = 1_000;
const CONNECT_TIMEOUT_MS_MAX = 600_000;
const MEMORY_OPTION_NAMES: ReadonlySet<string> = new Set<keyof MemoryOptions>([
  "memory",
  "maxMemory",
  "request",
  "hints",
  "tombstones",
  "background",
  "onEvent",
  "onFatal",
]);
const NODE_OPTION_NAMES: ReadonlySet<string> = new Set<keyof NodeOptions>([
  "node",
  "http",
  "redis",
  "connectTimeoutMs",
  "onEvent",
  "onFatal",
  "signal",
]);

/** Opens a standalone node or a cluster member. */
export function openEmbedded(options: Exclude<OpenOptions, ClusterOptions>): Promise<Store> {
  const { onFatal, ...others } = options;
  return openWithFatalHandler(onFatal, (report) => {
    if (others.node !== undefined) return openNode(others, report);
    return others.dataDir === undefined ? openMemory(others, report) : openDir(others, report);
  });
}

/**
 * Calls `start` with a listener for the errors that stop a node. An error before the store is open
 * rejects the result, so `onFatal` runs only when the application has a store to close.
 */
async function openWithFatalHandler<Opened extends { close(): Promise<void> }>(
  onFatal: FatalErrorOptions["onFatal"] = throwLater,
  start: (report: FatalListener) => Promise<Opened>,
): Promise<Opened> {
  if (typeof onFatal !== "function") {
    throw new GrammeError("INVALID_ARGUMENT", "onFatal must be a function");
  }
  let failure: Error | undefined;
  let isOpen = false;
  const report: FatalListener = (error) => {
    if (failure !== undefined) return;
    failure = error instanceof Error ? error : new Error(String(error));
    // The callback runs on an empty stack, so that it can call the store.
    if (isOpen) setImmediate(onFatal, failure);
  };
  try {
    const store = await start(report);
    isOpen = failure === undefined;
    if (isOpen) return store;
    await store.close();
  } catch (error) {
    if (failure === undefined) throw error;
  }
  const problem = `the node stopped during startup: ${failure!.message}`;
  throw new GrammeError("OPEN_FAILED", problem, { cause: failure });
}

async function openDir(options: DataDirOptions, onFatal: FatalListener): Promise<Store> {
  const {
    dataDir,
    request = {},
    hints = {},
    tombstones = {},
    background = {},
    maxMemory,
    onEvent,
    ...storage
  } = options;
  const settings = {
    storage,
    request,
    hints,
    tombstones,
    background,
    ...(maxMemory !== undefined && { maxMemory }),
  };
  try {
    return await openShared(dataDir, settings, { onFatal, ...(onEvent && { onEvent }) });
  } catch (error) {
    throw toOpenError(error);
  }
}

async function openMemory(options: MemoryOptions, onFatal: FatalListener): Promise<Store> {
  rejectUnknownOptions(options, MEMORY_OPTION_NAMES);
  const { memory, ...settings } = options;
  if (memory !== true) {
    const remedy = "Pass { memory: true }";
    throw new GrammeError("INVALID_ARGUMENT", "memory must be true", { remedy });
  }
  try {
    const node = await startStandaloneNode({ ...settings, onFatal });
    const rows = new MemberRows(node);
    const backend = new MemoryBackend(node.host);
    return new Store({ backend, rows, status: async () => [node.status()] });
  } catch (error) {
    throw toOpenError(error);
  }
}

async function openNode(options: NodeOptions, onFatal: FatalListener): Promise<Store> {
  rejectUnknownOptions(options, NODE_OPTION_NAMES);
  const member = new EmbeddedMember(await startMember(options, onFatal), {
    startAgain: (removedIn, signal) => startMember({ ...options, signal }, onFatal, removedIn),
    onFatal,
  });
  return new Store({ backend: member, rows: member, status: async () => [member.status()] });
}

async function startMember(
  options: NodeOptions,
  onFatal: FatalListener,
  replacedIn?: Layout,
): Promise<StartedMember> {
  const { redis, connectTimeoutMs = CONNECT_TIMEOUT_MS_DEFAULT, onEvent, signal } = options;
  if (!(connectTimeoutMs >= 0 && connectTimeoutMs <= CONNECT_TIMEOUT_MS_MAX)) {
    const range = `from 0 to ${CONNECT_TIMEOUT_MS_MAX}`;
    const problem = `connectTimeoutMs must be ${range}, got ${connectTimeoutMs}`;
    throw new GrammeError("INVALID_ARGUMENT", problem);
  }
  // A port without its own token file uses that of another, so that no port is left open.
  const tokens = options.node?.tokens ?? options.http?.tokens ?? redis?.tokens;
  const node = tokens === undefined ? options.node : { ...options.node, tokens };
  let emit = onEvent;
  const http = options.http && (await openHttp(node, options.http, (event) => emit?.(event)));
  const handleEvent = (event: NodeEvent): void => {
    http?.onEvent(event);
    onEvent?.(event);
  };
  try {
    let running: RunningNode | undefined;
    do {
      const removedIn: Layout | undefined = running?.layout() ?? replacedIn;
      await running?.stop();
      const start = { onEvent: handleEvent, onFatal, removedIn, ...(signal && { signal }) };
      const { host } = (running = await startNodeOrThrow(node, start));
      emit = (event) => host.emit(event);
      if (http !== undefined) announceListener(running, "http", http.address);
      if (connectTimeoutMs > 0) await untilReadyOrRemoved(running, connectTimeoutMs, signal);
    } while (joinsAgain(running.layout(), running.host.id));
    const server = redis && (await openRedis(running, redis));
    // This comes last, so that `/readyz` fails until every listener is open.
    http?.serve(running);
    const stop = async (): Promise<void> => {
      await http?.close();
      await server?.close();
      await running.stop();
    };
    return { node: running, rows: new MemberRows(running), stop };
  } catch (error) {
    await http?.close();
    throw error;
  }
}

async function untilReadyOrRemoved(
  { host, readiness }: RunningNode,
  timeoutMs: number,
  signal: AbortSignal | undefined,
): Promise<void> {
  const removed = new AbortController();
  const stopListening = host.onEvent(({ kind }) => kind === "removed" && removed.abort());
  await readiness.wait(
    timeoutMs,
    signal ? AbortSignal.any([signal, removed.signal]) : removed.signal,
  );
  stopListening();
}

/** Returns the certificate and the token file that gateways take from their node. */
function inheritedAccess({
  tls,
  tokens,
}: NodeSettings | RunningNode["settings"]): Pick<RespSettings, "tls" | "tokens"> {
  return { ...gatewayTls(tls), ...(tokens && { tokens }) };
}

/** Stops the node if its Redis server cannot start. */
async function openRedis(node: RunningNode, redis: RespSettings): Promise<RespServer> {
  const { RespServer: Server } = await import("../gateway/redis/resp-server.ts");
  try {
    const settings = { ...inheritedAccess(node.settings), ...redis };
    return await Server.start(node, settings, { onEvent: (event) => node.host.emit(event) });
  } catch (error) {
    await node.stop();
    throw toOpenError(error);
  }
}

async function startNodeOrThrow(
  settings: NodeSettings,
  options: StartOptions,
): Promise<RunningNode> {
  try {
    return await startNode(settings, { ...options, runProgram: runRedisProgram });
  } catch (error) {
    throw toOpenError(error);
  }
}

function rejectUnknownOptions(options: object, known: ReadonlySet<string>): void {
  for (const name of Object.keys(options)) {
    if (known.has(name)) continue;
    const remedy = `Valid options are ${[...known].join(", ")}`;
    throw new GrammeError("INVALID_ARGUMENT", `unknown option ${name} for open`, { remedy });
  }
}

/**
 * Converts a startup error to a GrammeError. Any other error is a bug and is returned unchanged.
 */
function toOpenError(error: unknown): unknown {
  if (error instanceof SettingsError) {
    const { message, remedy, cause = error } = error;
    return new GrammeError("INVALID_ARGUMENT", message, { remedy: capitalize(remedy), cause });
  }
  if (error instanceof DirectoryError) {
    const { summary, remedy } = error;
    return new GrammeError("OPEN_FAILED", summary, { remedy: capitalize(remedy), cause: error });
  }
  if (error instanceof StartupAbortedError) {
    const remedy = "Start the other members and call open again; onEvent reports why a node waits";
    return new GrammeError("OPEN_FAILED", error.message, { remedy, cause: error });
  }
  if (error instanceof MissingPackageError) {
    const remedy = "Install it, or set engine to log, which needs no package";
    return new GrammeError("OPEN_FAILED", error.message, { remedy, cause: error });
  }
  const cause = listenErrorCause(error);
  if (cause !== undefined) {
    const remedy = "Choose another address or port for listen";
    const problem = `the node cannot listen: ${cause}`;
    return new GrammeError("OPEN_FAILED", problem, { remedy, cause: error });
  }
  return error;
}

function capitalize(remedy: string): string {
  return remedy.slice(0, 1).toUpperCase() + remedy.slice(1);
}

/** Starts the HTTP gateway of an embedded member. Its code is loaded only when it is used. */
async function openHttp(
  node: NodeSettings,
  settings: HttpSettings,
  onEvent: (event: NodeEvent) => void,
): Promise<HttpGateway> {
  const { HttpGateway: Gateway } = await import("../gateway/http/http-gateway.ts");
  try {
    const { valueBytesMax } = resolveSettings(node).config;
    const limits = { bodyBytesMax: HTTP_LIMITS.bodyBytesMax + extraBodyBytes(valueBytesMax) };
    return await Gateway.listen({ ...inheritedAccess(node), ...settings }, { limits, onEvent });
  } catch (error) {
    throw toOpenError(error);
  }
}
