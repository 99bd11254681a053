/**
 * A member's part in the moves of buckets. It sends its rows, stores the copies that it receives,
 * and tells the voters when it is ready for the next stage. See docs/internals/bucket-moves.md.
 *
 *     copying   ready when few rows are unsent, and none is in a hint or a stale partition
 *     closed    ready when no write is open, and every write is in the rows
 *     fenced    ready when all rows are sent, if every write was in the rows at the fence
 */
import type { Instant } from "../../../base/instant.ts";
import { allVoters } from "../../register/joint-quorum.ts";
import {
  becomesLinearizable,
  type CallFences,
  targetOf,
} from "../../../model/ring/changes/bucket-move.ts";
import type { BucketMove } from "../../../model/buckets/catalogue.ts";
import { bucketOf, type Key } from "../../../model/keys/key.ts";
import type { NodeId } from "../../../model/node-id.ts";
import type { RowAddress } from "../../../storage/engine.ts";
import type { PushJob } from "../../../stream/push.ts";
import type { PushSink } from "../../../stream/pushes.ts";
import { BucketCopy, type BucketCopyDeps } from "./bucket-copy.ts";
import { BucketWalk } from "./bucket-walk.ts";
import type { MoveState } from "../messages.ts";
import type { PartTimer, RebalanceDeps } from "../rebalance-deps.ts";
import type { RowStore } from "../row-store.ts";
import type { SystemRows } from "../system-rows.ts";

/** What the other subsystems of the node know about the writes of a bucket. */
export interface BucketWrites {
  hasHints(bucket: string): boolean;
  /** Whether a write is being coordinated, or is in a commit log. */
  hasOpenWrites(bucket: string): boolean;
  hasLostKeys(): boolean;
  callFences(move: BucketMove): CallFences;
  /** Whether the other members have every write that has met the level of the bucket. */
  canMoveWithout(bucket: string, absent: readonly NodeId[]): boolean;
  /** Merges a record into the present row of its key, as a repair does. */
  merge: RowStore["storeCopy"];
  /** Pings the peer until `endProbe`, and returns whether it is silent now. */
  probe(now: Instant, peer: NodeId): boolean;
  endProbe(peer: NodeId): void;
  /** See `CommitLogs.complete`. */
  completeLog(now: Instant, partition: number): boolean;
}

export interface BucketMoverDeps
  extends
    Omit<BucketCopyDeps, "onRowsSent">,
    Pick<RebalanceDeps, "config" | "send" | "isUp" | "createTimer"> {
  readonly systemRows: SystemRows;
  readonly writes: BucketWrites;
  readonly hasStaleRows: (bucket: string) => boolean;
}

interface LocalMove {
  move: BucketMove;
  copy: BucketCopy;
  /** Whether every write was in the rows when this member adopted the stage. */
  wasDrained: boolean;
  isFull: boolean;
  restarts: number;
  /** Since when this member has had live keys, in a move that needs an empty bucket. */
  liveSince: Instant;
  /** The partitions whose commit logs this member has completed in this stage. */
  readonly completedLogs: Set<number>;
  reported: string | undefined;
  reportAt: Instant;
  /** When this member was last ready. */
  readyAt: Instant;
}

const CHECK_MS = 20;
/** A member gives up after this long without progress. */
export const STALL_MS = 60_000;
/** A peer that misses its pings for this long counts as absent, although it is still connected. */
const SILENT_MS = 200;
const RESTARTS_PER_MEMBER = 4;
/** A key that seems live may have been deleted. Its tombstone arrives within this time. */
const TOMBSTONE_WAIT_MS = 500;

export class BucketMover {
  readonly #deps: BucketMoverDeps;
  readonly #timer: PartTimer;
  #moves: ReadonlyMap<string, LocalMove> = new Map();
  #checkAt: Instant = Infinity;
  #wasLayoutChanging = false;
  /** Since when each probed peer has been silent, or Infinity. */
  readonly #silentSince: Map<NodeId, Instant> = new Map();
  #probedAt: Instant = 0;

