/** The reads and changes of a view that the commands of several data types share. */
import { PART_COST, type Steps } from "../base/steps.ts";
import { bytesToBinary } from "../base/utf8.ts";
import { type DataType, partName, partPath } from "../model/crdt/data-type.ts";
import { type Addition, increment } from "../model/crdt/increment.ts";
import type { KeyView } from "../model/crdt/key-view.ts";
import { type RankSpan, spanOf } from "../model/crdt/part-pages.ts";
import type { PartRange } from "../model/crdt/part-range.ts";
import { scoreOf } from "../model/crdt/score.ts";
import { CommandFailure } from "./command-failure.ts";
import type { CommandContext, Operands } from "./command.ts";

export function pathOf(dataType: DataType, name: Uint8Array): string {
  return partPath(dataType, bytesToBinary(name));
}

/** Removes the named parts, and returns the number of those that existed. */
export function* removeNamed(view: KeyView, dataType: DataType, names: Operands): Steps<number> {
  const { size } = view;
  for (const name of names) {
    view.remove(pathOf(dataType, name));
    yield PART_COST;
  }
  return size - view.size;
}

/** Increments a counter, and returns its new value. */
export function addTo(view: KeyView, addition: Addition): Uint8Array {
  const { path } = addition;
  const result = increment(view.get(path), addition, view.stored.isMergedCounter(path));
  if ("code" in result) throw new CommandFailure(result.detail, result.code);
  const { value, amount } = result;
  if (amount === undefined) view.put(path, value);
  else view.add({ kind: "add", path, amount, arithmetic: "exact" }, value);
  return value;
}

/** Replaces a key of any type with a value. Without `expiresAtMs`, the key keeps its expiry. */
export function replaceValue(
  view: KeyView,
  context: CommandContext,
  value: Uint8Array,
  expiresAtMs: number | undefined,
): void {
  const ttlMs = context.takeDefaultTtlMs() ?? Infinity;
  const hasNone = expiresAtMs === Infinity || (expiresAtMs === undefined && !view.dataType);
  view.replace(value, hasNone ? view.wallMs + ttlMs : (expiresAtMs ?? view.expiresAtMs));
}

/**
 * Removes and counts the parts of the ranges, in several writes if they are in too many rows.
 * `finish` makes the other changes of the command, just before the last parts are removed.
 */
export function* removeRanges(
  view: KeyView,
  context: CommandContext,
  ranges: readonly PartRange[],
  finish?: (view: KeyView) => void,
): Steps<number> {
  if (ranges.length === 0) {
    finish?.(view);
    return 0;
  }
  const spans = ranges
    .flatMap((range) => spanOf(view, range) ?? [])
    .filter(({ from, to }) => from < to);
  const rows = new Set<number>();
  const taken: (readonly string[])[] = [];
  for (const { order, from, to } of spans) {
    taken.push(yield* takeWithinRows(view, order.paths(from, to), rows, context.removalRows));
  }
  if (spans.every(({ from, to }, at) => taken[at]!.length === to - from)) finish?.(view);
  else {
    const bounds = spans.map((span) => boundsOf(view, span));
    context.continueWith((next) => removeRanges(next, context, bounds, finish));
  }
  for (const path of taken.flat()) {
    view.remove(path);
    yield PART_COST;
  }
  return spans.reduce((sum, { from, to }) => sum + to - from, 0);
}

/** Returns the first paths, until `rows` has `rowsMax` of the rows that they are in. */
export function* takeWithinRows(
  { stored }: KeyView,
  paths: Iterable<string>,
  rows: Set<number>,
  rowsMax: number,
): Steps<readonly string[]> {
  const taken: string[] = [];
  for (const path of paths) {
    if (rows.size >= rowsMax) break;
    taken.push(path);
    for (const row of stored.rowsOf(path)) rows.add(row);
    yield PART_COST;
  }
  return taken;
}

/** Returns a range that selects a span even after its ranks have shifted. */
function boundsOf(view: KeyView, { order, from, to, isByScore }: RankSpan): PartRange {
  const boundAt = (rank: number): { name: string; score: number } => {
    const path = order.pathAt(rank);
    return { name: partName(path), score: scoreOf(view.get(path)!) };
  };
  const [min, max] = [boundAt(from), boundAt(to - 1)];
  return isByScore
    ? { by: "score", min, max }
    : { by: "name", min: { name: min.name }, max: { name: max.name } };
}

export function sizeOf(view: KeyView, context: CommandContext, dataType: DataType): number {
  context.expect(dataType);
  return view.size;
}

/** Returns the newest value of a text. Throws if the key is a collection. */
export function storedText(view: KeyView, context: CommandContext): Uint8Array | undefined {
  context.expect("text");
  return view.get("");
}

/** Stores a value that was computed from the old one, and keeps the key's expiry. */
export function rewrite(view: KeyView, value: Uint8Array): void {
  const { expiresAtMs } = view;
  view.clear();
  view.put("", value);
  view.expireAt(expiresAtMs);
}

/** Returns a copy of `value`, zero-padded to at least `length` bytes. */
export function growValue(
  { valueBytesMax }: Pick<CommandContext, "valueBytesMax">,
  value: Uint8Array,
  length: number,
): Uint8Array {
  if (length > valueBytesMax) {
    // Redis's text. Here the limit is the setting `request.valueBytesMax`.
    throw new CommandFailure("ERR string exceeds maximum allowed size (proto-max-bulk-len)");
  }
  const copy = new Uint8Array(Math.max(value.length, length));
  copy.set(value);
  return copy;
}
