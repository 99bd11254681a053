/**
 * Brings the hints of one target home, when it is back.
 *
 *     linked ──stable for a while──▶ walking all partitions ──nothing met──▶ over
 *                    ▲                    │ refused, or no answer in time
 *                    └───── resting ◀─────┘
 *
 * A hint leaves this node only after the target has said that it holds it durably, one by one; a
 * delivery that is repeated is harmless. A few are under way at a time, and so many in a second as
 * the node allows: a node that comes back has enough to do. The slower it answers, the fewer are
 * under way; one that does not answer is left alone for a while, or its own hints would keep it
 * slow.
 *
 * A target that does not own the key any more is not told, and not waited for: the owners of now
 * are told, this node among them if it is one, and the hint is done when most of them hold it.
 * While a partition moves, all who hold it are told, and all must have it: what the target says it
 * has may have come too late to be brought to the next owners.
 */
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
  /** Numbers of writes: the replies name them. */
  readonly inFlightById: IdTable<InFlightHint>;
  readonly config: DeliveryConfig;
  layout(): Layout;
  gcEpoch(): number;
  isConnected(node: NodeId): boolean;
  /** Of the pace, what there is time for: above 0, at most 1. */
  share(now: Instant): number;
  /** Joins a record into the own row: answers why not, or says so later, as a peer would. */
  storeLocal(id: number, key: Key, record: Uint8Array): RejectReason | "malformed" | undefined;
}

export interface DeliveryConfig {
  /** A target that is back is left in peace for so long. */
  readonly hintDeliveryDelayMs: number;
  readonly handoffRowsPerSecond: number;
}

/** A hint that was sent. */
export interface InFlightHint {
  readonly delivery: HintDelivery;
  readonly partition: number;
  readonly key: Key;
  readonly record: Uint8Array;
  readonly sentAt: Instant;
  /** Who may still say yes; when `needed` of them have, the hint is done. */
  readonly awaiting: Set<NodeId>;
  needed: number;
}

/** A hint that was met and not sent yet. */
interface QueuedHint {
  readonly partition: number;
  readonly key: Key;
}

const WINDOW_ROWS = 32;
/** A target that takes so many times as long as at its best, and so long, has enough to do. */
const SLOW_FACTOR = 4;
const SLOW_ACK_MS = 10;
/** Under way, but for a record that is longer by itself: what peers take is bounded too. */
const WINDOW_BYTES: number = 4 * 1024 * 1024;
const TICK_MS = 20;
const ACK_TIMEOUT_MS = 5_000;
const BACKOFF_MS = 10_000;
/** Partitions that are looked into in one tick. */
const PARTITIONS_PER_TICK = 64;
const BURST_ROWS = 32;

export class HintDelivery implements DeadlineTarget {
  readonly target: NodeId;
  readonly #deps: HintDeliveryDeps;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #inFlight: Map<number, InFlightHint> = new Map();
  readonly #rate: RateMeter = new RateMeter();
  #inFlightBytes = 0;
  /** So many may be under way: one more with every quick answer, half as many with a slow one. */
  #windowRows = WINDOW_ROWS;
  #fastestMs = Number.POSITIVE_INFINITY;
  #state: Exclude<HintState, "dropping"> = "waiting";
  #queue: QueuedHint[] = [];
  readonly #cursor: PartitionCursor;
  /** What this walk has met, or what was kept while it went: another walk has to follow. */
  #foundCount = 0;
  /** Something could not be told now, and is tried again after a rest. */
  #hasDeferred = false;
  /** Partitions were passed over in which the target is waited for. */
  #hasSkipped = false;
  #tokens = BURST_ROWS;
  #tickedAt: Instant = 0;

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

  /** The target is back, or somebody asks for it now. */
  start(now: Instant, afterMs: number): void {
    this.#wait(now + afterMs, "waiting");
  }

  /** What is under way may have arrived: it will be told again. */
  stop(): void {
    this.#deps.deadlines.cancel(this.#deadline);
    this.#clearInFlight();
    this.#restart();
  }

  /** The walk may have passed it already. */
  onHintStored(): void {
    this.#foundCount++;
  }

