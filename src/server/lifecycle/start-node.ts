/** The startup sequence of a cluster node. `startNode` lists the steps in order. */
import type { LookupFunction } from "node:net";
import { layoutResponse } from "../../core/cluster/rebalance/messages.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, processIndexOf } from "../../core/model/node-id.ts";
import type { NodeCondition } from "../../core/node/condition.ts";
import { type NodeStatus, type PeerStatus, withoutKeys } from "../../core/node/reports/status.ts";
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";
import type { BulkRequest } from "../../core/wire/bulk-codec.ts";
import { FORMAT_INITIAL } from "../../core/wire/format-version.ts";
import type { ProgramRunner } from "../runtime/program-runner.ts";
import { FRAME_OVERHEAD_BYTES } from "../../core/wire/frame.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import type { SocketEnv } from "../../net/tcp/frame-socket.ts";
import { Tick } from "../../net/tcp/tick.ts";
import type { AdminHandlers } from "../../net/admin-methods.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import { loadTelemetry } from "../../net/telemetry.ts";
import type { BulkRequester } from "../admin/bulk-data-service.ts";
import type { PubSubBuffer } from "../admin/pubsub-buffer.ts";
import { requirePeerAuthentication } from "../config/access-settings.ts";
import { rejectInsecureListen } from "../config/exposure.ts";
import {
  type ResolvedSettings,
  type NodeSettings,
  resolveSettings,
  initialLayout,
} from "../config/node-settings.ts";
import { divideSettings } from "../config/divide-settings.ts";
import { hasIdentityFile } from "../disk/directory/data-directory.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { Host } from "../runtime/host.ts";
import { NodeLog } from "../runtime/node-log.ts";
import { buildNodeStatus } from "../runtime/node-status.ts";
import { RecentTransfers } from "../runtime/recent-transfers.ts";
import type { TrafficStats } from "../runtime/traffic-stats.ts";
import { createAuth, createSecurity } from "../transport/create-security.ts";
import { type NameResolver, DnsResolver } from "../transport/dns-resolver.ts";
import { NodeListener } from "../transport/listener.ts";
import { removeLocalSocket } from "../transport/local-socket.ts";
import { TcpTransport } from "../transport/tcp-transport.ts";
import {
  type CreatedNode,
  createNode,
  openStorage,
  resolveAdvertise,
  coreSettingsOf,
} from "./create-node.ts";
import { watchHandover } from "./handover-watch.ts";
import { leaveCluster } from "./leave-cluster.ts";
import { NodeReadiness } from "./node-readiness.ts";
import { RestartGate } from "./restart-gate.ts";
import { StartupDriver } from "./startup-driver.ts";
import type { StartupContext } from "./startup-context.ts";
import { assertProcessCount, watchProcessCount } from "./process-count.ts";

export interface RunningNode {
  /** Accepts requests from this process. It matches the client's `Backend` interface. */
  readonly host: Host;
  /** The advertised address, with the port that was actually bound. */
  readonly address: string;
  /** Serves scans, backups and restores. */
  handleBulkRequest(request: BulkRequest, requester: BulkRequester): void;
  readonly admin: AdminHandlers;
  readonly pubSubBuffer: PubSubBuffer;
  readonly settings: ResolvedSettings;
  /** State shared by the node's sockets and those of its gateways. */
  readonly socketEnv: SocketEnv;
  /** Resolves the names of members. */
  readonly lookup: LookupFunction;
  status(): NodeStatus;
  /** The addresses of the gateways, by protocol name. They appear in the status. */
  readonly listeners: Map<string, string>;
  /** Returns the layout with the current addresses of the members. */
  layout(): Layout;
  readonly traffic: TrafficStats;
  readonly readiness: NodeReadiness;
  readonly restartGate: RestartGate;
  /**
   * Applies new settings of the whole node, which may differ only in reloadable values. It also
   * checks the certificate and the token file for changes.
   */
  reload(next: ResolvedSettings): void;
  /** Set if the node must leave its cluster before `stop`. See `leave-cluster.ts`. */
  readonly leave: (() => Promise<void>) | undefined;
  /** Rejects new requests, waits up to `limits.drainMs` for open ones, and closes the node. */
  stop(): Promise<void>;
}

