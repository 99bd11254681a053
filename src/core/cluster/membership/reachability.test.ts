import assert from "node:assert/strict";
import { test } from "node:test";
import { nodeId } from "../../model/node-id.ts";
import type { Membership } from "./membership.ts";
import { Reachability } from "./reachability.ts";

const NAMES = ["slow", "degraded", "silent", "suspect"];

test("reachability: ranks slow, then degraded, then unresponsive or suspect peers, oldest first", () => {
  const down = new Map<string, number>();
  const membership = {
    isDown: (id: string, generation: number) => generation <= (down.get(id) ?? 0),
  };
  const reachability = new Reachability(
    membership as unknown as Membership,
    (id) => id === "degraded",
  );
  const order = (): string[] =>
    NAMES.toSorted(
      (one, other) => reachability.cost(nodeId(one)) - reachability.cost(nodeId(other)),
    );
  for (const name of NAMES) reachability.onConnected(nodeId(name), 1);
  for (const name of ["slow", "degraded"]) {
    for (let round = 0; round < 20; round++) reachability.onResponse(nodeId(name), 500);
  }
  reachability.onTimeout(nodeId("silent"), 1);
  reachability.onMemberState(nodeId("suspect"), "suspect");
  assert.deepEqual(order(), NAMES);
  const responsive = NAMES.filter((name) => reachability.isResponsive(nodeId(name)));
  assert.deepEqual(responsive, ["slow", "degraded"]);
  const healthy = NAMES.filter((name) => reachability.isHealthy(nodeId(name)));
  assert.deepEqual(healthy, ["slow"]);
  reachability.onTimeout(nodeId("silent"), 1);
  assert.deepEqual(order(), ["slow", "degraded", "suspect", "silent"]);

  // A response outweighs the suspicion.
  reachability.onResponse(nodeId("suspect"), 1);
  assert.ok(reachability.isHealthy(nodeId("suspect")));
  reachability.onMemberState(nodeId("suspect"), "suspect");
  assert.ok(!reachability.isResponsive(nodeId("suspect")));
  reachability.onMemberState(nodeId("suspect"), "alive");
  assert.ok(reachability.isHealthy(nodeId("suspect")));

  assert.ok(reachability.isConnected(nodeId("suspect")));
  down.set("suspect", 1);
  assert.ok(
    !reachability.isConnected(nodeId("suspect")),
    "the verdict overrides the open connection",
  );
  reachability.onConnected(nodeId("suspect"), 2);
  assert.ok(reachability.isConnected(nodeId("suspect")), "the peer has restarted");
});

test("reachability: unresponsive peers are retried in turn, including degraded ones", () => {
  const alive = { isDown: () => false };
  const reachability = new Reachability(alive as unknown as Membership, (id) => id === "degraded");
  const [degraded, unresponsive] = [nodeId("degraded"), nodeId("silent")];
  for (const id of [degraded, unresponsive]) reachability.onConnected(id, 1);
  reachability.onTimeout(degraded, 50);
  const asked: string[] = [];
  for (let count = 0; count < 5; count++) {
    const next =
      reachability.cost(unresponsive) < reachability.cost(degraded) ? unresponsive : degraded;
    asked.push(next);
    reachability.onTimeout(next, 50);
  }
  assert.deepEqual(asked, ["silent", "degraded", "silent", "degraded", "silent"]);
});

test("reachability: pending requests are cleared for a dead peer that is still connected", () => {
  const alive = { isDown: () => false };
  const reachability = new Reachability(alive as unknown as Membership, () => false);
  const id = nodeId("paused");
  reachability.onConnected(id, 1);
  const before = reachability.cost(id);
  for (const state of ["dead", "left"] as const) {
    for (let count = 0; count < 100; count++) reachability.onRequestSent(id);
    reachability.onMemberState(id, "suspect");
    reachability.onMemberState(id, state);
    reachability.onMemberState(id, "alive");
    assert.equal(reachability.cost(id), before);
  }
});
