/**
 * A member's part in bucket moves, which give the keys of a bucket other partitions or another
 * kind. Read this file first. The stage of a move is part of the layout, and the leader of layout
 * changes takes each step once every member has reported that it is ready.
 *
 *     copying   Each member sends its rows to future owners, and again after each write. Those
 *               store them as copies, which no request reads.
 *     closed    New writes are refused, so that the open ones reach the rows. The member is then
 *               drained. This stage only saves time.
 *     fenced    Every partition has a new epoch, and the bucket serves no request. A member is
 *               ready once its copies are durable, if it was drained when it adopted the fence.
 *     switch    Every partition has a new epoch again. The copies are the rows from now on.
 *
 * The old rows serve all requests until the fence, and stay until the switch. A move can therefore
 * be canceled in every stage. The switch loses no write for these reasons:
 *
 * - The rows are final. If every member was drained at its fence, each write is in the rows, and no
 *   new one can follow. Otherwise the leader repeats the fence.
 * - The copies are as good as the rows. A write to a linearizable bucket is in the rows of a
 *   majority, and each owner sends to a different future owner, so it is in the copies of a
 *   majority. In any other move, each owner sends to all future owners.
 * - A lost disk takes no copy with it unnoticed. The reports must agree on the boot of each member.
 *   A disk that is lost after the last report completes no refill until the move has ended.
 *
 * docs/internals/bucket-moves.md has the details. A comment that starts with a rule refers to
 * docs/internals/safety-rules.md.
 *
 *     bucket-mover.ts ──▶ bucket-copy.ts ──rows──▶ bucket-mover.ts of a future owner
 *            └──reports──▶ bucket-move-leader.ts ──▶ model/ring/changes/bucket-move.ts
 */
import { RECORD_ROWS } from "../../../base/background-scheduler.ts";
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
import type { AddressedRecord, BlockRow } from "../../../stream/block.ts";
import type { PushJob } from "../../../stream/push.ts";
import type { PushSink } from "../../../stream/pushes.ts";
import type { OnBlockStored } from "../../../stream/stream-receiver.ts";
import { BucketCopy, type BucketCopyDeps } from "./bucket-copy.ts";
import { BucketWalk } from "./bucket-walk.ts";
import type { MoveState } from "../messages.ts";
import type { PartTimer, RebalanceDeps } from "../rebalance-deps.ts";

/** What the other subsystems of the node know about the writes of a bucket. */
export interface BucketWrites {
  hasHints(bucket: string): boolean;
  /** Whether a write is being coordinated, or is in a commit log. */
  hasOpenWrites(bucket: string): boolean;
  hasLostKeys(): boolean;
  /** Whether this member lacks its vote in a commit log, or has a partition to refill. */
  isRecovering(): boolean;
  hasFeed(key: Key): boolean;
  callFences(move: BucketMove): CallFences;
  /** Whether the other members have every write that has met the level of the bucket. */
  canMoveWithout(bucket: string, absent: readonly NodeId[]): boolean;
  /** Merges a record into the present row of its key, as a repair does. */
  merge(partition: number, key: Key, record: Uint8Array): "stored" | "full" | "later";
  /** Pings the peer until `endProbe`, and returns whether it is silent now. */
  probe(now: Instant, peer: NodeId): boolean;
  endProbe(peer: NodeId): void;
  /** See `CommitLogs.complete`. */
  completeLog(now: Instant, partition: number): boolean;
  /** See `CommitLogs.ensureTail`. */
  ensureTail(now: Instant, partition: number, since: Instant): boolean;
}

export interface BucketMoverDeps
  extends
    Omit<BucketCopyDeps, "onRowsSent">,
    Pick<RebalanceDeps, "config" | "send" | "isUp" | "createTimer"> {
  readonly generation: () => number;
  readonly writes: BucketWrites;
  readonly hasStaleRows: (bucket: string) => boolean;
}

