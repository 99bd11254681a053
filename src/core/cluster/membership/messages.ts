/**
 * The messages of the failure detector. Each kind has a factory, so that all its instances have the
 * same fields in the same order.
 *
 *     prober                   target                  helper
 *       │── probe ───────────────▶│                       │
 *       │◀──────────── probe-ack ─│                       │
 *       │── indirect-probe (target) ─────────────────────▶│   on timeout, to three helpers
 *       │                         │◀────────────── probe ─│
 *       │◀─────────────────── probe-ack or probe-nack ────│   the target did or did not respond
 *
 *     gossip             updates, sent to a few random members
 *     sync               the sender's full state, optionally requesting the receiver's
 *     member-rejection   the reason why a message was rejected; it never gets a response
 *
 * Every message starts with a `SenderInfo`, which is the sender's claim to be alive, so the
 * receiver needs no separate update about it. Updates are piggybacked wherever there is space.
 * Messages may be lost, duplicated or reordered, and are immutable once sent.
 */
import { varintBytes } from "../../base/bytes.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { ClockReading } from "../../base/clock-reading.ts";

/** The index is both the wire encoding and the precedence within an incarnation: later wins. */
export const MEMBER_STATES = ["alive", "suspect", "dead", "left"] as const;
export type MemberState = (typeof MEMBER_STATES)[number];

/** The index is the wire encoding, so only append to this list. */
export const MEMBER_REJECTION_REASONS = [
  "wrong-cluster",
  "removed",
  "old-generation",
  "clone",
] as const;
export type MemberRejectionReason = (typeof MEMBER_REJECTION_REASONS)[number];

export interface SenderInfo {
  /** A hash of the cluster ID. */
  readonly cluster: number;
  /** Increases with every boot of the node, starting at 1. */
  readonly generation: number;
  /** A random number per boot. It distinguishes two processes with the same ID and generation. */
  readonly boot: number;
  /** Increases within a boot whenever the node refutes an accusation. */
  readonly incarnation: number;
}

export interface GossipUpdate {
  readonly id: NodeId;
  readonly state: MemberState;
  /** At least 1 on the wire, because members that have never been seen are not gossiped. */
  readonly generation: number;
  readonly boot: number;
  readonly incarnation: number;
  /** Set only in `alive` updates and in syncs. Otherwise it is empty. */
  readonly address: string;
  /** For a suspect, the node whose probe failed. Empty if that is unknown. */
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
  readonly clock: ClockReading;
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

/** One part of the sender's full state. A large state is split over several messages. */
export interface PushPullMessage {
  readonly kind: "sync";
  readonly sender: SenderInfo;
  readonly wantsReply: boolean;
  readonly updates: readonly GossipUpdate[];
}

export interface MemberRejection {
  readonly kind: "member-rejection";
  readonly sender: SenderInfo;
  /** The rejected boot. A delayed rejection of an earlier boot must not stop a later one. */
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

/** The frame length, the frame kind and the membership message type. */
const FRAME_BYTES = 6;
const U32_BYTES = 4;
/** The maximum size of a message without its updates: sender, sequence, target and count. */
export const MESSAGE_HEADER_BYTES_MAX = 120;
/** A sync is split into messages of about this size. */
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
  clock: ClockReading,
  updates: readonly GossipUpdate[],
): ProbeAck {
  return { kind: "probe-ack", sender, sequence, clock, updates };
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

/** Returns the encoded size of an update. The codec's test checks it against the encoder. */
export function updateBytes(update: GossipUpdate): number {
  const { id, generation, incarnation, address, accuser } = update;
  const numbers = varintBytes(generation) + U32_BYTES + varintBytes(incarnation);
  return 1 + textBytes(id) + numbers + textBytes(address) + textBytes(accuser);
}

/** Returns the encoded size of the whole frame. */
export function membershipMessageBytes(message: MembershipMessage): number {
  const { generation, incarnation } = message.sender;
  const sender = 2 * U32_BYTES + varintBytes(generation) + varintBytes(incarnation);
  let bytes = FRAME_BYTES + sender;
  if ("sequence" in message || message.kind === "member-rejection") bytes += U32_BYTES;
  if (message.kind === "probe-ack") {
    bytes += varintBytes(message.clock.clockMs) + varintBytes(message.clock.agreedMs);
  }
  if (message.kind === "indirect-probe") bytes += textBytes(message.target);
  if (message.kind === "sync" || message.kind === "member-rejection") bytes++;
  if ("updates" in message) {
    bytes += varintBytes(message.updates.length);
    for (const update of message.updates) bytes += updateBytes(update);
  }
  return bytes;
}

/** IDs and addresses are ASCII, so each character is one byte. */
function textBytes(text: string): number {
  return varintBytes(text.length) + text.length;
}

/** Wraps a membership message for the node-to-node transport. */
export interface MembershipEnvelope {
  readonly kind: "membership";
  readonly payload: MembershipMessage;
}

export function membershipEnvelope(payload: MembershipMessage): MembershipEnvelope {
  return { kind: "membership", payload };
}
