import assert from "node:assert/strict";
import { test } from "node:test";
import { CONTEXT_ENTRIES_MAX, sealContext } from "#src/core/model/causality/sealed-context.ts";
import { createEntry } from "#src/core/model/causality/context.ts";
import type { Failed, Outcome } from "#src/core/protocol/outcomes.ts";
import { EpochLease } from "#src/core/model/causality/epoch-lease.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import {
  bytesOf,
  KEY,
  SECRET,
  SmallCluster,
  valuesOf,
  kindOrCode,
} from "../../support/scenarios/small-cluster.ts";

const OPERATIONS = ["get", "put", "delete"] as const;

test("admission: a level above the replica count is rejected, never lowered", () => {
  for (const operation of OPERATIONS) {
    for (const name of operation === "get" ? (["r", "pr"] as const) : (["w", "pw"] as const)) {
      for (const level of [4, 16, 2 ** 40]) {
        const rejected = rejectedImmediately({ operation, [name]: level });
        assert.deepEqual([rejected.needed, rejected.got], [level, 3]);
        assert.match(
          rejected.detail,
          new RegExp(`^${name} ${level} cannot be met by the 3 replicas`),
        );
      }
    }
  }
});

test("admission: an invalid level is rejected even if the operation does not use it", () => {
  for (const operation of OPERATIONS) {
    for (const name of ["r", "w", "pr", "pw"] as const) {
      for (const level of [0, -1, 1.5, Number.NaN, Infinity]) {
        assert.match(
          rejectedImmediately({ operation, [name]: level }).detail,
          new RegExp(`^${name} must`),
        );
      }
    }
  }
});

test("admission: pr and pw can raise r and w, but never lower them", () => {
  const table = [
    [{ r: 1, pr: 2 }, { w: 1, pw: 2 }, 2],
    [{ r: 3, pr: 1 }, { w: 3, pw: 1 }, 3],
    [{ r: "one", pr: "all" }, { w: "one", pw: "all" }, 3],
    [{ pr: "one" }, { pw: "one" }, 2],
    [{ r: "one" }, { w: "one" }, 1],
    [{}, {}, 2],
  ] as const;
  for (const [reading, writing, needed] of table) {
    const cluster = new SmallCluster();
    const stored = cluster.put("a", "v", writing);
    assert.ok(stored.kind === "stored" && stored.receipt.needed === needed);
    const found = cluster.get("a", reading);
    assert.ok(found.kind === "found" && found.receipt.needed === needed);
    cluster.finish();
  }
});

test("admission: omitted levels use the node's defaults", () => {
  for (const [config, r, w] of [
    [{}, 2, 2],
    [{ r: "one", w: "all" }, 1, 3],
    [{ r: 3, w: 1 }, 3, 1],
  ] as const) {
    const cluster = new SmallCluster({ config });
    const stored = cluster.put("a", "v");
    const found = cluster.get("a");
    assert.ok(stored.kind === "stored" && stored.receipt.needed === w);
    assert.ok(found.kind === "found" && found.receipt.needed === r);
    cluster.finish();
  }
});

test("admission: a default level above the replica count is rejected, not lowered", () => {
  const cluster = new SmallCluster({ owners: 2, config: { r: 3 } });
  assert.equal(kindOrCode(cluster.get("a")), "INVALID_REQUEST");
  assert.equal(kindOrCode(cluster.get("a", { r: "all" })), "not-found");
  cluster.finish();
});

test("admission: requests above the in-flight limit are rejected until others complete", () => {
  const cluster = new SmallCluster({ config: { inFlightMax: 3 } });
  for (let count = 0; count < 3; count++) cluster.submit("a", { operation: "get" });
  const rejected = failureOf(cluster.reply(cluster.submit("a", { operation: "put" })));
  assert.equal(rejected.code, "OVERLOADED");
  assert.deepEqual([rejected.needed, rejected.got], [3, 3]);
  assert.ok(rejected.retryAfterMs > 0);
  cluster.run();
  assert.equal(kindOrCode(cluster.put("a", "v")), "stored");
  cluster.finish();
});

