/**
 * What members say to each other about who is alive. A factory per kind: every message of a kind
 * has the same fields in the same order.
 *
 *     prober                   target                  helper
 *       │── probe ───────────────▶│                       │
 *       │◀──────────── probe-ack ─│                       │
 *       │── probe-for (target) ──────────────────────────▶│   silence: three others try
 *       │                         │◀────────────── probe ─│
 *       │◀──────────────────── probe-ack │ probe-nack ────│   "it answers", "it does not"
 *
 *     gossip      rumours, to a few at random        sync     everything I know; send me yours
 *     unwelcome   why you are not listened to: the last word, never answered
 *
 * Every message begins with its speaker, which is the speaker's own claim to be alive: whoever
 * hears it from the node itself needs no rumour. Rumours ride along wherever there is room. All
 * messages are best effort, may come twice and out of order, and are immutable once sent.
 */
import { varintBytes } from "../../base/bytes.ts";
import type { NodeId } from "../../model/ring/node-id.ts";

/** Order is the wire's, and the rank of what is said of one incarnation: the later outweighs. */
export const MEMBER_STATES = ["alive", "suspect", "dead", "left"] as const;
export type MemberState = (typeof MEMBER_STATES)[number];

/** Order is the wire's: append only. */
export const MEMBER_REJECTION_REASONS = [
  "wrong-cluster",
  "removed",
  "old-generation",
  "clone",
] as const;
export type MemberRejectionReason = (typeof MEMBER_REJECTION_REASONS)[number];

export interface SenderInfo {
  /** A fingerprint of the cluster's id. */
  readonly cluster: number;
  /** Grows with every boot of that node, from 1. */
  readonly generation: number;
  /** Drawn at every boot: two processes of one id and generation differ in it. */
  readonly boot: number;
  /** Grows within a boot, whenever the node refutes an accusation. */
  readonly incarnation: number;
}

export interface GossipUpdate {
  readonly id: NodeId;
  readonly state: MemberState;
  /** On the wire from 1: nobody tells of a node that nobody has heard of. */
  readonly generation: number;
  readonly boot: number;
  readonly incarnation: number;
  /** Empty where it does not matter, which is everywhere but in `alive` and in a sync. */
  readonly address: string;
  /** Whose probe failed, of a suspect; empty for hearsay. */
  readonly accuser: NodeId | "";
}

export interface Probe {
  readonly kind: "probe";
  readonly sender: SenderInfo;
  readonly sequence: number;
  readonly updates: readonly GossipUpdate[];
}

export interface ProbeAck {
  readonly kind: "probe-ack";
  readonly sender: SenderInfo;
  readonly sequence: number;
  readonly updates: readonly GossipUpdate[];
}

export interface IndirectProbeRequest {
  readonly kind: "indirect-probe";
  readonly sender: SenderInfo;
  readonly sequence: number;
  readonly target: NodeId;
  readonly updates: readonly GossipUpdate[];
}

export interface ProbeNack {
  readonly kind: "probe-nack";
  readonly sender: SenderInfo;
  readonly sequence: number;
}

export interface Gossip {
  readonly kind: "gossip";
  readonly sender: SenderInfo;
  readonly updates: readonly GossipUpdate[];
}

/** A part of what the speaker knows: all of its parts together are everything. */
export interface PushPullMessage {
  readonly kind: "sync";
  readonly sender: SenderInfo;
  readonly wantsReply: boolean;
  readonly updates: readonly GossipUpdate[];
}

export interface MemberRejection {
  readonly kind: "member-rejection";
  readonly sender: SenderInfo;
  /** The boot that is refused: a late message of an earlier one must not end a later one. */
  readonly boot: number;
  readonly reason: MemberRejectionReason;
}

export type MembershipMessage =
  | Probe
  | ProbeAck
  | IndirectProbeRequest
  | ProbeNack
  | Gossip
  | PushPullMessage
  | MemberRejection;

export const NO_UPDATES: readonly GossipUpdate[] = [];

/** A frame's length and kind, and which of these messages it is. */
const FRAME_BYTES = 6;
const U32_BYTES = 4;
/** What a message may take beside its rumours: the speaker, a sequence, a target, a count. */
export const MESSAGE_HEADER_BYTES_MAX = 120;
/** A sync is cut into messages of about this size. */
export const SYNC_BYTES_MAX: number = 32 * 1024;

export function probe(
  sender: SenderInfo,
  sequence: number,
  updates: readonly GossipUpdate[],
): Probe {
  return { kind: "probe", sender, sequence, updates };
}

export function probeAck(
  sender: SenderInfo,
  sequence: number,
  updates: readonly GossipUpdate[],
): ProbeAck {
  return { kind: "probe-ack", sender, sequence, updates };
}

export function indirectProbeRequest(
  sender: SenderInfo,
  sequence: number,
  target: NodeId,
  updates: readonly GossipUpdate[],
): IndirectProbeRequest {
  return { kind: "indirect-probe", sender, sequence, target, updates };
}

export function probeNack(sender: SenderInfo, sequence: number): ProbeNack {
  return { kind: "probe-nack", sender, sequence };
}

export function gossip(sender: SenderInfo, updates: readonly GossipUpdate[]): Gossip {
  return { kind: "gossip", sender, updates };
}

export function sync(
  sender: SenderInfo,
  wantsReply: boolean,
  updates: readonly GossipUpdate[],
): PushPullMessage {
  return { kind: "sync", sender, wantsReply, updates };
}

export function memberRejection(
  sender: SenderInfo,
  boot: number,
  reason: MemberRejectionReason,
): MemberRejection {
  return { kind: "member-rejection", sender, boot, reason };
}

/** Bytes on the wire. The codec's test holds it to what the codec writes. */
export function updateBytes(update: GossipUpdate): number {
  const { id, generation, incarnation, address, accuser } = update;
  const numbers = varintBytes(generation) + U32_BYTES + varintBytes(incarnation);
  return 1 + textBytes(id) + numbers + textBytes(address) + textBytes(accuser);
}

/** Bytes of the whole frame. */
export function membershipMessageBytes(message: MembershipMessage): number {
  const { generation, incarnation } = message.sender;
  const sender = 2 * U32_BYTES + varintBytes(generation) + varintBytes(incarnation);
  let bytes = FRAME_BYTES + sender;
  if ("sequence" in message || message.kind === "member-rejection") bytes += U32_BYTES;
  if (message.kind === "indirect-probe") bytes += textBytes(message.target);
  if (message.kind === "sync" || message.kind === "member-rejection") bytes++;
  if ("updates" in message) {
    bytes += varintBytes(message.updates.length);
    for (const update of message.updates) bytes += updateBytes(update);
  }
  return bytes;
}

/** Ids and addresses are ASCII: a character is a byte. */
function textBytes(text: string): number {
  return varintBytes(text.length) + text.length;
}

/** Who is alive: what members tell each other. */
export interface MembershipEnvelope {
  readonly kind: "membership";
  readonly payload: MembershipMessage;
}

export function membershipEnvelope(payload: MembershipMessage): MembershipEnvelope {
  return { kind: "membership", payload };
}
