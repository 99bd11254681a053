/**
 * The settings of one node: their schema, the rules that involve several of them, and the initial
 * layout that follows from them.
 *
 * All nodes of a new cluster are given the same members, and each computes the layout of epoch 1
 * from them deterministically. The handshake compares layout fingerprints, so nodes with different
 * settings reject each other.
 */
import * as v from "valibot";
import type { OverlayConfig } from "../../core/kademlia/overlay-config.ts";
import { type Layout, LAYOUT_NODES_MAX, REPLICAS_MAX } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { NodeSpec } from "../../core/model/ring/node-layout.ts";
import {
  checkRegions,
  checkRegionSizes,
  ownerCount,
  type RegionReplicas,
  type Replication,
} from "../../core/model/ring/regions.ts";
import { planLayout } from "../../core/model/ring/placement/placement.ts";
import {
  PARTITION_COUNT_DEFAULT,
  PARTITION_COUNT_MAX,
  PARTITION_COUNT_MIN,
} from "../../core/model/ring/slot.ts";
import { createStrategy } from "../../core/model/ring/placement/create-strategy.ts";
import {
  STRATEGIES,
  type StrategyName,
  TOKENS_PER_NODE_DEFAULT,
} from "../../core/model/ring/placement/strategies.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import { levelCount } from "../../core/model/buckets/level.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import type { StorageSettings } from "../disk/resolved-storage.ts";
import {
  advertisedAddress,
  MEMBER,
  type MemberSettings,
  NODE_ID,
  validateAddress,
  validateMembers,
  WEIGHT,
  formatMember,
  REGION,
  ZONE,
} from "./member-settings.ts";
import {
  REPLICATION_ENTRIES,
  type ReplicationOptions,
  toNodeConfig,
} from "./replication-settings.ts";
import { OVERLAY, type OverlaySettings, toOverlayConfig } from "./overlay-settings.ts";
import { formatSeed, parseSeed, PORT_DEFAULT, type Seed } from "./seed.ts";
import { checkLimits, LIMITS, type ServerLimits } from "./server-limits.ts";
import { RELOADABLE, required, section, setting, validate, type ValuesOf } from "./setting.ts";
import { SettingsError } from "./settings-error.ts";
import {
  resolveStorage,
  STORAGE,
  type StorageOptions,
  withoutCustomEngine,
} from "./storage-settings.ts";
import { TLS, type TlsSettings } from "./tls-settings.ts";
import {
  ADDRESS,
  BOOLEAN,
  checkedText,
  integer,
  listOf,
  oneOf,
  powerOfTwo,
  problemOf,
  size,
  text,
} from "./value-schemas.ts";
import { requirePeerAuthentication } from "./access-settings.ts";
import { defaultMaxMemory, MAX_MEMORY_MIN } from "./max-memory.ts";

/** The settings that differ from node to node, or that describe how a node finds its cluster. */
export type LocalSettings = ValuesOf<typeof LOCAL>;
/** The settings outside the sections that all nodes of a cluster can share. */
export type SharedSettings = ValuesOf<typeof SHARED>;

/**
 * The settings of a cluster node. docs/reference/configuration.md and `gramme config explain` list
 * the allowed values.
 *
 * @example
 * ```ts
 * const node: NodeSettings = {
 *   id: "n0",
 *   listen: "127.0.0.1:7400",
 *   peers: [{ id: "n1", address: "127.0.0.1:7401" }],
 *   dataDir: "data/n0",
 *   request: { timeoutMs: 500 },
 * };
 * ```
 */
