/**
 * Checker S10: every key of a `cas` bucket is a linearizable register.
 *
 * `linearizability.ts` searches for a valid order, one key at a time. A successful conditional put
 * observed the value of its expected version, and a put that failed with a conflict observed the
 * version in the rejection. Any other failure had no effect. An operation with an unknown outcome
 * may take effect at any time after its invocation, or never. A search that reaches its step limit
 * is a violation.
 *
 * A value with a TTL may be deleted once, at any time, because clocks are arbitrary. It must not
 * return afterwards. Each value has one fencing token, which exceeds those of all earlier values.
 *
 * Applies always.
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
  readonly rule = "the operations on each key of a cas bucket are linearizable";

  protected override checkFinalState({ registerHistory }: RunView): void {
    const values = new Map<number, string>();
    for (const { casOptions, value } of registerHistory) {
      if (casOptions !== undefined && value !== undefined) values.set(casOptions.operation, value);
    }
    for (const key of new Set(registerHistory.map((entry) => entry.key))) {
      const entries = registerHistory.filter((entry) => entry.key === key);
      this.#checkKey(key, entries, values);
      this.#checkFencingTokens(key, entries);
    }
  }

  #checkKey(key: Key, entries: readonly HistoryEntry[], values: ReadonlyMap<number, string>): void {
    const events = entries.flatMap((entry) => [...eventOf(entry, values), ...expiryOf(entry)]);
    this.checked += events.length;
    const verdict = checkLinearizability(events, STEPS_MAX);
    if (verdict === "linearizable") return;
    const description = `the ${events.length} operations on ${key}`;
    this.violations.push(
      verdict === "violated"
        ? `${description} are not linearizable`
        : `the search for a linearization of ${description} stopped after ${STEPS_MAX} steps`,
    );
  }

  #checkFencingTokens(key: Key, entries: readonly HistoryEntry[]): void {
    const seen = entries.flatMap(({ version, invokedAt, completedAt }) =>
      version === undefined || version.operationId === 0 || completedAt === undefined
        ? []
        : [{ ...version, invokedAt, completedAt }],
    );
    for (const first of seen) {
      const wrong = seen.find(({ operationId, counter, invokedAt }) => {
        if (operationId === first.operationId) return counter !== first.counter;
        return first.completedAt < invokedAt ? counter <= first.counter : counter === first.counter;
      });
      if (wrong === undefined) continue;
      this.violations.push(
        `${key}: operation ${first.operationId} has fencing token ${first.counter}, and ` +
          `operation ${wrong.operationId} has ${wrong.counter}`,
      );
      return;
    }
  }
}

/** Models the expiry of a put's value as a conditional delete with an unknown outcome. */
function expiryOf({ ttlMs, status, invokedAt, value }: HistoryEntry): readonly RegisterEvent[] {
  if (ttlMs === 0 || status === "fail") return [];
  const deletion = { kind: "cas", expected: value, value: undefined, isDone: true } as const;
  return [{ ...deletion, invokedAt, completedAt: undefined }];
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
  // The conflict may come from an earlier attempt, and the version may have changed by the last
  // one.
  if (!isDone && present !== undefined && present.operationId !== expected.operationId) {
    return [{ kind: "read", invokedAt, completedAt, value: values.get(present.operationId) }];
  }
  const found: RegisterState = values.get(expected.operationId);
  return [{ kind: "cas", invokedAt, completedAt, value, expected: found, isDone }];
}
