/**
 * Predicts which partitions lack a quorum. The verdict, `safe-to-stop` and readiness all use
 * `lacksQuorum`, and differ only in the replicas that they count.
 */
import type { Layout } from "../model/ring/layout.ts";
import { isLocalLevel } from "../model/ring/level.ts";
import { type NodeId, nodeOf } from "../model/ring/node-id.ts";
import { regionsOf } from "../model/ring/regions.ts";
import type { NodeConfig } from "../protocol/config.ts";
import { levelCount } from "../replication/coordinator/quorum.ts";
import type { NodeCondition } from "./condition.ts";

export interface QuorumRule {
  /** A number of replicas, or a majority of the owners. */
  readonly needed: number | "majority";
  /** Counts only the replicas in this region. */
  readonly region?: string;
  readonly counts: (member: string, partition: number) => boolean;
  /** Without it, all members that count are connected to each other. */
  readonly links?: Links;
}

/** The connections between the running members. */
export class Links {
  /** The nodes that reach no other node, although others are running. */
  readonly isolated: ReadonlySet<string>;
  /** The pairs of nodes between which at least one connection is down. */
  readonly down: readonly (readonly [string, string])[];
  readonly #missing: ReadonlyMap<string, ReadonlySet<string>>;

  constructor(running: readonly NodeCondition[]) {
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
    this.isolated = new Set(
      [...cut].filter(([, peers]) => cut.size > 2 && peers.size === cut.size - 1).map(([id]) => id),
    );
    this.down = [...cut].flatMap(([id, peers]) =>
      [...peers].filter((peer) => id < peer).map((peer) => [id, peer] as const),
    );
  }

  /** Whether the member can get requests from a client that is not on an isolated node. */
  coordinates(member: string): boolean {
    return this.#missing.has(member) && !this.isolated.has(nodeOf(member));
  }

  connects(one: string, other: string): boolean {
    return this.#missing.get(one)?.has(other) === false;
  }
}

/**
 * Any owner may coordinate a request, so each of them must reach a quorum. While the partition
 * moves, it must also reach a quorum of the co-owners.
 */
export function lacksQuorum(layout: Layout, partition: number, rule: QuorumRule): boolean {
  const { needed, region, counts, links } = rule;
  const holders = layout.holders(partition);
  const isLocal = (id: NodeId): boolean => region === undefined || layout.regionOf(id) === region;
  const [owners, coOwners] = [holders.owners.filter(isLocal), holders.coOwners.filter(isLocal)];
  const sizeOf = ({ length }: readonly NodeId[]): number =>
    needed === "majority" ? (length >> 1) + 1 : needed;
  const hasQuorum = (coordinator?: NodeId): boolean => {
    const reached = (ids: readonly NodeId[]): number =>
      ids.filter((id) => counts(id, partition) && (links?.connects(coordinator!, id) ?? true))
        .length;
    return (
      reached(owners) >= sizeOf(owners) &&
      reached(coOwners) >= Math.min(sizeOf(coOwners), coOwners.length)
    );
  };
  if (links === undefined) return !hasQuorum();
  const coordinators = owners.filter((id) => links.coordinates(id));
  return coordinators.length === 0 || !coordinators.every(hasQuorum);
}

export function partitionsWhere(layout: Layout, test: (partition: number) => boolean): number[] {
  const partitions: number[] = [];
  for (let partition = 0; partition < layout.partitionCount; partition++) {
    if (test(partition)) partitions.push(partition);
  }
  return partitions;
}

/** Returns the number of replicas that a request through `self` needs with the default R or W. */
export function defaultQuorum(
  layout: Layout,
  config: Pick<NodeConfig, "r" | "w">,
  self: NodeId,
): number {
  const regions = regionsOf(layout.nodes, layout);
  const countOf = (level: NodeConfig["r"]): number => {
    const own = regions.filter(({ name }) => name === layout.regionOf(self));
    const parts = isLocalLevel(level) ? own : level === "each-quorum" ? regions : [layout];
    return parts.reduce(
      (sum, { ownersEach }) => sum + (levelCount(level, ownersEach) ?? ownersEach),
      0,
    );
  };
  return Math.max(countOf(config.r), countOf(config.w));
}

/** Says what each member counts for, from the conditions of those that have responded. */
export class Replicas {
  readonly running: readonly NodeCondition[];
  readonly links: Links;
  /** The highest default quorum of any member. */
  readonly quorum: number;
  readonly #byId: ReadonlyMap<string, NodeCondition>;
  readonly #refilling: ReadonlyMap<string, ReadonlySet<number>>;
  readonly #recovering: ReadonlyMap<string, ReadonlySet<number>>;

  constructor(conditions: readonly NodeCondition[]) {
    const running = conditions.filter(({ state }) => state === "running");
    this.running = running;
    this.links = new Links(running);
    this.quorum = Math.max(1, ...conditions.map(({ quorum }) => quorum));
    this.#byId = new Map(conditions.map((each) => [each.id, each]));
    this.#refilling = new Map(running.map((each) => [each.id, new Set(each.refilling)]));
    this.#recovering = new Map(running.map((each) => [each.id, new Set(each.recoveringLogs)]));
  }

  get(member: string): NodeCondition | undefined {
    return this.#byId.get(member);
  }

  readonly reads = (member: string, partition: number): boolean =>
    this.#refilling.get(member)?.has(partition) === false;

  readonly writes = (member: string): boolean =>
    this.#refilling.has(member) && this.get(member)!.full === null;

  readonly votes = (member: string, partition: number): boolean =>
    this.#recovering.get(member)?.has(partition) === false;
}
