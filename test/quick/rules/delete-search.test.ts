/** The search of a delete, on the replicas a, b and c and the fallbacks x and y. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { callOf } from "#src/core/commands/command.ts";
import { commandNamed } from "#src/core/commands/table.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { type ClientRequestInit, operationOf } from "#src/core/protocol/requests.ts";
import {
  bytesOf,
  type ClusterOptions,
  KEY,
  kindOrCode,
  SmallCluster,
} from "../../support/scenarios/small-cluster.ts";

const WITH_HINTS = { hintBytesMax: 1e6, hintBytesPerTargetMax: 1e6 };

function fiveNodes(options: ClusterOptions = {}): SmallCluster {
  return new SmallCluster({ others: 2, ...options, config: { ...WITH_HINTS, ...options.config } });
}

function setLinks(cluster: SmallCluster, change: "connect" | "disconnect", names: string): void {
  for (const name of names) {
    for (const other of cluster.names) if (other !== name) cluster[change](name, other);
  }
}

/** Stores a value on c and in the hints of x and y, while a and b are cut off. */
function withValueOnC(options?: ClusterOptions): SmallCluster {
  const cluster = fiveNodes(options);
  setLinks(cluster, "disconnect", "ab");
  assert.equal(kindOrCode(cluster.put("c", "value")), "stored");
  setLinks(cluster, "connect", "ab");
  cluster.run();
  assert.deepEqual([cluster.at("a").values(), cluster.at("b").values()], [[], []]);
  return cluster;
}

function exchange(cluster: SmallCluster, node: string): void {
  cluster.deliver({ from: "a", to: node });
  cluster.deliver({ from: node, to: "a" });
}

/** Checks that the delete has found the value, and that no replica keeps it in the end. */
function assertDeleted(cluster: SmallCluster, id: number): void {
  const outcome = cluster.reply(id);
  assert.ok(outcome.kind === "deleted" && outcome.existed, JSON.stringify(outcome));
  setLinks(cluster, "connect", "cxy");
  cluster.run();
  assert.equal(kindOrCode(cluster.get("a", { r: "all" })), "not-found");
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(), [], name);
}

function startMemberCommand(cluster: SmallCluster, at: string, name: string): number {
  const body = callOf(commandNamed(name)!, [bytesOf("member")]);
  return cluster.submit(at, { operation: operationOf(body), body });
}

function sentBy(cluster: SmallCluster, options: Partial<ClientRequestInit>): string[] {
  cluster.submit("a", { operation: "delete", ...options });
  return cluster.waiting().map(({ message, to }) => `${message.kind} ${to}`);
}

test("rule D31: a delete waits for the only replica that has an acknowledged put", () => {
  const cluster = withValueOnC();
  setLinks(cluster, "disconnect", "xy");
  const id = cluster.submit("a", { operation: "delete" });
  exchange(cluster, "b");
  cluster.advance(19);
  assert.equal(cluster.waiting({ kind: "read" }).length, 1, "it has not begun to read again");
  cluster.run();
  assertDeleted(cluster, id);
});

test("rule D31: a delete finds a put in the hint of any fallback while its replica is down", () => {
  for (const down of ["c", "cx", "cy"]) {
    const cluster = withValueOnC();
    setLinks(cluster, "disconnect", down);
    const id = cluster.submit("a", { operation: "delete" });
    cluster.run();
    assertDeleted(cluster, id);
  }
});

test("rule D31: a delete keeps the hint of one fallback, whenever the other one responds", () => {
  for (const [holder, other] of [
    ["x", "y"],
    ["y", "x"],
  ] as const) {
    const cluster = fiveNodes();
    setLinks(cluster, "disconnect", `ab${other}`);
    assert.equal(kindOrCode(cluster.put("c", "value")), "stored");
    setLinks(cluster, "connect", `ab${other}`);
    setLinks(cluster, "disconnect", "c");
    cluster.run();
    assert.notEqual(cluster.at(holder).node.subsystems.handoff.recordOf(KEY), undefined);
    const id = cluster.submit("a", { operation: "delete" });
    cluster.run();
    assertDeleted(cluster, id);
  }
});