  constructor(deps: BucketMoverDeps) {
    this.#deps = deps;
    this.#timer = deps.createTimer(this);
    deps.pushes.register("bucket", (_now, _from, startedAt) => this.#sinkFor(startedAt));
  }

  get nextDeadline(): Instant {
    if (this.#moves.size === 0) return Infinity;
    let at = this.#checkAt;
    for (const { copy } of this.#moves.values()) at = Math.min(at, copy.dueAt);
    return at;
  }

  /** Returns how much of its rows this member has sent, from 0 to 1. */
  shareOf(bucket: string): number {
    return this.#moves.get(bucket)?.copy.share ?? 1;
  }

  /** Whether calls have waited long enough for a member that is connected but silent. */
  isSilent(member: NodeId, forMs: number = SILENT_MS): boolean {
    return this.#probedAt >= (this.#silentSince.get(member) ?? Infinity) + forMs;
  }

  /** An earlier boot may have passed a write on after the fence. */
  start(now: Instant): void {
    this.onLayout(now);
    for (const local of this.#moves.values()) local.wasDrained = false;
    this.#timer.start(now);
  }

  onLayout(now: Instant): void {
    const moves = new Map<string, LocalMove>();
    const { catalogue, change } = this.#deps.layout();
    // A step of a layout change may have given this member rows that its walk has not seen.
    const mayHaveNewRows = this.#wasLayoutChanging || change !== undefined;
    this.#wasLayoutChanging = change !== undefined;
    for (const [bucket, move] of catalogue.moves) {
      const last = this.#moves.get(bucket);
      const known = last?.move.startedAt === move.startedAt ? last : undefined;
      const { isFull = false, restarts = 0, liveSince = Infinity } = known ?? {};
      const copy = known && !mayHaveNewRows ? known.copy : this.#startCopy(now, bucket);
      const wasDrained =
        known?.move.stageAt === move.stageAt ? known.wasDrained : this.isDrained(bucket);
      const report = { reported: undefined, reportAt: now, readyAt: now };
      moves.set(bucket, {
        move,
        copy,
        wasDrained,
        isFull,
        restarts,
        liveSince,
        completedLogs: new Set(),
        ...report,
      });
    }
    for (const [bucket, { copy }] of this.#moves) {
      if (moves.get(bucket)?.copy !== copy) copy.close(now);
    }
    this.#moves = moves;
    this.#probe(now);
    this.#checkAt = now;
    this.#timer.update(now);
  }

  /** The peer may have lost its disk, and with it the copies that it has acknowledged. */
  onConnected(now: Instant): void {
    for (const [bucket, local] of this.#moves) {
      local.copy.close(now);
      local.copy = this.#startCopy(now, bucket);
      local.restarts++;
    }
    this.#timer.update(now);
  }

  onWritten(now: Instant, row: RowAddress): void {
    if (this.#moves.size > 0) this.#moves.get(bucketOf(row.key))?.copy.add(now, row);
  }

  /** The rejected write may have been a version that the replicas of a linearizable bucket need. */
  onWriteRejected(): void {
    for (const local of this.#moves.values()) local.isFull ||= becomesLinearizable(local.move);
  }

  advance(now: Instant): void {
    for (const { copy } of this.#moves.values()) if (now >= copy.dueAt) copy.advance(now);
    if (now < this.#checkAt) return;
    this.#checkAt = now + CHECK_MS;
    this.#probe(now);
    for (const [bucket, local] of this.#moves) this.#report(now, bucket, local);
  }

  /**
   * Calls wait for a declaration and for a closed bucket, but a silent peer counts as up for many
   * seconds. Pings find it sooner, so that the leader or its successor can end the move.
   */
  #probe(now: Instant): void {
    const { self, writes, layout } = this.#deps;
    const moves = [...this.#moves.values()];
    const isUrgent = moves.some(({ move }) => move.ifEmpty || move.stage !== "copying");
    const peers = isUrgent ? layout().nodes.flatMap(({ id }) => (id === self ? [] : id)) : [];
    for (const peer of this.#silentSince.keys()) {
      if (peers.includes(peer)) continue;
      writes.endProbe(peer);
      this.#silentSince.delete(peer);
    }
    for (const peer of peers) {
      const since = Math.min(now, this.#silentSince.get(peer) ?? now);
      this.#silentSince.set(peer, writes.probe(now, peer) ? since : Infinity);
    }
    this.#probedAt = now;
  }

  /** Merges a misplaced row if a move needs it. Returns false if that is not possible right now. */
  store(partition: number, key: Key, record: Uint8Array): boolean {
    const { layout, rows } = this.#deps;
    if (targetOf(layout(), key) !== partition) return true;
    return this.#isStored(key, rows.storeCopy(partition, key, record));
  }

  #isStored(key: Key, result: ReturnType<RowStore["storeCopy"]>): boolean {
    const local = this.#moves.get(bucketOf(key));
    if (local !== undefined && result === "full") local.isFull = true;
    return result === "stored";
  }

  /** Merges a record into each row of its key that this member holds, now or after the switch. */
  #receive(key: Key, record: Uint8Array): boolean {
    const { self, writes } = this.#deps;
    const layout = this.#deps.layout();
    const [present, target] = [layout.partitioner.of(key), targetOf(layout, key)!];
    const isStored =
      !layout.isHolder(self, present) || this.#isStored(key, writes.merge(present, key, record));
    const needsCopy = target !== present && layout.isHolder(self, target);
    return isStored && (!needsCopy || this.store(target, key, record));
  }

  /** Whether the rows have every write of the bucket that this member knows. */
  isDrained(bucket: string): boolean {
    const { writes } = this.#deps;
    return !writes.hasOpenWrites(bucket) && !writes.hasHints(bucket);
  }

  #startCopy(now: Instant, bucket: string): BucketCopy {
    const onRowsSent = (at: Instant): void => this.#timer.update(at);
    return new BucketCopy(now, { ...this.#deps, onRowsSent, job: this.#jobOf(bucket) }, bucket);
  }

  /** Writes wait while the bucket is closed, so its rows do not wait for the scheduler then. */
  #jobOf(bucket: string): PushJob {
    const { job, layout } = this.#deps;
    return {
      get readyAt() {
        return layout().catalogue.moves.get(bucket)?.stage === "copying" ? job.readyAt : 0;
      },
      charge: (now, rows, bytes) => job.charge(now, rows, bytes),
    };
  }

  #sinkFor(startedAt: number): PushSink | undefined {
    const { layout, systemRows } = this.#deps;
    const [bucket] = [...this.#moves].find(([, { move }]) => move.startedAt === startedAt) ?? [];
    if (bucket === undefined) return undefined;
    return {
      job: this.#jobOf(bucket),
      store: (now, rows, done) => {
        for (const { key, record } of rows) {
          if (layout().catalogue.moveOf(key)?.startedAt !== startedAt) return done(now, false);
          if (!this.#receive(key, record)) return done(now, false);
        }
        systemRows.putVital("taken", new Uint8Array(1), (at, result) => {
          done(at, result === "durable" && this.#moves.get(bucket)?.isFull !== true);
        });
      },
    };
  }

  #report(now: Instant, bucket: string, local: LocalMove): void {
    const { self, config, layout, writes, send, isUp } = this.#deps;
    const isDown = (id: NodeId): boolean => id !== self && (!isUp(id) || this.isSilent(id));
    const down = layout().nodes.flatMap(({ id }) => (isDown(id) ? id : []));
    // An absent member can have the only copy of a write to a Dynamo bucket.
    const mayLeaveOut = down.length > 0 && layout().catalogue.rules(bucket).isLinearizable;
    const absent =
      mayLeaveOut && this.#isEmpty(bucket) && writes.canMoveWithout(bucket, down) ? down : [];
    const own = this.#stateOf(now, bucket, local);
    const state = own === "ready" && !this.#completeLogs(now, local, absent) ? "working" : own;
    const summary = [state, ...absent].join();
    if (summary === local.reported && now < local.reportAt) return;
    local.reported = summary;
    local.reportAt = now + config.repeatMs;
    const report = { stageAt: local.move.stageAt, state, absent, ...writes.callFences(local.move) };
    for (const voter of allVoters(layout().voters)) send(voter, { kind: "move-report", ...report });
  }

  #isEmpty(bucket: string): boolean {
    const { rows, layout, writes } = this.#deps;
    if (writes.hasHints(bucket)) return false;
    return new BucketWalk(rows, bucket, layout().partitionCount, () => true).isDone;
  }

  /**
   * An absent member may have a log entry of the bucket that could be chosen after the switch. A
   * term that begins after the fence rules that out. Returns true once each shared log has had one.
   */
  #completeLogs(
    now: Instant,
    { move, completedLogs }: LocalMove,
    absent: readonly NodeId[],
  ): boolean {
    if (move.stage !== "fenced" || absent.length === 0) return true;
    const { self, writes } = this.#deps;
    const layout = this.#deps.layout();
    const open = [...layout.epochs.keys()].filter((each) => {
      const isShared = layout.isOwner(self, each) && absent.some((id) => layout.isHolder(id, each));
      return isShared && !completedLogs.has(each);
    });
    for (const each of open) if (writes.completeLog(now, each)) completedLogs.add(each);
    return open.every((each) => completedLogs.has(each));
  }

  #stateOf(now: Instant, bucket: string, local: LocalMove): MoveState {
    const { writes, hasStaleRows } = this.#deps;
    const { move, copy, isFull, wasDrained } = local;
    if (isFull) return "full";
    if (local.restarts > RESTARTS_PER_MEMBER * this.#deps.layout().nodes.length) return "slow";
    if (copy.isDone) local.liveSince = Infinity;
    if (copy.hasLiveKeys) {
      local.liveSince = Math.min(local.liveSince, now);
      if (now >= local.liveSince + TOMBSTONE_WAIT_MS) return "has-keys";
    }
    const isDamaged = copy.hasDamagedRows || writes.hasLostKeys();
    const isReady =
      move.stage === "copying"
        ? copy.isNearlyDone && !writes.hasHints(bucket)
        : copy.isDone && this.isDrained(bucket);
    if (isReady && !isDamaged && !hasStaleRows(bucket)) {
      local.readyAt = now;
      return move.stage === "fenced" && !wasDrained ? "needs-fence" : "ready";
    }
    if (now < Math.max(local.readyAt, copy.progressAt) + STALL_MS) return "working";
    return isDamaged ? "damaged" : "slow";
  }
}
