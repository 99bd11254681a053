/**
 * Tombstone GC ends no request, and a request delays only the collection of its own keys. All
 * scenarios use the default settings. See docs/internals/safety-rules.md.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { callOf } from "#src/core/commands/command.ts";
import { CLEAR, REPLACE } from "#src/core/commands/keys.ts";
import { DEFAULT_BUCKET } from "#src/core/model/buckets/catalogue.ts";
import { type Key, keyOf } from "#src/core/model/keys/key.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import { COLLECTION_MS, GcNodes } from "../../support/scenarios/gc-nodes.ts";
import {
  bytesOf,
  KEY,
  kindOrCode,
  LINEARIZABLE_KEY,
  valuesOf,
} from "../../support/scenarios/small-cluster.ts";

const WHOLE_RANGE = { from: "", to: "\xff", reverse: false, limit: 10 };
const LONG = { timeoutMs: 60_000 };

/** Deletes another key every five seconds, and checks that each one is collected in time. */
function deleteOthersFor(nodes: GcNodes, ms: number): void {
  const [keys, gcEpoch] = [[] as Key[], nodes.gcEpochOf("a")];
  for (let at = 0; at < ms; at += 5_000) {
    keys.push(keyOf(DEFAULT_BUCKET, `other ${at}`));
    nodes.putAndDelete(keys.at(-1));
    nodes.runFor(5_000);
    if (keys.length > 2) assert.equal(nodes.holders(keys.at(-3)), "");
  }
  assert.ok(nodes.gcEpochOf("a") >= gcEpoch + ms / 5_000 - 1);
}

/** Starts a program on node a, through the node `via`. */
function startProgram(nodes: GcNodes, via: string, key: Key) {
  const { cluster } = nodes;
  const a = cluster.at("a");
  const before = a.eventsOf("program-due").length;
  const id = cluster.submit(via, { operation: "transaction", key, ...LONG });
  assert.ok(nodes.runUntil(() => a.eventsOf("program-due").length > before, 1_000));
  const { run } = a.eventsOf("program-due").at(-1)!;
  return {
    write: (written: Key, text?: string): void => {
      const call =
        text === undefined
          ? callOf(CLEAR, undefined)
          : callOf(REPLACE, { value: bytesOf(text), ttlMs: Infinity });
      assert.equal(a.node.call(cluster.now, run, cluster.now, written, call, true).kind, "reply");
    },
    /** Returns "result" if the program has committed in its first run. */
    end: (): string => {
      a.node.endProgram(cluster.now, run, { result: bytesOf(""), commits: true });
      return nodes.runUntil(() => cluster.replies.has(id), 1_000)
        ? kindOrCode(cluster.reply(id))
        : "no response";
    },
  };
}

for (const [kind, key] of [
  ["Dynamo", KEY],
  ["linearizable", LINEARIZABLE_KEY],
] as const) {
  test(`gc: a forwarded script of 30 s in a ${kind} bucket commits while other keys are collected`, () => {
    const nodes = new GcNodes(kind === "Dynamo" ? "gc" : "all");
    const program = startProgram(nodes, "x", key);
    program.write(key, "script");
    deleteOthersFor(nodes, 30_000);
    assert.equal(program.end(), "result");
    assert.deepEqual(valuesOf(nodes.cluster.get("b", { key })), ["script"]);
  });
}

test("gc: a script does not run again because the tombstone of one of its keys is collected", () => {
  const nodes = new GcNodes();
  const [first, deleted] = [keyOf(DEFAULT_BUCKET, "{t}1"), keyOf(DEFAULT_BUCKET, "{t}2")];
  nodes.putAndDelete(deleted);
  const program = startProgram(nodes, "a", first);
  program.write(deleted, "script");
  assert.ok(nodes.collects(deleted));
  assert.equal(program.end(), "result");
  assert.deepEqual(valuesOf(nodes.cluster.get("b", { key: deleted })), ["script"]);
  assert.equal(nodes.do("b", { operation: "put", key: deleted, value: bytesOf("next") }), "stored");
  assert.deepEqual(nodes.cluster.at("c").values(deleted), ["next"]);
});

test("gc: a put waits for slow disks for as long as its timeout allows", () => {
  const nodes = new GcNodes();
  const acks = nodes.hold(({ to, message }) => {
    return to === "b" && message.kind === "write-ack";
  });
  const id = nodes.cluster.submit("b", { operation: "put", value: bytesOf("v"), ...LONG });
  deleteOthersFor(nodes, 20_000);
  acks.release();
  assert.equal(kindOrCode(nodes.cluster.reply(id)), "stored");
});

