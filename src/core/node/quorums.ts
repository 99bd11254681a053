/**
 * Predicts which partitions lack a quorum. The verdict, `safe-to-stop` and readiness all use
 * `lacksQuorum`, and differ only in the replicas that they count.
 */
import { DEFAULT_BUCKET } from "../model/buckets/catalogue.ts";
import { keyspace } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import { isLocalLevel, levelCount } from "../model/buckets/level.ts";
import { type NodeId, nodeOf } from "../model/node-id.ts";
import { regionsOf } from "../model/ring/regions.ts";
import { type DefaultLevel, type NodeCondition, writeDefectOf } from "./condition.ts";

const MAJORITY = { level: "quorum", isSloppy: false } as const;

export interface QuorumRule {
  /** Like a request, the rule applies it to the replicas that each partition has right now. */
  readonly level: DefaultLevel;
  /** Counts only the replicas in this region. */
  readonly region?: string;
  readonly counts: (member: string, partition: number) => boolean;
  /** Without it, all members that count are connected to each other. */
  readonly links?: Links;
  /**
   * Makes the quorum sloppy. A fallback then stands in for each of these replicas, and for each one
   * to which the coordinator has no connection. `counts` applies to the fallbacks too.
   */
  readonly needsFallback?: ((member: string) => boolean) | undefined;
  /** The only partition to which the rule applies, if its buckets are in a group. */
  readonly partition?: number | undefined;
}

/** What the reads or the writes of some buckets need, unless a request sets its own level. */
export interface Requirement extends Pick<QuorumRule, "level" | "region" | "partition"> {
  /** Describes these buckets in a message. */
  readonly buckets: string;
  readonly access: "r" | "w";
  readonly isSloppy: boolean;
}

export const LINEARIZABLE_BUCKETS = "linearizable buckets";

/**
 * Returns the distinct requirements of the buckets that are in use. These are `default`, the
 * declared buckets, and all other linearizable buckets once a commit log exists.
 */
export function requirementsOf(
  { catalogue, partitioner }: Layout,
  conditions: readonly NodeCondition[],
): readonly Requirement[] {
  const all: Requirement[] = [];
  const names = new Set([DEFAULT_BUCKET, ...catalogue.entries.map(([name]) => name)]);
  const dynamo = [...names].filter((name) => !catalogue.rules(name).isLinearizable);
  const usesLogs = dynamo.length < names.size || conditions.some((each) => each.usesLogs);
  for (const access of ["r", "w"] as const) {
    for (const name of dynamo) {
      const own = catalogue.get(name)?.[access];
      const quorums = catalogue.get(name)?.quorums ?? "sloppy";
      const buckets = `buckets with ${own ? `${access} ${own}` : `${quorums} quorums`}`;
      const partition = partitioner.groupPartitionOf(keyspace(name, "plain"));
      for (const level of own ? [own] : levelsOf(conditions, access)) {
        const isSloppy = quorums === "sloppy" && conditions.every(({ usesHints }) => usesHints);
        all.push({ buckets, access, level, isSloppy, partition });
      }
    }
    if (usesLogs) all.push({ buckets: LINEARIZABLE_BUCKETS, access, ...MAJORITY });
  }
  return [...new Map(all.map((each) => [JSON.stringify(each), each])).values()];
}

/** The connections between the running members. */
export class Links {
  /**
   * The nodes that clients must avoid. These reach no other node, although others are running. With
   * a layout, a single node that cut links keep from the majority of a partition counts too.
   */
  readonly isolated: ReadonlySet<string>;
  /** The pairs of nodes between which at least one connection is down. */
  readonly down: readonly (readonly [string, string])[];
  /** Whether no connection is down, so that all coordinators reach the same replicas. */
  readonly isComplete: boolean;
  readonly #missing: ReadonlyMap<string, ReadonlySet<string>>;

