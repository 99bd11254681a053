/**
 * The order in which fallback nodes are chosen to store a hint for an unreachable replica.
 *
 *     owners of the partition     a (zone 1)  b (zone 2)  c (zone 2)
 *     other nodes, by hash        e (zone 2)  d (zone 3)  f (zone 1)
 *     fallback order              d           e           f            zones without an owner first
 *
 * The hash order is the same on every node, so all coordinators try the same fallback first. It
 * differs between partitions, so the hints for a dead node are spread over the cluster. Only one
 * process per node is eligible, so a sloppy quorum never counts a machine twice.
 */
import { hash32OfString } from "../../base/hashes/hash.ts";
import type { Layout } from "./layout.ts";
import type { NodeId } from "../node-id.ts";

export class Fallbacks {
  #layout: Layout | undefined = undefined;
  #orders: Map<number, readonly NodeId[]> = new Map();

  /**
   * Returns the fallbacks of a partition. The order is computed lazily, because replicas are
   * usually reachable.
   */
  of(layout: Layout, partition: number): readonly NodeId[] {
    if (layout !== this.#layout) {
      this.#layout = layout;
      this.#orders = new Map();
    }
    let order = this.#orders.get(partition);
    if (order === undefined) {
      order = fallbackOrder(layout, partition);
      this.#orders.set(partition, order);
    }
    return order;
  }
}

function fallbackOrder(layout: Layout, partition: number): readonly NodeId[] {
  const { owners, all } = layout.holders(partition);
  const zones = new Set(owners.map((owner) => layout.node(owner)?.zone));
  return layout.nodes
    .filter(({ id }) => !all.includes(id) && layout.isProcessFor(id, partition))
    .map(({ id, zone }) => ({
      id,
      sharesZone: zones.has(zone),
      rank: hash32OfString(id, partition),
    }))
    .sort((left, right) => {
      return Number(left.sharesZone) - Number(right.sharesZone) || left.rank - right.rank;
    })
    .map(({ id }) => id);
}
