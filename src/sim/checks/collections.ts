/**
 * Checker `collections`: a collection that spans many rows behaves like one record.
 *
 *     every read          returns only values and additions that were written, each at most once
 *     a quorum read       has every acknowledged write that nothing may have removed, and none that
 *                         an acknowledged removal, delete or expiry followed
 *     a list              has its elements in the order of their acknowledged pushes
 *     a pop               is a read that may lack any part, so it never repeats an acknowledged pop
 *     at the end          all replicas have the same rows, and a marker exactly if a chunk is live
 *
 * The rule for quorum reads applies to writes at a majority, and only while no node has lost
 * durable rows of the key. Applies to collection runs (`runner/collection-run.ts`).
 */
import { hasMarker } from "../../core/model/crdt/data-type.ts";
import { type Key, chunkPrefix } from "../../core/model/ring/key.ts";
import { decodeRow, rowDigest } from "../../core/storage/row.ts";
import type { Checker, RunView } from "../cluster/checker.ts";
import type { CollectionAction, CollectionEntry } from "../cluster/collection-history.ts";
import type { HistoryEntry } from "../cluster/history.ts";
import { BaseChecker } from "./base-checker.ts";
import { DataLossTracker } from "./data-loss-tracker.ts";

type Write = Extract<CollectionAction, { kind: "put" | "add" }>;

interface Step<Action = CollectionAction> {
  readonly entry: HistoryEntry;
  readonly action: Action;
  readonly latestWallMs: number;
}

export function collections(run: RunView): Checker {
  return new CollectionsChecker(run);
}

/** Describes why the rows of a collection are not in their final state, if they are not. */
export function findUnsettled(run: RunView, key: Key): string | undefined {
  const prefix = chunkPrefix(key);
  let reference: string | undefined = undefined;
  for (const node of run.replicas(key)) {
    const rows = run
      .contents(node)
      .filter((each) => each.key === key || each.key.startsWith(prefix))
      .flatMap((each) => {
        const record = decodeRow(each.row)?.record;
        return record === undefined || record.context.length === 0 ? [] : [{ ...each, record }];
      });
    const isMarked = rows.some((each) => each.key === key && hasMarker(each.record));
    if (isMarked !== rows.some((each) => each.key !== key && !each.record.isTombstone)) {
      return `${node} has ${isMarked ? "a marker but no chunk" : "chunks but no marker"}`;
    }
    const digests = rows.map((each) => `${each.key} ${rowDigest(each.row).low}`);
    const state = digests.sort().join();
    if (state !== (reference ??= state)) return `the rows of ${node} differ from other replicas`;
  }
  return undefined;
}

class CollectionsChecker extends BaseChecker {
  readonly id = "collections";
  readonly rule = "a large collection keeps acknowledged writes, and loses removed ones for good";
  readonly #losses = this.track(new DataLossTracker(this.run));

  protected override checkFinalState(run: RunView): void {
    for (const key of new Set(run.collectionHistory.map((each) => each.key))) {
      const problem = findUnsettled(run, key);
      if (problem !== undefined) this.violations.push(`${key}: ${problem}`);
      const history = run.collectionHistory.filter((each) => each.key === key);
      const steps = history.flatMap(({ entry, actions, latestWallMs }) => {
        if (entry.status === "fail") return [];
        return actions.map((action) => ({ entry, action, latestWallMs }));
      });
      for (const read of history) if (read.fields !== undefined) this.#checkRead(read, steps);
    }
  }

