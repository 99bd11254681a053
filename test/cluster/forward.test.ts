import assert from "node:assert/strict";
import { test } from "node:test";
import { DEFAULT_CONFIG } from "#src/core/protocol/config.ts";
import { failed, type Outcome } from "#src/core/protocol/outcomes.ts";
import { bytesOf, KEY, SmallCluster, valuesOf, wordOf } from "../support/small-cluster.ts";

test("forward: a node that owns nothing serves every operation through one owner", () => {
  const cluster = new SmallCluster({ others: 1 });
  const stored = cluster.put("x", "one");
  assert.ok(stored.kind === "stored" && stored.receipt.coordinator !== "x");
  const found = cluster.get("x");
  assert.deepEqual(valuesOf(found), ["one"]);
  assert.equal(wordOf(cluster.put("x", "two", { context: found.context })), "stored");
  assert.deepEqual(valuesOf(cluster.get("a")), ["two"]);
  const deleted = cluster.delete("x");
  assert.ok(deleted.kind === "deleted" && deleted.existed);
  assert.equal(wordOf(cluster.get("x")), "not-found");
  assert.deepEqual(cluster.at("x").values(), []);
  cluster.finish();
});

test("forward: goes to one owner, home first, with the time that is left and all of the request", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.put("a", "zero");
  const { context } = cluster.get("a");
  const given = {
    value: bytesOf("v"),
    context,
    mode: "siblings",
    r: 1,
    w: 3,
    pr: 2,
    pw: "all",
    session: true,
    ttlMs: 900,
    traceparent: `00-${"1".repeat(32)}-${"2".repeat(16)}-01`,
  } as const;
  cluster.ask("x", { operation: "put", timeoutMs: 700, wallMs: 42, ...given });
  const asks = cluster.waiting({ kind: "forward-request" });
  assert.deepEqual(
    asks.map(({ to }) => to),
    ["a"],
  );
  const { message } = asks[0]!;
  assert.ok(message.kind === "forward-request");
  const { id, ...rest } = message.request;
  assert.ok(id > 0);
  const expected = { operation: "put", key: KEY, timeoutMs: 700, wallMs: 42, forwarded: true };
  assert.deepEqual(rest, { ...expected, ...given });
  assert.equal(cluster.at("x").eventsOf("request-forwarded").length, 1);
  cluster.finish();
});

test("forward: a busy home gives way to another owner", () => {
  const cluster = new SmallCluster({ others: 1 });
  const targets = new Set<string>();
  for (let count = 0; count < 6; count++) {
    cluster.ask("x", { operation: "get" });
    for (const { to } of cluster.drop({ kind: "forward-request" })) targets.add(to);
  }
  assert.deepEqual([...targets].sort(), ["a", "b", "c"]);
  cluster.pass(2000);
  cluster.finish();
});

test("forward: owners that were silent have their turns, the home too", () => {
  const cluster = new SmallCluster({ others: 1 });
  const asked: string[] = [];
  for (let count = 0; count < 6; count++) {
    cluster.ask("x", { operation: "put", timeoutMs: 50 });
    asked.push(...cluster.drop({ kind: "forward-request" }).map(({ to }) => to));
    cluster.pass(50);
  }
  assert.deepEqual(asked, ["a", "b", "c", "a", "b", "c"]);
  cluster.finish();
});

test("forward: what was forwarded is never forwarded again", () => {
  const cluster = new SmallCluster({ others: 2 });
  // By a newer layout, which x has not heard of, none of the three is an owner any more.
  const moved = cluster.layout(2, ["d", "e", "f", "a", "b", "c", "x", "y"], 3);
  for (const name of "abc") cluster.receive("y", name, { kind: "layout-response", layout: moved });
  cluster.run();
  const outcome = cluster.get("x");
  assert.equal(wordOf(outcome), "NOT_OWNER");
  for (const name of "abc") assert.deepEqual(cluster.at(name).eventsOf("request-forwarded"), []);
  assert.equal(cluster.at("x").eventsOf("request-forwarded").length, 3, "each owner was tried");
  cluster.finish();
});

