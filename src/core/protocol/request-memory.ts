/** Measures the memory that a request needs on a node. */
import type { AtomicItem } from "./atomic-batch.ts";
import type { ClientRequest } from "./requests.ts";
import { commandOf } from "../commands/table.ts";
import { PAGE_PARTS_MAX } from "../model/crdt/part-pages.ts";
import { bodyBytes } from "./request-size.ts";

/** The approximate memory of one part besides its name and value. */
const DECODED_PART_BYTES = 64;
/** The limits on requests count a run as one, so its other commands count as memory. */
const LATER_COMMAND_BYTES = 256;

/** A command that would pad further probably fails, which must not evict its connection. */
const PADDING_BYTES_MAX = 8 * 1024 * 1024;

/** Like `payloadBytes`, for memory budgets. A decoded body has an object for each part. */
export function heldBytes(request: ClientRequest): number {
  let bytes = request.value.length;
  for (const command of request.later) {
    bytes += LATER_COMMAND_BYTES + command.key.length + heldBytes(command);
  }
  if (request.body === undefined) return bytes;
  const padding = Math.min(paddedBytes(request), PADDING_BYTES_MAX);
  return bytes + bodyBytes(request, DECODED_PART_BYTES) + padding;
}

/**
 * Estimates the memory of the parts that a query reads. The length of the key's row does not show
 * them, because a large collection keeps its parts in chunks.
 */
export function pageBytes(request: ClientRequest): number {
  if (request.operation !== "query") return 0;
  const parts = commandOf(request.body).readsParts?.(request.body.input) ?? 0;
  // A part is decoded once from its row, and once from the reply.
  return parts > 0 ? 2 * DECODED_PART_BYTES * Math.min(parts, PAGE_PARTS_MAX) : 0;
}

/** Returns the length of the values that commands such as `SETRANGE` create from a small input. */
export function paddedBytes(write: ClientRequest | AtomicItem): number {
  if (write.operation === "batch") {
    return write.body.items.reduce((sum, item) => sum + paddedBytes(item), 0);
  }
  return write.operation === "mutate" ? (commandOf(write.body).padsTo?.(write.body.input) ?? 0) : 0;
}
