/**
 * The messages of the read and write path. Each kind has a factory function, so that all messages
 * of a kind have the same object shape. `node/messages.ts` adds those of the other subsystems.
 *
 *     coordinator                          replica
 *        │── write (delta) ──────────────────▶│  merges and persists it
 *        │◀──────── write-ack │ conflict-ack ─│
 *        │── read (digest) ──────────────────▶│  compares the digest with its own
 *        │◀──── digest-match │ read-response ─│  returns the record only if it differs
 *        │── range-read (digest) ────────────▶│  like read, for a page of rows
 *        │── read-repair (record) ───────────▶│  merges it; there is no response
 *        │── request-batch ──────────────────▶│  several writes and reads
 *        │◀─────────────────────── ack-batch ─│  several write-acks and digest-matches
 *        │                                 replica in another region
 *        │── write-relay (writes, targets) ──▶│  stores them, and passes them on to the targets
 *        │◀──────────── write-ack, from each ─│
 *        │                                 fallback
 *        │── hint (delta, target) ───────────▶│  stores it for the target; returns write-ack
 *        │── hint-read ──────────────────────▶│  returns read-response if it has a hint
 *        │◀──────────────────────── rejected ─│  see REJECT_REASONS
 *
 *     other node                           replica
 *        │── ping ───────────────────────────▶│  sent if the replica has not responded recently
 *        │◀──────────────────────────── pong ─│
 *        │── forward-request ────────────────▶│  coordinates the client's request
 *        │◀──────────────── forward-response ─│
 *
 * `hello`, `goodbye` and `located` are not sent on the wire. The transport delivers them when a
 * connection opens, when it closes, and when a handshake reveals a peer's address.
 *
 * Messages may be lost, duplicated, reordered or delayed. Every response therefore carries a
 * request ID that the sender never reuses, even after a restart. A `forward-request` is never
 * duplicated, because a TCP connection delivers its bytes once; running a write twice would not be
 * safe. A message is immutable after it is sent. Its byte fields are views, so copy them before you
 * store them.
 *
 * The `epoch` of a request is its partition epoch: the layout epoch in which the key's partition
 * last changed. A digest is a 64-bit hash of a record's versions.
 */
import { copyTransient } from "../base/bytes.ts";
import type { CausalContext } from "../model/causality/context.ts";
import type { Key, KeyBounds } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Outcome } from "./outcomes.ts";
import type { RangeQuery } from "./range.ts";
import type { RequestTiming } from "./request-timing.ts";
import type { ClientRequest } from "./requests.ts";
import { type ClockReading, NO_READING } from "../base/clock-reading.ts";

export interface Hello {
  readonly kind: "hello";
  /**
   * Increases with every boot of the node. A lower value than before indicates a clone or a
   * restored disk.
   */
  readonly generation: number;
  readonly layoutEpoch: number;
  readonly gcEpoch: number;
  readonly clock: ClockReading;
}

export interface Goodbye {
  readonly kind: "goodbye";
}

export interface Located {
  readonly kind: "located";
  readonly generation: number;
  readonly address: string;
}

export interface RowDelta {
  readonly key: Key;
  /** An encoded record with the new dots and the context that they supersede. */
  readonly delta: Uint8Array;
}

/**
 * The rows of one write. They have distinct keys in one partition, and a node stores all of them or
 * none. Most writes have one row, so the first is inline.
 */
export interface WrittenRows extends RowDelta {
  readonly more: readonly RowDelta[];
}

export const NO_ROWS: readonly RowDelta[] = [];

export function rowsOf({ key, delta, more }: WrittenRows): readonly RowDelta[] {
  return [{ key, delta }, ...more];
}

export function inlineFirst(rows: readonly RowDelta[]): WrittenRows {
  const { key, delta } = rows[0]!;
  return { key, delta, more: rows.length === 1 ? NO_ROWS : rows.slice(1) };
}

export interface WriteMessage extends WrittenRows {
  readonly kind: "write";
  readonly id: number;
  readonly epoch: number;
  /** The GC epoch in which the operation started. See `repair/tombstone-gc/`. */
  readonly gcEpoch: number;
  readonly remainingMs: number;
  /** See `JournalEntry.stamp`. It is 0 for a copy, and while no journal is on. */
  readonly stamp: number;
}

export interface WriteAck {
  readonly kind: "write-ack";
  readonly id: number;
}

/** Like `write-ack`, for a value beside which the replica's row has kept other data. */
export interface ConflictAck {
  readonly kind: "conflict-ack";
  readonly id: number;
  /** The context that the row had when the value arrived, or none if the row may lack data. */
  readonly seen: CausalContext;
}

export interface ReadMessage {
  readonly kind: "read";
  readonly id: number;
  readonly epoch: number;
  readonly remainingMs: number;
  readonly key: Key;
  /** The digest of the coordinator's own record, or zeros if it has none. */
  readonly digestHigh: number;
  readonly digestLow: number;
}