  onDeadline(now: Instant): void {
    const { config, deadlines } = this.#deps;
    if (this.#hasTimedOut(now)) return this.#backOff(now);
    this.#state = "delivering";
    const perSecond = config.handoffRowsPerSecond * this.#deps.share(now);
    const earned = ((now - this.#tickedAt) * perSecond) / 1000;
    this.#tokens = Math.min(this.#tokens + Math.max(0, earned), BURST_ROWS);
    this.#tickedAt = now;
    if (this.#pump(now) && !this.#deadline.isSet) deadlines.set(this.#deadline, now + TICK_MS);
  }

  onWriteAck(now: Instant, from: NodeId, id: number, inFlight: InFlightHint): void {
    if (!inFlight.awaiting.delete(from) || --inFlight.needed > 0) return;
    this.#adjustWindow(now - inFlight.sentAt);
    this.#untrack(id, inFlight);
    this.#rate.add(now);
    const { partition, key, record } = inFlight;
    // More may have been joined to it meanwhile: then it is told once more.
    const isSame = (hinted: Uint8Array): boolean => bytesEqual(hinted, record);
    const { hints, effects, deadlines } = this.#deps;
    hints.removeTarget(partition, key, this.target, isSame, (at, answer) =>
      this.#onDone(at, answer),
    );
    effects.emit({ kind: "hint-delivered", key, target: this.target });
    if (this.#deadline.isSet) deadlines.set(this.#deadline, now);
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
    // Of a damaged row others have to mend first what was in it; the other rows go on.
    if (reason === "damaged") this.#hasDeferred = true;
    else this.#backOff(now);
  }

  /** Answers whether there is more to do. */
  #pump(now: Instant): boolean {
    let partitions = PARTITIONS_PER_TICK;
    while (this.#hasCapacity()) {
      const next = this.#queue.pop();
      if (next !== undefined) {
        this.#sendHint(now, next);
      } else if (!this.#cursor.isDone) {
        if (partitions-- === 0) return true;
        this.#scanNext();
      } else {
        // Those under way may have to be told again.
        return this.#inFlight.size > 0 || this.#finishPass(now);
      }
    }
    return true;
  }

  #hasCapacity(): boolean {
    const { size } = this.#inFlight;
    return size < this.#windowRows && this.#inFlightBytes < WINDOW_BYTES && this.#tokens >= 1;
  }

  /** A walk is over. What is kept for the target was met, or waits for it. */
  #finishPass(now: Instant): boolean {
    if (this.#hasDeferred) {
      this.#backOff(now);
      return true;
    }
    const isDone = this.#foundCount === 0;
    if (isDone && !this.#hasSkipped) this.#deps.hints.resetCount(this.target);
    this.#restart();
    return !isDone;
  }

  #scanNext(): void {
    const deps = this.#deps;
    const { partition } = this.#cursor;
    const owners = deps.layout().holders(partition).all;
    if (owners.includes(this.target) && !deps.isConnected(this.target)) {
      this.#hasSkipped = true;
      return this.#cursor.seek(partition + 1);
    }
    const found = deps.hints.readKeys(this.#cursor, this.target);
    this.#foundCount += found.length;
    // To begin what cannot be finished would hold up all that can.
    if (found.length > 0 && !this.#canDeliver(partition)) {
      this.#hasDeferred = true;
      return this.#cursor.seek(partition + 1);
    }
    for (const key of found) this.#queue.push({ partition, key });
  }

  #canDeliver(partition: number): boolean {
    const deps = this.#deps;
    const { recipients, needed } = this.#recipients(partition);
    const reachable = recipients.filter((owner) => owner === deps.self || deps.isConnected(owner));
    return reachable.length >= needed;
  }

  /** Who is told what is kept for the target, and how many must have it. */
  #recipients(partition: number): {
    readonly recipients: readonly NodeId[];
    readonly needed: number;
  } {
    const { owners, coOwners, all } = this.#deps.layout().holders(partition);
    if (coOwners.length > 0) return { recipients: all, needed: all.length };
    if (owners.includes(this.target)) return { recipients: [this.target], needed: 1 };
    return { recipients: owners, needed: majorityOf(owners) };
  }

  #sendHint(now: Instant, { partition, key }: QueuedHint): void {
    const { inFlightById, effects, self, hints } = this.#deps;
    // As it is now: what nobody keeps any more must not be told either.
    const hinted = hints.recordFor(partition, key, this.target);
    if (hinted === undefined) return;
    const { recipients, needed } = this.#recipients(partition);
    const record = hinted.slice();
    const id = inFlightById.nextId();
    const inFlight: InFlightHint = {
      delivery: this,
      partition,
      key,
      record,
      sentAt: now,
      awaiting: new Set(recipients),
      needed,
    };
    inFlightById.set(id, inFlight);
    this.#inFlight.set(id, inFlight);
    this.#inFlightBytes += record.length;
    this.#tokens--;
    const epoch = this.#deps.layout().epochOf(partition);
    const message = write(id, epoch, this.#deps.gcEpoch(), ACK_TIMEOUT_MS, key, record);
    for (const owner of recipients) if (owner !== self) effects.send(owner, message, true);
    if (!recipients.includes(self) || this.#deps.storeLocal(id, key, record) === undefined) return;
    inFlight.awaiting.delete(self);
    if (inFlight.awaiting.size >= inFlight.needed) return;
    this.#untrack(id, inFlight);
    this.#hasDeferred = true;
  }

  #adjustWindow(elapsedMs: number): void {
    this.#fastestMs = Math.min(this.#fastestMs, elapsedMs);
    const isSlow = elapsedMs > SLOW_ACK_MS && elapsedMs > SLOW_FACTOR * this.#fastestMs;
    if (isSlow) this.#windowRows = Math.max(1, this.#inFlight.size >> 1);
    else this.#windowRows = Math.min(this.#windowRows + 1, WINDOW_ROWS);
  }

  /** Without room to take it off it would be told again at once, for ever. */
  #onDone(now: Instant, answer: DiskWriteResult): void {
    if (answer === "full") this.#backOff(now);
  }

  #hasTimedOut(now: Instant): boolean {
    for (const { sentAt } of this.#inFlight.values()) return now - sentAt > ACK_TIMEOUT_MS;
    return false;
  }

  #backOff(now: Instant): void {
    this.#wait(now + BACKOFF_MS, "backing-off");
  }

  #wait(until: Instant, state: "waiting" | "backing-off"): void {
    this.#clearInFlight();
    this.#restart();
    this.#state = state;
    this.#tickedAt = until;
    this.#deps.deadlines.set(this.#deadline, until);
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

/**
 * How many in about the last second: all of this one, and of the one before what is not a second
 * ago, as if they had come evenly.
 *
 *     ├─ 40 in the second before ─┼─ 10 so far ─┤
 *                      └──── a second ──────────┘      half of 40, and 10: 30 a second
 */

const SECOND_MS = 1_000;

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
