/** Applies a mutation to a key that is a single row. */
import type { CausalRecord } from "../causality/record.ts";
import { applySteps, type MutationAuthor, type MutationError } from "./apply-steps.ts";
import { Collection } from "./collection.ts";
import type { CrdtMutation } from "./mutation.ts";
import { planMutation } from "./plan-mutation.ts";
import type { KeySummary } from "./summary.ts";

export interface MutationResult {
  readonly delta: CausalRecord;
  /** The state, before the mutation, of the parts that it names or pops. */
  readonly before: CausalRecord;
  readonly summary: KeySummary | undefined;
}

/** Runs the steps in order and returns their delta. The record must not have a marker. */
export function applyMutation(
  record: CausalRecord,
  mutation: CrdtMutation,
  author: MutationAuthor,
): MutationResult | MutationError {
  const plan = planMutation(Collection.of(record), mutation, author);
  if ("code" in plan) return plan;
  const delta = applySteps(record, plan.changes[0]?.steps ?? [], author);
  if ("code" in delta) return delta;
  return { delta, before: plan.answer!.record, summary: plan.answer!.summary };
}
