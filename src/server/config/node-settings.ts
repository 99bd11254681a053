/**
 * The settings of one node, checked: what they say, what they leave open, and the layout that they
 * make.
 *
 *     {
 *       id: "n1", listen: "0.0.0.0:7411", advertise: "db1:7411",
 *       peers: [{ id: "n2", address: "db2:7411" }, …],
 *     }
 *
 * All nodes of a new cluster are given the same members, and each computes the layout of epoch 1
 * from them for itself: sorted by id, placed by a strategy without chance, so that all come to the
 * same one. That they did is checked by the fingerprint in their greetings, and two nodes that were
 * told different things refuse each other by name.
 *
 * Every unknown field and every impossible value is refused with the field's name, the value and
 * what to do: a setting that silently does nothing is the dearest kind of mistake.
 */
import {
  type Layout,
  LAYOUT_NODES_MAX,
  type LayoutNode,
  REPLICAS_MAX,
} from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { planLayout } from "../../core/model/ring/placement.ts";
import { checkPartitionCount, PARTITION_COUNT_DEFAULT } from "../../core/model/ring/slot.ts";
import { STRATEGIES, createStrategy, type StrategyName } from "../../core/model/ring/strategies.ts";
import { TOKENS_PER_NODE_DEFAULT } from "../../core/model/ring/token-placement.ts";
import { type NodeConfig, nodeConfig } from "../../core/protocol/config.ts";
import { levelCount } from "../../core/replication/coordinator/quorum.ts";
import { FRAME_OVERHEAD_BYTES } from "../../core/wire/frame.ts";
import { type Address, formatAddress } from "../../net/tcp/address.ts";
import type { StorageSettings } from "../disk/storage-settings.ts";
import { type ServerLimits, resolveLimits } from "./server-limits.ts";
import {
  type MemberSettings,
  advertisedAddress,
  validateAddress,
  validateId,
  validateMembers,
} from "./member-settings.ts";
import { formatSeed, parseSeed } from "./seed.ts";
import { rejectUnknownFields, requireInteger, SettingsError } from "./settings-error.ts";
import { validateStorage, type StorageOptions } from "./storage-settings.ts";
import { validateTls, type TlsSettings } from "./tls-settings.ts";

export interface NodeSettings {
  readonly id: string;
  /** Where to listen, as host:port; port 0 takes any free one. */
  readonly listen: string;
  /** How the other nodes and the clients reach this node; by default where it listens. */
  readonly advertise?: string;
  /**
   * The members at the birth of the cluster. This node may be among them, so that all nodes can
   * share one list.
   */
  readonly peers?: readonly MemberSettings[];
  /**
   * Where to ask for members whose address is not given: `host:port`, `host`, or
   * `srv:_gramme._tcp.example.com`. All nodes can share one list.
   */
  readonly seeds?: readonly string[];
  /**
   * For a node that comes later: members to ask for the layout, written as seeds. It begins once
   * that names it, and members, replicas and partitions are as the cluster has them.
   */
  readonly join?: readonly string[];
  /** Beside `join`: it asks the cluster itself to be added, and waits for no operator. */
  readonly autoJoin?: boolean;
  /**
   * For nodes that are all started alike, with seeds: so many of them found the cluster, and the
   * others join it. Their ids differ by the number at the end: see `founding.ts`.
   */
  readonly bootstrapExpect?: number;
  readonly weight?: number;
  readonly zone?: string;
  readonly clusterId?: string;
  /**
   * Seals the contexts that clients carry. Without one anybody who knows the cluster id can forge
   * them.
   */
  readonly secret?: string;
  readonly replicas?: number;
  readonly partitions?: number;
  readonly placement?: StrategyName;
  /** Points on the ring for each node; placement `ring` only. */
  readonly virtualNodes?: number;
  readonly config?: Partial<NodeConfig>;
  readonly limits?: Partial<ServerLimits>;
  /** Where rows are kept. Without it they are in memory, and the node forgets all at its end. */
  readonly storage?: StorageOptions;
  /** Without it connections are plain TCP, and whoever reaches the port is let in. */
  readonly tls?: TlsSettings;
  /** Without TLS: it may listen where other machines reach it, and lets them all in. */
  readonly allowInsecure?: boolean;
}

