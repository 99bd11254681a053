/**
 * Checker `collections`: in a Dynamo bucket, no concurrent write to a part of a key is dropped.
 *
 *     every read      returns only parts that were written, each at most once
 *     a final read    has every acknowledged part that no command may have removed
 *     a strict read   has those too, and none that was removed, overwritten or has expired
 *     a list          has its elements in the order of their acknowledged strict pushes
 *     at the end      all replicas have the same rows, and a marker exactly if a chunk is live
 *
 * A text is a key with one part, and a pop is a read that may lack any part. The rules for strict
 * reads skip a write if a replica has lost durable rows of the key since. A TTL that may have
 * passed, or a write of another type, can hide any part until a delete has followed it.
 */
import { hasMarker } from "#src/core/model/crdt/data-type.ts";
import { headerKeyOf, type Key } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { decodeRow, rowDigest } from "#src/core/storage/row.ts";
import type { CheckerFactory, RunView } from "#src/sim/cluster/checker.ts";
import {
  type CommandEntry,
  isCommandKey,
  type KeyCommand,
  type NamedValue,
  type Period,
  readAll,
  readByRank,
  type Reply,
  selectorOf,
  setsTtl,
  stepsOf,
  writesOf,
} from "#src/sim/cluster/commands.ts";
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

interface Write {
  readonly entry: CommandEntry;
  readonly type: string | undefined;
  readonly changes: readonly Change[];
  readonly setsTtl: boolean;
  /** When the TTL that it sets ends. */
  readonly expiry: Period | undefined;
  /** Whether it has certainly set that TTL on an existing key, and done nothing else. */
  readonly isExpire: boolean;
}

