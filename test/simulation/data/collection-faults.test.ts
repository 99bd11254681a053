/** Collections that span many rows, on full or damaged disks and on links that lose writes. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { FoundParts } from "#src/core/commands/fields.ts";
import { type Key, kindOf } from "#src/core/model/keys/key.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { type ClientRequest, clientRequest, commandRequest } from "#src/core/protocol/requests.ts";
import { isMarkedRow } from "#src/core/storage/row.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { encodeScript, outcomesOf } from "#src/sim/cluster/script.ts";
import type { Simulation } from "#src/sim/index.ts";
import { answered } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import {
  type Fields,
  KEY,
  mutate,
  mutation,
  puts,
  QUERY,
  send,
  sizeOf,
  start,
  summaryIn,
} from "../../support/scenarios/large-collection.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";

const CHUNK_PARTS = 8;

test("collection faults: expired members stay removed after a step of their removal has failed", () => {
  const sim = start(5_000);
  const [first, second] = replicasOf(sim);
  mutate(sim, [{ kind: "expire-after", ms: 100 }]);
  sim.runFor(200);
  const stopDropping = dropMessages(sim, ({ kind }) => kind.startsWith("write"));
  const lost = submit(sim, { ...mutation(puts(5_000, 5_001)), timeoutMs: 100 });
  assert.equal(answered(sim, lost).outcome?.kind, "failed");
  stopDropping();
  // A read quorum would copy the failed step to another replica.
  send(sim, { ...mutation(puts(5_000, 5_001)), r: 1 });
  sim.node(first).crash();
  sim.runFor(100);
  assert.equal(sizeOf(sim, second), 1);
});

test("collection faults: removing expired members spares what another coordinator adds meanwhile", () => {
  for (let delayMs = 0; delayMs < 12; delayMs += 2) {
    const sim = start(5_000);
    const [first, second] = replicasOf(sim);
    mutate(sim, [{ kind: "expire-after", ms: 100 }]);
    const add = (node: NodeId, member: number): ClientOperation => {
      const fields = { key: KEY, ...mutation(puts(member, member + 1)), forwarded: true };
      return sim.client("c").send(clientRequest(fields), node);
    };
    // Both nodes load their index before the members expire.
    for (const node of [first, second]) answered(sim, add(node, 0));
    sim.runFor(200);
    const early = add(first, 5_000);
    sim.runFor(delayMs);
    const late = add(second, 5_001);
    for (const each of [early, late]) assert.equal(answered(sim, each).outcome?.kind, "reply");
    sim.runFor(1_000);
    assert.equal(sizeOf(sim, first), 2, `${delayMs} ms apart`);
  }
});

for (const operation of ["query", "mutate"] as const) {
  for (const isForwarded of [false, true]) {
    const request = `${isForwarded ? "forwarded " : ""}${operation === "query" ? "read" : "write"}`;
    test(`collection faults: a ${request} finds the chunks of a replica that has lost the marker`, () => {
      const sim = start(0);
      const [first, second] = replicasOf(sim);
      const stopDropping = dropMessages(sim, ({ kind }, to) => kind === "write" && to === first);
      send(sim, { ...mutation(puts(0, 100)), w: 1, forwarded: true }, second);
      stopDropping();
      // The first replica gets only the header, so its delete covers the marker but no chunk.
      answered(sim, submit(sim, { operation: "get" }));
      sim.runFor(10);
      send(sim, { operation: "delete", r: 1 });
      const node = isForwarded ? second : first;
      if (operation === "query") return assert.equal(sizeOf(sim, node), 100);
      const outcome = send(sim, mutation(puts(0, 101)), node);
      assert.equal(outcome.kind === "reply" && outcome.reply, 1, "the new fields");
    });
  }
}

for (const coordinator of [0, 1]) {
  test(`collection faults: a put through replica ${coordinator} clears chunks without a marker`, () => {
    const sim = start(0);
    const [first, second] = replicasOf(sim);
    const stopDropping = dropMessages(sim, ({ kind }, to) => kind === "write" && to === first);
    send(sim, { ...mutation(puts(0, 100)), forwarded: true }, second);
    stopDropping();
    answered(sim, submit(sim, { operation: "get" }));
    sim.runFor(10);
    send(sim, { operation: "delete", r: 1 });
    send(
      sim,
      { operation: "put", value: Uint8Array.of(1), ttlMs: 500 },
      coordinator ? second : first,
    );
    sim.runFor(10_000);
    assert.equal(sizeOf(sim), 0);
  });
}

test("collection faults: the tombstones of a deleted collection do not make its key large", () => {
  const sim = start(1_024);
  const [first] = replicasOf(sim);
  send(sim, { operation: "delete" });
  sim.node(first).fillDisk();
  const script = encodeScript([increment(KEY)], true);
  for (let count = 0; count < 3; count++) send(sim, { operation: "transaction", value: script });
});

test("collection faults: a read finds a live chunk behind many tombstones without a marker", () => {
  const sim = start(1_024);
  const [first, second] = replicasOf(sim);
  const stopDropping = dropMessages(sim, ({ kind }, to) => kind === "write" && to === first);
  send(sim, { ...mutation(puts(1_024, 1_030)), w: 1, forwarded: true }, second);
  stopDropping();
  answered(sim, submit(sim, { operation: "get" }));
  sim.runFor(10);
  send(sim, { operation: "delete", r: 1 });
  assert.equal(sizeOf(sim), 6);
  assert.equal(sizeOf(sim), 6);
});

for (const syncMs of [1, 80]) {
  test(`collection faults: a write does not carry half of a script that a ${syncMs} ms disk has rejected`, (t) => {
    keepFullCoordinator(t);
    const sim = start(0, { disk: { syncMs, syncMsMean: syncMs } });
    const [counter, log] = [keyIn("default", "{map}counter"), keyIn("default", "{map}log")];
    const [first] = sim.replicas(counter);
    const script = encodeScript([increment(counter), increment(log)], true);
    const run = (request: ClientRequest): ClientOperation =>
      sim.client("c").send({ ...request, w: 1 }, first!, 0);
    sim.node(first!).fillDisk();
    const stopDropping = dropMessages(sim, ({ kind }) => kind === "write");
    run(clientRequest({ operation: "transaction", key: counter, value: script }));
    sim.runFor(50);
    stopDropping();
    const { outcome } = answered(sim, run(increment(counter)));
    assert.equal(outcome?.kind === "failed" && outcome.code, "OVERLOADED");
    sim.runFor(10_000);
    assert.equal(answered(sim, run(increment(counter))).outcome?.kind, "reply");
  });
}

test("collection faults: a read does not omit a row that is found damaged after its sync began", () => {
  const sim = start(100);
  const [first, second, third] = replicasOf(sim);
  for (const other of [second, third]) sim.network.clog(other, first, 10);
  const read = submit(sim, QUERY);
  sim.runFor(3);
  assert.ok(sim.node(first).damage(KEY));
  submit(sim, QUERY);
  const { outcome } = answered(sim, read);
  if (outcome?.kind === "reply") assert.equal(summaryIn(outcome).size, 100);
  else assert.equal(outcome?.kind, "failed");
});

test("collection faults: a script does not use stale rows after a full disk discards the new ones", (t) => {
  keepFullCoordinator(t);
  const sim = start(100);
  const [first, second] = replicasOf(sim);
  sim.node(first).crash();
  sim.runFor(100);
  mutate(sim, puts(100, 300), second);
  sim.node(first).restart();
  sim.runFor(200);
  sim.node(first).fillDisk();
  sim.node(first).slowDisk(10);
  // The read of another key is still waiting when the disk rejects the rows of the collection.
  const stopDropping = dropMessages(sim, ({ kind }) => kind === "read");
  sim.after(5, stopDropping);
  const other = clientRequest({ operation: "get", key: keyIn("default", "{map}other") });
  const value = encodeScript([other, clientRequest({ ...QUERY, key: KEY })], true);
  const { outcome } = answered(sim, submit(sim, { operation: "transaction", value }));
  if (outcome?.kind !== "result") return assert.equal(outcome?.kind, "failed");
  assert.equal((outcomesOf(outcome.result)[1]!.reply as FoundParts).summary.size, 300);
});

test("collection faults: a script that reads many keys stays within the limit of open requests", () => {
  const inFlightMax = 2;
  const sim = start(0, { config: { inFlightMax } });
  const keys = Array.from({ length: 20 }, (_, at) => keyIn("default", `{map}${at}`));
  const steps = keys.map((key) => clientRequest({ ...QUERY, key }));
  const request = clientRequest({
    operation: "transaction",
    key: keys[0]!,
    value: encodeScript(steps, true),
  });
  const [node] = sim.replicas(keys[0]!);
  let openMax = 0;
  sim.observe({ onSend: () => void (openMax = Math.max(openMax, sim.openRequests(node!))) });
  assert.equal(answered(sim, sim.client("c").send(request, node!)).outcome?.kind, "result");
  assert.ok(openMax <= 3 * inFlightMax, `${openMax} requests were open`);
});

test("collection faults: the repair of a damaged header does not leave the chunks without a marker", () => {
  const sim = start(10);
  const [first] = replicasOf(sim);
  // Only the coordinator stores the write that adds the chunks and the marker.
  dropMessages(sim, ({ kind }) => kind === "anti-entropy");
  const stopDropping = dropMessages(sim, ({ kind }) => kind.startsWith("write"));
  send(sim, { ...mutation(puts(10, 100)), w: 1 });
  sim.runFor(5_000);
  stopDropping();
  sim.node(first).stop();
  sim.node(first).restart();
  sim.runFor(20_000);
  assert.ok(sim.node(first).damage(KEY));
  answered(sim, submit(sim, { operation: "get", r: "all" }));
  sim.runFor(5_000);
  const header = sim.row(first, KEY);
  assert.ok(header instanceof Uint8Array && isMarkedRow(header));
});

test("collection faults: a majority suffices to empty a damaged chunk that has no other copy", () => {
  const sim = start(40, { nodes: 5, replicas: 5 });
  const [first] = replicasOf(sim);
  // A replica that is refilling cannot answer either, and its refill waits for this chunk.
  sim.node(sim.replicas(KEY)[4]!).crash();
  dropMessages(sim, ({ kind }) => kind === "anti-entropy" || kind.startsWith("write"));
  send(sim, { ...mutation(puts(40, 100)), w: 1 });
  const chunk = chunksOf(sim, first).at(-1)!;
  sim.node(first).stop();
  sim.node(first).restart();
  sim.runFor(4_000);
  assert.ok(sim.node(first).damage(chunk));
  sizeOf(sim);
  assert.ok(!sim.node(first).isDamaged(chunk));
});

test("collection faults: a replica empties its only copy of a damaged chunk without coordinating", () => {
  const sim = start(40);
  const [, , third] = replicasOf(sim);
  const isLost = ({ kind }: { readonly kind: string }): boolean => {
    return kind === "anti-entropy" || kind.startsWith("write");
  };
  dropMessages(sim, isLost);
  send(sim, { ...mutation(puts(40, 100)), r: 1, w: 1, forwarded: true }, third);
  const chunk = chunksOf(sim, third).at(-1)!;
  sim.node(third).stop();
  sim.node(third).restart();
  assert.ok(sim.node(third).damage(chunk));
  sim.runFor(4_000);
  send(sim, { ...QUERY, r: "all" });
  assert.ok(!sim.node(third).isDamaged(chunk));
});

test("collection faults: accepting the loss of a damaged chunk ends a refill, and keeps the rest", () => {
  const sim = start(0);
  const [first, second, third] = replicasOf(sim);
  sim.node(second).crash();
  sim.runFor(100);
  mutate(sim, puts(0, 100));
  assert.ok(sim.node(third).damage(chunksOf(sim, third)[0]!));
  sim.node(first).crash();
  sim.node(second).restart();
  sim.node(first).restart("new-identity");
  sim.runFor(10_000);
  assert.ok(sim.isRefilling(first, KEY));
  sim.node(first).acceptLosses();
  sim.runFor(5_000);
  assert.equal(sizeOf(sim), 100 - CHUNK_PARTS);
});

test("collection faults: a damaged chunk that the check of the marker finds is repaired", () => {
  const sim = start(100);
  const [first] = replicasOf(sim);
  const [chunk] = chunksOf(sim, first);
  assert.ok(sim.node(first).damage(chunk!));
  sim.runFor(3_000);
  assert.equal(sizeOf(sim), 100);
  assert.ok(!sim.node(first).isDamaged(chunk!));
});

test("collection faults: a damaged chunk that tombstone GC finds is repaired and collected", () => {
  for (const victim of [0, 1, 2]) {
    const sim = start(300, { tombstoneGc: { intervalMs: 5_000 } });
    const node = replicasOf(sim)[victim]!;
    mutate(
      sim,
      Array.from({ length: 150 }, (_, at) => ({ kind: "remove", name: `${150 + at}` })),
    );
    send(sim, { ...QUERY, r: "all" });
    const { key } = sim.tombstones.findLast((tombstone) => tombstone.node === node)!;
    assert.ok(sim.node(node).damage(key));
    sim.runFor(20_000);
    send(sim, { ...QUERY, r: "all" });
    assert.ok(!sim.node(node).isDamaged(key), node);
    assert.ok(
      sim.runUntil(() => sim.tombstones.length === 0, { within: 60_000 }),
      node,
    );
  }
});

test("collection faults: a replica whose log has lost keys restarts and stores new chunks", () => {
  const sim = start(100, { storage: "log" });
  for (let at = 0; at < 30; at++) answered(sim, sim.client("c").put(`k${at}`, "v".repeat(500)));
  const node = sim.node(replicasOf(sim)[2]);
  node.crash();
  assert.ok(node.injectCorruption("file-lost"));
  node.restart();
  sim.runFor(60_000);
  send(sim, { ...mutation(puts(100, 300)), w: "all" });
  assert.deepEqual(chunksOf(sim, node.id), chunksOf(sim, replicasOf(sim)[0]));
});

function replicasOf(sim: Simulation): readonly [NodeId, NodeId, NodeId] {
  return sim.replicas(KEY) as [NodeId, NodeId, NodeId];
}

function chunksOf(sim: Simulation, node: NodeId): readonly Key[] {
  return sim
    .contents(node)
    .map(({ key }) => key)
    .filter((key) => kindOf(key) === "chunk")
    .toSorted();
}

function increment(key: Key): ClientRequest {
  return commandRequest(key, redisCall("incr"));
}

/** Sends a request to the preferred coordinator, and does not wait for its outcome. */
function submit(sim: Simulation, fields: Fields): ClientOperation {
  return sim.client("c").send(clientRequest({ ...fields, key: KEY }), replicasOf(sim)[0]);
}