export interface StartOptions {
  /** Receives every event, including those emitted during startup. */
  readonly onEvent?: (event: NodeEvent) => void;
  /** Without it, the node keeps its latest entries in memory and writes none. */
  readonly log?: NodeLog;
  /** Receives the error that stops the node, also during startup. See `Host.onFatal`. */
  readonly onFatal?: (error: unknown) => void;
  /** Resolves host names. The default uses this machine's hosts file and DNS configuration. */
  readonly resolver?: NameResolver;
  /** Aborts a startup that is waiting to join, to bootstrap, or for the restore check. */
  readonly signal?: AbortSignal;
  /** See `JoinSettings.joinBlocker`. */
  readonly joinBlocker?: () => string | undefined;
  /** The layout that removed the node before this start. A node in memory has not stored it. */
  readonly removedIn?: Layout | undefined;
  /** Without it, the node cannot coordinate the scripts and transactions of Redis clients. */
  readonly runProgram?: ProgramRunner;
  /** Set if the node has several processes. */
  readonly place?: ProcessPlace | undefined;
}

export interface ProcessPlace {
  readonly index: number;
  readonly count: number;
  /** Returns the reasons that the other processes of the node are not ready. */
  notReady(): readonly string[];
}

/** The node was stopped while it waited for other nodes. Its data is unchanged. */
export class StartupAbortedError extends Error {
  override readonly name = "StartupAbortedError";
}

const ADOPT_RETRY_MS = 1_000;
const RENEW_BEFORE_MS = 14 * 24 * 60 * 60 * 1_000;

/**
 * Starts a node. Step 4 waits for other nodes without a time limit. Rejects with a
 * SettingsError, a StartupAbortedError, or the system's error if the node cannot listen.
 */
export async function startNode(
  input: NodeSettings,
  options: StartOptions = {},
): Promise<RunningNode> {
  // 1. Validate the settings, including the placement, before anything is opened.
  const { place, joinBlocker, removedIn } = options;
  const settings = divideSettings(resolveSettings(input, place?.count), place?.index ?? 0);
  rejectInsecureListen(input);
  initialLayout(settings);
  await loadTelemetry();
  const { log, onEvent } = eventSinks(settings, options);
  const socketEnv = createSocketEnv(settings, onEvent);
  const listener = new NodeListener(socketEnv, settings.limits.handshakeTimeoutMs);

  // 2. Open the data directory, which fails if another process holds it. A joining node without
  // one creates it in step 4, after it has found its cluster.
  const isNew =
    settings.join.length > 0 && !(settings.storage && hasIdentityFile(settings.storage.dir));
  const storage = isNew ? undefined : await openStorage(settings, onEvent);
  let driver: StartupDriver | undefined;
  const resolver: NameResolver = options.resolver ?? new DnsResolver();
  const { signal, abort, dispose } = startupSignal(options.signal);
  try {
    if (storage !== undefined) removeLocalSocket(storage.settings.dir);
    const persisted = storage?.persistedLayout;
    const id = (storage?.identity.nodeId ?? settings.id) as NodeId;
    if (persisted !== undefined) checkStoredLayout(persisted, id, settings);

    // 3. Bind the port. Connections are dropped until a later step serves them.
    const bound = await listener.listen(settings.listen);
    let clusterFormat = FORMAT_INITIAL;
    const context: StartupContext = {
      settings,
      socketEnv,
      listener,
      onEvent,
      signal,
      abort,
      joinBlocker,
      removedIn,
      address: formatAddress(resolveAdvertise(settings, bound.port)),
      resolver,
      endpoints: new Set(),
      clusterId: settings.clusterId,
      timeoutMs: settings.limits.handshakeTimeoutMs,
      onFormatVersion: (version) => {
        clusterFormat = Math.max(clusterFormat, version);
      },
    };

    // 4. Run the state machine: confirm the membership or join, and check restored data.
    const env = { tick: socketEnv.tick, log, onEvent: options.onEvent };
    driver = new StartupDriver(context, storage, (member, opened, layout) => {
      const own = { ...settings, id: member };
      return withCallbacks(createNode(own, env, bound.port, opened, layout), options);
    });
    const { node, joined } = await driver.run();

    // 5. Start the host, connect to the peers and serve clients. The format comes first, because a
    // joining node stores the layout before it has any peer.
    node.host.raiseFormat(clusterFormat);
    await node.host.awaitReservedTime();
    return await serve(context, node, bound, joined, place);
  } catch (error) {
    resolver.cancel?.();
    await Promise.allSettled([listener.stop(), driver ? driver.close() : storage?.close(true)]);
    throw error;
  } finally {
    dispose();
  }
}

