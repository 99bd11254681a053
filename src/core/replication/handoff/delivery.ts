/**
 * Delivers the hints for one target once it is reachable again.
 *
 *     connected ──delivery delay──▶ scanning all partitions ──no hint found──▶ done
 *                    ▲                    │ rejected, or timed out
 *                    └──── backoff ◀──────┘
 *
 * A hint is removed only after the target has acknowledged that hint as durable, and delivering it
 * twice is harmless. The background scheduler sets the pace, and a window protects the target.
 * The window shrinks as the target slows down. If the target stops responding, delivery backs off,
 * because the hints themselves could otherwise keep it overloaded.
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
import {
  type BackgroundJob,
  RECORD_ROWS,
  SLICE_BYTES,
  SLICE_ROWS,
} from "../../base/background-scheduler.ts";
import { bytesEqual } from "../../base/bytes.ts";
import { Deadline, type DeadlineWheel, type DeadlineTarget } from "../../base/deadlines.ts";
import type { IdTable } from "../../base/id-table.ts";
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import { type RejectReason, write } from "../../protocol/messages.ts";
import type { DiskWriteResult } from "../../storage/engine.ts";
import type { PartitionCursor } from "../../storage/partition-cursor.ts";
import type { HintState } from "./admin.ts";
import type { HintStore } from "./hint-store.ts";

export interface HintDeliveryDeps {
  readonly self: NodeId;
  readonly hints: HintStore;
  readonly effects: Effects;
  readonly deadlines: DeadlineWheel;
  /** The hints in flight, by the write ID that their responses carry. */
  readonly inFlightById: IdTable<InFlightHint>;
  readonly job: BackgroundJob;
  layout(): Layout;
  gcEpoch(): number;
  isConnected(node: NodeId): boolean;
  isExpired(target: NodeId): boolean;
  /** Called when the state or the remaining work of a delivery may have changed. */
  onProgress(): void;
  /**
   * Merges a record into the local row. Returns a rejection, or acknowledges later as a peer would.
   */
  storeLocal(id: number, key: Key, record: Uint8Array): RejectReason | "malformed" | undefined;
}

/** A hint that was sent and is not fully acknowledged yet. */
export interface InFlightHint {
  readonly delivery: HintDelivery;
  readonly partition: number;
  readonly key: Key;
  readonly record: Uint8Array;
  readonly sentAt: Instant;
  readonly isExpired: boolean;
  /**
   * The recipients that have not responded. The hint is done after `needed` more acknowledgments.
   */
  readonly awaiting: Set<NodeId>;
  needed: number;
}

/** A hint that the scan has found and that has not been sent yet. */
interface QueuedHint {
  readonly partition: number;
  readonly key: Key;
}

/**
 * The window starts small, because several nodes start at once when a target returns. Their hints
 * would queue at the target, and even the fastest acknowledgment would include that wait.
 */
const WINDOW_ROWS_INITIAL = 4;
/**
 * An acknowledgment is slow if it exceeds both `slowMs` and `slowFactor` times the fastest one. The
 * limits are strict under client load, because requests wait in the same queue at the target.
 * Otherwise the window is large and tolerates jitter, because each round trip includes a disk sync.
 */
const WINDOW = {
  idle: { rowsMax: 1_024, slowMs: 100, slowFactor: 4 },
  throttled: { rowsMax: 32, slowMs: 10, slowFactor: 2 },
};
/**
 * No more hints are sent once this many bytes are in flight, because peers limit their input too.
 */
const WINDOW_BYTES: number = 4 * 1024 * 1024;
const ACK_TIMEOUT_MS = 5_000;
const BACKOFF_MS = 10_000;
/** A timeout in another region more likely means a cut link than an overloaded target. */
const REMOTE_BACKOFF_MS = 1_000;

