/**
 * Checker `replaced-values`: under the rule `newest` with strict quorums, a replaced value never
 * returns, also after its successor has expired or was deleted.
 *
 *     write of v ──▶ acknowledged
 *                       put or delete without a context ──▶ acknowledged
 *                                                              no read shows v
 *
 * It uses only what the clients have seen, and no dot, context or timestamp. The coordinator of the
 * second write may have missed v, and its clock may be behind. A value is that of a put on a plain
 * key, or in a group of `overwrite-generator.ts` also an increment or a member of a set.
 *
 * Applies if the three operations use majorities without fallbacks, and no replica of the key has
 * lost durable rows from the start of the first to the end of the last.
 */
import type { Key } from "#src/core/model/keys/key.ts";
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { type CommandEntry, stepsOf, writesOf } from "#src/sim/cluster/commands.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { OVERWRITES_MARK, valuesShownBy, valuesWrittenBy } from "../runner/overwrite-generator.ts";
import { CommandChecker } from "./commands/command-checker.ts";

export const replacedValues: CheckerFactory = (run) => new ReplacedValuesChecker(run);

/** What an acknowledged call has done with one key. */
interface Use {
  readonly call: HistoryEntry;
  readonly key: Key;
  readonly written: readonly string[];
  readonly shown: readonly string[];
  readonly replacesAll: boolean;
}

class ReplacedValuesChecker extends CommandChecker {
  readonly id = "replaced-values";
  readonly rule = "under newest with strict quorums, a replaced value never returns";

  protected override checkFinalState({ history, commandHistory }: RunView): void {
    const uses = [...history.map(useOfPlainKey), ...commandHistory.flatMap(usesOfCommand)];
    const byKey = new Map<Key, Use[]>();
    for (const use of uses) {
      const { call, key } = use;
      if (call.status !== "ok" || call.bucket === "siblings" || !this.usesMajorities(use)) continue;
      if (!byKey.get(key)?.push(use)) byKey.set(key, [use]);
    }
    for (const [key, own] of byKey) this.#checkKey(key, own);
  }

  #checkKey(key: Key, uses: readonly Use[]): void {
    const lossTimes = this.losses.durableLossTimes(key);
    const replacers = uses
      .filter(({ replacesAll }) => replacesAll)
      .map(({ call }) => call)
      .toSorted((one, other) => one.completedAt! - other.completedAt!);
    const replaced = new Map<string, { write: HistoryEntry; replacer: HistoryEntry }>();
    for (const { call: write, written } of uses.filter((use) => use.written.length > 0)) {
      const replacer = replacers.find((each) => precedes(write, each));
      if (replacer === undefined) continue;
      const isLost = (at: number): boolean => at >= write.invokedAt && at <= replacer.completedAt!;
      if (lossTimes.some(isLost)) continue;
      for (const value of written) replaced.set(value, { write, replacer });
    }
    for (const { call: read, shown } of uses) {
      if (replacers[0] === undefined || !precedes(replacers[0], read)) continue;
      this.checked++;
      for (const value of shown) {
        const { write, replacer } = replaced.get(value) ?? {};
        if (replacer === undefined || !precedes(replacer, read)) continue;
        if (lossTimes.some((at) => at >= write!.invokedAt && at <= read.completedAt!)) continue;
        this.violations.push(
          `${key}: the read at ${read.invokedAt} ms shows ${value} of ${write!.invokedAt} ms, ` +
            `which the ${replacer.operation} at ${replacer.invokedAt} ms has replaced`,
        );
      }
    }
  }
}

function precedes(one: HistoryEntry, other: HistoryEntry): boolean {
  return one.completedAt! < other.invokedAt;
}

function useOfPlainKey(call: HistoryEntry): Use {
  const { key, operation, value, returned = [], inputContext } = call;
  const replacesAll = (operation === "put" || operation === "delete") && inputContext === undefined;
  return { call, key, written: value === undefined ? [] : [value], shown: returned, replacesAll };
}

function usesOfCommand(entry: CommandEntry): readonly Use[] {
  const { call } = entry;
  const writes = new Set(writesOf(entry).map(([write]) => write));
  return stepsOf(entry).flatMap(([step, reply]) => {
    if (!step.key.includes(OVERWRITES_MARK)) return [];
    const isWritten = writes.has(step);
    return {
      call,
      key: keyIn(call.bucket, step.key),
      written: isWritten ? valuesWrittenBy(step) : [],
      shown: reply === undefined ? [] : valuesShownBy(reply),
      replacesAll: isWritten && step.kind !== "mutate",
    };
  });
}
