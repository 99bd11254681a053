/**
 * The four ways to a store. What comes back is the same for all of them.
 *
 *     open({ memory: true })                  one node, in this process: no sockets, no files
 *     open({ dir: "data" })                   the same, and what it stores stays in that directory
 *     open({ node: { id: "n1", … } })         a member of a cluster, in this process
 *     open({ cluster: ["db1:7411", …] })      a cluster elsewhere
 */
import { Store } from "./client/api/store.ts";
import { connect } from "./client/connect.ts";
import type { RemoteOptions } from "./client/remote/remote-options.ts";
import type { Door } from "./client/request/door.ts";
import { GrammeError } from "./client/request/gramme-error.ts";
import { MemberRows } from "./client/api/member-rows.ts";
import type { NodeConfig } from "./core/protocol/config.ts";
import { type DoorSettings, doorTls } from "./gateway/backend/door-settings.ts";
import type { HttpDoor } from "./gateway/http/http-door.ts";
import type { RespSettings } from "./gateway/redis/resp-settings.ts";
import { AnnouncedMember } from "./overlay/announced-member.ts";
import type { OverlayFact } from "./overlay/overlay-host.ts";
import type { OverlaySettings } from "./overlay/overlay-settings.ts";
import { OverlayStore } from "./overlay/overlay-store.ts";
import { startOverlay } from "./overlay/start-overlay.ts";
import type { NodeSettings } from "./server/config/cluster-settings.ts";
import { SettingsError } from "./server/config/settings-error.ts";
import type { GivenStorage } from "./server/config/storage-settings.ts";
import { DirectoryError } from "./server/disk/directory-error.ts";
import { LibraryMissing } from "./server/disk/engines/library-engine-missing.ts";
import { StoppedWaiting } from "./server/lifecycle/settle-rows.ts";
import { type SoloNode, soloNode } from "./server/lifecycle/solo-node.ts";
import { type RunningNode, type StartOptions, startNode } from "./server/lifecycle/start-node.ts";
import type { HostFact } from "./server/runtime/host-fact.ts";

export interface MemoryOptions {
  readonly memory: true;
  /** Limits and times of the node. */
  readonly config?: Partial<NodeConfig>;
  /**
   * Hears what the node observes, from the first fact on. It looks and records, and calls nothing
   * of the store.
   */
  readonly onFact?: (fact: HostFact) => void;
}

/** One durable node in this process, without a server. */
export interface DirOptions extends GivenStorage {
  readonly config?: Partial<NodeConfig>;
  readonly onFact?: (fact: HostFact) => void;
}

export interface NodeOptions {
  readonly node: NodeSettings;
  /**
   * A node of an overlay beside it, where the member says who owns what: for clients that know
   * nothing but a node of the overlay.
   */
  readonly overlay?: OverlaySettings;
  /** Answers HTTP too, as `docs/http.md` says. */
  readonly http?: DoorSettings;
  /** Serves Redis clients too, as `docs/redis.md` says. */
  readonly redis?: RespSettings;
  /**
   * How long to wait for connections to the other members; 0 for not at all. Members that are down
   * then are no error: the node goes on without them, as it would later.
   */
  readonly linkTimeoutMs?: number;
  readonly onFact?: (fact: HostFact) => void;
  /** Ends an `open` that waits for other members to say whether rows that were put back count. */
  readonly signal?: AbortSignal;
}

export interface ClusterOptions extends Partial<RemoteOptions> {
  /** The addresses of some members, host:port; one that answers is enough. */
  readonly cluster: readonly string[];
}

export type OpenOptions =
  | (MemoryOptions & { readonly dir?: never; readonly node?: never; readonly cluster?: never })
  | (DirOptions & { readonly memory?: never; readonly node?: never; readonly cluster?: never })
  | (NodeOptions & { readonly memory?: never; readonly dir?: never; readonly cluster?: never })
  | (ClusterOptions & { readonly memory?: never; readonly dir?: never; readonly node?: never });

const LINK_TIMEOUT_MS_DEFAULT = 1_000;
const LINK_TIMEOUT_MS_MAX = 600_000;
const MEMORY: ReadonlySet<string> = new Set<keyof MemoryOptions>(["memory", "config", "onFact"]);
const NODE: ReadonlySet<string> = new Set<keyof NodeOptions>([
  "node",
  "overlay",
  "http",
  "redis",
  "linkTimeoutMs",
  "onFact",
  "signal",
]);

/**
 * Rejects with INVALID_ARGUMENT for a setting that cannot be, with OPEN_FAILED when it cannot
 * listen or connect.
 */
export async function open(options: OpenOptions): Promise<Store> {
  const ways = [options.memory, options.dir, options.node, options.cluster];
  if (ways.filter((way) => way !== undefined).length !== 1) {
    const hint = "Pass { memory: true }, { dir: … }, { node: { … } } or { cluster: [ … ] }";
    throw new GrammeError("INVALID_ARGUMENT", "open takes one of four ways", { hint });
  }
  if (options.cluster !== undefined) {
    const { cluster, ...remote } = options;
    return connect(cluster, remote);
  }
  if (options.node !== undefined) return openNode(options);
  return options.dir === undefined ? openMemory(options) : openDir(options);
}

async function openDir({ config = {}, onFact, ...storage }: DirOptions): Promise<Store> {
  try {
    const node = await soloNode({ config, storage, onFact });
    return soloStore(node);
  } catch (error) {
    throw openFailure(error);
  }
}

