/** The attempts of a home, through lost steps, ended terms and resent calls. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { LogAccept } from "#src/core/commit-log/messages.ts";
import { scopeOf } from "#src/core/model/ring/scope.ts";
import { SLOT_COUNT } from "#src/core/model/ring/slot.ts";
import { type Failed, failed, type ResultOutcome } from "#src/core/protocol/outcomes.ts";
import { type OpenRequest, resent } from "../../support/scenarios/log-calls.ts";
import type { HeldMessages } from "../../support/scenarios/log-cluster.ts";
import { POWER_CUT } from "../../support/scenarios/one-member.ts";
import {
  absent,
  ASKED_MS,
  COMMIT_MS,
  mutate,
  type TransactionCluster,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";

test("rule X4: a prepare whose response is lost ends the attempt, and is not sent again", () => {
  const { sim, low, high, commit, holdResponses, steps, read, resultOf, settle } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(low.key), mutate(high.key)]);
  prepared.stop();
  sim.node(low.leader).crash();
  // The home has lost a voter too, so its request starts over.
  assert.equal(resultOf(open), "result");
  const prepares = steps.filter(({ step }) => step.kind === "prepare");
  assert.equal(new Set(prepares.map(({ step }) => step.attempt)).size, prepares.length);
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  settle();
});

test("rule X5: an attempt does not commit after its term has ended", () => {
  const { sim, low, high, commit, holdResponses, endTerm, steps, decisionOf, read, ...rest } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(low.key), mutate(high.key)]);
  endTerm(high);
  prepared.release();
  assert.equal(rest.resultOf(open), "result");
  sim.runFor(ASKED_MS);
  const attempts = steps.filter(({ step }) => step.kind === "prepare").map(({ step }) => step);
  assert.equal(attempts.length, 2);
  assert.notEqual(attempts[0]!.attempt, attempts[1]!.attempt);
  assert.equal(decisionOf(high)?.attempt, attempts[1]!.attempt);
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  rest.settle();
});

test("rule X5: a home does not drop an attempt whose decision the next term chooses", () => {
  const { low, high, commit, holdResponses, holdLog, endTerm, steps, read, resultOf, settle } =
    transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(low.key), mutate(high.key)]);
  const votes = holdLog(high, "log-accepted");
  prepared.release();
  votes.stop();
  endTerm(high);
  assert.equal(resultOf(open), "result");
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  assert.ok(!steps.some(({ step }) => step.kind === "drop"));
  settle();
});

test("rule X8: an attempt prepares its scopes in their order, one after the other", () => {
  const { low, middle, high, commit, holdResponses, steps, settle } = transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(high.key), mutate(middle.key), mutate(low.key)]);
  const scopes = (): number[] => steps.map(({ step }) => step.scope);
  assert.deepEqual(scopes(), [low.scope]);
  prepared.deliver();
  assert.deepEqual([scopes(), open.result], [[low.scope, middle.scope], undefined]);
  prepared.release();
  assert.equal(open.result, "result");
  settle();
});

test("rule X10: the key of a request names its home, which has the reply for a resend", () => {
  const { low, middle, high, commit, newCall, decisionOf, read, settle } = transactionCluster();
  const [items, call] = [[low, middle, high].map(({ key }) => mutate(key)), newCall()];
  assert.equal(commit(items, { key: middle.key, call }).result, "result");
  assert.deepEqual(decisionOf(middle)?.scopes, [low.scope, high.scope]);
  assert.equal(commit(items, { key: middle.key, call: resent(call) }).result, "result");
  assert.deepEqual([read(low.key), read(middle.key), read(high.key)], ["1", "1", "1"]);
  settle();
});

/** Each holds the messages that follow one state of an attempt with the participant `low`. */
const PHASES: Record<string, (cluster: TransactionCluster) => HeldMessages> = {
  "before the prepare": ({ holdSteps, low }) => holdSteps("prepare", low),
  "before the entry of the prepare": ({ holdLog, low }) => holdLog(low),
  "before the votes for the prepare": ({ holdLog, low }) => holdLog(low, "log-accepted"),
  "after the prepare": ({ holdResponses, low }) => holdResponses("prepare", low),
  "before the entry of the decision": ({ holdLog, high }) => holdLog(high),
  "before the votes for the decision": ({ holdLog, high }) => holdLog(high, "log-accepted"),
  "before the finish": ({ holdSteps, low }) => holdSteps("apply", low),
  "before the entry of the finish": ({ hold, low }) => {
    return hold({
      kind: "log-accept",
      where: (message) =>
        (message as LogAccept).entry.rows.some(({ key }) => key.startsWith(low.prefix)),
    });
  },
  "after the finish": ({ holdResponses, low }) => holdResponses("apply", low),
};

