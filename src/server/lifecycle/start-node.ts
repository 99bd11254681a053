/**
 * From settings to a running node: made (`made-node.ts`), settled, connected.
 */
import { layoutResponse } from "../../core/cluster/rebalance/messages.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeStatus, PeerStatus } from "../../core/node/status.ts";
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";
import type { BulkRequest } from "../../core/wire/bulk-codec.ts";
import { FRAME_OVERHEAD_BYTES } from "../../core/wire/frame.ts";
import { formatAddress } from "../../net/tcp/address.ts";
import type { SocketEnv } from "../../net/tcp/frame-socket.ts";
import { Tick } from "../../net/tcp/tick.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import { loadTelemetry } from "../../net/telemetry.ts";
import type { BulkRequester } from "../admin/bulk-data-service.ts";
import type { ChangeFeed } from "../admin/change-feed.ts";
import { rejectInsecureListen } from "../config/exposure.ts";
import {
  type ResolvedSettings,
  type NodeSettings,
  resolveSettings,
  initialLayout,
} from "../config/node-settings.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { NodeEvent } from "../runtime/events.ts";
import type { Host } from "../runtime/host.ts";
import { buildNodeStatus } from "../runtime/node-status.ts";
import { RecentTransfers } from "../runtime/recent-transfers.ts";
import type { TrafficStats } from "../runtime/traffic-stats.ts";
import { createSecurity } from "../transport/create-security.ts";
import { type NameResolver, DnsResolver } from "../transport/dns-resolver.ts";
import { NodeListener } from "../transport/listener.ts";
import { TcpTransport } from "../transport/tcp-transport.ts";
import { type CreatedNode, createNode, openStorage } from "./create-node.ts";
import { placeholderLayout } from "./join.ts";
import { openNode } from "./open-node.ts";
import { runRestoreCheck, type RestoreCheckDeps } from "./restore-check.ts";

export interface RunningNode {
  /** The way to the cluster for this process: it has the face of `client/door.ts`. */
  readonly host: Host;
  /** How others reach the node, with the port that listening found. */
  readonly address: string;
  /** Its rows, for who lists or copies them. */
  handleBulkRequest(request: BulkRequest, requester: BulkRequester): void;
  readonly changeFeed: ChangeFeed;
  readonly settings: ResolvedSettings;
  /** What its sockets share, also with those of other doors beside it. */
  readonly socketEnv: SocketEnv;
  status(): NodeStatus;
  /** Where this process serves those who speak other protocols: told in its status. */
  readonly listeners: Map<string, string>;
  /** With the addresses as they are now. */
  layout(): Layout;
  readonly traffic: TrafficStats;
  /**
   * Whether all other members of the layout are connected, as soon as they are or the time is over.
   */
  connected(timeoutMs: number): Promise<boolean>;
  /** Takes nothing new, waits for what is open at most `limits.drainMs`, then closes. */
  stop(): Promise<void>;
}

export interface StartOptions {
  /** Hears every fact, from the first on. */
  readonly onEvent?: (event: NodeEvent) => void;
  /** Where names are looked up, by default where this machine does. */
  readonly resolver?: NameResolver;
  /** Ends a start that waits, since its rows were put back and nobody says whether they count. */
  readonly signal?: AbortSignal;
}

const ADOPT_RETRY_MS = 1_000;

/**
 * Rejects with a SettingsError, with the system's error when it cannot listen, or with
 * StoppedWaiting. What was put back is settled before anybody is met, however long that takes.
 */
