/**
 * The admin commands for a node's hints (`gramme hints`) and their result.
 *
 *     list      returns the amount of hints and the delivery state for each target
 *     deliver   starts delivery to reachable targets now, skipping any delay or backoff
 *     drop      permanently deletes the hints for one target
 *
 * Every command returns the list immediately, so a caller polls to follow a delivery or a drop.
 */
import type { NodeId } from "../../model/node-id.ts";
import type { Count } from "../../base/count.ts";

export type HintCommand =
  | { readonly kind: "list" }
  /** Without a target, the command applies to all targets. */
  | { readonly kind: "deliver"; readonly target: NodeId | undefined }
  | { readonly kind: "drop"; readonly target: NodeId };

/**
 * `waiting`: the target is down, or the delivery delay is running. `backing-off`: the target
 * rejected a hint or did not respond.
 */
export const HINT_STATES = ["waiting", "delivering", "backing-off", "dropping"] as const;
export type HintState = (typeof HINT_STATES)[number];

/** The hints stored for one target. */
export interface TargetHints {
  readonly target: NodeId;
  readonly keys: Count;
  /** The total size of the keys and records. */
  readonly bytes: Count;
  readonly state: HintState;
  /** How long the target has been unreachable during this boot, or undefined if it is reachable. */
  readonly downMs: Count | undefined;
  /** The hints that the target acknowledged in about the last second. */
  readonly rowsPerSecond: Count;
}

export interface HintReport {
  /**
   * Whether the node has finished counting its stored hints after startup. Until then, the numbers
   * may be too low.
   */
  readonly isCounted: boolean;
  /** In ascending order of node ID. */
  readonly targets: readonly TargetHints[];
}
