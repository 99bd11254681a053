/** The rules for acceptors and leaders. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { logCluster } from "../../support/scenarios/log-cluster.ts";

test("rule L1: an acceptor refuses an entry of a ballot below its promise", () => {
  const { sim, first, second, third, put, get, startPut, hold, lead, logOf, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const late = hold({ from: first, kind: "log-accept" });
  const write = startPut(first, "2");
  // The third node has only promised the new ballot, and the first does not know of it.
  hold({ from: second, to: first }, { from: second, kind: "log-accept" });
  lead(second);
  const { tail } = logOf(third);
  hold({ to: first, kind: "log-rejected" });
  late.release();
  assert.deepEqual(logOf(third).tail, tail);
  assert.equal(write.entry, undefined);
  sim.node(second).crash();
  assert.notEqual(get(third), undefined);
  check();
});

test("rule L1: an acceptor refuses an election and a confirmation below its promise", () => {
  const { first, second, third, put, startGet, hold, lead, logOf, check } = logCluster();
  const prepares = hold({ from: second, kind: "log-prepare" });
  lead(second);
  hold({ to: second });
  lead(third);
  assert.equal(put(first, "1"), "ok");
  const { promised } = logOf(third);
  prepares.release();
  assert.deepEqual(logOf(third).promised, promised);

  hold({ from: third, to: first, kind: "log-prepare" });
  lead(third);
  const votes = hold({ to: first, kind: "log-confirmed" }, { to: first, kind: "log-rejected" });
  startGet(first);
  assert.deepEqual(
    votes.messages.map(({ kind }) => kind),
    ["log-rejected"],
  );
  check();
});

for (const isRestarted of [false, true]) {
  test(`rule L1: an acceptance counts as a promise${isRestarted ? " after a restart" : ""}`, () => {
    const { sim, first, second, third, put, startPut, hold, lead, logOf, check } = logCluster();
    assert.equal(put(first, "1"), "ok");
    // After a new connection, the late request carries the previous entry, so it leaves no gap.
    sim.node(third).crash();
    sim.node(third).restart();
    sim.runFor(20);
    const late = hold({ from: first, to: third, kind: "log-accept" });
    startPut(first, "2");
    late.stop();
    hold({ to: third, kind: "log-prepare" });
    lead(second);
    const { tail } = logOf(third);
    assert.deepEqual(tail?.ballot, logOf(second).promised);
    if (isRestarted) {
      sim.node(third).crash();
      sim.node(third).restart();
      sim.runFor(20);
    }
    late.deliver();
    assert.deepEqual(logOf(third).tail, tail);
    check();
  });
}

test("rule L1: a promise survives a restart", () => {
  const { sim, first, second, third, put, startPut, hold, lead, logOf, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const late = hold({ from: first, kind: "log-accept" });
  startPut(first, "2");
  hold({ to: first }, { from: second, kind: "log-accept" });
  lead(second);
  const { tail } = logOf(third);
  sim.node(third).crash();
  sim.node(third).restart();
  sim.runFor(20);
  late.release();
  assert.deepEqual(logOf(third).tail, tail);
  check();
});

test("rule L2: an acceptor reports no vote before its disk has it, even if it is asked again", () => {
  const { sim, first, second, third, startPut, hold, finish, check } = logCluster();
  sim.node(third).crash();
  sim.node(second).slowDisk(300);
  const promises = hold({ kind: "log-promised" });
  const write = startPut(first, "1");
  // The leader repeats its request every 100 ms.
  sim.runFor(250);
  assert.equal(promises.messages.length, 0);
  promises.release();
  const acceptances = hold({ kind: "log-accepted" });
  sim.runFor(280);
  assert.equal(acceptances.messages.length, 0);
  acceptances.release();
  sim.node(second).resetDiskSpeed();
  assert.equal(finish(write).status, "ok");
  check();
});

test("rule L2: a repeated entry is acknowledged once the first copy is durable", () => {
  const { sim, first, second, third, put, startPut, hold, check } = logCluster();
  sim.node(third).crash();
  assert.equal(put(first, "1"), "ok");
  const lost = hold({ from: second, kind: "log-accepted" });
  const write = startPut(first, "2");
  lost.stop();
  sim.runFor(150);
  assert.equal(write.entry?.status, "ok");
  check();
});

test("rule L2: a leader counts its own acceptance only once its disk has it", () => {
  const { sim, first, third, put, startPut, finish, check } = logCluster();
  sim.node(third).crash();
  assert.equal(put(first, "1"), "ok");
  sim.node(first).slowDisk(50);
  const write = startPut(first, "2");
  assert.equal(write.entry, undefined);
  assert.equal(finish(write).status, "ok");
  check();
});

test("rule L3: a late entry does not replace a later one of its ballot", () => {
  const { sim, first, second, third, put, get, hold, logOf, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const late = hold({ to: second, kind: "log-accept" });
  // After a new connection, the next request carries the previous entry too.
  sim.node(second).crash();
  sim.node(second).restart();
  sim.runFor(20);
  assert.equal(put(first, "2"), "ok");
  late.stop();
  sim.node(third).crash();
  for (const value of ["3", "4"]) assert.equal(put(first, value), "ok");
  const { tail } = logOf(second);
  const votes = hold({ from: second, kind: "log-accepted" });
  late.deliver();
  assert.deepEqual(logOf(second).tail, tail);
  assert.deepEqual(votes.messages, []);
  votes.stop();
  sim.node(first).crash();
  sim.node(third).restart();
  assert.deepEqual(get(second), ["4"]);
  check();
});

test("rule L4: a write is in the rows of a quorum once the next entry is chosen", () => {
  const { sim, first, second, third, run, put, get, check } = logCluster();
  sim.node(third).crash();
  assert.equal(put(first, "1"), "ok");
  for (const value of ["x", "y"]) run(first, { kind: "put", key: "{0}other", value });
  sim.node(first).crash();
  sim.node(third).restart();
  assert.deepEqual(get(second), ["1"]);
  check();
});

test("rule L4: an acceptor that has missed an entry asks for it before it stores the next", () => {
  const { sim, key, first, second, third, run, put, get, hold, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const lost = hold({ to: second, kind: "log-accept" });
  assert.equal(put(first, "2"), "ok");
  lost.stop();
  hold({ to: third });
  const { call } = run(first, { kind: "put", key: "{0}other", value: "x" });
  assert.ok(call.completedAt! - call.invokedAt < 20, "the leader does not wait for its timer");
  assert.deepEqual(sim.row(second, key), sim.row(first, key));
  sim.node(first).crash();
  assert.equal(get(second), undefined);
  check();
});

test("rule L4: an acceptor does not take an entry of an older ballot for the previous one", () => {
  const { sim, client, first, second, third, run, put, start, isolate, hold, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  // Only the first node has "lost", at the sequence at which the second then commits "2".
  const cut = isolate(first);
  start(first, { kind: "put", key: "{0}lost", value: "v" });
  sim.node(first).pause();
  assert.equal(put(second, "2"), "ok");
  cut.stop();
  hold({ from: first }, { to: third });
  start(second, { kind: "put", key: "{0}other", value: "v" }, 0);
  sim.node(first).resume();
  sim.runFor(300);
  assert.equal(sim.row(first, client.keyOf("{0}lost")), undefined);
  assert.ok(run(second, { kind: "get", key: "{0}other" }));
  check();
});

test("rule L4: an acceptor whose disk is full refuses an entry until it has merged the previous one", () => {
  const { sim, first, second, third, put, startPut, logOf, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.runFor(20);
  sim.node(third).fillDisk();
  const { tail } = logOf(third);
  assert.equal(startPut(first, "2").entry?.status, "ok");
  assert.deepEqual(logOf(third).tail, tail);
  assert.notDeepEqual(logOf(second).tail, tail);
  check();
});

test("rule L5: an entry that only a minority has accepted reaches no rows", () => {
  const { sim, key, first, second, third, get, startPut, hold, lead, check } = logCluster({
    nodes: 5,
    replicas: 5,
  });
  lead(first);
  const others = sim.nodes.filter((node) => node !== first && node !== second);
  const cut = hold(...others.map((to) => ({ from: first, to })));
  startPut(first, "lost");
  for (const node of sim.nodes) assert.equal(sim.row(node, key), undefined);
  for (const node of [first, second]) sim.node(node).pause();
  cut.stop();
  sim.runFor(10_000);
  assert.deepEqual(get(third), []);
  check();
});

test("rule L7: a leader needs the promises and then the acceptances of a majority of five", () => {
  const { sim, first, second, third, startPut, hold, logOf, check } = logCluster({
    nodes: 5,
    replicas: 5,
  });
  hold(
    ...sim.nodes
      .filter((node) => ![first, second, third].includes(node))
      .map((to) => ({ to, where: isOfLog })),
  );
  const promises = hold({ from: third, kind: "log-promised" });
  const write = startPut(first, "1");
  assert.equal(logOf(first).tail, undefined);
  promises.release();
  assert.equal(write.entry?.status, "ok");
  const acceptances = hold({ from: third, kind: "log-accepted" });
  const next = startPut(first, "2");
  assert.equal(next.entry, undefined);
  acceptances.release();
  assert.ok(next.entry);
  check();
});

test("rule L7: repeated votes of one acceptor count once", () => {
  const { sim, first, second, startPut, startGet, put, hold, logOf, check } = logCluster({
    nodes: 5,
    replicas: 5,
  });
  const others = sim.nodes.filter((node) => node !== first && node !== second);
  const filters = others.map((to) => ({ to, where: isOfLog }));
  sim.network.options = { ...sim.network.options, duplicateRate: 1 };
  const cut = hold(...filters);
  startPut(first, "1");
  assert.equal(logOf(first).tail, undefined);
  cut.release();
  assert.equal(put(first, "2"), "ok");
  hold(...filters);
  assert.equal(startGet(first).entry, undefined);
  assert.equal(startPut(first, "3").entry, undefined);
  check();
});

test("rule L8: a promise to an older ballot of the same leader does not count", () => {
  const { first, second, hold, lead, logOf, check } = logCluster();
  const late = hold({ to: first, kind: "log-promised" });
  lead(first);
  late.stop();
  const prepares = hold({ from: first, kind: "log-prepare" });
  lead(second);
  assert.ok(prepares.messages.length > 0, "the first node has begun its next election");
  const { tail } = logOf(first);
  late.deliver();
  assert.deepEqual(logOf(first).tail, tail);
  check();
});

test("rule L8: a confirmation of an older ballot does not count for a read", () => {
  const { sim, first, second, put, get, startGet, hold, isolate, lead, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const late = hold({ to: first, kind: "log-confirmed" });
  const outdated = startGet(first);
  late.stop();
  lead(second);
  sim.runFor(50);
  assert.ok(outdated.entry);
  assert.deepEqual(get(first), ["1"]);
  // The held votes must name a round that the first node's next term reaches.
  const more = hold({ to: first, kind: "log-confirmed" });
  startGet(first);
  more.stop();
  lead(second);
  sim.runFor(200);
  assert.equal(put(first, "1"), "ok");
  isolate(first);
  assert.equal(put(second, "2"), "ok");
  const read = startGet(first);
  late.deliver();
  more.deliver();
  assert.equal(read.entry, undefined);
  check();
});

test("rule L8: an acceptance under an older ballot does not count for the same sequence", () => {
  const { sim, first, second, put, startPut, hold, lead, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const late = hold({ to: first, kind: "log-accepted" });
  const write = startPut(first, "2");
  late.stop();
  hold({ kind: "log-accept" });
  lead(second);
  sim.runFor(50);
  late.deliver();
  assert.equal(write.entry, undefined);
  check();
});

test("rule L8: an acceptance of the previous entry does not count for the next", () => {
  const { first, second, third, put, startPut, hold, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const late = hold({ from: third, kind: "log-accepted" });
  assert.equal(startPut(first, "2").entry?.status, "ok");
  hold({ to: second, kind: "log-accept" }, { to: third, kind: "log-accept" });
  const write = startPut(first, "3");
  late.deliver();
  assert.equal(write.entry, undefined);
  check();
});

test("rule L8: a rejection or a confirmation is no promise, and no acceptance", () => {
  const { sim, first, second, third, put, startPut, startGet, hold, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const confirmations = hold({ kind: "log-confirmed" });
  startGet(first);
  hold({ to: second, kind: "log-accept" });
  sim.node(third).fillDisk();
  const write = startPut(first, "2");
  confirmations.release();
  assert.equal(write.entry, undefined);
  check();
});

for (const holder of ["its own log", "a peer's log"]) {
  test(`rule L9: a new leader completes an acknowledged entry from ${holder}`, () => {
    const { sim, first, second, third, put, get, hold, check } = logCluster();
    assert.equal(put(first, "1"), "ok");
    const lost = hold({ to: holder === "its own log" ? third : second, kind: "log-accept" });
    assert.equal(put(first, "2"), "ok");
    sim.node(first).crash();
    lost.stop();
    assert.deepEqual(get(second), ["2"]);
    check();
  });
}

test("rule L9: the tail of a higher ballot wins over a longer one of a lower ballot", () => {
  const { sim, first, second, third, put, startPut, isolate, hold, lead, logOf, check } =
    logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  const cut = isolate(first);
  startPut(first, "lost");
  lead(second);
  const { sequence } = logOf(third).tail!;
  assert.equal(logOf(first).tail!.sequence, sequence + 1);
  sim.node(second).crash();
  cut.stop();
  hold({ from: first, kind: "log-prepare" }, { kind: "log-accept" });
  lead(third);
  assert.deepEqual(logOf(third).tail!.ballot, logOf(third).promised);
  assert.equal(logOf(third).tail!.sequence, sequence);
  check();
});

test("rule L9: a late promise with an earlier tail does not replace a later one", () => {
  const { sim, first, second, third, put, get, hold, lead, check } = logCluster({
    nodes: 5,
    replicas: 5,
  });
  const [fourth, fifth] = sim.nodes.filter((node) => ![first, second, third].includes(node));
  assert.equal(put(first, "1"), "ok");
  const lost = hold({ to: second, kind: "log-accept" }, { to: fifth!, kind: "log-accept" });
  assert.equal(put(first, "2"), "ok");
  for (const node of [first, fourth!]) sim.node(node).crash();
  lost.stop();
  const earlier = hold({ from: fifth!, kind: "log-promised" });
  lead(second);
  earlier.release();
  assert.deepEqual(get(second), ["2"]);
  check();
});

test("rule L9: a leader answers no request before its inherited entry is chosen", () => {
  const { sim, first, second, put, startGet, hold, lead, finish, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.node(first).crash();
  const acceptances = hold({ kind: "log-accepted" });
  lead(second);
  const read = startGet(second);
  sim.runFor(200);
  assert.equal(read.entry, undefined);
  acceptances.release();
  assert.deepEqual(finish(read).reply?.values, ["1"]);
  check();
});

test("rule L10: the next entry waits until the one in flight is chosen", () => {
  const { sim, first, put, startPut, startGet, start, hold, logOf, finish, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const acceptances = hold({ kind: "log-accepted" });
  const writes = [startPut(first, "2")];
  const { tail } = logOf(first);
  writes.push(startPut(first, "3"));
  // A read and the idle timer of the earlier entry wake the term too.
  start(first, { kind: "get", key: "{0}other" });
  startGet(first);
  sim.runFor(200);
  assert.deepEqual(logOf(first).tail, tail);
  acceptances.release();
  for (const write of writes) assert.equal(finish(write).status, "ok");
  check();
});

test("rule L11: a leader sends no entry that its own disk has refused", () => {
  const { sim, first, put, get, startPut, hold, finish, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  sim.runFor(1_000);
  sim.node(first).fillDisk();
  const entries = hold({ from: first, kind: "log-accept" });
  const write = startPut(first, "2");
  assert.deepEqual(entries.messages, []);
  assert.equal(finish(write).status, "ok");
  assert.deepEqual(get(first), ["2"]);
  check();
});

test("rule L12: a leader that has promised a higher ballot no longer confirms its own reads", () => {
  const { sim, first, second, third, put, startGet, hold, lead, check } = logCluster();
  assert.equal(put(first, "1"), "ok");
  const confirmation = hold({ from: third, kind: "log-confirmed" });
  hold({ to: second, kind: "log-confirm" }, { from: second, to: third });
  const read = startGet(first);
  hold({ from: first, kind: "log-prepare" });
  lead(second);
  confirmation.release();
  sim.runFor(20);
  assert.equal(read.entry, undefined);
  check();
});

test("rule L12: an election ends when the candidate promises a higher ballot", () => {
  const { first, second, third, hold, lead, logOf, check } = logCluster();
  lead(third);
  const promise = hold({ from: third, to: first, kind: "log-promised" });
  hold({ from: second, to: first, kind: "log-promised" }, { from: second, to: third });
  lead(first);
  hold({ from: first, kind: "log-prepare" });
  lead(second);
  const { tail } = logOf(first);
  promise.release();
  assert.deepEqual(logOf(first).tail, tail);
  check();
});

function isOfLog({ kind }: { readonly kind: string }): boolean {
  return kind.startsWith("log-");
}
