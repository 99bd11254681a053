/**
 * What nodes say to each other. A factory per kind: every message of a kind has the same fields in
 * the same order.
 *
 *     coordinator                      owner
 *        │── write (delta) ──────────────▶│  joins, makes durable
 *        │◀─────────────── written ───────│
 *        │── read (digest) ──────────────▶│  compares
 *        │◀──────── same │ held ──────────│  one byte, or the record
 *        │── repair (record) ────────────▶│  joins; nobody waits
 *        │                              stand-in
 *        │── hint (delta, for an owner) ─▶│  keeps it until that owner is back; answers written
 *        │── hinted-ask (for an owner) ──▶│  answers held, if it keeps something
 *        │◀─────────────── refused ───────│  not an owner, stale epoch, damaged row, no room,
 *                                            too late
 *
 *     non-owner                        owner
 *        │── ping ───────────────────────▶│  when nothing was heard of it lately
 *        │◀───────────────── pong ────────│
 *        │── ask (a client's request) ───▶│  coordinates
 *        │◀─────────────── answer ────────│
 *
 * `hello` and `goodbye` are the first and last words of a connection: the transport speaks the
 * goodbye on behalf of a peer whose connection ended, and `located` for whoever said in a greeting
 * where it can be reached. Messages are best effort: they may be lost,
 * doubled, reordered or very late, so every reply names the request by a number that its node never
 * uses twice, also not after a restart. An `ask` may be lost or late like the others but is never
 * doubled: running a write twice is not harmless, and a connection delivers its bytes once and dies
 * with either end. A message is immutable once sent. Bytes inside are views: whoever keeps them
 * copies them.
 */
import type { Key } from "../model/ring/key.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import type { Outcome } from "./outcomes.ts";
import type { ClientRequest } from "./requests.ts";

export interface Hello {
  readonly kind: "hello";
  /** Grows with every boot of that node: an older one is a clone or a restored copy. */
  readonly generation: number;
  readonly layoutEpoch: number;
  readonly gcEpoch: number;
}

export interface Goodbye {
  readonly kind: "goodbye";
}

export interface Located {
  readonly kind: "located";
  readonly generation: number;
  readonly address: string;
}

export interface WriteMessage {
  readonly kind: "write";
  readonly id: number;
  readonly epoch: number;
  /** In which its operation began: see `purge/eras.ts`. */
  readonly gcEpoch: number;
  readonly remainingMs: number;
  readonly key: Key;
  /** An encoded record: new dots and the context they cover. */
  readonly delta: Uint8Array;
}

export interface WriteAck {
  readonly kind: "write-ack";
  readonly id: number;
}

export interface ReadMessage {
  readonly kind: "read";
  readonly id: number;
  readonly epoch: number;
  readonly remainingMs: number;
  readonly key: Key;
  /** The asker's own digest of the record, or zeros for an absent one. */
  readonly digestHigh: number;
  readonly digestLow: number;
}

export interface DigestMatch {
  readonly kind: "digest-match";
  readonly id: number;
}

export interface ReadResponse {
  readonly kind: "read-response";
  readonly id: number;
  /** An encoded record; no bytes when the owner holds nothing. */
  readonly record: Uint8Array;
}

/** Order is the wire's: append only. */
export const REJECT_REASONS = [
  "not-owner",
  "stale-epoch",
  "damaged",
  "full",
  "epochs-exhausted",
  "late",
] as const;
export type RejectReason = (typeof REJECT_REASONS)[number];

export interface RejectedMessage {
  readonly kind: "rejected";
  readonly id: number;
  readonly reason: RejectReason;
  /** The layout epoch of the refuser. */
  readonly epoch: number;
}

export interface ReadRepairMessage {
  readonly kind: "read-repair";
  readonly epoch: number;
  readonly gcEpoch: number;
  readonly key: Key;
  readonly record: Uint8Array;
}

/** A write for an owner that cannot be reached. */
export interface HintMessage {
  readonly kind: "hint";
  readonly id: number;
  readonly epoch: number;
  readonly gcEpoch: number;
  readonly remainingMs: number;
  readonly target: NodeId;
  readonly key: Key;
  /** An encoded record. */
  readonly delta: Uint8Array;
}

/** What is kept of this key for an owner that cannot be reached. */
export interface HintReadMessage {
  readonly kind: "hint-read";
  readonly id: number;
  readonly epoch: number;
  readonly remainingMs: number;
  readonly target: NodeId;
  readonly key: Key;
}

/** Whether an owner is there, before it is given what must not be given twice. */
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
}

export interface ForwardResponse {
  readonly kind: "forward-response";
  readonly id: number;
  readonly outcome: Outcome;
}

/** How a node is, as far as others should know. */
export interface DiskHealthMessage {
  readonly kind: "disk-health";
  /** Until its disk has made a write durable, in whole milliseconds. */
  readonly latencyMs: number;
  /** It coordinates nothing that others can, and stands in for nobody. */
  readonly isDegraded: boolean;
}

export type ReplicationMessage =
  | Hello
  | Goodbye
  | Located
  | WriteMessage
  | WriteAck
  | ReadMessage
  | DigestMatch
  | ReadResponse
  | RejectedMessage
  | ReadRepairMessage
  | HintMessage
  | HintReadMessage
  | PingMessage
  | PongMessage
  | ForwardRequest
  | ForwardResponse
  | DiskHealthMessage;

export function hello(generation: number, layoutEpoch: number, gcEpoch: number): Hello {
  return { kind: "hello", generation, layoutEpoch, gcEpoch };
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
): WriteMessage {
  return { kind: "write", id, epoch, gcEpoch, remainingMs, key, delta };
}

export function writeAck(id: number): WriteAck {
  return { kind: "write-ack", id };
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

export function readResponse(id: number, record: Uint8Array): ReadResponse {
  return { kind: "read-response", id, record };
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
): HintMessage {
  return { kind: "hint", id, epoch, gcEpoch, remainingMs, target, key, delta };
}

export function hintRead(
  id: number,
  epoch: number,
  remainingMs: number,
  target: NodeId,
  key: Key,
): HintReadMessage {
  return { kind: "hint-read", id, epoch, remainingMs, target, key };
}

export function ping(id: number): PingMessage {
  return { kind: "ping", id };
}

export function pong(id: number): PongMessage {
  return { kind: "pong", id };
}

export function forwardRequest(request: ClientRequest): ForwardRequest {
  return { kind: "forward-request", request };
}

export function forwardResponse(id: number, outcome: Outcome): ForwardResponse {
  return { kind: "forward-response", id, outcome };
}

export function diskHealthMessage(latencyMs: number, isDegraded: boolean): DiskHealthMessage {
  return { kind: "disk-health", latencyMs, isDegraded };
}