/** Reads a page of the keys that start with `key`. The digest is that of the coordinator's page. */
export interface RangeReadMessage extends Omit<ReadMessage, "kind"> {
  readonly kind: "range-read";
  /** Rows that have expired at this time do not count toward the limit. */
  readonly wallMs: number;
  readonly query: RangeQuery;
}

/** Selects candidates from the secondary index with these paths. */
export interface IndexLookup {
  /** Any key of the bucket and the partition. */
  readonly key: Key;
  readonly paths: readonly string[];
  /** An entry of a unique index, or the bounds of the positions that a transaction has read. */
  readonly entry: string | KeyBounds;
}

/** Asks for the keys that may match a lookup. */
export interface IndexReadMessage
  extends IndexLookup, Omit<ReadMessage, "kind" | "digestHigh" | "digestLow"> {
  readonly kind: "index-read";
}

export interface DigestMatch {
  readonly kind: "digest-match";
  readonly id: number;
}

export interface ReadResponse {
  readonly kind: "read-response";
  readonly id: number;
  /**
   * An encoded record. It is empty if the key is absent. A `range-read` gets a page instead, and
   * an `index-read` keys.
   */
  readonly record: Uint8Array;
  /** The replica has live chunks of the key, although the record has no marker. */
  readonly hasChunks: boolean;
}

/** The limit on the entries of a `request-batch` or an `ack-batch`. */
export const BATCH_ENTRIES_MAX = 1_024;
/** A larger value gains nothing from being batched. */
export const BATCHED_BYTES_MAX: number = 16 * 1024;

/** The replica handles each entry like a message of its own. */
export interface RequestBatch {
  readonly kind: "request-batch";
  readonly requests: readonly (WriteMessage | ReadMessage)[];
}

/**
 * Writes of `origin` for the replicas of another region. The receiver handles them as if `origin`
 * had sent them, and passes them on to `targets`.
 */
export interface WriteRelay {
  readonly kind: "write-relay";
  readonly origin: NodeId;
  readonly targets: readonly NodeId[];
  readonly writes: readonly WriteMessage[];
}

/** Stands for a `write-ack` or `digest-match` for each ID. Other responses are sent separately. */
export interface AckBatch {
  readonly kind: "ack-batch";
  readonly written: readonly number[];
  readonly matched: readonly number[];
}

/** The index of an entry is its wire encoding, so only append to this list. */
export const REJECT_REASONS = [
  "not-owner",
  "stale-epoch",
  "damaged",
  "full",
  "epochs-exhausted",
  "late",
  "refilling",
] as const;
export type RejectReason = (typeof REJECT_REASONS)[number];

export interface RejectedMessage {
  readonly kind: "rejected";
  readonly id: number;
  readonly reason: RejectReason;
  /** The layout epoch of the rejecting node. */
  readonly epoch: number;
}

export interface ReadRepairMessage {
  readonly kind: "read-repair";
  readonly epoch: number;
  readonly gcEpoch: number;
  readonly key: Key;
  readonly record: Uint8Array;
}

/** A write that a fallback stores for an unavailable replica, the `target`. */
export interface HintMessage extends WrittenRows {
  readonly kind: "hint";
  readonly id: number;
  readonly epoch: number;
  readonly gcEpoch: number;
  readonly remainingMs: number;
  readonly target: NodeId;
  readonly stamp: number;
}

/** Reads the hint that a fallback stores for this key, whichever replicas it is for. */
export interface HintReadMessage {
  readonly kind: "hint-read";
  readonly id: number;
  readonly epoch: number;
  readonly remainingMs: number;
  readonly key: Key;
}

/** Checks that a replica is alive before forwarding a request that cannot safely be sent twice. */
export interface PingMessage {
  readonly kind: "ping";
  readonly id: number;
}

export interface PongMessage {
  readonly kind: "pong";
  readonly id: number;
}

export interface ForwardRequest {
  readonly kind: "forward-request";
  readonly request: ClientRequest;
  readonly digest: ForwarderDigest | undefined;
}

/**
 * The digest of a replica's copy of the key when it forwards a request. If the coordinator's copy
 * has the same digest, the forwarder counts toward the read quorum without another round trip.
 */
export interface ForwarderDigest {
  /** The partition epoch in which the forwarder is a replica. */
  readonly epoch: number;
  readonly high: number;
  readonly low: number;
}

export interface ForwardResponse {
  readonly kind: "forward-response";
  readonly id: number;
  readonly outcome: Outcome;
  /** Only a forwarding node receives this, and a client does not. */
  readonly timing?: RequestTiming | undefined;
}

/** A node's report of its own disk latency. */
export interface DiskHealthMessage {
  readonly kind: "disk-health";
  /** The time that the disk takes to make a write durable, in whole milliseconds. */
  readonly latencyMs: number;
  /** The node should be used as a coordinator or fallback only if there is no alternative. */
  readonly isDegraded: boolean;
}

