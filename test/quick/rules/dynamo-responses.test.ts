/** What a read, or the open writes of a key, must keep from one response to the next. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { readResponse } from "#src/core/protocol/messages.ts";
import { DynamoCluster } from "../../support/scenarios/dynamo-cluster.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";
import { type Envelope, valuesOf } from "../../support/scenarios/small-cluster.ts";

/** Responds to a read with an empty row. */
function respond(cluster: DynamoCluster, read: Envelope, hasChunks: boolean): void {
  assert.ok(read.message.kind === "read");
  cluster.receive(read.to, read.from, readResponse(read.message.id, EMPTY_BYTES, hasChunks));
}

test("rule D29: a session read writes a tombstone back to a majority before it responds", () => {
  for (const reader of "ab") {
    const cluster = new DynamoCluster();
    cluster.put("a", "x");
    cluster.submit("a", { operation: "delete" });
    cluster.runWithout({ kind: "write" });
    assert.equal(cluster.holdersOf("x"), "bc");
    cluster.isolate("c");
    cluster.at("b").isDiskHeld = true;
    const id = cluster.startGet(reader, { session: true, forwarded: true });
    cluster.run();
    assert.equal(cluster.stateOf(id), "open", "only a has the tombstone on its disk");
    cluster.at("b").isDiskHeld = false;
    cluster.run();
    assert.equal(cluster.stateOf(id), "not-found");
    cluster.isolate("a");
    cluster.connect("b", "c");
    assert.deepEqual(valuesOf(cluster.get("c", { session: true })), []);
  }
});

test("get: two replicas that are refilling are not asked again before a delay", () => {
  const cluster = new DynamoCluster();
  for (const name of "bc") cluster.setRefilling(name);
  const id = cluster.startGet("a");
  for (let round = 0; round < 4; round++) cluster.deliver();
  assert.deepEqual([cluster.stateOf(id), cluster.receivers({ kind: "read" })], ["open", ""]);
});

test("query: it does not respond from the headers if any replica has reported chunks", () => {
  for (const holder of ["b", "c", undefined]) {
    const cluster = new DynamoCluster();
    const id = cluster.startCommand("a", "scard", { r: 3 });
    for (const read of cluster.drop({ kind: "read" })) respond(cluster, read, read.to === holder);
    assert.equal(cluster.stateOf(id), holder === undefined ? "reply" : "open");
  }
});

test("prepare: a key stays large for its open writes once a replica has reported chunks", () => {
  const cluster = new DynamoCluster();
  for (const member of "pq") cluster.startCommand("a", `srem ${member}`);
  const [first, second] = cluster.drop({ kind: "read" });
  respond(cluster, first!, true);
  respond(cluster, second!, false);
  assert.equal(cluster.replies.size, 0, "both writes wait for the chunks");
  cluster.run();
  assert.equal(cluster.replies.size, 2);
});

test("prepare: a read does not hide an open write that the local disk has rejected", (t) => {
  keepFullCoordinator(t);
  for (const holders of ["abc", "bc"]) {
    const cluster = new DynamoCluster();
    cluster.putOn(holders, "5");
    cluster.at("a").disk = "full";
    const ids = [cluster.startCommand("a", "incr")];
    const writes = cluster.runWithout({ kind: "write" });
    const refused = cluster.startCommand("a", "sadd p");
    cluster.run();
    assert.equal(
      cluster.stateOf(refused),
      "WRONG_TYPE",
      "it has read the key, and written nothing",
    );
    ids.push(cluster.startCommand("a", "incr"));
    cluster.release([...writes, ...cluster.runWithout({ kind: "write" })]);
    const replies = ids.map((id) => cluster.reply(id));
    assert.deepEqual(
      replies.map((outcome) => outcome.kind === "reply" && outcome.reply),
      [6, 7],
    );
    assert.equal(cluster.holdersOf("7"), "bc");
  }
});

test("search: with regions, the last step reads only the regions of its level, and needs no quorum", () => {
  const cluster = DynamoCluster.withRegions();
  cluster.put("a", "x");
  cluster.isolate("c");
  const id = cluster.submit("a", { operation: "delete", r: "local-quorum", w: "local-one" });
  assert.equal(cluster.runWithout({ kind: "hint-read" }).length, 1);
  cluster.isolate("x");
  assert.equal(cluster.receivers({ kind: "read" }), "b");
  cluster.isolate("b");
  cluster.run();
  assert.deepEqual([cluster.stateOf(id), cluster.holdersOf("x")], ["deleted", "bc"]);
});
