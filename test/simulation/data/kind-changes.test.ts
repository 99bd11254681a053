/** Changes of a bucket's kind while clients use it, and declarations. Both are bucket moves. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "#src/core/base/random.ts";
import { BucketMoveLeader } from "#src/core/cluster/rebalance/bucket-moves/bucket-move-leader.ts";
import type { BucketPlacement, BucketSettingsChange } from "#src/core/model/buckets/catalogue.ts";
import { withMoveSwitched } from "#src/core/model/ring/changes/bucket-move.ts";
import { type CausalRecord, EMPTY_RECORD } from "#src/core/model/causality/record.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { decodeRow } from "#src/core/storage/row.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import type { HistoryEntry } from "#src/sim/cluster/history.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { answered, done } from "../../support/scenarios/answered.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { patchMethod } from "../../support/simulator/bugs/patch.ts";
import {
  checkLinearizability,
  type RegisterEvent,
} from "../../support/simulator/checks/linearizability.ts";
import { lostWrites } from "../../support/simulator/checks/lost-writes.ts";
import { valueOf } from "../../support/simulator/checks/storage/stored-records.ts";

/** The bucket starts as a Dynamo bucket with strict quorums. */
const BUCKET = "strict";
const TO_LINEARIZABLE = { kind: "linearizable", conflicts: null, quorums: null } as const;
const TO_DYNAMO = { kind: "dynamo", quorums: "sloppy" } as const;
const SIBLINGS = { kind: "dynamo", conflicts: "siblings" } as const;
const SEEDS = [1, 2, 3];

function start(options: Partial<SimulationOptions> = {}): Simulation {
  const network = { ...RELIABLE_NETWORK, delayMs: 2, inOrder: true };
  const sim = new Simulation({ seed: 1, nodes: 3, network, wire: true, ...options });
  sim.runFor(3_000);
  return sim;
}

function placementOf(sim: Simulation, bucket: string): BucketPlacement {
  return sim.layout.catalogue.placementOf(bucket);
}

/** Runs until the move that `begin` starts has ended, and returns why it was canceled. */
function awaitMove(sim: Simulation, bucket: string, begin: () => void): string | undefined {
  const { epoch } = sim.layout;
  begin();
  assert.ok(sim.runUntil(() => placementOf(sim, bucket).endedAt > epoch, { within: 30_000 }));
  const { movedAt, failure } = placementOf(sim, bucket);
  return movedAt > epoch ? undefined : (failure?.reason ?? "canceled");
}

function change(sim: Simulation, bucket: string, to: BucketSettingsChange): string | undefined {
  return awaitMove(sim, bucket, () => sim.changeBucket(bucket, to, "n1"));
}

function declare(sim: Simulation): string | undefined {
  return awaitMove(sim, "linearizable", () => sim.declareBucket("linearizable", SIBLINGS, "n1"));
}

function areEqual(records: readonly CausalRecord[]): boolean {
  return records.every((one) => records.every((other) => one.absorbs(other)));
}

/** A time in which the bucket was linearizable, with the values that its keys had at the start. */
interface Period {
  readonly epoch: number;
  readonly startedAt: number;
  readonly values: ReadonlyMap<string, readonly (string | undefined)[]>;
  untilEpoch: number;
}

/** Changes the kind again and again while clients use a few keys, and nodes and links fail. */
class FaultyRun {
  readonly violations: string[] = [];
  readonly periods: Period[] = [];
  readonly #sim: Simulation;
  readonly #random: Random;
  readonly #names = ["a", "b", "c"];
  #isRunning = true;

