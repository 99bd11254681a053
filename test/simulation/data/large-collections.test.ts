/** Collections that span many rows: their cost, repair, clearing and expiry. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { callOf } from "#src/core/commands/command.ts";
import { CHECK_MARKER } from "#src/core/commands/keys.ts";
import { Term } from "#src/core/commit-log/term.ts";
import { kindOf } from "#src/core/model/keys/key.ts";
import type { LogProposal } from "#src/core/commit-log/proposal.ts";
import { rowsOf } from "#src/core/protocol/messages.ts";
import { failed } from "#src/core/protocol/outcomes.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { CommandPlan } from "#src/core/plans/command-plan.ts";
import { Evictor } from "#src/core/replica/size-limit/evictor.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { Step } from "#src/sim/cluster/commands.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { Network } from "#src/sim/cluster/network.ts";
import type { Simulation } from "#src/sim/index.ts";
import {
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
import { trustOwnClocks } from "../../support/scenarios/own-clocks.ts";

type Sent = Parameters<Network["send"]>;

/** Waits until tombstone GC has left this many rows in the cluster. */
function expectRowCount(sim: Simulation, expected: number): void {
  const count = (): number => sim.nodes.flatMap((node) => sim.contents(node)).length;
  for (let second = 0; second < 60 && count() !== expected; second++) sim.runFor(1_000);
  assert.equal(count(), expected);
}

/** Returns the number of rows that all nodes write, and of sync messages, during an action. */
function costOf(sim: Simulation, action: () => void): { rows: number; syncs: number } {
  const cost = { rows: 0, syncs: 0 };
  sim.observe({
    onPersist: (_node, writes) => void (cost.rows += writes.length),
    onSend: (_from, _to, { kind }) => void (cost.syncs += Number(kind === "collection")),
  });
  action();
  return { ...cost };
}

test("large collections: a write stores two rows, and a read or a prepare takes one round trip", () => {
  const sim = start(3_000);
  assert.deepEqual(
    costOf(sim, () => mutate(sim, puts(2_000, 2_001))),
    { rows: 6, syncs: 2 },
  );
  assert.deepEqual(
    costOf(sim, () => assert.equal(sizeOf(sim), 3_000)),
    { rows: 0, syncs: 2 },
  );
});

test("large collections: a stale coordinator pulls only the rows that differ", () => {
  const sim = start(3_000);
  const [first, second] = sim.replicas(KEY);
  sim.node(first!).stop();
  sim.runFor(100);
  mutate(sim, [{ kind: "remove", name: "1500" }], second);
  sim.node(first!).restart();
  sim.runFor(100);
  assert.equal(costOf(sim, () => assert.equal(sizeOf(sim), 2_999)).rows, 2);
});

test("large collections: a delete takes several writes, and leaves no row behind", () => {
  const sim = start(5_000);
  const outcome = send(sim, { operation: "delete" });
  assert.equal(outcome.kind === "deleted" && outcome.existed, true);
  assert.equal(sizeOf(sim), 0);
  expectRowCount(sim, 0);
});

test("large collections: a put replaces the chunks too", () => {
  const sim = start(100);
  send(sim, { operation: "put", value: Uint8Array.of(65) });
  assert.equal(send(sim, { operation: "get" }).kind, "found");
  expectRowCount(sim, 3);
});

test("large collections: a put that reaches another replica runs on the preferred coordinator", () => {
  const sim = start(100, { nodes: 4 });
  const first = sim.replicas(KEY)[0]!;
  const outsider = sim.nodes.find((node) => !sim.replicas(KEY).includes(node))!;
  sim.network.partition([outsider], [first]);
  sim.runFor(2_000);
  const outcome = send(sim, { operation: "put", value: Uint8Array.of(65) }, outsider);
  assert.equal(outcome.kind === "stored" && outcome.receipt.coordinator, first);
});

test("large collections: a write through a fast clock has the same effect as on a small one", (t) => {
  trustOwnClocks(t);
  for (const size of [5, 2_000]) {
    const sim = start(size);
    const [first, second] = sim.replicas(KEY);
    mutate(sim, [{ kind: "expire-after", ms: 40_000 }]);
    sim.node(first!).jumpClock(60_000);
    mutate(sim, puts(0, 1));
    sim.node(first!).crash();
    sim.runFor(100);
    assert.equal(sizeOf(sim, second), 1);
  }
});

