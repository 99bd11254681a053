/**
 * The checkers of the counter and the log of each group (`runner/command-generator.ts`). Every
 * increment adds another bit, so a sum shows which ones it includes.
 *
 * - `counters`: the final sum has every acknowledged increment, and none that has failed. One that
 *   was applied twice looks like the next bit.
 * - `script-atomicity`: the final state has both the increment and the log entry of a script, or
 *   neither. A script with an unknown outcome is skipped after a loss of data, unless it was never
 *   sent, or a replica has acknowledged it and kept its rows.
 * - `script-isolation`: of two acknowledged increments, one has seen the other, and a script sees
 *   all of another one or nothing. In a Dynamo bucket, this needs one coordinator, and
 *   skips a pair if a replica has lost rows in between. Without strict majorities, it also skips a
 *   coordinator whose full disk has rejected its own writes.
 */
import { partPath } from "#src/core/model/crdt/data-type.ts";
import { headerKeyOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { type Message, unbatched } from "#src/core/node/messages.ts";
import { rowsOf } from "#src/core/protocol/messages.ts";
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { type CommandEntry, COUNTER, LOG, stepsOf, writesOf } from "#src/sim/cluster/commands.ts";
import { CommandChecker } from "./command-checker.ts";
import { deltaOf } from "../storage/stored-records.ts";

export const counters: CheckerFactory = (run) => new CounterChecker(run);
export const scriptAtomicity: CheckerFactory = (run) => new AtomicityChecker(run);
export const scriptIsolation: CheckerFactory = (run) => new IsolationChecker(run);

/** What a command has seen of a counter and its log, including its own changes. */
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
      const isEvicted = keys.some((key) => this.evictedAt.has(keyIn(group[0]!.call.bucket, key)));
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
  /** The write that first had each entry of a log, as its coordinator and its ID. */
  readonly #writes: Map<string, string> = new Map();
  /** The nodes that have acknowledged each of those writes. */
  readonly #holders: Map<string, NodeId[]> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onSend: (from, to, message) => {
        for (const each of unbatched(message)) this.#onSend(from, to, each);
      },
    });
  }

  #onSend(from: NodeId, to: NodeId, message: Message): void {
    if (message.kind === "write-ack" || message.kind === "conflict-ack") {
      this.#holders.get(`${to} ${message.id}`)?.push(from);
    }
    if ((message.kind !== "write" && message.kind !== "hint") || message.more.length === 0) return;
    for (const { key, delta } of rowsOf(message)) {
      for (const { path } of headerKeyOf(key).endsWith(LOG) ? deltaOf(delta).dots : []) {
        if (this.#writes.has(headerKeyOf(key) + path)) continue;
        this.#writes.set(headerKeyOf(key) + path, `${from} ${message.id}`);
        this.#holders.set(`${from} ${message.id}`, []);
      }
    }
  }

  #mayBeLost(names: Tally["keys"], { entry: { call }, bit }: Increment): boolean {
    const keys = names.map((name) => keyIn(call.bucket, name));
    const write = this.#writes.get(keys[1]! + partPath("set", `${bit}`));
    const isLater = (at: number): boolean => at >= call.invokedAt;
    const keepsRows = (node: NodeId): boolean => {
      const times = keys.flatMap((key) => this.losses.durableLossTimes(key, node));
      return this.run.replicas(keys[0]!).includes(node) && !times.some(isLater);
    };
    if (write === undefined || this.#holders.get(write)!.some(keepsRows)) return false;
    return keys.some((key) => this.losses.lossTimesAnywhere(key).some(isLater));
  }

  protected check({ keys, increments, final }: Tally): void {
    if (final === undefined) return;
    for (const increment of increments) {
      const { entry, bit } = increment;
      const { command, status, call } = entry;
      if (command.kind !== "script") continue;
      const isSafe = status === "ok" || call.bucket === "linearizable";
      if (!this.counts(isSafe || !this.#mayBeLost(keys, increment)) || isWhole(final, bit)) {
        continue;
      }
      this.violations.push(`${keys[0]}: the final state has only a part of script ${bit}`);
    }
  }
}

class IsolationChecker extends TallyChecker {
  readonly id = "script-isolation";
  readonly rule = "the scripts of one coordinator are isolated";
  /** The nodes whose full disk has rejected an increment. */
  readonly #fullNodes: Set<NodeId> = new Set();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onRejected: (node, { key }) => {
        if (key.endsWith(COUNTER)) this.#fullNodes.add(node);
      },
    });
  }

  protected check({ keys, increments }: Tally): void {
    const acknowledged = increments.filter(({ entry }) => entry.status === "ok");
    for (const [at, one] of acknowledged.entries()) {
      for (const other of acknowledged.slice(at + 1)) this.#checkPair(keys, one, other);
    }
  }

  #checkPair(keys: Tally["keys"], one: Increment, other: Increment): void {
    const [first, last] = [one.entry.call, other.entry.call];
    const { coordinator } = first.receipt!;
    if (coordinator !== last.receipt!.coordinator && first.bucket !== "linearizable") return;
    const from = Math.min(first.invokedAt, last.invokedAt);
    const times = keys.flatMap((key) =>
      this.losses.lossTimesOf(coordinator, keyIn(first.bucket, key)),
    );
    const isIntact = !times.some((at) => at >= from && at <= last.completedAt!);
    const isStrict = [one, other].every(({ entry }) => this.usesMajorities(entry));
    const hasOwnWrites = isIntact && (isStrict || !this.#fullNodes.has(coordinator));
    const isUnseen = !has(one, other.bit) && !has(other, one.bit);
    if (!this.counts(first.bucket === "linearizable" || hasOwnWrites)) return;
    const pair = `${keys[0]}: ${coordinator} coordinated ${one.bit} and ${other.bit}`;
    if (isUnseen) {
      this.violations.push(`${pair}, but neither has seen the other`);
    } else if (one.log && other.log && !(isWhole(one, other.bit) && isWhole(other, one.bit))) {
      this.violations.push(`${pair}, but one has seen only a part of the other`);
    }
  }
}

function viewOf(entries: readonly CommandEntry[]): View {
  const steps = entries.flatMap(stepsOf);
  const [counter, log] = [COUNTER, LOG].map((name) => {
    return steps.findLast(([{ key }]) => key.endsWith(name))?.[1];
  });
  const sum = counter?.parts ? (counter.parts[0]?.[1] ?? 0) : counter?.sum;
  return {
    sum: sum === undefined ? undefined : BigInt(sum),
    log: log?.parts?.map(([name]) => name),
  };
}

function has({ sum = 0n }: View, bit: bigint): boolean {
  return (sum & bit) !== 0n;
}

function isWhole(view: View, bit: bigint): boolean {
  return has(view, bit) === view.log!.includes(`${bit}`);
}
