/**
 * What a simulation is made of. Everything has a default; the defaults are a quiet cluster without
 * faults, as a test of one situation wants it. `swarm.ts` draws the settings of a run that wants
 * trouble.
 */
import { assert } from "../../core/base/assert.ts";
import {
  type LayoutConfig,
  DEFAULT_LAYOUT_CONFIG,
} from "../../core/cluster/rebalance/layout-config.ts";
import {
  type RegisterGcConfig,
  DEFAULT_REGISTER_GC_CONFIG,
} from "../../core/consensus/cas/register-gc.ts";
import { LEASE_BLOCK } from "../../core/model/causality/epoch-lease.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeId } from "../../core/model/ring/node-id.ts";
import { planLayout } from "../../core/model/ring/placement.ts";
import { PARTITION_COUNT_MIN } from "../../core/model/ring/slot.ts";
import { createStrategy, type StrategyName } from "../../core/model/ring/strategies.ts";
import { type NodeConfig, DEFAULT_CONFIG } from "../../core/protocol/config.ts";
import {
  type TombstoneGcConfig,
  DEFAULT_TOMBSTONE_GC_CONFIG,
} from "../../core/replication/tombstone-gc/config.ts";
import type { LogSizes } from "../../core/storage/log/log-options.ts";
import { type DiskOptions, FAST_DISK } from "../storage/simulated-engine.ts";
import type { StorageKind } from "../storage/simulated-storage.ts";
import { type SimulatedConnectionOptions, DEFAULT_CONNECTIONS } from "./connections.ts";
import { type NetworkOptions, RELIABLE_NETWORK } from "./network.ts";

/** Each node draws its offset and its drift from these, in both directions. */
export interface ClockSkewOptions {
  readonly offsetMsMax: number;
  readonly driftPpmMax: number;
}

export interface SimulationSettings {
  readonly seed: number;
  /** How many; they are called n1, n2, n3 … */
  readonly nodes: number;
  /** Of those, how many are members at first: the others are there to join. */
  readonly members: number;
  /** Owners of each partition. */
  readonly replicas: number;
  readonly partitions: number;
  readonly placement: StrategyName;
  readonly config: NodeConfig;
  readonly tombstoneGc: TombstoneGcConfig;
  readonly registerGc: RegisterGcConfig;
  readonly rebalance: LayoutConfig;
  readonly network: NetworkOptions;
  readonly connections: SimulatedConnectionOptions;
  /** What the nodes keep their data in: a model, or the log engine over simulated disks. */
  readonly storage: StorageKind;
  readonly disk: DiskOptions;
  /** How a log uses its disk. */
  readonly log: LogSizes;
  readonly wall: ClockSkewOptions;
  /** Epochs leased at a time; few make the lease a bottleneck. */
  readonly leaseBlock: number;
  /** Messages pass through the wire codec. */
  readonly wire: boolean;
  /** What an exception inside a node does: stop the test, or be kept in `bugs`. */
  readonly onBug: "throw" | "keep";
}

export interface SimulationOptions extends Partial<
  Omit<
    SimulationSettings,
    | "config"
    | "tombstoneGc"
    | "registerGc"
    | "rebalance"
    | "network"
    | "connections"
    | "disk"
    | "log"
    | "wall"
  >
> {
  readonly seed: number;
  readonly config?: Partial<NodeConfig>;
  readonly tombstoneGc?: Partial<TombstoneGcConfig>;
  readonly registerGc?: Partial<RegisterGcConfig>;
  readonly rebalance?: Partial<LayoutConfig>;
  readonly network?: Partial<NetworkOptions>;
  readonly connections?: Partial<SimulatedConnectionOptions>;
  readonly disk?: Partial<DiskOptions>;
  readonly log?: Partial<LogSizes>;
  readonly wall?: Partial<ClockSkewOptions>;
}

/** So small that a run of seconds meets every border there is. */
const TINY_LOG: LogSizes = {
  segmentBytes: 4096,
  reserveBytes: 8192,
  tailCacheBytes: 2048,
  chunkBytes: 512,
};

export function resolveSettings(options: SimulationOptions): SimulationSettings {
  const config = { ...DEFAULT_CONFIG, ...options.config };
  const nodes = options.nodes ?? 5;
  assert(nodes >= 1 && nodes <= 100, "a simulation has 1 to 100 nodes, got {}", nodes);
  return {
    seed: options.seed,
    nodes,
    members: options.members ?? nodes,
    replicas: options.replicas ?? 3,
    partitions: options.partitions ?? PARTITION_COUNT_MIN,
    placement: options.placement ?? "balanced",
    config,
    tombstoneGc: { ...DEFAULT_TOMBSTONE_GC_CONFIG, ...options.tombstoneGc },
    registerGc: { ...DEFAULT_REGISTER_GC_CONFIG, ...options.registerGc },
    rebalance: { ...DEFAULT_LAYOUT_CONFIG, ...options.rebalance },
    network: { ...RELIABLE_NETWORK, ...options.network },
    connections: { ...DEFAULT_CONNECTIONS, ...options.connections },
    storage: options.storage ?? "model",
    disk: { ...FAST_DISK, ...options.disk },
    log: { ...TINY_LOG, ...options.log },
    wall: { offsetMsMax: 0, driftPpmMax: 0, ...options.wall },
    leaseBlock: options.leaseBlock ?? LEASE_BLOCK,
    wire: options.wire ?? false,
    onBug: options.onBug ?? "throw",
  };
}

export function nodeNames(count: number): readonly NodeId[] {
  return Array.from({ length: count }, (_, index) => nodeId(`n${index + 1}`));
}

/** The layout of these members, as the first or as what follows `previous`. */
export function clusterLayout(
  settings: SimulationSettings,
  names: readonly NodeId[],
  previous?: Layout,
): Layout {
  const { placement, partitions, replicas } = settings;
  const layout = planLayout(createStrategy(placement), {
    epoch: (previous?.epoch ?? 0) + 1,
    clusterId: "simulated",
    replicas,
    partitionCount: partitions,
    nodes: names.map((id) => ({ id, address: `${id}:1`, weight: 1, zone: "" })),
    previous,
  });
  assert(!("problem" in layout), "problem" in layout ? layout.problem : "");
  return layout;
}
