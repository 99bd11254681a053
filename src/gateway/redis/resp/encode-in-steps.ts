/** Encodes a list of any size and depth, and lets other work run meanwhile. */
import { ByteWriter } from "../../../core/base/bytes.ts";
import { EncodedList, type RespReply } from "../../../core/commands/reply.ts";
import { isSliceOver, nextSlice } from "../../../net/time-slice.ts";
import type { Task } from "../tasks/task.ts";
import { type RespVersion, writeListHead, writeReply } from "./reply-writer.ts";

const PAGE_BYTES = 16 * 1024;

/** Returns a reply that is not an array, a set or a map unchanged. */
export function* encodeInSteps(reply: RespReply, protocol: RespVersion): Task<RespReply> {
  const list = listOf(reply);
  if (list === undefined) return reply;
  const pages: Uint8Array[] = [];
  let writer = new ByteWriter();
  // The innermost list is last.
  for (const open = [list.elements]; open.length > 0;) {
    const next = open.at(-1)!.next();
    const inner = next.done === true ? undefined : listOf(next.value);
    if (next.done === true) open.pop();
    else if (inner === undefined) writeReply(writer, next.value, protocol);
    else {
      writeListHead(writer, inner, protocol);
      open.push(inner.elements);
    }
    if (writer.length < PAGE_BYTES) continue;
    pages.push(writer.finish());
    writer = new ByteWriter();
    if (isSliceOver()) yield nextSlice();
  }
  return new EncodedList(list.kind, list.length, [...pages, writer.finish()]);
}

interface List extends Pick<EncodedList, "kind" | "length"> {
  readonly elements: Iterator<RespReply>;
}

function listOf(reply: RespReply): List | undefined {
  if (Array.isArray(reply)) {
    return { kind: "array", length: reply.length, elements: reply.values() };
  }
  if (reply instanceof Set) return { kind: "set", length: reply.size, elements: reply.values() };
  if (!(reply instanceof Map)) return undefined;
  return { kind: "map", length: 2 * reply.size, elements: keysAndValues(reply) };
}

function* keysAndValues(map: ReadonlyMap<RespReply, RespReply>): Iterator<RespReply> {
  for (const entry of map) yield* entry;
}
