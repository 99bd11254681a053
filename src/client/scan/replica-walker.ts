/**
 * Chooses the nodes from which a listing or a backup reads some partitions, decides whether enough
 * of them have been read, and otherwise starts again.
 *
 *     all replicas are read ───────────────────────▶ complete: one of them has each write
 *     a replica is down ─▶ other nodes list hints
 *                       ─▶ live replicas list keys ─▶ complete, if fewer nodes are
 *                                                     unresponsive than a write quorum
 *
 * A quorum write is stored on a majority of N nodes, but only one of them must be a primary
 * replica. While a replica is down, the hints on fallbacks must therefore be included. Hints are
 * listed first: a hint that has been delivered by then is found on its replica, which is queried
 * afterwards. Each node gets one request for all its partitions.
 *
 * With strict quorums, the replicas alone have every such write, so only they need to respond.
 *
 * A replica counts as down if it is silent, is refilling, or responds long after enough others.
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import { isLocalLevel, levelCount } from "../../core/model/buckets/level.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Level } from "../../core/protocol/requests.ts";
import { SILENCE_MS } from "../../core/retry/retries.ts";
import { awaitNodes, CallRetries, type RetryOptions } from "../request/call-retries.ts";
import type { ReadFailure } from "./read-replica.ts";
import type { RowBackend } from "./row-backend.ts";

export interface ReplicaWalk<Result> extends RetryOptions {
  readonly partitions: readonly number[];
  /** The number of replicas that suffices. The default is as many as needed to miss no key. */
  readonly r: Level;
  /** With `one-replica`, the replicas of a single partition are tried in turn. */
  readonly sources: "one-replica" | "replicas-and-hints";
  /** Returns the empty result of an attempt. */
  begin(layout: Layout): Result;
  read(result: Result, source: NodeSource): Promise<NodeFailure | undefined>;
  /** Whether the rows have strict quorums. */
  isStrict?(result: Result): boolean;
  /** Whether the other members list their hints although every replica responds. */
  needsHints?(layout: Layout): boolean;
  /**
   * Decides in place of `r` whether an attempt suffices although some nodes have failed. Such a
   * walk leaves the waiting for nodes to `read`, and starts again only for a later layout.
   */
  isEnough?(result: Result): boolean;
}

export interface NodeSource {
  readonly node: NodeId;
  readonly partitions: readonly number[];
  readonly isHinted: boolean;
  /** Whether the walk has gone on without the node. The read must then not change the result. */
  readonly isLeft: () => boolean;
}

export interface NodeFailure extends ReadFailure {
  readonly node: NodeId;
  /** The partitions that were not read completely. */
  readonly partitions: readonly number[];
}

/** The nodes from which one partition is read. */
interface PartitionSources {
  readonly partition: number;
  readonly owners: readonly NodeId[];
  /** The nodes that list their hints. Undefined unless a replica is down. */
  readonly others: readonly NodeId[] | undefined;
}

export interface IncompletePartition extends PartitionSources {
  readonly failures: readonly NodeFailure[];
}

/** A replica that was down gets only this much longer than the others. */
const RETURN_MS = 50;

export class ReplicaWalker {
  readonly #backend: RowBackend;
  /** Replicas that did not respond. Listings of their partitions read hints from the start. */
  readonly #unresponsive: Set<NodeId> = new Set();

  constructor(backend: RowBackend) {
    this.#backend = backend;
  }

