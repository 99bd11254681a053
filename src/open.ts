/**
 * The four ways to a store. What comes back is the same for all of them.
 *
 *     open({ memory: true })                  one node, in this process: no sockets, no files
 *     open({ dataDir: "data" })               the same, and what it stores stays in that directory
 *     open({ node: { id: "n1", … } })         a member of a cluster, in this process
 *     open({ cluster: ["db1:7411", …] })      a cluster elsewhere
 */
import { Store } from "./client/api/store.ts";
import { connect } from "./client/connect.ts";
import type { RemoteOptions } from "./client/remote/remote-options.ts";
import type { Backend } from "./client/request/backend.ts";
import { GrammeError } from "./client/request/gramme-error.ts";
import { MemberRows } from "./client/remote/member-rows.ts";
import { type GatewaySettings, gatewayTls } from "./gateway/backend/gateway-settings.ts";
import type { HttpGateway } from "./gateway/http/http-gateway.ts";
import type { RespSettings } from "./gateway/redis/resp-settings.ts";
import { AnnouncedMember } from "./overlay/announced-member.ts";
import type { OverlayEvent } from "./overlay/overlay-host.ts";
import type { OverlaySettings } from "./overlay/overlay-settings.ts";
import { OverlayStore } from "./overlay/overlay-store.ts";
import { startOverlay } from "./overlay/start-overlay.ts";
import type { NodeSettings } from "./server/config/node-settings.ts";
import type { ReplicationOptions } from "./server/config/replication-settings.ts";
import { SettingsError } from "./server/config/settings-error.ts";
import type { StorageOptions } from "./server/config/storage-settings.ts";
import { DirectoryError } from "./server/disk/directory-error.ts";
import { MissingPackageError } from "./server/disk/engines/optional-package.ts";
import {
  type StandaloneSettings,
  startStandaloneNode,
} from "./server/lifecycle/standalone-node.ts";
import {
  type RunningNode,
  type StartOptions,
  startNode,
  StartupAbortedError,
} from "./server/lifecycle/start-node.ts";
import type { NodeEvent } from "./server/runtime/events.ts";

export interface MemoryOptions extends ReplicationOptions {
  readonly memory: true;
  /**
   * Hears what the node observes, from the first fact on. It looks and records, and calls nothing
   * of the store.
   */
  readonly onEvent?: (event: NodeEvent) => void;
}

/** One durable node in this process, without a server. */
export interface DirOptions extends StorageOptions, ReplicationOptions {
  readonly dataDir: string;
  readonly onEvent?: (event: NodeEvent) => void;
}

export interface NodeOptions {
  readonly node: NodeSettings;
  /**
   * A node of an overlay beside it, where the member says who owns what: for clients that know
   * nothing but a node of the overlay.
   */
  readonly overlay?: OverlaySettings;
  /** Answers HTTP too, as `docs/reference/http.md` says. */
  readonly http?: GatewaySettings;
  /** Serves Redis clients too, as `docs/reference/redis.md` says. */
  readonly redis?: RespSettings;
  /**
   * How long to wait for connections to the other members; 0 for not at all. Members that are down
   * then are no error: the node goes on without them, as it would later.
   */
  readonly connectTimeoutMs?: number;
  readonly onEvent?: (event: NodeEvent) => void;
  /** Ends an `open` that waits for other members to say whether rows that were put back count. */
  readonly signal?: AbortSignal;
}

export interface ClusterOptions extends Partial<RemoteOptions> {
  /** The addresses of some members, host:port; one that answers is enough. */
  readonly cluster: readonly string[];
}

export type OpenOptions =
  | (MemoryOptions & { readonly dataDir?: never; readonly node?: never; readonly cluster?: never })
  | (DirOptions & { readonly memory?: never; readonly node?: never; readonly cluster?: never })
  | (NodeOptions & { readonly memory?: never; readonly dataDir?: never; readonly cluster?: never })
  | (ClusterOptions & { readonly memory?: never; readonly dataDir?: never; readonly node?: never });

