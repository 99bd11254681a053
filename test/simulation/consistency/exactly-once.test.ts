/**
 * Writes with the default settings, while one node fails. Each reply of an increment is
 * the new count, so the replies of one server are 1, 2, 3 and so on.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { StoredReplies } from "#src/core/replication/coordinator/log/stored-replies.ts";
import { ABSENT_VERSION } from "#src/core/model/crdt/key-version.ts";
import { bucketOf, type Key } from "#src/core/model/ring/key.ts";
import { RANGE_END } from "#src/core/protocol/range.ts";
import { type CallId, newCallId } from "#src/core/protocol/call-id.ts";
import { clientRequest } from "#src/core/protocol/requests.ts";
import { Coordinator } from "#src/core/replication/coordinator/coordinator.ts";
import { LinearizableOperation } from "#src/core/replication/coordinator/log/linearizable.ts";
import { PreparedKeys } from "#src/core/replication/coordinator/plans/prepare.ts";
import { ProposalRound } from "#src/core/replication/coordinator/writes/proposal-round.ts";
import { Proposals } from "#src/core/replication/coordinator/writes/proposals.ts";
import { Votes } from "#src/core/replication/coordinator/writes/votes.ts";
import { WriteOperation } from "#src/core/replication/coordinator/dynamo/put.ts";
import { scriptIsolation } from "../../support/simulator/checks/commands/scripts.ts";
import { CommandClient } from "#src/sim/cluster/command-client.ts";
import type { SimulatedCommand } from "#src/sim/cluster/commands.ts";
import { RELIABLE_NETWORK } from "#src/sim/cluster/network.ts";
import type { SimulationOptions } from "#src/sim/cluster/settings.ts";
import { Simulation } from "#src/sim/cluster/simulation.ts";
import { patchMethod, type Undo } from "../../support/simulator/bugs/patch.ts";
import { dropMessages } from "../../support/scenarios/drop-messages.ts";
import { IS_FULL_SWEEP } from "#src/core/base/sweep-size.fixture.ts";
import { keepFullCoordinator } from "../../support/scenarios/full-coordinator.ts";

const STEP = { kind: "add", name: "", amount: 1, arithmetic: "integer" } as const;
const INCREMENT: SimulatedCommand = { kind: "mutate", key: "k", type: "text", steps: [STEP] };
const GET: SimulatedCommand = { kind: "get", key: "k" };

const BUCKETS = ["linearizable", "strict"] as const;
type Bucket = (typeof BUCKETS)[number];

function testBuckets(title: string, body: (bucket: Bucket) => void): void {
  for (const bucket of BUCKETS) test(`exactly once, ${bucket}: ${title}`, () => body(bucket));
}

function started(bucket: Bucket, options: Partial<SimulationOptions> = {}) {
  const network = { ...RELIABLE_NETWORK, delayMs: 2, delayMsMean: 1, inOrder: true };
  const sim = new Simulation({ seed: 1, nodes: 3, replicas: 3, network, wire: true, ...options });
  sim.runFor(3_000);
  const client = new CommandClient(sim, bucket);
  const key = client.keyOf("k");
  const replicas = [...sim.replicas(key)];
  const ballots = new Set<string>();
  client.run(GET, replicas[0]!);
  sim.observe({
    onSend: (_from, _to, envelope) => {
      if (bucket === "strict" && envelope.kind === "handover") ballots.add(`${sim.now}`);
      for (const message of envelope.kind === "commit-log" ? envelope.messages : []) {
        if (message.kind === "log-promised") ballots.add(JSON.stringify(message.ballot));
      }
    },
  });
  return { sim, bucket, client, key, replicas, ballots };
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
function longestCallOf(bucket: Bucket, fault: string, nodes: number, seed: number): number {
  const cluster = started(bucket, { seed, nodes });
  const { sim, replicas } = cluster;
  const victim = replicas[seed % 5 === 4 ? 1 : 0]!;
  const others = sim.nodes.filter((node) => node !== victim);
  return countDuring(cluster, others, () => {
    sim.runFor(100 + seed);
    // The clients of the victim make it compete for the log.
    const reader = sim.client("reader", { bucket, node: victim });
    for (let ms = 0; ms < 1_500; ms += 20) sim.after(ms, () => void reader.get("k"));
    const end = FAULTS[fault]!(sim, victim);
    sim.runFor([30, 150, 500, 1_500][seed % 4]!);
    end();
    sim.runFor(500);
  });
}

const BUGS = {
  linearizable: {
    blindResend: () =>
      patchMethod(LinearizableOperation.prototype, "isFirstOfCall", () => () => true),
    missingFence: () =>
      patchMethod(LinearizableOperation.prototype, "mustStoreReply", () => () => false),
    lostFence: () =>
      patchMethod(StoredReplies.prototype, "add", (original) => {
        return function (this: StoredReplies, now, partition, sequence, entry) {
          original.call(this, now, partition, sequence, { ...entry, fenceMs: 0 });
        };
      }),
  },
  overwrite: {
    blindResend: () => patchMethod(Coordinator.prototype, "mustSettle", () => () => false),
    missingFence: () => patchMethod(Votes.prototype, "check", () => () => undefined),
    lostFence: () => {
      const undos = [
        patchMethod(Votes.prototype, "floorMs", () => () => 0),
        patchMethod(Votes.prototype, "formerOwners", () => () => []),
      ];
      return () => undos.forEach((undo) => undo());
    },
  },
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
  testBuckets(`no call fails, waits long or acts twice if a node ${fault}`, (bucket) => {
    for (const seed of FAULT_SEEDS) {
      const longestMs = longestCallOf(bucket, fault, seed < 5 ? 3 : 5, seed);
      // Unlike TCP, the simulated network does not repeat what a short partition has dropped.
      const isShort = seed % 4 < (bucket === "linearizable" ? 1 : 3);
      const isDropped = isShort && /cut off|cannot/.test(fault);
      assert.ok(longestMs < (isDropped ? 1_200 : 400), `seed ${seed}: ${longestMs} ms`);
    }
  });
}

testBuckets("a blind resend counts twice", (bucket) => {
  const undo = BUGS[bucket].blindResend();
  withBug(undo, () =>
    assert.throws(() => {
      for (let seed = 0; seed < 10; seed++) longestCallOf(bucket, "is killed", 3, seed);
    }, /a reply is wrong/),
  );
});

function electionsWithCutLink(bucket: Bucket, other: number): number {
  const cluster = started(bucket, { nodes: 5 });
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

testBuckets("replicas that cannot reach each other do not take turns as the leader", (bucket) => {
  for (const other of [1, 2]) assert.equal(electionsWithCutLink(bucket, other), 0);
  const undo = patchMethod(Coordinator.prototype, "needsSecondView", () => () => false);
  assert.ok(withBug(undo, () => electionsWithCutLink(bucket, 1)) > 10);
});

testBuckets("healthy regions that are 200 ms apart keep their leader", (bucket) => {
  const cluster = started(bucket, { replicas: 1, regions: ["a", "b", "c"], regionDelayMs: 100 });
  countDuring(cluster, cluster.sim.nodes, () => cluster.sim.runFor(20_000));
  assert.equal(cluster.ballots.size, 0);
});

/** Sends a delete with this ID, and returns whether the key existed, or the error. */
function deleteAs({ sim, key, bucket }: Cluster, call: CallId): boolean | string {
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

testBuckets("a resent batch that only checks a whole bucket gets its reply", (bucket) => {
  const cluster = started(bucket, { buckets: { [bucket]: { group: bucket } } });
  const { sim, replicas } = cluster;
  const key = `${bucket},/` as Key;
  const checks = [{ key, bounds: { from: "", to: RANGE_END }, version: ABSENT_VERSION }];
  const body = { checks, items: [] };
  const call = { ...newCall(cluster), isResent: true };
  const request = clientRequest({ operation: "batch", key, body, call });
  const operation = sim.client("checks").send(request, replicas[1]!);
  assert.ok(sim.runUntil(() => operation.isDone, { within: 5_000 }));
  assert.equal(operation.outcome!.kind, "result");
});

testBuckets("a resent call that changes nothing still stops its first request", (bucket) => {
  const survives = (): boolean => {
    const cluster = started(bucket);
    const call = newCall(cluster);
    assert.equal(deleteAs(cluster, { ...call, isResent: true }), false);
    cluster.client.run(INCREMENT, "n1");
    deleteAs(cluster, call);
    return hasKey(cluster);
  };
  assert.ok(survives());
  const undo = BUGS[bucket].missingFence();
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
  testBuckets(`a call does not act again after ${loss}`, (bucket) => {
    const resend = (): readonly unknown[] => {
      const cluster = started(bucket, { nodes: 6, members: 3 });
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
    // In an available bucket, the other replicas are asked in any case.
    if (bucket === "strict" && expected === true) return;
    const undo = BUGS[bucket].lostFence();
    assert.deepEqual(withBug(undo, resend), [true, false], "a lost fence must be noticed");
  });
}

testBuckets("a call does not act again after its reply has been forgotten", (bucket) => {
  const cluster = started(bucket);
  cluster.client.run(INCREMENT, "n1");
  const call = newCall(cluster);
  assert.equal(deleteAs(cluster, call), true);
  cluster.sim.runFor(61_000);
  cluster.client.run(INCREMENT, "n1");
  cluster.sim.runFor(1_000);
  assert.equal(deleteAs(cluster, { ...call, isResent: true }), "OUTCOME_UNKNOWN");
  assert.ok(hasKey(cluster));
});

testBuckets("a call ID from a wrong clock is refused", (bucket) => {
  const cluster = started(bucket);
  cluster.client.run(INCREMENT, "n1");
  for (const offsetMs of [-60_000, 60_000]) {
    assert.equal(deleteAs(cluster, newCall(cluster, offsetMs)), "STALE_CALL");
  }
  assert.ok(hasKey(cluster));
});

test("exactly once: a coordinator that stores first brings a resent write back", () => {
  const total = (): readonly string[] => {
    const { sim, client, replicas } = started("strict");
    const deliver = dropMessages(sim, ({ kind }) => kind === "write");
    client.send(INCREMENT, replicas[1]!, {}, () => {});
    sim.runFor(50);
    sim.node(replicas[0]!).crash();
    deliver();
    sim.runFor(1_000);
    sim.node(replicas[0]!).restart();
    sim.runFor(1_000);
    return client.run(GET, replicas[0]!)!.reply!.values!;
  };
  assert.deepEqual(total(), ["1"]);
  const undo = patchMethod(WriteOperation.prototype, "proposes", () => () => false);
  assert.deepEqual(withBug(undo, total), ["2"]);
});

test("exactly once: a late copy of a resent call that has changed nothing does not act", () => {
  const survives = (): boolean => {
    const cluster = started("strict");
    const call = { ...newCall(cluster), isResent: true };
    assert.equal(deleteAs(cluster, call), false);
    cluster.client.run(INCREMENT, "n1");
    deleteAs(cluster, call);
    return hasKey(cluster);
  };
  assert.ok(survives());
  const undo = patchMethod(WriteOperation.prototype, "mustStoreReply", () => () => false);
  assert.ok(!withBug(undo, survives));
});

test("exactly once: a call stays fenced after its partition has moved", () => {
  const survives = (): boolean => {
    const cluster = started("strict", { nodes: 6, members: 3 });
    const call = newCall(cluster);
    assert.equal(deleteAs(cluster, { ...call, isResent: true }), false);
    cluster.client.run(INCREMENT, "n1");
    moveAway(cluster);
    deleteAs(cluster, call);
    deleteAs(cluster, { ...call, isResent: true });
    return hasKey(cluster);
  };
  assert.ok(survives());
  assert.ok(
    !withBug(
      patchMethod(Votes.prototype, "onLayout", () => () => {}),
      survives,
    ),
  );
});

testBuckets("a node whose links stall does not become a second coordinator", (bucket) => {
  for (let seed = 0; seed < (IS_FULL_SWEEP ? 9 : 3); seed++) {
    const cluster = started(bucket, { seed });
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

testBuckets("a pending delete with an old context does not cause a dot to be reused", (bucket) => {
  for (const pauseMs of [0, 100]) {
    const { sim, key, replicas } = started(bucket);
    const dots: string[] = [];
    sim.observe({
      onEvent: (_, event) =>
        void (event.kind === "dot-minted" && dots.push(`${event.epoch}#${event.n}`)),
    });
    const client = sim.client("c", { bucket, node: replicas[0]! });
    const first = client.put("k", "1");
    for (const next of [() => client.put("k", "2"), () => client.delete("k")]) {
      sim.runFor(100);
      next();
    }
    const isCollected = (): boolean => replicas.every((node) => sim.row(node, key) === undefined);
    assert.ok(sim.runUntil(isCollected, { within: 600_000 }));
    client.delete("k", { context: first.context });
    sim.runFor(pauseMs);
    client.put("k", "3");
    sim.runFor(100);
    assert.equal(new Set(dots).size, 3, dots.join());
  }
});

test("exactly once: a key that batches keep proposing can still be deleted", () => {
  const { sim, client } = started("strict");
  const hot = '["t","hot"]';
  const [node] = sim.replicas(client.keyOf(hot));
  const next = (at: number): void => {
    const commands = [`["t",${at}]`, hot].map((key) => ({ kind: "put", key, value: "1" }) as const);
    client.send({ kind: "batch", commands }, node!, {}, () => sim.after(1, () => next(at)));
  };
  for (let at = 0; at < 64; at++) sim.after(at / 4, () => next(at));
  sim.runFor(100);
  assert.equal(client.run({ kind: "delete", key: hot }, node!)!.call.attempts.length, 1);
});

testBuckets("a resent call has a known outcome after its bucket has changed its mode", (bucket) => {
  const cluster = started(bucket);
  const { sim, key } = cluster;
  cluster.client.run(INCREMENT, "n1");
  const call = newCall(cluster);
  assert.equal(deleteAs(cluster, call), true);
  sim.changeBucket(bucketOf(key), { kind: "dynamo", conflicts: "siblings" }, "n1", () => {});
  sim.runFor(1_000);
  assert.equal(deleteAs(cluster, { ...call, isResent: true }), true);
  assert.equal(deleteAs(cluster, { ...call, nonce: 1, isResent: true }), "KIND_MISMATCH");
});

testBuckets(
  "a call does not run again in the partition to which its bucket has moved",
  (bucket) => {
    const cluster = started(bucket);
    const { sim, client } = cluster;
    client.run(INCREMENT, "n1");
    const call = newCall(cluster);
    assert.equal(deleteAs(cluster, call), true);
    client.run(INCREMENT, "n1");
    sim.changeBucket(bucket, { group: bucket }, "n1");
    sim.runFor(1_500);
    assert.equal(deleteAs(cluster, call), "STALE_CALL");
    const reply = bucket === "linearizable" ? "OUTCOME_UNKNOWN" : true;
    assert.equal(deleteAs(cluster, { ...call, isResent: true }), reply);
    assert.ok(hasKey(cluster));
  },
);

test("exactly once: a call from before a bucket move is settled, whoever has voted for it", () => {
  const cluster = started("strict", { nodes: 7 });
  const { sim, client } = cluster;
  const calls = Array.from({ length: 30 }, (_, at) => {
    const [name, call] = [`k${at}`, { ...newCall(cluster), nonce: 1e9 + at, isResent: true }];
    const own = { ...cluster, key: client.keyOf(name) };
    const hasRun = at % 2 === 0;
    if (hasRun) assert.equal(deleteAs(own, call), false);
    client.run({ ...INCREMENT, key: name }, "n1");
    return { own, call, hasRun };
  });
  sim.changeBucket("strict", { group: "strict" }, "n1");
  sim.runFor(1_500);
  for (const { own, call, hasRun } of calls) assert.equal(deleteAs(own, call), !hasRun);
});

test("exactly once: a leader whose clock went back offers a time after the fence of a move", () => {
  const { sim, bucket, client, key } = started("linearizable");
  client.run(INCREMENT, "n1");
  sim.changeBucket(bucket, { group: bucket }, "n1");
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

testBuckets("a call from before a move is settled, also if most replicas are new", (bucket) => {
  for (const hasRun of [false, true]) {
    const cluster = started(bucket, { nodes: 7, members: 3 });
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

testBuckets("a node that returns from a long pause drops no new call as expired", (bucket) => {
  const cluster = started(bucket);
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

test("exactly once: a plan reads again if a proposal has timed out since its read", () => {
  const { sim, client, replicas } = started("strict");
  const replies: (number | undefined)[] = [];
  const increment = (timeoutMs: number): void => {
    client.send(INCREMENT, replicas[0]!, { timeoutMs }, ({ reply }) => {
      replies.push(reply?.sum);
    });
  };
  client.run(INCREMENT, replicas[0]!);
  sim.runFor(100);
  const late: Parameters<typeof sim.network.send>[] = [];
  const indexOf = (node: string): number => sim.nodes.findIndex((each) => each === node);
  let deliver = dropMessages(sim, (message, to, from) => {
    return message.kind === "digest-match" && late.push([indexOf(from), indexOf(to), message]) > 0;
  });
  increment(5_000);
  sim.runFor(300);
  deliver();
  deliver = dropMessages(sim, ({ kind }) => kind === "write-ack" || kind === "settle-response");
  increment(0);
  sim.runFor(1_100);
  for (const each of late) sim.network.send(...each);
  deliver();
  sim.runFor(3_000);
  assert.deepEqual(new Set(replies), new Set([2, 3]));
});

test("exactly once: the next plan finds a timed-out proposal that only one replica has", () => {
  for (const holder of [1, 2]) {
    const { sim, client, replicas } = started("strict");
    const replies = new Set<number | undefined>();
    const increment = (): void => {
      client.send(INCREMENT, replicas[0]!, {}, ({ reply }) => replies.add(reply?.sum));
    };
    client.run(INCREMENT, replicas[0]!);
    sim.runFor(100);
    const deliver = dropMessages(sim, ({ kind }, to) => {
      return kind === "write-ack" || (kind === "write" && to !== replicas[holder]);
    });
    increment();
    sim.runFor(900);
    sim.network.clog(replicas[holder]!, replicas[0]!, 400);
    sim.runFor(150);
    deliver();
    increment();
    sim.runFor(3_000);
    assert.deepEqual(replies, new Set([2, 3]));
  }
});

test("exactly once: plans find a timed-out proposal while a slow disk keeps it unsettled", () => {
  const repliesWith = (holder: number): readonly unknown[] => {
    const { sim, bucket, replicas } = started("strict");
    const client = new CommandClient(sim, bucket, true);
    const replies: unknown[] = [];
    const increment = (): void => {
      client.send(INCREMENT, replicas[0]!, {}, ({ reply }) => replies.push(reply?.sum));
    };
    client.run(INCREMENT, replicas[0]!);
    sim.runFor(100);
    sim.node(replicas[holder]!).slowDisk(3_500);
    const lostUntil = sim.now + 1_100;
    dropMessages(sim, ({ kind }, to) => {
      const isLost = kind === "write" && to !== replicas[holder] && sim.now < lostUntil;
      return isLost || kind === "anti-entropy";
    });
    increment();
    sim.runFor(2_500);
    sim.node(replicas[holder]!).resetDiskSpeed();
    increment();
    sim.runFor(5_000);
    return replies;
  };
  const counts = (): readonly number[] => [1, 2].map((at) => new Set(repliesWith(at)).size);
  assert.deepEqual(counts(), [2, 2]);
  const undo = patchMethod(Proposals.prototype, "onUnsettled", () => () => {});
  assert.ok(withBug(undo, counts).includes(1));
});

/** Adds 1 in a proposal that only one replica gets, and adds 2 before that call is settled. */
function incrementWhileUnsettled(holderFault: "cut off" | "silent") {
  const timeoutMs = holderFault === "cut off" ? 300 : undefined;
  const connections = { connectMs: 1, disconnectMs: 1, timeoutMs };
  const { sim, bucket } = started("strict", { connections });
  const [client, key] = [new CommandClient(sim, bucket, true), "{a}counter"];
  const [node, holder, other] = sim.replicas(client.keyOf(key));
  const checker = scriptIsolation(sim);
  sim.observe(checker.observer!);
  const add = (amount: number): void => {
    const steps = [{ ...STEP, amount }];
    client.send({ kind: "mutate", key, type: "text", steps }, node!, {}, () => {});
  };
  const deliver = dropMessages(sim, ({ kind }, to) => {
    return kind === "write-ack" || (kind === "write" && to === other);
  });
  add(1);
  sim.runFor(50);
  sim.network.partition([holder!]);
  sim.runFor(1_000);
  deliver();
  add(2);
  sim.runFor(400);
  sim.network.heal();
  sim.runFor(5_000);
  assert.deepEqual(client.run({ kind: "get", key }, node!)!.reply!.values, ["3"]);
  return { violations: checker.finish(sim).length, skipped: checker.skipped };
}

test("exactly once: a plan may miss an unsettled write only if its replica is lost", () => {
  assert.deepEqual(incrementWhileUnsettled("cut off"), { violations: 0, skipped: 1 });
  assert.deepEqual(incrementWhileUnsettled("silent"), { violations: 0, skipped: 0 });
  const undo = patchMethod(Proposals.prototype, "unsettledAt", () => () => -Infinity);
  assert.equal(withBug(undo, () => incrementWhileUnsettled("silent")).violations, 1);
});

test("exactly once: a write with a local read level succeeds as the last replica of its region", () => {
  const regions = ["eu", "us", "eu", "us", "eu", "us"];
  const { sim } = started("strict", { nodes: 6, regions, config: { r: "local-quorum" } });
  const client = sim.client("c");
  const statusOf = (node: string): string => {
    const put = client.put("p", node, { bucket: "strict", node, w: "quorum" });
    sim.runFor(3_000);
    return put.entry.status;
  };
  assert.equal(statusOf("n1"), "ok");
  for (const node of ["n4", "n6"]) sim.node(node).crash();
  sim.runFor(1_000);
  assert.equal(statusOf("n2"), "ok");
});

testBuckets("a node takes its keys back only two seconds after a crash", (bucket) => {
  const cluster = started(bucket);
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

/** Loses the response to an increment, restarts replicas with earlier clocks, and reads the key. */
function totalAfterClocksGoBack(restarted: number): readonly string[] {
  const { sim, client, replicas } = started("strict", { nodes: 4 });
  const forwarder = sim.nodes.find((node) => !replicas.includes(node))!;
  const deliver = dropMessages(sim, ({ kind }, to) => {
    return kind === "forward-response" || (kind === "write" && to === replicas[2]);
  });
  client.send(INCREMENT, forwarder, {}, () => {});
  sim.runFor(40);
  for (const node of replicas.slice(0, restarted)) sim.node(node).crash({ silent: true });
  for (const node of sim.nodes) sim.node(node).jumpClock(-2_000);
  sim.runFor(100);
  deliver();
  for (const node of replicas.slice(0, restarted)) sim.node(node).restart();
  sim.runFor(15_000);
  return client.run(GET, forwarder)!.reply!.values!;
}

test("exactly once: a call does not act again if the clocks go back while replicas restart", () => {
  for (const restarted of [2, 3]) {
    assert.deepEqual(totalAfterClocksGoBack(restarted), ["1"]);
    const undo = patchMethod(Votes.prototype, "startMs", () => (_now, call) => call.timeMs);
    assert.deepEqual(
      withBug(undo, () => totalAfterClocksGoBack(restarted)),
      ["2"],
    );
  }
});

test("exactly once: a coordinator with a full disk does not plan from an old digest", (t) => {
  keepFullCoordinator(t);
  const distinctReplies = (): number => {
    const { sim, client, replicas } = started("strict", { nodes: 4 });
    const replies = new Set<number | undefined>();
    const increment = (node: string): void => {
      client.send(INCREMENT, node, {}, ({ reply }) => replies.add(reply!.sum));
    };
    client.run(INCREMENT, replicas[0]!);
    sim.runFor(3_000);
    sim.node(replicas[0]!).fillDisk();
    const late: Parameters<typeof sim.network.send>[] = [];
    const indexOf = (node: string): number => sim.nodes.findIndex((each) => each === node);
    const deliver = dropMessages(sim, (message, to, from) => {
      const isForwarded = message.kind === "forward-request";
      return isForwarded && late.push([indexOf(from), indexOf(to), message]) > 0;
    });
    increment(replicas[1]!);
    increment(replicas[0]!);
    sim.runFor(40);
    deliver();
    for (const each of late) sim.network.send(...each);
    sim.runFor(3_000);
    return replies.size;
  };
  assert.equal(distinctReplies(), 2);
  const undo = patchMethod(PreparedKeys.prototype, "trustsDigest", () => () => true);
  assert.equal(withBug(undo, distinctReplies), 1);
});

test("exactly once: proposals go to another region after one has timed out in their own", () => {
  const lastStatus = (): string => {
    const regions = ["eu", "us", "eu", "us"];
    const options = { nodes: 4, replicas: 2, regions, regionDelayMs: 5 };
    const { sim, replicas } = started("strict", options);
    const node = replicas[0]!;
    const client = sim.client("c", { bucket: "strict", node, w: "quorum", retries: 0 });
    client.put("k", "1");
    sim.runFor(1_000);
    dropMessages(sim, ({ kind }, to) => {
      const isNear =
        regions[sim.nodes.findIndex((each) => each === to)] === sim.layout.regionOf(node);
      return isNear && (kind === "write" || kind === "read");
    });
    const puts = ["2", "3"].map((value) => {
      const put = client.put("k", value, { timeoutMs: 150 });
      sim.runFor(1_010);
      return put;
    });
    return puts[1]!.entry.status;
  };
  assert.equal(lastStatus(), "ok");
  const undo = patchMethod(ProposalRound.prototype, "reportOverdue", () => () => {});
  assert.equal(withBug(undo, lastStatus), "info");
});

test("exactly once: calls that no replica can settle leave capacity for other requests", () => {
  const config = { inFlightMax: 4 };
  const { sim, bucket, replicas } = started("strict", { config });
  const [client, node] = [new CommandClient(sim, bucket, true), replicas[0]!];
  const codes: unknown[] = [];
  const deliver = dropMessages(sim, ({ kind }) => kind === "write-ack");
  for (let count = 0; count < config.inFlightMax; count++) {
    client.send(INCREMENT, node, {}, ({ call }) => codes.push(call.code));
  }
  sim.runFor(20);
  for (const each of replicas) sim.node(each).crash();
  deliver();
  for (const each of replicas) sim.node(each).restart();
  sim.runFor(2_000);
  for (let count = 0; count < 20; count++) {
    const { entry } = sim.client(`r${count}`).get("other", { node, retries: 1 });
    sim.runFor(300);
    assert.equal(entry.status, "ok", entry.code);
  }
  assert.equal(codes.length, 0);
  sim.runFor(15_000);
  assert.deepEqual(new Set(codes), new Set(["OUTCOME_UNKNOWN"]));
});

test("exactly once: a restarted replica ignores a late proposal without a call ID", () => {
  const { sim, client, key, replicas } = started("strict", { config: { sloppyQuorums: true } });
  const late: Parameters<typeof sim.network.send>[] = [];
  const indexOf = (node: string): number => sim.nodes.findIndex((each) => each === node);
  const deliver = dropMessages(sim, (message, to, from) => {
    if (message.kind !== "write") return false;
    if (to === replicas[1]) late.push([indexOf(from), indexOf(to), message]);
    return true;
  });
  client.send({ kind: "put", key: "k", value: "1" }, replicas[0]!, {}, () => {});
  assert.ok(sim.runUntil(() => late.length > 0, { within: 100 }));
  for (const node of replicas) sim.node(node).crash();
  for (const node of replicas) sim.node(node).restart();
  deliver();
  sim.runFor(3_000);
  sim.network.send(...late[0]!);
  sim.runFor(100);
  assert.equal(sim.row(replicas[1]!, key), undefined);
});

/** The first replica restarts and claims its role while a proposal of the second is on its way. */
function repliesAfterRestart(isRoleUsed: boolean): readonly unknown[] {
  const { sim, client, replicas } = started("strict");
  const [first, second, third] = [replicas[0]!, replicas[1]!, replicas[2]!];
  const replies: unknown[] = [];
  sim.node(first).crash({ silent: true });
  client.run(INCREMENT, second);
  const late: Parameters<typeof sim.network.send>[] = [];
  const reads: (typeof late)[number][2][] = [];
  const deliver = dropMessages(sim, (message, to, from) => {
    if (message.kind === "read") reads.push(message);
    if (message.kind !== "write" || from !== second) return false;
    if (to === third) late.push([sim.nodes.indexOf(second), sim.nodes.indexOf(third), message]);
    return true;
  });
  client.send(INCREMENT, second, {}, ({ reply, call }) => replies.push(reply?.sum ?? call.code));
  sim.runFor(250);
  sim.node(first).restart();
  sim.runFor(30);
  const [from, to] = [sim.nodes.indexOf(first), sim.nodes.indexOf(third)];
  if (isRoleUsed) sim.network.send(from, to, reads[0]!);
  sim.runFor(20);
  deliver();
  sim.network.send(...late[0]!);
  sim.runFor(15_000);
  return replies;
}

test("exactly once: a proposal in doubt is repeated while the next coordinator waits", () => {
  assert.deepEqual(repliesAfterRestart(false), [2]);
});

test("exactly once: a proposal in doubt is not repeated after a read of the successor", () => {
  assert.deepEqual(repliesAfterRestart(true), ["OUTCOME_UNKNOWN"]);
});

test("exactly once: a coordinator learns of a successor that has crashed before it proposes", () => {
  const { sim, client, replicas } = started("strict");
  const [first, second] = [replicas[0]!, replicas[1]!];
  client.run(INCREMENT, first);
  const deliver = dropMessages(sim, (_, to) => to === first);
  client.run(INCREMENT, second);
  sim.node(second).crash({ silent: true });
  deliver();
  assert.equal(client.run(INCREMENT, first)?.reply?.sum, 3);
});