  /** `incomplete` is the first partition for which too few nodes were read. */
  async walk<Result>(
    walk: ReplicaWalk<Result>,
  ): Promise<{ readonly result: Result; readonly incomplete?: IncompletePartition }> {
    const { partitions, r } = walk;
    const withHints = walk.sources === "replicas-and-hints";
    for (const retries = new CallRetries(this.#backend, walk); ;) {
      const layout = this.#backend.layout();
      const sources = partitions.map((each) => this.#sourcesOf(layout, each, walk));
      const result = walk.begin(layout);
      const failures = await this.#read(sources, walk, result, true);
      const canDoWithout = (late: readonly NodeFailure[]): boolean =>
        sources.every(({ partition, owners, others = [] }) => {
          const its = [...failures, ...late].filter((each) => each.partitions.includes(partition));
          return isComplete(layout, r, { partition, owners, others }, its);
        });
      const mayLeave = walk.isEnough === undefined ? canDoWithout : undefined;
      failures.push(...(await this.#read(sources, walk, result, false, mayLeave)));
      const isStrict = walk.isStrict?.(result) === true;
      const failuresOf = ({ partition, owners }: PartitionSources): readonly NodeFailure[] =>
        failures.filter(({ node, partitions: unread }) => {
          return unread.includes(partition) && (!isStrict || owners.includes(node));
        });
      const first = sources.find((each) => {
        if (walk.isEnough === undefined) return !isComplete(layout, r, each, failuresOf(each));
        const lacksHints = withHints && each.others === undefined;
        return failures.length > 0 && (lacksHints || !walk.isEnough(result));
      });
      if (first === undefined) return { result };
      const incomplete = { ...first, failures: failuresOf(first) };
      if (first !== sources[0]) return { result, incomplete };
      // If a replica has just become unresponsive, the next attempt includes hints.
      const isDown = incomplete.failures.every((each) => !each.isOutdated);
      if (withHints && first.others === undefined && isDown) {
        // A concurrent walk may have read another partition from these nodes meanwhile.
        for (const { node } of incomplete.failures) this.#unresponsive.add(node);
        continue;
      }
      const isMoved = !isDown || this.#backend.layout().epochOf(first.partition) > layout.epoch;
      const mayRetry = isMoved || walk.isEnough === undefined;
      if (!mayRetry || !(await retries.wait())) return { result, incomplete };
    }
  }

  #sourcesOf<Result>(
    layout: Layout,
    partition: number,
    walk: ReplicaWalk<Result>,
  ): PartitionSources {
    const { r, sources } = walk;
    const owners = isLocalLevel(r)
      ? layout.localOwners(partition, this.#backend.region ?? "")
      : layout.owners(partition);
    const isAnyDown = owners.some((owner) => this.#unresponsive.has(owner));
    const needsHints = isAnyDown || walk.needsHints?.(layout) === true;
    if (sources === "one-replica" || !needsHints) return { partition, owners, others: undefined };
    const others = layout.nodes.filter(({ id, region = "" }) => {
      const isInScope = !isLocalLevel(r) || region === layout.regionOf(owners[0]!);
      return isInScope && !owners.includes(id);
    });
    return { partition, owners, others: others.map(({ id }) => id) };
  }

  async #read<Result>(
    sources: readonly PartitionSources[],
    walk: ReplicaWalk<Result>,
    result: Result,
    isHinted: boolean,
    canDoWithout?: (failures: readonly NodeFailure[]) => boolean,
  ): Promise<NodeFailure[]> {
    const byNode = new Map<NodeId, number[]>();
    for (const { partition, owners, others = [] } of sources) {
      for (const node of isHinted ? others : owners) {
        if (!byNode.has(node)) byNode.set(node, []);
        byNode.get(node)!.push(partition);
      }
    }
    // A node counts as failed until it has been read.
    const failures = new Map<NodeId, NodeFailure>();
    const open = new Set<NodeId>();
    const reads: Promise<void>[] = [];
    let isOver = false;
    for (const [node, partitions] of byNode) {
      failures.set(node, { node, partitions, problem: `${node} is slow`, isOutdated: false });
      open.add(node);
      const source = { node, partitions, isHinted, isLeft: () => isOver };
      const read = walk.read(result, source).then((failure) => {
        if (failure?.isOutdated === false) this.#unresponsive.add(node);
        else if (!isHinted && !isOver) this.#unresponsive.delete(node);
        open.delete(node);
        if (failure === undefined) failures.delete(node);
        else failures.set(node, failure);
      });
      reads.push(read);
      if (walk.sources === "one-replica" && (await read.then(() => !failures.has(node)))) break;
    }
    await awaitNodes(reads, () => {
      if (open.size === 0 || canDoWithout?.([...failures.values()]) !== true) return Infinity;
      return [...open].every((node) => this.#unresponsive.has(node)) ? RETURN_MS : SILENCE_MS;
    });
    isOver = true;
    for (const node of open) this.#unresponsive.add(node);
    return [...failures.values()];
  }
}

/** Whether enough nodes were read for a partition, despite these failures. */
function isComplete(
  layout: Layout,
  r: Level,
  { owners, others }: PartitionSources,
  failures: readonly NodeFailure[],
): boolean {
  const ofOwners = failures.filter(({ node }) => owners.includes(node));
  if (ofOwners.length === 0) return true;
  const responded = owners.filter((owner) => !ofOwners.some(({ node }) => node === owner));
  if (r !== "default" && isMet(layout, r, owners, responded)) return true;
  return (
    others !== undefined &&
    ofOwners.every(({ isOutdated }) => !isOutdated) &&
    failures.length < (owners.length >> 1) + 1 &&
    (r !== "each-quorum" || layout.regions.length < 2)
  );
}

function isMet(
  layout: Layout,
  r: Exclude<Level, "default">,
  owners: readonly NodeId[],
  responded: readonly NodeId[],
): boolean {
  return owners.every((owner) => {
    const count = (nodes: readonly NodeId[]): number =>
      nodes.filter((id) => r !== "each-quorum" || layout.regionOf(id) === layout.regionOf(owner))
        .length;
    return count(responded) >= (levelCount(r, count(owners)) ?? count(owners));
  });
}
