/**
 * The commits of available buckets that this node has sent, but may not store yet. It stores one
 * only after another replica has accepted it, so that no write can hide on a node that has failed.
 * See docs/internals/exactly-once.md.
 *
 *     open ──a replica accepts it, or one that builds on it──▶ chosen: stored here
 *       ├──all refuse it, or one that it builds on is dropped─▶ dropped: stored nowhere
 *       └──the answers do not arrive──────────────────────────▶ unknown: not stored here
 *
 * Later plans see open proposals as pending changes, as in a commit log. The other replicas are
 * ahead of this one meanwhile, so a new read of such a key waits until their digests match again.
 */
import { IdTable } from "../../../base/id-table.ts";
import type { Instant } from "../../../base/instant.ts";
import { decodeRecord } from "../../../model/causality/record-codec.ts";
import type { Overwrite } from "../../../model/causality/simple-overwrite.ts";
import { headerKeyOf, type Key } from "../../../model/ring/key.ts";
import type { ProposalFate } from "../../../protocol/log-term.ts";
import type { RowDelta } from "../../../protocol/messages.ts";
import type { PendingRows } from "../../../protocol/pending-rows.ts";
import type { RowChange } from "../../../protocol/row-change.ts";
import { PartitionTable } from "../../../storage/partition-table.ts";
import type { OpenKeys } from "../open-keys.ts";
import type { Vote } from "./votes.ts";

export const NO_PROPOSALS: readonly WriteProposal[] = [];

export interface ProposalOwner {
  onFate(now: Instant, fate: ProposalFate): void;
}

export class WriteProposal {
  /** The ID of the operation, which gets the acknowledgments. */
  readonly id: number;
  readonly partition: number;
  readonly rows: readonly RowDelta[];
  readonly stamp: number;
  proposer: ProposalOwner;
  number = 0;
  fate: ProposalFate | undefined = undefined;
  /** The fast path has only `overwrite`, until another request uses the key. */
  changes: readonly RowChange[] | undefined = undefined;
  overwrite: Overwrite | undefined = undefined;
  /** Whether the changes are among the pending rows. */
  isPending = false;
  vote: Vote | undefined = undefined;
  /** The open proposals that its plan has seen, and those whose plans have seen it. */
  earlier: readonly WriteProposal[] = NO_PROPOSALS;
  later: WriteProposal[] | undefined = undefined;
  listeners: ProposalOwner["onFate"][] | undefined = undefined;
  /** What has become of the chosen rows. A disk that has rejected them reports that later. */
  stored: "submitted" | "rejected" | "impossible" = "submitted";

  constructor(
    proposer: ProposalOwner,
    id: number,
    partition: number,
    rows: readonly RowDelta[],
    stamp: number,
  ) {
    this.proposer = proposer;
    this.id = id;
    this.partition = partition;
    this.rows = rows;
    this.stamp = stamp;
  }
}

/** A request that waits until its key has no open proposal. */
export interface KeyWaiter {
  /** The waiters that only read go first, and those that propose without a read go last. */
  readonly rank: number;
  onKeyFree(now: Instant): void;
}

interface KeyQueue {
  readonly waiters: KeyWaiter[];
  /** The number of the proposal whose end completes a round trip of waiting. */
  awaited: number;
  roundTrips: number;
}

/** Writes of several keys wait only for their first one, so another may never become free. */
const ROUND_TRIPS_MAX = 3;

export interface ProposalsDeps {
  readonly pending: PendingRows;
  readonly openKeys: OpenKeys;
  readonly store: (proposal: WriteProposal) => WriteProposal["stored"];
  /** Keeps the dots of these changes from being assigned again. */
  readonly retireDots: (changes: readonly RowChange[]) => void;
}

