import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { createEntry } from "../../core/model/causality/context.ts";
import { deleteDelta } from "../../core/model/causality/record.ts";
import { Catalogue } from "../../core/model/buckets/catalogue.ts";
import { type Key, keyOf } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { nodeId } from "../../core/model/node-id.ts";
import { Partitioner } from "../../core/model/ring/slot.ts";
import type { EngineReader, EngineStats } from "../../core/storage/engine.ts";
import { encodeRow } from "../../core/storage/row.ts";
import { KeySurveys, type SurveyedHost } from "./key-survey.ts";

const UNMOVED = { epoch: 1, catalogue: Catalogue.EMPTY, partitioner: new Partitioner(16) };

/** A store whose pages each take 20 ms on the mocked clock, and never end. */
test("key survey: under load, it reads for a short burst and then waits for its share", async (t) => {
  let [now, pages] = [1e6, 0];
  t.mock.method(performance, "now", () => now);
  const id = nodeId("n0");
  const rows = {
    keyspaces: () => new Map([["b/", { keys: 100, bytes: 10_000 }]]),
    scan: () => {
      now += 20;
      const key: Key = keyOf("b", `${++pages}`);
      return { entries: [{ key, row: new Uint8Array(pages) }], next: pages };
    },
  } as unknown as EngineReader;
  const node = {
    id,
    rows: rows as EngineReader | undefined,
    subsystems: {
      background: { job: () => ({ isThrottled: () => true }) },
      layouts: { misplaced: { mayHave: () => false } },
    },
    layout: () => ({ partitionCount: 1, owners: () => [id], ...UNMOVED }) as unknown as Layout,
    wallMs: Date.now,
  };
  const surveys = new KeySurveys(node);
  // The timers of a survey do not keep the process alive.
  const keepAlive = setInterval(() => {}, 1_000);
  t.after(() => clearInterval(keepAlive));
  await surveys.largeKeys(1);
  while (pages < 11) await sleep(5);
  const { largeKeys, surveyedShare } = await surveys.largeKeys(1);
  node.rows = undefined;
  assert.ok(pages < 20, `it has read ${pages} pages`);
  assert.deepEqual(largeKeys, [{ bucket: "b", key: `${pages}`, bytes: pages }]);
  assert.equal(surveyedShare, pages / 100);
});

test("key survey: a count looks up each partition once, however many buckets it has", async (t) => {
  const keyspaces = t.mock.fn(() => new Map());
  const surveys = new KeySurveys({ rows: { keyspaces } } as unknown as SurveyedHost);
  const counts = await surveys.count(["a/", "b/", "c/"], [0, 1]);
  assert.deepEqual([counts, keyspaces.mock.callCount()], [[], 2]);
});

/** Returns a store whose survey takes so long that the next one must wait. */
function slowStore(t: TestContext, totals: EngineStats, rowOf: () => Uint8Array): KeySurveys {
  let now = 1e6;
  t.mock.method(performance, "now", () => now);
  const id = nodeId("n0");
  const rows = {
    keyspaces: () => new Map([["b/", totals]]),
    scan: () => {
      now += 1_000;
      const keys = Array.from({ length: totals.keys }, (_, at) => keyOf("b", `k${at}`));
      return { entries: keys.map((key) => ({ key, row: rowOf() })) };
    },
  } as unknown as EngineReader;
  return new KeySurveys({
    id,
    rows,
    subsystems: {
      background: { job: () => ({ isThrottled: () => false }) },
      layouts: { misplaced: { mayHave: () => false } },
    },
    layout: () => ({ partitionCount: 1, owners: () => [id], ...UNMOVED }) as unknown as Layout,
    wallMs: Date.now,
  });
}

const LIVE_ROW = new Uint8Array(1);

for (const totals of [
  { keys: 33, bytes: 330 },
  { keys: 1, bytes: 1e6 },
]) {
  test(`key survey: a count of ${totals.bytes} bytes is exact until the rows change`, async (t) => {
    const surveys = slowStore(t, totals, () => LIVE_ROW);
    const all = { keyspace: "b/", keys: totals.keys, expiring: 0, ttlMs: 0 };
    assert.deepEqual(await surveys.count(undefined, [0]), [{ ...all, isExact: true }]);
    assert.deepEqual(await surveys.count(undefined, [0]), [{ ...all, isExact: true }]);
    totals.bytes++;
    assert.deepEqual(await surveys.count(undefined, [0]), [{ ...all, isExact: false }]);
  });
}

test("key survey: a bucket whose only key was deleted since the survey has no keys", async (t) => {
  const totals = { keys: 1, bytes: 10 };
  let row: Uint8Array = LIVE_ROW;
  const surveys = slowStore(t, totals, () => row);
  const exact = { keyspace: "b/", expiring: 0, ttlMs: 0, isExact: true };
  assert.deepEqual(await surveys.count(undefined, [0]), [{ ...exact, keys: 1 }]);
  row = encodeRow(0, deleteDelta([createEntry({ high: 0, low: 1, epoch: 1 }, 1)]));
  totals.bytes--;
  assert.deepEqual(await surveys.count(undefined, [0]), [{ ...exact, keys: 0 }]);
});