export interface NodeSettings
  extends Partial<LocalSettings>, Partial<SharedSettings>, ReplicationOptions {
  /** Name of this node, unique in its cluster. Required. */
  readonly id: string;
  /** Address to listen on for other nodes and native clients, as `host:port`. Required. */
  readonly listen: string;
  /** Directory in which the node stores its data. Default: in memory only. */
  readonly dataDir?: string;
  /** Enables TLS for peers and native clients. Default: plain TCP. */
  readonly tls?: TlsSettings;
  /**
   * Authenticates nodes to each other and protects contexts from forgery. It must be random, have
   * at least 32 characters and be the same on all nodes. Default: none, in which case the cluster
   * id is enough to forge a context and, without TLS, to connect as a node.
   */
  readonly secret?: string;
  /**
   * Path of a token file written by `gramme tokens`. Clients must then present a token on every
   * port. A node with peers also needs `secret` or `tls`. Default: no authentication.
   */
  readonly tokens?: string;
  /** Limits on connections to peers and clients. Default: see `ServerLimits`. */
  readonly limits?: Partial<ServerLimits>;
  /**
   * Storage engine and sync policy. Requires `dataDir`. Default: the `log` engine, which syncs
   * every write before acknowledging it.
   */
  readonly storage?: StorageOptions;
  /** Kademlia parameters. Requires `kademlia`. Default: see `OverlaySettings`. */
  readonly overlay?: Partial<OverlaySettings>;
}

/** The validated settings with all defaults filled in. Only a port of 0 remains to be resolved. */
export interface ResolvedSettings {
  readonly id: NodeId;
  readonly listen: Address;
  readonly advertise: Address;
  readonly members: readonly NodeSpec[];
  /** The number of processes of this node. See `divideSettings`. */
  readonly processes: number;
  readonly seeds: readonly string[];
  /** The seeds to poll for a layout. Empty if `members` defines the initial layout. */
  readonly join: readonly string[];
  readonly autoJoin: boolean;
  readonly skipMembershipCheck: boolean;
  /** The nodes that bootstrap the cluster. Empty unless `bootstrapExpect` is set. */
  readonly initialMembers: readonly NodeId[];
  readonly clusterId: string;
  readonly secret: string | undefined;
  readonly tokens: string | undefined;
  readonly replicas: number;
  readonly regionReplicas: RegionReplicas;
  readonly partitions: number;
  readonly placement: StrategyName;
  readonly virtualNodes: number;
  readonly config: NodeConfig;
  readonly maxMemory: number;
  readonly limits: ServerLimits;
  readonly storage: StorageSettings | undefined;
  /** The only setting of the storage section that also applies without a data directory. */
  readonly trustRestoredData: boolean;
  readonly tls: TlsSettings | undefined;
  /** Undefined without the setting `kademlia`. */
  readonly overlay: OverlayConfig | undefined;
}

export const CLUSTER_ID_DEFAULT = "gramme";
/** The default ID of a node that starts a cluster by itself. */
export const SINGLE_NODE_ID = "n0";
export const SEEDS_MAX = 64;
/** A joining node takes these from the cluster. */
export const CLUSTER_DEFINED_FIELDS: readonly (keyof NodeSettings)[] = [
  "peers",
  "replicas",
  "regionReplicas",
  "partitions",
  "placement",
  "virtualNodes",
];

const REPLICAS_DEFAULT = 3;
const SEEDS = listOf(
  checkedText("host, host:port or srv:NAME", (input) => problemOf(parseSeed(input))),
  "db1, db2:7400, srv:_gramme._tcp.example.com",
  SEEDS_MAX,
);

