/** Events that a node emits during a layout change or a refill. */
import type { Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";

export type LayoutEvent =
  | { readonly kind: "layout-adopted"; readonly epoch: number }
  /** The leader proposes to replace a dead node, with a standby or with the remaining nodes. */
  | {
      readonly kind: "replacement-proposed";
      readonly member: NodeId;
      readonly standby: string | undefined;
    }
  /** This node has learned the cluster's layout after its start, and now serves requests. */
  | { readonly kind: "layout-known"; readonly epoch: number }
  /** This node has received all rows of a partition that it is about to own. */
  | {
      readonly kind: "partition-received";
      readonly partition: number;
      readonly from: readonly NodeId[];
      /**
       * Old owners that were needed as sources, but were skipped because they were down too long.
       */
      readonly without: readonly NodeId[];
      readonly rows: number;
      readonly bytes: number;
      readonly elapsedMs: number;
    }
  /** Most replicas of this key were declared lost, and its surviving copy is damaged. */
  | { readonly kind: "key-lost"; readonly partition: number; readonly key: Key }
  /** These partitions of an empty or restored node count toward read quorums again. */
  | {
      readonly kind: "partitions-refilled";
      readonly partitions: readonly number[];
      /** Replicas that were not read because they were down. */
      readonly without: readonly NodeId[];
    }
  /** This node has lost its rows, and has found no complete replica of these partitions. */
  | { readonly kind: "partitions-lost"; readonly count: number }
  /** This node has refilled all partitions that it owns. */
  | { readonly kind: "refill-completed"; readonly rows: number; readonly elapsedMs: number }
  /** This node has erased the rows of a partition that it no longer owns. */
  | { readonly kind: "stale-partition-erased"; readonly partition: number; readonly rows: number };
