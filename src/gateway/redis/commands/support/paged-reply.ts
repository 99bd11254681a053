/** Builds a long reply page by page, so that no turn of the event loop has to encode all of it. */
import { ByteWriter } from "../../../../core/base/bytes.ts";
import { writeReply } from "../../resp/reply-writer.ts";
import { EncodedList, type RespReply } from "../../resp/reply.ts";
import type { DataSession } from "../../session/data-session.ts";
import type { Pages } from "./part-pages.ts";
import type { Task } from "../../session/task.ts";

/** `format` returns the elements for one item. Those of a map alternate between key and value. */
export function pagedReply<Item>(
  session: DataSession,
  kind: EncodedList["kind"],
  pages: Pages<Item>,
  format: (item: Item) => readonly RespReply[],
): Task<EncodedList> {
  return session.buildReply(function* (size) {
    const writer = new ByteWriter();
    const encoded: Uint8Array[] = [];
    let length = 0;
    for (const page of pages) {
      if (page instanceof Promise) {
        yield page;
        continue;
      }
      writer.reset();
      for (const item of page) {
        for (const element of format(item)) {
          writeReply(writer, size.add(element), session.protocol);
          length++;
        }
      }
      encoded.push(writer.finish());
    }
    return new EncodedList(kind, length, encoded);
  });
}

/** RESP3 nests a name and its value in an array of their own. RESP2 uses one flat array. */
export function pairElements(
  session: DataSession,
  pair: readonly RespReply[],
): readonly RespReply[] {
  return session.protocol === 3 ? [pair] : pair;
}
