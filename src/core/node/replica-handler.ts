/**
 * Validates and serves the reads, writes and hints that coordinators send to this node in its role
 * as a replica or fallback.
 *
 *     the request's deadline has passed   dropped
 *     its GC epoch has expired            rejected: it could resurrect a collected tombstone
 *     its layout epoch is older           rejected, which prompts the sender to fetch the layout
 *     its layout epoch is newer           buffered until this node has that layout
 *     this node does not own the key      rejected
 *     it reads a refilling partition      rejected: the row may be missing or outdated
 *     a record is malformed               dropped; so are rows of different partitions
 *     otherwise                           served; a write is acknowledged once it is durable
 */
import type { Instant } from "../base/instant.ts";
import { EMPTY_CONTEXT } from "../model/causality/context.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import type { Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Effects } from "../protocol/effects.ts";
import type { DropReason } from "../protocol/events.ts";
import {
  type HintMessage,
  type HintReadMessage,
  type RangeReadMessage,
  type IndexReadMessage,
  type ReadMessage,
  type ReadRepairMessage,
  type WriteMessage,
  type RejectReason,
  type WrittenRows,
  rowsOf,
  readResponse,
  rejected,
  digestMatch,
} from "../protocol/messages.ts";
import type { Handoff } from "../dynamo/handoff/handoff.ts";
import type { Replica } from "../replica/replica.ts";
import type { LocalIndexes } from "../replica/secondary-index/local-indexes.ts";
import { encodeKeys } from "../codec/key-codec.ts";
import { DAMAGED } from "../storage/engine.ts";
import { detached, type FrequentMessage } from "./messages.ts";
import type { MessageHandlers } from "../protocol/subsystem.ts";
import type { BackgroundScheduler } from "../base/background-scheduler.ts";

export interface ReplicaHandlerDeps {
  readonly self: NodeId;
  readonly effects: Effects;
  readonly background: BackgroundScheduler;
  readonly replica: Replica;
  readonly handoff: Handoff;
  readonly indexes: LocalIndexes;
  readonly layout: () => Layout;
  readonly now: () => Instant;
  readonly isRefilling: (partition: number) => boolean;
  readonly hasUnmarkedChunks: (partition: number, key: Key) => boolean;
  /** Called when a peer turns out to have a newer layout. */
  readonly onPeerEpoch: (now: Instant, peer: NodeId, epoch: number) => void;
  /** Whether a request has timed out, given the time that it had left when it was sent. */
  readonly hasExpired: (remainingMs: number) => boolean;
  /** Whether messages from this GC epoch are no longer accepted. If so, the sender is notified. */
  readonly isGcEpochExpired: (from: NodeId, gcEpoch: number) => boolean;
}

export class ReplicaHandler {
  readonly handlers: MessageHandlers<Exclude<PartitionMessage, FrequentMessage>> = {
    "range-read": (now, from, message) => {
      this.#deps.background.onClientOperation(now);
      this.onRangeRead(from, message);
    },
    "index-read": (_now, from, message) => this.onIndexRead(from, message),
    "read-repair": (_now, from, message) => this.onReadRepair(from, message),
    hint: (now, from, message) => this.onHint(now, from, message),
    "hint-read": (_now, from, message) => this.onHintRead(from, message),
  };
  readonly #deps: ReplicaHandlerDeps;
  readonly #early: EarlyMessages = new EarlyMessages();
  /** Caches the partitions that this node holds in a layout. */
  #heldIn: Layout | undefined = undefined;
  #isHeld: Uint8Array = new Uint8Array(0);

  constructor(deps: ReplicaHandlerDeps) {
    this.#deps = deps;
  }

  onBatch(from: NodeId, requests: readonly (WriteMessage | ReadMessage)[]): void {
    const { partitioner } = this.#deps.layout();
    const rows = requests.map(({ key }) => ({ partition: partitioner.of(key), key }));
    this.#deps.replica.prefetch(rows);
    for (let i = 0; i < requests.length; i++) {
      const request = requests[i]!;
      if (request.kind === "write") this.onWrite(from, request, rows[i]!.partition);
      else this.onRead(from, request, rows[i]!.partition);
    }
  }

