/**
 * S10: every key of a `cas` bucket is a linearizable register.
 *
 * Each operation seems to happen at one moment between its call and its answer:
 * `linearizability.ts` searches for such moments, key by key. A put that names a version has found
 * exactly the value of that version; one that was refused as a conflict has found the value that
 * the refusal names. What failed in any other way has done nothing; an operation with an unknown
 * outcome may have happened at any time after its call, or never. A search that was cut off is no
 * pass.
 *
 * Where it holds: always.
 */
import type { Key } from "../../core/model/ring/key.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { checkLinearizability, type RegisterEvent, type RegisterState } from "./linearizability.ts";

const STEPS_MAX = 1_000_000;

export function registers(run: RunView): Checker {
  return new RegistersChecker(run);
}

class RegistersChecker extends BaseChecker {
  readonly id = "S10";
  readonly rule = "the operations on a key of a cas bucket happen one after the other";

  protected override checkFinalState({ registerHistory }: RunView): void {
    const values = new Map<number, string>();
    for (const { casOptions, value } of registerHistory) {
      if (casOptions !== undefined && value !== undefined) values.set(casOptions.operation, value);
    }
    for (const key of new Set(registerHistory.map((entry) => entry.key))) {
      const entries = registerHistory.filter((entry) => entry.key === key);
      this.#checkKey(key, entries, values);
    }
  }

  #checkKey(key: Key, entries: readonly HistoryEntry[], values: ReadonlyMap<number, string>): void {
    const events = entries.flatMap((entry) => eventOf(entry, values));
    this.checked += events.length;
    const verdict = checkLinearizability(events, STEPS_MAX);
    if (verdict === "linearizable") return;
    const description = `the ${events.length} operations on ${key}`;
    this.violations.push(
      verdict === "violated"
        ? `there is no order in which ${description} can have happened`
        : `the search for an order of ${description} was cut off after ${STEPS_MAX} steps`,
    );
  }
}

function eventOf(
  entry: HistoryEntry,
  values: ReadonlyMap<number, string>,
): readonly RegisterEvent[] {
  const { operation, status, code, invokedAt, returned, value, casOptions } = entry;
  const isOpen = status === "open" || status === "info";
  const completedAt = isOpen ? undefined : entry.completedAt;
  if (operation === "get") {
    return status === "ok" ? [{ kind: "read", invokedAt, completedAt, value: returned?.[0] }] : [];
  }
  if (status === "fail" && code !== "CONFLICT") return [];
  const expected = casOptions?.expected;
  if (expected === undefined) return [{ kind: "write", invokedAt, completedAt, value }];
  const isDone = code !== "CONFLICT";
  const present = entry.version;
  // An earlier try may have been refused, for what is not there any more when the last is.
  if (!isDone && present !== undefined && present.operationId !== expected.operationId) {
    return [{ kind: "read", invokedAt, completedAt, value: values.get(present.operationId) }];
  }
  const found: RegisterState = values.get(expected.operationId);
  return [{ kind: "cas", invokedAt, completedAt, value, expected: found, isDone }];
}