/** The same with nothing left open but a port that listening will find. */
export interface ResolvedSettings {
  readonly id: NodeId;
  readonly listen: Address;
  readonly advertise: Address;
  readonly members: readonly LayoutNode[];
  readonly seeds: readonly string[];
  /** Empty for a member from the beginning. */
  readonly join: readonly string[];
  readonly autoJoin: boolean;
  /** Who founds the cluster when there is none. Empty where that is not for this node to say. */
  readonly initialMembers: readonly NodeId[];
  readonly clusterId: string;
  readonly secret: string | undefined;
  readonly replicas: number;
  readonly partitions: number;
  readonly placement: StrategyName;
  readonly virtualNodes: number;
  readonly config: NodeConfig;
  readonly limits: ServerLimits;
  readonly storage: StorageSettings | undefined;
  readonly tls: TlsSettings | undefined;
}

export const CLUSTER_ID_DEFAULT = "gramme";
export const REPLICAS_DEFAULT = 3;

const FIELDS: ReadonlySet<string> = new Set([
  "id",
  "listen",
  "advertise",
  "peers",
  "seeds",
  "join",
  "autoJoin",
  "bootstrapExpect",
  "weight",
  "zone",
  "clusterId",
  "secret",
  "replicas",
  "partitions",
  "placement",
  "virtualNodes",
  "config",
  "limits",
  "storage",
  "tls",
  "allowInsecure",
] satisfies (keyof NodeSettings)[]);
/** To whoever joins it. */
export const CLUSTER_DEFINED_FIELDS: readonly (keyof NodeSettings)[] = [
  "peers",
  "replicas",
  "partitions",
  "placement",
  "virtualNodes",
];
const CLUSTER_ID = /^[A-Za-z0-9._-]{1,64}$/;
const SEEDS_MAX = 64;
const SECRET_LENGTH_MIN = 8;
const EXPECT = { min: 1, max: LAYOUT_NODES_MAX, hint: "3 is usual" };
export const VIRTUAL_NODES = { min: 1, max: 4_096, hint: `${TOKENS_PER_NODE_DEFAULT} is usual` };
const REPLICAS = { min: 1, max: REPLICAS_MAX, hint: "3 is usual: it bears the loss of one node" };

/** Throws a SettingsError for the first thing that cannot be. */
export function resolveSettings(input: NodeSettings): ResolvedSettings {
  rejectUnknownFields("", input, FIELDS);
  const { peers = [] } = input;
  if (!Array.isArray(peers)) {
    throw new SettingsError("peers", peers, "must be a list", 'like [{ id: "n2", address: "…" }]');
  }
  const id = validateId("id", input.id);
  const listen = validateAddress("listen", input.listen);
  const join = validateJoin(input);
  const seeds = [...new Set([...validateSeeds("seeds", input.seeds ?? []), ...join])];
  const advertise = advertisedAddress({ ...input, peers, seeds });
  const members = validateMembers(
    { ...input, id, address: formatAddress(advertise) },
    peers,
    seeds,
  );
  const config = validateConfig(input.config ?? {});
  const initialMembers = validateInitialMembers(input, id);
  const replicas = validateReplicas(input.replicas, initialMembers.length || members.length);
  if (join.length === 0 || initialMembers.length > 0) validateConsistencyLevels(config, replicas);
  return {
    id,
    listen,
    advertise,
    members,
    seeds,
    join,
    autoJoin: input.autoJoin === true || initialMembers.length > 0,
    initialMembers,
    clusterId: validateClusterId(input.clusterId ?? CLUSTER_ID_DEFAULT),
    secret: validateSecret(input.secret),
    replicas,
    partitions: validatePartitions(input.partitions ?? PARTITION_COUNT_DEFAULT),
    placement: validateStrategy(input.placement ?? "balanced"),
    virtualNodes: validateVirtualNodes(input),
    config,
    limits: validateLimits(input.limits ?? {}, config),
    storage: input.storage === undefined ? undefined : validateStorage(input.storage),
    tls: validateTls(input.tls),
  };
}

