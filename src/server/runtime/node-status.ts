/** Builds the status document of a node, which `core/node/reports/status.ts` defines. */
import { formatActorId } from "../../core/model/causality/actor.ts";
import type { DataSize } from "../../core/model/ring/changes/plan-report.ts";
import { isReserved } from "../../core/model/buckets/catalogue.ts";
import { bucketOf } from "../../core/model/keys/key.ts";
import { allGrouped } from "../../core/model/ring/groups.ts";
import type { RepairCommand } from "../../core/repair/anti-entropy/admin.ts";
import { FORMAT_MAX } from "../../core/wire/format-version.ts";
import type { Shortage } from "../../core/node/condition.ts";
import type { NodeStorage } from "../disk/node-storage.ts";
import { engineKindOf } from "../disk/resolved-storage.ts";
import type { Host } from "./host.ts";
import type {
  NodeStatus,
  PeerStatus,
  StorageStatus,
  WorkReport,
} from "../../core/node/reports/status.ts";
import { VERSION } from "../version.ts";
import { readCounters } from "./read-counters.ts";

/** The fields that the caller supplies because the host does not know them. */
type StatusExtras = Pick<
  NodeStatus,
  "restoreCheck" | "lastTransfer" | "certificateExpiresAt" | "listeners" | "clients"
>;

const REPAIR_STATUS_COMMAND: RepairCommand = { kind: "status", partition: undefined, from: 0 };

const DAMAGED_KEYS_MAX = 3;
const KEY_LENGTH_MAX = 256;

export function buildNodeStatus(
  host: Host,
  address: string,
  peers: readonly PeerStatus[],
  storage: NodeStorage | undefined,
  {
    restoreCheck = null,
    lastTransfer = null,
    certificateExpiresAt = null,
    listeners = {},
    clients = 0,
  }: Partial<StatusExtras> = {},
): NodeStatus {
  const layout = host.layout();
  const { pairs, verified, oldestMs } = host.repair(REPAIR_STATUS_COMMAND);
  const refill = host.subsystems.layouts.refillReport();
  const condition = host.condition();
  return {
    id: host.id,
    address,
    clusterId: layout.clusterId,
    version: VERSION,
    formatVersion: host.formatVersion,
    formatMax: FORMAT_MAX,
    clockOffsetMs: Math.round(host.subsystems.wall.offsetMs) || 0,
    pid: process.pid,
    actor: formatActorId(host.actor),
    state: condition.state,
    restoreCheck,
    notReady: [...condition.waitsFor, ...host.health.storageReasons()],
    condition,
    damagedKeys: (host.input((node) => node.subsystems.damagedRows()) ?? [])
      .slice(0, DAMAGED_KEYS_MAX)
      .map(({ key }) => key.slice(0, KEY_LENGTH_MAX)),
    refill,
    generation: host.generation,
    layoutEpoch: layout.epoch,
    peers,
    ...readCounters(host),
    requests: host.requests.status(),
    memory: host.memory.status(),
    regionLag: host.node.regionLag(performance.now()),
    repair: { pairs, verified, oldestVerifiedMs: oldestMs ?? null },
    load: host.subsystems.load.report(performance.now()),
    tombstones: host.node.tombstones(),
    buckets: host.subsystems.sizeLimits.report(),
    grouped: groupedSizes(host),
    journals: host.input((node, now) => node.journalReport(now)) ?? [],
    lastTransfer,
    certificateExpiresAt,
    listeners,
    clients,
    log: storage?.activity ?? null,
    uptimeMs: Math.round(performance.now() - host.startedAt),
    storage: storage === undefined ? null : storageStatus(storage, condition.full),
  };
}

export function reportSizes(
  host: Host,
): Pick<WorkReport, "sizes" | "incomingBytesPerSecond" | "bucketMoves"> {
  const layout = host.layout();
  const held = [...layout.epochs.keys()].filter((each) => layout.isHolder(host.id, each));
  const sizes = held.flatMap((partition) => {
    const { keys, bytes } = sizeOf(host, [partition]);
    return keys === 0 ? [] : [[partition, keys, bytes] as const];
  });
  const bucketMoves = [...layout.catalogue.moves.keys()].map((bucket) => {
    const from = allGrouped(layout).find((each) => each.bucket === bucket)?.partition;
    const old = held.filter((each) => each === (from ?? each));
    return {
      bucket,
      ...sizeOf(host, old, bucket),
      share: host.subsystems.layouts.mover.shareOf(bucket),
    };
  });
  const incomingBytesPerSecond = host.subsystems.streams.storedBytes.perSecond(performance.now());
  return { sizes, incomingBytesPerSecond, bucketMoves };
}

/** Adds up the totals that the engine keeps, so it reads no rows. */
function sizeOf(host: Host, partitions: readonly number[], bucket?: string): DataSize {
  const size = { keys: 0, bytes: 0 };
  for (const partition of partitions) {
    for (const [name, { keys, bytes }] of host.rows?.keyspaces(partition) ?? []) {
      if (bucket === undefined ? isReserved(name) : bucketOf(name) !== bucket) continue;
      size.keys += keys;
      size.bytes += bytes;
    }
  }
  return size;
}

function groupedSizes(host: Host): NodeStatus["grouped"] {
  return allGrouped(host.layout()).flatMap(({ bucket, partition }) => {
    const { bytes } = sizeOf(host, [partition], bucket);
    return bytes === 0 ? [] : [{ bucket, bytes }];
  });
}

function storageStatus(storage: NodeStorage, full: Shortage | null): StorageStatus {
  const { settings, reason, identity, findings, lastScrub: scrub = null, quarantined } = storage;
  const { dir, sync } = settings;
  const engine = engineKindOf(settings.engine);
  const space = storage.measureSpace() ?? null;
  // What is free on a full disk is the engine's reserve.
  const disk = space !== null && full === "disk" ? { ...space, freeBytes: 0 } : space;
  const id = Buffer.from(identity.rows!.store).toString("hex");
  return { dir, id, engine, sync, disk, boot: reason, findings, scrub, quarantined };
}
