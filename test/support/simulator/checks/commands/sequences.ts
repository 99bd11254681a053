/**
 * Checker `sequences`: under the rule `newest` with strict quorums, commands that are sent one
 * after the other get the replies of a single server, whichever replicas coordinate them. This
 * follows from the overlap of their quorums.
 *
 * It promises nothing for commands that overlap, even in planned operations, because guarantees.md
 * says that Dynamo's commands are not isolated "through a failure or a restart". The check ends for
 * a key once two of its writes are concurrent, which includes an eviction and a write with an
 * unknown outcome, or once a replica loses its data. Checker `collections` still applies then. A
 * key that is used while the clocks disagree on its expiry is skipped from then on.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import { type CommandEntry, usesKey, writesOf, writtenKeysOf } from "#src/sim/cluster/commands.ts";
import { CommandChecker } from "./command-checker.ts";
import { SerialOrder } from "./serial-order.ts";

export function sequences(run: RunView): Checker {
  return new SequenceChecker(run);
}

class SequenceChecker extends CommandChecker {
  readonly id = "sequences";
  readonly rule = "commands that are sent one after the other get the replies of a single server";

  protected override checkFinalState(): void {
    for (const group of this.groups()) {
      if (group[0]!.call.bucket === "siblings") continue;
      if (group.every((entry) => this.usesMajorities(entry))) this.#check(group);
    }
  }

  #check(group: readonly CommandEntry[]): void {
    const keys = [...new Set(group.flatMap(({ command }) => writtenKeysOf(command)))];
    const exempt = new Map(keys.map((key) => [key, this.#exemptFor(key, group)]));
    const isExempt = (entry: CommandEntry, key: string): boolean => {
      return exempt.get(key)?.has(entry) === true;
    };
    const covered = group.filter((entry) => {
      if (entry.reply === undefined) return false;
      const used = keys.filter((key) => usesKey(entry, key));
      return used.length === 0 || used.some((key) => !isExempt(entry, key));
    });
    const order = new SerialOrder(covered, { isExempt, mayVanish: () => false });
    const problem = order.findProblem();
    if (problem !== undefined) this.violations.push(problem);
    for (const entry of covered) this.counts(!order.unpredicted.has(entry));
  }

  /** Returns the commands for whose use of the key the guarantee does not hold. */
  #exemptFor(key: string, group: readonly CommandEntry[]): ReadonlySet<CommandEntry> {
    const writes = group
      .filter((entry) => writesOf(entry).some(([write]) => write.key === key))
      .toSorted((one, other) => one.call.invokedAt - other.call.invokedAt);
    const isConcurrent = (entry: CommandEntry): boolean => {
      return writes.some((write) => write !== entry && overlap(write, entry));
    };
    const first = writes.find(isConcurrent);
    const exempt = group.filter((entry) => {
      if (isConcurrent(entry) || entry.endedAt >= (first?.sentAt ?? Infinity)) return true;
      return this.mayBeEvicted(entry, key) || this.hasLoss(key, writes[0] ?? entry, entry);
    });
    return new Set(exempt);
  }
}

function precedes(one: CommandEntry, other: CommandEntry): boolean {
  return one.status === "ok" && one.endedAt < other.sentAt;
}

function overlap(one: CommandEntry, other: CommandEntry): boolean {
  return !precedes(one, other) && !precedes(other, one);
}
