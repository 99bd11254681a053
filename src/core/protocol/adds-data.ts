/** Separates the writes that a full node or bucket rejects from those that can free space. */
import { isInternalKey } from "../commands/job-record.ts";
import { UPDATE_JOB_SIGNATURE } from "../commands/signatures.ts";
import type { Catalogue } from "../model/buckets/catalogue.ts";
import { isQueue } from "../model/buckets/index-definition.ts";
import { type AtomicItem, writtenItemsOf } from "./atomic-batch.ts";
import { internalKey } from "./enqueue-items.ts";
import type { ClientRequest } from "./requests.ts";

export function addsData(write: ClientRequest | AtomicItem): boolean {
  if (write.operation === "batch") return writtenItemsOf(write.body).some(addsData);
  if (write.operation === "mutate") return write.body.command.effect === "write";
  return write.operation === "put";
}

/**
 * Whether a write adds only what the workers of a queue need to end its jobs: changes of jobs that
 * exist, dead letters, triggers and list entries. A client can repeat these without an end, so they
 * must not use the reserve, to which no memory limit applies.
 */
export function drainsQueue(catalogue: Catalogue, write: ClientRequest | AtomicItem): boolean {
  if (write.operation === "batch") {
    return writtenItemsOf(write.body).every((item) => drainsQueue(catalogue, item));
  }
  if (!addsData(write)) return true;
  const { key } = write;
  if (!isQueue(catalogue.of(key))) return false;
  if (isInternalKey(key)) return key !== internalKey(key, "schedule");
  return write.operation === "mutate" && write.body.command.name === UPDATE_JOB_SIGNATURE.name;
}
