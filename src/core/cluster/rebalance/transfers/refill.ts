/**
 * Decides which partitions a node with an empty or restored disk must fetch, and from which
 * replicas. `TransferReceiver` runs the transfers.
 *
 *     incomplete ──every other replica has responded or is skipped──┬─ none has rows ─▶ complete
 *                                                                   └─▶ transfer ─────▶ complete
 *
 * A write that the lost disk acknowledged may be on any one of the other replicas, so all of them
 * are read, including those that are refilling too. No refill therefore waits for another one. See
 * docs/internals/rebalancing.md for the rules about replicas that are down.
 *
 * A partition stays incomplete while the only row of one of its keys is damaged. Otherwise this
 * node and a replica that missed the write would form a quorum that reports the key as not found.
 */
import { assert } from "../../../base/assert.ts";
import type { Instant } from "../../../base/instant.ts";
import { fromBinary } from "../../../base/utf8.ts";
import type { Key } from "../../../model/keys/key.ts";
import type { Layout } from "../../../model/ring/layout.ts";
import { type NodeId, nodeOf } from "../../../model/node-id.ts";
import type { RefillRequest, RefillResponse } from "../messages.ts";
import type { PartTimer, RebalanceDeps } from "../rebalance-deps.ts";
import { LostPartitions } from "./lost-partitions.ts";
import { RefillState } from "./refill-state.ts";
import { replacedMembers } from "../replacement/replacement-decision.ts";
import { hasRows } from "../row-store.ts";
import type { Transfer } from "./transfer.ts";
import type { RefillResult } from "../../../protocol/refill-result.ts";

export interface RefillDeps extends RebalanceDeps {
  readonly layout: () => Layout;
  /** Whether a peer has reported a later layout. */
  readonly isBehind: () => boolean;
  /** The operator accepts the stored data as current, so it waits for no replica or damaged row. */
  readonly isTrusted: boolean;
  /** See `EpochLease.isNewActor`. */
  readonly isNewActor: boolean;
  /** Identifies the requests of this boot. */
  readonly requestId: number;
  /** Whether this node has the commit log of some partition. */
  readonly hasLogs: () => boolean;
  /** Returns the time since which anti-entropy has verified all rows shared with the peer. */
  readonly verifiedAt: (peer: NodeId) => Instant;
  readonly compareSoon: (now: Instant, peer: NodeId) => void;
  /** Called when `take` may return new plans. */
  readonly onPlanned: (now: Instant) => void;
  /** Called when partitions start to count toward read quorums. */
  readonly onRefilled: (now: Instant, partitions: readonly number[], result: RefillResult) => void;
}

/** The replicas from which one partition is refilled. */
export interface RefillPlan {
  readonly partition: number;
  readonly sources: readonly NodeId[];
  /** Replicas that are skipped because they are down. */
  readonly without: readonly NodeId[];
  /** Whether one of the replicas had all rows of the partition. */
  readonly hasCompleteReplica: boolean;
}

/** The progress of a refill. */
export interface RefillReport {
  /** Number of partitions that this node owns and has yet to refill. */
  readonly remaining: number;
  /** Number of partitions that it has refilled since it started. */
  readonly completed: number;
  /** Number of rows received for those partitions, and for the ones in progress. */
  readonly rows: number;
  /** Number of rows that were read only to check the copies in progress. */
  readonly checkedRows: number;
  /** Replicas whose response the refill is waiting for. */
  readonly waitsFor: readonly string[];
  /** Replicas on which the only row of a key is damaged, which blocks the refill. */
  readonly damagedAt: readonly string[];
  /** The first few of those keys, as `bucket/key`. Keys may be secrets, so never log them. */
  readonly damagedKeys: readonly string[];
}

/** Returns a number that changes whenever a refill makes progress. */
export function refillMarkOf({ completed, rows, checkedRows }: RefillReport): number {
  return completed + rows + checkedRows;
}

interface PeerInventory {
  readonly epoch: number;
  readonly isNewCluster: boolean;
  readonly partitions: ReadonlySet<number>;
  readonly complete: ReadonlySet<number>;
}

/** A partition whose last transfer found a damaged row of a key that this node lacked. */
interface BlockedPartition {
  readonly damagedAt: readonly NodeId[];
  readonly damagedKeys: readonly Key[];
  readonly delayMs: number;
  readonly retryAt: Instant;
}

