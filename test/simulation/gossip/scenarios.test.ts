/**
 * Scripted membership scenarios: the member states that result from crashes, stalls and partitions.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteReader, ByteWriter } from "#src/core/base/bytes.ts";
import type { MembershipEvent } from "#src/core/cluster/membership/events.ts";
import type { MembershipMessage } from "#src/core/cluster/membership/messages.ts";
import { SYNC_BYTES_MAX } from "#src/core/cluster/membership/messages.ts";
import { MEMBERSHIP_MESSAGES } from "#src/core/wire/membership-codec.ts";
import type { MemberClusterOptions, ObservedEvent } from "./member-cluster.ts";
import { MemberCluster } from "./member-cluster.ts";
import { scaled } from "#src/core/base/sweep-size.fixture.ts";

function warm(options: MemberClusterOptions): MemberCluster {
  const cluster = new MemberCluster(options);
  cluster.startWarm();
  cluster.runFor(2_000);
  return cluster;
}

function record(cluster: MemberCluster): ObservedEvent[] {
  const observed: ObservedEvent[] = [];
  cluster.onEvent = (event) => void observed.push(event);
  return observed;
}

function verdicts(observed: readonly ObservedEvent[], state: "suspect" | "dead"): ObservedEvent[] {
  return observed.filter(({ event }) => event.kind === "member-changed" && event.state === state);
}

function kinds(observed: readonly ObservedEvent[], by: number): MembershipEvent["kind"][] {
  return observed.filter((one) => one.by === by).map(({ event }) => event.kind);
}

function allAlive(cluster: MemberCluster): boolean {
  return cluster.processes.every(({ index }) => cluster.allSee(index, "alive"));
}

/** Returns true if every member has learned of every other and considers it alive. */
function isMet(cluster: MemberCluster): boolean {
  if (!allAlive(cluster)) return false;
  return cluster.processes.every(({ index, membership }) =>
    cluster.processes.every(
      ({ id, index: other }) => index === other || membership.view(id)!.generation > 0,
    ),
  );
}

function range(from: number, to: number): number[] {
  return Array.from({ length: to - from }, (_, index) => from + index);
}

for (const [count, firstMs, allMs] of [
  [3, 8_000, 8_500],
  [5, 12_000, 12_500],
  [64, 14_000, 15_000],
] as const) {
  test(`all ${count} members detect a crash within ${allMs / 1_000} s`, () => {
    for (let seed = 1; seed <= scaled(10); seed++) {
      const cluster = warm({ seed, count });
      const observed = record(cluster);
      const { now } = cluster;
      cluster.crash(1);
      assert.ok(
        cluster.runUntil(() => cluster.allSee(1, "dead"), allMs),
        `seed ${seed}`,
      );
      const dead = verdicts(observed, "dead");
      assert.ok(dead[0]!.at - now <= firstMs, `first detected after ${dead[0]!.at - now} ms`);
      const member = cluster.id(1);
      assert.ok(dead.every(({ event }) => "member" in event && event.member === member));
    }
  });
}

test("a closed connection triggers an immediate probe", () => {
  const cluster = warm({ seed: 1, count: 5 });
  cluster.crash(1);
  for (const process of cluster.processes) {
    process.run(cluster.now, () => process.membership.onLost(cluster.id(1)));
  }
  assert.ok(cluster.runUntil(() => cluster.allSee(1, "dead"), 6_500));
});

test("a lost connection alone changes no member state", () => {
  const cluster = warm({ seed: 1, count: 3 });
  const observed = record(cluster);
  cluster.processes[0]!.membership.onLost(cluster.id(1));
  cluster.runFor(10_000);
  assert.deepEqual(observed, []);
});

for (const [count, seeds] of [
  [3, 40],
  [5, 40],
  [64, 4],
] as const) {
  test(`a two-second stall causes no false death among ${count} members`, () => {
    for (let seed = 1; seed <= scaled(seeds); seed++) {
      const cluster = warm({ seed, count });
      const observed = record(cluster);
      cluster.runFor(seed * 97);
      cluster.stall(1, 2_000);
      cluster.runFor(20_000);
      assert.deepEqual(verdicts(observed, "dead"), [], `seed ${seed}`);
      assert.ok(allAlive(cluster));
    }
  });
}

