/**
 * Writes with the default settings, while one node fails. Each reply of an increment is
 * the new count, so the replies of one server are 1, 2, 3 and so on.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ReplySearch } from "#src/core/commit-log/reply-search.ts";
import { ABSENT_VERSION } from "#src/core/model/crdt/key-version.ts";
import type { BucketSettingsChange } from "#src/core/model/buckets/catalogue.ts";
import type { Outcome } from "#src/core/protocol/outcomes.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import { type CallId, newCallId } from "#src/core/protocol/call-id.ts";
import { clientRequest, type ClientRequestInit } from "#src/core/protocol/requests.ts";
import { RequestRouter } from "#src/core/routing/router.ts";
import { LinearizableOperation } from "#src/core/commit-log/linearizable.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedCommand } from "#src/sim/cluster/commands.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { patchMethod, type Undo } from "../../support/simulator/bugs/patch.ts";
import { IS_FULL_SWEEP } from "#src/core/base/sweep-size.fixture.ts";

const STEP = { kind: "add", name: "", amount: 1, arithmetic: "integer" } as const;
const INCREMENT: SimulatedCommand = { kind: "mutate", key: "k", type: "text", steps: [STEP] };
const GET: SimulatedCommand = { kind: "get", key: "k" };

const BUCKET = "linearizable";

function started(options: Partial<SimulationOptions> = {}) {
  const network = { ...RELIABLE_NETWORK, delayMs: 2, delayMsMean: 1, inOrder: true };
  const sim = new Simulation({ seed: 1, nodes: 3, replicas: 3, network, wire: true, ...options });
  sim.runFor(3_000);
  const client = new CommandClient(sim, BUCKET);
  const key = client.keyOf("k");
  const replicas = [...sim.replicas(key)];
  const ballots = new Set<string>();
  client.run(GET, replicas[0]!);
  sim.observe({
    onSend: (_from, _to, envelope) => {
      for (const message of envelope.kind === "commit-log" ? envelope.messages : []) {
        if (message.kind === "log-promised") ballots.add(JSON.stringify(message.ballot));
      }
    },
  });
  return { sim, client, key, replicas, ballots };
}

type Cluster = ReturnType<typeof started>;

/** Increments through each of the nodes during `run`, and returns the time of the longest call. */
function countDuring({ sim, client }: Cluster, nodes: readonly string[], run: () => void): number {
  const replies: (number | string)[] = [];
  let [isRunning, longestMs] = [true, 0];
  const next = (node: string): void => {
    if (!isRunning) return;
    client.send(INCREMENT, node, {}, ({ reply, call }) => {
      replies.push(reply === undefined ? call.code! : reply.sum!);
      longestMs = Math.max(longestMs, sim.now - call.invokedAt);
      sim.after(1, () => next(node));
    });
  };
  for (const node of nodes) next(node);
  run();
  // A dropped message can stall all calls beyond the end of `run`. New calls must follow them.
  const expected = replies.length + nodes.length;
  assert.ok(sim.runUntil(() => replies.length > expected, { within: 3_000 }));
  isRunning = false;
  sim.runFor(3_000);
  assert.ok(replies.length > 10);
  const wrong = replies.filter(
    (reply, at) => !(Number(reply) <= replies.length) || replies.indexOf(reply) < at,
  );
  assert.deepEqual(wrong, [], `a reply is wrong: ${wrong.join()}`);
  assert.deepEqual(client.run(GET, nodes[0]!)!.reply!.values, [`${replies.length}`]);
  return longestMs;
}

const ONE_WAY = { direction: "one-way" } as const;

/** Each one starts a fault, and returns the function that ends it. */
const FAULTS: Record<string, (sim: Simulation, node: string) => () => void> = {
  "is killed": (sim, node) => {
    sim.node(node).crash();
    return () => sim.node(node).restart();
  },
  "loses power": (sim, node) => {
    sim.node(node).crash({ silent: true });
    return () => sim.node(node).restart();
  },
  "loses its data": (sim, node) => {
    sim.node(node).crash();
    return () => sim.node(node).restartInMemory();
  },
  pauses: (sim, node) => {
    sim.node(node).pause();
    return () => sim.node(node).resume();
  },
  "is cut off": (sim, node) => {
    sim.network.partition([node]);
    return () => sim.network.heal();
  },
  "cannot send": (sim, node) => {
    sim.network.partition([node], sim.nodes, ONE_WAY);
    return () => sim.network.heal();
  },
  "cannot receive": (sim, node) => {
    sim.network.partition(sim.nodes, [node], ONE_WAY);
    return () => sim.network.heal();
  },
};

