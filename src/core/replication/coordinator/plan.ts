/**
 * The part of a write that depends on its request. `write.ts` runs every plan in the same way.
 *
 *     value-plan.ts      puts, deletes with a context and atomic batches: they replace versions
 *     mutation-plan.ts   mutations, and other deletes: steps on the view of one key
 *     program-plan.ts    transactions: a program on the views of the keys that it uses
 */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";
import type { CoreReceipt, Outcome } from "../../protocol/outcomes.ts";
import type { RowChange } from "../../protocol/row-change.ts";
import type { CoordinatorEnv } from "./env.ts";
import type { AdmittedRequest } from "./operation.ts";
import type { PreparedKeys, Reads } from "./prepare.ts";

export interface Plan {
  /** The operation calls this again after each read, because the result may depend on the rows. */
  reads(now: Instant, write: PlannedWrite): Reads;
  /**
   * Returns the changes to commit, or the outcome if nothing is written. A plan that returns
   * undefined calls `write.proceed` or restarts the request when it can go on.
   */
  run(now: Instant, write: PlannedWrite): Commit | Outcome | undefined;
  /** Called when the rows of a commit are stored locally and sent. */
  onCommitted?(now: Instant): void;
  /** Called when the request has its outcome, or leaves this node. */
  end?(now: Instant, outcome: Outcome | undefined): void;
}

/** The operation, as its plan sees it. */
export interface PlannedWrite {
  readonly env: CoordinatorEnv;
  readonly admitted: AdmittedRequest;
  readonly keys: PreparedKeys;
  /** Prepares the keys that the plan needs now, and then runs it. */
  proceed(now: Instant): void;
}

/** One atomic write of one or more rows with distinct keys. */
export interface Commit {
  readonly kind: "commit";
  readonly changes: readonly RowChange[];
  /** Asks the replicas to report live dots that the only change does not replace. */
  readonly isOverwrite?: boolean;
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
  /** Whether a replica has reported a live dot beside an overwrite. */
  readonly hasConflict: boolean;
}

/**
 * The time as of which a plan sees values as expired. It is the earlier of two readings, because a
 * clock that briefly ran ahead would make the plan replace live values.
 */
export function planTimeOf({ wall }: CoordinatorEnv, { request }: AdmittedRequest): number {
  return Math.min(wall.ms, request.wallMs);
}