/** `onEvent` is for events that occur outside the host, which logs its own. */
function eventSinks(
  { id }: ResolvedSettings,
  { log = new NodeLog(id), onEvent: listener }: StartOptions,
): { readonly log: NodeLog } & Pick<StartupContext, "onEvent"> {
  const onEvent = (event: NodeEvent): void => {
    log.onEvent(event);
    listener?.(event);
  };
  return { log, onEvent };
}

function checkStoredLayout(layout: Layout, id: NodeId, settings: ResolvedSettings): void {
  if (layout.nodes.length > 1) requirePeerAuthentication(settings);
  assertProcessCount(layout, id, settings);
}

function withCallbacks(node: CreatedNode, { runProgram, onFatal }: StartOptions): CreatedNode {
  node.host.programs.runner = runProgram;
  if (onFatal !== undefined) node.host.onFatal(onFatal);
  return node;
}

function createSocketEnv(settings: ResolvedSettings, emit: (event: NodeEvent) => void): SocketEnv {
  const [security, auth] = [createSecurity(settings, emit), createAuth(settings, emit)];
  return { tick: new Tick(), pool: new WriterPool(), security, auth };
}

/** Returns a signal that follows the caller's signal, with a StartupAbortedError as its reason. */
function startupSignal(
  caller: AbortSignal | undefined,
): Pick<StartupContext, "signal" | "abort"> & { readonly dispose: () => void } {
  const controller = new AbortController();
  const onAbort = (): void =>
    controller.abort(new StartupAbortedError("startup was aborted while waiting for other nodes"));
  caller?.addEventListener("abort", onAbort);
  if (caller?.aborted === true) onAbort();
  return {
    signal: controller.signal,
    abort: (error) => controller.abort(error),
    dispose: () => caller?.removeEventListener("abort", onAbort),
  };
}

async function serve(
  context: StartupContext,
  { host, advertise, storage }: CreatedNode,
  bound: Address,
  joined: Layout | undefined,
  place: ProcessPlace | undefined,
): Promise<RunningNode> {
  const { settings, socketEnv, listener, resolver, address } = context;
  const kademlia = settings.overlay && (await import("./kademlia.ts"));
  const readiness: NodeReadiness = new NodeReadiness({
    host,
    config: settings.config,
    peers: () => transport.peerStatuses(),
    place,
    now: () => performance.now(),
  });
  const restartGate: RestartGate = new RestartGate({
    layout: () => host.layout(),
    fetchMembers: () => host.health.poll(),
    now: () => performance.now(),
  });
  const transferStats = new RecentTransfers();
  host.onEvent((event) => transferStats.onEvent(event, performance.now()));
  const listeners = new Map<string, string>();
  const statusOf = (peers: readonly PeerStatus[]): NodeStatus =>
    buildNodeStatus(host, address, peers, storage, {
      lastTransfer: transferStats.status(),
      certificateExpiresAt: socketEnv.security?.expiresAt?.toISOString() ?? null,
      clients: transport.clientCount,
      listeners: Object.fromEntries(listeners),
    });
  const transport: TcpTransport = new TcpTransport({
    host,
    socketEnv,
    limits: settings.limits,
    listener,
    advertise,
    resolver,
    isSeed: (seed) => isConfigured(settings, seed) || storage?.addresses.includes(seed) === true,
    seeds: settings.seeds,
    requestBytesMax: maxRequestBytes(settings),
    status: (peers, isAdmin) =>
      JSON.stringify(isAdmin ? statusOf(peers) : withoutKeys(statusOf(peers))),
  });
  host.attach(transport);
  host.probesIdleDisk = true;
  host.processCondition = () => ({
    waitsFor: readiness.reasons,
    isWaitingToStop: restartGate.isWaiting,
    startsAlone: startsAlone(settings),
    certificate: certificateCondition(socketEnv.security?.expiresAt),
  });
  watchProcessCount(host, settings);
  watchAccessFiles(host, socketEnv);
  if (storage !== undefined) storeRemovals(host, storage, joined ?? host.layout());
  host.start();
  if (joined !== undefined) await adoptLayout(host, joined);
  kademlia?.startOverlay(context, host, () => transport.layout());
  transport.start([...context.endpoints], storage?.endpoints ?? []);
  host.emit({ kind: "listening", address: formatAddress(bound) });
  return {
    host,
    address,
    handleBulkRequest: (request, requester) => transport.handleBulkRequest(request, requester),
    admin: transport.admin,
    pubSubBuffer: transport.pubSubBuffer,
    settings,
    socketEnv,
    lookup: transport.memberLookup,
    status: () => statusOf(transport.peerStatuses()),
    listeners,
    layout: () => transport.layout(),
    traffic: transport.traffic,
    readiness,
    restartGate,
    reload: (next) => reloadNode({ host, settings, socketEnv }, next),
    leave: kademlia && !storage ? () => leaveCluster(host, !startsAlone(settings)) : undefined,
    stop: () => host.close(),
  };
}

