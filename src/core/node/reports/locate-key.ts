/** Finds the position of a key on the ring and its preference list. */
import { Fallbacks } from "../../model/ring/fallbacks.ts";
import type { Key } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { nodeOf } from "../../model/node-id.ts";
import { SLOT_COUNT, slotOf } from "../../model/ring/slot.ts";
import type { KeyLocation } from "./cluster-view.ts";

export function locateKey(layout: Layout, key: Key): KeyLocation {
  const slot = slotOf(key);
  const partition = layout.partitioner.of(key);
  const isSharded = layout.partitioner.groupPartitionOf(key) === undefined;
  const replicas = layout.owners(partition);
  return {
    slot,
    partition,
    position: (isSharded ? slot : layout.partitioner.firstSlotOf(partition)) / SLOT_COUNT,
    replicas: replicas.map(nodeOf),
    pending: layout
      .nextOwners(partition)
      .filter((id) => !replicas.includes(id))
      .map(nodeOf),
    fallbacks: new Fallbacks().of(layout, partition).slice(0, replicas.length).map(nodeOf),
  };
}
