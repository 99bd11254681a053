/** Checks a request against `valueBytesMax`, in the same way on the client and on the node. */
import { decodeMutation } from "../model/crdt/mutation.ts";
import { decodeAtomicBatch } from "./atomic-batch.ts";
import type { ClientRequest } from "./requests.ts";

/** The allowance for the encoding of a mutation or batch. It must fit in `FRAME_OVERHEAD_BYTES`. */
const ENCODING_OVERHEAD_BYTES = 256 * 1024;

/**
 * Returns the size of the request's value if it exceeds the limit. A mutation or a batch counts
 * with the values and names that it carries, so that `update` accepts every value that `put`
 * accepts.
 */
export function excessValueBytes(request: ClientRequest, bytesMax: number): number | undefined {
  const { length } = request.value;
  if (length <= bytesMax) return undefined;
  const bytes = length <= bytesMax + ENCODING_OVERHEAD_BYTES ? carriedBytes(request) : length;
  return bytes > bytesMax ? bytes : undefined;
}

function carriedBytes({ operation, value }: Pick<ClientRequest, "operation" | "value">): number {
  const items = operation === "batch" ? decodeAtomicBatch(value)?.items : undefined;
  if (items !== undefined) return items.reduce((sum, item) => sum + carriedBytes(item), 0);
  const steps = operation === "mutate" ? decodeMutation(value)?.steps : undefined;
  if (steps === undefined) return value.length;
  let bytes = 0;
  for (const step of steps) {
    if ("value" in step) bytes += step.value.length;
    if ("path" in step) bytes += step.path.length;
  }
  return bytes;
}
