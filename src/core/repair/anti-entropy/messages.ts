/**
 * The messages of an anti-entropy round, in which two replicas of a partition find and repair their
 * differences.
 *
 *     initiator                                  responder
 *        │── root-request (root hash) ───────────▶│
 *        │◀────── root-match │ branches-response ─│   a match ends the round
 *        │── leaves-request ─────────────────────▶│   for the branches that differ
 *        │◀───────────────────── leaves-response ─│
 *        │        … writes in flight arrive …
 *        │── leaves-request ─────────────────────▶│   the second comparison
 *        │◀───────────────────── leaves-response ─│
 *        │── leaf-keys-request ──────────────────▶│   for leaves with an unchanged difference
 *        │◀────────────────── leaf-keys-response ─│   paginated
 *        │══ a push of records ══════════════════▶│   for the keys that differ
 *        │◀══════════════════ a push of records ══│   for those that still differ after the merge
 *        │── round-done ─────────────────────────▶│
 *
 * Every message carries its round's ID. Messages may be lost, duplicated, reordered or long
 * delayed, so the initiator resends each request until a response arrives, and every request is
 * idempotent.
 */
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/keys/key.ts";

/** A leaf with too many keys for one listing is divided into this many shares. */
export const SHARES_PER_LEAF = 4_096;
export const PAGE_KEYS_MAX = 4_096;

export interface RootRequest {
  readonly kind: "root-request";
  /**
   * The round ID. It starts at a random value on each boot and then increments, so it is not
   * reused.
   */
  readonly id: number;
  readonly epoch: number;
  /** The GC epoch in which the round started. */
  readonly gcEpoch: number;
  readonly partition: number;
  readonly rootHigh: number;
  readonly rootLow: number;
}

export interface RootMatch {
  readonly kind: "root-match";
  readonly id: number;
}

export interface BranchesResponse {
  readonly kind: "branches-response";
  readonly id: number;
  /** The high and low half of each branch hash, interleaved. */
  readonly hashes: Uint32Array;
}

export interface LeavesRequest {
  readonly kind: "leaves-request";
  readonly id: number;
  /** Which of the two comparisons this is: 1 or 2. */
  readonly pass: number;
  /** In ascending order. */
  readonly branches: readonly number[];
}

export interface LeavesResponse {
  readonly kind: "leaves-response";
  readonly id: number;
  readonly pass: number;
  readonly branches: readonly number[];
  /** The high and low half of each leaf hash of each branch, interleaved. */
  readonly hashes: Uint32Array;
}

export interface LeafKeysRequest {
  readonly kind: "leaf-keys-request";
  readonly id: number;
  /** The number of keys already received, which is the offset of the requested page. */
  readonly from: number;
  /** In any order. If they hold too many keys, only the first leaves are listed. */
  readonly leaves: readonly number[];
}

/**
 * A key's digest, or `recent` if it may still be replicating, or `damaged` if its row is
 * unreadable.
 */
export type KeyState = RecordDigest | "recent" | "damaged";

export interface ListedKey {
  readonly key: Key;
  readonly state: KeyState;
}

export interface LeafKeysResponse {
  readonly kind: "leaf-keys-response";
  readonly id: number;
  readonly from: number;
  /**
   * How many shares of the requested leaves are listed. Zero while the responder is scanning.
   */
  readonly covered: number;
  readonly isLast: boolean;
  readonly keys: readonly ListedKey[];
}

/**
 * The index is sent on the wire, so only append. `no-tree` means that the partition is being
 * refilled, and `ended` that the round is unknown.
 */
export const ROUND_REJECT_REASONS = [
  "busy",
  "not-owner",
  "stale-epoch",
  "no-tree",
  "ended",
] as const;
export type RoundRejectReason = (typeof ROUND_REJECT_REASONS)[number];

export interface RoundRejected {
  readonly kind: "round-rejected";
  readonly id: number;
  readonly reason: RoundRejectReason;
  /** The layout epoch of the rejecting node. */
  readonly epoch: number;
}

export interface RoundDone {
  readonly kind: "round-done";
  readonly id: number;
}

export type AntiEntropyRequest = RootRequest | LeavesRequest | LeafKeysRequest;
export type AntiEntropyResponse =
  | RootMatch
  | BranchesResponse
  | LeavesResponse
  | LeafKeysResponse
  | RoundRejected;
export type AntiEntropyMessage = AntiEntropyRequest | AntiEntropyResponse | RoundDone;

/** Wraps an anti-entropy message as a node-to-node message. */
export interface AntiEntropyEnvelope {
  readonly kind: "anti-entropy";
  readonly payload: AntiEntropyMessage;
}

export function antiEntropyEnvelope(payload: AntiEntropyMessage): AntiEntropyEnvelope {
  return { kind: "anti-entropy", payload };
}
