/**
 * The part of a write that depends on its request. Both kinds of bucket run the same plans.
 *
 *     value-plan.ts      puts, and deletes with a context: they replace versions
 *     command-plan.ts    mutations, and other deletes: commands on the view of one key
 *     batch-plan.ts      atomic batches: checks of keys and ranges, and writes of several keys
 *     program-plan.ts    transactions: a program on the views of the keys that it uses
 *
 * A put that only replaces the local row of its key needs no plan (`plain-put.ts`).
 *
 * Only linearizable buckets use the checks of a batch (`index-checks.ts`, `turns.ts`), and these:
 *
 *     unique-plan.ts     any plan, with the check of a bucket's unique indexes
 *     read-plan.ts       gets, queries and ranges
 */
import type { Instant } from "../base/instant.ts";
import type { CausalContext } from "../model/causality/context.ts";
import type { Key } from "../model/keys/key.ts";
import { type CoreReceipt, type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import type { HoldChange } from "./held-scopes.ts";
import type { PreparedKeys, Reads } from "./prepare.ts";
import { isDead, expiriesIn } from "../model/causality/register.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import type { PlanEnv } from "./env.ts";

/** A plan declares what it reads and writes before it runs, and uses no other rows. */
export interface Plan {
  /** Whether a second coordinator must not run the request while this one is merely overloaded. */
  readonly isIsolated?: boolean;
  /** Whether a commit log delays the plan's success by `Term.awaitJournals`. */
  readonly awaitsJournals?: boolean;
  /** The operation calls this again after each read, because the result may depend on the rows. */
  reads(now: Instant, write: PlannedWrite): Reads;
  /**
   * The keys that the next run may change, with their chunks. The run also uses the local rows of
   * those that `reads` omits, to assign dots. A program declares its keys once it has ended.
   */
  writes(write: PlannedWrite): readonly Key[];
  /**
   * Returns the changes to commit, or the outcome if nothing is written. A plan that returns
   * undefined calls `write.proceed` or restarts the request when it can go on.
   */
  run(now: Instant, write: PlannedWrite): Commit | Outcome | undefined;
  /** Called when the rows of a commit are visible to the next plan. */
  onCommitted?(now: Instant): void;
  /** Called when the request has its outcome, or leaves this node. */
  end?(now: Instant, outcome: Outcome | undefined): void;
}

/** The operation, as its plan sees it. */
export interface PlannedWrite {
  readonly env: PlanEnv;
  readonly admitted: AdmittedRequest;
  readonly keys: PreparedKeys;
  /** Prepares the keys that the plan needs now, and then runs it. */
  proceed(now: Instant): void;
  /** Called for each change of a large commit, so that its encoding is a part of the same step. */
  encodeAhead?(change: RowChange): void;
}

/** One atomic write of one or more rows with distinct keys. */
export interface Commit {
  readonly kind: "commit";
  readonly changes: readonly RowChange[];
  /**
   * Set if the plan runs again after this commit. In a linearizable bucket, the request may still
   * fail without effect, so the commit must change nothing that its caller has asked for.
   */
  readonly isPartial?: boolean;
  /** Set by a participant of a transaction across partitions. Its commit may have no changes. */
  readonly holdChange?: HoldChange;
  /** Whether a commit log stores it on a full disk. By default, it does so for deletes. */
  readonly mayUseReserve?: boolean;
  /** The keys that the request writes, if it can write others than its own. */
  readonly keys?: readonly Key[];
  /**
   * Called once W nodes have stored the rows, and for each further response until it returns a
   * result. With "again", the plan runs once more, and its next commit follows this one.
   */
  onQuorum(receipt: CoreReceipt, acks: Acknowledgments): Outcome | "again" | undefined;
}

export interface Acknowledgments {
  readonly admitted: AdmittedRequest;
  /** A bitmask of the write replicas that will not store the rows. */
  readonly failed: number;
  /**
   * If replicas have kept other data beside the value of a put, all that they had seen before it.
   * It is empty if one of them cannot tell.
   */
  readonly conflict?: CausalContext | undefined;
}

/**
 * Whether a write under the rule `newest` has a strict quorum, and so must not go on without its
 * read. A refilling replica serves no reads, but would acknowledge the commit. An increment could
 * then repeat a number, and a batch could leave a value that returns when its successor expires.
 */
export function mustSeeEarlierWrites(admitted: AdmittedRequest): boolean {
  const { rules, readNeeded, writePrimaries } = admitted;
  return !rules.keepsSiblings && readNeeded > 1 && writePrimaries > 1;
}

/**
 * The time as of which a plan sees values as expired. It is the earlier of two readings, because a
 * clock that has just run ahead would make the plan replace live values.
 */
export function planTimeOf(env: CoordinatorEnv, admitted: AdmittedRequest): number {
  return Math.min(env.wall.ms, writeTimeOf(env, admitted));
}

/** The time from which the timestamp and the TTL of a put are computed. */
export function writeTimeOf({ wall }: CoordinatorEnv, admitted: AdmittedRequest): number {
  return wall.revise(admitted.startedAt, admitted.request.wallMs);
}

/** Fails a write that would remove data which has expired only by an unconfirmed clock. */
export function checkExpiryConfirmed(
  { wall, self }: CoordinatorEnv,
  record: CausalRecord,
  wallMs: number,
): Failed | undefined {
  const { confirmedMs } = wall;
  if (wallMs <= confirmedMs) return undefined;
  const isInDoubt =
    isDead(record, wallMs) !== isDead(record, confirmedMs) ||
    record.dots
      .map(expiriesIn(record.dots))
      .some((endMs) => endMs > confirmedMs && endMs <= wallMs);
  if (!isInDoubt) return undefined;
  return failed(
    "UNAVAILABLE",
    `the key has expired by the clock of node ${self}, which the other nodes have not confirmed; ` +
      "retry, or see gramme status",
  );
}
