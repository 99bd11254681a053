/**
 * Checker `serializability`: the commands on a linearizable bucket are strictly serializable. There
 * is one order of all commands that respects real time, and in which a single server gives the same
 * replies. Their fencing tokens never decrease in that order, and differ for two puts of a key,
 * unless those share a run. A put that its own transaction deletes again may commit nothing. No
 * other request can see the earlier put in either case, and guarantees.md says: "Each request,
 * including a transaction or script, appears to take effect at one instant".
 *
 * A batch may cover several slots, groups and buckets. It is one command of that order, so this
 * finds half of a transaction, write skew, a stale read of one part, and a part that acts twice.
 *
 * A key may vanish once some clock has reached its expiry, or once it is evicted. It must not
 * return afterwards. Applies always.
 */
import type { CheckerFactory } from "#src/sim/cluster/checker.ts";
import { type CommandEntry, tagOf, writesOf } from "#src/sim/cluster/commands.ts";
import { CommandChecker } from "./command-checker.ts";
import { describeEntry, periodOf, SerialOrder } from "./serial-order.ts";

export const serializability: CheckerFactory = (run) => new SerializabilityChecker(run);

class SerializabilityChecker extends CommandChecker {
  readonly id = "serializability";
  readonly rule = "the commands on a linearizable bucket are strictly serializable";

  protected override checkFinalState(): void {
    for (const group of this.groups()) {
      if (group[0]!.call.bucket !== "linearizable") continue;
      const order = new SerialOrder(group, {
        isExempt: () => false,
        mayVanish: (entry, key, { fromMs }) => {
          return fromMs <= periodOf(entry).toMs || this.mayBeEvicted(entry, key);
        },
      });
      const problem = repeatedToken(group) ?? order.findProblem();
      if (problem !== undefined) this.violations.push(problem);
      for (const entry of group) this.counts(!order.unpredicted.has(entry));
    }
  }
}

function repeatedToken(group: readonly CommandEntry[]): string | undefined {
  const writers = new Map<string, CommandEntry>();
  for (const entry of group) {
    const writes = entry.token === undefined ? [] : writesOf(entry).map(([write]) => write);
    for (const { kind, key } of writes) {
      const last = writes.findLast((each) => each.key === key)!;
      if (kind !== "put" || last.kind === "delete") continue;
      const name = `${key} ${entry.tokens.get(tagOf(key))}`;
      const other = writers.get(name) ?? entry;
      if (other.call !== entry.call) {
        return `${describeEntry(other)} and ${describeEntry(entry)} have the same fencing token`;
      }
      writers.set(name, entry);
    }
  }
  return undefined;
}
