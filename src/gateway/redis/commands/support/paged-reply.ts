/** Builds a long reply page by page, so that no turn of the event loop has to encode all of it. */
import { ByteWriter } from "../../../../core/base/bytes.ts";
import type { ReplySize } from "../../resp/reply-size.ts";
import { writeReply } from "../../resp/reply-writer.ts";
import { EncodedList, type RespReply } from "../../../../core/commands/reply.ts";
import type { DataSession } from "../../session/data-session.ts";
import { loaded, type Pages } from "./part-pages.ts";
import { pause, type Task } from "../../tasks/task.ts";
import { binaryToBytes } from "../../../../core/base/utf8.ts";

/** `format` returns the elements for one item. Those of a map alternate between key and value. */
export function pagedReply<Item>(
  session: DataSession,
  kind: EncodedList["kind"],
  pages: Pages<Item>,
  format: (item: Item) => readonly RespReply[],
): Task<RespReply> {
  return session.buildReply((size) => collect(session, kind, pages, format, size));
}

function* collect<Item>(
  session: DataSession,
  kind: EncodedList["kind"],
  pages: Pages<Item>,
  format: (item: Item) => readonly RespReply[],
  size: ReplySize,
): Task<RespReply> {
  const elements: RespReply[] = [];
  const encoded: Uint8Array[] = [];
  let length = 0;
  for (const next of pages) {
    for (const item of yield* loaded(next)) {
      for (const element of format(item)) elements.push(size.add(element));
    }
    if (session.isInScript === true || elements.length === 0) continue;
    length += elements.length;
    const writer = new ByteWriter();
    for (const element of elements.splice(0)) writeReply(writer, element, session.protocol);
    encoded.push(writer.finish());
  }
  if (session.isInScript !== true) return new EncodedList(kind, length, encoded);
  if (kind === "array" || session.protocol === 2) return elements;
  const [set, map] = [new Set<RespReply>(), new Map<RespReply, RespReply>()];
  for (let at = 0; at < elements.length; at++) {
    if (kind === "set") set.add(elements[at]!);
    else map.set(elements[at]!, elements[++at]!);
    yield* pause();
  }
  return kind === "set" ? set : map;
}

/** `reply` is the result of `pagedReply` for an array. */
export function isEmptyList(reply: RespReply): boolean {
  return (reply as EncodedList | readonly RespReply[]).length === 0;
}

/** RESP3 nests a name and its value in an array of their own. RESP2 uses one flat array. */
export function pairElements(
  session: DataSession,
  pair: readonly RespReply[],
): readonly RespReply[] {
  return session.protocol === 3 ? [pair] : pair;
}

export function nameElements([name]: readonly [name: string, ...unknown[]]): readonly RespReply[] {
  return [binaryToBytes(name)];
}
