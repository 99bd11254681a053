/**
 * The second commit of a put under the rule `newest`, with one scenario for each of its branches.
 * Node n1 misses a write, and coordinates a put before a hint or a repair reaches it.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { detached } from "#src/core/node/messages.ts";
import type { ClientOperation } from "#src/sim/cluster/client-operation.ts";
import { keyIn, type OperationOptions } from "#src/sim/cluster/clients.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { KeyCommand, SimulatedCommand, Step } from "#src/sim/cluster/commands.ts";
import { Simulation } from "#src/sim/index.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { deltaOf, valueOf } from "../../support/simulator/checks/storage/stored-records.ts";

const key = "k";
const HINT_DELAY_MS = 5_000;
/** The cluster tolerates this difference, and so does not correct it. */
const AHEAD_MS = 900;

const OLD: KeyCommand = { kind: "put", key, value: "old" };
const MISSED: Readonly<Record<string, readonly [command: KeyCommand, aheadMs: number]>> = {
  "a value": [OLD, 0],
  "a value from a faster clock": [OLD, AHEAD_MS],
  "a counter": [
    {
      kind: "mutate",
      key,
      type: "text",
      steps: [{ kind: "add", name: "", amount: 5, arithmetic: "integer" }],
    },
    0,
  ],
  "a large set": [
    {
      kind: "mutate",
      key,
      type: "set",
      steps: "abcdefgh"
        .split("")
        .map((name): Step => ({ kind: "put", name, value: "", when: "always" })),
    },
    0,
  ],
};

class StaleCoordinator {
  readonly sim = new Simulation({
    seed: 1,
    nodes: 3,
    config: { hintDeliveryDelayMs: HINT_DELAY_MS, readRepair: false },
    network: { inOrder: true },
    collections: { rowLimits: { parts: 3, bytes: 1_024 } },
  });
  /** The numbers of the dots that each value has had. */
  readonly #dots: Map<string, Set<number>> = new Map();

  constructor(missed: SimulatedCommand, aheadMs: number) {
    const { sim } = this;
    sim.observe({
      onSend: (_from, _to, message) => {
        if (message.kind !== "write" || message.key !== keyIn("strict", key)) return;
        for (const dot of deltaOf(message.delta).dots) {
          this.#dots.set(valueOf(dot), (this.#dots.get(valueOf(dot)) ?? new Set()).add(dot.n));
        }
      },
    });
    dropMessages(sim, ({ kind }) => kind === "anti-entropy");
    sim.node("n2").jumpClock(aheadMs);
    sim.runFor(500);
    sim.node("n1").stop();
    sim.runFor(50);
    assert.equal(new CommandClient(sim, "strict").run(missed, "n2")?.status, "ok");
    sim.node("n1").restart();
    sim.runFor(50);
    assert.equal(sim.row(sim.nodes[0]!, keyIn("strict", key)), undefined);
  }

  get client() {
    return this.sim.client("c", { bucket: "strict", node: "n1" });
  }

  timesWritten(value: string): number {
    return this.#dots.get(value)!.size;
  }

  /** Runs a put until its first commit has ended. The returned function lets it go on. */
  startPut(value: string, options?: OperationOptions): () => ClientOperation {
    const { sim } = this;
    const send = sim.network.send.bind(sim.network);
    const held: (() => void)[] = [];
    const stopHolding = dropMessages(sim, (message, to, from) => {
      if (from !== "n1" || message.kind !== "read") return false;
      const copy = detached(message);
      return held.push(() => send(0, Number(to.slice(1)) - 1, copy)) > 0;
    });
    const put = this.client.put(key, value, options);
    assert.ok(sim.runUntil(() => held.length > 0, { within: 100 }));
    return () => {
      stopHolding();
      for (const release of held) release();
      return this.ended(put);
    };
  }

  /** Like `startPut`, but the disk of n1 rejects the first commit, and n3 does not receive it. */
  startPutOnlyOnN2(value: string): () => ClientOperation {
    this.sim.node("n1").fillDisk();
    let isFirstCommit = true;
    dropMessages(this.sim, ({ kind }, to) => isFirstCommit && kind === "write" && to === "n3");
    const finish = this.startPut(value, { w: 1 });
    isFirstCommit = false;
    return finish;
  }

  ended(operation: ClientOperation): ClientOperation {
    assert.ok(this.sim.runUntil(() => operation.isDone, { within: 10_000 }));
    return operation;
  }

  succeed(operation: ClientOperation): ClientOperation {
    assert.equal(this.ended(operation).entry.status, "ok", operation.entry.code);
    return operation;
  }

  /** Returns the context of the first commit alone, which only n1 can give. */
  ownContext(): Uint8Array {
    return this.succeed(this.client.get(key, { r: 1 })).context;
  }

