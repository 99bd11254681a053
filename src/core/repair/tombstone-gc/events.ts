/** The events that tombstone GC emits. */
import type { NodeId } from "../../model/node-id.ts";

/**
 * How a GC round ended.
 *
 *     collected      the replicas removed the tombstones, if any, that no member had blocked
 *     unresponsive   a member did not respond in time
 *     rejected       a member did not know the round, because it restarted or the layout changed
 */
export type GcResult = "collected" | "unresponsive" | "rejected";

export type GcEvent =
  | { readonly kind: "gc-epoch-started"; readonly gcEpoch: number }
  | {
      readonly kind: "gc-round-finished";
      readonly result: GcResult;
      readonly candidates: number;
      readonly collected: number;
      /** The member that did not respond or rejected the round. */
      readonly waitedFor: NodeId | undefined;
      readonly elapsedMs: number;
    };
