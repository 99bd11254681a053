/**
 * The checkers of the counter and the log of each group (`runner/command-generator.ts`). Every
 * increment adds another bit, so a sum shows which ones it includes.
 *
 * - `counters`: the final sum has every acknowledged increment, and none that has failed. One that
 *   was applied twice looks like the next bit.
 * - `script-atomicity`: the final state has both the increment and the log entry of a script, or
 *   neither. A script with an unknown outcome is skipped if a node that had it has lost data.
 * - `script-isolation`: of two acknowledged increments, one has seen the other, and a script sees
 *   all of another one or nothing. This applies to commands that had the same coordinator, and
 *   skips a pair if a replica has lost rows in between.
 */
import type { CheckerFactory } from "../cluster/checker.ts";
import { keyIn } from "../cluster/clients.ts";
import { type CommandEntry, COUNTER, LOG, stepsOf, writesOf } from "../cluster/commands.ts";
import { CommandChecker } from "./command-checker.ts";

export const counters: CheckerFactory = (run) => new CounterChecker(run);
export const scriptAtomicity: CheckerFactory = (run) => new AtomicityChecker(run);
export const scriptIsolation: CheckerFactory = (run) => new IsolationChecker(run);

/** What a command has seen of a counter and its log. */
interface View {
  readonly sum: bigint | undefined;
  readonly log: readonly string[] | undefined;
}

interface Increment extends View {
  readonly entry: CommandEntry;
  readonly bit: bigint;
}

interface Tally {
  /** The names of the counter and the log. */
  readonly keys: readonly [string, string];
  readonly increments: readonly Increment[];
  /** Undefined if a key was evicted, or the run has failed before its final reads. */
  readonly final: View | undefined;
}

abstract class TallyChecker extends CommandChecker {
  protected abstract check(tally: Tally): void;

  protected override checkFinalState(): void {
    for (const group of this.groups()) {
      const counter = group.flatMap(stepsOf).find(([{ key }]) => key.endsWith(COUNTER))?.[0].key;
      if (counter === undefined) continue;
      const keys = [counter, counter.replace(COUNTER, LOG)] as const;
      const kept = group.filter((entry) => !keys.some((key) => this.mayBeEvicted(entry, key)));
      const increments = kept.flatMap((entry) => {
        const [write] = writesOf(entry).find(([{ key }]) => key === counter) ?? [];
        const step = write?.kind === "mutate" ? write.steps[0] : undefined;
        return step?.kind === "add" ? { entry, bit: BigInt(step.amount), ...viewOf([entry]) } : [];
      });
      const final = viewOf(kept.filter(({ command }) => command.kind === "query"));
      const isEvicted = keys.some((key) => this.evictedAt.has(keyIn(group[0]!.call.mode, key)));
      const isRead = final.sum !== undefined && final.log !== undefined && !isEvicted;
      this.check({ keys, increments, final: isRead ? final : undefined });
    }
  }
}

class CounterChecker extends TallyChecker {
  readonly id = "counters";
  readonly rule = "every acknowledged increment is counted exactly once";

  protected check({ keys: [key], increments, final }: Tally): void {
    if (final === undefined) return;
    let rest = final.sum!;
    for (const { entry, bit } of increments) {
      this.checked++;
      rest &= ~bit;
      if (entry.status !== "ok" || has(final, bit)) continue;
      this.violations.push(`${key}: ${final.sum} lacks the acknowledged increment by ${bit}`);
    }
    if (rest !== 0n) this.violations.push(`${key}: no increment explains ${rest} of ${final.sum}`);
  }
}

class AtomicityChecker extends TallyChecker {
  readonly id = "script-atomicity";
  readonly rule = "a script ends whole or absent";

  protected check({ keys, increments, final }: Tally): void {
    if (final === undefined) return;
    for (const { entry, bit } of increments) {
      const { command, status, call } = entry;
      if (command.kind !== "script") continue;
      const isSafe = status === "ok" || call.mode === "linearizable";
      const mayBeLost = keys.some((key) => {
        return this.losses
          .lossTimesAnywhere(keyIn(call.mode, key))
          .some((at) => at >= call.invokedAt);
      });
      if (!this.counts(isSafe || !mayBeLost) || isWhole(final, bit)) continue;
      this.violations.push(`${keys[0]}: the final state has only a part of script ${bit}`);
    }
  }
}

class IsolationChecker extends TallyChecker {
  readonly id = "script-isolation";
  readonly rule = "the scripts of one coordinator are isolated";

  protected check({ keys, increments }: Tally): void {
    const acknowledged = increments.filter(({ entry }) => entry.status === "ok");
    for (const [at, one] of acknowledged.entries()) {
      for (const other of acknowledged.slice(at + 1)) this.#checkPair(keys, one, other);
    }
  }

  #checkPair(keys: Tally["keys"], one: Increment, other: Increment): void {
    const [first, last] = [one.entry.call, other.entry.call];
    const { coordinator } = first.receipt!;
    if (coordinator !== last.receipt!.coordinator) return;
    const from = Math.min(first.invokedAt, last.invokedAt);
    const times = keys.flatMap((key) =>
      this.losses.lossTimesOf(coordinator, keyIn(first.mode, key)),
    );
    const isIntact = !times.some((at) => at >= from && at <= last.completedAt!);
    if (!this.counts(first.mode === "linearizable" || isIntact)) return;
    const pair = `${keys[0]}: ${coordinator} coordinated ${one.bit} and ${other.bit}`;
    if (!has(one, other.bit) && !has(other, one.bit)) {
      this.violations.push(`${pair}, but neither has seen the other`);
    } else if (one.log && other.log && !(isWhole(one, other.bit) && isWhole(other, one.bit))) {
      this.violations.push(`${pair}, but one has seen only a part of the other`);
    }
  }
}

function viewOf(entries: readonly CommandEntry[]): View {
  const steps = entries.flatMap(stepsOf);
  const [counter, log] = [COUNTER, LOG].map((name) => {
    return steps.findLast(([{ key }]) => key.endsWith(name))?.[1]?.parts;
  });
  return { sum: counter && BigInt(counter[0]?.[1] ?? 0), log: log?.map(([name]) => name) };
}

function has({ sum = 0n }: View, bit: bigint): boolean {
  return (sum & bit) !== 0n;
}

function isWhole(view: View, bit: bigint): boolean {
  return has(view, bit) === view.log!.includes(`${bit}`);
}
