/**
 * Continues a range after one page. The next page starts after the last part and not at a rank, so
 * concurrent writes do not shift the parts that they leave unchanged.
 */
import type { Part } from "../../../core/model/crdt/part.ts";
import type { DataType } from "../../../core/model/crdt/data-type.ts";
import { scoreOf } from "../../../core/model/crdt/score.ts";
import type { PartRange } from "../../../core/model/crdt/part-range.ts";
import type { FoundRange } from "../../../core/commands/signatures.ts";

/** Returns what a response has left out of a range, or undefined if it was complete. */
export function restOfRange(
  range: PartRange,
  { parts, count, summary: { dataType, size } }: FoundRange,
): PartRange | undefined {
  const { offset = 0, limit = Infinity } = range;
  const last = parts.at(-1);
  const available = count - offset;
  if (last === undefined || parts.length >= Math.min(available, limit)) return undefined;
  // Later pages have no upper rank, so the count takes its place.
  const wanted = range.by === "rank" && count < size ? Math.min(available, limit) : limit;
  return { ...rangeAfter(dataType!, range, last), offset: 0, limit: wanted - parts.length };
}

/** Returns the bounds and direction of the rest of a range, after one of its parts. */
export function rangeAfter(dataType: DataType, range: PartRange, [name, value]: Part): PartRange {
  const { reverse = false } = range;
  const side = reverse ? "max" : "min";
  if (range.by === "name" || dataType !== "sorted-set") {
    const bounds = range.by === "name" ? range : { by: "name" as const, reverse };
    return { ...bounds, [side]: { name, isOpen: true } };
  }
  const bounds = range.by === "score" ? range : { by: "score" as const, reverse };
  return { ...bounds, [side]: { score: scoreOf(value), name, isOpen: true } };
}