  constructor(running: readonly NodeCondition[], layout?: Layout) {
    const missing = new Map(running.map(({ id }) => [id, new Set<string>()]));
    const cut = new Map<string, Set<string>>(running.map(({ id }) => [nodeOf(id), new Set()]));
    for (const { id, disconnected } of running) {
      for (const peer of disconnected.filter((each) => missing.has(each))) {
        missing.get(id)!.add(peer);
        missing.get(peer)!.add(id);
        if (nodeOf(id) === nodeOf(peer)) continue;
        cut.get(nodeOf(id))!.add(nodeOf(peer));
        cut.get(nodeOf(peer))!.add(nodeOf(id));
      }
    }
    this.#missing = missing;
    this.isComplete = [...missing.values()].every(({ size }) => size === 0);
    const isolated = new Set(
      [...cut].filter(([, peers]) => cut.size > 2 && peers.size === cut.size - 1).map(([id]) => id),
    );
    this.isolated = isolated;
    const cutOff = layout === undefined || this.isComplete ? undefined : this.#cutOffNode(layout);
    if (cutOff !== undefined) isolated.add(cutOff);
    this.down = [...cut].flatMap(([id, peers]) =>
      [...peers].filter((peer) => id < peer).map((peer) => [id, peer] as const),
    );
  }

  /** The members to which clients send their requests. */
  get entries(): readonly NodeId[] {
    return [...this.#missing.keys()].filter((id) => this.coordinates(id)) as NodeId[];
  }

  /** Whether the member can get requests from a client that is not on an isolated node. */
  coordinates(member: string): boolean {
    return this.#missing.has(member) && !this.isolated.has(nodeOf(member));
  }

  connects(one: string, other: string): boolean {
    return this.#missing.get(one)?.has(other) === false;
  }

  /**
   * The other nodes pass over such a node when they forward a request, so only its own clients see
   * failures. If there are several, the cluster may be split, and no side is the one to avoid.
   */
  #cutOffNode(layout: Layout): string | undefined {
    const runs = (id: string): boolean => this.coordinates(id);
    const nodes = new Set<string>();
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (lacksQuorum(layout, partition, { level: "quorum", counts: runs })) continue;
      for (const owner of layout.owners(partition).filter(runs)) {
        const counts = (id: string): boolean => runs(id) && this.connects(owner, id);
        if (lacksQuorum(layout, partition, { level: "quorum", counts })) nodes.add(nodeOf(owner));
      }
    }
    return nodes.size === 1 ? [...nodes][0] : undefined;
  }
}

/**
 * Any owner may coordinate a request, so each of them must reach a quorum, and every other node
 * must reach one of them. While the partition moves, a coordinator must also reach a quorum of the
 * co-owners. Without `region`, a local level is met if any region meets it.
 */
export function lacksQuorum(layout: Layout, partition: number, rule: QuorumRule): boolean {
  const { level, region, counts, links, needsFallback } = rule;
  if (partition !== (rule.partition ?? partition)) return false;
  const { owners, coOwners, all } = layout.holders(partition);
  const within = (ids: readonly NodeId[], name: string | undefined): readonly NodeId[] =>
    name === undefined ? ids : ids.filter((id) => layout.regionOf(id) === name);
  const hasQuorumIn = (name: string | undefined, coordinator: NodeId | undefined): boolean => {
    const isLinked = (id: NodeId): boolean => !coordinator || links!.connects(coordinator, id);
    const isUsable = (id: NodeId): boolean => counts(id, partition) && isLinked(id);
    const reaches = (ids: readonly NodeId[], needed: number): boolean => {
      const count = ids.filter(isUsable).length;
      // Even a sloppy quorum needs one replica.
      if (count >= needed || count === 0 || needsFallback === undefined) return count >= needed;
      // Each fallback stands in for one replica, which must be in its own region.
      const spare = layout.nodes
        .filter(({ id }) => !all.includes(id) && layout.isProcessFor(id, partition) && isUsable(id))
        .map(({ id }) => layout.regionOf(id));
      const covered = ids.filter((id) => {
        const isMissing = !isLinked(id) || (!isUsable(id) && needsFallback(id));
        const at = isMissing ? spare.indexOf(layout.regionOf(id)) : -1;
        return at >= 0 && spare.splice(at, 1).length > 0;
      });
      return count + covered.length >= needed;
    };
    const [own, next] = [within(owners, name), within(coOwners, name)];
    // A region that is joining or leaving may lack one of the two sets.
    const hasOwn =
      own.length === 0
        ? level === "each-quorum"
        : reaches(own, levelCount(level, own.length) ?? Infinity);
    return (
      hasOwn && (next.length === 0 || reaches(next, levelCount(level, next.length) ?? next.length))
    );
  };
  const hasQuorum = (coordinator?: NodeId): boolean => {
    const isRegional = isLocalLevel(level) || level === "each-quorum";
    if (!isRegional || region !== undefined || layout.regions.length < 2) {
      return hasQuorumIn(region, coordinator);
    }
    const meets = (name: string): boolean => hasQuorumIn(name, coordinator);
    return isLocalLevel(level) ? layout.regions.some(meets) : layout.regions.every(meets);
  };
  if (links === undefined || links.isComplete) return !hasQuorum();
  const coordinators = within(owners, region).filter((id) => links.coordinates(id));
  if (coordinators.length === 0 || !coordinators.every(hasQuorum)) return true;
  const canForward = (id: NodeId): boolean => coordinators.some((to) => links.connects(id, to));
  return !within(links.entries, region).every(canForward);
}