/** Runs a transaction without faults, and then one that has the fault in the phase. */
function runWithFault(cluster: TransactionCluster, phase: string, fault: () => void): void {
  const { low, middle, high, commit, read, resultOf } = cluster;
  const keys = [low, middle, high].map((scope) => scope.keyOf(phase));
  const items = keys.map((key) => mutate(key));
  const send = (): OpenRequest => commit(items, { node: middle.leader, timeoutMs: 3_000 });
  assert.equal(resultOf(send()), "result", phase);
  const held = PHASES[phase]!(cluster);
  const open = send();
  assert.ok(
    cluster.sim.runUntil(() => held.messages.length > 0, { within: 500 }),
    phase,
  );
  held.stop();
  fault();
  held.deliver();
  assert.notEqual(resultOf(open), "OUTCOME_UNKNOWN", phase);
  assert.deepEqual(keys.map(read), Array(3).fill(open.result === "result" ? "2" : "1"), phase);
  cluster.settle();
}

for (const [victim, role] of [
  ["high", "home"],
  ["low", "participant"],
] as const) {
  test(`attempts: a call acts once or not at all if the term of a ${role} ends in any phase`, () => {
    const cluster = transactionCluster();
    for (const phase of Object.keys(PHASES)) {
      runWithFault(cluster, phase, () => cluster.endTerm(cluster[victim]));
    }
  });

  test(`attempts: a call acts once or not at all if a ${role} crashes in any phase`, () => {
    for (const phase of Object.keys(PHASES)) {
      const cluster = transactionCluster();
      runWithFault(cluster, phase, () => cluster.sim.node(cluster[victim].leader).crash(POWER_CUT));
    }
  });
}

test("attempts: a refused prepare ends the attempt, and drops only the earlier parts", () => {
  const { low, middle, high, commit, sendTo, steps, holdsOf, decisionOf, read, settle } =
    transactionCluster();
  sendTo(middle.key, "incr");
  const open = commit([mutate(low.key), mutate(high.key)], { checks: [absent(middle.key)] });
  assert.deepEqual(
    steps.map(({ step, result }) => [step.kind, step.scope, result]),
    [
      ["prepare", low.scope, "result"],
      ["prepare", middle.scope, "CONFLICT"],
      ["drop", low.scope, "result"],
    ],
  );
  assert.deepEqual([open.result, holdsOf(low), decisionOf(high)], ["CONFLICT", [], undefined]);
  assert.deepEqual([read(low.key), read(high.key)], ["not-found", "not-found"]);
  settle();
});

test("rule X4: a prepare with an unknown outcome is dropped, and nothing is written", () => {
  const { low, middle, high, commit, holdResponses, stepsOf, holdsOf, read, settle } =
    transactionCluster();
  holdResponses("prepare");
  const open = commit([low, middle, high].map(({ key }) => mutate(key)));
  stepsOf("prepare")[0]!.fail(failed("OUTCOME_UNKNOWN", ""));
  assert.deepEqual(
    [open.result, holdsOf(low), stepsOf("prepare").length],
    ["QUORUM_NOT_MET", [], 1],
  );
  assert.deepEqual([read(low.key), read(high.key)], ["not-found", "not-found"]);
  settle();
});

test("attempts: the failure of a participant is definite, and says nothing about the home", () => {
  const { low, high, commit, holdResponses, stepsOf, settle } = transactionCluster();
  holdResponses("prepare");
  for (const [failure, code, got] of [
    [failed("QUORUM_NOT_MET", "", { got: 7 }), "QUORUM_NOT_MET", 0],
    [failed("KIND_MISMATCH", "", { got: 7 }), "KIND_MISMATCH", 0],
    [failed("OVERLOADED", "", { got: 7 }), "OVERLOADED", 7],
    [failed("CONFLICT", "", { got: 7 }), "CONFLICT", 0],
  ] as const) {
    const open = commit([mutate(high.key)], { checks: [absent(low.key)] });
    stepsOf("prepare").at(-1)!.fail(failure);
    assert.deepEqual([open.result, (open.outcome as Failed).got], [code, got]);
    settle();
  }
});

test("attempts: a prepare that arrives after its drop is dropped when its participant asks", () => {
  const { sim, low, high, commit, holdSteps, holdsOf, stepsOf, read, resultOf, settle } =
    transactionCluster();
  const items = [mutate(low.key), mutate(high.key)];
  const prepares = holdSteps("prepare");
  assert.equal(resultOf(commit(items, { timeoutMs: 200 })), "QUORUM_NOT_MET");
  prepares.stop();
  sim.runFor(COMMIT_MS);
  // The next attempt puts its decision into the same row.
  assert.equal(commit(items).result, "result");
  assert.equal(new Set(stepsOf("prepare").map(({ step }) => step.decisionKey)).size, 1);
  prepares.deliver();
  assert.equal(holdsOf(low).length, 1);
  sim.runFor(ASKED_MS);
  assert.deepEqual([holdsOf(low), read(low.key), read(high.key)], [[], "1", "1"]);
  settle();
});

