/** What a put with a plan, its second commit and a delete with a context replace. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { WallTime } from "#src/core/base/wall-time.ts";
import { contextOf } from "#src/core/model/causality/context.ts";
import { KEY_TTL } from "#src/core/model/causality/record.ts";
import { sealContext } from "#src/core/model/causality/sealed-context.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { tupleKeyOf } from "#src/core/model/keys/tuple.ts";
import { DRAINING } from "#src/core/model/ring/changes/layout-change.ts";
import { decodeAtomicResults } from "#src/core/protocol/atomic-batch.ts";
import { type ClientRequestInit, clientRequest } from "#src/core/protocol/requests.ts";
import { DynamoCluster, STRICT } from "../../support/scenarios/dynamo-cluster.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";
import {
  type Envelope,
  KEY,
  kindOrCode,
  LINEARIZABLE_KEY,
  SECRET,
  valuesOf,
} from "../../support/scenarios/small-cluster.ts";

const [ONE, TWO] = [tupleKeyOf("default", ["ada", 1]), tupleKeyOf("default", ["ada", 2])];
const SIBLINGS = { bucket: { conflicts: "siblings" } } as const;
/** So many members make a set a large collection. */
const MANY = Array.from({ length: 100 }, (_, at) => at).join(" ");
/** Makes the receiver coordinate a request, even if it is not the first replica. */
const HERE = { forwarded: true } as const;
const NOTHING_SEEN = sealContext(SECRET, KEY, []);
const FAST_CLOCK = { wallMs: 1e9 };

/** Returns a context that covers the whole row of a node. */
function contextAt(cluster: DynamoCluster, name: string, key: Key = KEY): Uint8Array {
  return sealContext(SECRET, key, cluster.at(name).record(key).context);
}

function assertValues(cluster: DynamoCluster, values: readonly string[], key: Key = KEY): void {
  for (const name of "abc") assert.deepEqual(cluster.at(name).values(key), values, name);
}

function dotsMinted(cluster: DynamoCluster): number {
  return cluster.at("a").eventsOf("dot-minted").length;
}

function hasUnmarkedChunks(cluster: DynamoCluster): boolean {
  return ["a", "b", "c"].some((name) => {
    const { collections, layout } = cluster.at(name).node.subsystems;
    return collections.hasUnmarkedChunks(layout.partitioner.of(KEY), KEY);
  });
}

for (const way of ["alone", "in an atomic batch"]) {
  /** Deletes `ONE` on node a, and returns whether the key has existed. */
  const remove = (cluster: DynamoCluster, context: Uint8Array): boolean => {
    const id =
      way === "alone"
        ? cluster.submit("a", { operation: "delete", key: ONE, context })
        : cluster.startBatch("a", [
            [ONE, context],
            [TWO, "other"],
          ]);
    cluster.run();
    const outcome = cluster.reply(id);
    if (outcome.kind === "deleted") return outcome.existed;
    assert.ok(outcome.kind === "result");
    return decodeAtomicResults(outcome.result)![0]!.existed;
  };

  test(`delete with a context, ${way}: it spares the increment of an actor that the context lacks`, () => {
    const cluster = new DynamoCluster();
    cluster.command("a", "incrby 3", { key: ONE });
    const { context } = cluster.get("a", { key: ONE });
    cluster.command("b", "incrby 5", { key: ONE, ...HERE });
    assertValues(cluster, ["8"], ONE);
    assert.equal(remove(cluster, context), true);
    assertValues(cluster, ["5"], ONE);
    assert.deepEqual(valuesOf(cluster.get("c", { key: ONE })), ["5"]);
    assert.equal(remove(cluster, context), false);
    assert.equal(cluster.command("b", "incrby 1", { key: ONE, ...HERE }), 6);
  });

  test(`delete with a context, ${way}: a concurrent increment does not restore the deleted sum`, () => {
    const cluster = new DynamoCluster();
    cluster.command("a", "incrby 3", { key: ONE });
    cluster.command("b", "incrby 4", { key: ONE, ...HERE });
    const { context } = cluster.get("a", { key: ONE });
    cluster.startCommand("b", "incrby 5", { key: ONE, ...HERE });
    const increment = cluster.runWithout({ kind: "write" });
    assert.equal(remove(cluster, context), true);
    cluster.release(increment);
    assertValues(cluster, ["5"], ONE);
  });

  test(`delete with a context, ${way}: a value that has expired has not existed`, () => {
    const cluster = new DynamoCluster();
    const { context } = cluster.put("a", "x", { key: ONE, ttlMs: 50 });
    cluster.advance(50);
    assert.equal(remove(cluster, sealContext(SECRET, ONE, [])), false);
    assert.equal(remove(cluster, context), false);
    assert.ok(cluster.at("b").record(ONE).isTombstone);
  });
}

