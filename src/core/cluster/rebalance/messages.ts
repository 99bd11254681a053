/**
 * The messages that members exchange during a layout change.
 *
 *     new owner                          old owners
 *        │── fence-request ─────────────────▶│  each stops accepting writes for the old epoch
 *        │◀───────────────── fence-response ─│
 *        │◀═════════════════════════ stream ═│  from the leaving owner, or from all of them
 *
 *     any member                         voters
 *        │── progress-report ───────────────▶│  its layout epoch and completed transfers
 *
 *     former owner                       current owners
 *        │── stale-rows-offer ──────────────▶│  each reads the metadata, then any missing rows
 *        │◀───────────────── stale-rows-ack ─│
 *
 *     empty or restored node             all members
 *        │── refill-request ────────────────▶│  streams then follow as above, without a fence
 *        │◀──────────────── refill-response ─│  the shared partitions that have any rows
 *
 *     any member, in a bucket move       voters
 *        │── move-report ───────────────────▶│  whether it is ready for the next stage
 *
 *     leader, while a node is silent     all members
 *        │── survey-request ────────────────▶│
 *        │◀────────────────── survey-report ─│  the nodes that it misses, and the data that it has
 *
 *     member without a layout vote       voters
 *        │── copy-request ──────────────────▶│
 *        │◀────────────────── copy-response ─│  the promise and the accepted layout
 *
 * The Paxos messages of the layout register travel in the same envelope.
 *
 * Requests are repeated until they get a response, and any response may arrive twice.
 */
import type { AcceptorState } from "../register/acceptor-state.ts";
import type { PaxosMessage, PaxosRequest } from "../register/messages.ts";
import type { CallFences } from "../../model/ring/changes/bucket-move.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";

export interface FenceRequest {
  readonly kind: "fence-request";
  readonly id: number;
  readonly partition: number;
  /** The partition's epoch. */
  readonly epoch: number;
}

export interface FenceResponse {
  readonly kind: "fence-response";
  readonly id: number;
}

export interface ProgressMessage {
  readonly kind: "progress-report";
  /** The epoch of the layout that the member has durably adopted. */
  readonly epoch: number;
  /** The partitions in the transferring stage at that epoch that the member has fully received. */
  readonly transferred: readonly number[];
  /** Partitions that the member has rows for but no longer holds. */
  readonly stalePartitions: readonly number[];
  /** The number of hints and stale partitions that it must hand off before it can leave. */
  readonly pendingHandoffs: number;
  /** See `SurveyReport`. */
  readonly skipped: readonly NodeId[];
  /** False for a voter that has lost its acceptor state. */
  readonly isVoting: boolean;
}

export interface SurveyRequest {
  readonly kind: "survey-request";
  readonly id: number;
}

export interface SurveyReport {
  readonly kind: "survey-report";
  readonly id: number;
  /** The size of the further rows that the member can store. */
  readonly freeBytes: number;
  /** The nodes that the member cannot reach, and for how long. */
  readonly silent: readonly { readonly node: NodeId; readonly ms: number }[];
  /** The replicas that may have the only copy of writes that the member has lost. */
  readonly skipped: readonly NodeId[];
  /** The partitions that it owns, unless it is refilling them or knows of damage. */
  readonly intact: readonly { readonly partition: number; readonly bytes: number }[];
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

export interface RefillRequest {
  readonly kind: "refill-request";
  readonly id: number;
}

export interface RefillResponse {
  readonly kind: "refill-response";
  readonly id: number;
  /** The sender's layout epoch. */
  readonly epoch: number;
  /** The sender started empty, and some member has not been connected to it since. */
  readonly isNewCluster: boolean;
  /** The sender has the commit log of some partition. */
  readonly hasLogs: boolean;
  /** The requester's partitions that the sender does not have to refill itself. */
  readonly complete: readonly number[];
  /** The requester's partitions for which the sender has rows. */
  readonly partitions: readonly number[];
}

/** The sender has seen an earlier boot of the receiver. See `lost-partitions.ts`. */
export interface RestartSeen {
  readonly kind: "restart-seen";
}

/** With `needs-fence`, the member may have passed a write on since the last fence. */
export const MOVE_STATES = [
  "working",
  "ready",
  "needs-fence",
  "full",
  "damaged",
  "slow",
  "has-keys",
] as const;
export type MoveState = (typeof MOVE_STATES)[number];

export interface MoveReport extends CallFences {
  readonly kind: "move-report";
  /** These identify the move and its stage. */
  readonly startedAt: number;
  readonly stageAt: number;
  readonly state: MoveState;
  /** The unreachable members, if the move can go on without them as far as the sender knows. */
  readonly absent: readonly NodeId[];
  /** The boot of the sender, and of each member that has connected to it. */
  readonly boots: readonly { readonly node: NodeId; readonly generation: number }[];
}

export interface CopyRequest {
  readonly kind: "copy-request";
  readonly id: number;
  /** The latest election that the sender knows. A voter in another epoch sends `vote-rejected`. */
  readonly epoch: number;
}

export interface CopyResponse extends AcceptorState {
  readonly kind: "copy-response";
  readonly id: number;
}

/** A request of a forced election. Its epoch is that of the proposer's layout. */
export interface ForcedRequest {
  readonly kind: "forced-request";
  readonly request: PaxosRequest;
}

export type RegisterMessage = PaxosMessage | CopyRequest | CopyResponse | ForcedRequest;

export type LayoutMessage =
  | MoveReport
  | RefillRequest
  | RefillResponse
  | RestartSeen
  | FenceRequest
  | FenceResponse
  | ProgressMessage
  | StaleRowsOffer
  | StaleRowsAck
  | SurveyRequest
  | SurveyReport
  | RegisterMessage;

/** Wraps a rebalance message for the node-to-node transport. */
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
  /** Tells a client that the node is starting, and that the cluster may have a later layout. */
  readonly isProvisional: boolean;
}

export function rebalanceEnvelope(payload: LayoutMessage): RebalanceEnvelope {
  return { kind: "rebalance", payload };
}

export const LAYOUT_REQUEST: LayoutRequest = { kind: "layout-request" };

export function layoutResponse(layout: Layout, isProvisional = false): LayoutResponse {
  return { kind: "layout-response", layout, isProvisional };
}
