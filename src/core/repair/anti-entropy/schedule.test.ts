import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../base/random.ts";
import { nodeId } from "../../model/node-id.ts";
import { pendingPairCount, emptyRepairReport, PAIRS_PER_PAGE_MAX } from "./admin.ts";
import { DEFAULT_ANTI_ENTROPY_CONFIG } from "./config.ts";
import { type Pair, RepairSchedule } from "./schedule.ts";

const A = nodeId("a");
const B = nodeId("b");
const down = new Set<string>();
const config = {
  ...DEFAULT_ANTI_ENTROPY_CONFIG,
  intervalMs: 1000,
  intervalsMax: 4,
  retryMs: 10,
};

function createSchedule(partitions: number): RepairSchedule {
  down.clear();
  const schedule = new RepairSchedule(config, new Random(1), (peer) => !down.has(peer));
  schedule.setPairs(0, pairs(partitions));
  return schedule;
}

function pairs(partitions: number): Pair[] {
  const all: Pair[] = [];
  for (let partition = 0; partition < partitions; partition++) {
    all.push({ partition, peer: A }, { partition, peer: B });
  }
  return all;
}

test("schedule: each pair is compared once per interval, and less often while it stays in sync", () => {
  const schedule = createSchedule(10);
  const gaps: number[] = [];
  const before = new Map<string, number>();
  for (let now = 0; now < 20_000; now++) {
    for (let pair = schedule.take(now); pair !== undefined; pair = schedule.take(now)) {
      const name = `${pair.partition} ${pair.peer}`;
      gaps.push(now - (before.get(name) ?? now));
      before.set(name, now);
      schedule.onInSync(now, pair, now);
      assert.equal(schedule.verifiedAt(pair.partition, pair.peer), now);
    }
  }
  assert.equal(before.size, 20);
  assert.ok(gaps.slice(0, 20).every((gap) => gap === 0));
  assert.ok(gaps.slice(20, 40).every((gap) => gap >= 750 && gap <= 1000));
  assert.ok(gaps.slice(-40).every((gap) => gap >= 3000 && gap <= 4000));
});

test("schedule: a repaired pair is verified immediately, and a failing pair backs off", () => {
  const schedule = createSchedule(1);
  const pair = schedule.take(0)!;
  const other = schedule.take(0)!;
  schedule.onResult(0, pair, "repaired");
  schedule.onInSync(0, other, 0);
  assert.equal(schedule.nextDue, 0);
  const waits: number[] = [];
  for (let now = schedule.nextDue; now < 700; now = schedule.nextDue) {
    assert.equal(schedule.take(now), pair);
    schedule.onResult(now, pair, "unresponsive");
    waits.push(schedule.nextDue - now);
  }
  assert.ok(waits[0]! <= 10 && waits.at(-1)! >= 60, `${waits.join(" ")}`);
  assert.ok(waits.length < 16, `${waits.join(" ")}`);
  schedule.onPeerUp(700, pair.peer);
  for (let now = schedule.nextDue; now < 800; now = schedule.nextDue) {
    const taken = schedule.take(now)!;
    if (taken === pair) schedule.onResult(now, pair, "unstable");
    else schedule.onInSync(now, taken, now);
    assert.ok(schedule.nextDue - now <= 10);
  }
});

test("schedule: a repair makes the partition's verified pairs due again", () => {
  const schedule = createSchedule(1);
  const [pair, other] = [schedule.take(0)!, schedule.take(0)!];
  schedule.onInSync(0, other, 0);
  schedule.onResult(0, pair, "repaired");
  schedule.onInSync(0, schedule.take(0)!, 0);
  assert.equal(schedule.take(10), other);
});