export const LOCAL_ENTRIES = {
  id: required(NODE_ID, "Name of this node, unique in its cluster", {
    flag: "--id <name>",
    help: "Node",
    defaultText: "n0 for a single node, HOST-PORT with kademlia, otherwise required",
    howToChange: "not possible; another name is another node",
  }),
  listen: setting(
    ADDRESS,
    `127.0.0.1:${PORT_DEFAULT}`,
    "Address to listen on for other nodes and native clients",
    { flag: "--listen <host:port>", help: "Node" },
  ),
  advertise: setting(
    ADDRESS,
    undefined,
    "Address that other nodes and clients use to reach this node",
    {
      flag: "--advertise <host:port>",
      help: "Node",
      defaultText: "its address in peers, or the listen address",
    },
  ),
  peers: setting(
    listOf(MEMBER, "n1, n2=db2:7400, n3=db3:7400@rack-a*2"),
    undefined,
    "Initial members of a new cluster; a member without an address is discovered through the seeds",
    {
      flag: "--peers <id=host:port,...>",
      help: "Membership",
      defaultText: "a single-node cluster",
      isClusterWide: true,
      howToChange: "`gramme layout apply --add` or `--remove`",
    },
  ),
  seeds: setting(
    SEEDS,
    undefined,
    "Hosts or DNS SRV records (srv:NAME) used to discover the addresses of members",
    { flag: "--seeds <host:port,...>", help: "Membership" },
  ),
  kademlia: setting(
    BOOLEAN,
    false,
    "Let nodes join by Kademlia lookups from their seeds, and own the keys closest to them",
    { flag: "--kademlia", help: "Membership", isClusterWide: true },
  ),
  join: setting(SEEDS, undefined, "Members of an existing cluster to join", {
    flag: "--join <host:port,...>",
    help: "Membership",
  }),
  autoJoin: setting(
    BOOLEAN,
    false,
    "When joining, add this node to the layout without waiting for an operator",
    { flag: "--auto-join", helpAll: "Membership" },
  ),
  skipMembershipCheck: setting(
    BOOLEAN,
    false,
    "Start without confirming with the layout voters that this node is still a member",
    { flag: "--skip-membership-check", helpAll: "Membership", isFlagOnly: true },
  ),
  bootstrapExpect: setting(
    integer(1, LAYOUT_NODES_MAX),
    undefined,
    "Number of nodes that form a new cluster through the seeds; their ids are numbered from 0",
    {
      flag: "--bootstrap-expect <count>",
      helpAll: "Membership",
      isClusterWide: true,
      howToChange: "not needed; it applies only to the bootstrap",
    },
  ),
  dataDir: setting(
    text("a path like /var/lib/gramme"),
    undefined,
    "Directory in which the node stores its data",
    { flag: "--data-dir <path>", help: "Storage", defaultText: ".gramme/node-ID" },
  ),
  zone: setting(
    ZONE,
    undefined,
    "Failure domain of this node, such as a rack or an availability zone",
    { flag: "--zone <name>", helpAll: "Node", howToChange: "`gramme layout apply --zone`" },
  ),
  region: setting(
    REGION,
    undefined,
    "Region of this node, such as a data center; each region has its own replicas of every key",
    {
      flag: "--region <name>",
      helpAll: "Node",
      howToChange: "replace the node; `gramme layout apply --region` names the first region",
    },
  ),
  weight: setting(
    WEIGHT,
    1,
    "Capacity of this node relative to the others; twice the weight gets twice the partitions",
    { flag: "--weight <number>", helpAll: "Node", howToChange: "`gramme layout apply --weight`" },
  ),
  allowInsecure: setting(
    BOOLEAN,
    false,
    "Listen on a non-loopback address without TLS; any host that can connect gets full access",
    { flag: "--allow-insecure", help: "Security" },
  ),
  tls: v.optional(TLS),
};

