/** Checks a request against `valueBytesMax`, in the same way on the client and on the node. */
import { decodeMutation } from "../model/crdt/mutation.ts";
import type { ClientRequest } from "./requests.ts";

/** The allowance for the encoding of a mutation. It must fit in `FRAME_OVERHEAD_BYTES`. */
const MUTATION_OVERHEAD_BYTES = 256 * 1024;

/**
 * Returns the size of the request's value if it exceeds the limit. A mutation counts with the
 * values and names that it carries, so that `update` accepts every value that `put` accepts.
 */
export function excessValueBytes(
  { operation, value }: ClientRequest,
  bytesMax: number,
): number | undefined {
  if (value.length <= bytesMax) return undefined;
  const mayFit = operation === "mutate" && value.length <= bytesMax + MUTATION_OVERHEAD_BYTES;
  const steps = mayFit ? decodeMutation(value)?.steps : undefined;
  if (steps === undefined) return value.length;
  let bytes = 0;
  for (const step of steps) {
    if ("value" in step) bytes += step.value.length;
    if ("path" in step) bytes += step.path.length;
  }
  return bytes > bytesMax ? bytes : undefined;
}
