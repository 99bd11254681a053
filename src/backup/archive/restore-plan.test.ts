import assert from "node:assert/strict";
import { test } from "node:test";
import { decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import { CausalRecord, EMPTY_RECORD } from "../../core/model/causality/record.ts";
import { visibleText } from "../../core/model/crdt/stored-parts.ts";
import { splitRecord } from "./record-fragments.ts";
import { planRestore } from "./restore-plan.ts";
import {
  add,
  applyMutation,
  type Change,
  changing,
  expireAfter,
  put,
  remove,
} from "../../core/model/crdt/single-row.fixture.ts";

const NOW = 1_000;

function actor(low: number): { high: number; low: number; epoch: number } {
  return { high: 0, low, epoch: 1 };
}

function mutate(record: CausalRecord, low: number, ...changes: Change[]): CausalRecord {
  const n = (record.context.find((entry) => entry.low === low)?.n ?? 0) + 1;
  const author = { ...actor(low), n, wallMs: NOW };
  const result = applyMutation(record, changing(undefined, changes), author);
  assert.ok("delta" in result);
  return record.join(result.delta);
}

function plan(saved: CausalRecord, current: CausalRecord, overwriteAs?: number) {
  const as = overwriteAs === undefined ? undefined : actor(overwriteAs);
  return planRestore({ saved, current, wallMs: NOW, overwriteAs: as }, 200);
}

function textOf(record: CausalRecord): string {
  return Buffer.from(visibleText(record, NOW)!).toString();
}

test("restore plan: a key whose version vector was pruned is left alone", () => {
  const saved = mutate(mutate(EMPTY_RECORD, 1, put("ma", "")), 2, put("mb", ""));
  const { context, dots } = mutate(saved, 3, remove("ma"));
  const pruned = new CausalRecord(
    context.filter(({ low }) => low === 2),
    dots,
  );
  assert.equal(pruned.join(saved).dots.length, 2, "a merge would bring the member back");
  assert.equal(plan(saved, pruned), "changed");
});

test("restore plan: a changed TTL is a change", () => {
  const saved = mutate(EMPTY_RECORD, 1, put("", "x"));
  assert.equal(plan(saved, mutate(saved, 1, put("", "x"))), "present");
  assert.equal(plan(saved, mutate(saved, 1, expireAfter(5))), "changed");
});

test("restore plan: an overwritten counter is not doubled, and keeps a concurrent increment", () => {
  const saved = mutate(mutate(EMPTY_RECORD, 1, add("", 3)), 2, add("", 4));
  const current = mutate(saved, 1, add("", 10));
  const [first, second] = [plan(saved, current, 8), plan(saved, current, 9)];
  assert.ok(typeof first !== "string" && typeof second !== "string");
  const restored = current.join(decodeRecord(encodeRecord(first))!).join(second);
  assert.equal(textOf(restored), "7");
  assert.equal(plan(saved, restored, 10), "present");
  assert.equal(textOf(restored.join(mutate(current, 1, add("", 1)))), "8");
});

test("restore plan: continues a record of which only some fragments were stored", () => {
  const changes = ["fa", "fa", "fb", "fc"].map((path) => put(path, "x".repeat(100)));
  const saved = mutate(EMPTY_RECORD, 1, ...changes);
  const fragments = splitRecord(encodeRecord(saved), 200);
  assert.equal(fragments.length, 4);
  let current = EMPTY_RECORD;
  for (const fragment of fragments) {
    assert.equal(plan(saved, current), saved);
    current = current.join(decodeRecord(fragment)!);
  }
  assert.equal(plan(saved, current), "present");
  assert.equal(plan(saved, mutate(current, 2, remove("fb"))), "changed");
});
