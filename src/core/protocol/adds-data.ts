/** Separates the writes that a full node or bucket rejects from those that can free space. */
import { decodeMutation, type MutationStep } from "../model/crdt/mutation.ts";
import { decodeAtomicBatch, writtenItemsOf } from "./atomic-batch.ts";
import type { ClientRequest } from "./requests.ts";

const ADDS_DATA: Readonly<Record<MutationStep["kind"], boolean>> = {
  put: true,
  add: true,
  replace: true,
  push: true,
  "put-score": true,
  "put-member": true,
  append: true,
  trim: false,
  pop: false,
  "remove-range": false,
  remove: false,
  clear: false,
  "expire-at": false,
  "expire-after": false,
  "ensure-expiry": false,
  require: false,
};

export function addsData({
  operation,
  value,
}: Pick<ClientRequest, "operation" | "value">): boolean {
  if (operation === "batch") return writtenItemsOf(decodeAtomicBatch(value)).some(addsData);
  if (operation !== "mutate") return operation === "put";
  // The coordinator reports a malformed mutation.
  const steps = decodeMutation(value)?.steps ?? [];
  return steps.some(({ kind }) => ADDS_DATA[kind]);
}