test("gc: a long request is not rejected by replicas that start a GC epoch before its node", () => {
  const nodes = new GcNodes();
  const program = startProgram(nodes, "a", KEY);
  program.write(KEY, "script");
  deleteOthersFor(nodes, 15_000);
  const notice = { kind: "gc-epoch-notice", gcEpoch: nodes.gcEpochOf("a") + 1 } as const;
  for (const to of ["b", "c", "x"]) {
    nodes.cluster.receive("a", to, { kind: "tombstone-gc", payload: notice });
  }
  assert.equal(program.end(), "result");
});

/** Node c has missed the delete when it responds to a read of b, which then waits for node a. */
for (const operation of ["get", "range"] as const) {
  test(`rule G12: a slow ${operation} that holds a deleted value blocks its tombstone`, () => {
    const nodes = new GcNodes();
    const { cluster } = nodes;
    const key = operation === "get" ? KEY : tupleKeyOf(DEFAULT_BUCKET, ["p", "k"]);
    nodes.do("a", { operation: "put", key, value: bytesOf("v") });
    const write = nodes.hold(({ to, message }) => to !== "a" && message.kind === "write");
    cluster.submit("a", { operation: "delete", key });
    nodes.settle();
    const read = nodes.hold(({ from, to, message }) => {
      return from === "b" && to === "a" && message.kind.endsWith("read");
    });
    const range = { key: tupleKeyOf(DEFAULT_BUCKET, ["p"]), body: WHOLE_RANGE };
    const request = operation === "get" ? { operation } : { operation, ...range };
    const id = cluster.submit("b", { ...request, r: "all", ...LONG });
    nodes.settle();
    write.release();
    assert.ok(!nodes.collects(key, 2 * COLLECTION_MS));
    read.release();
    assert.notEqual(cluster.reply(id).kind, "failed");
    if (operation === "get") assert.deepEqual(valuesOf(cluster.reply(id)), []);
    assert.ok(nodes.collects(key, 4 * COLLECTION_MS));
  });
}

test("rule G12: a write that can still become a hint blocks the tombstones of all of its rows", () => {
  const nodes = new GcNodes();
  const [first, second] = [keyOf(DEFAULT_BUCKET, "{t}1"), keyOf(DEFAULT_BUCKET, "{t}2")];
  const program = startProgram(nodes, "a", first);
  for (const key of [first, second]) program.write(key, "v");
  let isFirstAck = true;
  const ack = nodes.hold(({ from, message }) => {
    if (from !== "c" || message.kind !== "write-ack" || !isFirstAck) return false;
    return !(isFirstAck = false);
  });
  assert.equal(program.end(), "result");
  for (const key of [first, second]) nodes.do("a", { operation: "delete", key });
  nodes.runFor(2 * COLLECTION_MS);
  assert.deepEqual([nodes.holders(first), nodes.holders(second)], ["abc", "abc"]);
  ack.release();
  assert.ok(nodes.collects(second, 4 * COLLECTION_MS));
});

test("rule G12: the second commit of a put keeps the epoch of the first", () => {
  const nodes = new GcNodes();
  const { cluster } = nodes;
  cluster.putWithoutA("missed");
  const acks = nodes.hold(({ to, message }) => to === "a" && message.kind.endsWith("-ack"));
  cluster.submit("a", { operation: "put", value: bytesOf("v") });
  nodes.settle();
  const notice = { kind: "gc-epoch-notice", gcEpoch: 1 } as const;
  cluster.receive("b", "a", { kind: "tombstone-gc", payload: notice });
  nodes.settle();
  const writes = nodes.hold(({ message }) => message.kind === "write");
  acks.release();
  const epochs = writes.held.map(({ message }) => "gcEpoch" in message && message.gcEpoch);
  assert.deepEqual([nodes.gcEpochOf("a"), epochs], [1, [0, 0]]);
});

test("rule G13: a value that open writes keep in memory blocks its tombstone", () => {
  const nodes = new GcNodes();
  const [first, key] = [keyOf(DEFAULT_BUCKET, "{t}1"), keyOf(DEFAULT_BUCKET, "{t}2")];
  const { openKeys } = nodes.cluster.at("a").node.subsystems.coordinator;
  // This stands for a series of overlapping writes, of which only the first one reads the key.
  const open = openKeys.acquire(key);
  const program = startProgram(nodes, "a", first);
  program.write(key, "v");
  assert.equal(program.end(), "result");
  nodes.cluster.disconnect("a", "b");
  assert.equal(nodes.do("b", { operation: "delete", key }), "deleted");
  nodes.cluster.connect("a", "b");
  assert.ok(!nodes.collects(key, 3 * COLLECTION_MS));
  assert.deepEqual(nodes.cluster.at("a").values(key), []);
  openKeys.release(key, open);
  assert.ok(nodes.collects(key, 4 * COLLECTION_MS));
});
