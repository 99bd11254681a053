/** What a node observes of the cluster's way from one layout to another. */
import type { NodeId } from "../../model/ring/node-id.ts";

export type LayoutEvent =
  | { readonly kind: "layout-adopted"; readonly epoch: number }
  /** This node has all rows of a partition that it is about to own. */
  | {
      readonly kind: "partition-received";
      readonly partition: number;
      readonly from: readonly NodeId[];
      /** Old owners whose rows were needed, and that were away for too long. */
      readonly without: readonly NodeId[];
      readonly rows: number;
      readonly bytes: number;
      readonly elapsedMs: number;
    }
  /** Rows of a partition that it does not own any more are gone. */
  | { readonly kind: "stale-partition-erased"; readonly partition: number; readonly rows: number };
