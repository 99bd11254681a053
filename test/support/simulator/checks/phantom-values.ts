/**
 * Checker `phantom-values`: there are no phantom values.
 *
 * Every value that a read returns or the final state contains must come from a put to that key that
 * did not fail and that started before the read ended. `fail` means that the put provably had no
 * effect, so its value is a phantom too. A read must not return the same value twice.
 *
 * Applies always, even after data loss. It uses only the history and the final rows.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { recordOf, valueOf } from "./storage/stored-records.ts";

export function phantomValues(run: RunView): Checker {
  return new PhantomValuesChecker(run);
}

class PhantomValuesChecker extends BaseChecker {
  readonly id = "phantom-values";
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
          this.violations.push(`${where} returned ${value}, which no client put to this key`);
        } else if (put.status === "fail") {
          this.violations.push(`${where} returned ${value}, whose put failed with ${put.code}`);
        } else if (put.invokedAt > read.completedAt!) {
          this.violations.push(`${where} returned ${value} before its put started`);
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
            put?.status === "fail" ? `whose put failed with ${put.code}` : "which no client put";
          this.violations.push(`${key}: ${node} holds ${value}, ${reason}`);
        }
      }
    }
  }
}
