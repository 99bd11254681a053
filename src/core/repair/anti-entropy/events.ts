/**
 * The events that anti-entropy emits. A round's `keysUnchanged` should tend to zero, because it
 * counts records that were transferred without changing anything.
 */
import type { RoundRejectReason } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";

/**
 * How a round ended for its initiator. Only `in-sync` verifies the pair.
 *
 *     in-sync        the root hashes were equal
 *     repaired       records were transferred
 *     unstable       the differences changed during the round, or were too recent
 *     stuck          the differing rows are unreadable, or transferring them changed nothing
 *     unresponsive   the peer did not respond
 *     late           the round exceeded its time limit
 *     moved          the layout changed, the peer disconnected, or a refill has started
 */
export type AntiEntropyResult =
  | "in-sync"
  | "repaired"
  | "unstable"
  | "stuck"
  | "unresponsive"
  | "late"
  | "moved"
  | RoundRejectReason;

export type AntiEntropyEvent =
  | {
      readonly kind: "anti-entropy-finished";
      readonly partition: number;
      readonly peer: NodeId;
      readonly result: AntiEntropyResult;
      readonly keysCompared: number;
      readonly keysMoved: number;
      readonly keysUnchanged: number;
      /** Keys that were skipped because they were written recently. */
      readonly keysRecent: number;
      /** Keys that are unreadable on one side and have no readable copy on the other. */
      readonly keysStuck: number;
      readonly elapsedMs: number;
    }
  | { readonly kind: "verified-in-sync"; readonly partition: number; readonly peer: NodeId }
  | {
      readonly kind: "anti-entropy-declined";
      readonly peer: NodeId;
      readonly partition: number;
      readonly reason: RoundRejectReason;
    };