test("delete with a context: it reads nothing, even if the local row is damaged or has expired", () => {
  for (const isDamaged of [true, false]) {
    const cluster = new DynamoCluster();
    cluster.command("a", "sadd p");
    cluster.command("a", "pexpire 10");
    cluster.advance(10);
    const context = contextAt(cluster, "a");
    if (isDamaged) cluster.at("a").damage(KEY);
    cluster.setRefilling("a");
    const id = cluster.submit("a", { operation: "delete", context });
    assert.deepEqual(cluster.runWithout({ kind: "read" }), []);
    assert.equal(cluster.stateOf(id), "deleted");
    assert.ok(cluster.at("b").record().isTombstone);
  }
});

test("eviction: in a linearizable bucket, it leaves all of a key that has a later write", () => {
  const cluster = new DynamoCluster().start();
  const outcomes = [LINEARIZABLE_KEY, KEY].map((key) => {
    cluster.command("a", "sadd p", { key });
    const { context } = cluster.at("a").record(key);
    cluster.command("a", "sadd q", { key });
    const results: unknown[] = [];
    const evict = (seen: typeof context): void => {
      const request = clientRequest({ operation: "delete", key, wallMs: cluster.now });
      cluster.at("a").node.subsystems.coordinator.requestInternal(cluster.now, request, {
        context: seen,
        isWanted: () => true,
        onOutcome: (_now, outcome) => results.push(kindOrCode(outcome)),
      });
      cluster.run();
      results.push(cluster.command("a", "scard", { key }));
    };
    evict(context);
    evict(cluster.at("a").record(key).context);
    return results;
  });
  assert.deepEqual(outcomes, [
    ["CONFLICT", 2, "deleted", 0],
    ["deleted", 1, "deleted", 0],
  ]);
});

test("put with a context: it replaces exactly the increments that the context covers", () => {
  const cluster = new DynamoCluster();
  cluster.put("a", "10");
  cluster.command("b", "incrby 4", HERE);
  const { context } = cluster.get("a");
  cluster.command("c", "incrby 20", HERE);
  cluster.startCommand("b", "incrby 5", HERE);
  const increment = cluster.runWithout({ kind: "write" });
  cluster.put("a", "100", { context });
  cluster.release(increment);
  assertValues(cluster, ["125"]);
});

test("put: an older sibling expires with the new value only under the rule newest", () => {
  for (const options of [{}, SIBLINGS]) {
    const cluster = new DynamoCluster(options);
    cluster.put("a", "older");
    cluster.put("a", "newer", { context: NOTHING_SEEN, ttlMs: 50 });
    cluster.advance(49);
    assertValues(cluster, ["newer", "older"]);
    cluster.advance(1);
    assertValues(cluster, options === SIBLINGS ? ["older"] : []);
  }
});

test("put: a value that an overwrite has missed expires with the overwrite's value", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("c", "missed", { wallMs: 1 });
  cluster.put("a", "new", { ttlMs: 50 });
  assert.deepEqual(cluster.at("c").values(), ["new", "missed"]);
  cluster.advance(50);
  assertValues(cluster, []);
});

test("put: it may leave exactly as many bytes and siblings as the limits allow", () => {
  const cluster = new DynamoCluster({
    ...SIBLINGS,
    config: { recordBytesMax: 1_024, siblingsMax: 2 },
  });
  const put = (length: number): unknown => {
    const outcome = cluster.put("a", "x".repeat(length));
    return outcome.kind === "failed" ? [outcome.got, outcome.needed] : outcome.kind;
  };
  // The timestamp of a stored sibling takes eight bytes.
  const expected = ["stored", [1_025, 1_024], "stored", [3, 2]];
  assert.deepEqual([1_000, 17, 16, 0].map(put), expected);
});