  #checkRead(read: CollectionEntry, all: readonly Step[]): void {
    const { key, entry, fields, size } = read;
    const steps = all.filter((step) => step.entry.invokedAt <= entry.completedAt!);
    const report = (problem: string): void => {
      this.violations.push(`${key}: the read at ${entry.invokedAt} ms ${problem}`);
    };
    const writes = steps.filter((step): step is Step<Write> => {
      return step.action.kind === "put" || step.action.kind === "add";
    });
    if (size !== undefined && size !== fields!.size) {
      report(`has ${fields!.size} distinct parts, but a size of ${size}`);
    }
    for (const [field, value] of fields!) {
      const visible = writes.filter(({ action }) => action.field === field && shows(value, action));
      const expected = visible.reduce((sum, { action }) => sum + amountOf(action), 0n);
      const isKnown = visible[0]?.action.kind === "put" || String(expected) === value;
      if (!isKnown) report(`has ${field} = ${value}, which no writes add up to`);
    }
    if (this.#losses.durableLosses(key) > 0) return;
    for (const write of writes) {
      if (!isBefore(write.entry, entry)) continue;
      this.checked++;
      const { action } = write;
      const value = fields!.get(action.field);
      const name = `${action.field} of the write at ${write.entry.invokedAt} ms`;
      const isShown = value !== undefined && shows(value, action);
      if (isShown && mustBeRemoved(write, steps, read)) report(`has the removed ${name}`);
      const isPresent = action.kind === "put" ? value !== undefined : isShown;
      if (size === undefined || mayBeRemoved(write, steps)) continue;
      if (!isPresent) report(`lacks ${name}`);
      else if (isOutOfOrder(write, writes, [...fields!.keys()])) report(`misplaces ${name}`);
    }
  }
}

function amountOf(write: Write): bigint {
  return write.kind === "add" ? 1n << BigInt(write.bit) : 0n;
}

function shows(value: string, write: Write): boolean {
  return write.kind === "put" ? value === write.value : (BigInt(value) & amountOf(write)) !== 0n;
}

/** Whether a later push has ended up on the wrong side of this one. */
function isOutOfOrder(write: Step<Write>, all: readonly Step<Write>[], order: string[]): boolean {
  return all.some(({ entry, action }) => {
    if (action.kind !== "put" || action.end === undefined) return false;
    const at = order.indexOf(action.field);
    if (at < 0 || !isBefore(write.entry, entry)) return false;
    return action.end !== (at < order.indexOf(write.action.field) ? "first" : "last");
  });
}

/**
 * Whether a majority of the replicas that `second` uses had acknowledged `first` when it started.
 */
function isBefore(first: HistoryEntry, second: HistoryEntry): boolean {
  const isLocal = first.w === "local-quorum" && first.region === second.region;
  const isSeen = first.w === "quorum" || first.w === "each-quorum" || isLocal;
  return first.status === "ok" && isSeen && first.completedAt! < second.invokedAt;
}

function removes(action: CollectionAction, { field }: Write): boolean {
  return action.kind === "clear" || (action.kind === "remove" && action.field === field);
}

function mayBeRemoved(write: Step<Write>, steps: readonly Step[]): boolean {
  return steps.some(({ entry, action }) => {
    if (action.kind === "expire" || action.kind === "replace") return true;
    return (
      (action.kind === "trim" || removes(action, write.action)) &&
      entry !== write.entry &&
      !isBefore(entry, write.entry)
    );
  });
}

function mustBeRemoved(write: Step<Write>, steps: readonly Step[], read: CollectionEntry): boolean {
  // Among concurrent TTLs the latest wins.
  const untilMs = Math.max(
    ...steps.map(({ action }) => ("untilMs" in action ? action.untilMs : 0)),
  );
  return steps.some(({ entry, action, latestWallMs }) => {
    if (!isBefore(write.entry, entry) || !isBefore(entry, read.entry)) return false;
    // A removal covers only live dots, so it may rely on an earlier write that replaced this one.
    const isUncertain = steps.some((other) => {
      if (other === write || other.entry.invokedAt > entry.completedAt!) return false;
      const isRelated = !("field" in other.action) || other.action.field === write.action.field;
      return isRelated && !isBefore(other.entry, read.entry);
    });
    if (isUncertain) return false;
    // A removal finds nothing if the key has expired on its node. A slower clock still shows it.
    const mayHaveExpired = steps.some(({ action: other, entry: { invokedAt } }) => {
      if (invokedAt > entry.completedAt!) return false;
      return "untilMs" in other && other.untilMs > read.wallMs && other.untilMs <= latestWallMs;
    });
    if (action.kind !== "expire") return removes(action, write.action) && !mayHaveExpired;
    // Another region may have the TTL before the write. A mutation there then finds an empty key,
    // and removes its TTL.
    const mayEndTtl = steps.some(({ entry: other }) => {
      const isRemote = other.region !== write.entry.region && !isBefore(write.entry, other);
      return isRemote && (other.completedAt ?? Infinity) > entry.invokedAt;
    });
    return untilMs < read.wallMs && !mayEndTtl;
  });
}