test("a node recovers from a 20 s stall without suspecting other members", () => {
  for (let seed = 1; seed <= scaled(20); seed++) {
    const cluster = warm({ seed, count: 5 });
    cluster.runFor(seed * 71);
    const observed = record(cluster);
    cluster.stall(2, 20_000);
    cluster.runFor(19_990);
    assert.ok(cluster.allSee(2, "dead"));
    cluster.runFor(20);
    const wake = observed.findIndex(({ event }) => event.kind === "stall-detected");
    assert.equal(observed[wake]!.by, 2);
    cluster.runFor(20_000);
    const own = observed.slice(wake).filter(({ by }) => by === 2);
    assert.deepEqual(verdicts(own, "suspect"), [], `seed ${seed}`);
    assert.deepEqual(verdicts(own, "dead"), []);
    assert.ok(kinds(own, 2).includes("accusation-refuted"));
    assert.ok(allAlive(cluster), `seed ${seed}`);
  }
});

test("a suspicion that expired during a local stall is restarted", () => {
  const cluster = warm({ seed: 4, count: 3 });
  const observed = record(cluster);
  // Node 1 stalls until node 0 suspects it. Then 0 stalls, and the refutation waits in its socket.
  cluster.stall(1, 3_500);
  assert.ok(cluster.runUntil(() => cluster.stateOf(0, 1) === "suspect", 3_400));
  cluster.stall(0, 8_000);
  cluster.runFor(20_000);
  assert.deepEqual(
    verdicts(observed, "dead").filter(({ by }) => by === 0),
    [],
  );
  assert.ok(allAlive(cluster));
});

test("a one-way cut between two members causes no false death", () => {
  for (const count of [3, 5]) {
    const cluster = warm({ seed: 2, count });
    const observed = record(cluster);
    cluster.network.cut([0], [1]);
    cluster.runFor(60_000);
    assert.deepEqual(verdicts(observed, "dead"), []);
    assert.ok(allAlive(cluster));
  }
});

test("a member that only one peer cannot reach is not suspected", () => {
  for (const count of [3, 5]) {
    const cluster = warm({ seed: 3, count });
    const observed = record(cluster);
    cluster.network.cut([0], [1]);
    cluster.network.cut([1], [0]);
    cluster.runFor(60_000);
    assert.deepEqual(verdicts(observed, "suspect"), []);
    assert.ok(allAlive(cluster));
  }
});

test("a member that can send but not receive is declared dead, and causes no false deaths", () => {
  const cluster = warm({ seed: 5, count: 5 });
  const observed = record(cluster);
  cluster.network.cut([0, 2, 3, 4], [1]);
  cluster.runFor(120_000);
  assert.ok(cluster.allSee(1, "dead"));
  const falseDeaths = verdicts(observed, "dead").filter(({ by, event }) => {
    return by !== 1 && "member" in event && event.member !== cluster.id(1);
  });
  assert.deepEqual(falseDeaths, []);
});

for (const [count, seconds] of [
  [6, 30],
  [6, 600],
  [64, 30],
] as const) {
  test(`${count} members reunite after being split in half for ${seconds} s`, () => {
    const cluster = warm({ seed: 6, count });
    const left = range(0, count / 2);
    const right = range(count / 2, count);
    const cuts = [cluster.network.cut(left, right), cluster.network.cut(right, left)];
    cluster.runFor(seconds * 1_000);
    assert.equal(cluster.stateOf(0, count - 1), "dead");
    assert.equal(cluster.stateOf(0, 1), "alive");
    for (const cut of cuts) cluster.network.heal(cut);
    assert.ok(cluster.runUntil(() => allAlive(cluster), 45_000));
  });
}

test("the cluster recovers after all members crash and restart", () => {
  const cluster = warm({ seed: 7, count: 5 });
  for (let index = 0; index < 5; index++) cluster.crash(index);
  cluster.runFor(3_600_000);
  for (let index = 0; index < 5; index++) cluster.after(index * 3_000, () => cluster.boot(index));
  cluster.runFor(12_100);
  assert.ok(cluster.runUntil(() => allAlive(cluster), 35_000));
  assert.equal(cluster.processes[0]!.membership.view(cluster.id(4))?.generation, 2);
});

test("a member that was down for an hour rejoins when it boots", () => {
  const cluster = warm({ seed: 8, count: 3 });
  cluster.crash(1);
  cluster.runFor(3_600_000);
  assert.ok(cluster.allSee(1, "dead"));
  cluster.boot(1);
  assert.ok(cluster.runUntil(() => allAlive(cluster), 2_000));
});

