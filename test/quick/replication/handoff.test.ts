/** Hinted handoff on core nodes: hints for former replicas, and rotation of fallbacks. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { layoutResponse } from "#src/core/cluster/rebalance/messages.ts";
import { nodeId } from "#src/core/model/node-id.ts";
import { SmallCluster } from "../../support/scenarios/small-cluster.ts";

const WITH_HINTS = { hintBytesMax: 1e6, hintBytesPerTargetMax: 1e6 } as const;

function keysFor(cluster: SmallCluster, at: string, target: string): number {
  const { targets } = cluster.at(at).node.hints(cluster.now, { kind: "list" });
  return targets.find((each) => each.target === nodeId(target))?.keys ?? 0;
}

test("handoff: hints for a former replica go to the current replicas, including the local one", () => {
  const cluster = new SmallCluster({ owners: 3, others: 1, config: WITH_HINTS });
  for (const name of ["a", "b", "x"]) cluster.at(name).node.start(cluster.now);
  cluster.runFor(100);
  cluster.disconnect("a", "c");
  cluster.disconnect("b", "c");
  // No fallback is reachable, so a stores the hint. b also misses the write.
  cluster.disconnect("a", "x");
  cluster.disconnect("a", "b");
  cluster.put("a", "v", { w: 1 });
  assert.equal(keysFor(cluster, "a", "c"), 1);
  cluster.connect("a", "b");
  cluster.connect("a", "x");
  const next = cluster.layout(2, ["a", "b", "x", "c"], 3);
  for (const to of ["a", "b", "x"]) cluster.receive("c", to, layoutResponse(next));
  cluster.runFor(20_000);
  assert.equal(keysFor(cluster, "a", "c"), 0);
  for (const name of ["a", "b", "x"]) assert.deepEqual(cluster.at(name).values(), ["v"], name);
});

test("handoff: rotates through unresponsive fallbacks when each request has time for only one", () => {
  const cluster = new SmallCluster({ owners: 3, others: 3, config: WITH_HINTS });
  cluster.disconnect("a", "c");
  const requested: string[] = [];
  const put = (): void => {
    cluster.submit("a", { operation: "put", w: 3, timeoutMs: 100 });
    cluster.acceptWrites("b");
    requested.push(...cluster.drop({ kind: "hint" }).map(({ to }) => to));
    cluster.run();
    cluster.advance(100);
  };
  for (let count = 0; count < 6; count++) put();
  assert.equal(new Set(requested.slice(0, 3)).size, 3);
  assert.deepEqual(requested.slice(3), requested.slice(0, 3));
  // A fallback that responds is preferred over those that do not.
  cluster.submit("a", { operation: "put", w: 3, timeoutMs: 100 });
  cluster.acceptWrites("b");
  const [hint] = cluster.waiting({ kind: "hint" });
  cluster.run();
  cluster.advance(100);
  put();
  assert.equal(requested.at(-1), hint!.to);
});