export class HintDelivery implements DeadlineTarget {
  readonly target: NodeId;
  readonly #deps: HintDeliveryDeps;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #inFlight: Map<number, InFlightHint> = new Map();
  readonly #rate: RateMeter = new RateMeter();
  #inFlightBytes = 0;
  /**
   * The window: the limit on unacknowledged hints. It grows by one after a fast acknowledgment and
   * halves after a slow one.
   */
  #windowRows = WINDOW_ROWS_INITIAL;
  #fastestMs = Number.POSITIVE_INFINITY;
  #state: Exclude<HintState, "dropping"> = "waiting";
  #queue: QueuedHint[] = [];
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
    this.#wait(now + afterMs, "waiting");
  }

  /** Stops delivery. Hints in flight are sent again later, although they may have arrived. */
  stop(): void {
    this.#deps.deadlines.cancel(this.#deadline);
    this.#clearInFlight();
    this.#restart();
    this.#deps.onProgress();
  }

  /** Forces another pass, because the scan may already be past the new hint. */
  onHintStored(): void {
    this.#foundCount++;
  }

  /** Runs one slice. It does not check `readyAt` again, so that several deliveries take turns. */
  onDeadline(now: Instant): void {
    if (now >= this.#timeoutAt) {
      return this.#backOff(now, this.#isRemote ? REMOTE_BACKOFF_MS : BACKOFF_MS);
    }
    this.#state = "delivering";
    const next = this.#runSlice(now);
    if (!this.#deadline.isSet) {
      if (next === "slice") this.#scheduleSlice(now);
      if (next === "ack") this.#deps.deadlines.set(this.#deadline, this.#timeoutAt);
    }
    this.#deps.onProgress();
  }

  onWriteAck(now: Instant, from: NodeId, id: number, inFlight: InFlightHint): void {
    if (!inFlight.awaiting.delete(from) || --inFlight.needed > 0) return;
    this.#adjustWindow(now, now - inFlight.sentAt);
    this.#untrack(id, inFlight);
    this.#rate.add(now);
    const { partition, key, record, isExpired } = inFlight;
    // If a newer write was merged into the hint meanwhile, it stays and is delivered again.
    const isSame = (hinted: Uint8Array): boolean => bytesEqual(hinted, record);
    const { hints, effects } = this.#deps;
    hints.removeTarget(partition, key, this.target, isSame, (at, result) =>
      this.#onDone(at, result),
    );
    effects.emit({ kind: isExpired ? "hint-expired" : "hint-delivered", key, target: this.target });
    if (this.state === "delivering") this.#scheduleSlice(now);
  }

  onRejected(
    now: Instant,
    from: NodeId,
    id: number,
    reason: RejectReason,
    inFlight: InFlightHint,
  ): void {
    inFlight.awaiting.delete(from);
    if (inFlight.awaiting.size >= inFlight.needed) return;
    this.#untrack(id, inFlight);
    // A damaged row must first be repaired from other replicas. Delivery of other rows continues.
    if (reason !== "damaged") return this.#backOff(now);
    this.#hasDeferred = true;
    this.#scheduleSlice(now);
  }

  #scheduleSlice(now: Instant): void {
    this.#deps.deadlines.set(this.#deadline, Math.max(now, this.#deps.job.readyAt));
  }

  /** Scans and sends hints, and returns the event that the delivery waits for next. */
  #runSlice(now: Instant): "slice" | "ack" | "none" {
    const { hints, job } = this.#deps;
    const bytesBefore = this.#inFlightBytes;
    let rows = 0;
    let bytes = 0;
    while (rows < SLICE_ROWS && bytes < SLICE_BYTES && this.#hasCapacity() && !this.#isScanDone) {
      const next = this.#queue.pop();
      if (next === undefined) this.#scanNext();
      else this.#sendHint(now, next);
      rows += next === undefined ? hints.takeScanCost() : RECORD_ROWS;
      bytes = Math.max(0, this.#inFlightBytes - bytesBefore);
    }
    job.charge(now, rows, bytes);
    if (!this.#isScanDone) return this.#hasCapacity() ? "slice" : "ack";
    // Wait for the hints in flight, because they may have to be sent again.
    if (this.#inFlight.size > 0) return "ack";
    return this.#finishPass(now) ? "slice" : "none";
  }

  get #isScanDone(): boolean {
    return this.#queue.length === 0 && this.#cursor.isDone;
  }

  #hasCapacity(): boolean {
    const { size } = this.#inFlight;
    return size < this.#windowRows && this.#inFlightBytes < WINDOW_BYTES;
  }

  /** Ends a pass. Returns false if it found no hints, so that delivery can stop. */
  #finishPass(now: Instant): boolean {
    const isDone = this.#foundCount === 0;
    const mustReset = isDone && !this.#hasSkipped && !this.#hasDeferred;
    // A count of hints that cannot be read would keep this node from leaving the cluster.
    if (this.#hasDeferred || (mustReset && !this.#deps.hints.resetCount(this.target))) {
      this.#backOff(now);
      return true;
    }
    this.#restart();
    return !isDone;
  }

  #scanNext(): void {
    const deps = this.#deps;
    const { partition } = this.#cursor;
    const owners = deps.layout().holders(partition).all;
    const isDown = !deps.isConnected(this.target);
    if (isDown && owners.includes(this.target) && !this.#isExpired(partition)) {
      this.#hasSkipped = true;
      return this.#cursor.seek(partition + 1);
    }
    const found = deps.hints.readKeys(this.#cursor, this.target);
    this.#foundCount += found.length;
    // Skip the partition, because hints that cannot complete would block those that can.
    if (found.length > 0 && !this.#canDeliver(partition)) {
      this.#hasDeferred = true;
      return this.#cursor.seek(partition + 1);
    }
    for (const key of found) this.#queue.push({ partition, key });
  }

  #isExpired(partition: number): boolean {
    if (!this.#deps.isExpired(this.target)) return false;
    const { owners, coOwners } = this.#deps.layout().holders(partition);
    return coOwners.length === 0 && owners.length > 1 && owners.includes(this.target);
  }

  #canDeliver(partition: number): boolean {
    const deps = this.#deps;
    const { recipients, needed } = this.#recipients(partition);
    const reachable = recipients.filter((owner) => owner === deps.self || deps.isConnected(owner));
    return reachable.length >= needed;
  }

  /** Returns the recipients of this partition's hints, and how many of them must acknowledge. */
  #recipients(partition: number): {
    readonly recipients: readonly NodeId[];
    readonly needed: number;
  } {
    const { owners, coOwners, all } = this.#deps.layout().holders(partition);
    if (coOwners.length > 0) return { recipients: all, needed: all.length };
    if (this.#isExpired(partition)) {
      const others = owners.filter((owner) => owner !== this.target);
      return { recipients: others, needed: others.length };
    }
    if (owners.includes(this.target)) return { recipients: [this.target], needed: 1 };
    return { recipients: owners, needed: majorityOf(owners) };
  }

  #sendHint(now: Instant, { partition, key }: QueuedHint): void {
    const { inFlightById, effects, self, hints } = this.#deps;
    // Read the hint again: one that was removed since the scan must not be sent.
    const hinted = hints.recordFor(partition, key, this.target);
    if (hinted === undefined) return;
    // A bucket moves only once its hints are delivered, so this one is a duplicate.
    if (this.#deps.layout().partitioner.isMisplaced(partition, key)) {
      const always = (): boolean => true;
      return void hints.removeTarget(partition, key, this.target, always, () => {});
    }
    const { recipients, needed } = this.#recipients(partition);
    const record = hinted.slice();
    const id = inFlightById.nextId();
    const inFlight: InFlightHint = {
      delivery: this,
      partition,
      key,
      record,
      sentAt: now,
      isExpired: this.#isExpired(partition),
      awaiting: new Set(recipients),
      needed,
    };
    inFlightById.set(id, inFlight);
    this.#inFlight.set(id, inFlight);
    this.#inFlightBytes += record.length;
    const epoch = this.#deps.layout().epochOf(partition);
    const message = write(id, epoch, this.#deps.gcEpoch(), ACK_TIMEOUT_MS, key, record);
    for (const owner of recipients) if (owner !== self) effects.send(owner, message, true);
    if (!recipients.includes(self) || this.#deps.storeLocal(id, key, record) === undefined) return;
    inFlight.awaiting.delete(self);
    if (inFlight.awaiting.size >= inFlight.needed) return;
    this.#untrack(id, inFlight);
    this.#hasDeferred = true;
  }

  #adjustWindow(now: Instant, elapsedMs: number): void {
    this.#fastestMs = Math.min(this.#fastestMs, elapsedMs);
    const limits = this.#deps.job.isThrottled(now) ? WINDOW.throttled : WINDOW.idle;
    const { slowMs, slowFactor } = limits;
    // Hints for another region spend most of their time on the link, and not in the target's queue.
    const factor = this.#isRemote ? Math.ceil(this.#fastestMs / slowMs) || 1 : 1;
    const rowsMax = Math.min(limits.rowsMax * factor, WINDOW.idle.rowsMax);
    const isSlow = elapsedMs > slowMs && elapsedMs > slowFactor * this.#fastestMs;
    if (isSlow) this.#windowRows = Math.max(1, Math.min(this.#inFlight.size >> 1, rowsMax));
    else this.#windowRows = Math.min(this.#windowRows + 1, rowsMax);
  }

  /**
   * If the disk is too full to remove the hint, back off. Otherwise it would be resent in a loop.
   */
  #onDone(now: Instant, result: DiskWriteResult): void {
    if (result === "full") this.#backOff(now);
  }

  /** When the oldest hint in flight times out. */
  get #timeoutAt(): Instant {
    for (const { sentAt } of this.#inFlight.values()) return sentAt + ACK_TIMEOUT_MS;
    return Number.POSITIVE_INFINITY;
  }

  get #isRemote(): boolean {
    const layout = this.#deps.layout();
    return layout.regionOf(this.target) !== layout.regionOf(this.#deps.self);
  }

  #backOff(now: Instant, ms: number = BACKOFF_MS): void {
    this.#wait(now + ms, "backing-off");
  }

  #wait(until: Instant, state: "waiting" | "backing-off"): void {
    this.#clearInFlight();
    this.#restart();
    this.#windowRows = WINDOW_ROWS_INITIAL;
    this.#state = state;
    this.#deps.deadlines.set(this.#deadline, until);
    this.#deps.onProgress();
  }

  #restart(): void {
    this.#queue = [];
    this.#cursor.seek(0);
    this.#foundCount = 0;
    this.#hasDeferred = false;
    this.#hasSkipped = false;
  }

  #untrack(id: number, { record }: InFlightHint): void {
    if (!this.#inFlight.delete(id)) return;
    this.#inFlightBytes -= record.length;
    this.#deps.inFlightById.take(id);
  }

  #clearInFlight(): void {
    for (const id of this.#inFlight.keys()) this.#deps.inFlightById.take(id);
    this.#inFlight.clear();
    this.#inFlightBytes = 0;
  }
}

function majorityOf(owners: readonly NodeId[]): number {
  return (owners.length >> 1) + 1;
}

const SECOND_MS = 1_000;

/**
 * Estimates the events in the last second from the current and the previous whole second. It
 * assumes that the events of the previous second were evenly spread.
 *
 *     ├─ 40 in the second before ─┼─ 10 so far ─┤
 *                      └──── a second ──────────┘      half of 40, plus 10: 30 per second
 */
export class RateMeter {
  #second = 0;
  #count = 0;
  #countBefore = 0;

  add(now: Instant): void {
    this.#advance(now);
    this.#count++;
  }

  perSecond(now: Instant): number {
    this.#advance(now);
    const passed = now / SECOND_MS - this.#second;
    return Math.round(this.#countBefore * (1 - passed) + this.#count);
  }

  #advance(now: Instant): void {
    const second = Math.floor(now / SECOND_MS);
    if (second === this.#second) return;
    this.#countBefore = second === this.#second + 1 ? this.#count : 0;
    this.#count = 0;
    this.#second = second;
  }
}
