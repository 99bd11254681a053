/**
 * A member's part in the moves of buckets. It sends its rows, stores the copies that it receives,
 * and tells the voters when it is ready for the next stage. See docs/internals/bucket-moves.md.
 *
 *     copying   ready when few rows are unsent, and none is in a hint or a stale partition
 *     closed    ready when no write is open, and every write is in the rows
 *     fenced    ready when all rows are sent, if every write was in the rows at the fence
 */
import type { Instant } from "../../base/instant.ts";
import { allVoters } from "../../consensus/paxos/joint-quorum.ts";
import { type CallFences, targetOf } from "../../model/ring/bucket-move.ts";
import type { BucketMove } from "../../model/ring/catalogue.ts";
import { bucketOf, type Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { RowAddress } from "../../storage/engine.ts";
import { BucketCopy, type BucketCopyDeps } from "./bucket-copy.ts";
import type { CopyAck, CopyRequest, MoveState } from "./messages.ts";
import type { SystemRows } from "./system-rows.ts";
import { pageCost } from "./transfer-sender.ts";

/** What the other subsystems of the node know about the writes of a bucket. */
export interface BucketWrites {
  hasHints(bucket: string): boolean;
  /** Whether a write is being coordinated, or is in a commit log. */
  hasOpenWrites(bucket: string): boolean;
  hasLostKeys(): boolean;
  callFences(): CallFences;
}

export interface BucketMoverDeps extends BucketCopyDeps {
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
  reported: MoveState | undefined;
  reportAt: Instant;
  /** When this member was last ready. */
  readyAt: Instant;
}

const CHECK_MS = 20;
/** A member gives up after this long without progress. */
export const STALL_MS = 60_000;
const RESTARTS_PER_MEMBER = 4;

export class BucketMover {
  readonly #deps: BucketMoverDeps;
  #moves: ReadonlyMap<string, LocalMove> = new Map();
  #checkAt: Instant = Infinity;

  constructor(deps: BucketMoverDeps) {
    this.#deps = deps;
  }

  get nextDeadline(): Instant {
    if (this.#moves.size === 0) return Infinity;
    let at = this.#checkAt;
    for (const local of this.#moves.values()) at = Math.min(at, dueAt(local));
    return at;
  }

  /** Returns how much of its rows this member has sent, from 0 to 1. */
  shareOf(bucket: string): number {
    return this.#moves.get(bucket)?.copy.share ?? 1;
  }

  /** An earlier boot may have passed a write on after the fence. */
  start(now: Instant): void {
    this.onLayout(now);
    for (const local of this.#moves.values()) local.wasDrained = false;
  }

  onLayout(now: Instant): void {
    const moves = new Map<string, LocalMove>();
    for (const [bucket, move] of this.#deps.layout().catalogue.moves) {
      const known = this.#moves.get(bucket);
      const { copy, isFull, restarts } =
        known?.move.startedAt === move.startedAt
          ? known
          : { copy: new BucketCopy(now, this.#deps, bucket), isFull: false, restarts: 0 };
      const wasDrained =
        known?.move.stageAt === move.stageAt ? known.wasDrained : this.isDrained(bucket);
      const report = { reported: undefined, reportAt: now, readyAt: now };
      moves.set(bucket, { move, copy, wasDrained, isFull, restarts, ...report });
    }
    this.#moves = moves;
    this.#checkAt = now;
  }

  /** The peer may have lost its disk, and with it the copies that it has acknowledged. */
  onConnected(now: Instant): void {
    for (const [bucket, local] of this.#moves) {
      local.copy = new BucketCopy(now, this.#deps, bucket);
      local.restarts++;
    }
  }

  onWritten(row: RowAddress): void {
    if (this.#moves.size > 0) this.#moves.get(bucketOf(row.key))?.copy.add(row);
  }

  advance(now: Instant): void {
    for (const local of this.#moves.values()) if (now >= dueAt(local)) local.copy.advance(now);
    if (now < this.#checkAt) return;
    this.#checkAt = now + CHECK_MS;
    for (const [bucket, local] of this.#moves) this.#report(now, bucket, local);
  }

  onRequest(now: Instant, from: NodeId, { id, startedAt, rows }: CopyRequest): void {
    const { layout, job, systemRows, send } = this.#deps;
    const bytes = rows.reduce((sum, { record }) => sum + record.length, 0);
    job.charge(now, pageCost(rows.length, false), bytes);
    for (const { key, record } of rows) {
      if (layout().catalogue.moveOf(key)?.startedAt !== startedAt) return;
      if (!this.store(targetOf(layout(), key)!, key, record)) return;
    }
    systemRows.putVital("taken", new Uint8Array(1), (_at, result) => {
      if (result === "durable") send(from, { kind: "copy-ack", id });
    });
  }

  onAck(from: NodeId, { id }: CopyAck): void {
    for (const { copy } of this.#moves.values()) copy.onAck(from, id);
  }

  /** Merges a misplaced row if a move needs it. Returns false if that is not possible right now. */
  store(partition: number, key: Key, record: Uint8Array): boolean {
    const { layout, rows } = this.#deps;
    if (targetOf(layout(), key) !== partition) return true;
    const result = rows.storeCopy(partition, key, record);
    const local = this.#moves.get(bucketOf(key));
    if (local !== undefined && result === "full") local.isFull = true;
    return result === "stored";
  }

  /** Whether the rows have every write of the bucket that this member knows. */
  isDrained(bucket: string): boolean {
    const { writes } = this.#deps;
    return !writes.hasOpenWrites(bucket) && !writes.hasHints(bucket);
  }

  #report(now: Instant, bucket: string, local: LocalMove): void {
    const { config, layout, writes, send } = this.#deps;
    const state = this.#stateOf(now, bucket, local);
    if (state === local.reported && now < local.reportAt) return;
    local.reported = state;
    local.reportAt = now + config.repeatMs;
    const report = { stageAt: local.move.stageAt, state, ...writes.callFences() };
    for (const voter of allVoters(layout().voters)) send(voter, { kind: "move-report", ...report });
  }

  #stateOf(now: Instant, bucket: string, local: LocalMove): MoveState {
    const { writes, hasStaleRows } = this.#deps;
    const { move, copy, isFull, wasDrained } = local;
    if (isFull) return "full";
    if (local.restarts > RESTARTS_PER_MEMBER * this.#deps.layout().nodes.length) return "slow";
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

function dueAt({ copy, move }: LocalMove): Instant {
  return copy.dueAt(move.stage !== "copying");
}
