/**
 * Resolves a request's replicas and quorum sizes under the current layout.
 *
 *     w = quorum, three replicas         2 of a b c
 *     the same while the key moves       2 of a b c, and 2 of a b d
 *
 *     with a b c in this node's region, and x y z in another:
 *     w = quorum                         4 of a b c x y z
 *     w = local-quorum                   2 of a b c
 *     w = each-quorum                    2 of a b c, and 2 of x y z
 *
 * A strict quorum counts only those replicas: PR = R and PW = W. A sloppy quorum needs one of them,
 * and fallbacks may replace the others. A request's own PR or PW overrides both.
 */
import { bitCount } from "../base/bit-count.ts";
import { copysetsOf } from "../model/ring/copysets.ts";
import { bucketOf, type Key } from "../model/keys/key.ts";
import type { NodeConfig } from "../protocol/config.ts";
import type { Failed } from "../protocol/outcomes.ts";
import { BUCKET_CLOSED_DETAIL, failed } from "../protocol/outcomes.ts";
import type { ClientRequest, Level } from "../protocol/requests.ts";
import { isReadOnly } from "../protocol/requests.ts";
import type { Layout } from "../model/ring/layout.ts";
import { isLocalLevel, type NamedLevel, levelCount } from "../model/buckets/level.ts";
import type { NodeId } from "../model/node-id.ts";
import type { CoordinatorEnv } from "./env.ts";
import type { AdmittedRequest, RegionRoute } from "./operation.ts";
import { type QuorumSet } from "./quorum.ts";
import type { BucketRules } from "../model/buckets/catalogue.ts";

export type ReplicaSet = Pick<
  AdmittedRequest,
  | "replicas"
  | "writeReplicas"
  | "quorumSets"
  | "regions"
  | "epoch"
  | "readNeeded"
  | "writeNeeded"
  | "readPrimaries"
  | "writePrimaries"
>;

/** The number of responses needed, and how many of them must come from primary replicas. */
interface QuorumSize {
  readonly all: number;
  readonly primaries: number;
}

/** What applies to a request that leaves its levels open. */
type Defaults = Pick<NodeConfig, "r" | "w"> & Pick<BucketRules, "isSloppy">;

type Resolver = Pick<CoordinatorEnv, "config" | "self" | "liveness">;

const ONE: QuorumSize = { all: 1, primaries: 1 };
const MAJORITY: Defaults = { r: "quorum", w: "quorum", isSloppy: false };

interface KnownSet extends Defaults {
  readonly set: ReplicaSet;
}

/** Remembers the last replica set of each partition, for reads and writes of each kind. */
export class ReplicaSets {
  readonly #resolver: Resolver;
  #layout: Layout | undefined = undefined;
  #known: (KnownSet | undefined)[] = [];

  constructor(resolver: Resolver) {
    this.#resolver = resolver;
  }

