/** Builds the status document of a node, which `core/node/status.ts` defines. */
import { bucketOf } from "../../core/model/ring/key.ts";
import { allUnsharded } from "../../core/model/ring/unsharded.ts";
import type { RepairCommand } from "../../core/replication/anti-entropy/admin.ts";
import { FORMAT_MAX } from "../../core/wire/format-version.ts";
import { measureDiskSpace } from "../disk/disk-space.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import { engineKindOf } from "../disk/storage-settings.ts";
import type { Host } from "./host.ts";
import type { NodeStatus, PeerStatus, StorageStatus } from "../../core/node/status.ts";
import { VERSION } from "../version.ts";

/** The fields that the caller supplies because the host does not know them. */
type StatusExtras = Pick<
  NodeStatus,
  | "restoreCheck"
  | "notReady"
  | "isWaitingToStop"
  | "quorum"
  | "lastTransfer"
  | "certificateExpiresAt"
  | "listeners"
  | "clients"
>;

const REPAIR_STATUS_COMMAND: RepairCommand = { kind: "status", partition: undefined, from: 0 };

export function buildNodeStatus(
  host: Host,
  address: string,
  peers: readonly PeerStatus[],
  storage: NodeStorage | undefined,
  {
    restoreCheck = null,
    notReady = [],
    isWaitingToStop = false,
    quorum = 1,
    lastTransfer = null,
    certificateExpiresAt = null,
    listeners = {},
    clients = 0,
  }: Partial<StatusExtras> = {},
): NodeStatus {
  const layout = host.layout();
  const { keys, bytes } = host.stats();
  const { pairs, verified, oldestMs } = host.repair(REPAIR_STATUS_COMMAND);
  const refill = host.refillReport();
  const { targets } = host.hints({ kind: "list" });
  const blocked = targets.filter(
    ({ state, downMs }) => state === "backing-off" || downMs !== undefined,
  );
  const { user, system } = process.cpuUsage();
  return {
    id: host.id,
    address,
    clusterId: layout.clusterId,
    version: VERSION,
    formatVersion: host.formatVersion,
    formatMax: FORMAT_MAX,
    pid: process.pid,
    state: restoreCheck === null ? host.state : "waiting",
    restoreCheck,
    notReady,
    isWaitingToStop,
    refill,
    refillingPartitions: refill.remaining === 0 ? [] : refillingPartitions(host),
    hasVote: host.hasVote,
    quorum,
    generation: host.generation,
    layoutEpoch: layout.epoch,
    peers,
    keys,
    bytes,
    openRequests: host.openRequests,
    requests: host.requests.status(),
    cpuMs: Math.round((user + system) / 1_000),
    residentBytes: process.memoryUsage.rss(),
    memory: host.memory.status(),
    hints: targets.reduce((sum, target) => sum + target.keys, 0),
    blockedHints: blocked.reduce((sum, target) => sum + target.keys, 0),
    regionLag: host.regionLag(),
    repair: { pairs, verified, oldestVerifiedMs: oldestMs ?? null },
    load: host.load(),
    tombstones: host.tombstones(),
    buckets: host.bucketUsage(),
    unsharded: unshardedSizes(host),
    isRecoveringLogs: host.logs.recovery.isRecovering,
    lastTransfer,
    certificateExpiresAt,
    listeners,
    clients,
    log: storage?.activity ?? null,
    uptimeMs: Math.round(performance.now() - host.startedAt),
    storage: storage === undefined ? null : storageStatus(storage),
  };
}

function unshardedSizes(host: Host): NodeStatus["unsharded"] {
  return allUnsharded(host.layout()).flatMap(({ bucket, partition }) => {
    let bytes = 0;
    for (const [name, totals] of host.rows?.keyspaces(partition) ?? []) {
      if (bucketOf(name) === bucket) bytes += totals.bytes;
    }
    return bytes === 0 ? [] : [{ bucket, bytes }];
  });
}

function refillingPartitions(host: Host): readonly number[] {
  const all = Array.from({ length: host.layout().partitionCount }, (_, partition) => partition);
  return all.filter((partition) => host.isRefilling(partition));
}

function storageStatus(storage: NodeStorage): StorageStatus {
  const { settings, reason, findings, lastScrub, quarantined } = storage;
  const { dir, sync } = settings;
  const engine = engineKindOf(settings.engine);
  const disk = measureDiskSpace(dir) ?? null;
  return { dir, engine, sync, disk, boot: reason, findings, scrub: lastScrub ?? null, quarantined };
}