/** The layout of epoch 1. The same members in any order give the same one on every node. */
export function initialLayout(settings: ResolvedSettings): Layout {
  const { members, clusterId, replicas, partitions, placement, virtualNodes } = settings;
  const layout = planLayout(createStrategy(placement, virtualNodes), {
    epoch: 1,
    clusterId,
    replicas,
    partitionCount: partitions,
    nodes: members,
  });
  if (!("problem" in layout)) return layout;
  const names = members.map(({ id }) => id);
  throw new SettingsError("peers", names, layout.problem, "change the members, or the replicas");
}

/** Of a cluster whose nodes are told how many found it. */
function validateInitialMembers(input: NodeSettings, id: NodeId): readonly NodeId[] {
  const { bootstrapExpect, seeds = [] } = input;
  if (bootstrapExpect === undefined) return [];
  requireInteger("bootstrapExpect", bootstrapExpect, EXPECT);
  for (const field of ["peers", "join", "autoJoin"] as const) {
    if (input[field] === undefined) continue;
    const problem = "has no effect beside bootstrapExpect: the nodes find each other";
    throw new SettingsError(field, input[field], problem, "leave out one of the two");
  }
  if (seeds.length === 0) {
    const problem = "there are no seeds by which the nodes could find each other";
    throw new SettingsError(
      "bootstrapExpect",
      bootstrapExpect,
      problem,
      "name in seeds where all of them are",
    );
  }
  const initialMembers = deriveInitialMembers(id, bootstrapExpect);
  if (initialMembers.length > 0) return initialMembers;
  const problem = "who founds the cluster follows from the numbers at the end of the ids";
  throw new SettingsError("id", id, problem, "name the nodes like db-0, db-1, db-2, or use peers");
}

/** What the cluster has agreed on is not for the settings of one node to say. */
function validateJoin(input: NodeSettings): readonly string[] {
  if (input.bootstrapExpect !== undefined) return validateSeeds("seeds", input.seeds ?? []);
  const { join = [], autoJoin = false } = input;
  const joinSeeds = validateSeeds("join", join);
  if (typeof autoJoin !== "boolean") {
    throw new SettingsError(
      "autoJoin",
      autoJoin,
      "must be true or false",
      "leave it out for false",
    );
  }
  if (joinSeeds.length === 0) {
    if (!autoJoin) return joinSeeds;
    throw new SettingsError("autoJoin", autoJoin, "there is nobody to ask", "name members in join");
  }
  for (const field of CLUSTER_DEFINED_FIELDS) {
    if (input[field] === undefined) continue;
    const problem = "has no effect beside join: the cluster says it";
    throw new SettingsError(field, input[field], problem, "leave out one of the two");
  }
  return joinSeeds;
}

/** Each in the one way to write it, and once. */
function validateSeeds(field: "seeds" | "join", seeds: readonly string[]): readonly string[] {
  const hint = "write them like db1:7400, db2 or srv:_gramme._tcp.example.com";
  if (!Array.isArray(seeds)) throw new SettingsError(field, seeds, "must be a list", hint);
  if (seeds.length > SEEDS_MAX) {
    const problem = `there are at most ${SEEDS_MAX}: a few that are usually up are enough`;
    throw new SettingsError(field, seeds.length, problem, "name fewer");
  }
  const texts = seeds.map((text: unknown, index) => {
    const seed = typeof text === "string" ? parseSeed(text) : { problem: "a seed is a text" };
    if (!("problem" in seed)) return formatSeed(seed);
    throw new SettingsError(`${field}[${index}]`, text, seed.problem, hint);
  });
  return [...new Set(texts)];
}

function validateClusterId(clusterId: string): string {
  if (typeof clusterId === "string" && CLUSTER_ID.test(clusterId)) return clusterId;
  const problem = "a cluster id has 1 to 64 characters of A-Z a-z 0-9 . _ -";
  throw new SettingsError("clusterId", clusterId, problem, "name it like shop-production");
}

