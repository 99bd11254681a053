/**
 * One page of a secondary index: the merge of the members' results (`index-query.ts`). See
 * docs/internals/secondary-indexes.md.
 *
 * A member lists positions from its own rows, so they are only candidates. The caller reads each
 * key like any other, and keeps it if its value matches. A value that a read quorum would return is
 * on one of its replicas, so the candidates of a read quorum of every partition miss nothing.
 */
import type { DeclaredLevel } from "../model/buckets/catalogue.ts";
import { type IndexSpan, keyAt, positionBounds, positionIn } from "../model/buckets/index-entry.ts";
import { boundAfter, type Key, type KeyBounds } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import { isLocalLevel } from "../model/buckets/level.ts";
import type { NodeId } from "../model/node-id.ts";
import { isValidKey } from "../model/keys/tuple.ts";
import { COMPLETE, type IndexQuery, type IndexResult } from "./index-query.ts";
import { mayHaveSkipped } from "./skipped-entries.ts";

/** What a caller asks for. The bounds are entries. */
export interface IndexSelection extends KeyBounds {
  readonly bucket: string;
  readonly paths: readonly string[];
  readonly reverse: boolean;
  readonly isLinearizable: boolean;
  /** A key of the only partition that can have matches, if there is such a partition. */
  readonly partitionOf: Key | undefined;
  /** The default is that of the members. */
  readonly r: DeclaredLevel | undefined;
  /** The region to which a local level refers. */
  readonly region: string;
}

export interface IndexCandidates {
  readonly positions: readonly string[];
  /** The keys of those positions, and the unindexed keys. */
  readonly keys: readonly Key[];
  /** The position after which the next page starts, or undefined if this is the last one. */
  readonly next: string | undefined;
}

export class IndexPage {
  readonly query: IndexQuery;
  /** The members to ask. */
  readonly members: readonly NodeId[];
  readonly #layout: Layout;
  readonly #selection: IndexSelection;
  /** The page covers the partitions before this one, from the first value of `#covered` on. */
  readonly #partitionEnd: number;
  readonly #results: Map<NodeId, IndexResult> = new Map();
  readonly #lacking: Map<NodeId, ReadonlySet<number>> = new Map();
  /** The first partition that is not known to have its quorum. */
  #covered: number;

  /** Whether a page of the selection can end at this position. */
  static selects(selection: IndexSelection, position: string): boolean {
    const { from, to } = positionBounds(selection);
    return position >= from && position < to && isValidKey(keyAt(selection.bucket, position));
  }

  constructor(layout: Layout, selection: IndexSelection, after: string | undefined, limit: number) {
    const { bucket, paths, reverse, isLinearizable, partitionOf, r, region } = selection;
    const { partitioner, partitionCount, epoch } = layout;
    const only = partitionOf
      ? partitioner.of(partitionOf)
      : partitioner.groupPartitionOf(`${bucket}/`);
    let { from, to } = positionBounds(selection);
    if (after !== undefined && reverse) to = after < to ? after : to;
    if (after !== undefined && !reverse) from = after < from ? from : boundAfter(after);
    this.query = { epoch, bucket, paths, from, to, reverse, isLinearizable, limit };
    this.#layout = layout;
    this.#selection = selection;
    this.#covered = only ?? 0;
    this.#partitionEnd = only === undefined ? partitionCount : only + 1;
    const members = only === undefined ? layout.nodes.map(({ id }) => id) : layout.owners(only);
    const isLocal = layout.regions.length > 1 && isLocalLevel(r);
    this.members = isLocal ? members.filter((id) => layout.regionOf(id) === region) : members;
  }

  /** `elapsedMs` is the time since the first request for this page. */
  add(member: NodeId, result: IndexResult, elapsedMs: number): void {
    if (this.query.isLinearizable && mayHaveSkipped(result.msSinceSkip, elapsedMs)) return;
    this.#results.set(member, result);
    this.#lacking.set(member, new Set(result.lacking));
  }

