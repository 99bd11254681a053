/**
 * The admin commands for anti-entropy (`gramme repair`) and their result.
 *
 *     status    returns the progress counters
 *     compare   schedules all pairs, or those of one partition, immediately; each stays pending
 *               until it is verified to be in sync. Returns the same counters
 *     list      returns the counters and the status of each pair
 *
 * A pair consists of a partition that this node owns and another replica of that partition. Every
 * command returns immediately, so a caller polls `status` to follow a comparison.
 */
import type { AntiEntropyResult } from "./events.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Count } from "../../base/count.ts";

export interface RepairCommand {
  readonly kind: "status" | "compare" | "list";
  /** Restricts the command to one partition. */
  readonly partition: number | undefined;
  /** The first partition to include in a list, for pagination. */
  readonly from: number;
}

/**
 * The state of a pair.
 *
 *     waiting        queued for comparison
 *     comparing      a round is running
 *     down           the peer is unreachable
 *     refilling      one side is still refilling the partition
 *     busy           the peer is serving other rounds
 *     unstable       the differences changed during the round
 *     repaired       records were transferred; another round has to verify the result
 *     stuck          the differing rows are unreadable or cannot be repaired
 *     unresponsive   the peer did not respond in time
 *     moved          the layout or the peer changed during the round
 *     verified       the pair was in sync when it was last compared
 */
export const PAIR_STATES = [
  "waiting",
  "comparing",
  "down",
  "refilling",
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
export type PairCounts = Readonly<Partial<Record<PairState, Count>>>;

export interface PairStatus {
  readonly partition: Count;
  readonly peer: NodeId;
  readonly state: PairState;
  /** A comparison was requested and has not verified the pair yet. */
  readonly isPending: boolean;
  /** The time since the pair was last verified, or undefined if it has not been since this boot. */
  readonly verifiedMs: Count | undefined;
}

export interface RepairReport {
  /** The node's generation. Pending comparisons are lost when it changes, that is, on a restart. */
  readonly generation: Count;
  readonly pairs: Count;
  /** Pairs verified since this boot. `oldestMs` is the age of the oldest of these verifications. */
  readonly verified: Count;
  readonly oldestMs: Count | undefined;
  /** Pairs that were requested and are not verified yet, by state. */
  readonly pending: PairCounts;
  /** The estimated time remaining, or undefined if there is no estimate yet. */
  readonly etaMs: Count | undefined;
  /** Keys transferred since this boot by the rounds that this node initiated for these pairs. */
  readonly keysMoved: Count;
  /** The transferred keys that changed nothing on either side. */
  readonly keysUnchanged: Count;
  /** The keys of differing Merkle leaves that this node has listed in this boot, for any pair. */
  readonly keysListed: Count;
  /**
   * The result of `list`, in ascending partition order.
   * @maxItems PAIRS_PER_PAGE_MAX
   */
  readonly pairStatuses: readonly PairStatus[];
  /** The `from` of the next page, or undefined on the last page. */
  readonly next: Count | undefined;
}

/** The maximum number of pairs in one response. */
export const PAIRS_PER_PAGE_MAX = 4096;

export function pendingPairCount({ pending }: Pick<RepairReport, "pending">): number {
  return Object.values(pending).reduce((sum, pairs) => sum + pairs, 0);
}

/** The report of a node that is not running. */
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
    keysListed: 0,
    pairStatuses: [],
    next: undefined,
  };
}

export function pairStateOf(result: AntiEntropyResult): PairState {
  switch (result) {
    case "in-sync":
      return "verified";
    case "no-tree":
      return "refilling";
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