export class Proposals {
  /** When a proposal last ended that may be chosen, but is not in this node's rows. */
  unstoredAt: Instant = -Infinity;
  readonly #deps: ProposalsDeps;
  /** By number. `id-table.ts` explains why no `Map` refers to them. */
  readonly #open: IdTable<WriteProposal>;
  /** The number of the latest open proposal of each key. It builds on all others of that key. */
  readonly #latest: Map<Key, number> = new Map();
  readonly #waiters: Map<Key, KeyQueue> = new Map();
  /** The count of open proposals in each partition, and the number of its last proposal. */
  readonly #partitions: PartitionTable<{ count: number; last: number }> = new PartitionTable();
  readonly #unknownAt: Map<number, Instant> = new Map();
  readonly #unsettledAt: Map<number, Instant> = new Map();

  /** `start` must be random, so that the numbers of two boots differ. */
  constructor(deps: ProposalsDeps, start: number) {
    this.#deps = deps;
    this.#open = new IdTable(start);
  }

  get isEmpty(): boolean {
    return this.#latest.size === 0;
  }

  /** When plans last stopped seeing a proposal of the partition that may be chosen. */
  unknownAt(partition: number): Instant {
    return this.#unknownAt.get(partition) ?? -Infinity;
  }

  /** When such a proposal last seemed to be unsettled. */
  unsettledAt(partition: number): Instant {
    return Math.max(this.unknownAt(partition), this.#unsettledAt.get(partition) ?? -Infinity);
  }

  /** Reports an attempt to settle a call, which may be that of such a proposal. */
  onUnsettled(now: Instant, partition: number, calledAt: Instant): void {
    if (calledAt < this.unknownAt(partition)) this.#unsettledAt.set(partition, now);
  }

  nextNumber(): number {
    return this.#open.nextId();
  }

  has(key: Key): boolean {
    return this.#latest.size > 0 && this.#latest.has(key);
  }

  hasIn(partition: number): boolean {
    return this.#in(partition).count > 0;
  }

  /** Returns the last proposal of the partition, if that is still open. */
  lastIn(partition: number): WriteProposal | undefined {
    const proposal = this.#open.get(this.#in(partition).last);
    return proposal?.fate === undefined ? proposal : undefined;
  }

  keys(): Iterable<Key> {
    return this.#latest.keys();
  }

  /** Returns the latest open proposal of the key, whose changes are then pending. */
  use(key: Key): WriteProposal | undefined {
    const proposal =
      this.#latest.size === 0 ? undefined : this.#open.get(this.#latest.get(key) ?? 0);
    if (proposal?.isPending === false) {
      proposal.isPending = true;
      this.#deps.pending.add(changesOf(proposal));
    }
    return proposal;
  }

  /** Returns the changes of a row in open proposals, oldest first. */
  changesOf(key: Key): readonly RowChange[] | undefined {
    if (this.isEmpty || this.use(headerKeyOf(key)) === undefined) return undefined;
    return this.#deps.pending.changesOf(key);
  }

  add(proposal: WriteProposal): void {
    proposal.number = this.nextNumber();
    this.#open.set(proposal.number, proposal);
    const inPartition = this.#in(proposal.partition);
    inPartition.count++;
    inPartition.last = proposal.number;
    for (const earlier of proposal.earlier) (earlier.later ??= []).push(proposal);
    for (const { key } of proposal.rows) this.#latest.set(headerKeyOf(key), proposal.number);
  }

  hasWaiters(key: Key): boolean {
    return this.#waiters.has(key);
  }

  /** The key must have an open proposal. */
  wait(key: Key, waiter: KeyWaiter): void {
    if (this.#waiters.get(key)?.waiters.push(waiter)) return;
    this.#waiters.set(key, { waiters: [waiter], awaited: this.#latest.get(key)!, roundTrips: 0 });
  }

  /** Calls `done` once all of these open proposals are chosen, or one of them is not. */
  after(proposals: readonly WriteProposal[], done: ProposalOwner["onFate"]): void {
    let missing = proposals.length;
    const listener = (now: Instant, fate: ProposalFate): void => {
      if (missing === 0) return;
      missing = fate === "chosen" ? missing - 1 : 0;
      if (missing === 0) done(now, fate);
    };
    for (const proposal of proposals) (proposal.listeners ??= []).push(listener);
  }

  /** Ends an open proposal, and those that share its fate. */
  end(now: Instant, proposal: WriteProposal, fate: ProposalFate): void {
    if (fate === "unknown") this.#unknownAt.set(proposal.partition, now);
    const ended = [proposal];
    proposal.fate = fate;
    for (const { earlier, later = NO_PROPOSALS } of ended) {
      for (const other of fate === "chosen" ? earlier : later) {
        if (other.fate === undefined) ended.push(other);
        other.fate ??= fate;
      }
    }
    if (ended.length > 1) ended.sort((one, other) => one.number - other.number);
    if (fate === "chosen") for (const each of ended) this.#store(each);
    else this.#discard(ended, fate);
    for (const each of ended) {
      if (fate === "unknown" || each.stored !== "submitted") this.unstoredAt = now;
      this.#open.take(each.number);
      this.#in(each.partition).count--;
      each.earlier = NO_PROPOSALS;
      each.later = undefined;
      each.proposer.onFate(now, fate);
      each.listeners?.forEach((listener) => listener(now, fate));
    }
    if (this.#waiters.size === 0) return;
    for (const { rows } of ended) for (const { key } of rows) this.#release(now, headerKeyOf(key));
  }

  #in(partition: number): { count: number; last: number } {
    return (
      this.#partitions.get(partition) ?? this.#partitions.set(partition, { count: 0, last: 0 })
    );
  }

  #store(proposal: WriteProposal): void {
    const { pending, openKeys, store, retireDots } = this.#deps;
    pending.isMerging = proposal.isPending;
    proposal.stored = store(proposal);
    pending.isMerging = false;
    for (const { key } of proposal.rows) {
      const header = headerKeyOf(key);
      if (this.#latest.get(header) === proposal.number) this.#latest.delete(header);
    }
    if (proposal.stored === "impossible") retireDots(changesOf(proposal));
    if (!proposal.isPending) return;
    const changes = changesOf(proposal);
    openKeys.onCommitted(changes);
    if (proposal.stored === "submitted") pending.remove(changes);
    else pending.drop(changes);
  }

  #discard(proposals: readonly WriteProposal[], fate: ProposalFate): void {
    for (const proposal of proposals.toReversed()) {
      if (fate === "dropped") proposal.vote?.retract();
      else this.#deps.retireDots(changesOf(proposal));
      const keys = new Set(proposal.rows.map(({ key }) => headerKeyOf(key)));
      for (const key of keys) this.#latest.delete(key);
      for (const earlier of proposal.earlier.toSorted((one, other) => one.number - other.number)) {
        for (const { key } of earlier.fate === undefined ? earlier.rows : []) {
          if (keys.has(headerKeyOf(key))) this.#latest.set(headerKeyOf(key), earlier.number);
        }
      }
    }
    this.#deps.pending.drop(proposals.flatMap((each) => (each.isPending ? changesOf(each) : [])));
  }

  #release(now: Instant, key: Key): void {
    const queue = this.#waiters.get(key);
    if (queue === undefined || this.#open.get(queue.awaited) !== undefined) return;
    queue.awaited = this.#latest.get(key) ?? 0;
    if (queue.awaited !== 0 && ++queue.roundTrips < ROUND_TRIPS_MAX) return;
    const { waiters } = queue;
    this.#waiters.delete(key);
    for (const waiter of waiters.sort((one, other) => one.rank - other.rank)) waiter.onKeyFree(now);
  }
}

export function changesOf(proposal: WriteProposal): readonly RowChange[] {
  return (proposal.changes ??= proposal.rows.map(({ key, delta }) => {
    return { key, delta: decodeRecord(delta)!, isMinted: true };
  }));
}
