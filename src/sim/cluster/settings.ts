/**
 * The settings of a simulation. The defaults describe a cluster without faults, which suits a test
 * of one scenario. `runner/swarm.ts` draws settings with faults for random runs.
 */
import { assert } from "../../core/base/assert.ts";
import {
  type LayoutConfig,
  DEFAULT_LAYOUT_CONFIG,
} from "../../core/cluster/rebalance/layout-config.ts";
import { LEASE_BLOCK } from "../../core/model/causality/epoch-lease.ts";
import type { BucketSettings } from "../../core/model/buckets/catalogue.ts";
import { withBucketPlaced } from "../../core/model/ring/changes/bucket-move.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeId } from "../../core/model/node-id.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
import { PARTITION_COUNT_MIN } from "../../core/model/ring/slot.ts";
import { createStrategy } from "../../core/model/ring/placement/create-strategy.ts";
import { type StrategyName } from "../../core/model/ring/placement/strategies.ts";
import { type NodeConfig, DEFAULT_CONFIG, findConfigProblem } from "../../core/protocol/config.ts";
import type { CollectionsConfig } from "../../core/replica/collections/config.ts";
import {
  type TombstoneGcConfig,
  DEFAULT_TOMBSTONE_GC_CONFIG,
} from "../../core/repair/tombstone-gc/config.ts";
import type { LogEngineSizes } from "../../core/storage/log-engine/options.ts";
import { type DiskOptions, FAST_DISK } from "../storage/simulated-engine.ts";
import type { StorageKind } from "../storage/simulated-storage.ts";
import { type SimulatedConnectionOptions, DEFAULT_CONNECTIONS } from "./connections.ts";
import { type NetworkOptions, RELIABLE_NETWORK } from "./network.ts";

/**
 * The buckets that simulated clients use.
 *
 * - `default` is not declared, so it is a Dynamo bucket with the rule `newest` and sloppy quorums.
 * - `strict` is the same with strict quorums.
 * - `siblings` is a Dynamo bucket with the rule `siblings` and sloppy quorums.
 * - `linearizable` is not declared, so it is linearizable.
 */
export type SimulatedBucket = "default" | "strict" | "siblings" | "linearizable";

const CLIENT_BUCKETS: Readonly<Record<string, BucketSettings>> = {
  strict: { kind: "dynamo", quorums: "strict" },
  siblings: { kind: "dynamo", conflicts: "siblings" },
};

/** The limits, in both directions, from which each node draws its clock offset and drift. */
export interface ClockSkewOptions {
  readonly offsetMsMax: number;
  readonly driftPpmMax: number;
}

/** The complete settings of a simulation, with defaults applied. */
export interface SimulationSettings {
  /** The seed of all randomness in the run. */
  readonly seed: number;
  /** The number of nodes. They are named n1, n2, n3 and so on. */
  readonly nodes: number;
  /** The number of initial members. The remaining nodes can join later. */
  readonly members: number;
  /** The nodes that may join again. For n2, a further node n2~2 stands for the new member. */
  readonly returning: readonly string[];
  /** The regions of n1, n2, n3 and so on. Empty in a cluster without regions. */
  readonly regions: readonly string[];
  /** The number of replicas per partition and region. */
  readonly replicas: number;
  /** The number of partitions. */
  readonly partitions: number;
  /** The strategy that assigns partitions to nodes. */
  readonly placement: StrategyName;
  /** The settings of the buckets that are declared from the start, by name. */
  readonly buckets: Readonly<Record<string, BucketSettings>>;
  /**
   * Whether the buckets `strict` and `siblings` are declared too. `buckets` adds to their settings.
   */
  readonly declaresClientBuckets: boolean;
  /** The replication settings of every node. */
  readonly config: NodeConfig;
  /** The settings of tombstone GC. */
  readonly tombstoneGc: TombstoneGcConfig;
  /** Overrides the sizes of large collections. */
  readonly collections: Partial<CollectionsConfig>;
  /** The settings for layout changes. */
  readonly rebalance: LayoutConfig;
  /** The latency and fault rates of the network. */
  readonly network: NetworkOptions;
  /** The time that a message takes in addition if it goes to another region. */
  readonly regionDelayMs: number;
  /** The timing of connections between nodes. */
  readonly connections: SimulatedConnectionOptions;
  /** The storage of the nodes: an in-memory model, or the log engine on simulated disks. */
  readonly storage: StorageKind;
  /** The latency of the disks. */
  readonly disk: DiskOptions;
  /** The segment, reserve and buffer sizes of the log engine. */
  readonly log: LogEngineSizes;
  /** The limits of wall clock skew. */
  readonly wall: ClockSkewOptions;
  /**
   * The number of actor epochs that a node reserves on disk at a time (its lease). A small number
   * makes the lease a bottleneck.
   */
  readonly leaseBlock: number;
  /** Whether messages pass through the wire codec. */
  readonly wire: boolean;
  /**
   * The longest turn of a node's event loop. The requests, disk completions and loads of a turn are
   * one input. With 0, each is an input of its own.
   */
  readonly turnMsMax: number;
  /** Whether an exception in a node is rethrown or recorded in `Simulation.exceptions`. */
  readonly onBug: "throw" | "keep";
}

