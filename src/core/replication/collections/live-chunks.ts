/** A bounded search for a chunk with live parts, which does not load the collection. */
import { isTombstoneRecord } from "../../model/causality/record-codec.ts";
import { type Key, chunkPrefix, prefixBounds } from "../../model/ring/key.ts";
import type { RowRead } from "../../storage/engine.ts";
import type { CollectionsEnv } from "./env.ts";

/** Returns "unknown" if the first page has only tombstones. A damaged chunk counts as live. */
export function findLiveChunk(
  { store, config }: CollectionsEnv,
  partition: number,
  key: Key,
): "found" | "none" | "unknown" {
  const { from, to } = prefixBounds(chunkPrefix(key));
  const [first] = store.range(partition, from, to, 1);
  if (first === undefined) return "none";
  if (isLive(first)) return "found";
  const rows = store.range(partition, from, to, config.pageRows);
  if (rows.some(isLive)) return "found";
  return rows.length < config.pageRows ? "none" : "unknown";
}

function isLive({ record }: { readonly record: RowRead }): boolean {
  return typeof record !== "object" || !isTombstoneRecord(record);
}