interface LocalMove {
  move: BucketMove;
  copy: BucketCopy;
  /** Whether every write was in the rows when this member adopted the stage. */
  wasDrained: boolean;
  /** When this member adopted the stage. */
  stageSince: Instant;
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
/** This is less than the time for which a client retries a write by default. */
export const CLOSED_MS_MAX = 8_000;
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
  /** The time of the last check. */
  #probedAt: Instant = 0;
  /** The boot with which each peer has last connected. */
  readonly #generations: Map<NodeId, number> = new Map();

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

  /**
   * Whether the key's bucket refuses new writes. No rule rests on the stage `closed`, so a member
   * leaves it by itself if the voters take no step.
   */
  refusesWrites(key: Key): boolean {
    const move = this.#deps.layout().catalogue.moveOf(key);
    if (move?.stage !== "closed") return move?.stage === "fenced";
    const local = this.#moves.get(bucketOf(key));
    return (
      local?.move.stageAt !== move.stageAt || this.#probedAt < local.stageSince + CLOSED_MS_MAX
    );
  }

  start(now: Instant): void {
    this.onLayout(now);
    // Rule M9: An earlier boot may have passed a write on after the fence.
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
      const { wasDrained, stageSince } =
        known?.move.stageAt === move.stageAt
          ? known
          : { wasDrained: this.isDrained(bucket), stageSince: now };
      const report = { reported: undefined, reportAt: now, readyAt: now };
      moves.set(bucket, {
        move,
        copy,
        wasDrained,
        stageSince,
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

  onConnected(now: Instant, peer: NodeId, generation: number): void {
    if (this.#generations.get(peer) === generation) return;
    this.#generations.set(peer, generation);
    for (const [bucket, local] of this.#moves) {
      local.reportAt = now;
      // Rule M12: The peer may have lost its disk, and the copies that it has acknowledged.
      if (!local.copy.sendsTo(peer)) continue;
      local.copy.close(now);
      local.copy = this.#startCopy(now, bucket);
      local.restarts++;
    }
    this.#timer.update(now);
  }

  /** Call this for each write of a row, and when a row turns out to be damaged. */
  onWritten(now: Instant, { partition, key }: RowAddress): void {
    // Rule M1: The walk may have passed the row, and the copy would lack this write.
    if (this.#moves.size > 0) this.#moves.get(bucketOf(key))?.copy.add(now, { partition, key });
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

  /** Merges each record into the rows that this member holds of its key, now or later. */
  #receive(now: Instant, local: LocalMove, block: readonly BlockRow[], done: OnBlockStored): void {
    const { self, rows, writes } = this.#deps;
    const layout = this.#deps.layout();
    const copies: AddressedRecord[] = [];
    for (const { key, record } of block) {
      if (layout.catalogue.moveOf(key)?.startedAt !== local.move.startedAt) return done(now, false);
      const [present, partition] = [layout.partitioner.of(key), targetOf(layout, key)!];
      if (partition !== present && layout.isHolder(self, partition)) {
        copies.push({ partition, key, record });
      }
      if (local.copy.isInPairs || !layout.isHolder(self, present)) continue;
      const result = writes.merge(present, key, record);
      if (result === "later") return done(now, false);
      // Otherwise a full member may go on lacking this version, so that a full group can move.
      local.isFull ||=
        result === "full" && (local.move.newKind !== undefined || writes.hasFeed(key));
    }
    // Rule M2: The sender does not send an acknowledged row again.
    const hasSpace = rows.storeCopies(copies, (at, isStored) =>
      done(at, isStored && !local.isFull),
    );
    local.isFull ||= !hasSpace;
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
      charge: (now, rows, bytes) => {
        // A push is charged for merging its rows, but those of a pair are new, as in a transfer.
        const isInPairs = this.#moves.get(bucket)?.copy.isInPairs;
        job.charge(now, isInPairs ? rows / RECORD_ROWS : rows, bytes);
      },
    };
  }

  #sinkFor(startedAt: number): PushSink | undefined {
    const [bucket] = [...this.#moves].find(([, { move }]) => move.startedAt === startedAt) ?? [];
    if (bucket === undefined) return undefined;
    return {
      job: this.#jobOf(bucket),
      store: (now, block, done) => {
        const local = this.#moves.get(bucket);
        if (local?.move.startedAt === startedAt) this.#receive(now, local, block, done);
        else done(now, false);
      },
    };
  }

  #report(now: Instant, bucket: string, local: LocalMove): void {
    const { self, config, layout, writes, send, isUp } = this.#deps;
    const isDown = (id: NodeId): boolean => id !== self && (!isUp(id) || this.isSilent(id));
    const down = layout().nodes.flatMap(({ id }) => (isDown(id) ? id : []));
    // Rule M16: An absent member can have the only copy of a write to a Dynamo bucket.
    const mayLeaveOut = down.length > 0 && layout().catalogue.rules(bucket).isLinearizable;
    const absent =
      mayLeaveOut && this.#isEmpty(bucket) && writes.canMoveWithout(bucket, down) ? down : [];
    const own = this.#stateOf(now, bucket, local);
    const state = own === "ready" && !this.#completeLogs(now, local, absent) ? "working" : own;
    const summary = [state, ...absent].join();
    if (summary === local.reported && now < local.reportAt) return;
    local.reported = summary;
    local.reportAt = now + config.repeatMs;
    const boots = layout().nodes.flatMap(({ id: node }) => {
      const generation = node === self ? this.#deps.generation() : this.#generations.get(node);
      return generation === undefined ? [] : { node, generation };
    });
    const { startedAt, stageAt } = local.move;
    const report = { startedAt, stageAt, state, absent, boots, ...writes.callFences(local.move) };
    for (const voter of allVoters(layout().voters)) send(voter, { kind: "move-report", ...report });
  }

  #isEmpty(bucket: string): boolean {
    const { rows, layout, writes } = this.#deps;
    if (writes.hasHints(bucket)) return false;
    return new BucketWalk(rows, bucket, layout().partitionCount, () => true).isDone;
  }

  /** Returns true once each log that an absent member shares has had a term since the fence. */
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
    // Rule M17: An absent member may have an entry that could be chosen after the switch.
    return open.every((each) => completedLogs.has(each));
  }

  /** Whether this member can stand for one owner, as the sender and the recipient of its pairs. */
  #isReadyForPairs(now: Instant, { move, stageSince }: LocalMove): boolean {
    const { self, writes } = this.#deps;
    const layout = this.#deps.layout();
    // Rule M6: This member may lack a write for which it counts in the majority.
    if (writes.isRecovering()) return false;
    const targets = move.partition === undefined ? [...layout.epochs.keys()] : [move.partition];
    // Rule M7: Recovery takes a partition without a tail for one that has no write to lose.
    const unused = targets.filter((each) => {
      return layout.isOwner(self, each) && !writes.ensureTail(now, each, stageSince);
    });
    return unused.length === 0;
  }