test("large collections: an expired key is collected after a restart, but not without a replica", () => {
  const sim = start(100);
  const [first, , third] = sim.replicas(KEY);
  mutate(sim, [{ kind: "expire-after", ms: 1_000 }]);
  sim.node(third!).crash();
  sim.node(first!).crash();
  sim.node(first!).restart();
  sim.runFor(20_000);
  assert.equal(sizeOf(sim), 0);
  assert.ok(sim.contents(first!).some(({ key }) => kindOf(key) === "chunk"));
  sim.node(third!).restart();
  expectRowCount(sim, 0);
});

test("large collections: a key is cleared only when it has expired by every replica's clock", (t) => {
  trustOwnClocks(t);
  const sim = start(100);
  const [first, second] = sim.replicas(KEY);
  mutate(sim, [{ kind: "expire-after", ms: 40_000 }]);
  sim.node(first!).jumpClock(60_000);
  sim.runFor(20_000);
  sim.node(first!).crash();
  sim.runFor(100);
  assert.equal(sizeOf(sim, second), 100);
  sim.node(first!).restart();
  expectRowCount(sim, 0);
});

test("large collections: a read that overlaps a write to an expired key shows no old part", (t) => {
  const sim = start(2_000);
  const [, second, third] = sim.replicas(KEY);
  mutate(sim, [{ kind: "expire-after", ms: 100 }]);
  sim.runFor(200);
  // The second replica synchronizes with the third, and then gets only the new header.
  let isLossy = true;
  const deliver = Reflect.get(Network.prototype, "send");
  t.mock.method(Network.prototype, "send", function (this: Network, ...args: Sent) {
    const [source, target, message] = args;
    const isToSecond = sim.nodes[target] === second && sim.nodes[source] !== third;
    const isHeader = message.kind === "write" && rowsOf(message).some(({ key }) => key === KEY);
    if (!isLossy || !isToSecond || isHeader) deliver.apply(this, args);
  });
  sim.network.hold(third!, second!);
  const query = clientRequest({ ...QUERY, key: KEY, forwarded: true });
  const read = sim.client("reader").send(query, second!);
  sim.runFor(30);
  mutate(sim, puts(0, 1));
  isLossy = false;
  sim.network.release(third!, second!);
  sim.runUntil(() => read.isDone, { within: 5_000 });
  assert.equal(summaryIn(read.outcome!).size, 1);
});

test("large collections: a write keeps the TTL if the coordinator has only the header", () => {
  const sim = start(0);
  const [first, second] = sim.replicas(KEY);
  sim.node(first!).crash();
  sim.runFor(100);
  mutate(sim, puts(0, 100), second);
  const headerParts = Array.from({ length: 32 }, (_, at): Step => {
    return { kind: "remove", name: `${at}` };
  });
  mutate(sim, headerParts, second);
  mutate(sim, [{ kind: "expire-after", ms: 600_000 }], second);
  sim.node(first!).restart();
  sim.runFor(100);
  // The get fails because of the key's type, but its read repair delivers the header.
  sim.client("c").send(clientRequest({ operation: "get", key: KEY, r: "all" }), first!);
  sim.runFor(50);
  assert.deepEqual(
    sim.contents(first!).map(({ key }) => key),
    [KEY],
  );
  // At R = 1, this node would take the marker for a leftover.
  const body = callOf(CHECK_MARKER, undefined);
  assert.equal(costOf(sim, () => send(sim, { operation: "mutate", body, r: 1 })).rows, 0);
  mutate(sim, puts(100, 101));
  const summary = summaryIn(send(sim, QUERY));
  assert.equal(summary.size, 69);
  assert.ok(Number.isFinite(summary.expiresAtMs), "the write has removed the TTL");
});

test("large collections: a replica does not load an index because the coordinator is slow", () => {
  const sim = start(100);
  const [first, second] = sim.replicas(KEY);
  sim.runFor(5_000);
  sim.node(first!).pause();
  sim.after(300, () => sim.node(first!).resume());
  assert.equal(sizeOf(sim, second), 100);
  assert.equal(sim.eventCount("request-forwarded"), 1);
});

