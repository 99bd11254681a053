/** Moves of a bucket with data, on five nodes with the default settings and slow links. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type BucketPlacement, MOVE_STAGES } from "#src/core/model/buckets/catalogue.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";

const STEP = { kind: "add", name: "", amount: 1, arithmetic: "integer" } as const;
const KEYS = Array.from({ length: 8 }, (_, at) => `k${at}`);

/** Increments each key without a pause. The model is one count for each key. */
class Counters {
  readonly sim: Simulation;
  readonly client: CommandClient;
  readonly #bucket: string;
  readonly #counts = KEYS.map(() => 0);
  readonly #unknown = KEYS.map(() => 0);
  readonly #failures: string[] = [];
  #running = KEYS.length;
  #isStopped = false;
  longestMs = 0;

  constructor(bucket: "strict" | "linearizable") {
    const network = { ...RELIABLE_NETWORK, delayMs: 15, delayMsMean: 1, inOrder: true };
    this.sim = new Simulation({ seed: 1, nodes: 5, network, wire: true });
    this.sim.runFor(3_000);
    this.client = new CommandClient(this.sim, bucket, true);
    this.#bucket = bucket;
    for (const at of KEYS.keys()) this.#increment(at);
    this.sim.runFor(500);
  }

  get placement(): BucketPlacement {
    return this.sim.layout.catalogue.placementOf(this.#bucket);
  }

  moveUntil(stage: string, sharded = false): void {
    // Like a client, this proposes the move again if another change has won.
    const propose = (): void =>
      this.sim.changeBucket(this.#bucket, { group: !sharded && this.#bucket }, "n5", (result) => {
        if (result.kind === "agreed" && !result.isOurs) this.sim.after(200, propose);
      });
    propose();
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

  /** A write to a Dynamo bucket has an unknown outcome if its coordinator dies. */
  check(hasLostNode = false): void {
    const { sim, client } = this;
    sim.runFor(500);
    this.stop();
    assert.deepEqual(this.#failures, []);
    const unknownMax = hasLostNode && this.#bucket === "strict" ? 1 : 0;
    const stored = KEYS.map((key) => Number(client.run({ kind: "get", key }, "n5")!.reply!.values));
    for (const [at, count] of this.#counts.entries()) {
      const unknown = this.#unknown[at]!;
      assert.ok(unknown <= unknownMax, `${unknown} outcomes of key ${at} are unknown`);
      assert.ok(stored[at]! >= count && stored[at]! <= count + unknown, `${stored[at]}, ${count}`);
    }
    this.until(() => sim.isRebalanced);
  }

  #increment(at: number): void {
    if (this.#isStopped) {
      this.#running--;
      return;
    }
    const command = { kind: "mutate", key: KEYS[at]!, type: "text", steps: [STEP] } as const;
    this.client.send(command, "n5", {}, ({ reply, call }) => {
      if (call.code === "OUTCOME_UNKNOWN") this.#unknown[at]!++;
      else if (reply === undefined) this.#failures.push(call.code!);
      else this.#counts[at]!++;
      this.longestMs = Math.max(this.longestMs, this.sim.now - call.invokedAt);
      this.sim.after(200, () => this.#increment(at));
    });
  }
}

for (const bucket of ["strict", "linearizable"] as const) {
  test(`bucket move, ${bucket}: every write acts once, and waits only briefly`, () => {
    const counters = new Counters(bucket);
    for (const sharded of [false, true, false]) {
      counters.moveUntil("copying", sharded);
      assert.equal(counters.awaitEnd().partition === undefined, sharded);
      counters.sim.runFor(1_000);
    }
    counters.check();
    assert.ok(counters.longestMs < 2_500, `a write took ${counters.longestMs} ms`);
  });

  for (const stage of MOVE_STAGES) {
    test(`bucket move, ${bucket}: the death of its leader in stage ${stage} loses no write`, () => {
      const counters = new Counters(bucket);
      const leader = counters.sim.node("n1");
      // The next leader gets no report of this one, and therefore cannot finish the move.
      const deliver = dropMessages(counters.sim, (message, to, from) => {
        const isReport = message.kind === "rebalance" && message.payload.kind === "move-report";
        return isReport && from === "n1" && to !== "n1";
      });
      counters.moveUntil(stage);
      leader.crash({ silent: true });
      assert.deepEqual(counters.awaitEnd().failure, { node: "n1", reason: "down" });
      deliver();
      counters.sim.runFor(1_500);
      leader.restart("new-identity");
      counters.moveUntil("copying");
      assert.notEqual(counters.awaitEnd().partition, undefined);
      counters.check(true);
    });
  }

  test(`bucket move, ${bucket}: the next leader ends it if the dead one was ready`, () => {
    const counters = new Counters(bucket);
    const leader = counters.sim.node("n1");
    counters.moveUntil("fenced");
    leader.crash({ silent: true });
    assert.ok(counters.sim.runUntil(() => !counters.placement.move, { within: 1_500 }));
    assert.notEqual(counters.placement.partition, undefined);
    counters.sim.runFor(7_000);
    leader.restart("new-identity");
    counters.check(true);
  });
}

test("bucket move: a full disk cancels it", () => {
  const counters = new Counters("strict");
  const { sim } = counters;
  counters.stop();
  for (const node of ["n2", "n3", "n4"]) sim.node(node).fillDisk();
  counters.moveUntil("copying");
  assert.equal(counters.awaitEnd().failure?.reason, "full");
  for (const node of sim.nodes) sim.node(node).freeDisk();
  counters.check();
});

test("bucket move: a member that stops reporting cannot keep the bucket closed", () => {
  const counters = new Counters("strict");
  counters.moveUntil("closed");
  dropMessages(counters.sim, ({ kind }, _to, from) => kind === "rebalance" && from === "n3");
  assert.deepEqual(counters.awaitEnd().failure, { node: "n3", reason: "slow" });
  counters.check();
});

// The first voter leads the move, and the second would be its successor.
for (const silent of [["n3"], ["n1"], ["n1", "n2"]]) {
  test(`bucket move: the silence of ${silent.join(" and ")} soon opens the bucket`, () => {
    const counters = new Counters("strict");
    const { sim } = counters;
    counters.stop();
    counters.moveUntil("closed");
    for (const node of silent) sim.node(node).crash({ silent: true });
    assert.ok(sim.runUntil(() => counters.placement.move === undefined, { within: 3_000 }));
    assert.deepEqual(counters.placement.failure, { node: silent[0], reason: "down" });
  });
}

test("bucket move: without most voters, a fenced bucket takes no write until they return", () => {
  const counters = new Counters("strict");
  const { sim } = counters;
  counters.stop();
  counters.moveUntil("fenced");
  const down = ["n1", "n2", "n3"];
  counters.until(() => sim.node("n5").layout.catalogue.isFenced("strict"));
  for (const node of down) sim.node(node).crash();
  const name = KEYS.find((key) => sim.replicas(keyIn("strict", key)).includes(sim.members[4]!))!;
  const client = sim.client("c", { bucket: "strict", node: "n5", w: "one" });
  const refused = client.put(name, "refused");
  counters.until(() => refused.isDone);
  assert.equal(refused.entry.status, "fail");
  for (const node of down) sim.node(node).restart();
  assert.ok(sim.runUntil(() => counters.placement.move === undefined, { within: 10_000 }));
  counters.check();
  done(sim, client.put(name, "accepted"));
});

test("bucket move: it outlasts a pause of a second while the bucket is closed", () => {
  for (const node of ["n1", "n3"]) {
    const counters = new Counters("strict");
    counters.moveUntil("closed");
    counters.sim.node(node).pause();
    counters.sim.runFor(1_000);
    counters.sim.node(node).resume();
    assert.notEqual(counters.awaitEnd().partition, undefined);
    counters.check();
  }
});

test("bucket move: a member that never reports cancels it", () => {
  const counters = new Counters("strict");
  counters.stop();
  dropMessages(counters.sim, ({ kind }, _to, from) => kind === "rebalance" && from === "n3");
  counters.sim.changeBucket("empty", { group: "empty" }, "n5");
  counters.until(() => counters.sim.layout.catalogue.placementOf("empty").failure?.node === "n3");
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

function startIdle(options: Partial<SimulationOptions> = {}): Simulation {
  const sim = new Simulation({ seed: 1, nodes: 5, partitions: 16, wire: true, ...options });
  sim.runFor(3_000);
  return sim;
}

/** Runs until the move has ended, and returns why it was canceled. */
function move(sim: Simulation, bucket: string, sharded = false): string | undefined {
  const { epoch } = sim.layout;
  const placement = (): BucketPlacement => sim.layout.catalogue.placementOf(bucket);
  sim.changeBucket(
    bucket,
    { group: !sharded && bucket },
    sim.members.find((id) => sim.isUp(id))!,
  );
  assert.ok(sim.runUntil(() => placement().endedAt > epoch, { within: 30_000 }));
  sim.runFor(500);
  return placement().failure?.reason;
}

test("bucket move: a Dynamo bucket waits for a member that may have its only write", () => {
  const sim = startIdle();
  const node = sim.replicas(keyIn("strict", "k")).at(-1)!;
  const heal = dropMessages(
    sim,
    ({ kind }, _to, from) => from === node && /^(write|hint|anti)/.test(kind),
  );
  done(sim, sim.client("c").put("k", "v", { bucket: "strict", node, w: "one" }));
  sim.node(node).crash();
  heal();
  assert.equal(move(sim, "strict"), "down");
  sim.node(node).restart();
  sim.runFor(3_000);
  assert.equal(move(sim, "strict"), undefined);
  const get = sim.client("c").get("k", { bucket: "strict", node: "n1", r: "all" });
  done(sim, get);
  assert.deepEqual(get.entry.returned, ["v"]);
});

test("bucket move: the elections for an absent member fail no write of another bucket", () => {
  const counters = new Counters("linearizable");
  counters.sim.node("n1").crash();
  counters.sim.runFor(1_000);
  assert.equal(move(counters.sim, "empty"), undefined);
  counters.sim.node("n1").restart();
  counters.check();
});