  /** Whether a read quorum of every partition has responded. */
  get isCovered(): boolean {
    while (this.#covered < this.#partitionEnd && this.hasQuorum(this.#covered)) this.#covered++;
    return this.#covered === this.#partitionEnd;
  }

  get responseCount(): number {
    return this.#results.size;
  }

  /**
   * The mean progress of the members that have responded, from 0 to 1. A member with an old layout
   * may be cut off and never learn of the index, so it counts only while the page needs it.
   */
  get progress(): number {
    const isCounted = ({ epoch }: IndexResult): boolean =>
      epoch >= this.query.epoch || !this.isCovered;
    const all = [...this.#results.values()];
    const results = all.some(isCounted) ? all.filter(isCounted) : all;
    return results.reduce((sum, each) => sum + each.progress, 0) / COMPLETE / (results.length || 1);
  }

  hasQuorum(partition: number): boolean {
    const layout = this.#layout;
    const [first] = this.#results.values();
    const { isLinearizable, r: level } = this.#selection;
    const r = isLinearizable ? "quorum" : (level ?? first?.r ?? "quorum");
    const counts = (member: NodeId): boolean => {
      const isCurrent = (this.#results.get(member)?.epoch ?? -1) >= layout.epochOf(partition);
      return isCurrent && !this.#lacking.get(member)!.has(partition);
    };
    return this.#replicaSets(layout.owners(partition), r).every((owners) => {
      return owners.filter(counts).length >= neededOf(r, owners.length);
    });
  }

  /** Returns the keys to read. A member that has more positions gives no information after them. */
  candidates(): IndexCandidates {
    const { bucket, limit } = this.query;
    const results = [...this.#results.values()];
    const all = [...new Set(results.flatMap(({ positions }) => positions))].sort(this.compare);
    const positions = all.slice(0, limit);
    const hasMore = all.length > limit || results.some((each) => each.hasMore);
    const keys = new Set(positions.map((position) => keyAt(bucket, position)));
    for (const { unindexed } of results) for (const key of unindexed) keys.add(key);
    return { positions, keys: [...keys], next: hasMore ? positions.at(-1) : undefined };
  }

  /** Returns the part of the page up to and including a position, or else all of the rest. */
  spanUpTo(last: string | undefined): IndexSpan {
    const { paths, reverse } = this.query;
    const from = last !== undefined && reverse ? last : this.query.from;
    const to = last !== undefined && !reverse ? boundAfter(last) : this.query.to;
    const entries = { from: this.#selection.from, to: this.#selection.to };
    return { paths, reverse, entries, positions: { from, to } };
  }

  /** Returns the position of a key that has this value, if it belongs to the page. */
  positionOf(key: Key, value: Uint8Array, next: string | undefined): string | undefined {
    return positionIn(this.spanUpTo(next), key, value);
  }

  /** Orders positions in the direction of the query. */
  readonly compare = (left: string, right: string): number => {
    if (left === right) return 0;
    return left < right === this.query.reverse ? 1 : -1;
  };

  #replicaSets(owners: readonly NodeId[], r: DeclaredLevel): readonly (readonly NodeId[])[] {
    const layout = this.#layout;
    if (layout.regions.length < 2 || !(isLocalLevel(r) || r === "each-quorum")) return [owners];
    const inRegion = (region: string): readonly NodeId[] =>
      owners.filter((id) => layout.regionOf(id) === region);
    if (isLocalLevel(r)) return [inRegion(this.#selection.region)];
    return layout.regions.map(inRegion).filter((some) => some.length > 0);
  }
}

function neededOf(r: DeclaredLevel, replicas: number): number {
  if (typeof r === "number") return r;
  if (r === "one" || r === "local-one") return 1;
  return r === "all" ? replicas : (replicas >> 1) + 1;
}
