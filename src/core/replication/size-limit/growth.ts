/** Estimates how much a write changes the size of its bucket, from the rows of its coordinator. */
import type { Key } from "../../model/ring/key.ts";
import { addsData } from "../../protocol/adds-data.ts";
import type { AtomicItem } from "../../protocol/atomic-batch.ts";
import { callBytes } from "../../protocol/request-size.ts";
import { paddedBytes } from "../../protocol/request-memory.ts";
import type { BucketMode, ClientRequest } from "../../protocol/requests.ts";
import type { RecencyIndex, Size } from "./recency-index.ts";

/** The request must be one that adds data. The result is negative if it frees more than it adds. */
export function growthOf(request: ClientRequest, index: RecencyIndex, partition: number): Size {
  const writes = request.operation === "batch" ? request.body.items : [request];
  /** The size of each written row after the writes so far, or undefined if it is deleted. */
  const rows = new Map<Key, number | undefined>();
  for (const write of writes) {
    const before = rows.has(write.key) ? rows.get(write.key) : index.rowBytes(partition, write.key);
    rows.set(write.key, rowBytesAfter(write, request.mode, before));
  }
  const total = { keys: 0, bytes: 0 };
  for (const [key, after] of rows) {
    const before = index.rowBytes(partition, key);
    total.keys += Number(after !== undefined) - Number(before !== undefined);
    total.bytes += (after ?? 0) - (before ?? 0);
  }
  return total;
}

function rowBytesAfter(
  write: AtomicItem | ClientRequest,
  mode: BucketMode,
  before: number | undefined,
): number | undefined {
  const { operation, key, value, context } = write;
  if (operation === "delete") return undefined;
  if (write.operation !== "mutate") {
    return key.length + value.length + (replacesRow(mode, context) ? 0 : (before ?? 0));
  }
  const replacement = write.body.command.replacement?.(write.body.input);
  if (!addsData(write)) return replacement === null ? undefined : before;
  const padded = paddedBytes(write);
  if (padded > 0) return Math.max(key.length + padded + callBytes(write.body), before ?? 0);
  return key.length + (replacement?.length ?? callBytes(write.body) + (before ?? 0));
}

/** In the modes that keep siblings, a put without a context adds one. */
function replacesRow(mode: BucketMode, context: Uint8Array): boolean {
  return context.length > 0 || (mode !== "siblings" && mode !== "merge");
}