  /** Reads the key through every node at once, and again after the hints have arrived. */
  expect(...values: string[]): void {
    const { sim, client } = this;
    for (const waitMs of [0, 4 * HINT_DELAY_MS]) {
      sim.runFor(waitMs);
      const reads = sim.nodes.map((node) => client.get(key, { node }));
      for (const read of reads) assert.deepEqual(this.succeed(read).entry.returned, values);
    }
  }
}

for (const [name, [missed, aheadMs]] of Object.entries(MISSED)) {
  test(`second commit: ${name} does not return when its successor expires`, () => {
    const run = new StaleCoordinator(missed, aheadMs);
    run.succeed(run.client.put(key, "new", { ttlMs: 1_000 }));
    assert.deepEqual(run.succeed(run.client.get(key)).entry.returned, ["new"]);
    run.sim.runFor(2_000);
    run.expect();
  });

  test(`second commit: pipelined puts replace ${name}, and keep their order`, () => {
    const run = new StaleCoordinator(missed, aheadMs);
    const [first, second] = [run.client.put(key, "first"), run.client.put(key, "second")];
    run.succeed(first);
    assert.deepEqual(run.succeed(run.client.get(key)).entry.returned, ["second"]);
    run.succeed(second);
    run.expect("second");
    assert.equal(run.timesWritten("first"), 1);
  });

  test(`second commit: a put replaces ${name} although a delete has removed its own value`, () => {
    const run = new StaleCoordinator(missed, aheadMs);
    const finish = run.startPut("new");
    run.succeed(run.client.delete(key, { context: run.ownContext() }));
    run.succeed(finish());
    // The put overlaps the delete, so it may be the later one.
    run.expect("new");
  });
}

test("second commit: a replica that is refilling does not hide a missed value", () => {
  const run = new StaleCoordinator(OLD, 0);
  const { sim } = run;
  sim.node("n2").crash();
  sim.node("n2").restart("lost");
  sim.node("n3").slowDisk(50);
  const stopDropping = dropMessages(sim, ({ kind }) => kind.startsWith("stream"));
  sim.runFor(200);
  assert.ok(sim.isRefilling(sim.nodes[1]!, keyIn("strict", key)));
  run.succeed(run.client.put(key, "new", { ttlMs: 1_000 }));
  stopDropping();
  sim.runFor(2_000);
  run.expect();
});

test("second commit: a concurrent increment does not keep the sum that the put has missed", () => {
  const [increment] = MISSED["a counter"]!;
  const run = new StaleCoordinator(increment, 0);
  const finish = run.startPut("100");
  const stopDropping = dropMessages(run.sim, (_message, to) => to === "n1");
  const commands = new CommandClient(run.sim, "strict");
  const node = run.sim.replicas(keyIn("strict", key)).find((each) => each !== "n1")!;
  assert.equal(commands.run(increment, node, { forwarded: true })?.status, "ok");
  stopDropping();
  run.succeed(finish());
  run.expect("100");
});

test("second commit: a missed TTL does not apply to the new value", () => {
  const expire = {
    kind: "mutate",
    key,
    type: undefined,
    steps: [{ kind: "expire-after", ms: 3_000 }],
  } as const;
  const run = new StaleCoordinator({ kind: "script", commands: [OLD, expire], commits: true }, 0);
  run.succeed(run.client.put(key, "100"));
  run.expect("100");
});

test("second commit: a strict batch has none, so it fails unless it can read a quorum", () => {
  const { sim } = new StaleCoordinator(OLD, 0);
  for (const node of ["n2", "n3"]) sim.node(node).crash();
  sim.node("n2").restart("lost");
  sim.runFor(200);
  const commands = [{ kind: "put", key, value: "new", ttlMs: 1_000 }] as const;
  const batch = new CommandClient(sim, "strict").run({ kind: "batch", commands }, "n1");
  assert.equal(batch?.call.code, "QUORUM_NOT_MET");
});

test("second commit: it needs only W replicas, even if R is higher", () => {
  const run = new StaleCoordinator(OLD, AHEAD_MS);
  run.sim.node("n3").crash();
  run.sim.runFor(200);
  run.succeed(run.client.put(key, "new", { r: "all" }));
  run.sim.node("n3").restart();
  run.expect("new");
});

test("second commit: a put does not write again if another write has removed what it missed", () => {
  const run = new StaleCoordinator(OLD, 0);
  const finish = run.startPut("new");
  const { context } = run.succeed(run.client.get(key, { node: "n2", r: 1 }));
  run.succeed(run.client.delete(key, { context }));
  run.succeed(finish());
  run.expect();
  assert.equal(run.timesWritten("new"), 1);
});

