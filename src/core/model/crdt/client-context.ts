/** The causal context that a client receives for a record. */
import { type CausalContext, contextOf } from "../causality/context.ts";
import type { CausalRecord } from "../causality/record.ts";
import { hasMarker } from "./data-type.ts";

/**
 * For the header of a large collection, it covers only the key's plain values. A write that covered
 * the marker or the TTL through a replica without the chunks would leave those chunks behind.
 */
export function clientContextOf(record: CausalRecord): CausalContext {
  if (!hasMarker(record)) return record.context;
  return contextOf(record.dots.filter(({ path }) => path === ""));
}
