/** Test support: runs requests against a key that is and stays one row. */
import type { CausalRecord } from "../causality/record.ts";
import type { MutationError } from "./answer.ts";
import { applySteps, type MutationAuthor } from "./apply-steps.ts";
import { type RowLimits, Collection } from "./collection.ts";
import { KeyView } from "./key-view.ts";
import type { CrdtMutation } from "./mutation.ts";
import { routeChanges } from "./row-router.ts";
import { runMutation } from "./run-mutation.ts";

export const SINGLE_ROW: RowLimits = { parts: Infinity, bytes: Infinity };

export function viewOfRow(record: CausalRecord, wallMs: number): KeyView {
  return new KeyView(Collection.of(record, SINGLE_ROW), wallMs);
}

/** Plans a mutation on a view of the record, and returns the delta of its commit. */
export function applyMutation(
  record: CausalRecord,
  mutation: CrdtMutation,
  author: MutationAuthor,
): { readonly delta: CausalRecord } | MutationError {
  const view = viewOfRow(record, author.wallMs);
  const origin = `${author.high}.${author.low}.${author.n}`;
  const result = runMutation(view, mutation, { origin, defaultTtlMs: undefined, removalRows: 2 });
  if ("code" in result) return result;
  const delta = applySteps(record, routeChanges(view)[0]?.steps ?? [], author);
  return "code" in delta ? delta : { delta };
}
