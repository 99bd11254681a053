/** Separates the writes that a full node or bucket rejects from those that can free space. */
import { type AtomicItem, writtenItemsOf } from "./atomic-batch.ts";
import type { ClientRequest } from "./requests.ts";

export function addsData(write: ClientRequest | AtomicItem): boolean {
  if (write.operation === "batch") return writtenItemsOf(write.body).some(addsData);
  if (write.operation === "mutate") return write.body.command.effect === "write";
  return write.operation === "put";
}