function validateSecret(secret: string | undefined): string | undefined {
  if (secret === undefined) return undefined;
  if (typeof secret === "string" && secret.length >= SECRET_LENGTH_MIN) return secret;
  const problem = `a secret has at least ${SECRET_LENGTH_MIN} characters`;
  throw new SettingsError("secret", "(not shown)", problem, "the same random text on all nodes");
}

function validateReplicas(input: number | undefined, members: number): number {
  const replicas = input ?? Math.min(REPLICAS_DEFAULT, members);
  requireInteger("replicas", replicas, REPLICAS);
  if (replicas > members) {
    const problem = `there are only ${members} members`;
    throw new SettingsError("replicas", replicas, problem, "name all members in peers");
  }
  return replicas;
}

function validatePartitions(partitions: number): number {
  const problem = checkPartitionCount(partitions);
  if (problem === undefined) return partitions;
  throw new SettingsError("partitions", partitions, problem, `${PARTITION_COUNT_DEFAULT} is usual`);
}

function validateStrategy(placement: StrategyName): StrategyName {
  if (STRATEGIES.includes(placement)) return placement;
  const problem = `must be one of ${STRATEGIES.join(", ")}`;
  throw new SettingsError("placement", placement, problem, "balanced is usual");
}

function validateVirtualNodes({ placement, virtualNodes }: NodeSettings): number {
  if (virtualNodes === undefined) return TOKENS_PER_NODE_DEFAULT;
  if (placement === undefined || placement === "balanced") {
    const problem = "has no effect without strategy ring or xor";
    throw new SettingsError("virtualNodes", virtualNodes, problem, "leave it out, or choose one");
  }
  requireInteger("virtualNodes", virtualNodes, VIRTUAL_NODES);
  return virtualNodes;
}

function validateConfig(input: Partial<NodeConfig>): NodeConfig {
  const config = nodeConfig(input);
  if (!("problem" in config)) return config;
  const field = /^config\.\w+/.exec(config.problem)?.[0] ?? "config";
  const name = field.slice("config.".length) as keyof NodeConfig;
  throw new SettingsError(field, input[name], config.problem, "see the list of settings");
}

/** More owners than a key has: no request without a level of its own could ever succeed. */
function validateConsistencyLevels(config: NodeConfig, replicas: number): void {
  for (const name of ["r", "w", "pr", "pw"] as const) {
    if (levelCount(config[name], replicas) !== undefined) continue;
    const problem = `a key has ${replicas} ${replicas === 1 ? "owner" : "owners"}`;
    throw new SettingsError(`config.${name}`, config[name], problem, "ask for fewer, or for all");
  }
}

function validateLimits(input: Partial<ServerLimits>, config: NodeConfig): ServerLimits {
  const limits = resolveLimits(input);
  if ("problem" in limits) {
    const { field, value, problem } = limits;
    throw new SettingsError(`limits.${field}`, value, problem, "leave it out for the default");
  }
  const { valueBytesMax, recordBytesMax } = config;
  const bytesMin = Math.max(valueBytesMax, recordBytesMax) + FRAME_OVERHEAD_BYTES;
  if (limits.frameBytesMax >= bytesMin) return limits;
  const problem = `a frame must hold the largest record and its key: at least ${bytesMin} bytes`;
  const hint = "raise it, or lower config.recordBytesMax and config.valueBytesMax";
  throw new SettingsError("limits.frameBytesMax", limits.frameBytesMax, problem, hint);
}

/** Who founds a cluster whose nodes are all started alike: their names follow from any of them. */

/** Those with the numbers 0 to `count` - 1 in place of its own; none when it has no number. */
export function deriveInitialMembers(id: NodeId, count: number): readonly NodeId[] {
  const [, name] = /^(.*?)(?:0|[1-9][0-9]*)$/.exec(id) ?? [];
  if (name === undefined) return [];
  return Array.from({ length: count }, (_, number) => `${name}${number}` as NodeId);
}
