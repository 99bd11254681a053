/**
 * Checker `serializability`: the commands on a linearizable bucket are strictly serializable. There
 * is one order of all commands that respects real time, and in which a single server gives the same
 * replies. Their fencing tokens never decrease in that order, and differ for two puts of a key.
 *
 * No command spans two groups of keys (`runner/linearizable-run.ts`), so each group is searched
 * alone. The model is a map of cells, where a cell is a text or one field of a hash. A value with a
 * TTL may vanish at any time, because clocks are arbitrary. It must not return afterwards.
 *
 * A command with an unknown outcome may take effect at any time after it was sent. Every value is
 * unique, so the command has taken effect if a reply shows one of its values. Otherwise it matters
 * only if it has no marker and can make a value vanish. The messages of the commit log suggest its
 * place in the order. A wrong suggestion cannot hide a violation, because the replies alone decide
 * whether an order is valid. A search that reaches its step limit is a violation.
 *
 * Applies always.
 */
import type { Checker, RunView } from "../cluster/checker.ts";
import {
  type Command,
  type CommandEntry,
  isMarker,
  keysOf,
  type Reply,
} from "../cluster/commands.ts";
import { BaseChecker } from "./base-checker.ts";
import { decodeBinaryString } from "../../core/base/bytes.ts";
import { groupsOf, type LogEntry } from "../../core/consensus/commit-log/messages.ts";

const STEPS_MAX = 200_000;

/** A scope is a prefix of the names of cells. */
type Access =
  | { readonly kind: "read"; readonly scope: string; readonly cells: ReadonlyMap<string, string> }
  | { readonly kind: "remove"; readonly scope: string }
  | { readonly kind: "put"; readonly cell: string; readonly value: string; readonly ttl: boolean };

interface Transaction {
  readonly accesses: readonly Access[];
  /** Both are counts of the commands that had ended by then. */
  readonly sentAt: number;
  readonly endedAt: number;
  readonly isInDoubt: boolean;
  /** Undefined if the command may be anywhere in the order. */
  readonly token: number | undefined;
  readonly description: string;
}

type Cells = ReadonlyMap<string, { readonly value: string; readonly ttl: boolean }>;

export function serializability(run: RunView): Checker {
  return new SerializabilityChecker(run);
}

class SerializabilityChecker extends BaseChecker {
  readonly id = "serializability";
  readonly rule = "the commands on a linearizable bucket are strictly serializable";
  /** The last position in a commit log for which each value was proposed. */
  readonly #sequences: Map<string, number> = new Map();

  constructor(run: RunView) {
    super(run);
    this.observe({
      onSend: (_from, _to, envelope) => {
        for (const message of envelope.kind === "commit-log" ? envelope.messages : []) {
          if (message.kind === "log-accept") {
            for (const [at, rows] of groupsOf(message.entry, message.entry.rows).entries()) {
              this.#onProposed(message.entry.token + at, rows);
            }
          }
        }
      },
    });
  }

  #onProposed(sequence: number, rows: LogEntry["rows"]): void {
    for (const { delta } of rows) {
      for (const [value] of decodeBinaryString(delta, 0, delta.length).matchAll(/<[\d.]+>/g)) {
        this.#sequences.set(value, Math.max(sequence, this.#sequences.get(value) ?? 0));
      }
    }
  }

  protected override checkFinalState({ commandHistory }: RunView): void {
    const groups = new Map<string, Transaction[]>();
    for (const [at, entry] of commandHistory.entries()) {
      // A failed check has had no effect either.
      if (entry.status === "fail" || entry.reply?.error === "CONFLICT") continue;
      const [key] = keysOf(entry.command);
      const name = key!.startsWith("[") ? "tuples" : key!.slice(0, key!.indexOf("}") + 1);
      groups.set(name, [...(groups.get(name) ?? []), transactionOf(entry, at)]);
    }
    for (const [name, all] of groups) {
      const transactions = relevant(all, this.#sequences);
      this.checked += transactions.length;
      const problem = repeatedToken(transactions) ?? new Search(transactions).problem();
      if (problem !== undefined) this.violations.push(`in the group ${name}, ${problem}`);
    }
  }
}