test("rule D31: a delete waits longer for a slow replica if a fallback is down too", () => {
  for (const down of ["x", "xy"]) {
    const cluster = withValueOnC();
    setLinks(cluster, "disconnect", down);
    const id = cluster.submit("a", { operation: "delete" });
    cluster.runFor(20, "c");
    const late = [];
    while (cluster.waiting().length > 0) {
      late.push(...cluster.drop({ to: "c" }));
      cluster.deliver();
    }
    cluster.runFor(130, "c");
    assert.ok(!cluster.replies.has(id));
    cluster.transit.push(...late);
    cluster.run();
    assertDeleted(cluster, id);
  }
});

test("search: a silent replica does not fail a delete", () => {
  const cluster = fiveNodes();
  setLinks(cluster, "disconnect", "xy");
  const id = cluster.submit("a", { operation: "delete" });
  cluster.runFor(250, "c");
  assert.equal(kindOrCode(cluster.reply(id)), "deleted");
});

test("search: a silent node does not fail a batch of many deletes", () => {
  const items = Array.from({ length: 800 }, (_, at) => {
    const key = keyOf("default", `{slot}${at}`);
    return {
      operation: "delete" as const,
      key,
      value: EMPTY_BYTES,
      context: EMPTY_BYTES,
      ttlMs: 0,
    };
  });
  for (const [silent, down] of [
    ["c", ""],
    ["c", "x"],
    ["x", "c"],
  ] as const) {
    const cluster = fiveNodes();
    setLinks(cluster, "disconnect", down);
    const [body, startedAt] = [{ checks: [], items }, cluster.now];
    const id = cluster.submit("a", { operation: "batch", key: items[0]!.key, body });
    while (!cluster.replies.has(id)) cluster.runFor(10, silent);
    assert.notEqual(cluster.reply(id).kind, "failed", `${silent} is silent`);
    assert.ok(cluster.now < startedAt + 300, "the batch has waited for that node only once");
  }
});

test("search: a slow replica does not fail a delete while another one is down", () => {
  const cluster = fiveNodes();
  setLinks(cluster, "disconnect", "c");
  const id = cluster.submit("a", { operation: "delete" });
  for (let round = 0; round < 3 && !cluster.replies.has(id); round++) {
    const delayed = cluster.drop({ to: "b" });
    cluster.runFor(400, "b");
    cluster.transit.push(...delayed);
    exchange(cluster, "b");
    for (const fallback of "xy") exchange(cluster, fallback);
  }
  assert.equal(kindOrCode(cluster.reply(id)), "deleted");
});

test("search: a delete with a higher W finds a put that two nodes have acknowledged", () => {
  const cluster = fiveNodes();
  setLinks(cluster, "disconnect", "aby");
  assert.equal(kindOrCode(cluster.put("c", "value")), "stored");
  setLinks(cluster, "connect", "aby");
  setLinks(cluster, "disconnect", "x");
  const id = cluster.submit("a", { operation: "delete", w: 3 });
  cluster.runFor(20, "c");
  for (const node of "yb") exchange(cluster, node);
  cluster.run();
  assertDeleted(cluster, id);
});

test("search: a repeated removal is stored on W nodes, although the first step has spread it", () => {
  const cluster = fiveNodes();
  startMemberCommand(cluster, "a", "sadd");
  cluster.run();
  const first = startMemberCommand(cluster, "a", "srem");
  for (const node of "bc") exchange(cluster, node);
  while (!cluster.replies.has(first)) {
    cluster.complete();
    cluster.drop({ from: "a" });
    cluster.advance(10);
  }
  assert.equal(kindOrCode(cluster.reply(first)), "OUTCOME_UNKNOWN");
  setLinks(cluster, "disconnect", "c");
  for (const name of "bxy") cluster.at(name).isDiskHeld = true;
  const id = startMemberCommand(cluster, "a", "srem");
  cluster.run();
  assert.ok(!cluster.replies.has(id), "only a has the removal on its disk");
  cluster.at("b").isDiskHeld = false;
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(id)), "reply");
});

test("rule D32: a delete finds a hint that is delivered between its reads", () => {
  const cluster = fiveNodes({ config: { hintDeliveryDelayMs: 50 } }).start();
  setLinks(cluster, "disconnect", "by");
  cluster.disconnect("a", "c");
  assert.equal(kindOrCode(cluster.put("c", "value", { forwarded: true })), "stored");
  setLinks(cluster, "connect", "b");
  setLinks(cluster, "disconnect", "cy");
  const { handoff } = cluster.at("x").node.subsystems;
  const target = cluster.names.find((name) => handoff.hasHintsFor(name))!;
  cluster.disconnect("x", target);
  cluster.connect("x", target);
  const id = cluster.submit("a", { operation: "delete" });
  exchange(cluster, "b");
  const asked = cluster.drop({ kind: "hint-read" });
  assert.equal(asked.length, 1);
  cluster.runFor(150);
  assert.deepEqual(cluster.at(target).values(), ["value"]);
  assert.equal(handoff.recordOf(KEY), undefined);
  cluster.transit.push(...asked);
  cluster.run();
  assertDeleted(cluster, id);
});

