/** The rules by which a call acts at most once. See docs/internals/safety-rules.md. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { RETENTION_MS, ReplyStore } from "#src/core/commit-log/reply-store.ts";
import { commandRequest } from "#src/core/protocol/requests.ts";
import type { Key } from "#src/core/model/keys/key.ts";
import { redisCall } from "#src/sim/cluster/command-calls.ts";
import { encodeScript } from "#src/sim/cluster/script.ts";
import { callCluster, resent } from "../../support/scenarios/log-calls.ts";

const ACCEPTANCES = { kind: "log-accepted" } as const;

test("rule L22: a resent call gets the reply and the token of its chosen commit", () => {
  const { first, newCall, send, ask, hold, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  // The calls share one entry, but each has its own token.
  const acceptances = hold(ACCEPTANCES);
  const calls = [newCall(), newCall(), newCall(), newCall()];
  const sent = calls.map((call) => send(first, "incr", { call }));
  acceptances.release();
  assert.equal(ask(first, "incr"), 6);
  const again = calls.map((call) => send(first, "incr", { call: resent(call) }));
  assert.deepEqual(
    again.map(({ result, token }) => [result, token]),
    sent.map(({ token }, at) => [at + 2, token]),
  );
  assert.equal(ask(first, "get"), "6");
  check();
});

test("rule L22: a resent put or delete does not undo a later write", () => {
  const { first, newCall, ask, check } = callCluster();
  for (const operation of ["put", "delete"] as const) {
    const call = newCall();
    const result = ask(first, "", { operation, call });
    assert.equal(ask(first, "set later"), "OK");
    assert.equal(ask(first, "", { operation, call: resent(call) }), result);
    assert.equal(ask(first, "get"), "later");
  }
  check();
});

for (const place of ["in flight", "queued"]) {
  for (const order of ["first", "resent"]) {
    test(`rule L22: a call waits for its ${order} request, which is ${place}`, () => {
      const { first, newCall, send, ask, hold, check } = callCluster();
      assert.equal(ask(first, "set 0"), "OK");
      const acceptances = hold(ACCEPTANCES);
      if (place === "queued") send(first, "incrby 0");
      const [older, call] = [newCall(-1), newCall()];
      const calls = order === "first" ? [call, resent(call)] : [resent(call), call];
      const earlier = send(first, "incr", { call: calls[0] });
      send(first, "incrby 0", { call: resent(older) });
      const later = send(first, "incr", { call: calls[1] });
      assert.equal(later.result, undefined);
      acceptances.release();
      assert.deepEqual([earlier.result, later.result, later.token], [1, 1, earlier.token]);
      assert.equal(ask(first, "get"), "1");
      check();
    });
  }
}

test("rule L22: a call that is resent while its first request reads the key acts once", () => {
  const { sim, first, third, newCall, send, ask, hold, check } = callCluster();
  sim.node(third).crash();
  const reads = hold({ kind: "read" });
  const call = newCall();
  const requests = [call, resent(call)].map((each) => send(first, "incr", { call: each }));
  reads.release();
  assert.deepEqual([requests[0]!.result, requests[1]!.result, ask(first, "get")], [1, 1, "1"]);
  check();
});

test("rule L22: a call that is resent while its first request removes an expired key acts once", () => {
  const { sim, first, newCall, send, resultOf, ask, hold, check } = callCluster();
  ask(first, "set 5 PX 10");
  sim.runFor(20);
  const acceptances = hold(ACCEPTANCES);
  const call = newCall();
  const requests = [call, resent(call)].map((each) => send(first, "incr", { call: each }));
  acceptances.release();
  assert.deepEqual([...requests.map(resultOf), ask(first, "get")], [1, 1, "1"]);
  check();
});

test("rule L22: a script that is resent while it runs commits once", () => {
  const { first, key, newCall, send, resultOf, ask, check } = callCluster();
  const value = encodeScript([commandRequest(key, redisCall("incr"))], true);
  const call = newCall();
  const requests = [call, resent(call)].map((each) => {
    return send(first, "", { operation: "transaction", value, call: each }, 0);
  });
  assert.deepEqual([...requests.map(resultOf), ask(first, "get")], ["result", "result", "1"]);
  check();
});

test("rule L22: a resent call runs if the proposal of its first request is dropped", () => {
  const { first, newCall, send, resultOf, ask, hold, check } = callCluster();
  assert.equal(ask(first, "incr"), 1);
  const acceptances = hold(ACCEPTANCES);
  send(first, "incr");
  const call = newCall();
  const dropped = send(first, "incr", { call, timeoutMs: 30 });
  const again = send(first, "incr", { call: resent(call) });
  acceptances.release();
  assert.deepEqual([dropped.result, resultOf(again)], ["QUORUM_NOT_MET", 3]);
  check();
});

for (const state of ["proposed", "chosen"]) {
  test(`rule L22: a command whose call is ${state} does not run again among others`, () => {
    const { first, newCall, send, resultOf, ask, hold, check } = callCluster({ turnMsMax: 5 });
    assert.equal(ask(first, "incr"), 1);
    const acceptances = hold(ACCEPTANCES);
    const late = newCall();
    send(first, "incr", { call: resent(late) });
    if (state === "chosen") acceptances.release();
    const calls = [newCall(), late, newCall(60_000), newCall()];
    const open = calls.map((call, at) => send(first, "incr", { call }, at === 3 ? 20 : 0));
    acceptances.release();
    assert.deepEqual(open.map(resultOf), [3, 2, "STALE_CALL", 4]);
    assert.equal(ask(first, "incr", { call: resent(calls[3]!) }), 4);
    assert.equal(ask(first, "get"), "4");
    check();
  });
}

test("rule L22: the next leader finds a reply in either entry that it inherits", () => {
  const { sim, first, second, third, newCall, ask, hold, check } = callCluster();
  const missed = hold({ to: second, kind: "log-accept" });
  const calls = [newCall(), newCall()];
  for (const call of calls) ask(first, "incr", { call });
  sim.node(first).crash();
  missed.stop();
  hold({ from: third, kind: "log-reply-response" });
  const results = calls.map((call) => ask(second, "incr", { call: resent(call) }));
  assert.deepEqual([...results, ask(second, "get")], [1, 2, "2"]);
  check();
});

/** The second node leads. It has missed the entry of `call`, and has those before and after it. */
function withMissedCall() {
  const cluster = callCluster({ turnMsMax: 2 });
  const { sim, first, second, newCall, send, hold } = cluster;
  for (let count = 0; count < 2; count++) send(first, "incr", { call: newCall() });
  const missed = hold({ to: second, kind: "log-accept" });
  const [call, lost] = [newCall(), newCall()];
  const { token } = send(first, "incr", { call: resent(call) });
  // The fence must not go back with these calls, and must outlast entries without a call.
  for (let count = 0; count < 2; count++) send(first, "incr", { call: newCall(-500) });
  missed.stop();
  for (let count = 0; count < 2; count++) send(first, "incr");
  sim.node(first).crash();
  assert.equal(send(second, "get").result, "7");
  return { ...cluster, call, lost, token };
}

