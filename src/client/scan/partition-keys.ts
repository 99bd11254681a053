/** Lists the keys of some partitions without missing any write that was acknowledged at quorum. */
import { failed } from "../../core/protocol/outcomes.ts";
import type { Level } from "../../core/protocol/requests.ts";
import { mayHaveSkipped, NO_SKIP_MS } from "../../core/protocol/skipped-entries.ts";
import { binaryToBytes, bytesToBinary } from "../../core/base/utf8.ts";
import {
  type KeySelection,
  listingPosition,
  parseListingPosition,
} from "../../core/storage/key-listing.ts";
import type { RetryOptions } from "../request/call-retries.ts";
import { type ClientClock, SYSTEM_CLOCK } from "../request/clock.ts";
import { KeyUnion } from "./key-union.ts";
import { type ReadFailure, readReplica } from "./read-replica.ts";
import {
  type IncompletePartition,
  type NodeFailure,
  type NodeSource,
  ReplicaWalker,
} from "./replica-walker.ts";
import type { RowBackend } from "./row-backend.ts";
import { ScanFailure } from "./scan-failure.ts";

export interface KeyListing extends KeySelection, RetryOptions {
  /** The position at which the listing starts. It is not after the first partition. */
  readonly from: string;
  /** The number of replicas that suffices. The default is as many as needed to miss no key. */
  readonly r: Level;
  /** Whether the bucket is known to have sloppy quorums, even if no node says so. */
  readonly isSloppy?: boolean;
  readonly withValues?: boolean;
}

export class PartitionKeys {
  readonly #rows: RowBackend;
  readonly #clock: ClientClock;
  readonly #walker: ReplicaWalker;

  constructor(rows: RowBackend) {
    this.#rows = rows;
    this.#clock = rows.clock ?? SYSTEM_CLOCK;
    this.#walker = new ReplicaWalker(rows);
  }

  /**
   * The union ends before the first partition for which too few nodes are reachable. Rejects with a
   * ScanFailure if that is the first one of the listing. The caller must list the keys of a
   * bucket again if it has moved meanwhile.
   */
  async list(listing: KeyListing): Promise<KeyUnion> {
    const { partitions, r, signal, timeoutMs } = listing;
    let [startedAt, epoch] = [0, 0];
    const { result, incomplete } = await this.#walker.walk<KeyUnion>({
      partitions,
      r,
      signal,
      timeoutMs,
      sources: "replicas-and-hints",
      begin: (layout) => {
        [startedAt, epoch] = [this.#clock.now(), layout.epoch];
        return new KeyUnion(layout, listingPosition(partitions.at(-1)! + 1));
      },
      read: (union, source) => this.#read(listing, union, source, { startedAt, epoch }),
      isStrict: (union) => union.isStrict && listing.isSloppy !== true,
    });
    if (incomplete === undefined) return result;
    if (incomplete.partition === partitions[0]) throw quorumFailure(incomplete);
    result.endAt(listingPosition(incomplete.partition));
    return result;
  }

  async #read(
    listing: KeyListing,
    union: KeyUnion,
    { node, partitions, isHinted, isLeft }: NodeSource,
    attempt: { readonly startedAt: number; readonly epoch: number },
  ): Promise<NodeFailure | undefined> {
    const { prefix, withTuples, withValues = false, signal } = listing;
    const kind = "keys-request";
    const query = { kind, partitions, isHinted, prefix, withTuples, withValues } as const;
    let { from, limit } = listing;
    let skip: ReadFailure | undefined;
    const unread = await readReplica(this.#rows, node, {
      nextRequest: (epoch) => ({ ...query, epoch, position: binaryToBytes(from), limit }),
      signal,
      isLeft,
      onSlice: (slice) => union.add(slice),
      stopsAfter: ({ records, damaged, next, msSinceSkip = NO_SKIP_MS }) => {
        if (mayHaveSkipped(msSinceSkip, this.#clock.now() - attempt.startedAt)) {
          skip = { problem: `${node} has just skipped entries of a commit log`, isOutdated: false };
          return true;
        }
        union.addValues(records);
        if (next.length === 0) return true;
        from = bytesToBinary(next);
        limit -= records.length + damaged.length;
        if (limit <= 0) union.endAt(from);
        return from >= union.end;
      },
    });
    const failure = unread ?? skip;
    const reached = failure === undefined ? Infinity : parseListingPosition(from).partition;
    // Rule L51: A request is repeated with a later epoch, but its node was chosen for the old one.
    const layout = this.#rows.layout();
    const missed = partitions.filter((each) => {
      return each >= reached || layout.epochOf(each) > attempt.epoch;
    });
    if (failure === undefined && missed.length === 0) return undefined;
    const outdated = { problem: "the layout has changed", isOutdated: true };
    return { ...(failure ?? outdated), node, partitions: missed };
  }
}

function quorumFailure({ partition, owners, failures }: IncompletePartition): ScanFailure {
  const problems = failures.map(({ problem }) => problem).join("; ");
  const detail = `keys of partition ${partition} may be missing: ${problems}`;
  // This many replicas intersect every majority.
  const needed = owners.length - (owners.length >> 1);
  const got = Math.max(0, owners.length - failures.length);
  return new ScanFailure(failed("QUORUM_NOT_MET", detail, { needed, got }));
}