test("put: the sibling limit also counts the replaced values that a full disk has kept", (t) => {
  keepFullCoordinator(t);
  const cluster = new DynamoCluster({ ...SIBLINGS, config: { siblingsMax: 2 } });
  for (const text of "12") cluster.put("a", text);
  cluster.at("a").disk = "full";
  cluster.submit("a", { operation: "delete", context: contextAt(cluster, "a") });
  cluster.at("a").disk = "durable";
  assert.equal(kindOrCode(cluster.put("a", "3")), "TOO_MANY_SIBLINGS");
});

test("put: it repairs its damaged row first, unless a forwarder can try another replica", () => {
  const cluster = new DynamoCluster(SIBLINGS);
  cluster.put("a", "old");
  cluster.at("a").damage(KEY);
  assert.equal(kindOrCode(cluster.put("a", "refused", HERE)), "DAMAGED");
  assert.equal(kindOrCode(cluster.put("a", "new")), "stored");
  assertValues(cluster, ["new", "old"]);
});

test("put: it removes the siblings that have expired, but only by a confirmed clock", (t) => {
  const cluster = new DynamoCluster(SIBLINGS);
  let isConfirmed = false;
  t.mock.getter(WallTime.prototype, "confirmedMs", () => (isConfirmed ? cluster.now : 0));
  cluster.put("a", "expired", { ttlMs: 10 });
  cluster.advance(10);
  assert.equal(kindOrCode(cluster.put("a", "1")), "stored");
  assert.equal(cluster.at("b").record().dots.length, 2);
  isConfirmed = true;
  cluster.put("a", "2", { wallMs: cluster.now - 1 });
  assert.equal(cluster.at("b").record().dots.length, 3, "it is live at the time of the request");
  cluster.put("a", "3");
  assert.equal(cluster.at("b").record().dots.length, 3);
});

/** Returns a cluster with a counter whose TTL ends just now. */
function withExpiredCounter(): DynamoCluster {
  const cluster = new DynamoCluster(STRICT);
  cluster.command("a", "incrby 5");
  cluster.command("a", "pexpire 10");
  cluster.advance(10);
  return cluster;
}

test("put: only an overwrite replaces a key that has expired by an unconfirmed clock", (t) => {
  const cluster = withExpiredCounter();
  t.mock.getter(WallTime.prototype, "confirmedMs", () => 0);
  assert.equal(kindOrCode(cluster.put("a", "1", { context: NOTHING_SEEN })), "UNAVAILABLE");
  cluster.setRefilling("a");
  assert.equal(kindOrCode(cluster.put("a", "2")), "stored");
  assertValues(cluster, ["2"]);
});

test("put with a context: it needs a read quorum to remove a key whose TTL has passed", () => {
  const cluster = withExpiredCounter();
  for (const name of "bc") cluster.setRefilling(name);
  const id = cluster.startPut("a", "1", { context: NOTHING_SEEN });
  cluster.runFor(1_000);
  assert.equal(cluster.stateOf(id), "QUORUM_NOT_MET");
});

test("put with a context: it keeps a key whose TTL the other replicas have extended", () => {
  const cluster = new DynamoCluster(STRICT);
  cluster.command("a", "incrby 5");
  cluster.command("a", "pexpire 10");
  cluster.startCommand("b", "pexpire 60000", HERE);
  cluster.runWithout({ kind: "write", to: "a" });
  cluster.advance(10);
  cluster.put("a", "100", { context: NOTHING_SEEN });
  assertValues(cluster, ["105"]);
});

test("put: only one of the Redis port waits for a script that holds its key", () => {
  for (const isOrdered of [true, false]) {
    const cluster = new DynamoCluster();
    cluster.startPut("a", "x", { isOrdered, context: NOTHING_SEEN });
    assert.equal(cluster.receivers({ kind: "write" }), "bc");
    cluster.run();
    const { openKeys } = cluster.at("a").node.subsystems.coordinator;
    // This stands for the hold of a script, which never ends.
    const hold = { isActive: true, arrival: -1, enqueue: () => ({}) };
    Object.assign(openKeys.acquire(KEY), { hold });
    cluster.startPut("a", "y", { isOrdered });
    cluster.run();
    assert.equal(cluster.holdersOf("y"), isOrdered ? "" : "abc");
  }
});

