/** Reads a range of a collection of any size, with one request for each page. */
import type { DataType } from "../../../core/model/crdt/data-type.ts";
import { encodeQuery, orderedParts } from "../../../core/model/crdt/query.ts";
import { scoreOf } from "../../../core/model/crdt/score.ts";
import type { PartRange } from "../../../core/model/crdt/selection.ts";
import type { KeySummary } from "../../../core/model/crdt/summary.ts";
import type { SuccessOutcome } from "../../request/call.ts";
import { collectionRecord, summaryOf } from "./collection-handle.ts";

export interface PartsPage {
  /** Names are binary strings. */
  readonly parts: readonly (readonly [name: string, value: Uint8Array])[];
  readonly summary: KeySummary;
}

/**
 * Yields at least one page. `send` sends an encoded query. Each page continues after the last part
 * of the previous one, so concurrent writes do not shift the parts that they leave unchanged.
 */
export async function* readRange(
  send: (query: Uint8Array) => Promise<SuccessOutcome>,
  dataType: DataType,
  first: PartRange,
): AsyncGenerator<PartsPage, undefined> {
  for (let range = first; ;) {
    const done = await send(encodeQuery({ dataType, select: { kind: "range", range } }));
    const summary = summaryOf(done);
    const parts = orderedParts(collectionRecord(done), dataType, range);
    yield { parts, summary };
    const { offset = 0, limit = Infinity } = range;
    const last = parts.at(-1);
    const available = summary.count - offset;
    if (last === undefined || parts.length >= Math.min(available, limit)) return;
    // Later pages have no upper rank, so the count takes its place.
    const wanted = range.by === "rank" ? Math.min(available, limit) : limit;
    range = { ...rangeAfter(dataType, range, last), offset: 0, limit: wanted - parts.length };
  }
}

/** Returns the bounds and direction of the rest of a range, after one of its parts. */
export function rangeAfter(
  dataType: DataType,
  range: PartRange,
  [name, value]: readonly [string, Uint8Array],
): PartRange {
  const { reverse = false } = range;
  const side = reverse ? "max" : "min";
  if (range.by === "name" || dataType !== "sorted-set") {
    const bounds = range.by === "name" ? range : { by: "name" as const, reverse };
    return { ...bounds, [side]: { name, isOpen: true } };
  }
  const bounds = range.by === "score" ? range : { by: "score" as const, reverse };
  return { ...bounds, [side]: { score: scoreOf(value), name, isOpen: true } };
}