/** The seed selects the moment, the length and the victim of the fault. */
function longestCallOf(fault: string, nodes: number, seed: number): number {
  const cluster = started({ seed, nodes });
  const { sim, replicas } = cluster;
  const victim = replicas[seed % 5 === 4 ? 1 : 0]!;
  const others = sim.nodes.filter((node) => node !== victim);
  return countDuring(cluster, others, () => {
    sim.runFor(100 + seed);
    // The clients of the victim make it compete for the log.
    const reader = sim.client("reader", { bucket: BUCKET, node: victim });
    for (let ms = 0; ms < 1_500; ms += 20) sim.after(ms, () => void reader.get("k"));
    const end = FAULTS[fault]!(sim, victim);
    sim.runFor([30, 150, 500, 1_500][seed % 4]!);
    end();
    sim.runFor(500);
  });
}

const BUGS = {
  blindResend: () =>
    patchMethod(LinearizableOperation.prototype, "isFirstOfCall", () => () => true),
  missingFence: () =>
    patchMethod(LinearizableOperation.prototype, "mustStoreReply", () => () => false),
  lostFence: () =>
    patchMethod(ReplySearch.prototype, "add", (original) => {
      return function (this: ReplySearch, now, partition, sequence, entry) {
        original.call(this, now, partition, sequence, { ...entry, fenceMs: 0 });
      };
    }),
};

function withBug<T>(undo: Undo, run: () => T): T {
  try {
    return run();
  } finally {
    undo();
  }
}

/** A short sweep has a long and a short fault of the leader, among three and five nodes. */
const FAULT_SEEDS = IS_FULL_SWEEP ? [0, 1, 2, 3, 4, 5, 6, 7, 8, 9] : [2, 5];

for (const fault of Object.keys(FAULTS)) {
  test(`exactly once: no call fails, waits long or acts twice if a node ${fault}`, () => {
    for (const seed of FAULT_SEEDS) {
      const longestMs = longestCallOf(fault, seed < 5 ? 3 : 5, seed);
      // Unlike TCP, the simulated network does not repeat what a short partition has dropped.
      const isDropped = seed % 4 === 0 && /cut off|cannot/.test(fault);
      assert.ok(longestMs < (isDropped ? 1_200 : 400), `seed ${seed}: ${longestMs} ms`);
    }
  });
}

test("exactly once: a blind resend counts twice", () => {
  const undo = BUGS.blindResend();
  withBug(undo, () =>
    assert.throws(() => {
      for (let seed = 0; seed < 10; seed++) longestCallOf("is killed", 3, seed);
    }, /a reply is wrong/),
  );
});

function electionsWithCutLink(other: number): number {
  const cluster = started({ nodes: 5 });
  const { sim, replicas, ballots } = cluster;
  let elections = 0;
  countDuring(cluster, sim.nodes, () => {
    sim.runFor(100);
    sim.network.partition([replicas[0]!], [replicas[other]!]);
    sim.runFor(4_000);
    elections = ballots.size;
    sim.network.heal();
  });
  return elections;
}

test("exactly once: replicas that cannot reach each other do not take turns as the leader", () => {
  for (const other of [1, 2]) assert.equal(electionsWithCutLink(other), 0);
  const undo = patchMethod(RequestRouter.prototype, "needsSecondView", () => () => false);
  assert.ok(withBug(undo, () => electionsWithCutLink(1)) > 10);
});

test("exactly once: healthy regions that are 200 ms apart keep their leader", () => {
  const cluster = started({ replicas: 1, regions: ["a", "b", "c"], regionDelayMs: 100 });
  countDuring(cluster, cluster.sim.nodes, () => cluster.sim.runFor(20_000));
  assert.equal(cluster.ballots.size, 0);
});

/** Sends a delete with this ID, and returns whether the key existed, or the error. */
function deleteAs({ sim, key }: Cluster, call: CallId): boolean | string {
  const request = clientRequest({ operation: "delete", key, call });
  const operation = sim.client("deletes").send(request, sim.replicas(key)[0]!);
  assert.ok(sim.runUntil(() => operation.isDone, { within: 5_000 }));
  const outcome = operation.outcome!;
  return outcome.kind === "failed" ? outcome.code : outcome.kind === "deleted" && outcome.existed;
}

function newCall({ sim }: Cluster, offsetMs = 0): CallId {
  return newCallId(sim.node("n1").clockMs + offsetMs, 0.5);
}