test("large collections: a put or a delete clears the chunks only if it covers the marker", () => {
  for (const operation of ["put", "delete"] as const) {
    for (const isCovered of [true, false]) {
      const cluster = new DynamoCluster();
      cluster.command("a", `sadd ${MANY}`);
      cluster.command("a", "pexpire 60000");
      const { context, dots } = cluster.at("a").record();
      const ttl = dots.filter(({ kind }) => kind === KEY_TTL);
      const seen = isCovered ? context : contextOf(ttl);
      const outcome = cluster.do("b", { operation, context: sealContext(SECRET, KEY, seen) });
      assert.ok(outcome.kind !== "failed");
      const coordinator = operation === "put" && isCovered ? "a" : "b";
      assert.equal(outcome.receipt.coordinator, coordinator);
      assert.ok(!hasUnmarkedChunks(cluster));
      assert.equal(
        cluster.at("c").record().dots.length,
        Number(operation === "put") + Number(!isCovered),
      );
    }
  }
});

test("large collections: a put waits for a read quorum to replace one", () => {
  const cluster = new DynamoCluster();
  cluster.command("a", `sadd ${MANY}`);
  const id = cluster.startPut("a", "new", { w: 1 });
  cluster.advance(1_000);
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("new")], ["QUORUM_NOT_MET", ""]);
});

test("large collections: a put removes one in several commits, and then unlocks its key", () => {
  const rowLimits = { parts: 1, bytes: 1_024, removalRows: 2 };
  const cluster = new DynamoCluster({ collections: { rowLimits } });
  cluster.command("a", "sadd 1 2 3 4 5 6 7 8");
  const outcome = cluster.put("a", "new", { context: contextAt(cluster, "a") });
  assert.equal(kindOrCode(outcome), "stored");
  assert.ok(!hasUnmarkedChunks(cluster));
  assertValues(cluster, ["new"]);
  cluster.delete("a");
  assert.equal(cluster.command("a", "sadd 1 2 3"), 3);
  assert.equal(cluster.command("a", "scard"), 3);
});

test("large collections: a delete whose context lacks the marker leaves all chunks", () => {
  for (const state of ["expired", "unmarked"]) {
    const cluster = new DynamoCluster();
    cluster.command("a", `sadd ${MANY}`);
    cluster.command("a", "pexpire 10");
    if (state === "expired") cluster.advance(10);
    for (const name of state === "unmarked" ? "abc" : "") {
      const { layout, replica } = cluster.at(name).node.subsystems;
      replica.erase({ partition: layout.partitioner.of(KEY), key: KEY });
    }
    const before = cluster.at("b").record();
    const id = cluster.submit("a", { operation: "delete", context: NOTHING_SEEN });
    cluster.run();
    assert.deepEqual([cluster.stateOf(id), cluster.at("b").record()], ["deleted", before], state);
    assert.equal(hasUnmarkedChunks(cluster), state === "unmarked");
  }
});

/** Starts an overwrite on node a, and holds back the acknowledgments that report its conflict. */
function startConflict(
  cluster: DynamoCluster,
  options: Partial<ClientRequestInit> = {},
): { readonly id: number; readonly acks: readonly Envelope[] } {
  const id = cluster.startPut("a", "5", { w: 3, r: 3, ...options });
  const acks = cluster.runWithout({ kind: "conflict-ack" });
  assert.equal(cluster.stateOf(id), "open");
  return { id, acks };
}

test("second commit: the outcome has the version and the context of the value that stays", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("c", "missed");
  const { id, acks } = startConflict(cluster);
  cluster.release(acks);
  const [stored, found] = [cluster.reply(id), cluster.get("c")];
  assert.ok(stored.kind === "stored" && found.kind === "found" && found.version !== undefined);
  assert.deepEqual([stored.version, stored.context], [found.version, found.context]);
  assert.equal(dotsMinted(cluster), 2);
});

