/**
 * Lists the keys of a partition without missing any write that was acknowledged at quorum.
 *
 *     all replicas list their keys ────────────────▶ complete: one of them has each write
 *     a replica is down ─▶ other nodes list hints
 *                       ─▶ live replicas list keys ─▶ complete, if fewer nodes are
 *                                                     unresponsive than a write quorum
 *
 * A quorum write is stored on a majority of N nodes, but only one of them must be a primary
 * replica. While a replica is down, the hints on fallbacks must therefore be included. Hints are
 * listed first: a hint that has been delivered by then is found on its replica, which is queried
 * afterwards.
 */
import { failed } from "../../core/protocol/outcomes.ts";
import type { Level } from "../../core/protocol/requests.ts";
import { boundAfter, isOrdered, userKeyOf } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { isLocalLevel, levelCount } from "../../core/model/ring/level.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { NO_TUPLES } from "../../core/wire/bulk-codec.ts";
import { sleep } from "../request/clock.ts";
import { KeyUnion, type ListingStart } from "./key-union.ts";
import { readReplica, type ReadFailure } from "./read-replica.ts";
import type { RetryingCalls } from "./retrying-calls.ts";
import { ScanFailure } from "./scan-failure.ts";

/** Allows for nodes that are restarting, or that have recovered but were not rechecked yet. */
const RETRY_WINDOW_MS = 3_000;
const RETRY_DELAY_MS = 100;
/** A listing ends once a node has returned this many tuple keys. */
const TUPLES_MAX = 2_048;

export interface KeyRange extends ListingStart {
  readonly partition: number;
  /** Selects the keys, as for `isSelected`. */
  readonly keyPrefix: string;
  readonly withTuples: boolean;
  /** The number of replicas that suffices. The default is as many as needed to miss no key. */
  readonly r: Level;
  /** Lists only enough keys to show which buckets have any. */
  readonly isFirstOnly?: boolean;
  readonly signal?: AbortSignal | undefined;
}

export interface KeyLister {
  /** Rejects with a ScanFailure if too few nodes are reachable. */
  list(range: KeyRange): Promise<KeyUnion>;
}

export class PartitionKeys implements KeyLister {
  readonly #calls: RetryingCalls;
  readonly #retryWindowMs: number;
  /** Replicas that did not respond. Listings of their partitions read hints from the start. */
  readonly #unresponsive: Set<NodeId> = new Set();

  constructor(calls: RetryingCalls, retryWindowMs: number = RETRY_WINDOW_MS) {
    this.#calls = calls;
    this.#retryWindowMs = retryWindowMs;
  }

  async list(range: KeyRange): Promise<KeyUnion> {
    const deadlineAt = performance.now() + this.#retryWindowMs;
    for (;;) {
      const layout = this.#calls.backend.layout();
      const owners = isLocalLevel(range.r)
        ? layout.localOwners(range.partition, this.#calls.backend.region ?? "")
        : layout.owners(range.partition);
      const isAnyDown = owners.some((owner) => this.#unresponsive.has(owner));
      const union = new KeyUnion(range);
      const hintFailures = isAnyDown ? await this.#readHints(layout, owners, range, union) : [];
      const results = await this.#read(owners, range, union);
      const failures = failuresOf(results);
      if (failures.length === 0) return union;
      const responded = owners.filter((_, at) => results[at] === undefined);
      if (range.r !== "default" && isMet(layout, range.r, owners, responded)) return union;
      const allUnresponsive = failures.every(({ isUnresponsive }) => isUnresponsive);
      const isEnough =
        failures.length + hintFailures.length < (owners.length >> 1) + 1 &&
        (range.r !== "each-quorum" || layout.regions.length < 2);
      if (isAnyDown && allUnresponsive && isEnough) return union;
      // A replica has just become unresponsive. Start again, this time including hints.
      if (!isAnyDown && allUnresponsive) continue;
      // Retry for a while, because nodes recover and a moved partition soon appears in the layout.
      if (performance.now() > deadlineAt) {
        throw quorumFailure(range, owners, [...failures, ...hintFailures]);
      }
      await sleep(RETRY_DELAY_MS);
    }
  }

  async #read(
    owners: readonly NodeId[],
    range: KeyRange,
    union: KeyUnion,
  ): Promise<readonly (ReadFailure | undefined)[]> {
    const reading = async (owner: NodeId): Promise<ReadFailure | undefined> => {
      const failures = await this.#readOne(owner, range, union, false);
      if (failures?.isUnresponsive === true) this.#unresponsive.add(owner);
      else this.#unresponsive.delete(owner);
      return failures;
    };
    return Promise.all(owners.map(reading));
  }

  /**
   * Reads hints from the nodes that are not replicas. Replicas are queried for their rows anyway.
   */
  async #readHints(
    layout: Layout,
    owners: readonly NodeId[],
    range: KeyRange,
    union: KeyUnion,
  ): Promise<readonly ReadFailure[]> {
    const others = layout.nodes.filter(({ id, region = "" }) => {
      const isInScope = !isLocalLevel(range.r) || region === layout.regionOf(owners[0]!);
      return isInScope && !owners.includes(id);
    });
    const reading = others.map(({ id }) => this.#readOne(id, range, union, true));
    return failuresOf(await Promise.all(reading));
  }

  #readOne(
    node: NodeId,
    range: KeyRange,
    union: KeyUnion,
    isHinted: boolean,
  ): Promise<ReadFailure | undefined> {
    const { partition, keyPrefix: prefix, isFirstOnly = false } = range;
    const query = { partition, isHinted, isFirstOnly, prefix, tuplesFrom: tuplesFromOf(range) };
    let count = 0;
    return readReplica(this.#calls, node, {
      nextRequest: (epoch, position) => ({ kind: "keys-request", epoch, position, ...query }),
      signal: range.signal,
      onSlice: (slice) => union.add(slice),
      stopsAfter: ({ records, damaged }) => {
        const last = records.at(-1)?.key ?? damaged.at(-1);
        if (last === undefined || isFirstOnly) return false;
        count += records.length + damaged.length;
        if (count >= TUPLES_MAX && isOrdered(last)) union.endAt(last);
        const { after: end } = union.next;
        return end !== undefined && last >= end;
      },
    });
  }
}

function tuplesFromOf({ from, after, withTuples }: KeyRange): string {
  if (!withTuples || from > 0) return NO_TUPLES;
  if (after === undefined) return "";
  return isOrdered(after) ? boundAfter(userKeyOf(after)) : NO_TUPLES;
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

function failuresOf(responses: readonly (ReadFailure | undefined)[]): readonly ReadFailure[] {
  return responses.filter((response) => response !== undefined);
}

function quorumFailure(
  { partition }: KeyRange,
  owners: readonly NodeId[],
  failures: readonly ReadFailure[],
): ScanFailure {
  const problems = failures.map(({ problem }) => problem).join("; ");
  const detail = `keys of partition ${partition} may be missing: ${problems}`;
  // This many replicas intersect every majority.
  const needed = owners.length - (owners.length >> 1);
  const got = Math.max(0, owners.length - failures.length);
  return new ScanFailure(failed("QUORUM_NOT_MET", detail, { needed, got }));
}
