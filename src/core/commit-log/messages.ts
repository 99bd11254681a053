/**
 * The messages of the commit logs. See docs/internals/commit-log.md.
 *
 *     leader                                  every holder of the partition
 *        │── log-prepare (ballot) ───────────────▶│  promises to refuse lower ballots
 *        │◀────────────────── log-promised (tail) │
 *        │── log-accept (sequence, entry) ───────▶│  merges the previous entry into its rows, and
 *        │◀───────────────────────── log-accepted │  stores this one in its log
 *        │── log-confirm ────────────────────────▶│  has it promised a higher ballot?
 *        │◀──────────────────────── log-confirmed │
 *        │◀───────────────────────── log-rejected │
 *
 *     a holder that has lost its log, or a new owner
 *        │── log-state-request ──────────────────▶│  changes nothing
 *        │◀─────────────────── log-state-response │
 *
 *     a leader that has missed recent entries
 *        │── log-reply-request (call ID) ────────▶│  changes nothing
 *        │◀─────────────────── log-reply-response │
 *
 * Every request is repeated until it has enough responses.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { CallId } from "../protocol/call-id.ts";
import type { LogRow } from "../journal/written-row.ts";
import { NO_HOLDS, type ScopeHold } from "../protocol/cross-partition.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import { type Ballot, isHigherBallot, isSameBallot } from "../protocol/ballot.ts";

/** The deltas of the transactions that are committed together. */
export interface LogEntry {
  /** The fencing token of the first group. Each further group has the next one. */
  readonly token: number;
  /** Divides the rows into consecutive groups of whole transactions with distinct keys. */
  readonly groupSizes: readonly number[];
  readonly rows: readonly LogRow[];
  /** The cluster time of its first proposal, or 0 if no journal was on at that leader. */
  readonly stamp: number;
  /** No call in this entry or an earlier one has a later time in its ID. */
  readonly fenceMs: number;
  /** The replies of its calls. See `reply-store.ts`. */
  readonly replies: Uint8Array;
  /** The scopes that transactions across partitions hold after this entry. */
  readonly holds: readonly ScopeHold[];
  /** See `entry-codec.ts`. An entry never has views of a receive buffer, so it can be kept. */
  readonly encoded?: Uint8Array;
}

/** The entry before the first one. */
export const NO_ENTRY: LogEntry = {
  token: 0,
  groupSizes: [],
  rows: [],
  stamp: 0,
  fenceMs: 0,
  replies: EMPTY_BYTES,
  holds: NO_HOLDS,
};

/** Divides a list that has one item for each row of the entry into its groups. */
export function groupsOf<Item>(
  { groupSizes }: LogEntry,
  items: readonly Item[],
): readonly (readonly Item[])[] {
  if (groupSizes.length === 1) return [items];
  let end = 0;
  return groupSizes.map((size) => items.slice(end, (end += size)));
}

/** The end of a log. All earlier entries are in the rows of a majority. */
export interface LogTail {
  /** The ballot under which the tail was accepted. */
  readonly ballot: Ballot;
  /** The position of `entry` in the log. */
  readonly sequence: number;
  /** The last entry, which may not be chosen. */
  readonly entry: LogEntry;
  /** The entry before it, which is chosen. */
  readonly previous: LogEntry;
}

export function laterTail(one?: LogTail, other?: LogTail): LogTail | undefined {
  if (one === undefined || other === undefined) return one ?? other;
  if (isSameBallot(one.ballot, other.ballot)) return one.sequence >= other.sequence ? one : other;
  // Rule L9: A longer log of a lower ballot ends in an entry that the higher ballot has ruled out.
  return isHigherBallot(one.ballot, other.ballot) ? one : other;
}

interface OfBallot {
  readonly partition: number;
  readonly ballot: Ballot;
}

interface LeaderRequest extends OfBallot {
  /** The partition's epoch. A holder votes only in its own. */
  readonly epoch: number;
}

export interface LogPrepare extends LeaderRequest {
  readonly kind: "log-prepare";
  /** Set if no request waits for the term. A holder with an active leader then ignores it. */
  readonly isOptional: boolean;
}

export interface LogPromised extends OfBallot {
  readonly kind: "log-promised";
  readonly tail: LogTail | undefined;
}

export interface LogAccept extends LeaderRequest {
  readonly kind: "log-accept";
  readonly sequence: number;
  /** Set for an entry that a full disk must not block: one that only deletes, or is inherited. */
  readonly canUseReserve: boolean;
  readonly entry: LogEntry;
  /** It is left out if the leader has sent it to this holder before. */
  readonly previous: LogEntry | undefined;
}