test("rule D33: a put that has its quorum gives a hint to a fallback for a silent replica", () => {
  const cluster = fiveNodes();
  const id = cluster.submit("a", { operation: "put", value: bytesOf("value") });
  cluster.runFor(190, "c");
  assert.equal(kindOrCode(cluster.reply(id)), "stored");
  assert.deepEqual(cluster.at("a").eventsOf("fallback-requested"), []);
  cluster.advance(20);
  const [first] = cluster.drop({ kind: "hint" });
  assert.ok(first !== undefined, "no fallback has got a hint");
  cluster.runFor(220, "c");
  const holders = ["a", "x", "y"].filter((name) =>
    cluster.at(name).node.subsystems.handoff.recordOf(KEY),
  );
  assert.deepEqual(holders, [first.to === "x" ? "y" : "x"], "a silent fallback is replaced");
});

test("search: a put without fallbacks stores its own hint only at its timeout", () => {
  const cluster = fiveNodes({ others: 0 });
  const { handoff } = cluster.at("a").node.subsystems;
  cluster.submit("a", { operation: "put", value: bytesOf("value") });
  cluster.runFor(990, "c");
  assert.equal(handoff.recordOf(KEY), undefined);
  cluster.runFor(20, "c");
  assert.notEqual(handoff.recordOf(KEY), undefined);
});

test("search: a silent replica delays a delete only briefly", () => {
  const cluster = withValueOnC();
  const id = cluster.submit("a", { operation: "delete" });
  cluster.runFor(30, "c");
  assertDeleted(cluster, id);
});

test("search: a delete waits for a slow fallback, but not for a silent one", () => {
  const cluster = withValueOnC();
  setLinks(cluster, "disconnect", "cy");
  const id = cluster.submit("a", { operation: "delete" });
  exchange(cluster, "b");
  const asked = cluster.drop({ kind: "hint-read" });
  cluster.runFor(150);
  cluster.transit.push(...asked);
  cluster.run();
  assertDeleted(cluster, id);

  setLinks(cluster, "disconnect", "c");
  const next = cluster.submit("a", { operation: "delete" });
  cluster.runFor(200, "x");
  assert.equal(kindOrCode(cluster.reply(next)), "deleted");
});

test("search: the removal of a member finds it in a hint", () => {
  const cluster = fiveNodes();
  const run = (at: string, name: string): unknown => {
    const id = startMemberCommand(cluster, at, name);
    cluster.run();
    const outcome = cluster.reply(id);
    return outcome.kind === "reply" && outcome.reply;
  };
  setLinks(cluster, "disconnect", "ab");
  assert.equal(run("c", "sadd"), 1);
  setLinks(cluster, "connect", "ab");
  setLinks(cluster, "disconnect", "c");
  assert.equal(run("a", "srem"), 1);
  assert.equal(run("a", "srem"), 0);
});

test("search: a delete without a fault takes one round of reads, and asks no fallback", () => {
  const cluster = fiveNodes();
  cluster.put("a", "value");
  assert.deepEqual(sentBy(cluster, {}).sort(), ["read b", "read c"]);
  exchange(cluster, "b");
  exchange(cluster, "c");
  assert.deepEqual(
    new Set(cluster.waiting().map(({ message }) => message.kind)),
    new Set(["write"]),
  );
});

test("search: other deletes read only their quorum", () => {
  const reads = (cluster: SmallCluster, options: Partial<ClientRequestInit> = {}): number =>
    sentBy(cluster, options).filter((sent) => sent.startsWith("read")).length;
  assert.equal(reads(fiveNodes(), { r: 1 }), 0);
  assert.equal(reads(fiveNodes({ others: 0 })), 1);
  assert.equal(reads(fiveNodes({ config: { hintedHandoff: false } })), 1);
  assert.equal(reads(fiveNodes({ bucket: { kind: "dynamo", quorums: "strict" } })), 1);
  assert.equal(reads(fiveNodes({ bucket: { kind: "dynamo", conflicts: "siblings" } })), 1);
});
