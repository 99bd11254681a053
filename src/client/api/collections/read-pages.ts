/** Reads a range of a collection of any size, with one request for each page. */
import type { DataType } from "../../../core/model/crdt/data-type.ts";
import { encodeQuery } from "../../../core/model/crdt/query.ts";
import type { PartRange } from "../../../core/model/crdt/selection.ts";
import type { SuccessOutcome } from "../../request/call.ts";
import { type PartsPage, answerOf } from "./collection-handle.ts";
import { restOfRange } from "./range-pages.ts";

/** Yields at least one page. `send` sends an encoded query. */
export async function* readRange(
  send: (query: Uint8Array) => Promise<SuccessOutcome>,
  dataType: DataType,
  first: PartRange,
): AsyncGenerator<PartsPage, undefined> {
  let range: PartRange | undefined = first;
  while (range !== undefined) {
    const done = await send(encodeQuery({ dataType, select: { kind: "range", range } }));
    const page = answerOf(done);
    yield page;
    range = restOfRange(range, page.parts, page.summary);
  }
}