test("second commit: a put that has been replaced removes an older value, and keeps its successor", () => {
  const run = new StaleCoordinator(OLD, 0);
  const finish = run.startPut("new");
  run.succeed(run.client.put(key, "successor", { node: "n3", context: run.ownContext() }));
  run.succeed(finish());
  run.expect("successor");
  assert.equal(run.timesWritten("new"), 1);
});

test("second commit: a put that has seen the first commit outranks a second one that follows it", () => {
  const run = new StaleCoordinator(OLD, 0);
  const { sim, client } = run;
  let isCutOff = false;
  dropMessages(sim, (_message, to, from) => isCutOff && (from === "n3" || to === "n3"));
  const finish = run.startPut("new");
  const { context } = run.succeed(client.get(key, { node: "n2" }));
  // The read of n1 must miss the successor.
  isCutOff = true;
  sim.runFor(10);
  const successor = client.put(key, "successor", { node: "n3", context });
  sim.runFor(10);
  run.succeed(finish());
  isCutOff = false;
  run.ended(successor);
  assert.equal(run.timesWritten("new"), 2);
  assert.equal(run.succeed(client.get(key, { r: "all" })).entry.returned![0], "successor");
});

test("second commit: a deleted put does not just remove a later value that looks like a missed one", () => {
  const run = new StaleCoordinator(OLD, 0);
  const { sim, client } = run;
  run.succeed(client.delete(key, { node: "n2", w: "all" }));
  // The replicas get the put only after its delete and a later put, and report that as a conflict.
  const send = sim.network.send.bind(sim.network);
  const held: (() => void)[] = [];
  let isHolding = true;
  dropMessages(sim, (message, to, from) => {
    if (!isHolding || from !== "n1" || message.kind !== "write") return false;
    const copy = detached(message);
    return held.push(() => send(0, Number(to.slice(1)) - 1, copy)) > 0;
  });
  const put = client.put(key, "first");
  sim.runFor(5);
  run.succeed(client.delete(key, { node: "n2", context: run.ownContext() }));
  run.succeed(client.put(key, "later", { node: "n2" }));
  isHolding = false;
  for (const release of held) release();
  run.succeed(put);
  run.expect("first");
});

test("second commit: a put that another node has replaced writes again to beat a faster clock", () => {
  const run = new StaleCoordinator(OLD, AHEAD_MS);
  const finish = run.startPut("new");
  run.succeed(run.client.delete(key, { node: "n3", context: run.ownContext() }));
  run.succeed(finish());
  run.expect("new");
  assert.equal(run.timesWritten("new"), 2);
});

test("second commit: a put writes again if a later put of the node leaves the missed value", () => {
  const run = new StaleCoordinator(OLD, AHEAD_MS);
  const finish = run.startPut("first");
  run.succeed(run.client.put(key, "second", { context: run.ownContext() }));
  run.succeed(finish());
  // The two puts overlap, so the first may be the later one.
  run.expect("first");
});

test("second commit: it stores the value although the read quorum lacks the first commit", () => {
  const run = new StaleCoordinator(OLD, 0);
  const { sim, client } = run;
  const { context } = run.succeed(client.get(key, { node: "n3", r: 1 }));
  const finish = run.startPutOnlyOnN2("new");
  run.succeed(client.delete(key, { node: "n3", context, w: 1 }));
  sim.node("n2").crash();
  run.succeed(finish());
  assert.deepEqual(run.succeed(client.get(key, { node: "n3", r: 1 })).entry.returned, ["new"]);
});

test("second commit: it replaces the first commit although the read quorum lacks that", () => {
  const run = new StaleCoordinator(OLD, 0);
  const { sim, client } = run;
  const finish = run.startPutOnlyOnN2("new");
  sim.node("n2").crash();
  const { context } = run.succeed(finish());
  assert.equal(run.timesWritten("new"), 2);
  sim.node("n1").freeDisk();
  sim.node("n2").restart();
  sim.runFor(200);
  run.succeed(client.delete(key, { node: "n3", context }));
  run.expect();
});

test("second commit: the outcome is unknown if the put cannot read a quorum", () => {
  const run = new StaleCoordinator(OLD, 0);
  const finish = run.startPut("new");
  for (const node of ["n2", "n3"]) run.sim.node(node).crash();
  assert.equal(finish().entry.code, "OUTCOME_UNKNOWN");
});

test("second commit: concurrent puts through all nodes succeed, and never remove each other", () => {
  const run = new StaleCoordinator(OLD, AHEAD_MS);
  const { sim, client } = run;
  for (let round = 0; round < 30; round++) {
    const puts = sim.nodes.map((node, at) => {
      sim.runFor(((round >> at) % 4) / 2);
      return client.put(key, `${round} ${node}`, { node });
    });
    for (const put of puts) run.succeed(put);
    const values = run.succeed(client.get(key)).entry.returned!;
    assert.deepEqual(new Set(values.map((value) => parseInt(value))), new Set([round]));
  }
});