/** A read of one key, and the writes that were sent before it ended. */
interface Read {
  readonly key: string;
  readonly entry: CommandEntry;
  readonly parts: readonly NamedValue[];
  readonly writes: readonly Write[];
  readonly changes: readonly Change[];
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
        .map(([command, reply]) => writeOf(entry, command, reply));
    });
    for (const entry of group) {
      const [command, reply] = stepsOf(entry).find(([step]) => step.key === key) ?? [];
      if (reply?.parts === undefined || !isRead(command!)) continue;
      const earlier = writes.filter((write) => write.entry.sentAt <= entry.endedAt);
      const changes = earlier.flatMap((write) => write.changes);
      const wholeReads = reply.type === "text" ? [readAll] : [readAll, readByRank];
      const isWhole = wholeReads.some((of) => JSON.stringify(command) === JSON.stringify(of(key)));
      const problems = findPhantoms(reply, changes, isWhole);
      if (!this.mayBeEvicted(entry, key)) {
        const read = { key, entry, parts: partsOf(reply), writes: earlier, changes };
        problems.push(...this.#findRemoved(read), ...(isWhole ? this.#findMissing(read) : []));
      }
      for (const problem of problems) {
        this.violations.push(`${key}: the read at ${entry.call.invokedAt} ms ${problem}`);
      }
    }
  }

  #findMissing(read: Read): string[] {
    const { changes: all } = read;
    const { isFinal } = read.entry;
    const names = read.parts.map(([name]) => name);
    const visible = read.writes.filter(({ entry }) => isFinal || this.sees(read.entry, entry));
    const due = visible.flatMap((write) => (this.#mayBeHidden(write, read) ? [] : write.changes));
    return due.flatMap(({ entry, kind, name, isCertain }) => {
      if (kind !== "put" || !isCertain) return [];
      const mayBeRemoved = all.some((other) => {
        const isEarlier = other.entry.status === "ok" && other.entry.endedAt < entry.sentAt;
        return removes(other, name!) && !isEarlier;
      });
      const isIntact = !this.hasLoss(read.key, entry, read.entry);
      if (mayBeRemoved || !this.counts(isFinal || isIntact)) return [];
      const part = `"${name}" of the write at ${entry.call.invokedAt} ms`;
      if (!names.includes(name!)) return `lacks ${part}`;
      const isMisplaced = all.some((later) => {
        const at = names.indexOf(later.name!);
        if (!later.end || !later.isCertain || at < 0 || !this.sees(later.entry, entry)) {
          return false;
        }
        return later.end !== (at < names.indexOf(name!) ? "first" : "last");
      });
      return isIntact && isMisplaced ? `misplaces ${part}` : [];
    });
  }

  /** An expiry removes concurrent parts too, and so does a concurrent write of another type. */
  #mayBeHidden(write: Write, read: Read): boolean {
    const hiding = read.writes.filter((other) => {
      return (other.type ?? write.type) !== write.type || mayHaveExpired(other, read.entry);
    });
    if (hiding.length === 0) return false;
    if (hiding.some(({ entry }) => this.hasLoss(read.key, entry, read.entry))) return true;
    return !read.changes.some((change) => {
      if (change.name !== undefined || !this.sees(write.entry, change.entry)) return false;
      return this.#covers(change, hiding, read.writes, read);
    });
  }

  #findRemoved(read: Read): string[] {
    const all = [...read.changes, ...this.#expiriesOf(read)];
    const names = new Set(all.flatMap(({ kind, name }) => (kind === "put" ? name! : [])));
    const isMixed = new Set(read.writes.flatMap(({ type }) => type ?? [])).size > 1;
    const keepsSiblings = read.entry.call.bucket === "siblings";
    return [...names].flatMap((name) => {
      const shown = read.parts.find(([each]) => each === name)?.[1];
      const related = all.filter((change) => (change.name ?? name) === name);
      const puts = related.filter(({ kind }) => kind === "put");
      const isSum = puts.some(({ value }) => value === undefined);
      const isOverwritable = shown !== undefined && !isSum && !(name === "" && keepsSiblings);
      const sources = isOverwritable ? puts.filter(({ value }) => value === shown) : puts;
      const removal = related.find((change) => {
        if (isMixed && change.name !== undefined) return false;
        return this.#covers(change, sources, isMixed ? all : related, read);
      });
      if (removal === undefined || sources.length === 0) return [];
      const isIntact = !sources.some(({ entry }) => this.hasLoss(read.key, entry, read.entry));
      if (!this.counts(isIntact) || shown === undefined) return [];
      return `has "${name}" = ${shown}, which was removed at ${removal.entry.call.invokedAt} ms`;
    });
  }

  /** Whether the read must see that a change has replaced all of the `earlier` writes. */
  #covers(
    { entry, isCertain }: Change,
    earlier: readonly (Change | Write)[],
    related: readonly (Change | Write)[],
    read: Read,
  ): boolean {
    if (!isCertain || !earlier.every((other) => this.sees(entry, other.entry))) return false;
    // A removal finds nothing if the key has expired on its node. A slower clock still shows it.
    if (read.writes.some((write) => mayHaveExpired(write, entry))) return false;
    // A removal covers only live dots, so it may rely on an earlier removal.
    return related.every((other) => {
      return other.entry.sentAt > entry.endedAt || this.sees(read.entry, other.entry);
    });
  }

  /** Returns a removal for each TTL that has passed, unless another write may have ended it. */
  #expiriesOf({ entry: read, writes }: Read): readonly Change[] {
    return writes.flatMap((write) => {
      const { entry, expiry, isExpire } = write;
      if (!isExpire || expiry!.toMs >= read.period.fromMs) return [];
      const isLast = writes.every((other) => {
        if (other === write) return true;
        if (this.sees(entry, other.entry)) return this.sees(read, other.entry);
        const onlyAdds = other.changes.every(({ kind, name }) => kind === "put" && name !== "");
        return onlyAdds && !other.setsTtl && this.sees(other.entry, entry);
      });
      return isLast ? ({ entry, kind: "remove", isCertain: true } as const) : [];
    });
  }
}

function mayHaveExpired({ entry, expiry }: Write, { endedAt, period }: CommandEntry): boolean {
  return expiry !== undefined && entry.sentAt <= endedAt && expiry.fromMs <= period.toMs;
}

function writeOf(entry: CommandEntry, command: KeyCommand, reply: Reply | undefined): Write {
  const steps = command.kind === "mutate" ? command.steps : [command];
  const { fromMs, toMs } = entry.period;
  const expiries = steps.flatMap((step) => {
    if (step.kind === "expire-at") {
      return step.untilMs > 0 ? { fromMs: step.untilMs, toMs: step.untilMs } : [];
    }
    const ms = step.kind === "expire-after" ? step.ms : "ttlMs" in step ? step.ttlMs : undefined;
    return ms === undefined ? [] : { fromMs: fromMs + ms, toMs: toMs + ms };
  });
  const [expiry] = expiries.toSorted((one, other) => one.fromMs - other.fromMs);
  const changes = changesOf(entry, command, reply);
  const isExpire = expiry !== undefined && changes.length === 0 && reply?.existed === true;
  return { entry, type: typeOf(command), changes, setsTtl: setsTtl(command), expiry, isExpire };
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
