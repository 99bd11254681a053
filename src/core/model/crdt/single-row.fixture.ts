/** Test support: makes changes to a key that is and stays one row. */
import type { Decimal } from "../../base/decimal.ts";
import { utf8Encode } from "../../base/utf8.ts";
import { complete } from "../../base/steps.ts";
import { addTo } from "../../commands/changes.ts";
import type { CommandFailure } from "../../commands/command-failure.ts";
import { CommandRun } from "../../commands/command-run.ts";
import type { Command, CommandCall, CommandContext } from "../../commands/command.ts";
import { CHECK_MARKER } from "../../commands/keys.ts";
import type { CausalRecord } from "../causality/record.ts";
import { applySteps, type MutationAuthor } from "./apply-steps.ts";
import { type RowLimits, Collection } from "./collection.ts";
import type { DataType } from "./data-type.ts";
import type { Arithmetic } from "./increment.ts";
import { KeyView } from "./key-view.ts";
import { routeChanges } from "./row-router.ts";

export const SINGLE_ROW: RowLimits = { parts: Infinity, bytes: Infinity };

export type Change = (view: KeyView, context: CommandContext) => unknown;

export const clear: Change = (view) => view.clear();

export function put(path: string, value = ""): Change {
  return (view) => view.put(path, utf8Encode(value));
}

export function add(path: string, amount: Decimal, arithmetic: Arithmetic = "integer"): Change {
  return (view) => addTo(view, { path, amount, arithmetic });
}

export function remove(path: string): Change {
  return (view) => view.remove(path);
}

export function expireAfter(ms: number): Change {
  return (view) => view.expireAt(view.wallMs + ms);
}

/** Returns a call that makes the changes, and replies with their results. It cannot be sent. */
export function changing(dataType: DataType | undefined, changes: readonly Change[]): CommandCall {
  const command: Command = {
    ...CHECK_MARKER,
    run(view, _, context) {
      context.expect(dataType);
      return changes.map((change) => change(view, context));
    },
  };
  return { command, input: undefined };
}

export function runOf(call: CommandCall, origin: string, removalRows: number): CommandRun {
  const limits = { removalRows, valueBytesMax: 1024 * 1024, defaultTtlMs: undefined };
  return new CommandRun(call, { ...limits, origin, catalogue: { notifies: () => true } });
}

export function viewOfRow(record: CausalRecord, wallMs: number): KeyView {
  return new KeyView(Collection.of(record, SINGLE_ROW), wallMs);
}

/** Runs a command on a view of the record, and returns the delta of its commit. */
export function applyMutation(
  record: CausalRecord,
  call: CommandCall,
  author: MutationAuthor,
): { readonly delta: CausalRecord } | Pick<CommandFailure, "code"> {
  const view = viewOfRow(record, author.wallMs);
  const failure = runOf(call, `${author.high}.${author.low}.${author.n}`, 2).proceed(view);
  if (failure !== undefined) return failure;
  const delta = applySteps(record, complete(routeChanges(view))[0]?.steps ?? [], author);
  return "code" in delta ? delta : { delta };
}