/** The options of a `Simulation`. Only `seed` is required; the default is five healthy nodes. */
export interface SimulationOptions extends Partial<
  Omit<
    SimulationSettings,
    "config" | "tombstoneGc" | "rebalance" | "network" | "connections" | "disk" | "log" | "wall"
  >
> {
  /** The seed of all randomness in the run. */
  readonly seed: number;
  /** Overrides the replication settings of every node. Unknown keys and invalid values throw. */
  readonly config?: Partial<NodeConfig>;
  /** Overrides the settings of tombstone GC. */
  readonly tombstoneGc?: Partial<TombstoneGcConfig>;
  /** Overrides the settings for layout changes. */
  readonly rebalance?: Partial<LayoutConfig>;
  /** Overrides the latency and fault rates of the network. */
  readonly network?: Partial<NetworkOptions>;
  /** Overrides the timing of connections between nodes. */
  readonly connections?: Partial<SimulatedConnectionOptions>;
  /** Overrides the latency of the disks. */
  readonly disk?: Partial<DiskOptions>;
  /** Overrides the sizes that the log engine uses. */
  readonly log?: Partial<LogEngineSizes>;
  /** Sets the limits of wall clock skew. Clocks are exact by default. */
  readonly wall?: Partial<ClockSkewOptions>;
}

/** Small enough that a run of a few seconds crosses every size boundary. */
const TINY_LOG: LogEngineSizes = {
  segmentBytes: 4096,
  reserveBytes: 8192,
  reserveBytesMin: 8192,
  tailCacheBytes: 2048,
  chunkBytes: 512,
  savedIndexKeysMin: 100,
};

export function resolveSettings(options: SimulationOptions): SimulationSettings {
  const config = { ...DEFAULT_CONFIG, ...options.config };
  const problem = findConfigProblem(config);
  assert(problem === undefined, "invalid config: {}", problem);
  const nodes = options.nodes ?? 5;
  assert(nodes >= 1 && nodes <= 100, "a simulation has 1 to 100 nodes, got {}", nodes);
  return {
    seed: options.seed,
    nodes,
    members: options.members ?? nodes,
    returning: options.returning ?? [],
    regions: options.regions ?? [],
    replicas: options.replicas ?? 3,
    partitions: options.partitions ?? PARTITION_COUNT_MIN,
    placement: options.placement ?? "balanced",
    buckets: options.buckets ?? {},
    declaresClientBuckets: options.declaresClientBuckets ?? true,
    config,
    tombstoneGc: { ...DEFAULT_TOMBSTONE_GC_CONFIG, ...options.tombstoneGc },
    collections: options.collections ?? {},
    rebalance: { ...DEFAULT_LAYOUT_CONFIG, ...options.rebalance },
    network: { ...RELIABLE_NETWORK, ...options.network },
    regionDelayMs: options.regionDelayMs ?? 0,
    connections: { ...DEFAULT_CONNECTIONS, ...options.connections },
    storage: options.storage ?? "model",
    disk: { ...FAST_DISK, ...options.disk },
    log: { ...TINY_LOG, ...options.log },
    wall: { offsetMsMax: 0, driftPpmMax: 0, ...options.wall },
    leaseBlock: options.leaseBlock ?? LEASE_BLOCK,
    wire: options.wire ?? false,
    turnMsMax: options.turnMsMax ?? 0,
    onBug: options.onBug ?? "throw",
  };
}

export function nodeNames(count: number): readonly NodeId[] {
  return Array.from({ length: count }, (_, index) => nodeId(`n${index + 1}`));
}

/** Plans a layout for these members, either the first one or the successor of `previous`. */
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
    nodes: names.map((id) => {
      const region = settings.regions[Number(id.slice(1)) - 1];
      return { id, address: `${id}:1`, weight: 1, zone: "", region };
    }),
    previous,
  });
  assert(!("problem" in layout), "problem" in layout ? layout.problem : "");
  const buckets = { ...settings.buckets };
  if (settings.declaresClientBuckets && previous === undefined) {
    for (const [name, declared] of Object.entries(CLIENT_BUCKETS)) {
      buckets[name] = { ...declared, ...buckets[name] };
    }
  }
  const { catalogue } = Object.entries(buckets).reduce((before, [bucket, change]) => {
    const next = withBucketPlaced(before, bucket, change);
    assert(!("problem" in next), "problem" in next ? next.problem : "");
    return next;
  }, layout);
  return new Layout({ ...layout.data, catalogue });
}
