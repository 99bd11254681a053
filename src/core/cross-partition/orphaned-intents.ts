/**
 * Removes the intents that have no hold. An accepted data loss can leave such a row behind, and no
 * finish would ever delete the values in it. Its deltas are not applied, because other commits may
 * have changed their scope since.
 *
 * A node searches its own rows of a partition after its start, and after each write of a reserved
 * row, until it finds no intent. Only the leader can tell an orphan, so the node sends it a drop
 * without an attempt, which ends no hold.
 */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { Deadline, type DeadlineTarget } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { TRANSACTIONS_BUCKET } from "../model/buckets/catalogue.ts";
import { keyspace } from "../model/keys/key.ts";
import { SCOPE_END } from "../model/ring/scope.ts";
import type { Commit, Plan, PlannedWrite } from "../plans/plan.ts";
import type { Outcome } from "../protocol/outcomes.ts";
import type { Subsystem } from "../protocol/subsystem.ts";
import { INTENT_PREFIX } from "../protocol/transaction-rows.ts";
import { type AdmittedRequest, emptyReceipt } from "../quorum/operation.ts";
import type { Engine, ScanPosition } from "../storage/engine.ts";
import { isDeadRow } from "../storage/row.ts";
import { commitOf, deletionOf, resultOf, valueOf } from "./part-plan.ts";
import { type CommitSteps, NO_ATTEMPT, type StepEnv } from "./steps.ts";

const KEYSPACE = keyspace(TRANSACTIONS_BUCKET, "plain");
/** The search reads this many rows at this interval. */
const SLICE = { rows: 128, ms: 1_000 };

type Rows = Pick<Engine, "scan" | "keyspaces">;

export class OrphanedIntents implements Subsystem, DeadlineTarget {
  readonly #env: StepEnv;
  readonly #steps: CommitSteps;
  readonly #rows: Rows;
  readonly #deadline: Deadline = new Deadline(this);
  /** The partitions that wait for a search, oldest first. */
  readonly #due: Set<number> = new Set();
  #search: { readonly partition: number; readonly from?: ScanPosition } | undefined = undefined;

  constructor(env: StepEnv, steps: CommitSteps, rows: Rows) {
    this.#env = env;
    this.#steps = steps;
    this.#rows = rows;
  }

  start(now: Instant): void {
    for (let partition = 0; partition < this.#env.layout().partitionCount; partition++) {
      if (this.#rows.keyspaces(partition).has(KEYSPACE)) this.schedule(now, partition);
    }
  }

  schedule(now: Instant, partition: number): void {
    this.#due.add(partition);
    if (!this.#deadline.isSet) this.#env.deadlines.set(this.#deadline, now + SLICE.ms);
  }

  onDeadline(now: Instant): void {
    const { partition, from } = this.#search ?? { partition: this.#due.values().next().value! };
    if (from === undefined) this.#due.delete(partition);
    const { entries, next } = this.#rows.scan(partition, from, SLICE.rows, KEYSPACE);
    this.#search = next === undefined ? undefined : { partition, from: next };
    for (const { key, row } of entries) {
      const scope = Number.parseInt(key.slice(INTENT_PREFIX.length));
      if (!key.startsWith(INTENT_PREFIX) || !(scope < SCOPE_END) || isDeadRow(row, 0)) continue;
      this.#due.add(partition);
      if (this.#env.logs.mayHold(partition, scope, key)) continue;
      this.#steps.finish(now, "drop", { attempt: NO_ATTEMPT, decisionKey: key }, [scope]);
    }
    if (this.#search || this.#due.size > 0) this.#env.deadlines.set(this.#deadline, now + SLICE.ms);
  }
}

/** The plan of a drop without an attempt. */
export function orphanPlan({ logs }: StepEnv, { rowId }: AdmittedRequest, scope: number): Plan {
  const reads = { keys: [rowId.key], needsQuorum: true };
  const run = (_now: Instant, write: PlannedWrite): Commit | Outcome => {
    // The intent of a held scope may belong to a committed transaction.
    const isHeld = logs.termOf(rowId.partition)!.holds.get(scope) !== undefined;
    const intent = isHeld ? EMPTY_BYTES : valueOf(write, rowId.key);
    if ("kind" in intent) return intent;
    if (intent.length === 0) return resultOf(intent, emptyReceipt(write.env, write.admitted));
    return commitOf([deletionOf(write, rowId.key)], EMPTY_BYTES);
  };
  return { reads: () => reads, writes: () => [], run };
}