function transactionOf(entry: CommandEntry, endedAt: number): Transaction {
  const { command, reply, sentAt, token, node, checked = [] } = entry;
  // A batch takes effect only if the reads that it checks would still have the same replies.
  const accesses = [...checked, entry].flatMap((each) => accessesOf(each.command, each.reply));
  const description = `${JSON.stringify(command)} through ${node}: ${JSON.stringify(reply)}`;
  return {
    accesses,
    sentAt,
    endedAt,
    isInDoubt: reply === undefined,
    token,
    description,
  };
}

function accessesOf(command: Command, reply: Reply | undefined): readonly Access[] {
  if ("commands" in command) {
    return command.commands.flatMap((each, at) => accessesOf(each, reply?.replies?.[at]));
  }
  const whole = `${command.key}/`;
  const read = (scope: string, cells: readonly (readonly [string, string])[]): Access[] => {
    return reply === undefined ? [] : [{ kind: "read", scope, cells: new Map(cells) }];
  };
  const fields = (reply?.parts ?? []).map(([name, value]) => [whole + name, value] as const);
  switch (command.kind) {
    case "get":
      // A second value would be a sibling, and gets a cell that no command writes.
      return read(whole, reply?.values?.map((value, at) => [whole + (at || ""), value]) ?? []);
    case "query":
      return read(whole, fields);
    case "range":
      return read("[", reply?.parts?.map(([key, value]) => [`${key}/`, value]) ?? []);
    case "put":
      return [{ kind: "put", cell: whole, value: command.value, ttl: command.ttlMs !== undefined }];
    case "delete":
      return [{ kind: "remove", scope: whole }];
    case "mutate": {
      const step = command.steps[0] as { readonly name: string; readonly value?: string };
      const [cell, { value }] = [whole + step.name, step];
      const write: Access =
        value === undefined
          ? { kind: "remove", scope: cell }
          : { kind: "put", cell, value, ttl: false };
      return [...read(cell, fields), write];
    }
  }
}

/** Drops the commands in doubt that cannot matter, and ends the others when they are first seen. */
function relevant(
  transactions: readonly Transaction[],
  sequences: ReadonlyMap<string, number>,
): readonly Transaction[] {
  const seenAt = new Map<string, number>();
  for (const { accesses, endedAt, isInDoubt } of transactions.toReversed()) {
    for (const access of isInDoubt ? [] : accesses) {
      if (access.kind === "read") {
        for (const value of access.cells.values()) seenAt.set(value, endedAt);
      }
    }
  }
  return transactions.flatMap((transaction) => {
    if (!transaction.isInDoubt) return [transaction];
    const puts = transaction.accesses.filter((access) => access.kind === "put");
    const endedAt = Math.min(...puts.map(({ value }) => seenAt.get(value) ?? Infinity));
    const mayRemove = transaction.accesses.some((each) => each.kind !== "put" || each.ttl);
    const matters = endedAt < Infinity || (mayRemove && !puts.some(({ cell }) => isMarker(cell)));
    const token = sequences.get(puts.at(-1)?.value ?? "");
    return matters ? [{ ...transaction, endedAt, token }] : [];
  });
}

function repeatedToken(transactions: readonly Transaction[]): string | undefined {
  const writers = new Map<string, Transaction>();
  for (const transaction of transactions) {
    for (const access of transaction.isInDoubt ? [] : transaction.accesses) {
      if (access.kind !== "put") continue;
      const name = `${access.cell} ${transaction.token}`;
      const other = writers.get(name) ?? transaction;
      if (other !== transaction) {
        return `${other.description} and ${transaction.description} have the same fencing token`;
      }
      writers.set(name, transaction);
    }
  }
  return undefined;
}

/** A depth-first search for a serial order, which remembers the states that have failed. */
class Search {
  readonly #transactions: readonly Transaction[];
  readonly #failed: Set<string> = new Set();
  #steps = 0;
  /** The command that ended the longest valid order. */
  #furthest = { left: Infinity, description: "" };