  onWrite(
    from: NodeId,
    message: WriteMessage,
    partition: number = this.#partitionOf(message.key),
  ): void {
    const { id, epoch, gcEpoch, remainingMs } = message;
    const { hasExpired, isGcEpochExpired } = this.#deps;
    if (hasExpired(remainingMs)) return this.#drop(from, "expired");
    if (isGcEpochExpired(from, gcEpoch)) return this.#reject(from, id, "late");
    const misplaced = this.#placementError(partition, epoch);
    if (misplaced === undefined) this.#store(from, message, partition);
    else if (!this.#bufferIfEarly(from, partition, message)) this.#reject(from, id, misplaced);
  }

  /**
   * A value that leaves other data of its key in place is acknowledged as a conflict. The replica
   * finds the other dots of the row itself, but knows nothing of chunks without a marker. While it
   * refills, it may also lack a value that it has acknowledged, which a strict quorum must find.
   */
  #store(from: NodeId, message: WriteMessage, partition: number): void {
    const { replica, hasUnmarkedChunks, isRefilling, layout } = this.#deps;
    const { id, key, delta, stamp } = message;
    // Rule D12: A strict quorum relies on this replica to report the values that the put has
    // missed.
    const mayLackValues = isRefilling(partition) && !layout().catalogue.rulesOf(key).isSloppy;
    const conflict = mayLackValues || hasUnmarkedChunks(partition, key) ? EMPTY_CONTEXT : undefined;
    const waiter = { to: from, id, stamp, conflict };
    const problem =
      message.more.length === 0
        ? replica.receive({ partition, key }, delta, waiter)
        : (this.#partitionError(partition, message) ??
          replica.receiveRows(partition, rowsOf(message), waiter));
    if (problem === "malformed") this.#drop(from, problem);
    else if (problem !== undefined) this.#reject(from, id, problem);
  }