test("large collections: an eviction spares a collection that is written meanwhile", (t) => {
  const sim = start(200);
  const evict = Reflect.get(Evictor.prototype, "evict");
  let write: ClientOperation | undefined;
  // The write reaches the coordinator while the eviction waits for its read quorum.
  t.mock.method(
    Evictor.prototype,
    "evict",
    function (this: Evictor, ...args: Parameters<typeof evict>) {
      if (write !== undefined) return;
      const [first, ...others] = sim.replicas(KEY);
      for (const other of others) sim.node(other).pause();
      sim.after(100, () => others.forEach((other) => sim.node(other).resume()));
      const request = clientRequest({ ...mutation(puts(200, 201)), key: KEY });
      sim.after(10, () => void (write = sim.client("c").send(request, first!)));
      evict.apply(this, args);
    },
  );
  const bytes = sim
    .contents(sim.nodes[0]!)
    .reduce((sum, { key, row }) => sum + key.length + row.length, 0);
  sim.changeBucket("default", { maxBytes: bytes - 20, policy: "lru" }, "n1");
  sim.runFor(3_000);
  assert.equal(write?.outcome?.kind, "reply");
  assert.equal(sizeOf(sim), 201);
  t.mock.restoreAll();
  sim.runFor(1_000);
  assert.equal(sizeOf(sim), 0);
});

for (const end of ["clear", "delete", "expiry"] as const) {
  test(`large collections: a linearizable ${end} may exceed the size of a log entry`, () => {
    const sim = start(0, { config: { recordBytesMax: 16 * 1024 } });
    const client = new CommandClient(sim, "linearizable");
    const key = "k".repeat(1_000);
    const run = (steps: readonly Step[]): void => {
      const entry = client.run({ kind: "mutate", key, type: "hash", steps }, sim.nodes[0]!)!;
      assert.equal(entry.status, "ok", `${steps[0]!.kind} has failed`);
    };
    for (let at = 0; at < 160; at += 16) run(puts(at, at + 16));
    if (end === "expiry") {
      run([{ kind: "expire-after", ms: 100 }]);
      sim.runFor(200);
    } else if (end === "clear") run([{ kind: "clear" }]);
    else assert.equal(client.run({ kind: "delete", key }, sim.nodes[0]!)!.status, "ok");
    run(puts(0, 1));
    expectRowCount(sim, 3);
  });
}

test("large collections: a step of a linearizable delete that the log drops is not repeated", (t) => {
  const sim = start(0, { config: { recordBytesMax: 16 * 1024 } });
  const key = keyIn("linearizable", "map");
  for (let at = 0; at < 400; at += 40) send(sim, { ...mutation(puts(at, at + 40)), key });
  let dropped = 0;
  // A proposal that may not be sent is dropped. Later attempts fail before they plan anything.
  const { mock } = t.mock.method(
    Term.prototype,
    "propose",
    function (this: Term, now: number, step: LogProposal) {
      mock.restore();
      dropped = step.changes.length;
      t.mock.method(CommandPlan.prototype, "run", () => failed("CONFLICT", "nothing was written"));
      this.propose(now, { ...step, onSend: () => false });
    },
  );
  const request = clientRequest({ operation: "delete", key });
  const operation = sim.client("c").send(request, sim.replicas(key)[0]!);
  sim.runUntil(() => operation.isDone, { within: 5_000 });
  t.mock.restoreAll();
  assert.ok(dropped > 0);
  send(sim, { ...mutation(puts(400, 401)), key });
  assert.equal(summaryIn(send(sim, { ...QUERY, key })).size, 401);
});

test("large collections: parts leave the header only if the bucket is linearizable", () => {
  const [linearizable, dynamo] = [keyIn("linearizable", "map"), KEY].map((key) => {
    const sim = start(0);
    for (const steps of [puts(0, 8), puts(8, 48)]) send(sim, { ...mutation(steps), key });
    sim.runFor(1_000);
    return sim.contents(sim.nodes[0]!).length;
  });
  assert.equal(linearizable, dynamo! + 1);
});
