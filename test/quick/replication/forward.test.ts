import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_CONFIG } from "#src/core/protocol/config.ts";
import { failed, type Outcome } from "#src/core/protocol/outcomes.ts";
import {
  bytesOf,
  KEY,
  SmallCluster,
  valuesOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";

test("forward: a non-replica node serves every operation through one replica", () => {
  const cluster = new SmallCluster({ others: 1 });
  const stored = cluster.put("x", "one");
  assert.ok(stored.kind === "stored" && stored.receipt.coordinator !== "x");
  const found = cluster.get("x");
  assert.deepEqual(valuesOf(found), ["one"]);
  assert.equal(kindOrCode(cluster.put("x", "two", { context: found.context })), "stored");
  assert.deepEqual(valuesOf(cluster.get("a")), ["two"]);
  const deleted = cluster.delete("x");
  assert.ok(deleted.kind === "deleted" && deleted.existed);
  assert.equal(kindOrCode(cluster.get("x")), "not-found");
  assert.deepEqual(cluster.at("x").values(), []);
  cluster.finish();
});

test("forward: sends the whole request and its remaining time to the preferred coordinator", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.put("a", "zero");
  const { context } = cluster.get("a");
  const options = {
    value: bytesOf("v"),
    context,
    r: 1,
    w: 3,
    pr: 2,
    pw: "all",
    session: true,
    ttlMs: 900,
    traceparent: `00-${"1".repeat(32)}-${"2".repeat(16)}-01`,
  } as const;
  cluster.submit("x", { operation: "put", timeoutMs: 700, wallMs: 42, ...options });
  const forwarded = cluster.waiting({ kind: "forward-request" });
  assert.deepEqual(
    forwarded.map(({ to }) => to),
    ["a"],
  );
  const { message } = forwarded[0]!;
  assert.ok(message.kind === "forward-request");
  const { id, ...rest } = message.request;
  assert.ok(id > 0);
  const expected = { operation: "put", key: KEY, timeoutMs: 700, wallMs: 42, forwarded: true };
  const defaults = {
    ignoresContext: false,
    isOrdered: false,
    isUnconfirmed: false,
    isShared: false,
    statedKind: undefined,
    declined: 0,
    call: undefined,
    body: undefined,
    later: [],
  };
  assert.deepEqual(rest, { ...expected, ...options, ...defaults });
  assert.equal(cluster.at("x").eventsOf("request-forwarded").length, 1);
  cluster.finish();
});

test("forward: a get uses another replica when the preferred one is busy", () => {
  const cluster = new SmallCluster({ others: 1 });
  const targets = new Set<string>();
  for (let count = 0; count < 6; count++) {
    cluster.submit("x", { operation: "get" });
    for (const { to } of cluster.drop({ kind: "forward-request" })) targets.add(to);
  }
  assert.deepEqual([...targets].sort(), ["a", "b", "c"]);
  cluster.advance(2000);
  cluster.finish();
});

test("forward: rotates through unresponsive replicas, including the preferred coordinator", () => {
  const cluster = new SmallCluster({ others: 1 });
  const requested: string[] = [];
  for (let count = 0; count < 6; count++) {
    cluster.submit("x", { operation: "put", timeoutMs: 50 });
    requested.push(...cluster.drop({ kind: "forward-request" }).map(({ to }) => to));
    cluster.advance(50);
  }
  assert.deepEqual(requested, ["a", "b", "c", "a", "b", "c"]);
  cluster.finish();
});

test("forward: a forwarded request is never forwarded again", () => {
  const cluster = new SmallCluster({ others: 2 });
  // In a newer layout, which x has not received, none of the three is a replica.
  const moved = cluster.layout(2, ["d", "e", "f", "a", "b", "c", "x", "y"], 3);
  for (const name of "abc") {
    cluster.receive("y", name, { kind: "layout-response", isProvisional: false, layout: moved });
  }
  cluster.run();
  const outcome = cluster.get("x");
  assert.equal(kindOrCode(outcome), "NOT_OWNER");
  for (const name of "abc") assert.deepEqual(cluster.at(name).eventsOf("request-forwarded"), []);
  assert.equal(cluster.at("x").eventsOf("request-forwarded").length, 3, "each replica was tried");
  cluster.finish();
});

test("forward: a read moves to the next replica on disconnection, until none is left", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.put("a", "v");
  const id = cluster.submit("x", { operation: "get" });
  cluster.disconnect("x", "a");
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["v"]);
  const last = cluster.submit("x", { operation: "get" });
  cluster.drop({ kind: "forward-request" });
  cluster.disconnect("x", "b");
  cluster.drop({ kind: "forward-request" });
  cluster.disconnect("x", "c");
  assert.equal(kindOrCode(cluster.reply(last)), "QUORUM_NOT_MET");
  assert.equal(
    kindOrCode(cluster.put("x", "w")),
    "QUORUM_NOT_MET",
    "no replica is left to forward to",
  );
  cluster.finish();
});

