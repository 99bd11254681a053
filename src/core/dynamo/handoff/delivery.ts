/**
 * Delivers the hints for one target once it is reachable again.
 *
 *     connected ──delivery delay──▶ scanning all partitions ──no hint found──▶ done
 *                    ▲                    │ a hint was not stored
 *                    └──── backoff ◀──────┘
 *
 * A hint is removed only after the target has acknowledged that hint as durable, and delivering it
 * twice is harmless. The hints travel in one push per recipient (see `stream/push.ts`).
 *
 * If the target no longer owns the key, the hint goes to the current replicas instead, which may
 * include this node, and is done once a majority stores it. While a partition moves, all old and
 * new replicas must store it, because a write that only the target has may have missed the transfer
 * to the new replicas.
 *
 * A hint expires if its target has been down for `hintExpiryMs`. It may count toward W, so it is
 * not just deleted: it goes to all other replicas, and is done once each of them stores it. While a
 * partition moves, its hints do not expire.
 *
 * The target of a hint is the replica for which it is stored.
 */
import { assert } from "../../base/assert.ts";
import { type BackgroundJob, SLICE_ROWS } from "../../base/background-scheduler.ts";
import { bytesEqual } from "../../base/bytes.ts";
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import { RateMeter } from "../../base/rate-meter.ts";
import type { Key } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { BlockRow } from "../../stream/block.ts";
import type { Push } from "../../stream/push.ts";
import type { Pushes } from "../../stream/pushes.ts";
import type { HintState } from "./admin.ts";
import type { HintRemoval, HintStore } from "./hint-store.ts";

export interface HintDeliveryDeps {
  readonly self: NodeId;
  readonly hints: HintStore;
  readonly effects: Effects;
  readonly deadlines: DeadlineWheel;
  readonly pushes: Pushes;
  readonly job: BackgroundJob;
  layout(): Layout;
  isConnected(node: NodeId): boolean;
  isExpired(target: NodeId): boolean;
  /** Called when the state or the remaining work of a delivery may have changed. */
  onProgress(): void;
  onRemoved(now: Instant): void;
}

/** A hint that the scan has found, and that too few of its recipients have stored so far. */
export interface OpenHint {
  readonly partition: number;
  readonly key: Key;
  readonly isExpired: boolean;
  /** The record at the first read. If the hint changes, it is left for the next pass. */
  record: Uint8Array | undefined;
  /** The number of recipients that have not responded. */
  awaited: number;
  /** The number of them that must still store the hint. */
  needed: number;
}

/** The scan pauses at this many open hints, which are enough to fill the window of a stream. */
const OPEN_HINTS_MAX = 16_384;
/** Bounds the records that are kept for a recipient that is slower than the others. */
const OPEN_BYTES_MAX: number = 32 * 1024 * 1024;
/** A pass ends after this many failures in a row, as when the disk of the target is full. */
const FAILED_HINTS_MAX = 1_024;
const SILENCE_MS = 5_000;
const BACKOFF_MS = 10_000;

export class HintDelivery implements DeadlineTarget {
  readonly target: NodeId;
  readonly #deps: HintDeliveryDeps;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #pushes: Map<NodeId, Push<OpenHint>> = new Map();
  readonly #open: Set<OpenHint> = new Set();
  readonly #rate: RateMeter = new RateMeter();
  #openBytes = 0;
  #failedCount = 0;
  #isSliceScheduled = false;
  /** When a recipient last responded, or the delivery began to wait for one. */
  #progressAt: Instant = 0;
  #state: Exclude<HintState, "dropping"> = "waiting";
  readonly #cursor: PartitionCursor;
  /**
   * Hints found by this pass (one scan of all partitions) or stored during it. If there are any,
   * another pass follows.
   */
  #foundCount = 0;
  /** Some hint could not be delivered in this pass, and is retried after a backoff. */
  #hasDeferred = false;
  /** This pass skipped partitions that the target owns, because the target is disconnected. */
  #hasSkipped = false;

  constructor(target: NodeId, deps: HintDeliveryDeps) {
    this.target = target;
    this.#deps = deps;
    this.#cursor = deps.hints.createCursor();
  }

  get isActive(): boolean {
    return this.#deadline.isSet;
  }

  get state(): Exclude<HintState, "dropping"> {
    return this.isActive ? this.#state : "waiting";
  }

  rowsPerSecond(now: Instant): number {
    return this.#rate.perSecond(now);
  }

  /** Schedules delivery to start after `afterMs`. */
  start(now: Instant, afterMs: number): void {
    this.#wait(now, afterMs, "waiting");
  }