function hasKey({ sim, client }: Cluster): boolean {
  return client.run(GET, sim.members[0]!)!.reply!.values!.length > 0;
}

test("exactly once: a resent batch that only checks a whole bucket gets its reply", () => {
  const cluster = started({ buckets: { [BUCKET]: { group: BUCKET } } });
  const { sim, replicas } = cluster;
  const key = `${BUCKET},/` as Key;
  const checks = [{ key, bounds: { from: "", to: RANGE_END }, version: ABSENT_VERSION }];
  const body = { checks, items: [] };
  const call = { ...newCall(cluster), isResent: true };
  const request = clientRequest({ operation: "batch", key, body, call });
  const operation = sim.client("checks").send(request, replicas[1]!);
  assert.ok(sim.runUntil(() => operation.isDone, { within: 5_000 }));
  assert.equal(operation.outcome!.kind, "result");
});

test("exactly once: a resent call that changes nothing still stops its first request", () => {
  const survives = (): boolean => {
    const cluster = started();
    const call = newCall(cluster);
    assert.equal(deleteAs(cluster, { ...call, isResent: true }), false);
    cluster.client.run(INCREMENT, "n1");
    deleteAs(cluster, call);
    return hasKey(cluster);
  };
  assert.ok(survives());
  const undo = BUGS.missingFence();
  assert.ok(!withBug(undo, survives));
});

function restart({ sim }: Cluster, nodes: readonly string[]): void {
  for (const node of nodes) sim.node(node).crash();
  for (const node of nodes) sim.node(node).restart();
}

function moveAway({ sim }: Cluster): void {
  sim.changeMembers(sim.nodes.slice(3), "n3", () => {});
  const isDone = (): boolean =>
    sim.layout.change === undefined && !sim.members.includes(sim.nodes[0]!);
  assert.ok(sim.runUntil(isDone, { within: 60_000 }));
}

const LOSSES: readonly (readonly [string, (cluster: Cluster) => void, boolean | string])[] = [
  ["the leader has restarted", (cluster) => restart(cluster, cluster.replicas.slice(0, 1)), true],
  [
    "all replicas have restarted",
    (cluster) => restart(cluster, cluster.replicas),
    "OUTCOME_UNKNOWN",
  ],
  ["all replicas have been replaced", moveAway, "OUTCOME_UNKNOWN"],
];

for (const [loss, cause, expected] of LOSSES) {
  test(`exactly once: a call does not act again after ${loss}`, () => {
    const resend = (): readonly unknown[] => {
      const cluster = started({ nodes: 6, members: 3 });
      cluster.client.run(INCREMENT, "n1");
      const call = newCall(cluster);
      assert.equal(deleteAs(cluster, call), true);
      cluster.client.run(INCREMENT, "n1");
      cluster.sim.runFor(1_000);
      cause(cluster);
      cluster.sim.runFor(2_000);
      return [deleteAs(cluster, { ...call, isResent: true }), hasKey(cluster)];
    };
    assert.deepEqual(resend(), [expected, true]);
    const undo = BUGS.lostFence();
    assert.deepEqual(withBug(undo, resend), [true, false], "a lost fence must be noticed");
  });
}

test("exactly once: a reply outlasts two restarts in turn, unless the third replica lacks it", () => {
  for (const hasMissed of [false, true]) {
    const cluster = started();
    const { sim, client, replicas } = cluster;
    client.run(INCREMENT, replicas[0]!);
    if (hasMissed) sim.network.partition(replicas.slice(2));
    const call = newCall(cluster);
    assert.equal(deleteAs(cluster, call), true);
    client.run(INCREMENT, replicas[0]!);
    sim.runFor(3_000);
    sim.network.heal();
    for (const node of replicas.slice(0, 2)) {
      sim.runFor(3_000);
      restart(cluster, [node]);
    }
    sim.runFor(3_000);
    assert.equal(deleteAs(cluster, { ...call, isResent: true }), !hasMissed || "OUTCOME_UNKNOWN");
    assert.ok(hasKey(cluster));
  }
});

test("exactly once: a call does not act again after its reply has been forgotten", () => {
  const cluster = started();
  cluster.client.run(INCREMENT, "n1");
  const call = newCall(cluster);
  assert.equal(deleteAs(cluster, call), true);
  cluster.sim.runFor(61_000);
  cluster.client.run(INCREMENT, "n1");
  cluster.sim.runFor(1_000);
  assert.equal(deleteAs(cluster, { ...call, isResent: true }), "OUTCOME_UNKNOWN");
  assert.ok(hasKey(cluster));
});