test("second commit: there is none after a put with a context, or after another second commit", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("c", "missed", { wallMs: 1 });
  cluster.put("a", "sibling", { context: NOTHING_SEEN, w: 3 });
  assert.deepEqual([cluster.at("c").values(), dotsMinted(cluster)], [["sibling", "missed"], 1]);
  const { id, acks } = startConflict(cluster);
  cluster.transit.push(...acks);
  const writes = cluster.runWithout({ kind: "write" });
  cluster.putOn("c", "concurrent", { context: NOTHING_SEEN });
  cluster.release(writes);
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("concurrent")], ["stored", "c"]);
});

test("second commit: it removes only the missed values if a newer write has replaced the put", () => {
  for (const coordinator of "ab") {
    const cluster = new DynamoCluster();
    cluster.putOn("c", "missed", { wallMs: 1 });
    const { id, acks } = startConflict(cluster);
    const context = contextAt(cluster, "a");
    cluster.putOn("b", "sibling", { context: NOTHING_SEEN });
    cluster.advance(5);
    cluster.putOn(coordinator, "later", { context });
    cluster.release(acks);
    assertValues(cluster, ["later", "sibling"]);
    assert.deepEqual(cluster.reply(id).context, context);
  }
});

test("second commit: it writes the value again unless a value that stays is newer than all it missed", () => {
  for (const follower of ["put", "delete", "sibling"]) {
    const cluster = new DynamoCluster();
    cluster.putOn("c", "missed", follower === "put" ? FAST_CLOCK : { wallMs: 1 });
    const { id, acks } = startConflict(cluster);
    const context = follower === "sibling" ? NOTHING_SEEN : contextAt(cluster, "a");
    if (follower === "delete") cluster.delete("b", { context });
    else cluster.putOn("b", "later", { context });
    cluster.transit.push(...acks);
    cluster.release(cluster.runWithout({ kind: "write" }));
    assert.equal(cluster.stateOf(id), "stored");
    assertValues(cluster, ["5"]);
  }
});

test("second commit: it does not rank a value against one of the same time, or against another type", () => {
  for (const pair of ["same time", "counter", "member", "field"]) {
    const cluster = new DynamoCluster();
    const alone = { r: 1, w: 1, ...HERE };
    if (pair === "counter") cluster.startCommand("c", "incr", alone);
    else if (pair === "member") cluster.startCommand("c", "sadd p", alone);
    else cluster.putOn("c", "missed", { wallMs: pair === "field" ? 1 : 2_000 });
    cluster.runWithout({ kind: "write" });
    const { id, acks } = startConflict(cluster);
    const context = contextAt(cluster, "a");
    if (pair === "field") {
      cluster.delete("b", { context });
      cluster.startCommand("b", "hset name value", alone);
      cluster.runWithout({ kind: "write" });
    } else cluster.putOn("b", "later", { context, wallMs: 2_000 });
    cluster.release(acks);
    assert.deepEqual([cluster.stateOf(id), dotsMinted(cluster)], ["stored", 2], pair);
    assertValues(cluster, ["5"]);
  }
});

test("second commit: it does not undo a later overwrite of its node that has missed the same values", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("b", "also missed", { wallMs: 1e8 });
  cluster.putOn("c", "missed", FAST_CLOCK);
  const first = startConflict(cluster);
  const second = cluster.startPut("a", "later", { w: 3, r: 3 });
  const acks = cluster.runWithout({ kind: "conflict-ack" });
  cluster.transit.push(...first.acks);
  const writes = cluster.runWithout({ kind: "write" });
  assert.deepEqual(cluster.at("a").values(), ["missed", "also missed", "later"]);
  cluster.release(acks);
  cluster.release(writes);
  assert.deepEqual([cluster.stateOf(first.id), cluster.stateOf(second)], ["stored", "stored"]);
  assertValues(cluster, ["later"]);
});

test("second commit: it waits three times, and only for a later write of its node that replaced it", () => {
  const commitsAfter = (coordinator: string, replaces: boolean): number => {
    const cluster = new DynamoCluster();
    cluster.putOn("c", "missed", FAST_CLOCK);
    const { id, acks } = startConflict(cluster);
    const context = replaces ? contextAt(cluster, "a") : NOTHING_SEEN;
    cluster.putOn(coordinator, "later", { context });
    let commits = -1;
    for (let held = acks; held.length > 0 && commits < 10; commits++) {
      cluster.transit.push(...held);
      cluster.deliver();
      held = cluster.runWithout({ kind: "write", to: "c" });
    }
    assert.equal(cluster.stateOf(id), "stored");
    assertValues(cluster, ["5"]);
    return commits;
  };
  const commits = [commitsAfter("a", true), commitsAfter("a", false), commitsAfter("b", true)];
  assert.deepEqual(commits, [4, 1, 1]);
});

