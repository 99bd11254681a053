/** With the default settings, no input of a node does more than a few slices of a large write. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { READ_PARTS_MAX } from "#src/core/commands/command.ts";
import { Collection } from "#src/core/model/crdt/collection.ts";
import { KeyView } from "#src/core/model/crdt/key-view.ts";
import { Node } from "#src/core/node/node.ts";
import { DYNAMO_ROWS_MAX } from "#src/core/dynamo/write.ts";
import { CommandPlan } from "#src/core/plans/command-plan.ts";
import { Handoff } from "#src/core/dynamo/handoff/handoff.ts";
import { Replica } from "#src/core/replica/replica.ts";
import { keyIn } from "#src/sim/cluster/clients.ts";
import { callCluster } from "../../support/scenarios/log-calls.ts";
import { patchMethod, undoAll } from "../../support/simulator/bugs/patch.ts";

const MEMBERS = 16_000;
/** A write of all members has 2,000 rows. */
const ROWS_PER_INPUT_MAX = 1_200;

/** Counts the rows that each input plans, indexes or merges. Eight members count as one row. */
function countWork(t: TestContext): { rowsMax: number } {
  const work = { rows: 0, rowsMax: 0 };
  type Method = (this: unknown, ...args: unknown[]) => unknown;
  const count = (target: object, name: string, rowsOf: (args: unknown[]) => number) =>
    patchMethod(target as Record<string, Method>, name, (original) => {
      return function (this: unknown, ...args) {
        work.rows += rowsOf(args);
        work.rowsMax = Math.max(work.rowsMax, work.rows);
        return original.apply(this, args);
      };
    });
  const undo = undoAll([
    ...["request", "receive", "advance", "completed"].map((name) => {
      return count(Node.prototype, name, () => -work.rows);
    }),
    ...["put", "remove"].map((name) => count(KeyView.prototype, name, () => 1 / 8)),
    ...["setRow", "joinRow"].map((name) => count(Collection.prototype, name, () => 1)),
    count(Handoff.prototype, "storeLocalHint", ([, rows]) => (rows as unknown[]).length),
    count(Replica.prototype, "load", () => 1),
    count(Replica.prototype, "storeChosen", ([, changes]) => (changes as unknown[]).length),
  ]);
  t.after(undo);
  return work;
}

function members(withScores: boolean, length = MEMBERS): string {
  return Array.from({ length }, (_, at) => `${withScores ? at : ""} m${at}`.trim()).join(" ");
}

for (const [bucket, nodes] of [
  ["linearizable", 5],
  ["default", 3],
] as const) {
  test(`large writes: each turn is bounded in the bucket ${bucket} on ${nodes} nodes`, (t) => {
    const { sim, ask } = callCluster({ nodes });
    const key = keyIn(bucket, "large");
    const run = (line: string, fields = {}): unknown =>
      ask(sim.nodes.at(-1)!, line, { key, ...fields });
    const work = countWork(t);
    const remove = { operation: "delete" };
    assert.equal(run(`zadd ${members(true)}`), MEMBERS);
    assert.equal(run("zremrangebyrank 1 -1"), MEMBERS - 1);
    assert.equal(run(`zadd ${members(true)}`), MEMBERS - 1);
    assert.equal(run("", remove), "deleted");
    assert.equal(run(`hset ${members(true)}`), MEMBERS);
    assert.equal(run("set x"), "OK");
    assert.equal(run("", remove), "deleted");
    assert.equal(run(`rpush ${members(false)}`), MEMBERS);
    assert.equal(run("pexpire 10"), 1);
    sim.runFor(20);
    assert.equal(run("llen"), 0);
    sim.runFor(10_000);
    assert.ok(work.rowsMax <= ROWS_PER_INPUT_MAX, `${work.rowsMax} rows in one input`);
  });
}

test("large writes: each turn is bounded with a change feed and a node that is down", (t) => {
  const linearizable = { kind: "linearizable", journal: { retentionMs: 600_000 } } as const;
  const { sim, first, third, ask } = callCluster({ buckets: { linearizable } });
  sim.node(third).crash();
  sim.runFor(5_000);
  const work = countWork(t);
  assert.equal(ask(first, `sadd ${members(false)}`), MEMBERS);
  assert.equal(ask(first, "", { operation: "delete" }), "deleted");
  sim.runFor(1_000);
  assert.ok(work.rowsMax <= ROWS_PER_INPUT_MAX, `${work.rowsMax} rows in one input`);
});

test("large writes: a paused plan starts again if another coordinator writes its key", (t) => {
  const collections = { sliceRows: 2 };
  const { sim, send, ask, resultOf } = callCluster({ collections });
  const key = keyIn("default", "large");
  const [first, second] = sim.replicas(key);
  const runs = t.mock.method(CommandPlan.prototype, "run");
  const large = send(first!, `sadd ${members(false, 2_000)}`, { key }, 0);
  let added = 0;
  for (; large.outcome === undefined; added++) {
    send(second!, `sadd other${added}`, { key, forwarded: true, w: 1, r: 1 }, 0.125);
  }
  assert.equal(resultOf(large), 2_000);
  assert.ok(runs.mock.calls.filter(({ result }) => result === undefined).length > 1);
  sim.runFor(1_000);
  assert.equal(ask(first!, "scard", { key }), 2_000 + added);
});

test("large writes: a Dynamo bucket refuses more rows than a replica should store in one turn", () => {
  const collections = { rowLimits: { parts: 1, bytes: 1_024 } };
  const { ask } = callCluster({ nodes: 3, collections });
  const run = (line: string): unknown => ask("n1", line, { key: keyIn("default", "large") });
  // Each member has a row of its own, and the header is one more.
  assert.equal(run(`sadd ${members(false, DYNAMO_ROWS_MAX)}`), "VALUE_TOO_LARGE");
  assert.equal(run("scard"), 0);
  assert.equal(run(`sadd ${members(false, DYNAMO_ROWS_MAX - 1)}`), DYNAMO_ROWS_MAX - 1);
});

test("large reads: a read cannot pause, so it may name fewer members than a write", () => {
  const { ask } = callCluster({ nodes: 3 });
  const tooMany = members(false, READ_PARTS_MAX + 1);
  for (const name of ["hmget", "smismember", "zmscore"]) {
    const reply = ask("n1", `${name} ${members(false, READ_PARTS_MAX)}`) as unknown[];
    assert.equal(reply.length, READ_PARTS_MAX);
    assert.equal(ask("n1", `${name} ${tooMany}`), "INVALID_REQUEST");
  }
  assert.equal(ask("n1", `srem ${tooMany}`), 0);
});
