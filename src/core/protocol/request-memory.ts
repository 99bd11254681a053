/** Measures the memory that a request needs on a node. */
import type { AtomicItem } from "./atomic-batch.ts";
import type { ClientRequest } from "./requests.ts";
import { commandOf } from "../commands/table.ts";
import { bodyBytes } from "./request-size.ts";

/** The approximate memory of one part besides its name and value. */
const DECODED_PART_BYTES = 64;

/** A command that would pad further probably fails, which must not evict its connection. */
const PADDING_BYTES_MAX = 8 * 1024 * 1024;

/** Like `payloadBytes`, for memory budgets. A decoded body has an object for each part. */
export function heldBytes(request: ClientRequest): number {
  if (request.body === undefined) return request.value.length;
  const padding = Math.min(paddedBytes(request), PADDING_BYTES_MAX);
  return request.value.length + bodyBytes(request, DECODED_PART_BYTES) + padding;
}

/** Returns the length of the values that commands such as `SETRANGE` create from a small input. */
export function paddedBytes(write: ClientRequest | AtomicItem): number {
  if (write.operation === "batch") {
    return write.body.items.reduce((sum, item) => sum + paddedBytes(item), 0);
  }
  return write.operation === "mutate" ? (commandOf(write.body).padsTo?.(write.body.input) ?? 0) : 0;
}