const SHARED_TOP_ENTRIES = {
  clusterId: setting(
    text("a name of 1 to 64 characters of A-Z a-z 0-9 . _ -", /^[A-Za-z0-9._-]{1,64}$/),
    CLUSTER_ID_DEFAULT,
    "Name of the cluster",
    {
      flag: "--cluster <name>",
      help: "Cluster-wide settings",
      isClusterWide: true,
      howToChange: "not possible; stored data belongs to the old name",
    },
  ),
  replicas: setting(
    integer(1, REPLICAS_MAX),
    undefined,
    "Number of replicas of each key, in each region if there are regions",
    {
      flag: "--replicas <count>",
      help: "Cluster-wide settings",
      defaultText: `${REPLICAS_DEFAULT}, or the number of nodes if there are fewer`,
      isClusterWide: true,
      howToChange: "`gramme layout apply --replicas`",
    },
  ),
  regionReplicas: setting(
    listOf(text("a region and a count, like us=2", /^[^=]+=[0-9]+$/), "eu=5, us=2"),
    undefined,
    "Regions that have their own number of replicas",
    {
      flag: "--region-replicas <region=count,...>",
      helpAll: "Cluster-wide settings",
      isClusterWide: true,
      howToChange: "`gramme layout apply --region-replicas`",
    },
  ),
  partitions: setting(
    powerOfTwo(PARTITION_COUNT_MIN, PARTITION_COUNT_MAX),
    PARTITION_COUNT_DEFAULT,
    "Number of partitions in the ring",
    {
      flag: "--partitions <count>",
      helpAll: "Cluster-wide settings",
      isClusterWide: true,
      howToChange: "not possible",
    },
  ),
  placement: setting(oneOf(STRATEGIES), "balanced", "Strategy that assigns partitions to nodes", {
    flag: "--placement <name>",
    helpAll: "Cluster-wide settings",
    isClusterWide: true,
    howToChange: "`gramme layout apply --placement`",
  }),
  virtualNodes: setting(
    integer(1, 4_096),
    TOKENS_PER_NODE_DEFAULT,
    "Number of tokens per node for the placements ring and xor",
    {
      flag: "--virtual-nodes <count>",
      helpAll: "Cluster-wide settings",
      isClusterWide: true,
      howToChange: "`gramme layout apply --virtual-nodes`",
    },
  ),
  maxMemory: setting(
    size(MAX_MEMORY_MIN, 2 ** 44),
    undefined,
    "Memory budget of the node for rows, indexes, requests and replies",
    {
      ...RELOADABLE,
      flag: "--max-memory <size>",
      help: "Storage",
      defaultText: "half of the cgroup limit or of the physical memory",
    },
  ),
};

export const SHARED_ENTRIES = {
  ...SHARED_TOP_ENTRIES,
  ...REPLICATION_ENTRIES,
  limits: v.optional(LIMITS, {}),
  storage: v.optional(STORAGE, {}),
};

export const LOCAL = section(LOCAL_ENTRIES);
export const SHARED = section(SHARED_TOP_ENTRIES);

const NODE = section({
  ...LOCAL_ENTRIES,
  ...SHARED_ENTRIES,
  overlay: v.optional(OVERLAY, {}),
  // Only the command line has a default address. A program that embeds a node must choose one.
  listen: ADDRESS,
  secret: v.optional(text("a string of at least 32 characters", /^.{32}/s)),
  tokens: v.optional(text("the path of a token file")),
});

/** Throws a SettingsError for the first invalid setting. */
export function resolveSettings(given: NodeSettings, processes = 1): ResolvedSettings {
  const input = withKademlia(given);
  const values = validate(NODE, withoutCustomEngine(input));
  const { peers = [], clusterId, secret, partitions, placement, virtualNodes, limits } = values;
  const id = values.id as NodeId;
  const initialMembers = resolveInitialMembers(input, id);
  const isBootstrap = initialMembers.length > 0;
  const join = normalizeSeeds(isBootstrap ? values.seeds : values.join);
  if (!isBootstrap) checkJoin(input, join);
  const seeds = normalizeSeeds([...(values.seeds ?? []), ...join]);
  const advertise = advertisedAddress({ ...values, peers, seeds });
  const self = { ...ownMember(input, peers, advertise), processes };
  const members = validateMembers(self, peers, seeds);
  // A Kademlia cluster starts with one node, and adds replicas as nodes join.
  const expectedMembers = values.kademlia ? Infinity : initialMembers.length || members.length;
  const replicas = resolveReplicas(values.replicas, expectedMembers);
  const hasChurn = values.kademlia && input.replacement?.afterMs === undefined;
  const config = toNodeConfig(hasChurn ? { ...values, replacement: KADEMLIA_REPLACEMENT } : values);
  const regionReplicas = resolveRegionReplicas(values.regionReplicas);
  if (values.kademlia) {
    if (join.length === 0) checkConsistencyLevels(config, replicas);
  } else if (join.length === 0) {
    checkInitialRegions(members, { replicas, regionReplicas });
    checkConsistencyLevels(config, ownerCount(members, { replicas, regionReplicas }));
  } else if (isBootstrap) {
    checkConsistencyLevels(config, values.region === undefined ? replicas : initialMembers.length);
  }
  checkLimits(limits, config);
  const { tokens, tls } = values;
  const hasPeers = values.kademlia || members.length > 1 || seeds.length > 0 || processes > 1;
  if (hasPeers) requirePeerAuthentication({ tokens, secret, tls });
  if (input.virtualNodes !== undefined && placement === "balanced") {
    const problem = "applies only to the placements ring and xor";
    throw new SettingsError(
      "virtualNodes",
      virtualNodes,
      problem,
      "remove it, or set placement to ring or xor",
    );
  }
  return {
    id,
    listen: validateAddress("listen", values.listen),
    advertise,
    members,
    processes,
    seeds,
    join,
    autoJoin: values.autoJoin === true || isBootstrap,
    skipMembershipCheck: resolveSkipMembershipCheck(input),
    initialMembers,
    clusterId,
    secret,
    tokens,
    replicas,
    regionReplicas,
    partitions,
    placement,
    virtualNodes,
    config,
    maxMemory: values.maxMemory ?? defaultMaxMemory(),
    limits,
    storage: resolveStorage(values.dataDir, values.storage, input.storage),
    trustRestoredData: values.storage.trustRestoredData,
    tls,
    overlay: values.kademlia ? toOverlayConfig(values.overlay) : undefined,
  };
}