  /** Like `resolveReplicaSet`. */
  of(
    layout: Layout,
    partition: number,
    request: ClientRequest,
    rules: BucketRules,
  ): ReplicaSet | Failed {
    if (layout !== this.#layout) {
      this.#layout = layout;
      this.#known = new Array<undefined>(4 * layout.partitionCount).fill(undefined);
    }
    const { config, self } = this.#resolver;
    const r = request.r === "default" ? config.r : request.r;
    const w = request.w === "default" ? config.w : request.w;
    const { isLinearizable, isSloppy } = rules;
    const isUsual = request.pr === "default" && request.pw === "default" && !request.session;
    const at = 4 * partition + (isLinearizable ? 2 : 0) + (isReadOnly(request.operation) ? 1 : 0);
    const known = isUsual ? this.#known[at] : undefined;
    if (known?.r === r && known.w === w && known.isSloppy === isSloppy) return known.set;
    const set = resolveReplicaSet(layout, partition, request, rules, this.#resolver);
    // On a node that is no replica, the set can also depend on which nodes are reachable.
    if (isUsual && !("kind" in set) && set.replicas.includes(self)) {
      this.#known[at] = { r, w, isSloppy, set };
    }
    return set;
  }
}

/** Fails if the request requires more replicas than the key has. */
export function resolveReplicaSet(
  layout: Layout,
  partition: number,
  request: ClientRequest,
  rules: BucketRules,
  resolver: Resolver,
): ReplicaSet | Failed {
  const { config, self } = resolver;
  const { owners: replicas, coOwners, all: writeReplicas } = layout.holders(partition);
  // A linearizable bucket ignores the levels of the node.
  const defaults = rules.isLinearizable
    ? MAJORITY
    : { r: config.r, w: config.w, isSloppy: rules.isSloppy };
  const hasRegions = layout.regions.length > 1;
  if (hasRegions && levelsOf(request, defaults).some(isRegional)) {
    return resolveRegional(layout, partition, request, defaults, resolver);
  }
  const reading = readQuorumSize(defaults, request, replicas.length);
  if ("kind" in reading) return levelFailure(layout, partition, request, defaults, reading);
  const writing = writeQuorumSize(defaults, request, replicas.length);
  if ("kind" in writing) return levelFailure(layout, partition, request, defaults, writing);
  return {
    replicas,
    writeReplicas,
    quorumSets:
      coOwners.length === 0
        ? undefined
        : quorumSetsOf(defaults, request, writeReplicas, replicas, coOwners),
    regions: hasRegions
      ? { coordinators: -1, readSets: undefined, remote: remoteMasks(layout, writeReplicas, self) }
      : undefined,
    epoch: layout.epochOf(partition),
    readNeeded: reading.all,
    writeNeeded: writing.all,
    readPrimaries: reading.primaries,
    writePrimaries: writing.primaries,
  };
}

/**
 * Returns the levels of the read phase and the write phase. A session read writes back to the
 * replicas that it reads.
 */
function levelsOf(
  { operation, r, w }: ClientRequest,
  defaults: Defaults,
): readonly [read: number | NamedLevel, write: number | NamedLevel] {
  const read = r === "default" ? defaults.r : r;
  if (isReadOnly(operation)) return [read, read];
  return [read, w === "default" ? defaults.w : w];
}

/**
 * Whether a write that has met its own W also has the write quorum of one of its bucket's copysets.
 * `stored` is a bitmask of the write replicas that have it. Fallbacks do not count.
 */
export function meetsBucketLevel(
  env: CoordinatorEnv,
  { request, rules, rowId, writeReplicas }: AdmittedRequest,
  stored: number,
): boolean {
  if (!rules.isSloppy && request.w === "default" && request.pw === "default") return true;
  const layout = env.layout();
  const sets = copysetsOf(layout, bucketOf(rowId.key), env.config.w, rowId.partition);
  return sets.some(({ members, copies, isSloppy }) => {
    const replicas = writeReplicas.filter((id) => members.includes(id));
    return !isSloppy && bitCount(stored & maskOf(writeReplicas, replicas)) >= copies;
  });
}

export function closedBucket(key: Key): Failed {
  const detail = `bucket ${bucketOf(key)} ${BUCKET_CLOSED_DETAIL}`;
  return failed("OVERLOADED", detail, { needed: 1, retryAfterMs: 50 });
}

function isRegional(level: Level): boolean {
  return isLocalLevel(level) || level === "each-quorum";
}

function resolveRegional(
  layout: Layout,
  partition: number,
  request: ClientRequest,
  defaults: Defaults,
  { self, liveness }: Resolver,
): ReplicaSet | Failed {
  const { owners, coOwners, all } = layout.holders(partition);
  const [r, w] = levelsOf(request, defaults);
  const own = layout.regionOf(self);
  const split = (nodes: readonly NodeId[], level: Level): (readonly NodeId[])[] => {
    const regions = isLocalLevel(level) ? [own] : layout.regions;
    const groups = isRegional(level)
      ? regions.map((name) => inRegion(layout, nodes, name))
      : [nodes];
    return groups.filter((group) => group.length > 0);
  };
  const local = inRegion(layout, owners, own);
  // A put has no read phase, so a local read level must not make it unavailable.
  const mayLeave =
    request.operation === "put" &&
    !local.some((id) => id === self || (liveness.isConnected(id) && liveness.isResponsive(id)));
  const isLocal = isLocalLevel(w) || (isLocalLevel(r) && !mayLeave);
  const coordinators = maskOf(all, isLocal ? local : owners);
  if (coordinators === 0) {
    const detail =
      `the region of node ${self} has no replicas of this key, because it is joining or leaving ` +
      "the cluster; use a node in another region, or a level that is not local";
    return failed("QUORUM_NOT_MET", detail, { needed: 1 });
  }
  const readSets = sizedSets(all, split(owners, r), (size) =>
    readQuorumSize(defaults, request, size),
  );
  if ("kind" in readSets) return readSets;
  const sets = sizedSets(all, split(owners, w), (size) => writeQuorumSize(defaults, request, size));
  if ("kind" in sets) return sets;
  const sum = (of: readonly QuorumSet[], field: "needed" | "primaries"): number =>
    of.reduce((total, set) => total + set[field], 0);
  return {
    replicas: owners,
    writeReplicas: all,
    quorumSets: [...sets, ...quorumSetsOf(defaults, request, all, ...split(coOwners, w))],
    regions: { coordinators, readSets, remote: remoteMasks(layout, all, self) },
    epoch: layout.epochOf(partition),
    readNeeded: sum(readSets, "needed"),
    writeNeeded: sum(sets, "needed"),
    readPrimaries: sum(readSets, "primaries"),
    writePrimaries: sum(sets, "primaries"),
  };
}

function sizedSets(
  writeReplicas: readonly NodeId[],
  groups: readonly (readonly NodeId[])[],
  sizeOf: (replicas: number) => QuorumSize | Failed,
): QuorumSet[] | Failed {
  const sets: QuorumSet[] = [];
  for (const group of groups) {
    const size = sizeOf(group.length);
    if ("kind" in size) return size;
    sets.push({ mask: maskOf(writeReplicas, group), needed: size.all, primaries: size.primaries });
  }
  return sets;
}

function remoteMasks(
  layout: Layout,
  writeReplicas: readonly NodeId[],
  self: NodeId,
): RegionRoute["remote"] {
  return layout.regions
    .filter((name) => name !== layout.regionOf(self))
    .map((name) => maskOf(writeReplicas, inRegion(layout, writeReplicas, name)));
}

function inRegion(layout: Layout, nodes: readonly NodeId[], region: string): readonly NodeId[] {
  return nodes.filter((node) => layout.regionOf(node) === region);
}

function maskOf(writeReplicas: readonly NodeId[], nodes: readonly NodeId[]): number {
  return nodes.reduce((mask, node) => mask | (1 << writeReplicas.indexOf(node)), 0);
}

/** A level that fits the configured replicas is valid, even while most of them are lost. */
function levelFailure(
  layout: Layout,
  partition: number,
  request: ClientRequest,
  defaults: Defaults,
  failure: Failed,
): Failed {
  if (!layout.hasShrunk(partition)) return failure;
  const ownersEach = layout.moveOf(partition).from.length;
  const reading = quorumSize(defaults, "r", request.r, request.pr, ownersEach);
  if ("kind" in reading) return reading;
  const writing = writeQuorumSize(defaults, request, ownersEach);
  if ("kind" in writing) return writing;
  const detail = `${failure.detail} that remain until its lost replicas are replaced`;
  return failed("QUORUM_NOT_MET", detail, failure);
}

function quorumSetsOf(
  defaults: Defaults,
  request: ClientRequest,
  writeReplicas: readonly NodeId[],
  ...quorumSets: readonly (readonly NodeId[])[]
): readonly QuorumSet[] {
  return quorumSets.map((quorumSet) => {
    const mask = maskOf(writeReplicas, quorumSet);
    const needed = writeQuorumSize(defaults, request, quorumSet.length);
    // If the set has fewer replicas than the request requires, all of them are needed.
    const { all, primaries } =
      "kind" in needed ? { all: quorumSet.length, primaries: quorumSet.length } : needed;
    return { mask, needed: all, primaries };
  });
}

function readQuorumSize(
  defaults: Defaults,
  { session, r, pr }: ClientRequest,
  replicas: number,
): QuorumSize | Failed {
  const needed = quorumSize(defaults, "r", r, pr, replicas);
  return session && !("kind" in needed) ? majority(needed.all, replicas) : needed;
}

function writeQuorumSize(
  defaults: Defaults,
  { operation, session, w, pw }: ClientRequest,
  replicas: number,
): QuorumSize | Failed {
  // A linearizable read can remove an expired key.
  const needed =
    isReadOnly(operation) && defaults !== MAJORITY
      ? ONE
      : quorumSize(defaults, "w", w, pw, replicas);
  return session && !("kind" in needed) ? majority(needed.all, replicas) : needed;
}

/** An explicit PR or PW above R or W raises R or W to match. */
function quorumSize(
  defaults: Defaults,
  name: "r" | "w",
  level: Level,
  primaryLevel: Level,
  replicas: number,
): QuorumSize | Failed {
  const requested = level === "default" ? defaults[name] : level;
  const all = levelCount(requested, replicas);
  if (all === undefined) return levelTooHigh(name, requested, replicas);
  // Rule D14: R + W > N makes two quorums overlap only if both consist of replicas.
  if (primaryLevel === "default") return { all, primaries: defaults.isSloppy ? 1 : all };
  const primaries = levelCount(primaryLevel, replicas);
  if (primaries === undefined) return levelTooHigh(`p${name}`, primaryLevel, replicas);
  return { all: Math.max(all, primaries), primaries };
}

/** The quorum of a session request: at least a majority, and primary replicas only. */
function majority(requested: number, replicas: number): QuorumSize {
  const all = Math.max(requested, levelCount("quorum", replicas) ?? replicas);
  return { all, primaries: all };
}

function levelTooHigh(name: string, level: Level, replicas: number): Failed {
  const detail = `${name} ${level} cannot be met by the ${replicas} replicas of a key`;
  return failed("INVALID_REQUEST", detail, {
    needed: typeof level === "number" ? level : 0,
    got: replicas,
  });
}
