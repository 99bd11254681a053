/**
 * What an operator may ask of a node about anti-entropy, and what the node says.
 *
 *     look      how far it is: numbers
 *     compare   all pairs, or those of a partition, are compared now, and each is left to do until
 *               it is proven in sync; the same numbers
 *     list      the same numbers, and pair by pair what is known of it
 *
 * A pair is a partition that the node owns and another owner of it. Each order is answered at once:
 * to follow a comparison is to look again.
 */
import type { AntiEntropyResult } from "./events.ts";
import type { NodeId } from "../../model/ring/node-id.ts";

export interface RepairCommand {
  readonly kind: "status" | "compare" | "list";
  /** Only of this one; else of all. */
  readonly partition: number | undefined;
  /** Where a list goes on: pairs of lower partitions are not told. */
  readonly from: number;
}

/**
 * How it is with a pair.
 *
 *     waiting    for its turn; comparing: it is
 *     away       the peer cannot be reached
 *     building   one of the two still makes its tree from its rows
 *     busy       the peer has others to answer first
 *     unsettled  what differed did not hold still
 *     repaired   records moved; another comparison has to prove it
 *     stuck      what differs cannot be read here or there, or cannot be mended
 *     silent     the peer did not answer in time
 *     moved      the layout or the peer changed meanwhile
 *     proven     in sync, when it was last compared
 */
export const PAIR_STATES = [
  "waiting",
  "comparing",
  "down",
  "building",
  "busy",
  "unstable",
  "repaired",
  "stuck",
  "unresponsive",
  "moved",
  "verified",
] as const;
export type PairState = (typeof PAIR_STATES)[number];

/** Pair counts by state. States without pairs are omitted. */
export type PairCounts = Readonly<Partial<Record<PairState, number>>>;

export interface PairStatus {
  readonly partition: number;
  readonly peer: NodeId;
  readonly state: PairState;
  /** A comparison was asked for that has not proven it yet. */
  readonly isPending: boolean;
  /** How long ago it was last proven in sync; nothing if never in this life of the node. */
  readonly verifiedMs: number | undefined;
}

export interface RepairReport {
  /** Of the node: another life knows nothing of what was asked before. */
  readonly generation: number;
  readonly pairs: number;
  /** Pairs proven in sync in this life, and how long ago the oldest of those proofs was. */
  readonly verified: number;
  readonly oldestMs: number | undefined;
  /** Pairs that somebody asked to compare and that are not proven yet, by state. */
  readonly pending: PairCounts;
  /** Undefined while nothing tells. */
  readonly etaMs: number | undefined;
  /** That exchanges of these pairs have moved, in this life: those that this node began. */
  readonly keysMoved: number;
  /** Of those: moved for nothing. */
  readonly keysUnchanged: number;
  /** Of a list, ascending by partition. */
  readonly pairStatuses: readonly PairStatus[];
  /** The partition to list on from; undefined when all were told. */
  readonly next: number | undefined;
}

/** Of one answer. */
export const PAIRS_PER_PAGE_MAX = 4096;

export function pendingPairCount({ pending }: RepairReport): number {
  return Object.values(pending).reduce((sum, pairs) => sum + pairs, 0);
}

/** Of a node that does not run. */
export function emptyRepairReport(generation: number): RepairReport {
  return {
    generation,
    pairs: 0,
    verified: 0,
    oldestMs: undefined,
    pending: {},
    etaMs: undefined,
    keysMoved: 0,
    keysUnchanged: 0,
    pairStatuses: [],
    next: undefined,
  };
}

export function pairStateOf(result: AntiEntropyResult): PairState {
  switch (result) {
    case "in-sync":
      return "verified";
    case "no-tree":
      return "building";
    case "late":
      return "unresponsive";
    case "ended":
    case "not-owner":
    case "stale-epoch":
      return "moved";
    default:
      return result;
  }
}
