import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { DeadlineWheel } from "../base/deadlines.ts";
import { TRANSACTIONS_BUCKET } from "../model/buckets/catalogue.ts";
import { keyspace } from "../model/keys/key.ts";
import { SCOPE_END } from "../model/ring/scope.ts";
import type { PlannedWrite } from "../plans/plan.ts";
import type { Failed } from "../protocol/outcomes.ts";
import { DECISION_PREFIX, INTENT_PREFIX } from "../protocol/transaction-rows.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { DAMAGED, type Engine } from "../storage/engine.ts";
import { OrphanedIntents, orphanPlan } from "./orphaned-intents.ts";
import type { CommitSteps, StepEnv } from "./steps.ts";

/** Starts a search over these keys of each partition. No scope is held. */
function start(partitions: readonly string[][]) {
  const deadlines = new DeadlineWheel();
  const layout = () => ({ partitionCount: partitions.length });
  const env = { deadlines, layout, logs: { mayHold: () => false } } as unknown as StepEnv;
  const dropped: number[] = [];
  const finish: CommitSteps["finish"] = (_now, _kind, _attempt, scopes) => dropped.push(...scopes);
  const rows = {
    keyspaces: (partition: number) =>
      new Set(partitions[partition]!.map(() => keyspace(TRANSACTIONS_BUCKET, "plain"))),
    scan: (partition: number, from: number | undefined, limit: number) => {
      const [keys, end] = [partitions[partition]!, (from ?? 0) + limit];
      const entries = keys.slice(from, end).map((key) => ({ key, row: EMPTY_BYTES }));
      return { entries, next: end < keys.length ? end : undefined };
    },
  };
  const search = new OrphanedIntents(env, { finish } as CommitSteps, rows as unknown as Engine);
  let now = 0;
  search.start(now);
  /** Returns the scopes for which a drop is sent within this time. */
  const runFor = (ms: number): readonly number[] => {
    deadlines.advance((now += ms));
    return dropped.splice(0);
  };
  return { deadlines, runFor, schedule: (partition: number) => search.schedule(now, partition) };
}

function decisionKeys(count: number): string[] {
  return Array.from({ length: count }, (_, index) => DECISION_PREFIX + index);
}

test("orphaned intents: a node searches its partitions in turn until it finds no intent", () => {
  const partitions = [[INTENT_PREFIX + 1], [], [INTENT_PREFIX + 2]];
  const { deadlines, runFor } = start(partitions);
  assert.deepEqual([runFor(1_000), runFor(1_000), runFor(1_000)], [[1], [2], [1]]);
  for (const keys of partitions) keys.length = 0;
  assert.deepEqual([runFor(1_000), runFor(1_000), deadlines.count], [[], [], 0]);
});

test("orphaned intents: a search continues after its first slice, and is then repeated", () => {
  const { runFor } = start([[...decisionKeys(200), INTENT_PREFIX + 1]]);
  assert.deepEqual(
    [runFor(1_000), runFor(1_000), runFor(1_000), runFor(1_000)],
    [[], [1], [], [1]],
  );
});

test("orphaned intents: a write does not delay a search, and causes another one", () => {
  const keys = decisionKeys(200);
  const { runFor, schedule } = start([keys]);
  runFor(1_000);
  runFor(500);
  keys.unshift(INTENT_PREFIX + 1);
  schedule(0);
  assert.deepEqual([runFor(500), runFor(1_000)], [[], [1]]);
});

test("orphaned intents: a key without a valid scope causes no drop", () => {
  const { runFor } = start([["x", SCOPE_END, SCOPE_END - 1].map((name) => INTENT_PREFIX + name)]);
  assert.deepEqual(runFor(1_000), [SCOPE_END - 1]);
});

test("orphaned intents: the drop of a damaged intent fails", () => {
  const env = { logs: { termOf: () => ({ holds: new Map() }) } } as unknown as StepEnv;
  const admitted = { rowId: { partition: 0, key: INTENT_PREFIX + 1 } } as AdmittedRequest;
  const write = { env, keys: { row: () => DAMAGED } } as unknown as PlannedWrite;
  assert.equal((orphanPlan(env, admitted, 1).run(0, write) as Failed).code, "DAMAGED");
});