const KADEMLIA_REPLACEMENT = { afterMs: 60_000 };

/** Adds the settings that `kademlia` stands for. The first node has no seeds. */
function withKademlia(input: NodeSettings): NodeSettings {
  if (input?.kademlia !== true) {
    const [field] = Object.keys(input?.overlay ?? {});
    if (field === undefined) return input;
    throw new SettingsError(
      `overlay.${field}`,
      undefined,
      "requires kademlia",
      "set kademlia, or remove it",
    );
  }
  const membership = ["peers", "join", "autoJoin", "bootstrapExpect"] as const;
  rejectProvided(input, membership, "cannot be combined with kademlia, which joins through seeds");
  const placement = ["placement", "virtualNodes", "weight", "region", "regionReplicas"] as const;
  rejectProvided(
    input,
    placement,
    "cannot be combined with kademlia, which places keys by distance",
  );
  const { seeds = [] } = input;
  if (seeds.length === 0) return { ...input, placement: "xor", virtualNodes: 1 };
  rejectProvided(
    input,
    CLUSTER_DEFINED_FIELDS,
    "applies only to the first node, which has no seeds",
  );
  return { ...input, join: seeds, autoJoin: true };
}

/** Computes the layout of epoch 1. Every node gets the same result from the same set of members. */
export function initialLayout(settings: ResolvedSettings): Layout {
  const { members, clusterId, replicas, partitions, placement, virtualNodes } = settings;
  const layout = planLayout(createStrategy(placement, virtualNodes), {
    epoch: 1,
    clusterId,
    replicas,
    regionReplicas: settings.regionReplicas,
    partitionCount: partitions,
    nodes: members,
  });
  if (!("problem" in layout)) return layout;
  const names = members.map(({ id }) => id);
  throw new SettingsError(
    "peers",
    names,
    layout.problem,
    "correct the members in peers, or lower replicas",
  );
}

/** The defaults come from this node's entry in `peers`, which the other nodes also use. */
function ownMember(
  input: NodeSettings,
  peers: readonly MemberSettings[],
  advertise: Address,
): MemberSettings {
  const listed = peers.find(({ id }) => id === input.id);
  const { region = listed?.region } = input;
  if (listed !== undefined && region !== listed.region) {
    const remedy = `list it as ${formatMember({ ...listed, region: region! })}`;
    const problem = "peers does not list this node in that region";
    throw new SettingsError("region", region, problem, remedy);
  }
  return {
    ...(region !== undefined && { region }),
    id: input.id,
    address: formatAddress(advertise),
    weight: input.weight ?? listed?.weight ?? 1,
    zone: input.zone ?? listed?.zone ?? "",
  };
}

