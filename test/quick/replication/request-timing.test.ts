/** Holds back one disk or node at a time, and checks that a request's timing names it. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "#src/core/model/keys/key.ts";
import { NO_WAITS, type RequestTiming } from "#src/core/protocol/request-timing.ts";
import { bytesOf, kindOrCode, SmallCluster } from "../../support/scenarios/small-cluster.ts";

const PUT = { operation: "put", value: bytesOf("v") } as const;

const PATHS = {
  "a single put": [PUT],
  "a put in a batch": [PUT, { ...PUT, key: keyOf("default", "k") }],
};

function assertTiming(cluster: SmallCluster, id: number, expected: object): void {
  assert.deepEqual(cluster.timings.get(id), { ...NO_WAITS, ...expected } satisfies RequestTiming);
}

/** Runs the cluster with these disks held for a time. They are then released in this order. */
function holdDisks(cluster: SmallCluster, names: readonly string[], ms: number): void {
  for (const name of names) cluster.at(name).isDiskHeld = true;
  cluster.run();
  cluster.advance(ms);
  for (const name of names) {
    cluster.at(name).isDiskHeld = false;
    cluster.run();
  }
}

for (const [path, requests] of Object.entries(PATHS)) {
  test(`request timing: ${path} tells its own disk from a replica`, () => {
    const cluster = new SmallCluster();
    const [own] = cluster.submitAll("a", requests);
    holdDisks(cluster, ["a", "c"], 7);
    assertTiming(cluster, own!, { diskMs: 7 });
    const [remote] = cluster.submitAll("a", requests);
    holdDisks(cluster, ["c", "b"], 9);
    assertTiming(cluster, remote!, { replicaMs: 9, replicas: ["c"] });
  });

  test(`request timing: ${path} names the replicas that cause a timeout`, () => {
    const cluster = new SmallCluster({ config: { requestTimeoutMs: 800 } });
    const [id] = cluster.submitAll("a", requests);
    holdDisks(cluster, ["b", "c"], 900);
    assert.equal(kindOrCode(cluster.reply(id!)), "OUTCOME_UNKNOWN");
    assertTiming(cluster, id!, { replicaMs: 800, replicas: ["b", "c"] });
  });
}

for (const operation of ["get", "delete"] as const) {
  test(`request timing: a ${operation} names the silent replica, not the one that stood in`, () => {
    const cluster = new SmallCluster();
    cluster.put("a", "v");
    const id = cluster.submit("a", { operation });
    const [{ to: silent } = assert.fail()] = cluster.drop({ kind: "read" });
    const startedAt = cluster.now;
    while (cluster.waiting({ kind: "read" }).length === 0) cluster.advance(1);
    cluster.run();
    assertTiming(cluster, id, { replicaMs: cluster.now - startedAt, replicas: [silent] });
  });
}

test("request timing: a forwarded request has the timing of its coordinator", () => {
  const cluster = new SmallCluster({ others: 1 });
  const id = cluster.submit("x", { ...PUT, w: "all" });
  while (cluster.waiting({ kind: "forward-request" }).length === 0) cluster.deliver();
  const { to } = cluster.waiting({ kind: "forward-request" })[0]!;
  cluster.advance(3);
  holdDisks(cluster, [to], 8);
  assertTiming(cluster, id, { forwardMs: 3, forwardedTo: to, diskMs: 8 });
});

test("request timing: a transaction separates its program from its queue and its commit", () => {
  const cluster = new SmallCluster();
  const transaction = { operation: "transaction", isOrdered: true } as const;
  const [first, second] = cluster.submitAll("a", [transaction, transaction]);
  const { node } = cluster.at("a");
  for (const [at, ms] of [5, 2].entries()) {
    const { run } = cluster.at("a").eventsOf("program-due")[at]!;
    cluster.advance(ms);
    node.endProgram(cluster.now, run, { result: bytesOf(""), commits: true });
    cluster.run();
  }
  assertTiming(cluster, first!, { scriptMs: 5 });
  assertTiming(cluster, second!, { queueMs: 5, scriptMs: 2 });
});
