/** Moves of a bucket with data, on five nodes with the default settings and slow links. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type BucketPlacement, MOVE_STAGES } from "#src/core/model/ring/catalogue.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { dropMessages } from "../support/drop-messages.ts";

const STEP = { kind: "add", name: "", amount: 1, arithmetic: "integer" } as const;
const KEYS = Array.from({ length: 8 }, (_, at) => `k${at}`);

/** Increments each key without a pause. The model is one count for each key. */
class Counters {
  readonly sim: Simulation;
  readonly client: CommandClient;
  readonly #bucket: string;
  readonly #counts = KEYS.map(() => 0);
  readonly #failures: string[] = [];
  #running = KEYS.length;
  #isStopped = false;
  longestMs = 0;

  constructor(mode: "overwrite" | "linearizable") {
    const network = { ...RELIABLE_NETWORK, delayMs: 15, delayMsMean: 1, inOrder: true };
    this.sim = new Simulation({ seed: 1, nodes: 5, network, wire: true });
    this.sim.runFor(3_000);
    this.client = new CommandClient(this.sim, mode, true);
    this.#bucket = mode;
    for (const at of KEYS.keys()) this.#increment(at);
    this.sim.runFor(500);
  }

  get placement(): BucketPlacement {
    return this.sim.layout.catalogue.placementOf(this.#bucket);
  }

  moveUntil(stage: string, sharded = false): void {
    this.sim.changeBucket(this.#bucket, { sharded }, "n5");
    this.until(() => this.placement.move?.stage === stage);
  }

  awaitEnd(): BucketPlacement {
    this.until(() => this.placement.move === undefined);
    return this.placement;
  }

  until(condition: () => boolean): void {
    assert.ok(this.sim.runUntil(condition, { within: 90_000 }));
  }

  stop(): void {
    this.#isStopped = true;
    this.until(() => this.#running === 0);
  }

  check(): void {
    const { sim, client } = this;
    sim.runFor(500);
    this.stop();
    assert.deepEqual(this.#failures, []);
    const stored = KEYS.map((key) => Number(client.run({ kind: "get", key }, "n5")!.reply!.values));
    assert.deepEqual(stored, this.#counts);
    this.until(() => sim.isRebalanced);
  }

  #increment(at: number): void {
    if (this.#isStopped) return void this.#running--;
    const command = { kind: "mutate", key: KEYS[at]!, type: "text", steps: [STEP] } as const;
    this.client.send(command, "n5", {}, ({ reply, call }) => {
      if (reply === undefined) this.#failures.push(call.code!);
      else this.#counts[at]!++;
      this.longestMs = Math.max(this.longestMs, this.sim.now - call.invokedAt);
      this.sim.after(200, () => this.#increment(at));
    });
  }
}

for (const mode of ["overwrite", "linearizable"] as const) {
  test(`bucket move, ${mode}: every write acts once, and waits only briefly`, () => {
    const counters = new Counters(mode);
    for (const sharded of [false, true, false]) {
      counters.moveUntil("copying", sharded);
      assert.equal(counters.awaitEnd().partition === undefined, sharded);
      counters.sim.runFor(1_000);
    }
    counters.check();
    assert.ok(counters.longestMs < 2_500, `a write took ${counters.longestMs} ms`);
  });

  for (const stage of MOVE_STAGES) {
    test(`bucket move, ${mode}: the death of its leader in stage ${stage} fails no write`, () => {
      const counters = new Counters(mode);
      const leader = counters.sim.node("n1");
      counters.moveUntil(stage);
      leader.crash({ silent: true });
      assert.deepEqual(counters.awaitEnd().failure, { node: "n1", reason: "down" });
      counters.sim.runFor(1_500);
      leader.restart("new-identity");
      counters.moveUntil("copying");
      assert.notEqual(counters.awaitEnd().partition, undefined);
      counters.check();
    });
  }
}

test("bucket move: a full disk cancels it", () => {
  const counters = new Counters("overwrite");
  const { sim } = counters;
  counters.stop();
  for (const node of ["n2", "n3", "n4"]) sim.node(node).fillDisk();
  counters.moveUntil("copying");
  assert.equal(counters.awaitEnd().failure?.reason, "full");
  for (const node of sim.nodes) sim.node(node).freeDisk();
  counters.check();
});

test("bucket move: a member that stops reporting cannot keep the bucket closed", () => {
  const counters = new Counters("overwrite");
  counters.moveUntil("closed");
  dropMessages(counters.sim, ({ kind }, _to, from) => kind === "rebalance" && from === "n3");
  assert.deepEqual(counters.awaitEnd().failure, { node: "n3", reason: "slow" });
  counters.check();
});

test("bucket move: a member that never reports cancels it", () => {
  const counters = new Counters("overwrite");
  counters.stop();
  dropMessages(counters.sim, ({ kind }, _to, from) => kind === "rebalance" && from === "n3");
  counters.sim.changeBucket("empty", { sharded: false }, "n5");
  counters.until(() => counters.sim.layout.catalogue.placementOf("empty").failure?.node === "n3");
});

test("bucket move: a key that is deleted after its copy stays deleted", () => {
  const counters = new Counters("overwrite");
  const { sim, client } = counters;
  counters.stop();
  const lost = ["move-report"];
  const heal = dropMessages(sim, (message) => {
    return "payload" in message && lost.includes(message.payload.kind);
  });
  counters.moveUntil("copying");
  sim.runFor(1_000);
  // The copies have arrived, but no later block follows them.
  lost.push("stream-block");
  for (const key of KEYS) client.run({ kind: "delete", key }, "n5");
  sim.runFor(30_000);
  heal();
  assert.notEqual(counters.awaitEnd().partition, undefined);
  for (const key of KEYS) {
    assert.deepEqual(client.run({ kind: "get", key }, "n5")!.reply!.values, []);
  }
  counters.until(() => sim.members.every((node) => sim.contents(node).length === 0));
});

test("bucket move: the fencing tokens of reads never decrease", () => {
  const counters = new Counters("linearizable");
  const { sim, client } = counters;
  const tokens: number[] = [];
  const read = (key: string): void => {
    tokens.push(client.run({ kind: "get", key }, "n5")!.token!);
  };
  counters.stop();
  for (const sharded of [false, true]) {
    counters.moveUntil("copying", sharded);
    counters.awaitEnd();
    read("k0");
  }
  // The first read of this partition creates its log, after the members have reported.
  counters.moveUntil("fenced");
  const heal = dropMessages(sim, (message) => {
    return message.kind === "rebalance" && message.payload.kind === "accept";
  });
  sim.after(900, heal);
  sim.runFor(300);
  read("unused");
  counters.awaitEnd();
  read("unused");
  assert.deepEqual(
    tokens,
    tokens.toSorted((one, other) => one - other),
  );
});
