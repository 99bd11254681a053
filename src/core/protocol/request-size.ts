/** Measures requests without encoding them, in the same way on the client and on the node. */
import type { CommandCall, InputSize } from "../commands/command.ts";
import type { AtomicBatch, AtomicItem } from "./atomic-batch.ts";
import type { KeyBounds } from "../model/keys/key.ts";
import type { ClientRequest } from "./requests.ts";

/** The allowance for the encoding of a command or batch. It must fit in `FRAME_OVERHEAD_BYTES`. */
const ENCODING_OVERHEAD_BYTES = 256 * 1024;
/** The approximate size of one encoded part besides its name and value. */
const PART_BYTES = 4;
/** The approximate size of the fixed fields of a check or an item. */
const ENTRY_BYTES = 8;
const NO_INPUT: InputSize = { parts: 0, bytes: 0 };

export function inputSizeOf({ command, input }: CommandCall): InputSize {
  return command.inputSize?.(input) ?? NO_INPUT;
}

/** Returns the approximate size of the encoded value or body. */
export function payloadBytes(request: ClientRequest): number {
  return request.value.length + (request.body ? bodyBytes(request, PART_BYTES) : 0);
}

export function callBytes(call: CommandCall, partBytes: number = PART_BYTES): number {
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

export function bodyBytes({ operation, body }: ClientRequest, partBytes: number): number {
  if (operation === "query" || operation === "mutate") return callBytes(body, partBytes);
  if (operation === "batch") return batchBytes(body, partBytes);
  return operation === "range" ? boundsBytes(body) : 0;
}

export function batchBytes(batch: AtomicBatch, partBytes: number): number {
  const { checks, items, preview, claim } = batch;
  let bytes = preview ? preview.key.length + callBytes(preview.query, partBytes) : 0;
  if (claim !== undefined) for (const key of claim) bytes += ENTRY_BYTES + key.length;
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