test("second commit: it replaces a missed increment that a later one of its chain includes", () => {
  const cluster = new DynamoCluster();
  const incrementOnC = (): void => {
    cluster.startCommand("c", "incr", { r: 1, w: 1, ...HERE });
    cluster.runWithout({ kind: "write" });
  };
  incrementOnC();
  const { id, acks } = startConflict(cluster);
  incrementOnC();
  cluster.release(acks);
  assert.equal(cluster.stateOf(id), "stored");
  assertValues(cluster, ["5"]);
});

test("second commit: it keeps later writes, and spreads the removal, if the missed value is gone", () => {
  const cluster = new DynamoCluster();
  cluster.putOn("c", "missed");
  const context = contextAt(cluster, "c");
  const { id, acks } = startConflict(cluster);
  cluster.submit("c", { operation: "delete", context, w: 1 });
  for (const name of "bc") cluster.startCommand(name, "incr", { r: 1, w: 1, ...HERE });
  cluster.runWithout({ kind: "write" });
  cluster.transit.push(...acks);
  cluster.runWithout({ kind: "read-repair" });
  assert.deepEqual([cluster.stateOf(id), dotsMinted(cluster)], ["stored", 1]);
  assertValues(cluster, ["7"]);
  assert.deepEqual(cluster.at("b").record(), cluster.at("c").record());
});

test("second commit: it clears the chunks of a large collection that the put has missed", () => {
  const cluster = new DynamoCluster();
  cluster.startCommand("a", `sadd ${MANY}`);
  cluster.runWithout({ kind: "write", to: "b" });
  const outcome = cluster.put("b", "new", { w: 3 });
  assert.ok(outcome.kind === "stored" && outcome.receipt.coordinator === "b");
  assert.ok(!hasUnmarkedChunks(cluster));
  assertValues(cluster, ["new"]);
});

test("second commit: it covers the first one, even if no node of its read has that", (t) => {
  keepFullCoordinator(t);
  const cluster = new DynamoCluster(STRICT);
  cluster.putOn("bc", "missed");
  cluster.at("a").disk = "full";
  const id = cluster.startPut("a", "new", { w: 1 });
  cluster.drop({ to: "c" });
  const acks = cluster.runWithout({ kind: "conflict-ack" });
  cluster.transit.push(...acks);
  cluster.at("a").disk = "durable";
  cluster.deliver();
  cluster.disconnect("a", "b");
  cluster.run();
  assert.equal(cluster.stateOf(id), "stored");
  assert.ok(cluster.at("c").record().absorbs(cluster.at("b").record()));
});

test("second commit: it goes on without a read quorum, unless its quorum is strict and above one", () => {
  const states = [{ w: 2, pw: 2 }, { w: 2 }, { w: 1, pw: 1 }].map((levels) => {
    const cluster = new DynamoCluster();
    cluster.putOn("bc", "missed");
    cluster.at("a").isDiskHeld = true;
    const { id, acks } = startConflict(cluster, { r: 2, ...levels });
    for (const name of "bc") cluster.setRefilling(name);
    cluster.release(acks);
    cluster.runFor(1_000);
    return cluster.stateOf(id);
  });
  assert.deepEqual(states, ["OUTCOME_UNKNOWN", "stored", "stored"]);
});

test("second commit: a former replica plans it only while it still stores the writes of the key", () => {
  for (const isMoving of [true, false]) {
    const cluster = new DynamoCluster({ others: 1 });
    cluster.putOn("bc", "missed");
    const { acks, id } = startConflict(cluster);
    cluster.transit.push(...acks);
    cluster.runWithout({ kind: "read" });
    cluster.adopt(isMoving ? cluster.movingTo(2, "xbc", DRAINING) : cluster.ownedBy(2, "xbc"));
    cluster.run();
    const expected = isMoving ? ["stored", 2] : ["OUTCOME_UNKNOWN", 1];
    assert.deepEqual([cluster.stateOf(id), dotsMinted(cluster)], expected);
  }
});
