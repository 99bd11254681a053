/**
 * The layout among the rows of a node: there is one once its cluster has gone over to another than
 * that of its birth. It is what counts then, whatever the settings say of members.
 */
import { KeptLayout } from "../../core/cluster/rebalance/kept-layout.ts";
import { OwnRows } from "../../core/cluster/rebalance/own-rows.ts";
import { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Engine } from "../../core/storage/engine.ts";

/** Before every one that was ever agreed on. */
const NONE = new Layout({
  epoch: 1,
  clusterId: "none",
  strategy: "none",
  replicas: 1,
  partitionCount: 16,
  nodes: [{ id: "none" as NodeId, address: "", weight: 1, zone: "" }],
  ownerIndexes: new Uint16Array(16),
});

export function changedLayout(rows: Engine): Layout | undefined {
  const own = new OwnRows({ get: rows.get.bind(rows), persist: () => {} }, { high: 0, low: 0 });
  const { current } = new KeptLayout(NONE, own, () => {});
  return current === NONE ? undefined : current;
}
