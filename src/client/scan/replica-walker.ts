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
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import { isLocalLevel, levelCount } from "../../core/model/ring/level.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Level } from "../../core/protocol/requests.ts";
import { sleep } from "../request/clock.ts";
import { MOVE_RETRY_DELAY_MS, MOVES_MAX, type ReadFailure } from "./read-replica.ts";
import type { RowBackend } from "./row-backend.ts";

export interface ReplicaWalk<Result> {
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
  /** Decides in place of `r` whether an attempt suffices although some nodes have failed. */
  isEnough?(result: Result): boolean;
}

export interface NodeSource {
  readonly node: NodeId;
  readonly partitions: readonly number[];
  readonly isHinted: boolean;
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

export class ReplicaWalker {
  readonly #backend: RowBackend;
  readonly #retryWindowMs: number;
  /** Replicas that did not respond. Listings of their partitions read hints from the start. */
  readonly #unresponsive: Set<NodeId> = new Set();

  constructor(backend: RowBackend, retryWindowMs: number) {
    this.#backend = backend;
    this.#retryWindowMs = retryWindowMs;
  }

  /** `incomplete` is the first partition for which too few nodes were read. */
  async walk<Result>(
    walk: ReplicaWalk<Result>,
  ): Promise<{ readonly result: Result; readonly incomplete?: IncompletePartition }> {
    const { partitions, r } = walk;
    const withHints = walk.sources === "replicas-and-hints";
    const deadlineAt = performance.now() + this.#retryWindowMs;
    for (let moves = 0; ;) {
      const layout = this.#backend.layout();
      const sources = partitions.map((each) => this.#sourcesOf(layout, each, walk));
      const result = walk.begin(layout);
      const failures = [
        ...(await this.#read(sources, walk, result, true)),
        ...(await this.#read(sources, walk, result, false)),
      ];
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
      const isDown = incomplete.failures.every((each) => each.isUnresponsive);
      if (withHints && first.others === undefined && isDown) {
        // A concurrent walk may have read another partition from these nodes meanwhile.
        for (const { node } of incomplete.failures) this.#unresponsive.add(node);
        continue;
      }
      // Nodes recover, and a moved partition soon appears in the layout.
      const isLate = performance.now() >= deadlineAt;
      await sleep(MOVE_RETRY_DELAY_MS);
      const { owners } = this.#sourcesOf(this.#backend.layout(), first.partition, walk);
      const isMoved = owners.join() !== first.owners.join() && ++moves < MOVES_MAX;
      if (isLate && !isMoved) return { result, incomplete };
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
  ): Promise<readonly NodeFailure[]> {
    const byNode = new Map<NodeId, number[]>();
    for (const { partition, owners, others = [] } of sources) {
      for (const node of isHinted ? others : owners) {
        if (!byNode.has(node)) byNode.set(node, []);
        byNode.get(node)!.push(partition);
      }
    }
    const reads: Promise<NodeFailure | undefined>[] = [];
    for (const [node, partitions] of byNode) {
      const read = walk.read(result, { node, partitions, isHinted }).then((failure) => {
        if (failure?.isUnresponsive === true) this.#unresponsive.add(node);
        else if (!isHinted) this.#unresponsive.delete(node);
        return failure;
      });
      reads.push(read);
      if (walk.sources === "one-replica" && (await read) === undefined) break;
    }
    return (await Promise.all(reads)).filter((failure) => failure !== undefined);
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
    ofOwners.every(({ isUnresponsive }) => isUnresponsive) &&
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