/** A retry reads the whole partition again, so its delay doubles up to this limit. */
const RETRY_DELAY_MS_MAX = 30_000;
/** The time in which a running member normally connects to a node that has just started. */
const CONNECT_GRACE_MS = 500;
const SKIPPED_CHECK_MS = 5_000;
const REPORTED_KEYS_MAX = 3;
/** Longer keys are truncated, because the size of a status response is limited. */
const REPORTED_KEY_BYTES_MAX = 256;
const NEVER = Number.POSITIVE_INFINITY;

export class Refill {
  readonly #deps: RefillDeps;
  readonly #timer: PartTimer;
  readonly #losses: LostPartitions;
  /** Undefined until the node starts. */
  #state: RefillState | undefined = undefined;
  readonly #inventories: Map<NodeId, PeerInventory> = new Map();
  /** The members that have been connected during this boot. */
  readonly #seen: Set<NodeId>;
  /** The plans that are ready for a transfer, last one first. */
  #plans: RefillPlan[] = [];
  readonly #blocked: Map<number, BlockedPartition> = new Map();
  #waitsFor: ReadonlySet<NodeId> = new Set();
  #peersHaveLogs = false;
  #remaining = 0;
  #completed = 0;
  #rows = 0;
  #startedAt: Instant = 0;
  #planAt: Instant = NEVER;
  /** The partitions that are read again although this node has lost none of their rows. */
  readonly #repeated: Set<number> = new Set();
  /** The skipped replicas that have returned, and when their comparison was requested. */
  readonly #comparedFrom: Map<NodeId, Instant> = new Map();
  #checkSkippedAt: Instant = NEVER;

