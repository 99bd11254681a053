/** Measures requests without encoding them, in the same way on the client and on the node. */
import type { CommandCall, InputSize } from "../commands/command.ts";
import type { AtomicBatch, AtomicItem } from "./atomic-batch.ts";
import type { KeyBounds } from "../model/ring/key.ts";
import type { ClientRequest } from "./requests.ts";

/** The allowance for the encoding of a command or batch. It must fit in `FRAME_OVERHEAD_BYTES`. */
const ENCODING_OVERHEAD_BYTES = 256 * 1024;
/** The approximate cost of one part besides its name and value. */
const PART_BYTES = { encoded: 4, decoded: 64 };
/** The approximate size of the fixed fields of a check or an item. */
const ENTRY_BYTES = 8;
/** A command that would pad further probably fails, which must not evict its connection. */
const PADDING_BYTES_MAX = 8 * 1024 * 1024;
const NO_INPUT: InputSize = { parts: 0, bytes: 0 };

export function inputSizeOf({ command, input }: CommandCall): InputSize {
  return command.inputSize?.(input) ?? NO_INPUT;
}

/** Returns the approximate size of the encoded value or body. */
export function payloadBytes(request: ClientRequest): number {
  return request.value.length + (request.body ? bodyBytes(request, PART_BYTES.encoded) : 0);
}

/** Like `payloadBytes`, for memory budgets. A decoded body has an object for each part. */
export function heldBytes(request: ClientRequest): number {
  if (request.body === undefined) return request.value.length;
  const padding = Math.min(paddedBytes(request), PADDING_BYTES_MAX);
  return request.value.length + bodyBytes(request, PART_BYTES.decoded) + padding;
}

/** Returns the length of the values that commands such as `SETRANGE` create from a small input. */
export function paddedBytes(write: ClientRequest | AtomicItem): number {
  if (write.operation === "batch") {
    return write.body.items.reduce((sum, item) => sum + paddedBytes(item), 0);
  }
  return write.operation === "mutate" ? (write.body.command.padsTo?.(write.body.input) ?? 0) : 0;
}

export function callBytes(call: CommandCall, partBytes: number = PART_BYTES.encoded): number {
  const { parts, bytes } = inputSizeOf(call);
  return bytes + parts * partBytes;
}

/**
 * Returns the size of the request's value if it exceeds the limit. A command or a batch counts
 * with the values and names that it carries, so that `update` accepts every value that `put`
 * accepts.
 */
export function excessValueBytes(request: ClientRequest, bytesMax: number): number | undefined {
  const length = payloadBytes(request);
  if (length <= bytesMax) return undefined;
  const bytes = length <= bytesMax + ENCODING_OVERHEAD_BYTES ? carriedBytes(request) : length;
  return bytes > bytesMax ? bytes : undefined;
}

function carriedBytes(request: ClientRequest | AtomicItem): number {
  if (request.operation === "batch") {
    return request.body.items.reduce((sum, item) => sum + carriedBytes(item), 0);
  }
  if (request.operation === "query" || request.operation === "mutate") {
    const { command, input } = request.body;
    return command.replacement?.(input)?.length ?? inputSizeOf(request.body).bytes;
  }
  return request.value.length;
}

function bodyBytes({ operation, body }: ClientRequest, partBytes: number): number {
  if (operation === "query" || operation === "mutate") return callBytes(body, partBytes);
  if (operation === "batch") return batchBytes(body, partBytes);
  return operation === "range" ? boundsBytes(body) : 0;
}

function batchBytes({ checks, items, preview }: AtomicBatch, partBytes: number): number {
  let bytes = preview ? preview.key.length + callBytes(preview.query, partBytes) : 0;
  for (const { key, bounds, index } of checks) {
    bytes += ENTRY_BYTES + key.length + (bounds ? boundsBytes(bounds) : 0);
    if (index === undefined) continue;
    bytes += boundsBytes(index.entries) + boundsBytes(index.positions);
    for (const path of index.paths) bytes += partBytes + path.length;
  }
  for (const item of items) {
    bytes += ENTRY_BYTES + item.key.length + item.context.length + item.value.length;
    if (item.operation === "mutate") bytes += callBytes(item.body, partBytes);
  }
  return bytes;
}

function boundsBytes({ from, to }: KeyBounds): number {
  return from.length + to.length;
}