function isConfigured({ seeds, members }: ResolvedSettings, address: string): boolean {
  return seeds.includes(address) || members.some((member) => member.address === address);
}

function startsAlone({ id, join: seeds, members, initialMembers }: ResolvedSettings): boolean {
  if (seeds.length === 0) return members.length === 1;
  return initialMembers.length === 1 && initialMembers[0] === id;
}

function certificateCondition(expiresAt: Date | undefined): NodeCondition["certificate"] {
  const leftMs = (expiresAt?.getTime() ?? Infinity) - Date.now();
  if (leftMs >= RENEW_BEFORE_MS) return null;
  return { expiresAt: expiresAt!.toISOString(), hasExpired: leftMs <= 0 };
}

/** Updates the data directory when a member is removed, including this one. */
function storeRemovals(host: Host, storage: NodeStorage, initial: Layout): void {
  storage.dropAddresses(initial.removed);
  host.onEvent((event) => {
    if (event.kind === "members-updated") storage.dropAddresses(event.layout.removed);
  });
  watchHandover(host, () => storage.markHandedOverOnClose());
}

/**
 * Feeds the layout to the node and waits until it has been persisted and adopted. Until then a
 * restart would lose the membership.
 */
async function adoptLayout(host: Host, layout: Layout): Promise<void> {
  const isMember = (): boolean => host.layout().node(host.id) !== undefined;
  while (!isMember() && host.state === "running") {
    host.receive(host.id, layoutResponse(layout));
    await new Promise<void>((resolve) => {
      const finish = (): void => {
        clearTimeout(timer);
        stopListening();
        resolve();
      };
      // Retry, because persisting the layout fails while the disk is full.
      const timer = setTimeout(finish, ADOPT_RETRY_MS);
      const stopListening = host.onEvent(({ kind }) => {
        if (kind === "layout-adopted") finish();
      });
    });
  }
}

/**
 * Returns the frame limit for clients. It is never below the default value limit, so a value that
 * exceeds a lower configured limit gets a proper error. An oversized frame instead closes the
 * connection and fails all of its open requests.
 */
function maxRequestBytes({ config }: ResolvedSettings): number {
  return Math.max(config.valueBytesMax, DEFAULT_CONFIG.valueBytesMax) + FRAME_OVERHEAD_BYTES;
}

interface ReloadedNode {
  readonly host: Host;
  readonly settings: ResolvedSettings;
  readonly socketEnv: SocketEnv;
}

const ACCESS_FILES_INTERVAL_MS = 1_000;

/** See `RunningNode.reload`. */
function reloadNode({ host, settings, socketEnv }: ReloadedNode, next: ResolvedSettings): void {
  const { config, limits, maxMemory } = divideSettings(next, processIndexOf(host.id));
  // The transport and the gateways hold these objects, and read them on each use.
  Object.assign(settings.config, config);
  Object.assign(settings.limits, limits);
  Object.assign(settings, { maxMemory });
  host.reconfigure({ ...coreSettingsOf(settings), drainMs: limits.drainMs, maxMemory });
  checkAccessFiles(socketEnv);
}

/** Connections check the files too. The timer reports a change even if there is no connection. */
function watchAccessFiles(host: Host, socketEnv: SocketEnv): void {
  if (socketEnv.security === undefined && socketEnv.auth?.tokens === undefined) return;
  const timer = setInterval(() => {
    if (host.state === "running") checkAccessFiles(socketEnv);
    else clearInterval(timer);
  }, ACCESS_FILES_INTERVAL_MS).unref();
}

function checkAccessFiles({ security, auth }: SocketEnv): void {
  security?.checkFiles();
  auth?.tokens?.check();
}