test("admission: requests above the in-flight byte limit are rejected, but a lone request never is", () => {
  const cluster = new SmallCluster({ config: { inFlightBytesMax: 1024, valueBytesMax: 5000 } });
  const large = "x".repeat(3000);
  const first = cluster.submit("a", { operation: "put", value: bytesOf(large) });
  const rejected = failureOf(
    cluster.reply(cluster.submit("a", { operation: "put", value: bytesOf("y") })),
  );
  assert.equal(rejected.code, "OVERLOADED");
  assert.deepEqual([rejected.needed, rejected.got], [1024, 3000 + 1 + 2 * KEY.length]);
  cluster.run();
  assert.equal(kindOrCode(cluster.reply(first)), "stored");
  assert.equal(kindOrCode(cluster.put("a", "y")), "stored");
  cluster.finish();
});

test("admission: completed requests do not count, and those awaiting late replicas are bounded", () => {
  const cluster = new SmallCluster({ config: { inFlightMax: 10 } });
  for (let count = 0; count < 200; count++) {
    cluster.submit("a", { operation: "put", value: bytesOf(`${count}`) });
    // The third replica is stalled: it stays connected but never responds.
    cluster.drop({ to: "c" });
    cluster.run();
    assert.ok(cluster.at("a").node.openRequests <= 21, `${cluster.at("a").node.openRequests} open`);
  }
  assert.deepEqual(valuesOf(cluster.get("a")), ["199"]);
  cluster.finish();
});

test("admission: an oversized value is rejected with the limit and the actual size", () => {
  const cluster = new SmallCluster({ config: { valueBytesMax: 10 } });
  assert.equal(kindOrCode(cluster.put("a", "x".repeat(10))), "stored");
  const rejected = failureOf(cluster.put("a", "x".repeat(11)));
  assert.deepEqual([rejected.code, rejected.needed, rejected.got], ["VALUE_TOO_LARGE", 10, 11]);
  cluster.finish();
});

test("admission: a put above the sibling limit is rejected with a context that resolves the siblings", () => {
  const cluster = new SmallCluster({
    bucket: { conflicts: "siblings" },
    config: { siblingsMax: 3 },
  });
  for (const text of ["1", "2", "3"]) cluster.put("a", text);
  const rejected = failureOf(cluster.put("a", "4"));
  assert.deepEqual([rejected.code, rejected.needed, rejected.got], ["TOO_MANY_SIBLINGS", 3, 4]);
  assert.deepEqual(valuesOf(cluster.get("b")).sort(), ["1", "2", "3"]);
  const { context } = rejected;
  assert.equal(kindOrCode(cluster.put("a", "merged", { context })), "stored");
  assert.deepEqual(valuesOf(cluster.get("b")), ["merged"]);
  cluster.finish();
});

test("admission: the sibling limit does not apply to replication", () => {
  const cluster = new SmallCluster({
    bucket: { conflicts: "siblings" },
    config: { siblingsMax: 2 },
  });
  for (const at of "abc") {
    for (const text of ["1", "2"]) {
      cluster.submit(at, { operation: "put", w: 1, value: bytesOf(at + text) });
    }
  }
  cluster.run();
  assert.equal(valuesOf(cluster.get("a", { r: "all" })).length, 6);
  cluster.finish();
});

test("admission: a modified context, or one from another key or cluster, is rejected", () => {
  const cluster = new SmallCluster();
  cluster.put("a", "v");
  const { context } = cluster.get("a");
  const changed = context.slice();
  changed[changed.length - 1]! ^= 1;
  const elsewhere = { k0Hi: 1, k0Lo: 2, k1Hi: 3, k1Lo: 4 };
  const foreign = sealContext(elsewhere, KEY, [createEntry({ high: 1, low: 1, epoch: 1 }, 1)]);
  for (const operation of OPERATIONS) {
    const other = { operation, key: keyOf("default", "user:8"), context };
    assert.equal(kindOrCode(cluster.do("a", other)), "CONTEXT_INVALID");
    for (const bad of [changed, foreign, Uint8Array.of(1)]) {
      assert.equal(kindOrCode(cluster.do("a", { operation, context: bad })), "CONTEXT_INVALID");
    }
  }
  assert.deepEqual(valuesOf(cluster.get("b")), ["v"]);
  cluster.finish();
});