  constructor(seed: number, nodes: number) {
    const sim = (this.#sim = start({ seed, nodes, config: { requestTimeoutMs: 500 } }));
    const checker = lostWrites(sim);
    this.#random = new Random(seed);
    sim.observe(checker.observer!);
    sim.observe({ onEvent: () => this.#followKind() });
    for (const name of ["c1", "c2", "c3", "c4"]) this.#request(name, 0);
    this.#fault();
    this.#changeKind();
    sim.runFor(12_000);
    this.#isRunning = false;
    sim.runFor(3_000);
    for (let left = 60; left > 0 && !(sim.isRebalanced && sim.converged); left--) sim.runFor(1_000);
    this.violations.push(...checker.finish(sim));
    for (const period of this.periods) this.#checkPeriod(period);
  }

  #later(maxMs: number, action: () => void): void {
    this.#sim.after(1 + this.#random.integer(maxMs), () => this.#isRunning && action());
  }

  /** Each put also has a key of its own, so that no later put hides its loss. */
  #request(name: string, count: number): void {
    const [sim, random] = [this.#sim, this.#random];
    const client = sim.client(name, { bucket: BUCKET });
    const [key, value] = [random.pick(this.#names), `${name}-${count}`];
    const level = random.chance(0.5) ? { w: 1 } : {};
    if (count % 8 === 0) client.put(value, value, level);
    else if (random.chance(0.5)) client.put(key, value, level);
    else client.get(key);
    this.#later(120, () => this.#request(name, count + 1));
  }

  #fault(): void {
    const [sim, random] = [this.#sim, this.#random];
    const id = random.pick(sim.nodes);
    const others = sim.nodes.filter((each) => each !== id);
    const kind = random.pick(["crash", "isolate", "lose writes", "lose writes"]);
    let heal = (): void => sim.node(id).restart();
    if (kind === "crash") sim.node(id).crash();
    else if (kind === "isolate") {
      const partition = sim.network.partition([id], others);
      heal = () => partition.heal();
    } else {
      heal = dropMessages(sim, (sent, _to, from) => from === id && sent.kind.startsWith("write"));
    }
    sim.after(random.integer(800), () => {
      heal();
      this.#later(4_000, () => this.#fault());
    });
  }

  #changeKind(): void {
    const sim = this.#sim;
    const node = this.#random.pick(sim.nodes);
    const { catalogue } = sim.layout;
    const kind = catalogue.rules(BUCKET).isLinearizable ? TO_DYNAMO : TO_LINEARIZABLE;
    const group = this.#random.chance(0.25) ? catalogue.isSharded(BUCKET) && "main" : undefined;
    const isIdle = catalogue.moves.size === 0 && sim.isUp(node);
    if (isIdle && sim.layoutOf(node).epoch === sim.layout.epoch) {
      sim.changeBucket(BUCKET, { ...kind, group }, node);
    }
    this.#later(800, () => this.#changeKind());
  }

  /** When the first node adopts a switch to linearizable, the replicas must be equal. */
  #followKind(): void {
    const sim = this.#sim;
    const { catalogue } = sim.layout;
    const [epoch, last] = [catalogue.movedAt(BUCKET), this.periods.at(-1)];
    if (!catalogue.rules(BUCKET).isLinearizable) {
      if (last !== undefined) last.untilEpoch = Math.min(last.untilEpoch, epoch);
      return;
    }
    if (last?.untilEpoch === Infinity) return;
    const keys = this.#names.map((name) => keyIn(BUCKET, name));
    const values = new Map(keys.map((key) => [key, this.#recordsOf(key)[0]!.dots.map(valueOf)]));
    this.periods.push({ epoch, startedAt: sim.now, values, untilEpoch: Infinity });
    const unequal = sim.keys.find((key) => !areEqual(this.#recordsOf(key))) ?? sim.hints[0]?.key;
    if (unequal !== undefined) this.violations.push(`the replicas of ${unequal} differ`);
  }

  /** Reads the rows in the key's new partition, although some nodes have not seen the switch. */
  #recordsOf(key: Key): CausalRecord[] {
    const sim = this.#sim;
    return sim.replicas(key).map((node) => {
      const row = sim.storedRow(node, sim.layout.partitioner.of(key), key);
      return typeof row === "object" ? decodeRow(row)!.record : EMPTY_RECORD;
    });
  }

  #checkPeriod({ epoch, untilEpoch, startedAt, values }: Period): void {
    const belongs = ({ status, receipt, operation, completedAt }: HistoryEntry): boolean => {
      if (status === "ok") return receipt!.epoch >= epoch && receipt!.epoch < untilEpoch;
      return status === "info" && operation === "put" && completedAt! >= startedAt;
    };
    for (const [key, initial] of values) {
      const entries = this.#sim.history.filter((each) => each.key === key && belongs(each));
      const events = entries.map((entry): RegisterEvent => {
        const { operation, invokedAt, status, value, returned } = entry;
        const completedAt = status === "ok" ? entry.completedAt : undefined;
        if (operation === "put") return { kind: "write", invokedAt, completedAt, value };
        return { kind: "read", invokedAt, completedAt, value: returned![0] };
      });
      // The key may start with siblings. Any of them may show, but always the same one.
      const first = initial.map((value): RegisterEvent => {
        return { kind: "write", invokedAt: -2, completedAt: -1, value };
      });
      const verdict = checkLinearizability([...first, ...events], 100_000);
      if (verdict !== "linearizable") this.violations.push(`${key} from ${epoch}: ${verdict}`);
    }
  }
}

for (const nodes of [3, 5]) {
  test(`change of kind: ${nodes} failing nodes lose no write, and reads are linearizable`, () => {
    const runs = SEEDS.map((seed) => new FaultyRun(seed, nodes));
    for (const { violations } of runs) assert.deepEqual(violations, []);
    assert.ok(runs.flatMap(({ periods }) => periods).length >= 2 * runs.length);
  });
}

test("change of kind: the checks find a switch that skips the fence", (t) => {
  t.after(
    patchMethod(BucketMoveLeader.prototype, "next", () => (_now, layout) => {
      const [bucket] = layout.catalogue.moves.keys();
      return bucket === undefined
        ? undefined
        : withMoveSwitched(layout, [bucket], { logFenceMs: 0 });
    }),
  );
  assert.ok(SEEDS.some((seed) => new FaultyRun(seed, 3).violations.length > 0));
});

test("change of kind: a write that one replica has reaches the others before the switch", () => {
  const sim = start({ config: { hintedHandoff: false } });
  const heal = dropMessages(sim, ({ kind }) => /^(write|anti)/.test(kind));
  done(sim, sim.client("c").put("k", "v", { bucket: BUCKET, node: "n3", w: 1 }));
  assert.equal(change(sim, BUCKET, TO_LINEARIZABLE), undefined);
  heal();
  assert.ok(sim.isConverged(keyIn(BUCKET, "k")));
});

test("change of kind: a replica that cannot store a version cancels it", () => {
  const sim = start({ config: { hintedHandoff: false } });
  sim.node("n2").fillDisk();
  done(sim, sim.client("c").put("k", "v", { bucket: BUCKET, node: "n3" }));
  assert.equal(change(sim, BUCKET, TO_LINEARIZABLE), "full");
});

test("change of kind: a bucket that seems empty needs every member to become linearizable", () => {
  const sim = start();
  dropMessages(sim, ({ kind }, _to, from) => from === "n3" && /^(write|hint|anti)/.test(kind));
  done(sim, sim.client("c").put("k", "v", { bucket: BUCKET, node: "n3", w: 1 }));
  sim.node("n3").crash();
  assert.equal(change(sim, BUCKET, TO_LINEARIZABLE), "down");
});

test("bucket move: a node that misses the switch answers no read from its own rows", () => {
  for (const target of [TO_LINEARIZABLE, { group: "one" }]) {
    const sim = start({ config: { r: 1 } });
    const client = sim.client("c", { bucket: BUCKET });
    done(sim, client.put("k", "old"));
    sim.changeBucket(BUCKET, target, "n1");
    dropMessages(sim, (_message, to) => {
      return to === "n3" && sim.layoutOf(sim.nodes[2]!).catalogue.isFenced(BUCKET);
    });
    assert.ok(sim.runUntil(() => placementOf(sim, BUCKET).movedAt > 0, { within: 5_000 }));
    done(sim, client.put("k", "new", { node: "n1", retries: 5 }));
    assert.equal(answered(sim, client.get("k", { node: "n3" })).entry.code, "OVERLOADED");
  }
});

test("change of kind: a put between its two commits finishes while the bucket is closed", () => {
  const sim = start({ config: { hintedHandoff: false, fallbackDelayMs: 1_000 } });
  const client = sim.client("c", { bucket: BUCKET });
  const heal = dropMessages(
    sim,
    ({ kind }, to) => to === "n1" && /^(write|anti|stream)/.test(kind),
  );
  done(sim, client.put("k", "missed", { node: "n2" }));
  sim.runFor(3_000);
  heal();
  // The acknowledgments that report the conflict arrive once the bucket is closed.
  const { network } = sim;
  const send = network.send.bind(network);
  const acks: (() => void)[] = [];
  network.send = (...sent) => {
    if (sent[2].kind === "conflict-ack") acks.push(() => send(...sent));
    else send(...sent);
  };
  const put = client.put("k", "v", { node: "n1" });
  sim.changeBucket(BUCKET, TO_LINEARIZABLE, "n1");
  const isClosed = (): boolean => sim.layoutOf(sim.nodes[0]!).catalogue.isClosed(put.entry.key);
  assert.ok(sim.runUntil(isClosed, { within: 500 }) && !put.isDone);
  network.send = send;
  for (const ack of acks) ack();
  done(sim, put);
  assert.ok(sim.runUntil(() => placementOf(sim, BUCKET).movedAt > 0, { within: 5_000 }));
  assert.deepEqual(done(sim, client.get("k", { retries: 3 })).entry.returned, ["v"]);
});

test("change of kind: a log entry that only an absent member has is never chosen", () => {
  const sim = start();
  const name = ["a", "b", "c", "d", "e"].find((each) => {
    return sim.replicas(keyIn("linearizable", each))[0] !== "n1";
  })!;
  const node = sim.replicas(keyIn("linearizable", name))[0]!;
  const client = sim.client("c", { bucket: "linearizable", node });
  done(sim, client.get(name));
  const heal = dropMessages(sim, (_message, _to, from) => from === node);
  client.put(name, "v");
  sim.runFor(50);
  sim.node(node).crash();
  heal();
  assert.equal(declare(sim), undefined);
  sim.node(node).restart();
  sim.runFor(15_000);
  assert.deepEqual(
    sim.members.flatMap((id) => sim.contents(id)),
    [],
  );
});

for (const nodes of [1, 3, 5]) {
  test(`declaration: on ${nodes} nodes, either it or a racing first write fails`, () => {
    const results = new Set<string | undefined>();
    for (const delayMs of [0, 2, 5, 10, 15, 20, 30, 200]) {
      const sim = start({ nodes });
      const put = () => sim.client("c").put("k", "v", { bucket: "linearizable" });
      sim.after(delayMs, put);
      const failure = declare(sim);
      sim.runFor(1_000);
      const { status, receipt } = sim.history[0]!;
      const wasFirst =
        status === "ok" && receipt!.epoch !== sim.layout.catalogue.movedAt("linearizable");
      assert.equal(failure, wasFirst ? "has-keys" : undefined);
      assert.equal(sim.layout.catalogue.rules("linearizable").keepsSiblings, !wasFirst);
      results.add(failure);
    }
    assert.equal(results.size, 2);
  });
}

test("declaration: deleted and expired keys do not stop it", () => {
  const sim = start();
  const client = sim.client("c", { bucket: "linearizable" });
  done(sim, client.put("expired", "v", { ttlMs: 10 }));
  done(sim, client.put("deleted", "v"));
  sim.runFor(1_000);
  done(sim, client.delete("deleted"));
  assert.equal(declare(sim), undefined);
});

test("declaration: its repetitions share one move while it needs a member that is down", () => {
  const sim = start();
  const client = sim.client("c", { bucket: "linearizable", node: "n1" });
  sim.node("n3").crash();
  done(sim, client.put("deleted", "v"));
  done(sim, client.delete("deleted"));
  sim.runFor(12_000);
  const { epoch } = sim.layout;
  for (let at = 0; at < 80; at++) {
    sim.declareBucket("linearizable", SIBLINGS, at % 2 === 0 ? "n1" : "n2");
    sim.runFor(100);
  }
  assert.equal(sim.layout.epoch, epoch + 1);
  assert.equal(
    awaitMove(sim, "linearizable", () => {}),
    "down",
  );
  sim.after(1_000, () => sim.node("n3").restart());
  assert.equal(declare(sim), undefined);
});

test("declaration: it does not wait for a member that has just failed", () => {
  const sim = start();
  sim.node("n3").crash();
  const startedAt = sim.now;
  assert.equal(declare(sim), undefined);
  assert.ok(sim.now - startedAt < 500, `it took ${sim.now - startedAt} ms`);
});

for (const nodes of [3, 5]) {
  test(`declaration: on ${nodes} nodes, it leaves a silent member behind, even the leader`, () => {
    for (const silent of ["n1", "n3"]) {
      for (const delayMs of [0, 15, 30, 45]) {
        const sim = start({ nodes });
        const startedAt = sim.now;
        sim.after(delayMs, () => sim.node(silent).pause());
        const begin = (): void => sim.declareBucket("linearizable", SIBLINGS, "n2");
        assert.equal(awaitMove(sim, "linearizable", begin), undefined);
        assert.ok(sim.now - startedAt < 1_000, `${silent}: it took ${sim.now - startedAt} ms`);
      }
    }
  });
}

for (const hasKeys of [false, true]) {
  test(`declaration: during a layout change, it ${hasKeys ? "finds a key" : "succeeds"}`, () => {
    for (const delayMs of [20, 150, 300, 450, 600]) {
      const sim = start({ nodes: 5, members: 3 });
      if (hasKeys) done(sim, sim.client("c").put("k", "v", { bucket: "linearizable", node: "n1" }));
      sim.changeMembers(["n1", "n4", "n5"], "n1", () => {});
      sim.runFor(delayMs);
      assert.ok(sim.layout.change);
      const isStarted = (): boolean => sim.layout.catalogue.placements.has("linearizable");
      const failure = awaitMove(sim, "linearizable", () => {
        // A step of the change can take the epoch for which the declaration was planned.
        do sim.declareBucket("linearizable", SIBLINGS, "n1");
        while (!sim.runUntil(isStarted, { within: 50 }));
      });
      assert.equal(failure, hasKeys ? "has-keys" : undefined);
      assert.ok(sim.runUntil(() => sim.isRebalanced, { within: 60_000 }));
    }
  });
}