test("forward: a read whose owner is lost is sent to the next, until there is none", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.put("a", "v");
  const id = cluster.ask("x", { operation: "get" });
  cluster.unlink("x", "a");
  cluster.run();
  assert.deepEqual(valuesOf(cluster.reply(id)), ["v"]);
  const last = cluster.ask("x", { operation: "get" });
  cluster.drop({ kind: "forward-request" });
  cluster.unlink("x", "b");
  cluster.drop({ kind: "forward-request" });
  cluster.unlink("x", "c");
  assert.equal(wordOf(cluster.reply(last)), "QUORUM_NOT_MET");
  assert.equal(wordOf(cluster.put("x", "w")), "QUORUM_NOT_MET", "and nobody to forward to");
  cluster.finish();
});

test("forward: a write whose owner is lost is not sent again: it may have been done", () => {
  for (const operation of ["put", "delete"] as const) {
    const cluster = new SmallCluster({ others: 1 });
    cluster.put("a", "v");
    const id = cluster.ask("x", { operation });
    cluster.unlink("x", "a");
    assert.equal(wordOf(cluster.reply(id)), "OUTCOME_UNKNOWN");
    assert.deepEqual(cluster.waiting({ kind: "forward-request" }), []);
    cluster.finish();
  }
});

test("forward: an owner that was lost with writes under way begins anew when it is back", () => {
  const cluster = new SmallCluster({ others: 1 });
  const asked = (): string[] => cluster.waiting({ kind: "forward-request" }).map(({ to }) => to);
  cluster.ask("x", { operation: "put", value: bytesOf("v") });
  assert.deepEqual(asked(), ["a"]);
  cluster.pass(500);
  cluster.unlink("x", "a");
  cluster.link("x", "a");
  cluster.ask("x", { operation: "put", value: bytesOf("w") });
  assert.deepEqual(asked(), ["a"]);
  cluster.finish();
});

test("forward: silence to the end is unknown for a write, and no quorum for a read", () => {
  for (const [operation, code] of [
    ["get", "QUORUM_NOT_MET"],
    ["put", "OUTCOME_UNKNOWN"],
    ["delete", "OUTCOME_UNKNOWN"],
  ] as const) {
    const cluster = new SmallCluster({ others: 1 });
    const id = cluster.ask("x", { operation, timeoutMs: 50 });
    cluster.drop();
    cluster.pass(49);
    assert.ok(!cluster.replies.has(id));
    cluster.pass(1);
    assert.equal(wordOf(cluster.reply(id)), code);
    cluster.finish();
  }
});

/** Nobody has heard of anybody for a while. */
function quietCluster(): SmallCluster {
  const cluster = new SmallCluster({ others: 1 });
  cluster.pass(5_000);
  return cluster;
}

test("forward: who was not heard of lately is given nothing before it says that it is there", () => {
  const cluster = quietCluster();
  const id = cluster.ask("x", { operation: "put", value: bytesOf("v") });
  const sent = cluster.waiting({ from: "x" });
  assert.deepEqual(
    sent.map(({ to, message }) => [to, message.kind]),
    [["a", "ping"]],
  );
  cluster.run();
  assert.equal(wordOf(cluster.reply(id)), "stored");
  cluster.ask("x", { operation: "get" });
  assert.deepEqual(cluster.waiting({ kind: "ping" }), [], "it was heard just now");
  cluster.finish();
});

test("forward: silent owners take a moment from a request, and not its time", () => {
  for (const operation of ["get", "put", "delete"] as const) {
    const cluster = quietCluster();
    const id = cluster.ask("x", { operation, timeoutMs: 3_000 });
    const { fallbackDelayMs } = DEFAULT_CONFIG;
    for (const silent of ["a", "b"]) {
      assert.deepEqual(
        cluster.drop({ from: "x" }).map(({ to, message }) => [to, message.kind]),
        [[silent, "ping"]],
      );
      assert.ok(!cluster.replies.has(id));
      cluster.pass(fallbackDelayMs);
    }
    cluster.run();
    assert.notEqual(cluster.reply(id).kind, "failed");
    const [forwarded] = cluster.at("x").eventsOf("request-forwarded");
    assert.equal(forwarded?.to, "c");
    cluster.pass(5_000);
    cluster.ask("x", { operation });
    assert.deepEqual(
      cluster.waiting({ kind: "ping" }).map(({ to }) => to),
      ["c"],
      "the next begins with who was heard",
    );
    cluster.finish();
  }
});

