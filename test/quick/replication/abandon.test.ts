/** Requests whose client disconnects while waiting, and nodes that resume after a stall. */
import assert from "node:assert/strict";
import { test } from "node:test";
import {
  KEY,
  LINEARIZABLE_KEY,
  SmallCluster,
  valuesOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";

test("abandon: an abandoned read frees its permit immediately and queries no more replicas", () => {
  for (const session of [false, true]) {
    const cluster = new SmallCluster({ config: { inFlightMax: 1 } });
    const id = cluster.submit("a", { operation: "get", session });
    cluster.drop({ kind: "read" });
    const { node } = cluster.at("a");
    node.abandon(cluster.now, new Set([id]));
    assert.equal(kindOrCode(cluster.reply(id)), "QUORUM_NOT_MET");
    cluster.advance(500);
    assert.deepEqual(cluster.waiting({ kind: "read" }), []);
    assert.equal(kindOrCode(cluster.get("a")), "not-found");
    cluster.finish();
  }
});

test("abandon: a write continues, even in its prepare phase", () => {
  const cluster = new SmallCluster();
  const put = cluster.submit("a", { operation: "put", value: Uint8Array.of(118) });
  cluster.at("a").node.abandon(cluster.now, new Set([put]));
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(put)), "stored");
  const deletion = cluster.submit("a", { operation: "delete" });
  cluster.at("a").node.abandon(cluster.now, new Set([deletion]));
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(deletion)), "deleted");
  assert.deepEqual(valuesOf(cluster.get("b")), []);
  const { context } = cluster.get("a");
  const deleteWithContext = cluster.submit("a", { operation: "delete", context });
  cluster.at("a").node.abandon(cluster.now, new Set([deleteWithContext]));
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(deleteWithContext)), "deleted");
  cluster.finish();
});

test("abandon: a forwarded read is canceled, but a forwarded write is not", () => {
  const cluster = new SmallCluster({ others: 1 });
  const get = cluster.submit("x", { operation: "get" });
  const put = cluster.submit("x", { operation: "put", value: Uint8Array.of(118) });
  cluster.at("x").node.abandon(cluster.now, new Set([get]));
  cluster.at("x").node.abandon(cluster.now, new Set([put]));
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(get)), "QUORUM_NOT_MET");
  assert.equal(kindOrCode(cluster.reply(put)), "stored");
  cluster.finish();
});

test("abandon: ignores the ID of another client's, an unknown or a completed request", () => {
  const cluster = new SmallCluster({ others: 1 });
  const get = cluster.submit("x", { operation: "get" });
  cluster.deliver();
  for (const name of ["a", "b", "c"]) cluster.at(name).node.abandon(cluster.now, new Set([get]));
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(get)), "not-found");
  cluster.at("x").node.abandon(cluster.now, new Set([get]));
  cluster.at("x").node.abandon(cluster.now, new Set([999]));
  cluster.finish();
});

test("stall: requests that expired during a stall are dropped and counted, later ones are served", () => {
  const cluster = new SmallCluster();
  const { node } = cluster.at("b");
  node.start(cluster.now);
  const short = { timeoutMs: 300, value: Uint8Array.of(118) };
  const put = cluster.submit("a", { operation: "put", ...short });
  cluster.submit("a", { operation: "get", ...short });
  const toB = cluster.drop({ to: "b" });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(put)), "stored", "stored by the other two replicas");
  node.advance(cluster.now + 3_000, cluster.now);
  for (const { message } of toB) node.receive(cluster.now + 3_000, cluster.names[0]!, message);
  const reasons = cluster
    .at("b")
    .eventsOf("message-dropped")
    .map(({ reason }) => reason);
  assert.deepEqual(reasons.slice(-2), ["expired", "expired"]);
  assert.deepEqual(cluster.at("b").values(KEY), []);
  for (const { message } of toB) node.receive(cluster.now + 3_400, cluster.names[0]!, message);
  assert.deepEqual(cluster.at("b").values(KEY), ["v"], "accepted once the backlog has been read");
});

test("stall: a forwarded linearizable request is not dropped after a stall", () => {
  const cluster = new SmallCluster();
  cluster.submit("b", { operation: "get", key: LINEARIZABLE_KEY });
  const [forward] = cluster.drop({ to: "a" });
  assert.equal(forward?.message.kind, "forward-request");
  const { node } = cluster.at("a");
  node.start(cluster.now);
  node.advance(cluster.now + 10_000, cluster.now);
  node.receive(cluster.now + 10_000, cluster.names[1]!, forward.message);
  assert.deepEqual(cluster.at("a").eventsOf("message-dropped"), []);
});