test("exactly once: a call ID from a wrong clock is refused", () => {
  const cluster = started();
  cluster.client.run(INCREMENT, "n1");
  for (const offsetMs of [-60_000, 60_000]) {
    assert.equal(deleteAs(cluster, newCall(cluster, offsetMs)), "STALE_CALL");
  }
  assert.ok(hasKey(cluster));
});

test("exactly once: a node whose links stall does not become a second coordinator", () => {
  for (let seed = 0; seed < (IS_FULL_SWEEP ? 9 : 3); seed++) {
    const cluster = started({ seed });
    const { sim, replicas } = cluster;
    const [victim, ms] = [replicas[seed % 3]!, 700 - 60 * seed];
    countDuring(cluster, [...replicas, ...replicas], () => {
      sim.runFor(100);
      for (const [at, node] of replicas.filter((each) => each !== victim).entries()) {
        sim.network.clog(node, victim, ms - 100 * at);
        sim.network.clog(victim, node, ms - 100 * at);
      }
      sim.runFor(ms + 200);
    });
  }
});

function move({ sim }: Cluster, change: BucketSettingsChange, bucket = BUCKET): void {
  const { epoch } = sim.layout;
  sim.changeBucket(bucket, change, "n1");
  assert.ok(sim.runUntil(() => sim.layout.catalogue.movedAt(bucket) > epoch, { within: 5_000 }));
  sim.runFor(100);
}

function outcomeOf({ sim }: Cluster, request: ClientRequestInit, node = "n1"): Outcome {
  const operation = sim.client("resends").send(clientRequest(request), node);
  assert.ok(sim.runUntil(() => operation.isDone, { within: 5_000 }));
  return operation.outcome!;
}

const GROUPED = { [BUCKET]: { group: "one" }, other: { group: "one" } };
const MOVES: Record<string, [SimulationOptions["buckets"], ...BucketSettingsChange[]]> = {
  "into a group": [{}, { group: "one" }],
  "to another group": [{ ...GROUPED, far: { group: "two" } }, { group: "two" }],
  "out of its group": [GROUPED, { group: false }],
  "to the Dynamo kind": [{}, { kind: "dynamo", w: "all" }],
  "three times": [GROUPED, { group: false }, { kind: "dynamo", group: "two" }, { kind: null }],
};

for (const [name, [buckets = {}, ...changes]] of Object.entries(MOVES)) {
  test(`exactly once: a resent call is settled after its bucket has moved ${name}`, () => {
    for (const nodes of [3, 5]) {
      const cluster = started({ nodes, buckets });
      const { sim, client, key } = cluster;
      client.run(INCREMENT, "n1");
      const call = newCall(cluster);
      const first = outcomeOf(cluster, { operation: "delete", key, call });
      assert.ok(first.kind === "deleted" && first.existed);
      client.run(INCREMENT, "n1");
      const unsent = { ...call, nonce: 7 };
      for (const change of changes) move(cluster, change);
      for (const node of sim.nodes) {
        const resend = (id: CallId): Outcome =>
          outcomeOf(cluster, { operation: "delete", key, call: { ...id, isResent: true } }, node);
        const [found, absent] = [resend(call), resend(unsent)];
        assert.ok(found.kind === "deleted" && found.existed, JSON.stringify(found));
        assert.equal(found.receipt.sequence, first.receipt.sequence);
        assert.ok(absent.kind === "failed" && absent.code === "STALE_CALL" && absent.isSettled);
      }
      assert.equal(deleteAs(cluster, unsent), "STALE_CALL");
      assert.ok(hasKey(cluster));
    }
  });
}

test("exactly once: a call that no log has seen is settled after a move to the Dynamo kind", () => {
  const cluster = started();
  cluster.client.run(INCREMENT, "n1");
  cluster.sim.runFor(5_000);
  const call = { ...newCall(cluster), isResent: true };
  move(cluster, { kind: "dynamo" });
  assert.equal(deleteAs(cluster, call), "STALE_CALL");
  assert.equal(deleteAs(cluster, { ...newCall(cluster), isResent: true }), "OUTCOME_UNKNOWN");
  assert.ok(hasKey(cluster));
});