/** A report that the receiver is slow, or the sender's announcement that it is slow itself. */
export interface SlowNodeMessage {
  readonly kind: "slow-node";
  /** The time for which the sender stays degraded, or 0 in a report. */
  readonly degradedMs: number;
}

export type ReplicationMessage =
  | Hello
  | Goodbye
  | Located
  | WriteMessage
  | WriteAck
  | ConflictAck
  | ReadMessage
  | RangeReadMessage
  | IndexReadMessage
  | DigestMatch
  | ReadResponse
  | RequestBatch
  | WriteRelay
  | AckBatch
  | RejectedMessage
  | ReadRepairMessage
  | HintMessage
  | HintReadMessage
  | PingMessage
  | PongMessage
  | ForwardRequest
  | ForwardResponse
  | SlowNodeMessage
  | DiskHealthMessage;

export function hello(
  generation: number,
  layoutEpoch: number,
  gcEpoch: number,
  clock: ClockReading = NO_READING,
): Hello {
  return { kind: "hello", generation, layoutEpoch, gcEpoch, clock };
}

export const GOODBYE: Goodbye = { kind: "goodbye" };

export function located(generation: number, address: string): Located {
  return { kind: "located", generation, address };
}

export function write(
  id: number,
  epoch: number,
  gcEpoch: number,
  remainingMs: number,
  key: Key,
  delta: Uint8Array,
  more: readonly RowDelta[] = NO_ROWS,
  stamp = 0,
): WriteMessage {
  return { kind: "write", id, epoch, gcEpoch, remainingMs, key, delta, more, stamp };
}

export function writeAck(id: number): WriteAck {
  return { kind: "write-ack", id };
}

export function conflictAck(id: number, seen: CausalContext): ConflictAck {
  return { kind: "conflict-ack", id, seen };
}

export function read(
  id: number,
  epoch: number,
  remainingMs: number,
  key: Key,
  digest: { readonly high: number; readonly low: number },
): ReadMessage {
  const { high, low } = digest;
  return { kind: "read", id, epoch, remainingMs, key, digestHigh: high, digestLow: low };
}

export function digestMatch(id: number): DigestMatch {
  return { kind: "digest-match", id };
}

export function requestBatch(requests: RequestBatch["requests"]): RequestBatch {
  return { kind: "request-batch", requests };
}

export function writeRelay(
  origin: NodeId,
  targets: readonly NodeId[],
  writes: readonly WriteMessage[],
): WriteRelay {
  return { kind: "write-relay", origin, targets, writes };
}

export function ackBatch(written: readonly number[], matched: readonly number[]): AckBatch {
  return { kind: "ack-batch", written, matched };
}

export function readResponse(id: number, record: Uint8Array, hasChunks = false): ReadResponse {
  return { kind: "read-response", id, record, hasChunks };
}

export function rejected(id: number, reason: RejectReason, epoch: number): RejectedMessage {
  return { kind: "rejected", id, reason, epoch };
}

export function readRepair(
  epoch: number,
  gcEpoch: number,
  key: Key,
  record: Uint8Array,
): ReadRepairMessage {
  return { kind: "read-repair", epoch, gcEpoch, key, record };
}

export function hint(
  id: number,
  epoch: number,
  gcEpoch: number,
  remainingMs: number,
  target: NodeId,
  key: Key,
  delta: Uint8Array,
  more: readonly RowDelta[] = NO_ROWS,
  stamp = 0,
): HintMessage {
  return { kind: "hint", id, epoch, gcEpoch, remainingMs, target, key, delta, more, stamp };
}

export function hintRead(
  id: number,
  epoch: number,
  remainingMs: number,
  key: Key,
): HintReadMessage {
  return { kind: "hint-read", id, epoch, remainingMs, key };
}

export function ping(id: number): PingMessage {
  return { kind: "ping", id };
}

export function pong(id: number): PongMessage {
  return { kind: "pong", id };
}

/** A `forward-request` that has arrived. It owns its bytes, so it can wait for others. */
export interface Forwarded extends Pick<ForwardRequest, "request" | "digest"> {
  readonly from: NodeId;
}

/** `readRequest` has already copied the bytes of the body. */
export function forwarded(from: NodeId, { request, digest }: ForwardRequest): Forwarded {
  const copy = {
    ...request,
    value: copyTransient(request.value),
    context: request.context.slice(),
  };
  return { from, request: copy, digest };
}

export function forwardRequest(request: ClientRequest, digest?: ForwarderDigest): ForwardRequest {
  return { kind: "forward-request", request, digest };
}

export function forwardResponse(
  id: number,
  outcome: Outcome,
  timing?: RequestTiming,
): ForwardResponse {
  return { kind: "forward-response", id, outcome, timing };
}

export function slowNodeMessage(degradedMs: number): SlowNodeMessage {
  return { kind: "slow-node", degradedMs };
}

export function diskHealthMessage(latencyMs: number, isDegraded: boolean): DiskHealthMessage {
  return { kind: "disk-health", latencyMs, isDegraded };
}