test("admission: a context with too many entries is rejected", () => {
  const cluster = new SmallCluster();
  for (const [count, expected] of [
    [CONTEXT_ENTRIES_MAX, "stored"],
    [CONTEXT_ENTRIES_MAX + 1, "CONTEXT_INVALID"],
  ] as const) {
    const entries = Array.from({ length: count }, (_, low) =>
      createEntry({ high: 1, low, epoch: 1 }, 1),
    );
    const context = sealContext(SECRET, KEY, entries);
    assert.equal(kindOrCode(cluster.put("a", "v", { context })), expected);
  }
  cluster.finish();
});

test("admission: an out-of-range timeout is rejected, and a valid one is honored", () => {
  const cluster = new SmallCluster({ config: { requestTimeoutMs: 40, requestTimeoutMsMax: 90 } });
  for (const timeoutMs of [-1, 91, Number.NaN, Infinity]) {
    assert.equal(kindOrCode(cluster.get("a", { timeoutMs })), "INVALID_REQUEST", `${timeoutMs}`);
  }
  for (const [timeoutMs, waited] of [
    [0, 40],
    [90, 90],
    [1, 1],
  ] as const) {
    const id = cluster.submit("a", { operation: "put", timeoutMs });
    cluster.drop();
    cluster.advance(waited - 1);
    assert.ok(!cluster.replies.has(id), `${timeoutMs}`);
    cluster.advance(1);
    assert.equal(kindOrCode(cluster.reply(id)), "OUTCOME_UNKNOWN");
  }
  cluster.finish();
});

test("admission: without a leased epoch, a put fails with OVERLOADED and stores nothing", () => {
  const none = new EpochLease({ next: 1, end: 1, bootFloor: 0 });
  const cluster = new SmallCluster({
    epochs: (name) => (name === "a" ? none : EpochLease.forProcess()),
  });
  assert.equal(kindOrCode(cluster.put("a", "v")), "OVERLOADED");
  assert.equal(cluster.at("b").record().context.length, 0);
  assert.equal(
    kindOrCode(cluster.put("b", "v", { w: "all" })),
    "stored",
    "the node still accepts replicated writes",
  );
  none.extend(5);
  assert.equal(kindOrCode(cluster.put("a", "w")), "stored");
  cluster.finish();
});

test("admission: every rejection emits an event with its code and leaves no open request", () => {
  const cluster = new SmallCluster({ config: { valueBytesMax: 1 } });
  cluster.put("a", "too large");
  cluster.get("a", { r: 9 });
  const finished = cluster.at("a").eventsOf("request-finished");
  assert.deepEqual(
    finished.map(({ operation, outcome }) => [operation, outcome]),
    [
      ["put", "VALUE_TOO_LARGE"],
      ["get", "INVALID_REQUEST"],
    ],
  );
  assert.equal(cluster.at("a").node.openRequests, 0);
});

function rejectedImmediately(request: Parameters<SmallCluster["submit"]>[1]): Failed {
  const cluster = new SmallCluster();
  const rejected = failureOf(cluster.reply(cluster.submit("a", request)));
  assert.equal(rejected.code, "INVALID_REQUEST");
  assert.equal(cluster.waiting().length, 0);
  assert.equal(cluster.at("a").node.openRequests, 0);
  return rejected;
}

function failureOf(outcome: Outcome): Failed {
  assert.ok(outcome.kind === "failed", outcome.kind);
  return outcome;
}