test("schedule: pairs of a down peer are skipped, and are due immediately when it returns", () => {
  const schedule = createSchedule(3);
  down.add(A);
  const taken: Pair[] = [];
  for (let pair = schedule.take(0); pair !== undefined; pair = schedule.take(0)) taken.push(pair);
  assert.deepEqual([...new Set(taken.map(({ peer }) => peer))], [B]);
  for (const pair of taken) schedule.onInSync(0, pair, 0);
  assert.ok(schedule.nextDue >= 750);
  down.delete(A);
  schedule.onPeerUp(5, A);
  assert.equal(schedule.nextDue, 5);
  assert.equal(schedule.take(5)!.peer, A);
});

test("schedule: new pairs are due immediately, and existing pairs keep their schedule", () => {
  const schedule = createSchedule(2);
  for (let pair = schedule.take(0); pair !== undefined; pair = schedule.take(0)) {
    schedule.onInSync(0, pair, 0);
  }
  schedule.setPairs(
    50,
    pairs(3).filter(({ partition }) => partition > 0),
  );
  const first = new Set([schedule.take(50)?.peer, schedule.take(50)?.peer]);
  assert.deepEqual(first, new Set([A, B]));
  assert.equal(schedule.take(50), undefined);
  assert.equal(schedule.verifiedAt(0, A), undefined);
  assert.equal(schedule.verifiedAt(1, A), 0);
  schedule.onInSync(60, { partition: 0, peer: A }, 60);
  assert.equal(schedule.verifiedAt(0, A), undefined);
});

test("schedule: a requested repair reports its progress and an estimate until it completes", () => {
  const schedule = createSchedule(4);
  for (let pair = schedule.take(0); pair !== undefined; pair = schedule.take(0)) {
    schedule.onInSync(0, pair, 0);
  }
  assert.deepEqual(schedule.progress(10), { done: 0, total: 0, waiting: 0, etaMs: 0 });
  assert.equal(schedule.request(100, 2), 2);
  assert.equal(schedule.request(100, undefined), 8);
  assert.deepEqual(schedule.progress(100), { done: 0, total: 8, waiting: 0, etaMs: undefined });
  down.add(B);
  for (let now = 100; now < 300; now += 50) {
    const pair = schedule.take(now)!;
    // A verification from before the request does not count.
    if (now === 100) schedule.onInSync(now, pair, 99);
    else schedule.onInSync(now, pair, now);
  }
  assert.deepEqual(schedule.progress(300), { done: 3, total: 8, waiting: 4, etaMs: 333 });
  schedule.setPairs(
    300,
    pairs(4).filter(({ peer }) => peer === A),
  );
  assert.deepEqual(schedule.progress(300), { done: 3, total: 4, waiting: 0, etaMs: 67 });
  const last = schedule.take(300)!;
  schedule.onResult(300, last, "repaired");
  assert.equal(schedule.progress(300).done, 3);
  schedule.onInSync(330, last, 320);
  assert.deepEqual(schedule.progress(330), { done: 4, total: 4, waiting: 0, etaMs: 0 });
});

test("rule A3: a second request is not satisfied by a round that started before it", () => {
  const schedule = createSchedule(1);
  for (let pair = schedule.take(0); pair !== undefined; pair = schedule.take(0)) {
    schedule.onInSync(0, pair, 0);
  }
  schedule.request(100, undefined);
  const pair = schedule.take(100)!;
  schedule.request(150, undefined);
  schedule.onInSync(160, pair, 100);
  assert.equal(schedule.progress(160).done, 0);
  assert.equal(schedule.verifiedAt(pair.partition, pair.peer), 100);
});