test("a quick restart is not declared a death", () => {
  const cluster = warm({ seed: 9, count: 5 });
  const observed = record(cluster);
  cluster.crash(3);
  cluster.runFor(500);
  cluster.boot(3);
  cluster.runFor(20_000);
  assert.deepEqual(verdicts(observed, "dead"), []);
  for (const index of [0, 1, 2, 4]) {
    const view = cluster.processes[index]!.membership.view(cluster.id(3));
    assert.deepEqual([view?.state, view?.generation], ["alive", 2]);
  }
});

test("a member that leaves is never suspected or declared dead, and can rejoin", () => {
  const cluster = warm({ seed: 10, count: 5 });
  const observed = record(cluster);
  cluster.leave(2);
  assert.ok(cluster.runUntil(() => cluster.processes[2]!.membership.pendingUpdates === 0, 3_000));
  cluster.crash(2);
  assert.ok(cluster.allSee(2, "left"));
  cluster.runFor(120_000);
  assert.ok(cluster.allSee(2, "left"));
  assert.deepEqual([...verdicts(observed, "dead"), ...verdicts(observed, "suspect")], []);
  cluster.boot(2);
  assert.ok(cluster.runUntil(() => allAlive(cluster), 2_000));
});

test("an older boot of a member is rejected as old-generation", () => {
  const cluster = warm({ seed: 11, count: 3 });
  cluster.boot(1);
  cluster.runFor(5_000);
  const observed = record(cluster);
  cluster.boot(1, 1);
  cluster.runFor(2_000);
  assert.ok(kinds(observed, 0).includes("member-rejected"));
  const rejection = observed.find(({ by, event }) => by === 1 && event.kind === "rejected-by");
  assert.deepEqual(rejection?.event, {
    kind: "rejected-by",
    peer: rejection?.event.kind === "rejected-by" ? rejection.event.peer : "",
    reason: "old-generation",
  });
  assert.equal(cluster.processes[0]!.membership.view(cluster.id(1))?.generation, 2);
});

test("a removed member is rejected as removed and stays out of the member list", () => {
  const cluster = warm({ seed: 12, count: 4 });
  const observed = record(cluster);
  cluster.network.cut([3], [0, 1, 2]);
  cluster.remove(3);
  cluster.runFor(1_000);
  cluster.network.healAll();
  // The removed member restarts without having received the new layout.
  cluster.boot(3);
  cluster.runFor(10_000);
  assert.equal(cluster.stateOf(0, 3), undefined);
  const rejections = observed.filter(({ event }) => event.kind === "rejected-by");
  assert.ok(rejections.some(({ by }) => by === 3));
  assert.ok(rejections.every(({ event }) => "reason" in event && event.reason === "removed"));
});

test("members that know only seed addresses discover each other", () => {
  for (const count of [2, 5]) {
    const cluster = new MemberCluster({ seed: 13, count, seeds: [0, 1] });
    cluster.startAll();
    const isConverged = (): boolean =>
      allAlive(cluster) &&
      cluster.processes.every(({ membership }) => membership.members().length === count - 1);
    assert.ok(cluster.runUntil(isConverged, 10_000), `${count} members`);
  }
});

test("a seed that starts an hour late is discovered", () => {
  const cluster = new MemberCluster({ seed: 14, count: 2, seeds: [0] });
  cluster.boot(1);
  cluster.runFor(3_600_000);
  cluster.boot(0);
  assert.ok(cluster.runUntil(() => cluster.stateOf(1, 0) === "alive", 31_000));
  assert.equal(cluster.stateOf(0, 1), "alive");
});

for (const [count, seeds] of [
  [4, [0]],
  [6, [0, 3]],
  [9, [8]],
  [64, [0, 1, 2]],
] as const) {
  test(`${count} members with IDs and ${seeds.length} seeds converge after an initial 30 s split`, () => {
    const cluster = new MemberCluster({ seed: 20, count, seedsOf: () => seeds });
    const left = range(0, count / 2);
    const right = range(Math.ceil(count / 2), count);
    cluster.network.cut(left, right);
    cluster.network.cut(right, left);
    cluster.startAll();
    cluster.runFor(30_000);
    assert.ok(!allAlive(cluster));
    cluster.network.healAll();
    assert.ok(cluster.runUntil(() => isMet(cluster), 45_000));
    cluster.runFor(60_000);
    assert.ok(allAlive(cluster));
  });
}