test("forward: when no owner is heard nothing was done, also when they speak later", () => {
  const cluster = quietCluster();
  const id = cluster.ask("x", { operation: "put", timeoutMs: 1_000 });
  const [asked] = cluster.waiting({ kind: "ping" });
  assert.ok(asked?.message.kind === "ping");
  const outcome = failed("NOT_OWNER", "of a stranger");
  cluster.receive("nobody", "x", { kind: "forward-response", id: asked.message.id, outcome });
  cluster.pass(999);
  assert.ok(!cluster.replies.has(id));
  cluster.pass(1);
  assert.equal(wordOf(cluster.reply(id)), "QUORUM_NOT_MET");
  assert.equal(cluster.waiting({ kind: "ping" }).length, 3);
  cluster.run();
  assert.deepEqual(cluster.at("x").eventsOf("request-forwarded"), []);
  cluster.finish();
});

test("forward: who speaks first is asked, and who speaks meanwhile has its turn after it", () => {
  const cluster = quietCluster();
  cluster.at("b").damage(KEY);
  cluster.unlink("x", "c");
  const id = cluster.ask("x", { operation: "put", value: bytesOf("v") });
  cluster.pass(DEFAULT_CONFIG.fallbackDelayMs);
  cluster.deliver({ kind: "ping", to: "b" });
  cluster.deliver({ kind: "pong" });
  cluster.deliver({ kind: "ping", to: "a" });
  cluster.deliver({ kind: "pong" });
  assert.deepEqual(
    cluster.waiting({ kind: "forward-request" }).map(({ to }) => to),
    ["b"],
  );
  cluster.run();
  assert.equal(wordOf(cluster.reply(id)), "stored", "b refuses its damaged row, a does it");
  cluster.finish();
});

test("forward: who is lost before it speaks makes way at once, until there is none", () => {
  const cluster = quietCluster();
  const id = cluster.ask("x", { operation: "put" });
  for (const name of "abc") {
    assert.ok(!cluster.replies.has(id));
    assert.deepEqual(
      cluster.waiting({ kind: "ping" }).map(({ to }) => to),
      [name],
    );
    cluster.unlink("x", name);
  }
  assert.equal(wordOf(cluster.reply(id)), "QUORUM_NOT_MET");
  cluster.finish();
});

test("forward: a write that was given to nobody yet ends with its client", () => {
  const cluster = quietCluster();
  const id = cluster.ask("x", { operation: "put" });
  cluster.at("x").node.abandon(cluster.now, new Set([id]));
  cluster.run();
  assert.deepEqual(cluster.at("x").eventsOf("request-forwarded"), []);
  assert.deepEqual(valuesOf(cluster.get("a")), []);
  cluster.finish();
});

test("forward: what is heard after the deadline hands nothing on", () => {
  for (const [kind, outcome] of [
    ["pong", "QUORUM_NOT_MET"],
    ["forward-response", "DAMAGED"],
  ] as const) {
    const cluster = quietCluster();
    cluster.at("a").damage(KEY);
    const id = cluster.ask("x", { operation: "put", value: bytesOf("late"), timeoutMs: 100 });
    while (cluster.waiting({ kind }).length === 0) cluster.deliver();
    // The node was asleep: it reads what has come before it looks at the time.
    cluster.now += 5_000;
    cluster.deliver();
    assert.deepEqual(cluster.waiting({ kind: "forward-request" }), []);
    cluster.finish();
    assert.equal(wordOf(cluster.reply(id)), outcome);
  }
});

