/**
 * S2: nothing is invented.
 *
 * Every value that a read returns, and every value in the final state, was put to that key by an
 * operation that began before the read ended and did not fail: `fail` means that it provably had no
 * effect, so a value of a failed put is as much an invention as one that nobody ever put. Nor does
 * a read return one value twice.
 *
 * Where it holds: always, whatever was lost. This rule reads the history alone, and the final rows.
 */
import type { Checker, RunView } from "../cluster/checker.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { recordOf, valueOf } from "./stored-records.ts";

export function phantomValues(run: RunView): Checker {
  return new PhantomValuesChecker(run);
}

class PhantomValuesChecker extends BaseChecker {
  readonly id = "S2";
  readonly rule =
    "every value that is read or stored was put to that key by a write that did not fail";

  protected override checkFinalState(run: RunView): void {
    const puts = new Map<string, HistoryEntry>();
    for (const entry of run.history) if (entry.value !== undefined) puts.set(entry.value, entry);
    this.#checkReads(run, puts);
    this.#checkStored(run, puts);
  }

  #checkReads(run: RunView, puts: ReadonlyMap<string, HistoryEntry>): void {
    for (const read of run.history) {
      if (read.operation !== "get" || read.status !== "ok") continue;
      const returned = read.returned ?? [];
      this.checked += returned.length;
      const where = `${read.key}: get ${read.sequence}`;
      if (new Set(returned).size < returned.length) {
        this.violations.push(`${where} returned a value twice: ${returned.join(", ")}`);
      }
      for (const value of returned) {
        const put = puts.get(value);
        if (put === undefined || put.key !== read.key) {
          this.violations.push(`${where} returned ${value}, which nobody put to this key`);
        } else if (put.status === "fail") {
          this.violations.push(`${where} returned ${value}, whose put failed with ${put.code}`);
        } else if (put.invokedAt > read.completedAt!) {
          this.violations.push(`${where} returned ${value} before anybody put it`);
        }
      }
    }
  }

  #checkStored(run: RunView, puts: ReadonlyMap<string, HistoryEntry>): void {
    for (const node of run.nodes) {
      for (const { key, row } of run.contents(node)) {
        for (const dot of recordOf(row)?.dots ?? []) {
          this.checked++;
          const value = valueOf(dot);
          const put = puts.get(value);
          if (put !== undefined && put.key === key && put.status !== "fail") continue;
          const reason =
            put?.status === "fail" ? `whose put failed with ${put.code}` : "which nobody put";
          this.violations.push(`${key}: ${node} holds ${value}, ${reason}`);
        }
      }
    }
  }
}
