/**
 * Checker `collections`: in an available bucket, no concurrent write to a part of a key is dropped.
 *
 *     every read      returns only parts that were written, each at most once
 *     a final read    has every acknowledged part that no command may have removed
 *     a strict read   has those too, and none that an acknowledged removal has followed
 *     a list          has its elements in the order of their acknowledged strict pushes
 *     at the end      all replicas have the same rows, and a marker exactly if a chunk is live
 *
 * A text is a key with one part, and a pop is a read that may lack any part. The rules for strict
 * reads skip a write if a replica has lost durable rows of the key since.
 */
import { hasMarker } from "../../core/model/crdt/data-type.ts";
import { headerKeyOf, type Key } from "../../core/model/ring/key.ts";
import { isLocalLevel } from "../../core/model/ring/level.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { decodeRow, rowDigest } from "../../core/storage/row.ts";
import type { CheckerFactory, RunView } from "../cluster/checker.ts";
import {
  type CommandEntry,
  isCommandKey,
  type KeyCommand,
  type NamedValue,
  readAll,
  type Reply,
  selectorOf,
  setsTtl,
  stepsOf,
  writesOf,
} from "../cluster/commands.ts";
import { CommandChecker } from "./command-checker.ts";

export const collections: CheckerFactory = (run) => new CollectionsChecker(run);

/** A change to a part. The name of an element of a list or a stream is its unique value. */
interface Change {
  readonly entry: CommandEntry;
  readonly kind: "put" | "remove";
  /** Undefined for any part. */
  readonly name?: string;
  /** Undefined for an increment. */
  readonly value?: string;
  readonly end?: "first" | "last";
  /** Whether the change has no condition, and was acknowledged. */
  readonly isCertain: boolean;
}

/** Returns the keys of commands whose rows are not in their final state, with the reason. */
export function findUnsettled(run: RunView): ReadonlyMap<Key, string> {
  type Copy = { digests: string[]; hasMarker: boolean; hasChunk: boolean };
  const copies = new Map<Key, Map<NodeId, Copy>>();
  for (const node of run.members) {
    for (const { key, row } of run.contents(node)) {
      const record = isCommandKey(key) ? decodeRow(row)?.record : undefined;
      if (record === undefined || record.context.length === 0) continue;
      const header = headerKeyOf(key);
      const byNode = copies.get(header) ?? new Map<NodeId, Copy>();
      const copy = byNode.get(node) ?? { digests: [], hasMarker: false, hasChunk: false };
      copies.set(header, byNode.set(node, copy));
      copy.digests.push(`${key} ${rowDigest(row).low}`);
      if (key === header) copy.hasMarker = hasMarker(record);
      else copy.hasChunk ||= !record.isTombstone;
    }
  }
  const problems = new Map<Key, string>();
  for (const [key, byNode] of copies) {
    const own = run.replicas(key).map((node) => byNode.get(node));
    if (new Set(own.map((copy) => copy?.digests.sort().join())).size > 1) {
      problems.set(key, "the rows of its replicas differ");
    } else if (own[0]?.hasMarker !== own[0]?.hasChunk) {
      problems.set(
        key,
        own[0]!.hasMarker ? "its marker has no chunk" : "its chunks have no marker",
      );
    }
  }
  return problems;
}

class CollectionsChecker extends CommandChecker {
  readonly id = "collections";
  readonly rule = "a key keeps its acknowledged parts, and loses removed ones for good";

  protected override checkFinalState(run: RunView): void {
    for (const [key, problem] of findUnsettled(run)) this.violations.push(`${key}: ${problem}`);
    for (const group of this.groups()) {
      const keys = new Set(group.flatMap(stepsOf).map(([{ key }]) => key));
      for (const key of keys) this.#checkKey(key, group);
    }
  }