  #stateOf(now: Instant, bucket: string, local: LocalMove): MoveState {
    const { writes, hasStaleRows } = this.#deps;
    const { move, copy, isFull, wasDrained } = local;
    if (isFull) return "full";
    if (local.restarts > RESTARTS_PER_MEMBER * this.#deps.layout().nodes.length) return "slow";
    if (copy.isDone) local.liveSince = Infinity;
    if (copy.hasLiveKeys) {
      local.liveSince = Math.min(local.liveSince, now);
      // Rule M18: A declaration must not change a bucket that exists.
      if (now >= local.liveSince + TOMBSTONE_WAIT_MS) return "has-keys";
    }
    const isDamaged = copy.hasDamagedRows || writes.hasLostKeys();
    const isReady =
      move.stage === "copying"
        ? copy.isNearlyDone && !writes.hasHints(bucket)
        : copy.isDone && this.isDrained(bucket);
    const isSound = !isDamaged && (!copy.isInPairs || this.#isReadyForPairs(now, local));
    if (isReady && isSound && !hasStaleRows(bucket)) {
      local.readyAt = now;
      // Rule M9: This member may have passed a write on to one that has reported already.
      return move.stage === "fenced" && !wasDrained ? "needs-fence" : "ready";
    }
    if (now < Math.max(local.readyAt, copy.progressAt) + STALL_MS) return "working";
    return isDamaged ? "damaged" : "slow";
  }
}
