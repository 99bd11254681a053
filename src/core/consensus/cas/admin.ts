/**
 * What an operator may ask of a node about votes on registers that it has lost, and what the node
 * says.
 *
 *     list      of how many partitions, and for whom they wait
 *     give-up   what no owner has any more is not waited for; the others are learned as ever
 *
 * Each is answered at once: to follow what comes of it is to ask again.
 */
import type { NodeId } from "../../model/ring/node-id.ts";

/** Order is the wire's: append only. */
export const VOTE_ORDERS = ["list", "give-up"] as const;
export type VoteOrder = (typeof VOTE_ORDERS)[number];

/**
 *     away   it has not told yet what it has: it cannot be reached, or not for long
 *     some   it has lost votes, and has others: what they are worth it cannot say
 *     none   it has lost votes, and has none of these partitions
 *
 * Order is the wire's: append only.
 */
export const VOTE_WAITS = ["away", "some", "none"] as const;

/** An owner that keeps partitions from being learned, for one reason. */
export interface VoteWait {
  readonly node: NodeId;
  readonly reason: (typeof VOTE_WAITS)[number];
  readonly partitions: number;
}

export interface VoteReport {
  /** It has lost votes. Of which partitions it can say when an epoch has begun for it. */
  readonly hasLost: boolean;
  /** On whose registers it does not vote before it has learned them. */
  readonly partitions: number;
  /** Of these, for how many an operator has given up what no owner has. */
  readonly givenUp: number;
  /** Ascending by node. */
  readonly waits: readonly VoteWait[];
}

/** Of a node that does not take part. */
export const NO_VOTES_LOST: VoteReport = { hasLost: false, partitions: 0, givenUp: 0, waits: [] };