  #checkKey(key: string, group: readonly CommandEntry[]): void {
    const writes = group.flatMap((entry) => {
      return writesOf(entry)
        .filter(([command]) => command.key === key)
        .map(([command, reply]) => ({ entry, command, changes: changesOf(entry, command, reply) }));
    });
    for (const entry of group) {
      const [command, reply] = stepsOf(entry).find(([step]) => step.key === key) ?? [];
      if (reply?.parts === undefined || !isRead(command!)) continue;
      const earlier = writes.filter((write) => write.entry.sentAt <= entry.endedAt);
      const changes = earlier.flatMap((write) => write.changes);
      const isWhole = JSON.stringify(command) === JSON.stringify(readAll(key));
      const problems = findPhantoms(reply, changes, isWhole);
      // An expiry removes concurrent parts too, and so does a concurrent write of another type.
      const types = new Set(earlier.flatMap((write) => typeOf(write.command) ?? []));
      const mayExpire = earlier.some((write) => setsTtl(write.command));
      if (types.size <= 1 && !mayExpire && !this.mayBeEvicted(entry, key)) {
        problems.push(...this.#findRemoved(key, entry, reply, changes));
        if (isWhole) problems.push(...this.#findMissing(key, entry, reply, changes));
      }
      for (const problem of problems) {
        this.violations.push(`${key}: the read at ${entry.call.invokedAt} ms ${problem}`);
      }
    }
  }

  #findMissing(key: string, read: CommandEntry, reply: Reply, all: readonly Change[]): string[] {
    const names = partsOf(reply).map(([name]) => name);
    const isFinal = read.call.r === "all";
    return all.flatMap(({ entry, kind, name, isCertain }) => {
      if (kind !== "put" || !isCertain || !(isFinal || this.#sees(read, entry))) return [];
      const mayBeRemoved = all.some((other) => {
        const isEarlier = other.entry.status === "ok" && other.entry.endedAt < entry.sentAt;
        return removes(other, name!) && !isEarlier;
      });
      const isIntact = !this.hasLoss(key, entry, read);
      if (mayBeRemoved || !this.counts(isFinal || isIntact)) return [];
      const part = `"${name}" of the write at ${entry.call.invokedAt} ms`;
      if (!names.includes(name!)) return `lacks ${part}`;
      const isMisplaced = all.some((later) => {
        const at = names.indexOf(later.name!);
        if (!later.end || !later.isCertain || at < 0 || !this.#sees(later.entry, entry)) {
          return false;
        }
        return later.end !== (at < names.indexOf(name!) ? "first" : "last");
      });
      return isIntact && isMisplaced ? `misplaces ${part}` : [];
    });
  }

  #findRemoved(key: string, read: CommandEntry, reply: Reply, all: readonly Change[]): string[] {
    const names = new Set(all.flatMap(({ kind, name }) => (kind === "put" ? name! : [])));
    return [...names].flatMap((name) => {
      const related = all.filter((change) => (change.name ?? name) === name);
      const puts = related.filter(({ kind }) => kind === "put");
      const removal = related.find(({ kind, isCertain, entry }) => {
        if (kind !== "remove" || !isCertain) return false;
        // A removal covers only live dots, so it may rely on an earlier removal.
        const before = related.filter((other) => other.entry.sentAt <= entry.endedAt);
        if (!before.every((other) => this.#sees(read, other.entry))) return false;
        return puts.every((put) => this.#sees(entry, put.entry));
      });
      if (removal === undefined) return [];
      if (!this.counts(!puts.some(({ entry }) => this.hasLoss(key, entry, read)))) return [];
      if (!partsOf(reply).some(([each]) => each === name)) return [];
      return `has "${name}", which was removed at ${removal.entry.call.invokedAt} ms`;
    });
  }

  /** Whether the quorum of a command overlaps that of a write that was acknowledged before it. */
  #sees(later: CommandEntry, write: CommandEntry): boolean {
    if (write.status !== "ok" || write.endedAt >= later.sentAt) return false;
    const isNear = !isLocalLevel(this.run.config.w) || write.call.region === later.call.region;
    return isNear && this.isStrict(write);
  }
}

function findPhantoms(reply: Reply, changes: readonly Change[], isWhole: boolean): string[] {
  const parts = partsOf(reply);
  const problems = parts.flatMap(([name, value]) => {
    const isWritten = changes.some((each) => {
      return each.kind === "put" && each.name === name && (each.value ?? value) === value;
    });
    return isWritten ? [] : `has "${name}" = ${value}, which no command has written`;
  });
  const [distinct, size] = [new Map(parts).size, isWhole ? reply.size : parts.length];
  if (distinct !== size) problems.push(`has ${distinct} distinct parts, but a size of ${size}`);
  return problems;
}

function isRead(command: KeyCommand): boolean {
  return command.kind === "mutate" ? selectorOf(command) !== undefined : command.kind === "query";
}

function removes(change: Change, name: string): boolean {
  return change.kind === "remove" && (change.name ?? name) === name;
}

function typeOf(command: KeyCommand): string | undefined {
  if (command.kind !== "mutate") return command.kind === "put" ? "text" : undefined;
  return command.steps.some(({ kind }) => kind === "replace") ? "text" : command.type;
}

function partsOf({ type, parts = [] }: Reply): readonly NamedValue[] {
  return type === "list" || type === "stream" ? parts.map(([, value]) => [value, value]) : parts;
}

function changesOf(entry: CommandEntry, command: KeyCommand, reply: Reply | undefined): Change[] {
  const steps = command.kind === "mutate" ? command.steps : [];
  const isCertain = entry.status === "ok" && !steps.some(({ kind }) => kind === "require");
  const put = { entry, kind: "put", isCertain } as const;
  const remove = { entry, kind: "remove", isCertain } as const;
  if (command.kind === "put") return [{ ...put, name: "", value: command.value }];
  if (command.kind === "delete") return [remove];
  return steps.flatMap((step): Change | Change[] => {
    switch (step.kind) {
      case "put":
      case "put-member":
      case "put-score": {
        const isAlways = step.when === "always" && step.kind !== "put-score";
        return { ...put, name: step.name, value: step.value, isCertain: isCertain && isAlways };
      }
      case "add":
        return { ...put, name: step.name };
      case "replace":
        return { ...put, name: "", value: step.value };
      case "push":
        return { ...put, name: step.value, value: step.value, end: step.end };
      case "append":
        return { ...put, name: step.value, value: step.value, end: "last" };
      case "remove":
        return { ...remove, name: step.name };
      case "clear":
        return remove;
      case "pop":
        if (reply?.parts === undefined) return { ...remove, isCertain: false };
        return partsOf(reply).map(([name]) => ({ ...remove, name }));
      case "remove-range":
      case "trim":
        return { ...remove, isCertain: false };
      default:
        return [];
    }
  });
}
