/** The messages between members that concern journals. */
import type { NodeId } from "../model/node-id.ts";

/** The transport sends this before any other message once the sender's cluster time has changed. */
export interface ClockMessage {
  readonly kind: "clock";
  readonly time: number;
}

/** A part of a journal that a leaving member hands over. See `handover.ts`. */
export interface JournalPart {
  readonly kind: "journal-part";
  readonly id: number;
  readonly journal: string;
  /** The member that wrote the journal. The sender may have inherited it. */
  readonly author: NodeId;
  readonly retentionMs: number;
  readonly maxBytes: number;
  /** See `JournalHead.floor`. */
  readonly floor: number;
  /** The time of the journal's last entry if this is its last part, and otherwise 0. */
  readonly end: number;
  readonly entries: Uint8Array;
}

export interface JournalPartAck {
  readonly kind: "journal-part-ack";
  readonly id: number;
  /** False if the receiver has no space, and so cannot be an heir. */
  readonly isStored: boolean;
}

export type JournalMessage = ClockMessage | JournalPart | JournalPartAck;
