/** The rules by which a leader trusts its own rows. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { DIRECT_TOKENS } from "#src/core/commit-log/direct-commits.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { KEY, logCluster } from "../../support/scenarios/log-cluster.ts";
import { trustOwnClocks } from "../../support/scenarios/own-clocks.ts";

/** Neither hints nor anti-entropy then bring a node the entries that it has missed. */
const NO_REPAIR = { config: { hintBytesMax: 0, hintBytesPerTargetMax: 0 } };
const REPAIRS = [{ kind: "anti-entropy" }, { kind: "stream" }] as const;

test("rule L13: a leader that has lost its ballot unawares answers no read", () => {
  const { first, second, put, get, start, startGet, isolate, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  assert.deepEqual(get(first), ["1"]);
  const cut = isolate(first);
  assert.equal(put(second, "2"), "ok");
  const read = startGet(first);
  const failed = start(first, { kind: "query", key: KEY, type: "list" });
  assert.deepEqual([read.entry, failed.entry], [undefined, undefined]);
  cut.release();
  check();
});

for (const regions of [[], ["eu", "eu", "us"]]) {
  const where = regions.length === 0 ? "" : ", across regions";
  test(`rule L13: a read does not join a round that was sent before it arrived${where}`, () => {
    const options =
      regions.length === 0 ? {} : { nodes: 4, replicas: 2, regions: [...regions, "us"] };
    const { sim, first, second, put, startGet, hold, isolate, check } = logCluster(options);
    assert.equal(put(first, "1"), "ok");
    const confirmations = hold({ to: first, kind: "log-confirmed" });
    const earlier = startGet(first);
    isolate(first);
    assert.equal(put(second, "2"), "ok");
    const later = startGet(first);
    confirmations.deliver();
    sim.runFor(20);
    assert.ok(earlier.entry);
    assert.equal(later.entry, undefined);
    check();
  });
}

test("rule L13: the late confirmation of an earlier round does not count for the next", () => {
  const { first, second, third, put, startGet, hold, isolate, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const late = hold({ from: third, kind: "log-confirmed" });
  assert.ok(startGet(first).entry);
  isolate(first);
  assert.equal(put(second, "2"), "ok");
  const read = startGet(first);
  late.deliver();
  assert.equal(read.entry, undefined);
  check();
});

test("rule L13: an entry that was sent before a read does not confirm it", () => {
  const { first, second, put, start, startGet, hold, isolate, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const late = hold({ to: first, kind: "log-accepted" });
  const write = start(first, { kind: "put", key: "{0}other", value: "v" });
  isolate(first);
  assert.equal(put(second, "2"), "ok");
  const read = startGet(first);
  late.deliver();
  assert.deepEqual([write.entry?.status, read.entry], ["ok", undefined]);
  check();
});

test("rule L13: a read whose term ends while it waits runs again in the next term", () => {
  const { first, second, put, startGet, isolate, finish, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const cut = isolate(first);
  assert.equal(put(second, "2"), "ok");
  const read = startGet(first);
  cut.release();
  assert.deepEqual(finish(read).reply?.values, ["2"]);
  check();
});

test("rule L13: the confirmation of one other node of five is not enough", () => {
  const { sim, first, second, put, startGet, hold, check } = logCluster({ nodes: 5, replicas: 5 });
  assert.equal(put(first, "1"), "ok");
  const others = sim.nodes.filter((node) => node !== second);
  const votes = hold(...others.map((from) => ({ from, kind: "log-confirmed" }) as const));
  const read = startGet(first);
  assert.equal(read.entry, undefined);
  votes.deliver(1);
  assert.ok(read.entry);
  check();
});

/** The first node has led with current rows, and has then missed the value "2". */
function withLaggingLeader(options: Parameters<typeof logCluster>[0] = {}) {
  const cluster = logCluster({ ...NO_REPAIR, ...options });
  const { sim, first, second, run, put, get, hold, isolate } = cluster;
  assert.equal(put(first, "1"), "ok");
  assert.deepEqual(get(first), ["1"]);
  sim.runFor(1_000);
  hold(...REPAIRS);
  const cut = isolate(first);
  assert.equal(put(second, "2"), "ok");
  for (const value of ["x", "y"]) run(second, { kind: "put", key: "{0}other", value });
  cut.stop();
  return cluster;
}

test("rule L14: a leader that has missed an entry reads from a quorum, also in a later term", () => {
  const { first, get, check } = withLaggingLeader();
  assert.deepEqual(get(first), ["2"]);
  assert.deepEqual(get(first), ["2"]);
  check();
});

test("rule L14: roots that differ from the leader's, or that one of five shares, show nothing", () => {
  const { sim, key, first, second, run, put, get, hold, isolate, check } = logCluster({
    ...NO_REPAIR,
    nodes: 5,
    replicas: 5,
  });
  const last = sim.replicas(key)[4]!;
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  hold(...REPAIRS);
  const cuts = [isolate(first), isolate(last)];
  assert.equal(put(second, "2"), "ok");
  sim.runFor(1_000);
  for (const cut of cuts) cut.stop();
  for (let count = 0; count < 3; count++) run(first, { kind: "get", key: "{0}other" });
  assert.deepEqual(get(first), ["2"]);
  check();
});

test("rule L14: a write covers the value that its leader has missed", () => {
  const { sim, first, second, put, get, check } = withLaggingLeader();
  assert.equal(put(first, "3"), "ok");
  sim.node(first).crash();
  assert.deepEqual(get(second), ["3"]);
  check();
});

test("rule L15: the rows of a replica that has no vote do not count in a quorum read", () => {
  const { sim, first, second, third, get, startGet, hold, check } = withLaggingLeader({
    rebalance: { downTimeoutMs: 2_000 },
  });
  sim.runFor(1_000);
  // The second node loses its disk, and its refill skips the only other copy.
  for (const node of [second, third]) sim.node(node).crash();
  sim.node(second).restart("lost");
  sim.runFor(10_000);
  const reads = hold({ to: third, kind: "read" });
  sim.node(third).restart();
  sim.runFor(20);
  assert.equal(startGet(first).entry, undefined);
  reads.release();
  assert.deepEqual(get(first), ["2"]);
  check();
});

test("rule L16: a term ends if the leader's disk refuses a chosen entry", (t) => {
  const { first, put, get, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  assert.deepEqual(get(first), ["1"]);
  // Even the reserve of the disk is used up.
  t.mock.method(Replica.prototype, "storeChosen", () => false, { times: 1 });
  assert.equal(put(first, "2"), "ok");
  assert.deepEqual(get(first), ["2"]);
  check();
});

test("rule L16: a term ends if a chosen entry meets a damaged row of the leader", () => {
  const { sim, key, first, second, put, get, startPut, hold, finish, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const acceptances = hold({ kind: "log-accepted" });
  const write = startPut(first, "2");
  const ballots = hold({ kind: "log-prepare" });
  const next = startPut(first, "3");
  assert.ok(sim.node(first).damage(key));
  acceptances.release();
  assert.equal(write.entry?.status, "ok");
  assert.ok(ballots.messages.length > 0);
  ballots.release();
  assert.equal(finish(next).status, "ok");
  assert.deepEqual(get(second), ["3"]);
  check();
});

test("rule L16: a term ends if a damaged row of the leader is repaired without the last entry", () => {
  const { sim, key, first, put, get, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  assert.equal(put(first, "2"), "ok");
  assert.ok(sim.node(first).damage(key));
  assert.deepEqual(get(first), ["2"]);
  assert.deepEqual(get(first), ["2"]);
  check();
});

test("rule L20: the writes of one key in one entry have increasing tokens, as have later reads", () => {
  const { first, run, put, startPut, startGet, hold, finish, check } = logCluster();
  assert.equal(put(first, "0"), "ok");
  const acceptances = hold({ kind: "log-accepted" });
  const writes = ["1", "2", "3"].map((value) => startPut(first, value));
  const read = startGet(first);
  writes.push(startPut(first, "4"));
  acceptances.release();
  const tokens = writes.map((write) => finish(write).token!);
  assert.ok(tokens.every((token, at) => at === 0 || token > tokens[at - 1]!));
  assert.equal(finish(read).token, tokens[2]);
  assert.equal(run(first, { kind: "get", key: KEY }).token, tokens[3]);
  check();
});

test("rule L20: tokens increase under a leader whose clock is behind", (t) => {
  trustOwnClocks(t);
  const { sim, first, second, run, check } = logCluster();
  const tokenOfPut = (node: string) => run(node, { kind: "put", key: KEY, value: "v" }).token!;
  sim.node(first).jumpClock(1_500);
  sim.runFor(200);
  const tokens = [tokenOfPut(first)];
  sim.node(first).crash();
  tokens.push(tokenOfPut(second), tokenOfPut(second));
  const skipped = tokens[0]! + DIRECT_TOKENS;
  assert.deepEqual(tokens, [tokens[0]!, skipped + 1, skipped + 2]);
  check();
});
