/**
 * From settings to a running node: made (`made-node.ts`), settled, connected.
 */
import { layoutTold } from "../../core/cluster/rebalance/messages.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeStatus, PeerStatus } from "../../core/node/status.ts";
import { DEFAULT_CONFIG } from "../../core/protocol/config.ts";
import type { CopyAsk } from "../../core/wire/copy-codec.ts";
import { FRAME_OVERHEAD_BYTES } from "../../core/wire/frame.ts";
import { formatAddress } from "../../net/tcp/address.ts";
import type { Plant } from "../../net/tcp/frame-socket.ts";
import { Turn } from "../../net/tcp/turn.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import { findTelemetry } from "../../net/telemetry.ts";
import type { CopyAsker } from "../admin/copy-desk.ts";
import type { NewsBoard } from "../admin/news-board.ts";
import { type CheckedSettings, type NodeSettings, checkSettings, firstLayout } from "../config/cluster-settings.ts";
import { refuseExposure } from "../config/exposure.ts";
import { securityOf } from "../config/tls-settings.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import type { HostFact } from "../runtime/host-fact.ts";
import type { Host } from "../runtime/host.ts";
import { LastMoves } from "../runtime/last-moves.ts";
import { statusDocument } from "../runtime/status-document.ts";
import type { Traffic } from "../runtime/traffic.ts";
import { Listener } from "../transport/listener.ts";
import { type NameSource, SystemNames } from "../transport/names.ts";
import { TcpTransport } from "../transport/tcp-transport.ts";
import { layoutBefore } from "./joining.ts";
import { type MadeNode, makeNode, openStorage } from "./made-node.ts";
import { openNode } from "./opened-node.ts";
import { settleRows, type SettleSetup } from "./settle-rows.ts";

export interface RunningNode {
  /** The way to the cluster for this process: it has the face of `client/door.ts`. */
  readonly host: Host;
  /** How others reach the node, with the port that listening found. */
  readonly address: string;
  /** Its rows, for who lists or copies them. */
  copy(ask: CopyAsk, asker: CopyAsker): void;
  readonly news: NewsBoard;
  readonly settings: CheckedSettings;
  /** What its sockets share, also with those of other doors beside it. */
  readonly plant: Plant;
  status(): NodeStatus;
  /** Where this process serves those who speak other protocols: told in its status. */
  readonly doors: Map<string, string>;
  /** With the addresses as they are now. */
  layout(): Layout;
  readonly traffic: Traffic;
  /**
   * Whether all other members of the layout are connected, as soon as they are or the time is over.
   */
  linked(timeoutMs: number): Promise<boolean>;
  /** Takes nothing new, waits for what is open at most `limits.drainMs`, then closes. */
  stop(): Promise<void>;
}

export interface StartOptions {
  /** Hears every fact, from the first on. */
  readonly onFact?: (fact: HostFact) => void;
  /** Where names are looked up, by default where this machine does. */
  readonly names?: NameSource;
  /** Ends a start that waits, since its rows were put back and nobody says whether they count. */
  readonly signal?: AbortSignal;
}

const FOLLOW_AGAIN_MS = 1_000;

/**
 * Rejects with a SettingsError, with the system's error when it cannot listen, or with
 * StoppedWaiting. What was put back is settled before anybody is met, however long that takes.
 */
