/** What the purging of tombstones observes of itself. */
import type { NodeId } from "../../model/ring/node-id.ts";

/**
 * How a round ended.
 *
 *     purged    every owner was told to forget what every member had found clear
 *     silent    somebody did not answer in time
 *     refused   somebody did not know of the round: it has started anew, or the layout has changed
 */
export type GcResult = "collected" | "unresponsive" | "rejected";

export type GcEvent =
  | { readonly kind: "gc-epoch-started"; readonly gcEpoch: number }
  | {
      readonly kind: "gc-round-finished";
      readonly result: GcResult;
      readonly candidates: number;
      readonly collected: number;
      /** Who did not answer, or refused. */
      readonly waitedFor: NodeId | undefined;
      readonly elapsedMs: number;
    };