const CONNECT_TIMEOUT_MS_DEFAULT = 1_000;
const CONNECT_TIMEOUT_MS_MAX = 600_000;
const MEMORY_OPTION_NAMES: ReadonlySet<string> = new Set<keyof MemoryOptions>([
  "memory",
  "request",
  "hints",
  "tombstones",
  "onEvent",
]);
const NODE_OPTION_NAMES: ReadonlySet<string> = new Set<keyof NodeOptions>([
  "node",
  "overlay",
  "http",
  "redis",
  "connectTimeoutMs",
  "onEvent",
  "signal",
]);

/**
 * Rejects with INVALID_ARGUMENT for a setting that cannot be, with OPEN_FAILED when it cannot
 * listen or connect.
 */
export async function open(options: OpenOptions): Promise<Store> {
  const modes = [options.memory, options.dataDir, options.node, options.cluster];
  if (modes.filter((mode) => mode !== undefined).length !== 1) {
    const hint = "Pass { memory: true }, { dataDir: … }, { node: { … } } or { cluster: [ … ] }";
    throw new GrammeError("INVALID_ARGUMENT", "open takes one of four ways", { hint });
  }
  if (options.cluster !== undefined) {
    const { cluster, ...remote } = options;
    return connect(cluster, remote);
  }
  if (options.node !== undefined) return openNode(options);
  return options.dataDir === undefined ? openMemory(options) : openDir(options);
}

function openDir(options: DirOptions): Promise<Store> {
  const { dataDir, request = {}, hints = {}, tombstones = {}, onEvent, ...storage } = options;
  return openStandalone({
    dataDir,
    storage,
    request,
    hints,
    tombstones,
    ...(onEvent && { onEvent }),
  });
}

async function openMemory(options: MemoryOptions): Promise<Store> {
  rejectUnknownOptions(options, MEMORY_OPTION_NAMES);
  const { memory, ...settings } = options;
  if (memory !== true) {
    const hint = "Pass { memory: true }";
    throw new GrammeError("INVALID_ARGUMENT", "memory must be true", { hint });
  }
  return openStandalone(settings);
}

async function openStandalone(settings: StandaloneSettings): Promise<Store> {
  try {
    const node = await startStandaloneNode(settings);
    const rows = new MemberRows(node);
    return new Store({ backend: node.host, rows, status: async () => [node.status()] });
  } catch (error) {
    throw toOpenError(error);
  }
}

async function openNode(options: NodeOptions): Promise<Store> {
  rejectUnknownOptions(options, NODE_OPTION_NAMES);
  const {
    node,
    overlay,
    redis,
    connectTimeoutMs = CONNECT_TIMEOUT_MS_DEFAULT,
    onEvent,
    signal,
  } = options;
  if (!(connectTimeoutMs >= 0 && connectTimeoutMs <= CONNECT_TIMEOUT_MS_MAX)) {
    const range = `from 0 to ${CONNECT_TIMEOUT_MS_MAX}`;
    const problem = `connectTimeoutMs must be ${range}, got ${connectTimeoutMs}`;
    throw new GrammeError("INVALID_ARGUMENT", problem);
  }
  const http = options.http && (await openHttp({ ...gatewayTls(node.tls), ...options.http }));
  const handleEvent = (event: NodeEvent): void => {
    http?.onEvent(event);
    onEvent?.(event);
  };
  try {
    const running = await startNodeOrThrow(node, {
      onEvent: handleEvent,
      ...(signal && { signal }),
    });
    http?.serve(running);
    if (connectTimeoutMs > 0) await running.connected(connectTimeoutMs);
    const inner = overlay === undefined ? running.host : await announceOnOverlay(running, overlay);
    const served = redis === undefined ? inner : await withRedis(running, inner, redis);
    const backend = http === undefined ? served : withHttp(served, http);
    const rows = new MemberRows(running);
    return new Store({ backend, rows, status: async () => [running.status()] });
  } catch (error) {
    await http?.close();
    throw error;
  }
}

async function announceOnOverlay(node: RunningNode, overlay: OverlaySettings): Promise<Backend> {
  try {
    return await AnnouncedMember.start(node, overlay);
  } catch (error) {
    throw toOpenError(error);
  }
}