export async function startNode(
  input: NodeSettings,
  options: StartOptions = {},
): Promise<RunningNode> {
  const settings = resolveSettings(input);
  rejectInsecureListen(input);
  const { limits, id } = settings;
  // What cannot be placed is refused before anything is open.
  initialLayout(settings);
  await loadTelemetry();
  const security = createSecurity(settings, (event) => options.onEvent?.(event));
  const socketEnv: SocketEnv = {
    tick: new Tick(),
    pool: new WriterPool(),
    ...(security && { security }),
  };
  const listener = new NodeListener(socketEnv, limits.handshakeTimeoutMs);
  const resolver = options.resolver ?? new DnsResolver();
  const { signal, onEvent } = options;
  const opened = await openNode(settings, listener, { socketEnv, resolver, signal, onEvent });
  const { bound, joined } = opened;
  const placeholder = joined === undefined ? undefined : placeholderLayout(joined, id);
  const create = (storage: NodeStorage | undefined): CreatedNode =>
    createNode(settings, socketEnv.tick, bound.port, storage, onEvent, placeholder);
  const deps = { settings, members: joined?.nodes, listener, socketEnv, resolver, signal };
  const { host, advertise, storage } = await verifyRestoredData(
    create(opened.storage),
    create,
    deps,
  );
  const address = formatAddress(advertise);
  const transferStats = new RecentTransfers();
  host.onEvent((event) => transferStats.onEvent(event, performance.now()));
  const listeners = new Map<string, string>();
  const statusOf = (peers: readonly PeerStatus[]): NodeStatus =>
    buildNodeStatus(host, address, peers, storage, {
      lastTransfer: transferStats.status(),
      certificateExpiresAt: security?.expiresAt?.toISOString() ?? null,
      clients: transport.clientCount,
      listeners: Object.fromEntries(listeners),
    });
  const transport: TcpTransport = new TcpTransport({
    host,
    socketEnv,
    limits,
    listener,
    advertise,
    resolver,
    requestBytesMax: maxRequestBytes(settings),
    requestTimeoutMs: settings.config.requestTimeoutMs,
    status: (peers) => JSON.stringify(statusOf(peers)),
  });
  host.attach(transport);
  const trees = storage?.takeTrees();
  if (trees !== undefined) host.restoreTrees(trees);
  host.start();
  if (joined !== undefined) await adoptLayout(host, joined);
  transport.start();
  host.emit({ kind: "listening", address: formatAddress(bound) });
  return {
    host,
    address,
    handleBulkRequest: (request, requester) => transport.handleBulkRequest(request, requester),
    changeFeed: transport.changeFeed,
    settings,
    socketEnv,
    status: () => statusOf(transport.peerStatuses()),
    listeners,
    layout: () => transport.layout(),
    traffic: transport.traffic,
    connected: (timeoutMs) => waitForPeers(host, transport, timeoutMs),
    stop: () => host.close(),
  };
}

/** Rows that were put back are found to count, or are moved aside, and it is begun without any. */
async function verifyRestoredData(
  created: CreatedNode,
  create: (storage: NodeStorage | undefined) => CreatedNode,
  deps: Pick<
    RestoreCheckDeps,
    "settings" | "members" | "listener" | "socketEnv" | "resolver" | "signal"
  >,
): Promise<CreatedNode> {
  const { host, storage } = created;
  if (storage === undefined || storage.isVerified) return created;
  host.suspend();
  const { gcEpoch } = host;
  const address = formatAddress(created.advertise);
  const status: RestoreCheckDeps["status"] = (peers, reason) =>
    JSON.stringify(buildNodeStatus(host, address, peers, storage, { restoreCheck: reason }));
  try {
    const verdict = await runRestoreCheck({ ...deps, host, storage, address, status });
    if (verdict === "keep") {
      await storage.markVerified();
      host.emit({ kind: "restored-data-accepted", gcEpoch });
      return created;
    }
    const path = storage.quarantineOnClose();
    await host.close();
    const fresh = create(await openStorage(deps.settings));
    fresh.host.emit({ kind: "restored-data-quarantined", gcEpoch, path });
    return fresh;
  } catch (error) {
    await Promise.allSettled([host.close(), deps.listener.stop()]);
    throw error;
  }
}

/** It is a member once it keeps the layout that says so: before, it would forget that. */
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
      // Without room for it on the disk it is told again.
      const timer = setTimeout(finish, ADOPT_RETRY_MS);
      const stopListening = host.onEvent(({ kind }) => {
        if (kind === "layout-adopted") finish();
      });
    });
  }
}

function waitForPeers(host: Host, transport: TcpTransport, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const finish = (): void => {
      clearTimeout(timer);
      stopListening();
      resolve(transport.isConnected);
    };
    const timer = setTimeout(finish, timeoutMs);
    const stopListening = host.onEvent(({ kind }) => {
      if (kind === "peer-connected" && transport.isConnected) finish();
    });
    if (transport.isConnected) finish();
  });
}

/**
 * A value above our own bound but below the usual one still arrives, and is refused by name; the
 * frame that would not even be read ends the connection, with everything that was open on it.
 */
function maxRequestBytes({ config }: ResolvedSettings): number {
  return Math.max(config.valueBytesMax, DEFAULT_CONFIG.valueBytesMax) + FRAME_OVERHEAD_BYTES;
}