/** Returns an empty list unless `bootstrapExpect` is set. */
function resolveInitialMembers(input: NodeSettings, id: NodeId): readonly NodeId[] {
  const { bootstrapExpect, seeds = [] } = input;
  if (bootstrapExpect === undefined) return [];
  const conflict = "cannot be combined with bootstrapExpect, which discovers the members";
  rejectProvided(input, ["peers", "join", "autoJoin"], conflict);
  if (seeds.length === 0) {
    const problem = "there are no seeds through which the nodes could discover each other";
    const remedy = "set seeds to addresses that cover all nodes";
    throw new SettingsError("bootstrapExpect", bootstrapExpect, problem, remedy);
  }
  const initialMembers = deriveInitialMembers(id, bootstrapExpect);
  if (initialMembers.length > 0) return initialMembers;
  const problem = "bootstrapExpect derives the initial members from numbers at the end of the ids";
  throw new SettingsError("id", id, problem, "name the nodes like db-0, db-1, db-2, or use peers");
}

function checkJoin(input: NodeSettings, join: readonly string[]): void {
  if (join.length > 0) {
    const conflict = "cannot be combined with join, which takes it from the cluster";
    rejectProvided(input, CLUSTER_DEFINED_FIELDS, conflict);
  } else if (input.autoJoin === true) {
    throw new SettingsError(
      "autoJoin",
      true,
      "requires join",
      "set join to the addresses of existing members",
    );
  }
}

function resolveSkipMembershipCheck(input: NodeSettings): boolean {
  if (input.skipMembershipCheck !== true) return false;
  const canAddItself = input.autoJoin === true || input.bootstrapExpect !== undefined;
  if (canAddItself && input.dataDir !== undefined) return true;
  const problem = "requires a data directory, and autoJoin or bootstrapExpect";
  throw new SettingsError("skipMembershipCheck", true, problem, "remove it");
}

function rejectProvided(
  input: NodeSettings,
  fields: readonly (keyof NodeSettings)[],
  problem: string,
): void {
  const field = fields.find((each) => input[each] !== undefined);
  if (field !== undefined) throw new SettingsError(field, input[field], problem, "remove it");
}

/** Converts validated seeds to their canonical form and removes duplicates. */
function normalizeSeeds(seeds: readonly string[] = []): readonly string[] {
  return [...new Set(seeds.map((seed) => formatSeed(parseSeed(seed) as Seed)))];
}

function resolveReplicas(input: number | undefined, members: number): number {
  const replicas = input ?? Math.min(REPLICAS_DEFAULT, members);
  if (replicas <= members) return replicas;
  const problem = `the cluster has only ${members} ${members === 1 ? "member" : "members"}`;
  throw new SettingsError("replicas", replicas, problem, "lower it, or list all members in peers");
}

function resolveRegionReplicas(items: readonly string[] = []): RegionReplicas {
  const counts = new Map(items.map((item) => [item.split("=")[0]!, Number(item.split("=")[1])]));
  if (counts.size === items.length) return Object.fromEntries(counts);
  throw new SettingsError("regionReplicas", items, "a region is repeated", "list each region once");
}

function checkInitialRegions(members: readonly NodeSpec[], replication: Replication): void {
  const problem = checkRegions(members, replication) ?? checkRegionSizes(members, replication);
  if (problem === undefined) return;
  const remedy = "write each member like n0=db0:7400@eu/, and check replicas and regionReplicas";
  throw new SettingsError(
    "peers",
    members.map(({ id }) => id),
    problem,
    remedy,
  );
}

/**
 * Rejects a default consistency level above the number of replicas, because every request that
 * relies on it would fail.
 */
function checkConsistencyLevels(config: NodeConfig, replicas: number): void {
  for (const name of ["r", "w"] as const) {
    if (levelCount(config[name], replicas) !== undefined) continue;
    const problem = `a key has only ${replicas} ${replicas === 1 ? "replica" : "replicas"}`;
    throw new SettingsError(`request.${name}`, config[name], problem, "lower it, or use all");
  }
}

/** Replaces the number at the end of `id` with 0 to `count` - 1. Returns [] if there is none. */
export function deriveInitialMembers(id: NodeId, count: number): readonly NodeId[] {
  const [, name] = /^(.*?)(?:0|[1-9][0-9]*)$/.exec(id) ?? [];
  if (name === undefined) return [];
  return Array.from({ length: count }, (_, number) => `${name}${number}` as NodeId);
}