  onRead(
    from: NodeId,
    message: ReadMessage,
    partition: number = this.#partitionOf(message.key),
  ): void {
    const { id, key, digestHigh, digestLow } = message;
    const { replica, effects } = this.#deps;
    if (!this.#admitRead(from, partition, message)) return;
    const digest = replica.digest(partition, key);
    if (digest === DAMAGED) return this.#reject(from, id, "damaged");
    const hasChunks = this.#deps.hasUnmarkedChunks(partition, key);
    // Rule D27: The coordinator takes a match for a copy of its own row.
    if (digest.high === digestHigh && digest.low === digestLow && !hasChunks) {
      return effects.send(from, digestMatch(id));
    }
    const bytes = replica.recordBytes(partition, key);
    if (bytes === DAMAGED) return this.#reject(from, id, "damaged");
    effects.send(from, readResponse(id, bytes ?? new Uint8Array(0), hasChunks));
  }

  onRangeRead(from: NodeId, message: RangeReadMessage): void {
    const { id, key, query, wallMs, digestHigh, digestLow } = message;
    const { replica, effects } = this.#deps;
    const partition = this.#partitionOf(key);
    if (!this.#admitRead(from, partition, message)) return;
    const local = replica.page({ partition, key }, query, wallMs);
    if (local === DAMAGED) return this.#reject(from, id, "damaged");
    const [page, digest] = [local.page, local.digest()];
    const isSame = digest.high === digestHigh && digest.low === digestLow;
    effects.send(from, isSame ? digestMatch(id) : readResponse(id, page.encode()));
  }

  onIndexRead(from: NodeId, message: IndexReadMessage): void {
    const { id, key } = message;
    const partition = this.#partitionOf(key);
    if (!this.#admitRead(from, partition, message)) return;
    const keys = this.#deps.indexes.holdersOf(partition, message);
    if (keys === undefined) return this.#reject(from, id, "damaged");
    this.#deps.effects.send(from, readResponse(id, encodeKeys(keys)));
  }

  onReadRepair(from: NodeId, message: ReadRepairMessage): void {
    const { epoch, gcEpoch, key, record: bytes } = message;
    if (this.#deps.isGcEpochExpired(from, gcEpoch)) return this.#drop(from, "late");
    const partition = this.#partitionOf(key);
    if (this.#bufferIfEarly(from, partition, message)) return;
    const error = this.#placementError(partition, epoch);
    if (error !== undefined) return this.#drop(from, error);
    if (this.repair(partition, key, bytes) === "malformed") this.#drop(from, "malformed");
  }

  /**
   * Merges another replica's record into the local row. Returns "rejected" if the row cannot be
   * written now.
   */
  repair(
    partition: number,
    key: Key,
    bytes: Uint8Array,
    isTransfer = false,
  ): "merged" | "malformed" | "rejected" {
    if (this.#deps.replica.storeIfNew({ partition, key }, bytes, isTransfer)) return "merged";
    const record = decodeRecord(bytes);
    if (record === undefined) return "malformed";
    const isMerged = this.#deps.replica.repair({ partition, key }, { record, bytes }, isTransfer);
    return isMerged ? "merged" : "rejected";
  }

  onHint(now: Instant, from: NodeId, message: HintMessage): void {
    const { hasExpired, isGcEpochExpired, handoff } = this.#deps;
    if (hasExpired(message.remainingMs)) return this.#drop(from, "expired");
    if (isGcEpochExpired(from, message.gcEpoch)) return this.#reject(from, message.id, "late");
    const partition = this.#partitionOf(message.key);
    if (this.#bufferIfEarly(from, partition, message)) return;
    const problem =
      this.#epochError(partition, message.epoch) ??
      this.#partitionError(partition, message) ??
      handoff.acceptHint(now, from, message);
    if (problem === "malformed") return this.#drop(from, problem);
    if (problem !== undefined) this.#reject(from, message.id, problem);
  }

  onHintRead(from: NodeId, message: HintReadMessage): void {
    const { id, epoch, remainingMs, key } = message;
    const { hasExpired, handoff, effects } = this.#deps;
    if (hasExpired(remainingMs)) return this.#drop(from, "expired");
    const partition = this.#partitionOf(key);
    if (this.#bufferIfEarly(from, partition, message)) return;
    const problem = this.#epochError(partition, epoch);
    if (problem !== undefined) return this.#reject(from, id, problem);
    effects.send(from, readResponse(id, handoff.recordOf(key) ?? new Uint8Array(0)));
  }

  /**
   * Returns the buffered messages after a layout change, so that the node can process them again.
   */
  onLayout(): readonly EarlyMessage[] {
    return this.#early.take(this.#deps.now());
  }

  /** Returns false if the read was dropped, buffered or rejected. */
  #admitRead(
    from: NodeId,
    partition: number,
    message: ReadMessage | RangeReadMessage | IndexReadMessage,
  ): boolean {
    if (this.#deps.hasExpired(message.remainingMs)) {
      this.#drop(from, "expired");
      return false;
    }
    const misplaced = this.#placementError(partition, message.epoch);
    if (misplaced !== undefined && this.#bufferIfEarly(from, partition, message)) return false;
    // Rule D11: The row may lack a write that this node has acknowledged.
    const problem = misplaced ?? (this.#deps.isRefilling(partition) ? "refilling" : undefined);
    if (problem !== undefined) this.#reject(from, message.id, problem);
    return problem === undefined;
  }

  #partitionOf(key: Key): number {
    return this.#deps.layout().partitioner.of(key);
  }

  /**
   * Returns why this node cannot serve the partition: the epochs differ, or it is not a replica.
   */
  #placementError(partition: number, epoch: number): "stale-epoch" | "not-owner" | undefined {
    const layout = this.#deps.layout();
    // Rule D10: The quorum of an older epoch need not include a current owner.
    if (epoch !== layout.epochOf(partition)) return "stale-epoch";
    if (layout !== this.#heldIn) {
      this.#heldIn = layout;
      this.#isHeld = new Uint8Array(layout.partitionCount);
    }
    this.#isHeld[partition] ||= layout.isHolder(this.#deps.self, partition) ? 1 : 0;
    return this.#isHeld[partition] === 1 ? undefined : "not-owner";
  }

  #partitionError(partition: number, { more }: WrittenRows): "malformed" | undefined {
    return more.every(({ key }) => this.#partitionOf(key) === partition) ? undefined : "malformed";
  }

  #epochError(partition: number, epoch: number): "stale-epoch" | undefined {
    return epoch === this.#deps.layout().epochOf(partition) ? undefined : "stale-epoch";
  }

  /** Buffers a message that refers to a newer layout, and requests that layout from the sender. */
  #bufferIfEarly(from: NodeId, partition: number, message: PartitionMessage): boolean {
    const { layout, onPeerEpoch, now } = this.#deps;
    if (message.epoch <= layout().epochOf(partition)) return false;
    this.#early.add(now(), from, message);
    onPeerEpoch(now(), from, message.epoch);
    return true;
  }

  #reject(to: NodeId, id: number, reason: RejectReason): void {
    this.#deps.effects.send(to, rejected(id, reason, this.#deps.layout().epoch));
  }

  #drop(from: NodeId, reason: DropReason): void {
    this.#deps.effects.emit({ kind: "message-dropped", from, reason });
  }
}

/**
 * The messages that carry a partition epoch: the layout epoch in which their partition last
 * changed.
 */
type PartitionMessage =
  | WriteMessage
  | ReadMessage
  | RangeReadMessage
  | IndexReadMessage
  | ReadRepairMessage
  | HintMessage
  | HintReadMessage;

interface EarlyMessage {
  readonly from: NodeId;
  readonly message: PartitionMessage;
}

interface BufferedMessage extends EarlyMessage {
  readonly at: Instant;
}

const MESSAGES_MAX = 4_096;
const BYTES_MAX: number = 16 * 1024 * 1024;
const WAIT_MS_MAX = 2_000;

/**
 * Buffers messages that refer to a newer layout until this node has fetched and persisted it.
 * Rejecting them would force their coordinators to start over. A message that waits too long or
 * exceeds the size limits is dropped, which the protocol tolerates.
 */
class EarlyMessages {
  #buffered: BufferedMessage[] = [];
  #bytes = 0;

  add(at: Instant, from: NodeId, message: PartitionMessage): void {
    if (this.#buffered.length > 0 && at - this.#buffered[0]!.at > WAIT_MS_MAX) this.#clear();
    if (this.#buffered.length === MESSAGES_MAX || this.#bytes > BYTES_MAX) return;
    this.#buffered.push({ at, from, message: detached(message) });
    this.#bytes += payloadBytes(message);
  }

  /**
   * Removes and returns the messages that have not timed out. Those that are still early are
   * buffered again.
   */
  take(now: Instant): readonly EarlyMessage[] {
    const buffered = this.#buffered;
    this.#clear();
    return buffered.flatMap(({ at, from, message }): EarlyMessage[] => {
      if (message.kind === "read-repair") return [{ from, message }];
      const remainingMs = message.remainingMs - Math.ceil(now - at);
      return remainingMs > 0 ? [{ from, message: { ...message, remainingMs } }] : [];
    });
  }

  #clear(): void {
    this.#buffered = [];
    this.#bytes = 0;
  }
}

function payloadBytes(message: PartitionMessage): number {
  if (message.kind === "read-repair") return message.record.length;
  if (message.kind !== "write" && message.kind !== "hint") return 0;
  return rowsOf(message).reduce((bytes, { delta }) => bytes + delta.length, 0);
}