test("attempts: a home checks its own part again after the prepares", () => {
  const { low, high, commit, holdResponses, sendTo, holdsOf, read, settle } = transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit([mutate(low.key)], { checks: [absent(high.key)] });
  assert.equal(sendTo(high.key, "incr").result, 1);
  prepared.release();
  assert.deepEqual([open.result, holdsOf(low), read(low.key)], ["CONFLICT", [], "not-found"]);
  settle();
});

test("attempts: a home whose scope is held decides only after that finish", () => {
  const { low, middle, high, commit, holdSteps, holdResponses, read, resultOf, settle } =
    transactionCluster();
  const [prepared, finishes] = [holdResponses("prepare", low), holdSteps("apply", middle)];
  const first = commit([mutate(low.key), mutate(middle.key)]);
  assert.equal(commit([mutate(middle.key, "incrby 10"), mutate(high.key)]).result, "result");
  prepared.release();
  assert.equal(first.result, undefined);
  finishes.release();
  assert.deepEqual([resultOf(first), read(middle.key)], ["result", "11"]);
  settle();
});

test("attempts: the timeout grows by the time of each prepare", () => {
  const { sim, low, middle, high, commit, holdResponses, settle } = transactionCluster();
  const prepared = holdResponses("prepare");
  const open = commit(
    [low, middle, high].map(({ key }) => mutate(key)),
    { timeoutMs: 200, forMs: 100 },
  );
  prepared.deliver();
  sim.runFor(80);
  prepared.release();
  assert.equal(open.result, "result");
  settle();
});

test("attempts: a transaction that only reads has no decision, and releases its scopes", () => {
  const { low, high, commit, checkOf, sendTo, steps, holdsOf, decisionOf, settle } =
    transactionCluster();
  sendTo(low.key, "incr");
  assert.equal(commit([], { checks: [checkOf(low.key), absent(high.key)] }).result, "result");
  assert.deepEqual(
    [steps.map(({ step }) => step.kind), holdsOf(low), decisionOf(high)],
    [["prepare", "drop"], [], undefined],
  );
  settle();
});

test("attempts: a transaction commits if only its first participant writes", () => {
  const { low, middle, high, commit, read, settle } = transactionCluster();
  const checks = [absent(middle.key), absent(high.key)];
  assert.deepEqual([commit([mutate(low.key)], { checks }).result, read(low.key)], ["result", "1"]);
  settle();
});

test("attempts: a resent call waits for the open attempt of its call, and for no other", () => {
  const { low, middle, high, commit, newCall, holdResponses, stepsOf, read, settle } =
    transactionCluster();
  const [items, call] = [[mutate(low.key), mutate(high.key)], newCall()];
  const prepared = holdResponses("prepare", low);
  const both = [commit(items, { call }), commit(items, { call: resent(call) })];
  const other = commit([mutate(middle.key), mutate(high.key)], { call: resent(newCall()) });
  assert.deepEqual([other.result, stepsOf("prepare").length], ["result", 2]);
  prepared.release();
  assert.deepEqual([both[0]!.result, stepsOf("prepare").length], ["result", 2]);
  const [first, second] = both.map(({ outcome }) => (outcome as ResultOutcome).result);
  assert.deepEqual([second, read(low.key), read(high.key)], [first, "1", "2"]);
  settle();
});

test("attempts: a resent call makes its own attempt if the open one fails", () => {
  const { low, high, commit, newCall, holdResponses, stepsOf, read, resultOf, settle } =
    transactionCluster();
  const [items, call] = [[mutate(low.key), mutate(high.key)], newCall()];
  const prepared = holdResponses("prepare");
  const both = [commit(items, { call }), commit(items, { call: resent(call) })];
  prepared.stop();
  stepsOf("prepare")[0]!.fail(failed("OUTCOME_UNKNOWN", ""));
  assert.equal(resultOf(both[1]!), "result");
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  settle();
});