  constructor(deps: RefillDeps) {
    this.#deps = deps;
    this.#timer = deps.createTimer(this);
    this.#seen = new Set([deps.self]);
    this.#losses = new LostPartitions(
      deps,
      deps.isNewActor && !deps.layout().epochs.some((_, each) => hasRows(deps.rows, each)),
    );
  }

  get nextDeadline(): Instant {
    return Math.min(this.#planAt, this.#checkSkippedAt);
  }

  /** See `RefillState.skipped`. */
  get skipped(): readonly NodeId[] {
    return this.#state?.skipped ?? [];
  }

  /** Whether the first source must be copied. Otherwise most of its rows are already here. */
  get startedEmpty(): boolean {
    return this.#state?.startedEmpty === true;
  }

  /** Whether this node owns the partition, and another replica may have writes that it has lost. */
  isRefilling(partition: number): boolean {
    if (this.#state?.has(partition) !== true) return false;
    const owners = this.#deps.layout().owners(partition);
    return owners.length > 1 && owners.includes(this.#deps.self);
  }

  start(now: Instant): void {
    this.#state = new RefillState(this.#deps.systemRows, this.#deps.layout().partitionCount);
    this.#startedAt = now;
    this.#skip(now, this.skipped);
    this.plan(now);
    this.#timer.start(now);
  }

  report(running: readonly Pick<Transfer, "rows" | "checkedRows">[]): RefillReport {
    const remaining = this.#remaining;
    const waitsFor = [...this.#waitsFor];
    // The first retry normally succeeds, because a later source has supplied the row.
    const blocked = [...this.#blocked.values()].filter(({ delayMs }) => delayMs > 0);
    const damagedAt = [...new Set(blocked.flatMap((each) => each.damagedAt))];
    const damagedKeys = blocked
      .flatMap((each) => each.damagedKeys)
      .slice(0, REPORTED_KEYS_MAX)
      .map((key) => fromBinary(key.slice(0, REPORTED_KEY_BYTES_MAX)));
    const rows = running.reduce((sum, each) => sum + each.rows, this.#rows);
    const checkedRows = running.reduce((sum, each) => sum + each.checkedRows, 0);
    const progress = { remaining, completed: this.#completed, rows, checkedRows };
    return { ...progress, waitsFor, damagedAt, damagedKeys };
  }

  advance(now: Instant): void {
    if (now >= this.#planAt) this.plan(now);
    if (now >= this.#checkSkippedAt) this.#checkSkipped(now);
  }

  /** Call this when a damaged row is replaced, which the replicas that are down have no part in. */
  onRowReplaced(now: Instant, partition: number): void {
    const { layout, isUp } = this.#deps;
    const owners = layout().owners(partition);
    this.#skip(
      now,
      owners.filter((id) => !isUp(id)),
    );
    this.skipReplaced(now);
  }

  /** Call this as soon as rows are lost. By their repair, a replaced member may own nothing. */
  skipReplaced(now: Instant): void {
    const added = replacedMembers(this.#deps.layout()).filter((id) => !this.skipped.includes(id));
    this.#skip(now, added);
    // Rule A18: a crash must not keep a replaced row, and forget the replicas that it has skipped.
    this.#state?.persist();
  }

  /** Whether a partition is incomplete that this node owns, or has owned before the change. */
  get #hasLostRows(): boolean {
    const layout = this.#deps.layout();
    return layout.epochs.some((_, each) => {
      if (!this.#lacksRows(each)) return false;
      return this.isRefilling(each) || layout.initialOwners(each).includes(this.#deps.self);
    });
  }

  /** Whether this node may lack rows of the partition that it has once acknowledged. */
  #lacksRows(partition: number): boolean {
    return this.#state?.has(partition) === true && !this.#repeated.has(partition);
  }

  #skip(now: Instant, replicas: readonly NodeId[]): void {
    if (replicas.length === 0 || this.#state === undefined) return;
    this.#state.skipped = [...this.skipped, ...replicas];
    for (const id of replicas) this.#comparedFrom.delete(id);
    this.#checkSkippedAt = now;
    this.#timer.update(now);
  }

  /** Forgets a skipped replica once this node has its rows, or it is no longer a member. */
  #checkSkipped(now: Instant): void {
    const { layout, isUp, verifiedAt, compareSoon } = this.#deps;
    for (const id of this.skipped.filter((each) => isUp(each) && !this.#comparedFrom.has(each))) {
      this.#comparedFrom.set(id, now);
      compareSoon(now, id);
    }
    this.#state!.skipped = this.skipped.filter((id) => {
      // Anti-entropy does not compare the partitions that have moved.
      if (replacedMembers(layout()).includes(id)) return true;
      return (
        !layout().removed.includes(id) && verifiedAt(id) <= (this.#comparedFrom.get(id) ?? NEVER)
      );
    });
    this.#state!.persist();
    this.#checkSkippedAt = this.skipped.length === 0 ? NEVER : now + SKIPPED_CHECK_MS;
  }

  onConnected(now: Instant, peer: NodeId, generation: number): void {
    this.#seen.add(peer);
    this.#losses.onConnected(peer, generation, this.#remaining === 0);
    if (this.#remaining > 0) this.#schedulePlan(now, now);
  }

  onRestartSeen(now: Instant): void {
    this.#losses.onRestartSeen();
    this.plan(now);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    this.#inventories.delete(peer);
    this.#blocked.clear();
    this.#plans = [];
    if (this.#remaining > 0) this.#schedulePlan(now, now);
  }

  /** Drops the plans after a full disk has rejected rows. They are made again after a delay. */
  retryLater(now: Instant): void {
    this.#plans = [];
    this.#schedulePlan(now, now + this.#deps.config.repeatMs);
  }

  onRequest(from: NodeId, { id }: RefillRequest): void {
    const { rows, send } = this.#deps;
    const layout = this.#deps.layout();
    const partitions: number[] = [];
    const complete: number[] = [];
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (!layout.isOwner(from, partition)) continue;
      if (hasRows(rows, partition)) partitions.push(partition);
      if (!this.#lacksRows(partition)) complete.push(partition);
    }
    const { epoch } = layout;
    const isNewCluster = this.#mayBeNewCluster;
    const hasLogs = this.#deps.hasLogs();
    send(from, { kind: "refill-response", id, epoch, isNewCluster, hasLogs, complete, partitions });
  }

  onResponse(now: Instant, from: NodeId, response: RefillResponse): void {
    const { id, epoch, isNewCluster, complete, partitions } = response;
    // Rule A16: a response to an earlier boot lacks the rows that were written since.
    if (id !== this.#deps.requestId || this.#remaining === 0) return;
    this.#peersHaveLogs ||= response.hasLogs;
    const sets = { partitions: new Set(partitions), complete: new Set(complete) };
    this.#inventories.set(from, { epoch, isNewCluster, ...sets });
    this.#losses.onCompleteReplica(complete);
    this.#plan(now);
  }

  /** Returns the next partition to transfer. A plan that is not completed is made again later. */
  take(): RefillPlan | undefined {
    let plan = this.#plans.pop();
    while (plan !== undefined && !this.isRefilling(plan.partition)) plan = this.#plans.pop();
    return plan;
  }

  /** Call this once all rows of the plan's sources are durable on this node. */
  onTransferred(
    now: Instant,
    plan: RefillPlan,
    transfer: Pick<Transfer, "rows" | "damagedAt" | "damagedKeys">,
  ): void {
    const { config, isTrusted } = this.#deps;
    // Rule A17: without that row, this node would report its key as absent.
    if (transfer.damagedAt.size > 0 && config.waitsForDamagedRows && !isTrusted) {
      return this.#block(now, plan.partition, transfer);
    }
    this.#rows += transfer.rows;
    this.#complete(now, [plan], plan.without);
  }

  /** Call this when a layout change has transferred a partition that this node does not own yet. */
  onReceived(partition: number): void {
    this.#state?.remove([partition]);
  }

  /** Reads the other replicas once more, because the commit log needs rows that may be missing. */
  repeat(now: Instant, partition: number): void {
    if (!this.#state!.has(partition)) this.#repeated.add(partition);
    this.#state!.add(partition);
    this.#inventories.clear();
    this.#plans = [];
    this.#schedulePlan(now, now);
  }

  #schedulePlan(now: Instant, at: Instant): void {
    this.#planAt = at;
    this.#timer.update(now);
  }

  /** Plans the remaining partitions, and repeats the requests that have no response. */
  plan(now: Instant): void {
    const { self, config, isUp, send, requestId: id } = this.#deps;
    if (this.#hasLostRows) this.skipReplaced(now);
    // The layout with which a node starts may be one in which it was alone.
    if (this.#losses.hasRestarted && !this.#deps.isBehind()) {
      this.#losses.onFilledWithoutReplica(this.#onlyCopies);
    }
    this.#plan(now);
    this.#planAt = NEVER;
    if (this.#remaining === 0) return;
    const graceEndsAt = this.#startedAt + CONNECT_GRACE_MS;
    this.#schedulePlan(
      now,
      Math.min(now + config.repeatMs, now < graceEndsAt ? graceEndsAt : NEVER),
    );
    for (const { id: member } of this.#deps.layout().nodes) {
      if (member === self || !isUp(member) || this.#inventories.has(member)) continue;
      send(member, { kind: "refill-request", id });
    }
  }

  #plan(now: Instant): void {
    const layout = this.#deps.layout();
    const waitsFor = new Set<NodeId>();
    const skipsAll = this.#skipsAllDownReplicas(now);
    const isBehind = this.#deps.isBehind();
    const moves = [...layout.catalogue.moves.values()];
    // Rule M14: A refill skips the copies of a bucket move, which may become the rows at any time.
    const awaitsMove = moves.some(({ stage, ifEmpty }) => stage === "fenced" && !ifEmpty);
    const empty: RefillPlan[] = [];
    this.#plans = [];
    this.#remaining = 0;
    for (let partition = layout.partitionCount - 1; partition >= 0; partition--) {
      if (this.#isOnlyCopyMoving(partition)) this.#state?.remove([partition]);
      if (!this.isRefilling(partition)) {
        this.#blocked.delete(partition);
        continue;
      }
      this.#remaining++;
      if (now < (this.#blocked.get(partition)?.retryAt ?? now)) continue;
      const plan = this.#planPartition(now, partition, skipsAll, waitsFor);
      if (plan === undefined || isBehind || awaitsMove) continue;
      (plan.sources.length === 0 ? empty : this.#plans).push(plan);
    }
    this.#waitsFor = waitsFor;
    const withAll = empty.filter(({ without }) => without.length === 0);
    this.#complete(now, withAll, []);
    for (const plan of empty) {
      if (plan.without.length > 0) this.#complete(now, [plan], plan.without);
    }
    this.#deps.onPlanned(now);
  }

  /** Returns undefined, and adds to `waitsFor`, if a replica has to respond first. */
  #planPartition(
    now: Instant,
    partition: number,
    skipsAll: boolean,
    waitsFor: Set<NodeId>,
  ): RefillPlan | undefined {
    const { self, isUp, downtime } = this.#deps;
    const layout = this.#deps.layout();
    const others = layout.owners(partition).filter((owner) => owner !== self);
    const without = others.filter((owner) => !this.#inventories.has(owner));
    // A node that reaches no replica is probably the one that is cut off, so it keeps waiting.
    const reachesAny = without.length < others.length;
    const awaited = without.filter((owner) => {
      return isUp(owner) || !(skipsAll || (downtime.isLongDown(now, owner) && reachesAny));
    });
    for (const owner of awaited) waitsFor.add(owner);
    // Rule A15: a write that the lost disk has acknowledged may be on any one other replica.
    if (awaited.length > 0) return undefined;
    assert(reachesAny || skipsAll, "a refill must hear from some other replica");
    const sources = others.filter((owner) => {
      const inventory = this.#inventories.get(owner);
      if (inventory === undefined) return false;
      // Rule A16: an inventory from before the partition last moved does not show that it is empty.
      return inventory.partitions.has(partition) || inventory.epoch < layout.epochOf(partition);
    });
    // Only the first source sends the values. Rotate the nearest ones to share that work.
    const near = sources.filter((owner) => layout.regionOf(owner) === layout.regionOf(self));
    const choices = near.length > 0 ? near : sources;
    const first = partition % Math.max(1, choices.length);
    const far = sources.filter((owner) => !choices.includes(owner));
    const ordered = [...choices.slice(first), ...choices.slice(0, first), ...far];
    const hasCompleteReplica = others.some((id) =>
      this.#inventories.get(id)?.complete.has(partition),
    );
    return { partition, sources: ordered, without, hasCompleteReplica };
  }

  #block(
    now: Instant,
    partition: number,
    transfer: Pick<Transfer, "damagedAt" | "damagedKeys">,
  ): void {
    const damagedAt = [...transfer.damagedAt];
    const damagedKeys = [...transfer.damagedKeys].slice(0, REPORTED_KEYS_MAX);
    const before = this.#blocked.get(partition);
    const doubledMs = before === undefined ? 0 : 2 * before.delayMs + this.#deps.config.repeatMs;
    const delayMs = Math.min(doubledMs, RETRY_DELAY_MS_MAX);
    this.#blocked.set(partition, { damagedAt, damagedKeys, delayMs, retryAt: now + delayMs });
    this.#plans = this.#plans.filter((plan) => plan.partition !== partition);
  }

  /** The rows of a sole owner are complete by definition once other nodes start to copy them. */
  #isOnlyCopyMoving(partition: number): boolean {
    const { owners, coOwners } = this.#deps.layout().holders(partition);
    return owners.length === 1 && owners[0] === this.#deps.self && coOwners.length > 0;
  }

  /** The partitions that have started empty, because this node is their only owner. */
  get #onlyCopies(): readonly number[] {
    const layout = this.#deps.layout();
    return [...layout.epochs.keys()].filter((each) => {
      return (
        this.#lacksRows(each) && !this.isRefilling(each) && layout.isOwner(this.#deps.self, each)
      );
    });
  }

  /** Whether this node started empty, and some member has not been connected since. */
  get #mayBeNewCluster(): boolean {
    return this.startedEmpty && this.#deps.layout().nodes.some(({ id }) => !this.#seen.has(id));
  }

  /** A new cluster does not wait for members that have never started. */
  #skipsAllDownReplicas(now: Instant): boolean {
    if (now < this.#startedAt + CONNECT_GRACE_MS) return false;
    if (this.#deps.isTrusted) return true;
    const peers = [...this.#inventories.values()];
    // The processes of a node lose their disk together, so they count as one.
    const { size } = new Set([this.#deps.self, ...this.#inventories.keys()].map(nodeOf));
    const isMost = size > 1 && 2 * size > this.#deps.layout().processCounts.size;
    // Rule A19: a node that has met all members, or has kept its disk, disproves a new cluster.
    return isMost && this.#mayBeNewCluster && peers.every(({ isNewCluster }) => isNewCluster);
  }

  #complete(now: Instant, candidates: readonly RefillPlan[], without: readonly NodeId[]): void {
    const { effects, onRefilled } = this.#deps;
    const plans = candidates.filter(({ partition }) => this.isRefilling(partition));
    if (plans.length === 0) return;
    const partitions = plans.map(({ partition }) => partition);
    const unsourced = plans.flatMap((plan) => (plan.hasCompleteReplica ? [] : plan.partition));
    this.#losses.onFilledWithoutReplica(unsourced.filter((each) => this.#lacksRows(each)));
    const isNewCluster = this.#skipsAllDownReplicas(now);
    const lost = partitions.filter((partition) => !this.#repeated.delete(partition));
    // Rule A18: a skipped replica may have the only copy of a write, so it must not be replaced.
    if (lost.length > 0 && !isNewCluster) this.#skip(now, without);
    this.#state?.remove(partitions);
    this.#remaining -= partitions.length;
    this.#completed += partitions.length;
    for (const partition of partitions) this.#blocked.delete(partition);
    const isEmpty =
      this.startedEmpty &&
      this.#remaining === 0 &&
      (without.length === 0 || isNewCluster) &&
      [...this.#inventories.values()].every((peer) => peer.partitions.size === 0);
    onRefilled(now, partitions, { without, isNewCluster, isEmpty, hasLogs: this.#peersHaveLogs });
    effects.emit({ kind: "partitions-refilled", partitions, without });
    if (this.#remaining > 0) return;
    const elapsedMs = now - this.#startedAt;
    effects.emit({ kind: "refill-completed", rows: this.#rows, elapsedMs });
  }
}