test("collection faults: a script sees the previous one although their coordinator's disk is full", (t) => {
  keepFullCoordinator(t);
  const sim = start(0);
  const key = keyIn("default", "{map}counter");
  const [node] = sim.replicas(key);
  sim.node(node!).fillDisk();
  const value = encodeScript([increment(key)], true);
  const request = clientRequest({ operation: "transaction", key, value, w: 1 });
  // The replicas do not have the first write when the second script reads them.
  let writes = 0;
  dropMessages(sim, ({ kind }) => kind === "write" && ++writes <= 2);
  const [, second] = [1, 2].map(() => sim.client("c").send(request, node!));
  const { outcome } = answered(sim, second!);
  assert.ok(outcome?.kind === "result");
  assert.deepEqual(outcomesOf(outcome.result), [{ reply: 2 }]);
});

for (const nodes of [3, 5]) {
  test(`collection faults: no call fails while the coordinator's disk is full, on ${nodes} nodes`, () => {
    const sim = start(100, { nodes, config: {} });
    const client = new CommandClient(sim, "default", true);
    const [first] = replicasOf(sim);
    sim.node(first).fillDisk();
    for (let size = 100; size < 130; size++) {
      const add = {
        kind: "mutate",
        key: "map",
        type: "hash",
        steps: puts(size, size + 1),
      } as const;
      const script = { kind: "script", commands: [add], commits: true } as const;
      const node = sim.nodes[size % nodes]!;
      assert.equal(client.run(size % 2 === 0 ? add : script, node)?.status, "ok", `at ${size}`);
      sim.runFor(size % 7 === 0 ? 6_000 : 10);
    }
    sim.node(first).freeDisk();
    sim.runFor(5_000);
    const outcome = send(sim, QUERY);
    assert.equal(summaryIn(outcome).size, 130);
    assert.ok(outcome.kind === "reply" && outcome.receipt.coordinator === first);
  });
}

test("collection faults: an expired collection is cleared without a replica", () => {
  const sim = start(100, { nodes: 5, config: {} });
  const [first, , third] = replicasOf(sim);
  mutate(sim, [{ kind: "expire-after", ms: 1_000 }]);
  sim.node(third).crash();
  const isCleared = (): boolean => !isMarkedRow(sim.row(first, KEY) as Uint8Array);
  assert.ok(sim.runUntil(isCleared, { within: 30_000 }));
});