test("forward: a write is not resent after a disconnection, because it may have executed", () => {
  for (const operation of ["put", "delete"] as const) {
    const cluster = new SmallCluster({ others: 1 });
    cluster.put("a", "v");
    const id = cluster.submit("x", { operation });
    cluster.disconnect("x", "a");
    assert.equal(kindOrCode(cluster.reply(id)), "OUTCOME_UNKNOWN");
    assert.deepEqual(cluster.waiting({ kind: "forward-request" }), []);
    cluster.finish();
  }
});

test("forward: a replica that disconnected with writes in flight is preferred again on reconnection", () => {
  const cluster = new SmallCluster({ others: 1 });
  const requested = (): string[] =>
    cluster.waiting({ kind: "forward-request" }).map(({ to }) => to);
  cluster.submit("x", { operation: "put", value: bytesOf("v") });
  assert.deepEqual(requested(), ["a"]);
  cluster.advance(500);
  cluster.disconnect("x", "a");
  cluster.connect("x", "a");
  cluster.submit("x", { operation: "put", value: bytesOf("w") });
  assert.deepEqual(requested(), ["a"]);
  cluster.finish();
});

test("forward: a timeout is OUTCOME_UNKNOWN for a write and QUORUM_NOT_MET for a read", () => {
  for (const [operation, code] of [
    ["get", "QUORUM_NOT_MET"],
    ["put", "OUTCOME_UNKNOWN"],
    ["delete", "OUTCOME_UNKNOWN"],
  ] as const) {
    const cluster = new SmallCluster({ others: 1 });
    const id = cluster.submit("x", { operation, timeoutMs: 50 });
    cluster.drop();
    cluster.advance(49);
    assert.ok(!cluster.replies.has(id));
    cluster.advance(1);
    assert.equal(kindOrCode(cluster.reply(id)), code);
    cluster.finish();
  }
});

/** Returns a cluster in which no node has received a message recently. */
function quietCluster(): SmallCluster {
  const cluster = new SmallCluster({ others: 1 });
  cluster.advance(5_000);
  return cluster;
}

test("forward: pings a replica without recent traffic before forwarding to it", () => {
  const cluster = quietCluster();
  const id = cluster.submit("x", { operation: "put", value: bytesOf("v") });
  const sent = cluster.waiting({ from: "x" });
  assert.deepEqual(
    sent.map(({ to, message }) => [to, message.kind]),
    [["a", "ping"]],
  );
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  cluster.submit("x", { operation: "get" });
  assert.deepEqual(cluster.waiting({ kind: "ping" }), [], "the replica has just responded");
  cluster.finish();
});

test("forward: an unresponsive replica costs one fallback delay, or half the time of a delete", () => {
  for (const operation of ["get", "put", "delete"] as const) {
    const cluster = quietCluster();
    const id = cluster.submit("x", { operation, timeoutMs: 3_000 });
    const { fallbackDelayMs } = DEFAULT_CONFIG;
    for (const [silent, halfMs] of [
      ["a", 1_500],
      ["b", 750],
    ] as const) {
      assert.deepEqual(
        cluster.drop({ from: "x" }).map(({ to, message }) => [to, message.kind]),
        [[silent, "ping"]],
      );
      assert.ok(!cluster.replies.has(id));
      cluster.advance(operation === "delete" ? halfMs : fallbackDelayMs);
    }
    cluster.run();
    assert.notEqual(cluster.reply(id).kind, "failed");
    const [forwarded] = cluster.at("x").eventsOf("request-forwarded");
    assert.equal(forwarded?.to, "c");
    cluster.advance(5_000);
    cluster.submit("x", { operation });
    assert.deepEqual(
      cluster.waiting({ kind: "ping" }).map(({ to }) => to),
      ["c"],
      "the next request starts with the replica that responded",
    );
    cluster.finish();
  }
});

test("forward: nothing executes if no replica responds in time, even if they respond later", () => {
  const cluster = quietCluster();
  const id = cluster.submit("x", { operation: "put", timeoutMs: 1_000 });
  const [requested] = cluster.waiting({ kind: "ping" });
  assert.ok(requested?.message.kind === "ping");
  const outcome = failed("NOT_OWNER", "from an unknown node");
  cluster.receive("nobody", "x", { kind: "forward-response", id: requested.message.id, outcome });
  cluster.advance(999);
  assert.ok(!cluster.replies.has(id));
  cluster.advance(1);
  assert.equal(kindOrCode(cluster.reply(id)), "QUORUM_NOT_MET");
  assert.equal(cluster.waiting({ kind: "ping" }).length, 3);
  cluster.run();
  assert.deepEqual(cluster.at("x").eventsOf("request-forwarded"), []);
  cluster.finish();
});