export async function startNode(
  given: NodeSettings,
  options: StartOptions = {},
): Promise<RunningNode> {
  const settings = checkSettings(given);
  refuseExposure(given);
  const { limits, id } = settings;
  // What cannot be placed is refused before anything is open.
  firstLayout(settings);
  await findTelemetry();
  const security = securityOf(settings, (fact) => options.onFact?.(fact));
  const plant: Plant = { turn: new Turn(), pool: new WriterPool(), ...(security && { security }) };
  const listener = new Listener(plant, limits.greetingTimeoutMs);
  const names = options.names ?? new SystemNames();
  const { signal, onFact } = options;
  const opened = await openNode(settings, listener, { plant, names, signal, onFact });
  const { bound, joined } = opened;
  const before = joined === undefined ? undefined : layoutBefore(joined, id);
  const make = (storage: NodeStorage | undefined): MadeNode =>
    makeNode(settings, plant.turn, bound.port, storage, onFact, before);
  const means = { settings, members: joined?.nodes, listener, plant, names, signal };
  const { host, advertise, storage } = await settled(make(opened.storage), make, means);
  const address = formatAddress(advertise);
  const lastMoves = new LastMoves();
  host.onFact((fact) => lastMoves.onFact(fact, performance.now()));
  const doors = new Map<string, string>();
  const statusOf = (peers: readonly PeerStatus[]): NodeStatus =>
    statusDocument(host, address, peers, storage, {
      lastMoves: lastMoves.status(),
      certificateUntil: security?.until?.toISOString() ?? null,
      clients: transport.clientCount,
      doors: Object.fromEntries(doors),
    });
  const transport: TcpTransport = new TcpTransport({
    host,
    plant,
    limits,
    listener,
    advertise,
    names,
    askBytesMax: askBytesMaxOf(settings),
    requestTimeoutMs: settings.config.requestTimeoutMs,
    status: (peers) => JSON.stringify(statusOf(peers)),
  });
  host.attach(transport);
  const trees = storage?.takeTrees();
  if (trees !== undefined) host.restoreTrees(trees);
  host.start();
  if (joined !== undefined) await followed(host, joined);
  transport.start();
  host.note({ kind: "listening", address: formatAddress(bound) });
  return {
    host,
    address,
    copy: (ask, asker) => transport.copy(ask, asker),
    news: transport.news,
    settings,
    plant,
    status: () => statusOf(transport.peerStatuses()),
    doors,
    layout: () => transport.layout(),
    traffic: transport.traffic,
    linked: (timeoutMs) => linked(host, transport, timeoutMs),
    stop: () => host.close(),
  };
}

/** Rows that were put back are found to count, or are moved aside, and it is begun without any. */
async function settled(
  made: MadeNode,
  make: (storage: NodeStorage | undefined) => MadeNode,
  means: Pick<SettleSetup, "settings" | "members" | "listener" | "plant" | "names" | "signal">,
): Promise<MadeNode> {
  const { host, storage } = made;
  if (storage === undefined || storage.isSettled) return made;
  host.hold();
  const { era } = host;
  const address = formatAddress(made.advertise);
  const status: SettleSetup["status"] = (peers, waits) =>
    JSON.stringify(statusDocument(host, address, peers, storage, { unsettled: waits }));
  try {
    const verdict = await settleRows({ ...means, host, storage, address, status });
    if (verdict === "keep") {
      await storage.settle();
      host.note({ kind: "rows-kept", era });
      return made;
    }
    const path = storage.giveUpRows();
    await host.close();
    const fresh = make(await openStorage(means.settings));
    fresh.host.note({ kind: "rows-given-up", era, path });
    return fresh;
  } catch (error) {
    await Promise.allSettled([host.close(), means.listener.stop()]);
    throw error;
  }
}

/** It is a member once it keeps the layout that says so: before, it would forget that. */
async function followed(host: Host, layout: Layout): Promise<void> {
  const isMember = (): boolean => host.layout().node(host.id) !== undefined;
  while (!isMember() && host.state === "running") {
    host.receive(host.id, layoutTold(layout));
    await new Promise<void>((resolve) => {
      const finish = (): void => {
        clearTimeout(timer);
        stopListening();
        resolve();
      };
      // Without room for it on the disk it is told again.
      const timer = setTimeout(finish, FOLLOW_AGAIN_MS);
      const stopListening = host.onFact(({ kind }) => {
        if (kind === "layout-adopted") finish();
      });
    });
  }
}

function linked(host: Host, transport: TcpTransport, timeoutMs: number): Promise<boolean> {
  return new Promise((resolve) => {
    const finish = (): void => {
      clearTimeout(timer);
      stopListening();
      resolve(transport.isLinked);
    };
    const timer = setTimeout(finish, timeoutMs);
    const stopListening = host.onFact(({ kind }) => {
      if (kind === "peer-linked" && transport.isLinked) finish();
    });
    if (transport.isLinked) finish();
  });
}

/**
 * A value above our own bound but below the usual one still arrives, and is refused by name; the
 * frame that would not even be read ends the connection, with everything that was open on it.
 */
function askBytesMaxOf({ config }: CheckedSettings): number {
  return Math.max(config.valueBytesMax, DEFAULT_CONFIG.valueBytesMax) + FRAME_OVERHEAD_BYTES;
}
