/** What the plans of a home and of a participant share: the plan of a part, and their own rows. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Instant } from "../base/instant.ts";
import { nextTime, siblingsOf } from "../model/causality/register.ts";
import type { Key } from "../model/keys/key.ts";
import { BatchPlan } from "../plans/batch-plan.ts";
import type { PlanEnv } from "../plans/env.ts";
import { damagedRow, nextDotOf } from "../plans/local-rows.ts";
import type { Commit, Plan, PlannedWrite } from "../plans/plan.ts";
import type { PreparedRow } from "../plans/prepared-key.ts";
import { UniquePlan } from "../plans/unique-plan.ts";
import { tombstoneOf, valueDelta } from "../plans/value-plan.ts";
import type { CoreReceipt, Failed, ResultOutcome } from "../protocol/outcomes.ts";
import type { RowChange } from "../protocol/row-change.ts";
import { type AdmittedRequest, emptyReceipt } from "../quorum/operation.ts";
import { DAMAGED } from "../storage/engine.ts";

export interface PlannedPart {
  readonly changes: readonly RowChange[];
  /** The encoded results of its items. */
  readonly result: Uint8Array;
}

/** Runs a part like any atomic batch of one scope, but leaves its commit to the caller. */
export class PartPlan {
  readonly batch: BatchPlan;
  /** The batch with the check of unique indexes. */
  readonly whole: Plan;

  constructor(env: PlanEnv, admitted: AdmittedRequest) {
    this.batch = new BatchPlan(env, admitted);
    this.whole = UniquePlan.around(this.batch, admitted.request, env.layout().catalogue);
  }

  run(now: Instant, write: PlannedWrite): PlannedPart | Failed | undefined {
    const { env, admitted } = write;
    const planned = this.whole.run(now, write);
    if (planned === undefined || planned.kind === "failed") return planned;
    if (planned.kind !== "commit") {
      return { changes: [], result: (planned as ResultOutcome).result };
    }
    const done = planned.onQuorum(emptyReceipt(env, admitted), { admitted, failed: 0 });
    return { changes: planned.changes, result: (done as ResultOutcome).result };
  }
}

export function resultOf(result: Uint8Array, receipt: CoreReceipt): ResultOutcome {
  return { kind: "result", result, context: EMPTY_BYTES, receipt };
}

export function commitOf(changes: readonly RowChange[], result: Uint8Array): Commit {
  return { kind: "commit", changes, onQuorum: (receipt) => resultOf(result, receipt) };
}

/** Returns the content of a prepared intent or decision row. It is empty if the row has none. */
export function valueOf({ env, keys }: PlannedWrite, key: Key): Uint8Array | Failed {
  const row = keys.row(key);
  return row === DAMAGED ? damagedRow(env) : (siblingsOf(row.record, 0)[0]?.value ?? EMPTY_BYTES);
}

/** Returns the change that deletes an intent, which `valueOf` has read. */
export function deletionOf({ keys }: PlannedWrite, key: Key): RowChange {
  const { record } = keys.row(key) as PreparedRow;
  return { key, delta: tombstoneOf(record, record.context, 0).delta, isMinted: false };
}

/** Returns the change that replaces the content of a prepared intent or decision row. */
export function putOf(
  { env, keys }: PlannedWrite,
  key: Key,
  value: Uint8Array,
): RowChange | Failed {
  const row = keys.row(key);
  if (row === DAMAGED) return damagedRow(env);
  const { stored, record } = row;
  const dot = nextDotOf(env, key, stored, record.context);
  if ("kind" in dot) return dot;
  const [wallMs, put] = [env.wall.ms, { key, value, ttlMs: 0 }];
  const delta = valueDelta(put, wallMs, record, record.context, dot, nextTime(record, wallMs));
  return { key, delta, isMinted: true };
}
