import assert from "node:assert/strict";
import { test } from "node:test";
import { balancedPlacement } from "../../model/ring/placement/balanced-placement.ts";
import { Catalogue } from "../../model/buckets/catalogue.ts";
import { keyOf } from "../../model/keys/key.ts";
import { Layout } from "../../model/ring/layout.ts";
import { nodeId } from "../../model/node-id.ts";
import { planLayout } from "../../model/ring/placement/placement.ts";
import { DEFAULT_CONFIG } from "../../protocol/config.ts";
import { clientRequest } from "../../protocol/requests.ts";
import type { Liveness } from "../../quorum/env.ts";
import { checkSpace } from "./check-space.ts";

test("space check: a write needs as many replicas with space as the W of its bucket", () => {
  const ids = ["n0", "n1", "n2"].map(nodeId);
  const nodes = ids.map((id) => ({ id, address: "", weight: 1, zone: "" }));
  const head = { epoch: 1, clusterId: "test", replicas: 3, partitionCount: 16, nodes };
  const catalogue = new Catalogue([
    ["all", { kind: "dynamo", w: "all" }],
    ["one", { kind: "dynamo", w: "one" }],
  ]);
  const layout = new Layout({ ...(planLayout(balancedPlacement, head) as Layout).data, catalogue });
  const liveness = { isConnected: () => true } as unknown as Liveness;
  const resolver = { config: DEFAULT_CONFIG, self: ids[0]!, liveness };
  const refusedBuckets = (fullCount: number): readonly string[] =>
    ["all", "undeclared", "one"].filter((bucket) => {
      const request = clientRequest({ operation: "put", key: keyOf(bucket, "k") });
      const full = new Map(ids.slice(0, fullCount).map((id) => [id, "disk"] as const));
      return checkSpace(layout, request, resolver, full)?.code === "DISK_FULL";
    });
  assert.deepEqual([0, 1, 2, 3].map(refusedBuckets), [
    [],
    ["all"],
    ["all", "undeclared"],
    ["all", "undeclared", "one"],
  ]);
  // Beside one full replica, another one has not been met yet, is dead, or has been lost.
  const codes = ["unmet", "dead", "lost"].map((state) => {
    const cut = {
      isConnected: (id: string) => id !== ids[2],
      isDown: () => state === "dead",
      generationOf: () => Number(state === "lost"),
    };
    const request = clientRequest({ operation: "put", key: keyOf("undeclared", "k") });
    const own = { ...resolver, liveness: cut as unknown as Liveness };
    return checkSpace(layout, request, own, new Map([[ids[0]!, "disk"]]))?.code;
  });
  assert.deepEqual(codes, ["QUORUM_NOT_MET", "DISK_FULL", "DISK_FULL"]);
});
