/** What the leaders and the recovery of the commit logs use of their node. */
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Random } from "../base/random.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { RowDelta } from "../protocol/messages.ts";
import type { HeldScope } from "../plans/held-scopes.ts";
import type { PendingRows } from "./pending-rows.ts";
import type { PromptPeers, ResendLimit } from "./voters.ts";
import type { LogAcceptor, Refusal } from "./acceptor.ts";
import type { DirectCommits } from "./direct-commits.ts";
import type { LogStore } from "./log-store.ts";
import type { AcceptorRequest, LogMessage, PartitionRoot } from "./messages.ts";
import type { ReplySearch } from "./reply-search.ts";

/** The part that the node provides as it is. `CommitLogs` adds the rest. */
export interface LogHost {
  readonly self: NodeId;
  /** See `CollectionsConfig.sliceRows`. */
  readonly sliceRows: number;
  readonly pending: PendingRows;
  readonly deadlines: DeadlineWheel;
  readonly random: Random;
  readonly layout: () => Layout;
  readonly gcEpoch: () => number;
  readonly wallMs: () => number;
  /** Returns the stamp for an entry that is proposed now. See `JournalEntry.stamp`. */
  readonly stamp: (now: Instant) => number;
  readonly rootOf: (partition: number) => PartitionRoot;
  /** Keeps the rows of a chosen entry for a holder that is down. */
  readonly storeHint: (now: Instant, rows: readonly RowDelta[], target: NodeId) => void;
  /** Reports a hold that this node has chosen or inherited as a leader. */
  readonly onHeld: (now: Instant, held: HeldScope) => void;
  /** Whether a backup may read the journals of this node. */
  readonly isBackedUp: () => boolean;
}

export interface LogEnv extends LogHost {
  /** This boot's part of its ballots. */
  readonly proposer: number;
  /** Whether this node loses its logs at every restart. */
  readonly isVolatile: boolean;
  readonly store: LogStore;
  readonly acceptor: LogAcceptor;
  readonly replies: ReplySearch;
  readonly direct: DirectCommits;
  readonly promptPeers: PromptPeers;
  readonly resends: ResendLimit;
  /** It is true for this node itself. */
  readonly isUp: (node: NodeId) => boolean;
  /** Whether this node's votes on the partition count. */
  readonly canVote: (partition: number) => boolean;
  /** Sends the message at the end of the tick. */
  readonly send: (to: NodeId, message: LogMessage) => void;
  /** Passes a request to this node's own acceptor. Its response arrives like that of a peer. */
  readonly askSelf: (now: Instant, request: AcceptorRequest) => Refusal | undefined;
  /** Runs the task at the end of the tick, so that it can serve all of its requests. */
  readonly defer: (task: (now: Instant) => void) => void;
  /** Reports that this node's disk could not store an entry or its rows. */
  readonly onFull: (now: Instant) => void;
}

/**
 * Most owners of a partition have lost its log, or one was removed before it could respond. This
 * node continues from what the others have, so acknowledged writes may be lost.
 */
export interface LogReset {
  readonly kind: "log-reset";
  readonly partition: number;
}