test("rule L23: a leader that has missed the entry of a call gets its reply from another node", () => {
  const { second, call, lost, token, send, ask, hold, check } = withMissedCall();
  const responses = hold({ kind: "log-reply-response" });
  const again = send(second, "incr", { call: resent(call) });
  assert.equal(again.result, undefined);
  responses.release();
  assert.deepEqual([again.result, again.token], [3, token]);
  // The same node shows that another call of that time has never arrived.
  assert.equal(ask(second, "incr", { call: resent(lost) }), 8);
  check();
});

test("rule L23: a late first request does not run while its search is open", () => {
  const { second, call, newCall, send, resultOf, ask, check } = withMissedCall();
  const open = [newCall(), call, newCall()].map((each) => send(second, "incr", { call: each }, 0));
  assert.deepEqual([...open.map(resultOf), ask(second, "get")], [8, 3, 9, "9"]);
  check();
});

test("rule L23: a call does not run while no node has searched one of its possible entries", () => {
  const { sim, second, third, call, lost, newCall, ask, check } = withMissedCall();
  sim.node(third).crash();
  sim.node(third).restart();
  sim.runFor(100);
  assert.equal(ask(second, "incr", { call: resent(call) }), "OUTCOME_UNKNOWN");
  assert.equal(ask(second, "incr", { call: lost }), "STALE_CALL");
  assert.equal(ask(second, "incr", { call: newCall() }), 8);
  check();
});

test("rule L23: the refusal of a call ID offers a time after the fence", () => {
  const { first, newCall, send, ask, check } = callCluster();
  const ahead = newCall(1_500);
  assert.equal(ask(first, "incr", { call: ahead }), 1);
  const { outcome } = send(first, "incr", { call: newCall(-60_000) });
  assert.ok(outcome?.kind === "failed");
  assert.deepEqual([outcome.code, outcome.needed], ["STALE_CALL", ahead.timeMs + 1]);
  check();
});

test("rule L24: a call does not run again after every node has forgotten its reply", (t) => {
  const { first, newCall, send, ask, check } = callCluster();
  const call = newCall();
  assert.equal(send(first, "incr", { call }).result, 1);
  send(first, "incr");
  // For the stores of replies, a minute passes.
  const { add } = ReplyStore.prototype as { add: (...all: unknown[]) => void };
  t.mock.method(
    ReplyStore.prototype,
    "add",
    function (this: ReplyStore, now: number, ...rest: unknown[]) {
      add.call(this, now + RETENTION_MS, ...rest);
    },
  );
  assert.equal(ask(first, "incr", { call: newCall() }), 3);
  send(first, "incr");
  assert.equal(ask(first, "incr", { call: resent(call) }), "OUTCOME_UNKNOWN");
  assert.equal(ask(first, "get"), "4");
  check();
});

