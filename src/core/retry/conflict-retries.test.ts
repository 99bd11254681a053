import assert from "node:assert/strict";
import { test } from "node:test";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { callOf } from "../commands/command.ts";
import { HSET } from "../commands/hashes.ts";
import { REPLACE } from "../commands/keys.ts";
import { keyOf } from "../model/keys/key.ts";
import { commandRequest } from "../protocol/requests.ts";
import { excessValueBytes, payloadBytes } from "../protocol/request-size.ts";
import { ConflictRetries } from "./conflict-retries.ts";
import { valuesOf } from "../model/crdt/part.ts";
import {
  applyMutation,
  type Change,
  changing,
  expireAfter,
  viewOfRow,
} from "../model/crdt/single-row.fixture.ts";

function turnsOf(retriesMax: number, runsMs: readonly number[]): number[] {
  const retries = new ConflictRetries(retriesMax, 0.5);
  return runsMs.map((runMs, run) => {
    const { turnMs, isRerun } = retries.afterRun(runMs);
    assert.deepEqual([isRerun, retries.afterConflict()], [run > 0, run < retriesMax]);
    return turnMs;
  });
}

test("conflict retries: a turn covers the longest run, and the last run asks for none", () => {
  assert.deepEqual(turnsOf(3, [10, 0, 20, 0]), [70, 120, 190, 0]);
});

test("conflict retries: a callback that has outlasted three turns gets no more", () => {
  assert.deepEqual(turnsOf(9, [2_000, 2_000, 2_000, 2_000, 1]), [1_000, 1_000, 1_000, 0, 0]);
});

const ONE = Uint8Array.of(1);
const CREATE: readonly Change[] = [(view) => view.replace(ONE, 60_000)];
const PUT: readonly Change[] = [(view) => view.put("", ONE)];

/** Applies each mutation on two coordinators, in the same millisecond, and joins their rows. */
function valuesAfter(...mutations: readonly (readonly Change[])[]): readonly Uint8Array[] {
  const [left, right] = [1, 2].map((low) =>
    mutations.reduce((record, steps, index) => {
      const author = { high: 0, low, epoch: 1, n: index + 1, wallMs: 5 };
      const result = applyMutation(record, changing("text", steps), author);
      assert.ok("delta" in result);
      return record.join(result.delta);
    }, EMPTY_RECORD),
  );
  return valuesOf(viewOfRow(left!.join(right!), 0).part(""));
}

test("update: equal results on two coordinators are two siblings, unlike equal puts", () => {
  assert.deepEqual(valuesAfter(CREATE), [ONE, ONE]);
  assert.deepEqual(valuesAfter([(view) => view.replace(ONE, Infinity)]), [ONE, ONE]);
  assert.deepEqual(valuesAfter(CREATE, [expireAfter(10)]), [ONE, ONE]);
  assert.deepEqual(valuesAfter(PUT), [ONE]);
});

test("update: concurrent touches of one result leave one sibling", () => {
  const apply = (record: CausalRecord, low: number, steps: readonly Change[]) => {
    const author = { high: 0, low, epoch: 1, n: 1, wallMs: 5 };
    const result = applyMutation(record, changing("text", steps), author);
    assert.ok("delta" in result);
    return record.join(result.delta);
  };
  const touchTwice = (record: CausalRecord): readonly Uint8Array[] => {
    const [left, right] = [3, 4].map((low) => apply(record, low, [expireAfter(9)]));
    return valuesOf(viewOfRow(left!.join(right!), 0).part(""));
  };
  const created = apply(EMPTY_RECORD, 1, CREATE);
  assert.deepEqual(touchTwice(created), [ONE]);
  assert.deepEqual(touchTwice(created.join(apply(EMPTY_RECORD, 2, CREATE))), [ONE, ONE]);
});

test("update: only the value counts toward the size limit", () => {
  const request = commandRequest(keyOf("a", "b"), callOf(REPLACE, { value: ONE, ttlMs: 60_000 }));
  assert.equal(excessValueBytes(request, 1), undefined);
  assert.equal(excessValueBytes(request, 0), 1);
  const empty = new Array<Uint8Array>(2 ** 18).fill(new Uint8Array());
  const padded = commandRequest(request.key, callOf(HSET, empty));
  assert.equal(excessValueBytes(padded, 1), payloadBytes(padded));
});