/** The digest of a replica's rows of a partition, or undefined if they may be incomplete. */
export type PartitionRoot = RecordDigest | undefined;

interface Vote extends OfBallot {
  /** The root of the voter's rows when it sent the vote. See `agreement.ts`. */
  root?: PartitionRoot;
}

export interface LogAccepted extends Vote {
  readonly kind: "log-accepted";
  readonly sequence: number;
  /** Whether a backup may read the voter's journals. See `Term.awaitJournals`. */
  isBackedUp?: boolean;
}

export interface LogConfirm extends LeaderRequest {
  readonly kind: "log-confirm";
  readonly round: number;
}

/** The leader's last chosen entry, and its `Term.token`. */
export interface LogPosition {
  readonly sequence: number;
  readonly token: number;
}

export interface LogConfirmed extends Vote {
  readonly kind: "log-confirmed";
  readonly round: number;
  /** The leader of the ballot sets it for a barrier. See `followers/barriers.ts`. */
  position?: LogPosition | undefined;
}

/**
 *     preempted     the holder has promised the higher ballot `promised`
 *     gap           it lacks the previous entry
 *     full          it cannot store the entry or the rows
 *     not-voting    it may have lost votes, and has not recovered them; also sent at the loss
 *     other-epoch   the partition has the epoch `epoch` in its layout
 */
export const LOG_REJECTIONS = ["preempted", "gap", "full", "not-voting", "other-epoch"] as const;

export type LogRejection = (typeof LOG_REJECTIONS)[number];

export interface LogRejected extends LeaderRequest {
  readonly kind: "log-rejected";
  readonly reason: LogRejection;
  readonly promised: Ballot;
}

export interface LogStateRequest {
  readonly kind: "log-state-request";
  readonly partition: number;
  readonly epoch: number;
  readonly id: number;
}

export interface LogStateResponse {
  readonly kind: "log-state-response";
  readonly partition: number;
  readonly id: number;
  /** Whether the sender remembers all its votes on the partition. */
  readonly isIntact: boolean;
  /** Whether the sender has the log of any partition, or has heard of one. */
  readonly hasLogs: boolean;
  /** Whether the sender loses its logs at every restart. */
  readonly isVolatile: boolean;
  readonly promised: Ballot;
  readonly tail: LogTail | undefined;
}

/** Consecutive chosen entries, by their sequences, and the fence of the first one. */
export interface EntrySpan {
  readonly first: number;
  readonly last: number;
  readonly fenceMs: number;
}

export interface ReplyRequest {
  readonly kind: "log-reply-request";
  readonly partition: number;
  readonly call: CallId;
}

export interface StoredReply {
  /** The fencing token of the commit. */
  readonly token: number;
  /** See `outcome-codec.ts`. */
  readonly outcome: Uint8Array;
}

export interface ReplyResponse extends Omit<ReplyRequest, "kind"> {
  readonly kind: "log-reply-response";
  /** The entries that the sender has searched. */
  readonly spans: readonly EntrySpan[];
  readonly reply: StoredReply | undefined;
}

export type AcceptorRequest = LogPrepare | LogAccept | LogConfirm;
export type AcceptorResponse = LogPromised | LogAccepted | LogConfirmed | LogRejected;
export type LogMessage =
  | AcceptorRequest
  | AcceptorResponse
  | LogStateRequest
  | LogStateResponse
  | ReplyRequest
  | ReplyResponse;

/** The messages that one tick has produced for one peer. */
export interface LogEnvelope {
  readonly kind: "commit-log";
  /** An old entry could resurrect a value whose tombstone has been collected. */
  readonly gcEpoch: number;
  readonly messages: readonly LogMessage[];
}

/** Returns about the number of bytes that the rows take in a message. */
export function rowBytes(rows: readonly LogRow[]): number {
  let bytes = 0;
  for (const { key, delta, result } of rows) bytes += key.length + delta.length + result.length + 8;
  return bytes;
}

export function entryBytes({ rows, replies, encoded }: LogEntry): number {
  return encoded?.length ?? rowBytes(rows) + replies.length;
}

/** Low estimates of the rates at which a healthy acceptor receives, stores and merges an entry. */
const RATES_PER_MS = { bytes: 16 * 1024, rows: 8 };

/** Returns the time that a node may need for the entries, by which every timeout is extended. */
export function handlingMs({ entry, previous }: Pick<LogTail, "entry" | "previous">): number {
  const rows = entry.rows.length + previous.rows.length;
  return (entryBytes(entry) + entryBytes(previous)) / RATES_PER_MS.bytes + rows / RATES_PER_MS.rows;
}