test("rule L25: a resent call that has changed nothing stops its first request", () => {
  const { sim, first, second, newCall, send, ask, check } = callCluster();
  const call = newCall();
  const { result, token } = send(first, "getdel", { call: resent(call) });
  assert.equal(result, null);
  assert.equal(ask(first, "incr"), 1);
  const late = send(first, "getdel", { call });
  assert.deepEqual([late.result, late.token], [null, token]);
  sim.node(first).crash();
  assert.deepEqual([ask(second, "getdel", { call }), ask(second, "get")], [null, "1"]);
  check();
});

test("rule L25: the failure of a resent call is settled only once its reply is chosen", () => {
  const { first, newCall, send, ask, hold, check } = callCluster();
  assert.equal(ask(first, "set text"), "OK");
  const call = newCall();
  const acceptances = hold(ACCEPTANCES);
  const failures = [call, resent(call)].map((each) => send(first, "incr", { call: each }));
  assert.equal(failures[1]!.result, undefined);
  acceptances.release();
  assert.equal(ask(first, "set 5"), "OK");
  failures.push(send(first, "incr", { call }));
  assert.deepEqual(
    failures.map(({ outcome }) => outcome?.kind === "failed" && outcome.isSettled === true),
    [false, true, true],
  );
  assert.equal(ask(first, "get"), "5");
  check();
});

test("rule L25: a resent call that is refused for its size stops its first request", () => {
  const { first, newCall, ask, check } = callCluster({ config: { recordBytesMax: 2_048 } });
  const append = `append ${"x".repeat(600)}`;
  assert.equal(ask(first, append), 600);
  const call = newCall();
  assert.equal(ask(first, append, { call: resent(call) }), "VALUE_TOO_LARGE");
  assert.equal(ask(first, "set x"), "OK");
  assert.equal(ask(first, append, { call }), "VALUE_TOO_LARGE");
  assert.equal(ask(first, "get"), "x");
  check();
});

test("rule L25: a resent call whose reply is not chosen runs again in the next term", () => {
  const { first, second, newCall, send, resultOf, ask, isolate, check } = callCluster();
  assert.equal(ask(first, "get"), null);
  const cut = isolate(first);
  assert.equal(ask(second, "incr"), 1);
  const again = send(first, "getdel", { call: resent(newCall()) });
  cut.release();
  assert.equal(resultOf(again), "1");
  check();
});

for (const nodes of [3, 5]) {
  test(`rule L41: another token or key neither gets nor stops a call, on ${nodes} nodes`, () => {
    const { sim, first, second, third, key, newCall, ask, check } = callCluster({ nodes });
    const { partitioner } = sim.layout;
    const otherKey = Array.from({ length: 10_000 }, (_, at) => `${key}${at}` as Key).find(
      (each) => partitioner.of(each) === partitioner.of(key),
    )!;
    const call = { ...newCall(), caller: 1 };
    // These requests come before the call, and the third node forwards them.
    assert.equal(ask(third, "incr", { call: resent({ ...call, caller: 2 }) }), 1);
    assert.equal(ask(third, "incrby 10", { call: resent(call), key: otherKey }), 10);
    assert.equal(ask(first, "incr", { call }), 2);
    sim.node(first).crash();
    assert.equal(ask(second, "incr", { call: resent({ ...call, caller: 3 }) }), 3);
    assert.equal(ask(second, "incr", { call: resent(call) }), 2);
    assert.equal(ask(second, "incrby 10", { call: resent(call), key: otherKey }), 10);
    check();
  });
}

test("rule L41: the calls of one entry have one reply for each token", () => {
  const { first, newCall, send, resultOf, ask, check } = callCluster();
  const call = newCall();
  const calls = [1, 2, 3].map((caller) => ({ ...call, caller }));
  const open = calls.map((each) => send(first, "incr", { call: each }, 0));
  assert.deepEqual(open.map(resultOf), [1, 2, 3]);
  const again = calls.map((each) => ask(first, "incr", { call: resent(each) }));
  assert.deepEqual(again, [1, 2, 3]);
  check();
});

test("rule L41: a leader that searches other nodes keeps the calls of two tokens apart", () => {
  const { second, call, send, resultOf, hold, check } = withMissedCall();
  const responses = hold({ kind: "log-reply-response" });
  const calls = [call, { ...call, caller: 2 }];
  const requests = calls.map((each) => send(second, "incr", { call: resent(each) }));
  responses.release();
  assert.deepEqual(requests.map(resultOf), [3, 8]);
  check();
});