test("two halves with separate seeds merge when one member uses both seeds", () => {
  const count = 6;
  const seedsOf = (index: number): readonly number[] =>
    index === 5 ? [3, 0] : index < 3 ? [0] : [3];
  const cluster = new MemberCluster({ seed: 21, count, seedsOf });
  for (const index of range(0, 5)) cluster.boot(index);
  cluster.runFor(600_000);
  assert.equal(cluster.stateOf(0, 2), "alive");
  assert.equal(cluster.stateOf(0, 3), "dead");
  cluster.boot(5);
  assert.ok(cluster.runUntil(() => isMet(cluster), 10_000));
});

test("members that know only a seed reconnect after all restart at new addresses", () => {
  const cluster = new MemberCluster({ seed: 22, count: 5, seedsOf: () => [0] });
  cluster.startAll();
  assert.ok(cluster.runUntil(() => isMet(cluster), 10_000));
  for (const index of range(0, 5)) cluster.crash(index);
  for (const index of range(1, 5)) cluster.after(index * 1_000, () => cluster.move(index));
  cluster.runFor(600_000);
  assert.ok(!allAlive(cluster));
  cluster.boot(0);
  assert.ok(cluster.runUntil(() => isMet(cluster), 10_000));
});

test("dead members are eventually forgotten, unless they are in the ring", () => {
  const config = { forgetAfterMs: 60_000 };
  for (const [seeds, state] of [
    [[0], undefined],
    [undefined, "dead"],
  ] as const) {
    const options = { seed: 15, count: 3, config };
    const cluster = new MemberCluster(seeds === undefined ? options : { ...options, seeds });
    cluster.startAll();
    assert.ok(cluster.runUntil(() => cluster.stateOf(1, 2) === "alive", 60_000));
    cluster.crash(2);
    cluster.runFor(20_000);
    assert.equal(cluster.stateOf(1, 2), "dead");
    cluster.runFor(120_000);
    assert.equal(cluster.stateOf(1, 2), state);
  }
});

test("packets stay within the size limit when 64 members start at once", () => {
  const cluster = new MemberCluster({ seed: 16, count: 64 });
  cluster.startAll();
  assert.ok(cluster.runUntil(() => allAlive(cluster), 10_000));
  cluster.runFor(5_000);
  const { packetBytesMax, syncBytesMax } = cluster.traffic;
  assert.ok(packetBytesMax > 1_000 && packetBytesMax <= cluster.config.packetBytesMax);
  assert.ok(syncBytesMax <= SYNC_BYTES_MAX);
  assert.ok(cluster.processes.every(({ membership }) => membership.pendingUpdates === 0));
});

test("1,000 members all detect a crash, and packets stay within the size limit", () => {
  const cluster = new MemberCluster({ seed: 17, count: 1_000 });
  cluster.startWarm();
  const observed = record(cluster);
  cluster.crash(1);
  assert.ok(cluster.runUntil(() => cluster.allSee(1, "dead"), 20_000));
  const member = cluster.id(1);
  assert.ok(
    verdicts(observed, "dead").every(({ event }) => "member" in event && event.member === member),
  );
  assert.ok(cluster.traffic.packetBytesMax <= cluster.config.packetBytesMax);
});

test("every message of a run with faults survives encoding and decoding", () => {
  const kindsSeen = new Set<string>();
  const intercept = (message: MembershipMessage): MembershipMessage => {
    const writer = new ByteWriter();
    MEMBERSHIP_MESSAGES.write(writer, message);
    const decoded = MEMBERSHIP_MESSAGES.read(new ByteReader(writer.finish()));
    assert.ok(decoded !== undefined);
    assert.deepEqual(decoded, message);
    kindsSeen.add(message.kind);
    return decoded;
  };
  const cluster = warm({ seed: 19, count: 5, intercept });
  cluster.crash(4);
  cluster.stall(3, 12_000);
  cluster.runFor(40_000);
  cluster.boot(4);
  cluster.leave(2);
  cluster.runFor(10_000);
  assert.ok(cluster.runUntil(() => cluster.allSee(4, "alive"), 1_000));
  assert.ok(kindsSeen.size >= 6, [...kindsSeen].join(" "));
});

test("the same seed gives the same run", () => {
  const trace = (): string => {
    const cluster = warm({ seed: 18, count: 8 });
    const observed = record(cluster);
    cluster.network.options = { ...cluster.network.options, lossRate: 0.1, duplicateRate: 0.1 };
    cluster.stall(3, 5_000);
    cluster.crash(4);
    cluster.runFor(60_000);
    return JSON.stringify([observed, cluster.traffic, cluster.events]);
  };
  assert.equal(trace(), trace());
});
