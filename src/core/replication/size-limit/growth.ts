/** Estimates how much a write changes the size of its bucket, from the rows of its coordinator. */
import { decodeMutation } from "../../model/crdt/mutation.ts";
import { type AtomicItem, decodeBatch } from "../../protocol/atomic-batch.ts";
import type { BucketMode, ClientRequest } from "../../protocol/requests.ts";
import type { RecencyIndex, Size } from "./recency-index.ts";

/** The request must be one that adds data. The result is negative if it frees more than it adds. */
export function growthOf(request: ClientRequest, index: RecencyIndex, partition: number): Size {
  const { operation, key, value, mode } = request;
  if (operation === "batch") {
    const total = { keys: 0, bytes: 0 };
    for (const item of decodeBatch(value) ?? []) {
      const { keys, bytes } = itemGrowth(item, mode, index.rowBytes(partition, item.key));
      total.keys += keys;
      total.bytes += bytes;
    }
    return total;
  }
  const before = index.rowBytes(partition, key);
  if (operation === "put") {
    return rowGrowth(key.length + value.length, before, replacesRow(mode, request.context));
  }
  const replace = decodeMutation(value)?.steps.find((step) => step.kind === "replace");
  return rowGrowth(key.length + (replace?.value ?? value).length, before, replace !== undefined);
}

function itemGrowth(item: AtomicItem, mode: BucketMode, before: number | undefined): Size {
  const { operation, key, value, context } = item;
  if (operation === "delete") return { keys: before === undefined ? 0 : -1, bytes: -(before ?? 0) };
  return rowGrowth(key.length + value.length, before, replacesRow(mode, context));
}

function rowGrowth(written: number, before: number | undefined, isReplaced: boolean): Size {
  if (before === undefined) return { keys: 1, bytes: written };
  return { keys: 0, bytes: isReplaced ? written - before : written };
}

/** In the modes that keep siblings, a put without a context adds one. */
function replacesRow(mode: BucketMode, context: Uint8Array): boolean {
  return context.length > 0 || (mode !== "siblings" && mode !== "merge");
}