async function withRedis(
  node: RunningNode,
  backend: Backend,
  redis: RespSettings,
): Promise<Backend> {
  const { RespServingBackend } = await import("./gateway/redis/resp-serving-backend.ts");
  try {
    return await RespServingBackend.open(node, backend, {
      ...gatewayTls(node.settings.tls),
      ...redis,
    });
  } catch (error) {
    throw toOpenError(error);
  }
}

async function startNodeOrThrow(
  settings: NodeSettings,
  options: StartOptions,
): Promise<RunningNode> {
  try {
    return await startNode(settings, options);
  } catch (error) {
    throw toOpenError(error);
  }
}

function rejectUnknownOptions(options: object, known: ReadonlySet<string>): void {
  for (const name of Object.keys(options)) {
    if (known.has(name)) continue;
    const hint = `Known are ${[...known].join(", ")}`;
    throw new GrammeError("INVALID_ARGUMENT", `there is no option ${name} for open`, { hint });
  }
}

/** Why nothing could be opened, as the error that the caller of the API gets. */

/** What is none of these is a bug, and comes back as it was. */
export function toOpenError(error: unknown): unknown {
  if (error instanceof SettingsError) {
    const { message, hint, cause = error } = error;
    return new GrammeError("INVALID_ARGUMENT", message, { hint: capitalize(hint), cause });
  }
  if (error instanceof DirectoryError) {
    const { message, hint } = error;
    return new GrammeError("OPEN_FAILED", message, { hint: capitalize(hint), cause: error });
  }
  if (error instanceof StartupAbortedError) {
    const hint =
      "Its rows were put back: see docs/reference/durability.md, A disk that is put back";
    return new GrammeError("OPEN_FAILED", error.message, { hint, cause: error });
  }
  if (error instanceof MissingPackageError) {
    const hint = "Install it, or choose another engine";
    return new GrammeError("OPEN_FAILED", error.message, { hint, cause: error });
  }
  if (error instanceof Error && "syscall" in error) {
    const hint = "Choose another address or port for listen";
    const problem = `the node cannot listen: ${error.message}`;
    return new GrammeError("OPEN_FAILED", problem, { hint, cause: error });
  }
  return error;
}

function capitalize(hint: string): string {
  return hint.slice(0, 1).toUpperCase() + hint.slice(1);
}

/**
 * A member that answers HTTP beside its own program.
 *
 * The code of the door is loaded only for those who have one.
 */

async function openHttp(settings: GatewaySettings): Promise<HttpGateway> {
  const { HttpGateway: Gateway } = await import("./gateway/http/http-gateway.ts");
  try {
    return await Gateway.listen(settings);
  } catch (error) {
    throw toOpenError(error);
  }
}

/** To the program it is the same door, and closing it closes both: HTTP first. */
function withHttp(backend: Backend, http: HttpGateway): Backend {
  return {
    submit: (request, settle) => backend.submit(request, settle),
    cancel: (id) => backend.cancel(id),
    layout: () => backend.layout(),
    close: async () => {
      await http.close();
      await backend.close();
    },
  };
}

/**
 * A process in an overlay: a store without a cluster, in which the closest to a key hold its
 * record.
 *
 *     openOverlay({ listen: "127.0.0.1:7500" })                                  the first node
 *     openOverlay({ listen: "127.0.0.1:7501", seeds: ["127.0.0.1:7500"] })       another
 *     openOverlay({ seeds: ["127.0.0.1:7500"] })                                 one that only asks
 */

export interface OverlayOptions extends OverlaySettings {
  /** Hears what this process observes. It looks and records, and calls nothing of the store. */
  readonly onEvent?: (event: OverlayEvent) => void;
}

/**
 * Resolves when a seed has answered, or after a second: seeds that are down are asked again, and
 * are no error. Rejects with INVALID_ARGUMENT for a setting that cannot be, with OPEN_FAILED when
 * it cannot listen or use its directory.
 */
export async function openOverlay({ onEvent, ...settings }: OverlayOptions): Promise<OverlayStore> {
  try {
    return new OverlayStore(await startOverlay(settings, onEvent));
  } catch (error) {
    throw toOpenError(error);
  }
}