  /** Stops delivery. Hints in flight are sent again later, although they may have arrived. */
  stop(now: Instant): void {
    this.#deps.deadlines.cancel(this.#deadline);
    this.#closePushes(now);
    this.#restart();
    this.#deps.onProgress();
  }

  onHintStored(): void {
    // Rule H11: the scan may already be past the new hint, so another pass must follow.
    this.#foundCount++;
  }

  /** Runs one slice. It does not check `readyAt` again, so that several deliveries take turns. */
  onDeadline(now: Instant): void {
    const { hints, job, deadlines } = this.#deps;
    this.#isSliceScheduled = false;
    if (this.#open.size === 0) this.#progressAt = now;
    const isSilent = now >= this.#progressAt + SILENCE_MS;
    // Nothing is sent again to a recipient that is still connected, because it may only be slow.
    if (isSilent && ![...this.#pushes.keys()].every((node) => this.#isReachable(node))) {
      return this.#backOff(now);
    }
    this.#state = isSilent ? "backing-off" : "delivering";
    let rows = 0;
    for (; rows < SLICE_ROWS && this.#canScan; rows += hints.takeScanCost()) this.#scanNext(now);
    job.charge(now, rows);
    if (this.#canScan) this.#scheduleSlice(now);
    else if (this.#open.size > 0) deadlines.set(this.#deadline, now + SILENCE_MS);
    else this.#finishPass(now);
    this.#deps.onProgress();
  }

  /** Handles the result of one block at one recipient. */
  onStored(now: Instant, stored: readonly OpenHint[], skipped: readonly OpenHint[]): void {
    // Rule H4: a hint is done once enough recipients have it durably. A skipped row does not count.
    const done = stored.filter((hint) => {
      assert(hint.record !== undefined, "only a hint that was sent can be stored");
      assert(hint.awaited > 0, "each recipient responds to a hint once");
      hint.awaited--;
      return --hint.needed === 0 && this.#close(hint);
    });
    const failed = skipped.filter((hint) => --hint.awaited < hint.needed && this.#close(hint));
    this.#hasDeferred ||= failed.length > 0;
    this.#progressAt = now;
    // A slice that is already scheduled keeps its turn.
    if (!this.#isSliceScheduled) this.#scheduleSlice(now);
    this.#remove(done);
    this.#deps.onRemoved(now);
    for (const { key, isExpired } of done) {
      const kind = isExpired ? "hint-expired" : "hint-delivered";
      this.#deps.effects.emit({ kind, key, target: this.target });
      this.#rate.add(now);
    }
    this.#failedCount = done.length > 0 ? 0 : this.#failedCount + failed.length;
    if (this.#failedCount >= FAILED_HINTS_MAX) this.#backOff(now);
  }

  #scheduleSlice(now: Instant): void {
    this.#isSliceScheduled = true;
    this.#deps.deadlines.set(this.#deadline, Math.max(now, this.#deps.job.readyAt));
  }

  get #canScan(): boolean {
    return !this.#cursor.isDone && this.#open.size < OPEN_HINTS_MAX;
  }

  /** Starts another pass, unless this one has found no hints. */
  #finishPass(now: Instant): void {
    const isDone = this.#foundCount === 0;
    const mustReset = isDone && !this.#hasSkipped && !this.#hasDeferred;
    // A count of hints that cannot be read would keep this node from leaving the cluster.
    if (this.#hasDeferred || (mustReset && !this.#deps.hints.resetCount(this.target))) {
      return this.#backOff(now);
    }
    // Rule H11: only a pass that has found nothing ends the delivery.
    if (isDone) return this.stop(now);
    this.#restart();
    this.#scheduleSlice(now);
  }

  #scanNext(now: Instant): void {
    const deps = this.#deps;
    const { partition } = this.#cursor;
    const owners = deps.layout().holders(partition).all;
    const isDown = !deps.isConnected(this.target);
    if (isDown && owners.includes(this.target) && !this.#isExpired(partition)) {
      this.#hasSkipped = true;
      return this.#cursor.seek(partition + 1);
    }
    const found = deps.hints.readKeys(this.#cursor, this.target);
    if (found.length === 0) return;
    this.#foundCount += found.length;
    const { recipients, needed } = this.#recipients(partition);
    const reachable = recipients.filter((node) => this.#isReachable(node));
    // Skip the partition, because hints that cannot complete would block those that can.
    if (reachable.length < needed) {
      this.#hasDeferred = true;
      return this.#cursor.seek(partition + 1);
    }
    assert(needed > 0, "some replica must store a hint before it is removed");
    const [isExpired, awaited] = [this.#isExpired(partition), reachable.length];
    for (const key of found) {
      const hint: OpenHint = { partition, key, isExpired, record: undefined, awaited, needed };
      // A misplaced hint is a duplicate of a row that has moved, or that its owner will send.
      if (deps.layout().partitioner.isMisplaced(partition, key)) this.#remove([hint]);
      else {
        this.#open.add(hint);
        for (const node of reachable) this.#pushTo(now, node).add(now, hint);
      }
    }
  }

  #isExpired(partition: number): boolean {
    if (!this.#deps.isExpired(this.target)) return false;
    const { owners, coOwners } = this.#deps.layout().holders(partition);
    return coOwners.length === 0 && owners.length > 1 && owners.includes(this.target);
  }

  #isReachable(node: NodeId): boolean {
    return node === this.#deps.self || this.#deps.isConnected(node);
  }

  /** Returns the recipients of this partition's hints, and how many of them must acknowledge. */
  #recipients(partition: number): {
    readonly recipients: readonly NodeId[];
    readonly needed: number;
  } {
    const { owners, coOwners, all } = this.#deps.layout().holders(partition);
    // Rule H7: the transfer may have missed this write, so every old and new owner needs it.
    if (coOwners.length > 0) return { recipients: all, needed: all.length };
    // Rule H8: an expired hint may count toward W, so all other replicas take its place.
    if (this.#isExpired(partition)) {
      const others = owners.filter((owner) => owner !== this.target);
      return { recipients: others, needed: others.length };
    }
    // Rule H6: the hint of a former replica goes to a majority of the current ones.
    if (owners.includes(this.target)) return { recipients: [this.target], needed: 1 };
    return { recipients: owners, needed: majorityOf(owners) };
  }

  #pushTo(now: Instant, to: NodeId): Push<OpenHint> {
    const { pushes, job } = this.#deps;
    let push = this.#pushes.get(to);
    if (push === undefined) {
      const address = { to, subjectKind: "hints", tag: this.#deps.layout().epoch } as const;
      push = pushes.open<OpenHint>(now, address, {
        job,
        read: (_now, hint) => this.#read(hint),
        onStored: (at, stored, skipped) => this.onStored(at, stored, skipped),
      });
      this.#pushes.set(to, push);
    }
    return push;
  }

  #read(hint: OpenHint): BlockRow | undefined {
    if (!this.#open.has(hint)) return undefined;
    const { partition, key } = hint;
    const record = this.#deps.hints.recordFor(partition, key, this.target);
    // Rule H13: a removed hint no longer blocks tombstone GC, so no copy of it may be sent.
    if (record === undefined) return void this.#close(hint);
    if (hint.record === undefined) {
      if (this.#openBytes >= OPEN_BYTES_MAX) return void this.#close(hint);
      hint.record = new Uint8Array(record);
      this.#openBytes += record.length;
    } else if (!bytesEqual(hint.record, record)) this.#close(hint);
    return { key, record };
  }

  /** Returns false if the hint was no longer open. */
  #close(hint: OpenHint): boolean {
    if (!this.#open.delete(hint)) return false;
    this.#openBytes -= hint.record?.length ?? 0;
    for (const push of this.#pushes.values()) push.delete(hint);
    return true;
  }

  /** Backs off if the disk is too full for that, because the hints would be resent in a loop. */
  #remove(hints: readonly HintRemoval[]): void {
    this.#deps.hints.removeTarget(this.target, hints, (now, result) => {
      if (result === "full") this.#backOff(now);
    });
  }

  #backOff(now: Instant): void {
    this.#wait(now, BACKOFF_MS, "backing-off");
  }

  #wait(now: Instant, ms: number, state: "waiting" | "backing-off"): void {
    this.#closePushes(now);
    this.#restart();
    this.#state = state;
    this.#deps.deadlines.set(this.#deadline, now + ms);
    this.#deps.onProgress();
  }

  #restart(): void {
    this.#cursor.seek(0);
    this.#foundCount = 0;
    this.#failedCount = 0;
    this.#hasDeferred = false;
    this.#hasSkipped = false;
  }

  #closePushes(now: Instant): void {
    for (const push of this.#pushes.values()) push.close(now);
    this.#pushes.clear();
    this.#open.clear();
    this.#openBytes = 0;
  }
}

function majorityOf(owners: readonly NodeId[]): number {
  return (owners.length >> 1) + 1;
}