test("schedule: a report has counters and the status of each pair", () => {
  const schedule = createSchedule(3);
  const status = { kind: "status", partition: undefined, from: 0 } as const;
  const list = { kind: "list", partition: undefined, from: 1 } as const;
  const initial = { ...schedule.report(0, 5, status), keysListed: 0 };
  assert.deepEqual(initial, { ...emptyRepairReport(5), pairs: 6, etaMs: 0 });
  schedule.request(0, undefined);
  down.add(B);
  const first = schedule.take(0)!;
  schedule.onMoved(first, 7, 1);
  schedule.onResult(1, first, "repaired");
  const second = schedule.take(0)!;
  schedule.onInSync(10, second, 4);
  const third = schedule.take(0)!;
  schedule.onResult(10, third, "no-tree");
  const report = schedule.report(104, 5, status);
  assert.deepEqual([report.pairs, report.verified, report.oldestMs], [6, 1, 100]);
  assert.deepEqual([report.keysMoved, report.keysUnchanged], [7, 1]);
  assert.deepEqual(report.pending, { repaired: 1, refilling: 1, down: 3 });
  const one = schedule.report(104, 5, { kind: "status", partition: second.partition, from: 0 });
  assert.deepEqual([one.pairs, one.verified, pendingPairCount(one)], [2, 1, 1]);
  const { pairStatuses: statuses, next } = schedule.report(104, 5, list);
  assert.deepEqual(
    statuses.map(({ partition, peer }) => `${partition} ${peer}`),
    ["1 a", "1 b", "2 a", "2 b"],
  );
  assert.equal(next, undefined);
  for (const { partition, peer, isPending, verifiedMs, state } of statuses) {
    const isVerified = partition === second.partition && peer === A;
    assert.deepEqual([isPending, verifiedMs], isVerified ? [false, 100] : [true, undefined]);
    if (peer === B) assert.equal(state, "down");
  }
  down.delete(B);
  schedule.onPeerUp(10, B);
  const fourth = schedule.take(10)!;
  assert.equal(schedule.report(104, 5, status).pending.comparing, 1);
  schedule.onResult(10, fourth, "stuck");
  assert.equal(schedule.report(104, 5, status).pending.stuck, 1);
});

test("schedule: a long list is paginated by whole partitions", () => {
  const count = PAIRS_PER_PAGE_MAX / 2 + 3;
  const schedule = createSchedule(count);
  const seen: number[] = [];
  let from: number | undefined = 0;
  while (from !== undefined) {
    const report = schedule.report(0, 5, { kind: "list", partition: undefined, from });
    assert.ok(report.pairStatuses.length <= PAIRS_PER_PAGE_MAX);
    seen.push(...report.pairStatuses.map(({ partition }) => partition));
    from = report.next;
  }
  assert.deepEqual(
    seen,
    pairs(count).map(({ partition }) => partition),
  );
});

test("schedule: a peer that has missed a write is compared soon, and again after an older round", () => {
  const schedule = createSchedule(1);
  for (const pair of [schedule.take(0)!, schedule.take(0)!]) schedule.onInSync(0, pair, 0);
  schedule.onWriteMissed(100, A);
  const pair = schedule.take(110)!;
  assert.equal(pair.peer, A);
  schedule.onWriteMissed(115, A);
  schedule.onInSync(120, pair, 110);
  assert.equal(schedule.take(130), pair);
  schedule.onInSync(130, pair, 130);
  assert.ok(schedule.nextDue >= 750);
  schedule.onWriteMissed(200, A);
  assert.equal(schedule.nextDue, 210);
});

test("schedule: an unstable pair gets a thorough round once per interval, and while it repairs", () => {
  const schedule = createSchedule(0);
  const pair = { partition: 0, peer: A };
  schedule.setPairs(0, [pair]);
  const run = (now: number, result: "unstable" | "stuck" | "repaired" | "busy"): boolean => {
    const { isThorough } = schedule.take(now)!;
    schedule.onResult(now, pair, result);
    return isThorough;
  };
  assert.deepEqual([run(0, "unstable"), run(900, "unstable")], [false, false]);
  assert.deepEqual([run(1_000, "busy"), run(1_100, "repaired")], [true, true]);
  assert.deepEqual([run(1_200, "stuck"), run(2_100, "unstable")], [true, false]);
  schedule.onInSync(2_150, pair, 2_150);
  assert.equal(run(9_000, "unstable"), false);
});
