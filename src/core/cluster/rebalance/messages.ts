/**
 * What members say to each other while a layout goes over to another one.
 *
 *     new owner                              old owners
 *        │── fence-ask ─────────────────────▶│  each: nobody writes by the old row here any more
 *        │◀──────────────────────── fenced ──│
 *        │── rows-ask (page 0) ─────────────▶│  the one who leaves, or all of them
 *        │◀───────────────────── rows-told ──│  page by page, as often as asked
 *        │── outlines-ask (page 0) ─────────▶│  all pages once more, without the values
 *        │◀───────────────── outlines-told ──│  one that says something new is asked for whole
 *
 *     any member                             voters
 *        │── progress-told ─────────────────▶│  by which layout it goes, and what it has filled
 *
 *     who owns it no more                    its owners
 *        │── leftovers-told ────────────────▶│  each: reads outlines, and rows that it lacks
 *        │◀──────────────── leftovers-taken ─│
 *
 * Voters agree on layouts by a register, whose messages travel among these.
 *
 * Questions are repeated until they are answered, and every one may be answered twice.
 */
import type { PaxosMessage } from "../../consensus/paxos/messages.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";

export interface FenceRequest {
  readonly kind: "fence-request";
  readonly id: number;
  readonly partition: number;
  /** Of the partition. */
  readonly epoch: number;
}

export interface FenceResponse {
  readonly kind: "fence-response";
  readonly id: number;
}

export interface TransferPageRequest {
  readonly kind: "rows-request" | "metadata-request";
  readonly id: number;
  readonly partition: number;
  readonly epoch: number;
  /** From 0 on: the one that was told last may be asked for again, in either form. */
  readonly page: number;
}

export interface TransferredRow {
  readonly key: Key;
  /** An encoded record, or its outline. */
  readonly record: Uint8Array;
}

export interface TransferPageResponse {
  readonly kind: "rows-response" | "metadata-response";
  readonly id: number;
  readonly page: number;
  /** In which they were read: what is told later than that may have been forgotten since. */
  readonly gcEpoch: number;
  readonly isLast: boolean;
  /** Some could not be read, in this page or an earlier one: another owner has them. */
  readonly isDamaged: boolean;
  readonly rows: readonly TransferredRow[];
}

export interface TransferPageRejection {
  readonly kind: "rows-rejected";
  readonly id: number;
}

export interface ProgressMessage {
  readonly kind: "progress-report";
  /** Of the layout that the member goes by, durably. */
  readonly epoch: number;
  /** Partitions that it has been filled with, of those that are filling at that epoch. */
  readonly transferred: readonly number[];
  /** Partitions that it has rows of, and does not hold. */
  readonly stalePartitions: readonly number[];
  /** Things that it keeps and others need: it cannot leave yet. */
  readonly pendingHandoffs: number;
  /** False of a voter that has lost its vote. */
  readonly isVoting: boolean;
}

export interface StaleRowsOffer {
  readonly kind: "stale-rows-offer";
  readonly partition: number;
  readonly epoch: number;
}

export interface StaleRowsAck {
  readonly kind: "stale-rows-ack";
  readonly partition: number;
  readonly epoch: number;
}

export type LayoutMessage =
  | FenceRequest
  | FenceResponse
  | TransferPageRequest
  | TransferPageResponse
  | TransferPageRejection
  | ProgressMessage
  | StaleRowsOffer
  | StaleRowsAck
  | PaxosMessage;

/** What members tell each other while the layout changes. */
export interface RebalanceEnvelope {
  readonly kind: "rebalance";
  readonly payload: LayoutMessage;
}

export interface LayoutRequest {
  readonly kind: "layout-request";
}

export interface LayoutResponse {
  readonly kind: "layout-response";
  readonly layout: Layout;
}

export function rebalanceEnvelope(payload: LayoutMessage): RebalanceEnvelope {
  return { kind: "rebalance", payload };
}

export const LAYOUT_REQUEST: LayoutRequest = { kind: "layout-request" };

export function layoutResponse(layout: Layout): LayoutResponse {
  return { kind: "layout-response", layout };
}