async function openMemory(options: MemoryOptions): Promise<Store> {
  refuseUnknown(options, MEMORY);
  if (options.memory !== true) {
    const hint = "Pass { memory: true }";
    throw new GrammeError("INVALID_ARGUMENT", "memory must be true", { hint });
  }
  try {
    const { config = {}, onFact } = options;
    const node = await soloNode({ config, storage: undefined, onFact });
    return soloStore(node);
  } catch (error) {
    throw openFailure(error);
  }
}

function soloStore(node: SoloNode): Store {
  const rows = new MemberRows(node);
  return new Store({ door: node.host, rows, status: async () => [node.status()] });
}

async function openNode(options: NodeOptions): Promise<Store> {
  refuseUnknown(options, NODE);
  const { node, overlay, redis, linkTimeoutMs = LINK_TIMEOUT_MS_DEFAULT, onFact, signal } = options;
  if (!(linkTimeoutMs >= 0 && linkTimeoutMs <= LINK_TIMEOUT_MS_MAX)) {
    const problem = `linkTimeoutMs must be from 0 to ${LINK_TIMEOUT_MS_MAX}, got ${linkTimeoutMs}`;
    throw new GrammeError("INVALID_ARGUMENT", problem);
  }
  const http = options.http && (await openHttp({ ...doorTls(node.tls), ...options.http }));
  const heard = (fact: HostFact): void => {
    http?.onFact(fact);
    onFact?.(fact);
  };
  try {
    const running = await started(node, { onFact: heard, ...(signal && { signal }) });
    http?.serve(running);
    if (linkTimeoutMs > 0) await running.linked(linkTimeoutMs);
    const inner = overlay === undefined ? running.host : await announced(running, overlay);
    const served = redis === undefined ? inner : await withRedis(running, inner, redis);
    const door = http === undefined ? served : closingHttp(served, http);
    const rows = new MemberRows(running);
    return new Store({ door, rows, status: async () => [running.status()] });
  } catch (error) {
    await http?.close();
    throw error;
  }
}

async function announced(node: RunningNode, overlay: OverlaySettings): Promise<Door> {
  try {
    return await AnnouncedMember.start(node, overlay);
  } catch (error) {
    throw openFailure(error);
  }
}

async function withRedis(node: RunningNode, door: Door, redis: RespSettings): Promise<Door> {
  const { ServedDoor } = await import("./gateway/redis/served-door.ts");
  try {
    return await ServedDoor.open(node, door, { ...doorTls(node.settings.tls), ...redis });
  } catch (error) {
    throw openFailure(error);
  }
}

async function started(settings: NodeSettings, options: StartOptions): Promise<RunningNode> {
  try {
    return await startNode(settings, options);
  } catch (error) {
    throw openFailure(error);
  }
}

function refuseUnknown(options: object, known: ReadonlySet<string>): void {
  for (const name of Object.keys(options)) {
    if (known.has(name)) continue;
    const hint = `Known are ${[...known].join(", ")}`;
    throw new GrammeError("INVALID_ARGUMENT", `there is no option ${name} for open`, { hint });
  }
}

/** Why nothing could be opened, as the error that the caller of the API gets. */

/** What is none of these is a bug, and comes back as it was. */
export function openFailure(error: unknown): unknown {
  if (error instanceof SettingsError) {
    const { message, hint, cause = error } = error;
    return new GrammeError("INVALID_ARGUMENT", message, { hint: sentence(hint), cause });
  }
  if (error instanceof DirectoryError) {
    const { message, hint } = error;
    return new GrammeError("OPEN_FAILED", message, { hint: sentence(hint), cause: error });
  }
  if (error instanceof StoppedWaiting) {
    const hint = "Its rows were put back: see docs/durability.md, A disk that is put back";
    return new GrammeError("OPEN_FAILED", error.message, { hint, cause: error });
  }
  if (error instanceof LibraryMissing) {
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

function sentence(hint: string): string {
  return hint.slice(0, 1).toUpperCase() + hint.slice(1);
}

/**
 * A member that answers HTTP beside its own program.
 *
 * The code of the door is loaded only for those who have one.
 */

async function openHttp(settings: DoorSettings): Promise<HttpDoor> {
  const { HttpDoor: Doors } = await import("./gateway/http/http-door.ts");
  try {
    return await Doors.listen(settings);
  } catch (error) {
    throw openFailure(error);
  }
}

/** To the program it is the same door, and closing it closes both: HTTP first. */
function closingHttp(door: Door, http: HttpDoor): Door {
  return {
    submit: (request, settle) => door.submit(request, settle),
    cancel: (id) => door.cancel(id),
    layout: () => door.layout(),
    close: async () => {
      await http.close();
      await door.close();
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
  readonly onFact?: (fact: OverlayFact) => void;
}

/**
 * Resolves when a seed has answered, or after a second: seeds that are down are asked again, and
 * are no error. Rejects with INVALID_ARGUMENT for a setting that cannot be, with OPEN_FAILED when
 * it cannot listen or use its directory.
 */
export async function openOverlay({ onFact, ...settings }: OverlayOptions): Promise<OverlayStore> {
  try {
    return new OverlayStore(await startOverlay(settings, onFact));
  } catch (error) {
    throw openFailure(error);
  }
}
