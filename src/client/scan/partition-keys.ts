/**
 * Lists the keys of some partitions without missing any write that was acknowledged at quorum.
 *
 *     all replicas list their keys ────────────────▶ complete: one of them has each write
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
import { failed } from "../../core/protocol/outcomes.ts";
import type { Level } from "../../core/protocol/requests.ts";
import { binaryToBytes, bytesToBinary } from "../../core/base/utf8.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { isLocalLevel, levelCount } from "../../core/model/ring/level.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import {
  type KeySelection,
  listingPosition,
  parseListingPosition,
} from "../../core/storage/key-listing.ts";
import { sleep } from "../request/clock.ts";
import { KeyUnion } from "./key-union.ts";
import { readReplica, type ReadFailure } from "./read-replica.ts";
import type { RetryingCalls } from "./retrying-calls.ts";
import { ScanFailure } from "./scan-failure.ts";

/** Allows for nodes that are restarting, or that have recovered but were not rechecked yet. */
const RETRY_WINDOW_MS = 3_000;
const RETRY_DELAY_MS = 100;

export interface KeyListing extends KeySelection {
  /** The position at which the listing starts. It is not after the first partition. */
  readonly from: string;
  /** The number of replicas that suffices. The default is as many as needed to miss no key. */
  readonly r: Level;
  /** Whether the bucket is known to have sloppy quorums, even if no node says so. */
  readonly isSloppy?: boolean;
  readonly signal?: AbortSignal | undefined;
}

/** The nodes that list one partition. */
interface PartitionSources {
  readonly partition: number;
  readonly owners: readonly NodeId[];
  /** The nodes that list their hints. Undefined unless a replica is down. */
  readonly others: readonly NodeId[] | undefined;
}

interface NodeFailure extends ReadFailure {
  readonly node: NodeId;
  /** The partitions that the node has not listed completely. */
  readonly partitions: readonly number[];
}

export class PartitionKeys {
  readonly #calls: RetryingCalls;
  readonly #retryWindowMs: number;
  /** Replicas that did not respond. Listings of their partitions read hints from the start. */
  readonly #unresponsive: Set<NodeId> = new Set();

  constructor(calls: RetryingCalls, retryWindowMs: number = RETRY_WINDOW_MS) {
    this.#calls = calls;
    this.#retryWindowMs = retryWindowMs;
  }

  /**
   * The union ends before the first partition for which too few nodes are reachable. Rejects with a
   * ScanFailure if that is the first one of the listing. The caller must list the keys of a
   * bucket again if it has moved meanwhile.
   */
  async list(listing: KeyListing): Promise<KeyUnion> {
    const { partitions, r } = listing;
    const deadlineAt = performance.now() + this.#retryWindowMs;
    for (;;) {
      const layout = this.#calls.backend.layout();
      const sources = partitions.map((partition) => this.#sourcesOf(layout, partition, r));
      const union = new KeyUnion(layout.partitioner, listingPosition(partitions.at(-1)! + 1));
      const failures = [
        ...(await this.#read(sources, listing, union, true)),
        ...(await this.#read(sources, listing, union, false)),
      ];
      const isStrict = union.isStrict && listing.isSloppy !== true;
      const failuresOf = ({ partition, owners }: PartitionSources): readonly NodeFailure[] =>
        failures.filter(({ node, partitions: unlisted }) => {
          return unlisted.includes(partition) && (!isStrict || owners.includes(node));
        });
      const incomplete = sources.find((each) => !isComplete(layout, r, each, failuresOf(each)));
      if (incomplete === undefined) return union;
      union.endAt(listingPosition(incomplete.partition));
      if (incomplete !== sources[0]) return union;
      const own = failuresOf(incomplete);
      // A replica has just become unresponsive. Start again, this time including hints.
      if (incomplete.others === undefined && own.every((each) => each.isUnresponsive)) continue;
      // Retry for a while, because nodes recover and a moved partition soon appears in the layout.
      if (performance.now() > deadlineAt) throw quorumFailure(incomplete, own);
      await sleep(RETRY_DELAY_MS);
    }
  }

  #sourcesOf(layout: Layout, partition: number, r: Level): PartitionSources {
    const owners = isLocalLevel(r)
      ? layout.localOwners(partition, this.#calls.backend.region ?? "")
      : layout.owners(partition);
    const isAnyDown = owners.some((owner) => this.#unresponsive.has(owner));
    if (!isAnyDown) return { partition, owners, others: undefined };
    const others = layout.nodes.filter(({ id, region = "" }) => {
      const isInScope = !isLocalLevel(r) || region === layout.regionOf(owners[0]!);
      return isInScope && !owners.includes(id);
    });
    return { partition, owners, others: others.map(({ id }) => id) };
  }

  async #read(
    sources: readonly PartitionSources[],
    listing: KeyListing,
    union: KeyUnion,
    isHinted: boolean,
  ): Promise<readonly NodeFailure[]> {
    const byNode = new Map<NodeId, number[]>();
    for (const { partition, owners, others = [] } of sources) {
      for (const node of isHinted ? others : owners) {
        if (!byNode.has(node)) byNode.set(node, []);
        byNode.get(node)!.push(partition);
      }
    }
    const reading = [...byNode].map(async ([node, partitions]) => {
      const failure = await this.#readOne(node, { ...listing, partitions }, union, isHinted);
      if (failure?.isUnresponsive === true) this.#unresponsive.add(node);
      else if (!isHinted) this.#unresponsive.delete(node);
      return failure ?? [];
    });
    return (await Promise.all(reading)).flat();
  }

  async #readOne(
    node: NodeId,
    listing: KeyListing,
    union: KeyUnion,
    isHinted: boolean,
  ): Promise<NodeFailure | undefined> {
    const { partitions, prefix, withTuples, signal } = listing;
    const query = { kind: "keys-request", partitions, isHinted, prefix, withTuples } as const;
    let { from, limit } = listing;
    const failure = await readReplica(this.#calls, node, {
      nextRequest: (epoch) => ({ ...query, epoch, position: binaryToBytes(from), limit }),
      signal,
      onSlice: (slice) => union.add(slice),
      stopsAfter: ({ records, damaged, next }) => {
        from = bytesToBinary(next);
        limit -= records.length + damaged.length;
        if (limit <= 0) union.endAt(from);
        return from >= union.end;
      },
    });
    const reached = parseListingPosition(from).partition;
    return (
      failure && { ...failure, node, partitions: partitions.filter((each) => each >= reached) }
    );
  }
}

/** Whether enough nodes have listed a partition, although these have failed to. */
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

function quorumFailure(
  { partition, owners }: PartitionSources,
  failures: readonly ReadFailure[],
): ScanFailure {
  const problems = failures.map(({ problem }) => problem).join("; ");
  const detail = `keys of partition ${partition} may be missing: ${problems}`;
  // This many replicas intersect every majority.
  const needed = owners.length - (owners.length >> 1);
  const got = Math.max(0, owners.length - failures.length);
  return new ScanFailure(failed("QUORUM_NOT_MET", detail, { needed, got }));
}