export function partitionsWhere(layout: Layout, test: (partition: number) => boolean): number[] {
  const partitions: number[] = [];
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    if (test(partition)) partitions.push(partition);
  }
  return partitions;
}

/** Returns the distinct default levels of the members. Any request needs at least one replica. */
export function levelsOf(conditions: readonly NodeCondition[], name: "r" | "w"): DefaultLevel[] {
  return conditions.length === 0 ? ["one"] : [...new Set(conditions.map((each) => each[name]))];
}

/** Returns the number of replicas that a request through a member needs with its default R or W. */
export function defaultQuorum(layout: Layout, { id, r, w }: NodeCondition): number {
  const regions = regionsOf(layout.nodes, layout);
  const countOf = (level: DefaultLevel): number => {
    const own = regions.filter(({ name }) => name === layout.regionOf(id as NodeId));
    const parts = isLocalLevel(level) ? own : level === "each-quorum" ? regions : [layout];
    return parts.reduce(
      (sum, { ownersEach }) => sum + (levelCount(level, ownersEach) ?? ownersEach),
      0,
    );
  };
  return Math.max(countOf(r), countOf(w));
}

/** Says what each member counts for, from the conditions of those that have responded. */
export class Replicas {
  readonly running: readonly NodeCondition[];
  readonly links: Links;
  readonly all: readonly NodeCondition[];
  readonly #byId: ReadonlyMap<string, NodeCondition>;
  readonly #refilling: ReadonlyMap<string, ReadonlySet<number>>;
  readonly #recovering: ReadonlyMap<string, ReadonlySet<number>>;

  /** See `Links.isolated` for the effect of `layout`. */
  constructor(conditions: readonly NodeCondition[], layout?: Layout) {
    const running = conditions.filter(({ state }) => state === "running");
    this.running = running;
    this.links = new Links(running, layout);
    this.all = conditions;
    this.#byId = new Map(conditions.map((each) => [each.id, each]));
    this.#refilling = new Map(running.map((each) => [each.id, new Set(each.refilling)]));
    this.#recovering = new Map(running.map((each) => [each.id, new Set(each.recoveringLogs)]));
  }

  get(member: string): NodeCondition | undefined {
    return this.#byId.get(member);
  }

  /** A fallback never stands in for a replica that responds, even if that one is of no use. */
  ruleOf(requirement: Omit<Requirement, "buckets">, counts: QuorumRule["counts"]): QuorumRule {
    const needsFallback = (id: string): boolean =>
      !this.runs(id) || (requirement.access === "w" && this.isStalled(id));
    const rule = { ...requirement, counts, links: this.links };
    return requirement.isSloppy ? { ...rule, needsFallback } : rule;
  }

  readonly runs = (member: string): boolean => this.#refilling.has(member);

  readonly reads = (member: string, partition: number): boolean =>
    this.#refilling.get(member)?.has(partition) === false;

  readonly writes = (member: string): boolean =>
    this.runs(member) && writeDefectOf(this.get(member)!) === undefined;

  readonly isStalled = (member: string): boolean => (this.get(member)?.stalledWriteMs ?? 0) > 0;

  readonly votes = (member: string, partition: number): boolean =>
    this.#recovering.get(member)?.has(partition) === false;
}
