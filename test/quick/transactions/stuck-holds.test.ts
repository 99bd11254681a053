/** A hold that cannot end is reported, and harms only the requests of its own scope. */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { CoreEvent } from "#src/core/node/events.ts";
import { assessCluster } from "#src/core/node/reports/cluster-health.ts";
import { type Failed, failed } from "#src/core/protocol/outcomes.ts";
import { Capacity } from "#src/core/routing/capacity.ts";
import { InFlightLimit } from "#src/core/routing/in-flight-limit.ts";
import {
  absent,
  ASKED_MS,
  put,
  type TransactionCluster,
  transactionCluster,
} from "../../support/scenarios/transaction-cluster.ts";
import { conditionsOf } from "../../support/simulator/runner/verdict-check.ts";

/** Returns a function that takes the events of one kind since its last call. */
function eventsOf<Kind extends CoreEvent["kind"]>({ sim }: TransactionCluster, kind: Kind) {
  const events: Extract<CoreEvent, { kind: Kind }>[] = [];
  sim.observe({
    onEvent: (_node, event) => {
      if (event.kind === kind) events.push(event as (typeof events)[number]);
    },
  });
  return () => events.splice(0);
}

test("stuck holds: the verdict names the slot, its bucket, the time and the home", () => {
  const cluster = transactionCluster({ nodes: 5 });
  const { sim, low, findScope, commit, holdSteps, hold, stored, settle } = cluster;
  const others = (key: typeof low.key) =>
    sim.replicas(key).filter((node) => !sim.replicas(low.key).includes(node));
  const home = findScope(
    ({ scope, key, leader }) =>
      scope > low.scope && others(key).length === 2 && others(key).includes(leader),
  );
  const finishes = holdSteps("apply");
  assert.equal(commit([put(low.key, "1"), put(home.key, "1")]).result, "result");
  const down = others(home.key).toSorted();
  for (const node of down) sim.node(node).crash();
  finishes.stop();
  const problems = () => {
    const up = sim.members.filter((node) => sim.isUp(node));
    return assessCluster(sim.layout, conditionsOf(sim, up)).problems.filter(
      ({ code }) => code === "keys-held",
    );
  };
  sim.runFor(2_500);
  assert.deepEqual(problems(), []);
  const elections = hold({ kind: "log-prepare" });
  sim.runFor(2_000);
  const [a, b, c] = sim.replicas(home.key).toSorted();
  const message =
    `Requests fail for slot ${low.scope}, which transactions that write bucket linearizable have ` +
    `held for 4 s; their home is partition ${home.partition} on ${a}, ${b} and ${c}, where ` +
    `${down.join(" and ")} cannot vote.`;
  assert.deepEqual(
    problems().map((each) => [each.id, each.level, each.message, each.nodes, each.share]),
    [[`keys-held ${home.partition}`, "critical", message, down, 1 / 16_384]],
  );
  assert.deepEqual(elections.messages, []);
  elections.stop();
  sim.node(down[0]!).restart();
  settle();
  assert.deepEqual([problems(), stored(low.key)], [[], "1"]);
});

test("stuck holds: a waiting request fails before its forwarder gives up, and is no sample of load", (t) => {
  const cluster = transactionCluster();
  const { sim, low, high, commit, holdSteps, hold, send } = cluster;
  holdSteps("apply");
  holdSteps("ask");
  commit([put(low.key, "1"), put(high.key, "1")]);
  const samples = t.mock.method(InFlightLimit.prototype, "onCompleted");
  const finished = eventsOf(cluster, "request-finished");
  const elections = hold({ kind: "log-prepare" });
  const get = send(low.follower, "", { key: low.key, timeoutMs: 400 }, 2_000);
  assert.equal(get.result, "OVERLOADED");
  assert.match((get.outcome as Failed).detail, /a transaction across partitions holds/);
  const waits = finished().map(({ isForwarded, holdMs }) => [
    isForwarded,
    Math.round(holdMs! / 10),
  ]);
  assert.deepEqual(waits, [
    [false, 30],
    [true, 30],
  ]);
  assert.deepEqual([samples.mock.callCount(), elections.messages], [0, []]);
  assert.ok(sim.openRequests(low.leader) > 0, "a question is open");
  assert.equal(sim.requestsInFlight(low.leader), 0);
  assert.equal(send(low.leader, "", { key: low.key }, 1).result, "OVERLOADED");
});

test("reports: a transaction is one request, with its scopes and the time of its prepares", (t) => {
  const cluster = transactionCluster();
  const { sim, low, middle, high, commit, holdSteps } = cluster;
  const finished = eventsOf(cluster, "request-finished");
  const items = [put(low.key, "1"), put(middle.key, "1"), put(high.key, "1")];
  commit(items);
  finished();
  const prepares = holdSteps("prepare", low);
  commit(items, { node: high.follower, forMs: 100 });
  prepares.release();
  sim.runFor(50);
  assert.deepEqual(
    finished().map(({ key, scopes, prepareMs, holdMs }) => [
      key,
      scopes,
      Math.floor(prepareMs! / 50),
      holdMs,
    ]),
    [
      [high.key, 3, 2, 0],
      [high.key, 3, 2, 0],
    ],
  );
  // A step that its leader refuses at once is no request either.
  const check = t.mock.method(Capacity.prototype, "check");
  check.mock.mockImplementationOnce(() => failed("OVERLOADED", "the node is full"), 1);
  commit(items);
  assert.deepEqual(
    finished().map(({ key, outcome }) => [key, outcome]),
    [[high.key, "OVERLOADED"]],
  );
});

test("reports: each attempt has one result, and a hold that has asked is counted", () => {
  const cluster = transactionCluster();
  const { sim, low, middle, high, commit, checkOf, holdSteps, holdResponses, holdLog, endTerm } =
    cluster;
  const [attempts, resolved] = [
    eventsOf(cluster, "attempt-ended"),
    eventsOf(cluster, "hold-resolved"),
  ];
  const results = () => attempts().map(({ result, scopes }) => `${result} ${scopes}`);
  const items = [put(low.key, "1"), put(high.key, "1")];
  commit([...items, put(middle.key, "1")]);
  commit([], { checks: [checkOf(low.key), checkOf(high.key)] });
  commit(items, { checks: [absent(low.key)] });
  commit(items, { checks: [absent(high.key)] });
  assert.deepEqual(results(), ["committed 3", "committed 2", "conflict 2", "conflict 2"]);
  assert.deepEqual(resolved(), []);

  const finishes = holdSteps("apply");
  commit(items, { forMs: ASKED_MS });
  finishes.stop();
  assert.deepEqual(
    [results(), resolved().map(({ finish }) => finish)],
    [["committed 2"], ["apply"]],
  );

  const lost = [holdResponses("prepare"), holdSteps("drop")];
  commit(items, { forMs: 1_500 });
  for (const each of lost) each.stop();
  assert.deepEqual([results(), resolved().map(({ finish }) => finish)], [["aborted 2"], ["drop"]]);

  const entries = holdLog(high);
  commit(items);
  entries.stop();
  endTerm(high);
  sim.runFor(ASKED_MS);
  assert.equal(results()[0], "unknown 2");
});
