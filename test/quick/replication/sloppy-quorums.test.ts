/** Five nodes, of which two replicas of the key are dead. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { callOf } from "#src/core/commands/command.ts";
import { commandNamed } from "#src/core/commands/table.ts";
import { type ClientRequestInit, operationOf } from "#src/core/protocol/requests.ts";
import {
  bytesOf,
  type ClusterOptions,
  KEY,
  kindOrCode,
  SmallCluster,
  valuesOf,
} from "../../support/scenarios/small-cluster.ts";

const WITH_HINTS = { hintBytesMax: 1e6, hintBytesPerTargetMax: 1e6 };
/** So many members make a set a large collection. */
const MANY = Array.from({ length: 100 }, (_, at) => at).join(" ");

function fiveNodes({ bucket, config }: ClusterOptions = {}): SmallCluster {
  return new SmallCluster({
    others: 2,
    ...(bucket && { bucket }),
    config: { ...WITH_HINTS, ...config },
  });
}

function kill(cluster: SmallCluster, ...names: string[]): void {
  for (const name of names) {
    for (const other of cluster.names) if (other !== name) cluster.disconnect(name, other);
  }
}

/** Runs a Redis command on the key. Returns its reply or the code of its failure. */
function command(
  cluster: SmallCluster,
  at: string,
  line: string,
  options: Partial<ClientRequestInit> = {},
): unknown {
  const [name, ...operands] = line.split(" ");
  const body = callOf(commandNamed(name!)!, operands.map(bytesOf));
  const id = cluster.submit(at, { operation: operationOf(body), body, ...options });
  cluster.run();
  while (!cluster.replies.has(id)) cluster.runFor(10);
  const outcome = cluster.reply(id);
  return outcome.kind === "reply" ? outcome.reply : kindOrCode(outcome);
}

test("sloppy quorums: gets, puts, deletes and mutations succeed through any live node", () => {
  for (const at of "cx") {
    const cluster = fiveNodes();
    cluster.put("a", "before");
    kill(cluster, "a", "b");
    assert.deepEqual(valuesOf(cluster.get(at)), ["before"], "no fallback has a hint yet");
    assert.equal(kindOrCode(cluster.delete(at)), "deleted");
    assert.equal(kindOrCode(cluster.get(at)), "not-found");
    assert.equal(kindOrCode(cluster.put(at, "1")), "stored");
    assert.equal(command(cluster, at, "incr"), 2);
    cluster.delete(at);
    assert.equal(command(cluster, at, "sadd p q"), 2);
    assert.equal(command(cluster, at, "srem p"), 1);
  }
});

test("sloppy quorums: a large collection stays readable and writable", () => {
  const cluster = fiveNodes();
  command(cluster, "a", `sadd ${MANY}`);
  kill(cluster, "a", "b");
  assert.equal(command(cluster, "x", "srem 7"), 1);
  assert.equal(command(cluster, "x", "scard"), 99);
  assert.equal(command(cluster, "x", "scard", { pr: 2 }), "QUORUM_NOT_MET");
  assert.equal(kindOrCode(cluster.delete("x")), "deleted");
  assert.equal(command(cluster, "x", "scard"), 0);
});

test("sloppy quorums: a read returns the hint of a fallback", () => {
  const cluster = fiveNodes();
  kill(cluster, "a", "b");
  cluster.put("c", "hinted");
  kill(cluster, "c");
  for (const fallback of "xy") cluster.connect("b", fallback);
  assert.deepEqual(valuesOf(cluster.get("b")), ["hinted"]);
});

test("sloppy quorums: no fallback counts in a strict bucket, or without hinted handoff", () => {
  for (const options of [
    { bucket: { quorums: "strict" } },
    { config: { hintedHandoff: false } },
  ] as const) {
    const cluster = fiveNodes(options);
    kill(cluster, "a", "b");
    for (const outcome of [cluster.get("c"), cluster.put("c", "v"), cluster.delete("c")]) {
      assert.equal(kindOrCode(outcome), "QUORUM_NOT_MET");
    }
  }
});

test("sloppy quorums: a read counts no fallback for a replica that is slow or damaged", () => {
  for (const fault of ["slow", "damaged"]) {
    const cluster = fiveNodes();
    cluster.put("a", "v");
    if (fault === "damaged") cluster.at("b").damage(KEY);
    const id = cluster.submit("a", { operation: "get", r: "all", timeoutMs: 200 });
    cluster.runFor(300, fault === "slow" ? "b" : undefined);
    assert.equal(cluster.reply(id).kind, "failed", fault);
    assert.deepEqual(cluster.at("a").eventsOf("fallback-requested"), []);
  }
});

test("sloppy quorums: a write does not discard a key whose TTL the dead replicas have extended", () => {
  for (const members of ["p q", MANY]) {
    const cluster = fiveNodes();
    const count = command(cluster, "a", `sadd ${members}`);
    command(cluster, "a", "pexpire 100");
    kill(cluster, "c", "x", "y");
    assert.equal(command(cluster, "a", "pexpire 60000"), 1);
    kill(cluster, "a", "b");
    for (const fallback of "xy") cluster.connect("c", fallback);
    cluster.advance(200);
    assert.equal(command(cluster, "c", "sadd new"), "QUORUM_NOT_MET");
    cluster.connect("a", "c");
    assert.equal(command(cluster, "c", "scard"), count);
  }
});

for (const quorums of ["strict", "sloppy"] as const) {
  test(`${quorums} quorums: a new TTL counts no fallback, even with the request's own pw`, () => {
    const cluster = fiveNodes({ bucket: { quorums } });
    command(cluster, "a", "sadd p q");
    command(cluster, "a", "pexpire 100");
    kill(cluster, "a", "b");
    const weak = { r: 1, pw: 1 };
    assert.equal(command(cluster, "c", "pexpire 60000"), "QUORUM_NOT_MET");
    assert.equal(command(cluster, "c", "pexpire 60000", weak), "QUORUM_NOT_MET");
    assert.equal(command(cluster, "c", "sadd r", weak), 1);
  });
}
