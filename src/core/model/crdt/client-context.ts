/** The causal context that a client receives for a record. */
import { type CausalContext, contextOf } from "../causality/context.ts";
import type { CausalRecord } from "../causality/record.ts";
import { hasMarker } from "./data-type.ts";

/**
 * A client normally receives the record's whole context, so that its next write replaces all that
 * the record holds. A large collection is the exception. Its record is only the header, and most of
 * its parts are in other rows, the chunks. The header has the key's TTL and the marker, a dot which
 * shows that chunks exist. A write that replaced those two dots on a replica without the chunks
 * would leave the chunks behind. The context of a header therefore covers only its plain values.
 */
export function clientContextOf(record: CausalRecord): CausalContext {
  if (!hasMarker(record)) return record.context;
  return contextOf(record.dots.filter(({ path }) => path === ""));
}