test("exactly once: a resent batch gets its reply after either of its buckets is sharded", () => {
  for (const moved of [BUCKET, "other"]) {
    const cluster = started({ nodes: 5, buckets: GROUPED });
    const key = `${BUCKET},/` as Key;
    const range = { key, bounds: { from: "", to: RANGE_END }, version: ABSENT_VERSION };
    const body = { checks: [range, { key: "other/k" as Key, version: ABSENT_VERSION }], items: [] };
    const batch = { operation: "batch", key, body } as const;
    // The reply of a batch without changes is stored only if it is resent.
    const call = { ...newCall(cluster), isResent: true };
    const first = outcomeOf(cluster, { ...batch, call });
    move(cluster, { group: false }, moved);
    const again = outcomeOf(cluster, { ...batch, call });
    assert.ok(first.kind === "result" && again.kind === "result", JSON.stringify(again));
    assert.equal(again.receipt.sequence, first.receipt.sequence);
  }
});

test("exactly once: a call does not act again if its former log has no majority, or no reply", () => {
  const cluster = started({ nodes: 5 });
  const { sim, client, key, replicas } = cluster;
  const call = newCall(cluster);
  client.run(INCREMENT, "n1");
  assert.equal(deleteAs(cluster, call), true);
  client.run(INCREMENT, "n1");
  sim.runFor(1_000);
  move(cluster, { group: "one" });
  const resend = (): string | false => {
    const request = { operation: "delete", key, call: { ...call, isResent: true } } as const;
    const outcome = outcomeOf(cluster, request, replicas[0]);
    return outcome.kind === "failed" && !outcome.isSettled && outcome.code;
  };
  for (const node of replicas.slice(1)) sim.node(node).crash();
  assert.equal(resend(), "QUORUM_NOT_MET");
  sim.node(replicas[0]!).crash();
  for (const node of replicas) sim.node(node).restart();
  sim.runFor(3_000);
  assert.equal(resend(), "OUTCOME_UNKNOWN");
  assert.ok(hasKey(cluster));
});

test("exactly once: a leader whose clock went back offers a time after the fence of a move", () => {
  const { sim, client, key } = started();
  client.run(INCREMENT, "n1");
  sim.changeBucket(BUCKET, { group: BUCKET }, "n1");
  sim.runFor(1_500);
  for (const node of sim.nodes) sim.node(node).jumpClock(-100_000);
  sim.runFor(10_000);
  const { logFenceMs } = sim.layout.catalogue;
  const call = newCallId(logFenceMs + 60_000, 0.5);
  const request = clientRequest({ operation: "delete", key, call });
  const operation = sim.client("late").send(request, sim.replicas(key)[0]!);
  assert.ok(sim.runUntil(() => operation.isDone, { within: 5_000 }));
  const outcome = operation.outcome!;
  assert.ok(outcome.kind === "failed" && outcome.needed > logFenceMs);
});

test("exactly once: a call from before a move is settled, also if most replicas are new", () => {
  for (const hasRun of [false, true]) {
    const cluster = started({ nodes: 7, members: 3 });
    const { sim, client } = cluster;
    const calls = Array.from({ length: 30 }, (_, at) => {
      const [name, call] = [`k${at}`, { ...newCall(cluster), nonce: 1e9 + at }];
      const own = { ...cluster, key: client.keyOf(name) };
      if (hasRun) assert.equal(deleteAs(own, { ...call, isResent: true }), false);
      client.run({ ...INCREMENT, key: name }, "n1");
      return { own, call };
    });
    sim.changeMembers(sim.nodes, "n1", () => {});
    const isDone = (): boolean => sim.layout.change === undefined && sim.members.length === 7;
    assert.ok(sim.runUntil(isDone, { within: 30_000 }));
    sim.runFor(100);
    const replies = calls.map(({ own, call }) => deleteAs(own, { ...call, isResent: true }));
    assert.deepEqual(new Set(replies), new Set([!hasRun]));
  }
});

test("exactly once: a node that returns from a long pause drops no new call as expired", () => {
  const cluster = started();
  const { sim, replicas } = cluster;
  const longestMs = countDuring(cluster, replicas.slice(1), () => {
    sim.runFor(100);
    const resume = FAULTS["pauses"]!(sim, replicas[0]!);
    sim.runFor(3_000);
    resume();
    sim.runFor(500);
  });
  assert.ok(longestMs < 400, `${longestMs} ms`);
});

test("exactly once: a node takes its keys back only two seconds after a crash", () => {
  const cluster = started();
  const { sim, client, replicas } = cluster;
  const isCoordinator = (): boolean => {
    return client.run(INCREMENT, replicas[1]!)!.call.receipt!.coordinator === replicas[0];
  };
  const recover = FAULTS["is killed"]!(sim, replicas[0]!);
  sim.runFor(500);
  recover();
  sim.runFor(1_000);
  assert.equal(isCoordinator(), false);
  sim.runFor(1_500);
  assert.equal(isCoordinator(), true);
});