test("forward: uses replicas in the order in which they respond to pings", () => {
  const cluster = quietCluster();
  cluster.at("b").damage(KEY);
  cluster.disconnect("x", "c");
  const id = cluster.submit("x", { operation: "put", value: bytesOf("v") });
  cluster.advance(DEFAULT_CONFIG.fallbackDelayMs);
  cluster.deliver({ kind: "ping", to: "b" });
  cluster.deliver({ kind: "pong" });
  cluster.deliver({ kind: "ping", to: "a" });
  cluster.deliver({ kind: "pong" });
  assert.deepEqual(
    cluster.waiting({ kind: "forward-request" }).map(({ to }) => to),
    ["b"],
  );
  cluster.run();
  assert.equal(
    kindOrCode(cluster.reply(id)),
    "stored",
    "b rejects because of its damaged row, and a executes the put",
  );
  cluster.finish();
});

test("forward: a replica that disconnects before responding is skipped immediately", () => {
  const cluster = quietCluster();
  const id = cluster.submit("x", { operation: "put" });
  for (const name of "abc") {
    assert.ok(!cluster.replies.has(id));
    assert.deepEqual(
      cluster.waiting({ kind: "ping" }).map(({ to }) => to),
      [name],
    );
    cluster.disconnect("x", name);
  }
  assert.equal(kindOrCode(cluster.reply(id)), "QUORUM_NOT_MET");
  cluster.finish();
});

test("forward: a write is not lost if its ping crosses the replica's shutdown", () => {
  const cluster = quietCluster();
  const id = cluster.submit("x", { operation: "put", value: bytesOf("v") });
  const { node } = cluster.at("a");
  node.leave(cluster.now);
  cluster.deliver({ from: "x", to: "a" });
  cluster.deliver({ from: "a" });
  cluster.deliver({ kind: "pong", to: "a" });
  assert.equal(node.openRequests, 0, "a exits now");
  cluster.drop({ to: "a" });
  for (const name of "xbc") cluster.disconnect(name, "a");
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
});

test("forward: two nodes that shut down together do not wait for each other", () => {
  const cluster = quietCluster();
  const nodes = [cluster.at("a").node, cluster.at("b").node];
  for (const node of nodes) node.leave(cluster.now);
  cluster.run();
  for (const node of nodes) assert.equal(node.openRequests, 0);
});

test("forward: a write that was not forwarded yet is canceled when its client disconnects", () => {
  const cluster = quietCluster();
  const id = cluster.submit("x", { operation: "put" });
  cluster.at("x").node.abandon(cluster.now, new Set([id]));
  cluster.run();
  assert.deepEqual(cluster.at("x").eventsOf("request-forwarded"), []);
  assert.deepEqual(valuesOf(cluster.get("a")), []);
  cluster.finish();
});

test("forward: a message received after the deadline does not trigger forwarding", () => {
  for (const [kind, outcome] of [
    ["pong", "QUORUM_NOT_MET"],
    ["forward-response", "DAMAGED"],
  ] as const) {
    const cluster = quietCluster();
    cluster.at("a").damage(KEY);
    const id = cluster.submit("x", { operation: "put", value: bytesOf("late"), timeoutMs: 100 });
    while (cluster.waiting({ kind }).length === 0) cluster.deliver();
    // After a stall, the node processes received messages before its timers.
    cluster.now += 5_000;
    cluster.deliver();
    assert.deepEqual(cluster.waiting({ kind: "forward-request" }), []);
    cluster.finish();
    assert.equal(kindOrCode(cluster.reply(id)), outcome);
  }
});

test("forward: an abandoned write is not retried on another replica", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.at("a").damage(KEY);
  const id = cluster.submit("x", { operation: "put", value: bytesOf("v") });
  cluster.at("x").node.abandon(cluster.now, new Set([id]));
  cluster.run();
  assert.equal(cluster.at("x").eventsOf("request-forwarded").length, 1);
  assert.equal(kindOrCode(cluster.reply(id)), "DAMAGED");
  cluster.finish();
});

test("forward: tries another replica when one cannot execute the request", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.put("a", "v");
  cluster.at("a").damage(KEY);
  assert.equal(
    kindOrCode(cluster.put("x", "w")),
    "stored",
    "a rejects because of its damaged row, and b executes the put",
  );
  cluster.finish();
});

test("forward: returns the rejection when every replica rejects", () => {
  const cluster = new SmallCluster({ others: 1 });
  for (const name of "abc") cluster.at(name).damage(KEY);
  assert.equal(kindOrCode(cluster.put("x", "w")), "DAMAGED");
  cluster.finish();
});