test("forward: a write whose client is gone is not given to another owner", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.at("a").damage(KEY);
  const id = cluster.ask("x", { operation: "put", value: bytesOf("v") });
  cluster.at("x").node.abandon(cluster.now, new Set([id]));
  cluster.run();
  assert.equal(cluster.at("x").eventsOf("request-forwarded").length, 1);
  assert.equal(wordOf(cluster.reply(id)), "DAMAGED");
  cluster.finish();
});

test("forward: an owner that could do nothing is not the last word", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.put("a", "v");
  cluster.at("a").damage(KEY);
  assert.equal(wordOf(cluster.put("x", "w")), "stored", "a refuses its damaged row, b does it");
  cluster.finish();
});

test("forward: every owner's refusal is the client's answer at last", () => {
  const cluster = new SmallCluster({ others: 1 });
  for (const name of "abc") cluster.at(name).damage(KEY);
  assert.equal(wordOf(cluster.put("x", "w")), "DAMAGED");
  cluster.finish();
});

test("forward: a refusal is the answer when the others say nothing for a moment", () => {
  const cluster = quietCluster();
  cluster.at("a").damage(KEY);
  const id = cluster.ask("x", { operation: "put", value: bytesOf("v"), timeoutMs: 3_000 });
  for (const kind of ["ping", "pong", "forward-request", "forward-response"] as const) {
    cluster.deliver({ kind });
  }
  for (const silent of ["b", "c"]) {
    assert.ok(!cluster.replies.has(id), `${silent} may take it`);
    assert.deepEqual(
      cluster.drop({ kind: "ping" }).map(({ to }) => to),
      [silent],
    );
    cluster.pass(DEFAULT_CONFIG.fallbackDelayMs);
  }
  assert.equal(wordOf(cluster.reply(id)), "DAMAGED");
  cluster.finish();
});

test("forward: a refusal that would be the same everywhere comes back at once", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.put("a", "v");
  const id = cluster.ask("x", { operation: "put", w: 3 });
  cluster.unlink("a", "c");
  cluster.unlink("b", "c");
  cluster.run();
  assert.equal(wordOf(cluster.reply(id)), "QUORUM_NOT_MET");
  assert.equal(cluster.at("x").eventsOf("request-forwarded").length, 1);
  cluster.finish();
});

test("forward: an answer that comes twice, late, or from somebody else is not believed", () => {
  const cluster = new SmallCluster({ others: 1 });
  const id = cluster.ask("x", { operation: "get" });
  cluster.deliver({ kind: "forward-request" });
  while (cluster.waiting({ kind: "forward-response" }).length === 0) cluster.deliver();
  const [answer] = cluster.drop({ kind: "forward-response" });
  for (const outsider of ["b", "c", "nobody"]) cluster.receive(outsider, "x", answer!.message);
  assert.ok(!cluster.replies.has(id));
  cluster.receive("a", "x", answer!.message);
  cluster.receive("a", "x", answer!.message);
  assert.equal(wordOf(cluster.reply(id)), "not-found");
  assert.equal(cluster.at("x").eventsOf("message-dropped").length, 1);
  cluster.finish();
});

test("forward: a client that has gone away leaves nothing behind at the owner", () => {
  const cluster = new SmallCluster({ others: 1 });
  cluster.ask("x", { operation: "put", value: bytesOf("v") });
  cluster.deliver({ kind: "forward-request" });
  cluster.unlink("x", "a");
  cluster.run();
  assert.deepEqual(valuesOf(cluster.get("b")), ["v"], "it was done all the same");
  cluster.finish();
});

test("forward: limits are those of the node that was asked first", () => {
  const cluster = new SmallCluster({ others: 1, config: { valueBytesMax: 4 } });
  const refused: Outcome = cluster.put("x", "12345");
  assert.equal(wordOf(refused), "VALUE_TOO_LARGE");
  assert.deepEqual(cluster.at("x").eventsOf("request-forwarded"), []);
  cluster.finish();
});