test("attempts: a resent call whose home is held gets a failure that its client retries", () => {
  const { low, middle, high, commit, newCall, holdSteps, read, resultOf, settle } =
    transactionCluster();
  const [items, call] = [[mutate(low.key), mutate(middle.key)], newCall()];
  const turn = { id: 1, isRerun: false, waitedMs: 0, turnMs: 500 };
  assert.equal(commit(items, { call, turn }).result, "result");
  const held = [holdSteps("apply"), holdSteps("ask")];
  assert.equal(commit([mutate(middle.key), mutate(high.key)]).result, "result");
  const both = [newCall(), resent(call)].map((each) => commit(items, { call: each, turn }));
  // A conflict could not be settled without the stored reply, so it would end the resends.
  assert.deepEqual(both.map(resultOf), ["CONFLICT", "OVERLOADED"]);
  for (const each of held) each.release();
  assert.equal(resultOf(commit(items, { call: resent(call), turn })), "result");
  assert.deepEqual([read(low.key), read(middle.key)], ["1", "2"]);
  settle();
});

test("attempts: a request that is overtaken by its resend does not act again", () => {
  const { low, high, commit, newCall, holdResponses, read, resultOf, settle } =
    transactionCluster();
  const [items, call] = [[mutate(low.key), mutate(high.key)], newCall()];
  const prepared = holdResponses("prepare");
  const both = [commit(items, { call: resent(call) }), commit(items, { call })];
  prepared.release();
  assert.deepEqual(both.map(resultOf), ["result", "result"]);
  assert.deepEqual([read(low.key), read(high.key)], ["1", "1"]);
  settle();
});

test("rule X10: a resend finds its reply after a bucket has moved, and its scope is the highest", () => {
  const { sim, low, high, commit, newCall, read, resultOf, settle } = transactionCluster();
  const moving = low.keyOf("a", "moving");
  const [items, call] = [[mutate(moving), mutate(high.key)], newCall()];
  assert.equal(commit(items, { call }).result, "result");
  sim.moveBucket("moving", false, low.leader);
  const isMoved = (): boolean => scopeOf(sim.layout.partitioner, moving) >= SLOT_COUNT;
  for (let turns = 0; !(isMoved() && sim.isRebalanced) && turns < 300; turns++) sim.runFor(100);
  assert.ok(isMoved());
  assert.equal(resultOf(commit(items, { key: high.key, call: resent(call) })), "result");
  assert.deepEqual([read(moving), read(high.key)], ["1", "1"]);
  settle();
});

test("rule X8: a part of a client transaction is refused where another one has the turn", () => {
  const { low, high, commit, sendTo, holdsOf, read, settle } = transactionCluster();
  const turn = { id: 1, isRerun: false, waitedMs: 0, turnMs: 500 };
  sendTo(low.key, "incr");
  assert.equal(commit([mutate(low.key)], { checks: [absent(low.key)], turn }).result, "CONFLICT");
  const open = commit([mutate(low.key), mutate(high.key)], { turn: { ...turn, id: 9e6 } });
  assert.deepEqual([open.result, (open.outcome as Failed).context.length], ["CONFLICT", 0]);
  assert.deepEqual([holdsOf(low), read(high.key)], [[], "not-found"]);
  settle();
});

test("attempts: a plain batch fails if a full node refuses its wait for a turn", () => {
  const { low, high, commit, sendTo, read, resultOf, settle } = transactionCluster({
    config: { inFlightMax: 1 },
  });
  const turn = { id: 1, isRerun: false, waitedMs: 0, turnMs: 500 };
  sendTo(high.key, "incr");
  assert.equal(commit([], { checks: [absent(high.key)], turn }).result, "CONFLICT");
  assert.equal(resultOf(commit([mutate(low.key), mutate(high.key)])), "OVERLOADED");
  assert.deepEqual([read(low.key), read(high.key)], ["not-found", "1"]);
  settle();
});

for (const place of ["low", "high"] as const) {
  const role = place === "high" ? "home" : "participant";
  test(`rule X8: a plain batch holds nothing while it waits for a reader's turn at its ${role}`, () => {
    const cluster = transactionCluster();
    const { sim, low, middle, high, commit, sendTo, holdsOf, stepsOf, read, settle } = cluster;
    const { key } = place === "low" ? middle : high;
    const turn = { id: 1, isRerun: false, waitedMs: 0, turnMs: 200 };
    sendTo(key, "incr");
    assert.equal(commit([], { checks: [absent(key)], turn, forMs: 20 }).result, "CONFLICT");
    const open = commit([low, middle, high].map((scope) => mutate(scope.key)));
    assert.deepEqual([open.result, holdsOf(low), holdsOf(middle)], [undefined, [], []]);
    sim.runFor(200);
    assert.equal(open.result, "result");
    assert.equal(stepsOf("prepare").length, place === "low" ? 4 : 2);
    assert.deepEqual([read(low.key), read(key)], ["1", "2"]);
    settle();
  });
}