test("forward: returns a rejection when the remaining replicas do not respond promptly", () => {
  const cluster = quietCluster();
  cluster.at("a").damage(KEY);
  const id = cluster.submit("x", {
    operation: "put",
    value: bytesOf("v"),
    timeoutMs: 3_000,
  });
  for (const kind of ["ping", "pong", "forward-request", "forward-response"] as const) {
    cluster.deliver({ kind });
  }
  for (const silent of ["b", "c"]) {
    assert.ok(!cluster.replies.has(id), `${silent} may still accept the request`);
    assert.deepEqual(
      cluster.drop({ kind: "ping" }).map(({ to }) => to),
      [silent],
    );
    cluster.advance(DEFAULT_CONFIG.fallbackDelayMs);
  }
  assert.equal(kindOrCode(cluster.reply(id)), "DAMAGED");
  cluster.finish();
});

test("forward: returns a rejection immediately if every replica would reject the same way", () => {
  const bucket = { conflicts: "siblings" } as const;
  const cluster = new SmallCluster({ others: 1, bucket, config: { siblingsMax: 1 } });
  cluster.put("a", "v");
  const id = cluster.submit("x", { operation: "put", value: bytesOf("w") });
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "TOO_MANY_SIBLINGS");
  assert.equal(cluster.at("x").eventsOf("request-forwarded").length, 1);
  cluster.finish();
});

test("forward: tries each replica once if all of them lack the connections for a quorum", () => {
  const cluster = new SmallCluster({ others: 1, bucket: { quorums: "strict" } });
  cluster.put("a", "v");
  const id = cluster.submit("x", { operation: "put", w: 3 });
  cluster.disconnect("a", "c");
  cluster.disconnect("b", "c");
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "QUORUM_NOT_MET");
  assert.equal(cluster.at("x").eventsOf("request-forwarded").length, 3);
  cluster.finish();
});

test("forward: ignores duplicate and late responses, and responses from other nodes", () => {
  const cluster = new SmallCluster({ others: 1 });
  const id = cluster.submit("x", { operation: "get" });
  cluster.deliver({ kind: "forward-request" });
  while (cluster.waiting({ kind: "forward-response" }).length === 0) cluster.deliver();
  const [answer] = cluster.drop({ kind: "forward-response" });
  for (const outsider of ["b", "c", "nobody"]) cluster.receive(outsider, "x", answer!.message);
  assert.ok(!cluster.replies.has(id));
  cluster.receive("a", "x", answer!.message);
  cluster.receive("a", "x", answer!.message);
  assert.equal(kindOrCode(cluster.reply(id)), "not-found");
  assert.equal(cluster.at("x").eventsOf("message-dropped").length, 1);
  cluster.finish();
});

test("forward: the replica leaks no state when the forwarding node disconnects", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.submit("x", { operation: "put", value: bytesOf("v") });
  cluster.deliver({ kind: "forward-request" });
  cluster.disconnect("x", "a");
  cluster.run();
  assert.deepEqual(valuesOf(cluster.get("b")), ["v"], "the put still executed");
  cluster.finish();
});

test("forward: the receiving node applies its limits before forwarding", () => {
  const cluster = new SmallCluster({ others: 1, config: { valueBytesMax: 4 } });
  const rejected: Outcome = cluster.put("x", "12345");
  assert.equal(kindOrCode(rejected), "VALUE_TOO_LARGE");
  assert.deepEqual(cluster.at("x").eventsOf("request-forwarded"), []);
  cluster.finish();
});

test("forward: only the write that a silent coordinator has is unknown, long before its deadline", () => {
  const cluster = new SmallCluster({ others: 1 });
  const [put, get] = (["put", "get"] as const).map((operation) => {
    return cluster.submit("x", { operation, timeoutMs: 5_000, isOrdered: true });
  });
  cluster.runFor(200, "a");
  assert.notEqual(cluster.reply(get!).kind, "failed");
  const later = cluster.submit("x", { operation: "put", isOrdered: true });
  cluster.runFor(350, "a");
  assert.equal(kindOrCode(cluster.reply(put!)), "OUTCOME_UNKNOWN");
  assert.equal(kindOrCode(cluster.reply(later)), "stored");
});

test("forward: a write that was lost with a replaced connection is unknown before its deadline", () => {
  const cluster = new SmallCluster({ others: 1 });
  const id = cluster.submit("x", { operation: "put", timeoutMs: 5_000 });
  cluster.drop();
  cluster.connect("x", "a");
  cluster.runFor(500);
  assert.equal(kindOrCode(cluster.reply(id)), "OUTCOME_UNKNOWN");
});