  constructor(transactions: readonly Transaction[]) {
    // Among those with one token, the commands in doubt are tried last.
    const rankOf = ({ token = Number.MAX_SAFE_INTEGER, isInDoubt }: Transaction): number => {
      return token + Number(isInDoubt) / 2;
    };
    this.#transactions = transactions.toSorted((one, other) => rankOf(one) - rankOf(other));
  }

  problem(): string | undefined {
    if (this.#extend([...this.#transactions.keys()], new Map())) return undefined;
    const { description } = this.#furthest;
    return this.#steps > STEPS_MAX
      ? `the search for a serial order stopped after ${STEPS_MAX} steps, at ${description}`
      : `no serial order explains ${description}`;
  }

  #extend(left: readonly number[], cells: Cells): boolean {
    const all = this.#transactions;
    const required = left.map((at) => all[at]!).filter(({ endedAt }) => endedAt < Infinity);
    const [first] = required;
    if (first?.token === undefined) return true;
    const state = JSON.stringify([left, [...cells].filter(([cell]) => !isMarker(cell))]);
    if (this.#failed.has(state) || ++this.#steps > STEPS_MAX) return false;
    if (required.length < this.#furthest.left) {
      const description = `${first.description} with the fencing token ${first.token}`;
      this.#furthest = { left: required.length, description };
    }
    const firstEnd = Math.min(...required.map(({ endedAt }) => endedAt));
    for (const at of left) {
      const { sentAt, token, accesses, endedAt } = all[at]!;
      if (sentAt > firstEnd || (token ?? 0) > first.token) continue;
      const after = apply(cells, accesses);
      if (after === undefined) continue;
      if (endedAt === Infinity && !endsLastingValue(cells, after)) continue;
      // An optional command whose place has passed has not taken effect.
      const rest = left.filter(
        (other) => other !== at && (all[other]!.token ?? Infinity) >= (token ?? 0),
      );
      if (!this.#losesValue(cells, after, rest) && this.#extend(rest, after)) return true;
      // A read that fits now could only have more constraints later.
      if (after === cells && accesses.every(({ kind }) => kind === "read")) break;
    }
    this.#failed.add(state);
    return false;
  }

  /** Whether a value has gone that one of the remaining commands has read. It cannot return. */
  #losesValue(before: Cells, after: Cells, rest: readonly number[]): boolean {
    for (const [cell, { value }] of after === before ? [] : before) {
      if (after.get(cell)?.value === value) continue;
      const hasRead = (each: Access): boolean =>
        each.kind === "read" && each.cells.get(cell) === value;
      const readers = rest.map((at) => this.#transactions[at]!);
      if (readers.some((each) => each.endedAt < Infinity && each.accesses.some(hasRead))) {
        return true;
      }
    }
    return false;
  }
}

/** An optional command is of no other use: nobody has read its values, and a TTL ends by itself. */
function endsLastingValue(before: Cells, after: Cells): boolean {
  return [...before].some(([cell, { value, ttl }]) => !ttl && after.get(cell)?.value !== value);
}

/** Returns undefined if a read contradicts the cells, and `before` itself if nothing changes. */
function apply(before: Cells, accesses: readonly Access[]): Cells | undefined {
  const cells = new Map(before);
  let hasChanged = false;
  for (const access of accesses) {
    if (access.kind === "put") {
      cells.set(access.cell, { value: access.value, ttl: access.ttl });
      hasChanged = true;
      continue;
    }
    const seen = access.kind === "read" ? access.cells : undefined;
    for (const [cell, value] of seen ?? []) if (cells.get(cell)?.value !== value) return undefined;
    for (const [cell, { ttl }] of cells) {
      if (!cell.startsWith(access.scope) || seen?.has(cell) === true) continue;
      if (seen !== undefined && !ttl) return undefined;
      hasChanged = cells.delete(cell);
    }
  }
  return hasChanged ? cells : before;
}
