/**
 * Checker `sequences`: in `overwrite` and `lww` buckets, commands that are sent one after the other
 * get the replies of a single server. In a run with only planned operations, overlapping commands
 * do too. A batch does not conflict unless a key that it checks may have changed.
 *
 * Applies under the conditions of the guarantee in `docs/reference/guarantees.md`. It ends for a
 * key once two of its writes are concurrent, which includes an eviction and a write with an unknown
 * outcome, or once a replica loses its data. Checker `collections` still applies then. A key that
 * is used while the clocks disagree on its expiry is skipped from then on.
 */
import type { Checker, RunView } from "#src/sim/cluster/checker.ts";
import {
  type CommandEntry,
  covers,
  keysOf,
  setsTtl,
  usesKey,
  writesOf,
  writtenKeysOf,
} from "#src/sim/cluster/commands.ts";
import { CommandChecker } from "./command-checker.ts";
import { describeEntry, SerialOrder } from "./serial-order.ts";

export function sequences(run: RunView, isPlanned = false): Checker {
  return new SequenceChecker(run, isPlanned);
}

class SequenceChecker extends CommandChecker {
  readonly id = "sequences";
  readonly rule = "commands that are sent one after the other get the replies of a single server";
  readonly #isPlanned: boolean;

  constructor(run: RunView, isPlanned: boolean) {
    super(run);
    this.#isPlanned = isPlanned;
  }

  protected override checkFinalState(): void {
    for (const group of this.groups()) {
      const { bucket } = group[0]!.call;
      if (bucket !== "strict") continue;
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
      if (entry.reply === undefined && !this.#isPlanned) return false;
      const used = keys.filter((key) => usesKey(entry, key));
      return used.length === 0 || used.some((key) => !isExempt(entry, key));
    });
    const order = new SerialOrder(covered, { isExempt, mayVanish: () => false });
    const problem = order.findProblem();
    if (problem !== undefined) this.violations.push(problem);
    for (const entry of covered) {
      this.counts(!order.unpredicted.has(entry));
      if (entry.reply?.error !== "CONFLICT") continue;
      const mayHaveChanged = entry.checked.some((read) => {
        const own = keys.filter((key) => covers(keysOf(read.command)[0]!, key));
        return own.some((key) => isExempt(entry, key) || mayChange(key, read, entry, group));
      });
      if (!mayHaveChanged) this.violations.push(`nothing conflicts with ${describeEntry(entry)}`);
    }
  }

  /** Returns the commands for whose use of the key the guarantee does not hold. */
  #exemptFor(key: string, group: readonly CommandEntry[]): ReadonlySet<CommandEntry> {
    const writes = group
      .filter((entry) => writesOf(entry).some(([write]) => write.key === key))
      .toSorted((one, other) => one.call.invokedAt - other.call.invokedAt);
    const isConcurrent = (entry: CommandEntry): boolean => {
      if (this.#isPlanned) return false;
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

/** Whether a write or an expiry can have changed the key between a read and a batch. */
function mayChange(
  key: string,
  read: CommandEntry,
  batch: CommandEntry,
  group: readonly CommandEntry[],
): boolean {
  return group.some((entry) => {
    return writesOf(entry).some(([write]) => {
      if (write.key !== key || precedes(batch, entry)) return false;
      return !precedes(entry, read) || setsTtl(write);
    });
  });
}
