/** What the operation of a request (`linearizable.ts`) uses of the commit log of its partition. */
import type { Instant } from "../base/instant.ts";
import type { Key } from "../model/keys/key.ts";
import type { CallId, CallReply } from "../protocol/call-id.ts";
import type { LogRow } from "../journal/written-row.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { DirectCommits } from "./direct-commits.ts";

/** A dropped commit has had no effect and never will. */
export type ProposalFate = "chosen" | "dropped" | "unknown";

export interface StoredReply {
  /** The fencing token of the commit. */
  readonly token: number;
  /** See `outcome-codec.ts`. */
  readonly outcome: Uint8Array;
}

/** A call is absent if no chosen entry has it, and unknown if no node can tell any more. */
export type ReplyLookup = StoredReply | "absent" | "unknown";

/** The commits of one request. It has no changes if the request has only read pending ones. */
export interface LogProposal {
  readonly changes: readonly RowChange[];
  /** The encoded changes. */
  readonly rows: readonly LogRow[];
  /**
   * Set for a run of several commands. It divides the rows into groups with distinct keys, which no
   * other proposal shares.
   */
  readonly groupSizes?: readonly number[] | undefined;
  /** Undefined if the request has no call ID. */
  readonly reply: CallReply | undefined;
  readonly onlyDeletes: boolean;
  /** Whether the plan has seen pending changes. It is then dropped if an earlier proposal is. */
  readonly isDependent: boolean;
  /** The time after which nobody waits for the fate. */
  readonly deadlineAt: Instant;
  /** Called just before the commit is sent. If it returns false, the commit is dropped. */
  onSend(): boolean;
  /** Set if the commit may be direct. It is called once the rows of such a commit are stored. */
  readonly onDirect?: (() => void) | undefined;
  /** `accepted` is a bitmask of the holders that have stored the entry. */
  done(now: Instant, fate: ProposalFate, token: number, accepted: number): void;
}

/**
 * A period in which this node leads a log. The callbacks are never called at once. They are also
 * called when the term ends, so they must check `isOver`.
 */
export interface LogTerm {
  readonly isOver: boolean;
  /** Whether this node is the only voter, so that no other node can take the ballot. */
  readonly isSoleVoter: boolean;
  /** No chosen commit has a higher fencing token, and every later one does. */
  readonly token: number;
  /** No chosen call has a later time in its ID. */
  readonly fenceMs: number;
  /** A bitmask of the holders that vote in this term. Only their rows count in a read. */
  readonly responders: number;
  /** The number of owners whose rows together have every chosen entry. */
  readonly ownersNeeded: number;
  /** Once it is reached, all readable local rows have every chosen entry. */
  readonly agreement: { isReached(): boolean };
  /** Whether the rows have only a part of the last entry, which is being merged in slices. */
  readonly isMerging: boolean;
  /** Whether one row is known to have every chosen entry, so that it needs no quorum read. */
  isCurrent(key: Key): boolean;
  /** The keys for which `isCurrent` is true. */
  readonly currentKeys: Iterable<Key>;
  /** Records that a quorum read has shown this. Every later entry is merged here first. */
  markCurrent(key: Key): void;
  /**
   * Returns true if a key with one of the prefixes has pending changes, which no range shows,
   * or if another plan waits for that. `resume` is then called after the next entry, or earlier.
   */
  awaitRanges(prefixes: readonly Key[], resume: (now: Instant) => void): boolean;
  /** Whether a plan waits in `awaitRanges`. */
  readonly hasWaiters: boolean;
  /** Whether a proposal that is queued or in flight has a reply of the call. */
  isProposed(call: CallId): boolean;
  /** Returns undefined while other nodes are asked, and calls `resume` when there is news. */
  lookUp(now: Instant, call: CallId, resume: (now: Instant) => void): ReplyLookup | undefined;
  /** The changes must be pending (`pending-rows.ts`). They stay so until their fate is known. */
  propose(now: Instant, proposal: LogProposal): void;
  /** Whether a direct commit would be the next commit of the log now. */
  acceptsDirect(now: Instant): boolean;
  /** Returns the token of a direct commit that has just been stored without a proposal. */
  takeDirectToken(): number;
  /**
   * Calls `done` once a quorum has confirmed that no other node led at the time of this call. After
   * `until`, it may forget the call.
   */
  confirm(until: Instant, done: (now: Instant) => void): void;
}

export interface LocalLogs {
  readonly direct: DirectCommits;
  /** Whether the local row of a key can answer a get, with no confirmation and no wait. */
  isFinal(partition: number, key: Key): boolean;
  /** Returns the term if this node leads the partition's log. */
  termOf(partition: number): LogTerm | undefined;
  /** Takes the ballot, and calls `resume` when this node leads, unless that is after `until`. */
  awaitTerm(now: Instant, partition: number, until: Instant, resume: (now: Instant) => void): void;
  /** False if another replica is a better leader, because this node has no vote or no space. */
  shouldLead(now: Instant, partition: number): boolean;
  /** Returns the `handlingMs` of this node's log if it has an entry of several slices, or 0. */
  largeEntryMs(partition: number): number;
  /** Whether another node has just taken the ballot from this one. */
  isContested(now: Instant, partition: number): boolean;
  /** Whether this node, or too many other holders, have just had no space for an entry. */
  isFull(now: Instant, partition: number): boolean;
}
