/**
 * What two owners of a partition say to each other to find out whether they hold the same, and to
 * mend it where they do not.
 *
 *     initiator                              responder
 *        │── roots-ask (sum of all) ─────────▶│
 *        │◀──────── roots-same │ branches-told│   equal: this is all
 *        │── leaves-ask ─────────────────────▶│   of the branches that differ
 *        │◀──────────────────── leaves-told ──│
 *        │        … what is on its way arrives …
 *        │── leaves-ask ─────────────────────▶│   the same again
 *        │◀──────────────────── leaves-told ──│
 *        │── keys-ask ───────────────────────▶│   of the leaves that differ in the same way
 *        │◀────────────────────── keys-told ──│   page by page
 *        │── trade (records) ────────────────▶│   merges, and answers what is still different
 *        │◀───────────────────────── traded ──│
 *        │── exchange-done ──────────────────▶│
 *
 * Every message names its exchange. The initiator repeats a question until it is answered, and
 * every question may be answered twice: messages may be lost, doubled, reordered and very late.
 */
import type { RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";

export const BRANCHES = 64;
export const LEAVES_PER_BRANCH = 64;
export const LEAVES: number = BRANCHES * LEAVES_PER_BRANCH;
/** Differing leaves that one exchange looks into. */
export const ROUND_LEAVES_MAX = 256;
export const PAGE_KEYS_MAX = 1024;
export const SYNC_KEYS_MAX = 128;

export interface RootRequest {
  readonly kind: "root-request";
  /** Never used twice by a node: a random beginning at every boot, then one more each time. */
  readonly id: number;
  readonly epoch: number;
  /** In which the exchange began. */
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
  /** High and low half of each branch, in turn. */
  readonly hashes: Uint32Array;
}

export interface LeavesRequest {
  readonly kind: "leaves-request";
  readonly id: number;
  /** Which of the two comparisons this is: 1 or 2. */
  readonly pass: number;
  /** Ascending. */
  readonly branches: readonly number[];
}

export interface LeavesResponse {
  readonly kind: "leaves-response";
  readonly id: number;
  readonly pass: number;
  readonly branches: readonly number[];
  /** High and low half of each leaf of each branch, in turn. */
  readonly hashes: Uint32Array;
}

export interface LeafKeysRequest {
  readonly kind: "leaf-keys-request";
  readonly id: number;
  /** How many keys were told before. */
  readonly from: number;
  /** In any order; when they hold too many keys, only the first of them are told. */
  readonly leaves: readonly number[];
}

/** A key whose record is still on its way to other owners, or one whose row cannot be read. */
export type KeyState = RecordDigest | "recent" | "damaged";

export interface ListedKey {
  readonly key: Key;
  readonly state: KeyState;
}

export interface LeafKeysResponse {
  readonly kind: "leaf-keys-response";
  readonly id: number;
  readonly from: number;
  /** So many of the leaves asked for are told of in full; zero while the responder still scans. */
  readonly covered: number;
  readonly isLast: boolean;
  readonly keys: readonly ListedKey[];
}

export interface SyncOffer {
  readonly key: Key;
  /** No bytes: nothing is held here, or it cannot be read. */
  readonly record: Uint8Array;
}

export interface SyncRequest {
  readonly kind: "sync-request";
  readonly id: number;
  /** In which the exchange began. */
  readonly gcEpoch: number;
  /** 1 for the first trade of an exchange. */
  readonly step: number;
  readonly offers: readonly SyncOffer[];
}

export interface SyncOfferResult {
  /** Whether the offer changed anything. */
  readonly changed: boolean;
  /** What the responder holds now, where it is not what was offered. */
  readonly record: Uint8Array;
}

export interface SyncResponse {
  readonly kind: "sync-response";
  readonly id: number;
  readonly step: number;
  /** For the first of the offers, at least one of them, in their order. */
  readonly results: readonly SyncOfferResult[];
}

/** Order is the wire's: append only. `no-tree`: it is being built. `ended`: no such exchange. */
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
  /** The layout epoch of the refuser. */
  readonly epoch: number;
}

export interface RoundDone {
  readonly kind: "round-done";
  readonly id: number;
}

export type AntiEntropyRequest = RootRequest | LeavesRequest | LeafKeysRequest | SyncRequest;
export type AntiEntropyResponse =
  | RootMatch
  | BranchesResponse
  | LeavesResponse
  | LeafKeysResponse
  | SyncResponse
  | RoundRejected;
export type AntiEntropyMessage = AntiEntropyRequest | AntiEntropyResponse | RoundDone;

/** What owners differ in: what they tell each other to find out. */
export interface AntiEntropyEnvelope {
  readonly kind: "anti-entropy";
  readonly payload: AntiEntropyMessage;
}

export function antiEntropyEnvelope(payload: AntiEntropyMessage): AntiEntropyEnvelope {
  return { kind: "anti-entropy", payload };
}
