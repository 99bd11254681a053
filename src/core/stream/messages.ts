/**
 * The messages of a stream. Any of them may be lost, duplicated or reordered.
 *
 *     receiver                      sender
 *        │◀──────────── stream-offer ─│  only if the sender takes the initiative
 *        │── stream-open ────────────▶│  the subject, a cursor and the first credit
 *        │◀──────────── stream-block ─│  numbered, and without waiting while there is credit
 *        │── stream-credit ──────────▶│  once blocks are durable, or as a probe after silence
 *        │◀───────── stream-position ─│  answers a probe, behind the blocks that were sent
 *        │◀───────── stream-rejected ─│  the source cannot serve the subject or the cursor
 *        │── stream-close ───────────▶│  the receiver wants no more blocks under this ID
 */
export const SUBJECT_KINDS = ["partition", "leaves", "bucket", "hints", "backup"] as const;
export type SubjectKind = (typeof SUBJECT_KINDS)[number];

/** Names the rows of a stream. */
export interface StreamSubject {
  readonly subjectKind: SubjectKind;
  /** Each kind has its own encoding. */
  readonly subject: Uint8Array;
}

export interface StreamOffer extends StreamSubject {
  readonly kind: "stream-offer";
}

export interface StreamGrant {
  /** The sender may start a block while it has sent fewer bytes than this under the ID. */
  readonly credit: number;
  /** The size of block that the receiver can store in one turn. */
  readonly blockBytes: number;
}

export interface StreamOpen extends StreamSubject, StreamGrant {
  readonly kind: "stream-open";
  /** A stream gets a new ID whenever it is opened again. */
  readonly id: number;
  readonly cursor: string;
}

export interface StreamBlock {
  readonly kind: "stream-block";
  readonly id: number;
  /** A late duplicate of `stream-open` starts a second sender, whose blocks are different. */
  readonly senderId: number;
  /** Counts from 0. */
  readonly number: number;
  readonly block: Uint8Array;
}

export interface StreamCredit extends StreamGrant {
  readonly kind: "stream-credit";
  readonly id: number;
  /** The sender of the blocks so far, or `NO_SENDER` if none has arrived. */
  readonly senderId: number;
  /** This many blocks, from the first one on, are durable. */
  readonly storedCount: number;
  readonly isProbe: boolean;
  /** The number of rows in those blocks that the sink has skipped. */
  readonly skippedCount: number;
  /** The latest of those rows. The first row of the first block is row 0. */
  readonly skippedRows: readonly number[];
}

export interface StreamPosition {
  readonly kind: "stream-position";
  readonly id: number;
  /** `NO_SENDER` if the stream is unknown. */
  readonly senderId: number;
  readonly sentCount: number;
}

export interface StreamRejected {
  readonly kind: "stream-rejected";
  readonly id: number;
}

export interface StreamClose {
  readonly kind: "stream-close";
  readonly id: number;
}

export const NO_SENDER = 0;
export const SKIPPED_ROWS_MAX = 4_096;

export type ReceiverMessage = StreamOpen | StreamCredit | StreamClose;
export type SenderMessage = StreamBlock | StreamPosition | StreamRejected;
export type StreamMessage = StreamOffer | ReceiverMessage | SenderMessage;

export interface StreamEnvelope {
  readonly kind: "stream";
  readonly payload: StreamMessage;
}

export function isSenderMessage(message: StreamMessage): message is SenderMessage {
  return ["stream-block", "stream-position", "stream-rejected"].includes(message.kind);
}

export function isReceiverMessage(message: StreamMessage): message is ReceiverMessage {
  return message.kind !== "stream-offer" && !isSenderMessage(message);
}
