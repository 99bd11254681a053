import assert from "node:assert/strict";
import { test } from "node:test";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { encodeMutation, type MutationStep } from "../model/crdt/mutation.ts";
import { wholeKey } from "../model/crdt/run-query.ts";
import { keyOf } from "../model/ring/key.ts";
import { clientRequest } from "../protocol/requests.ts";
import { excessValueBytes } from "../protocol/value-size.ts";
import { ConflictRetries } from "./conflict-retries.ts";
import { valuesOf } from "../model/crdt/answer.ts";
import { applyMutation, viewOfRow } from "../model/crdt/single-row.test.ts";

test("conflict retries: immediate retries alternate with a growing backoff, up to the limit", () => {
  const retries = new ConflictRetries(4);
  const waits = Array.from({ length: 5 }, () => retries.afterConflict(0.5));
  assert.deepEqual(waits, ["now", 1, "now", 2, undefined]);
});

const ONE = Uint8Array.of(1);
const CREATE = [{ kind: "replace", value: ONE, ttlMs: 60_000 }] as const;
const PUT: readonly MutationStep[] = [{ kind: "put", path: "", value: ONE, when: "always" }];

/** Applies each mutation on two coordinators, in the same millisecond, and joins their rows. */
function valuesAfter(...mutations: readonly (readonly MutationStep[])[]): readonly Uint8Array[] {
  const [left, right] = [1, 2].map((low) =>
    mutations.reduce((record, steps, index) => {
      const author = { high: 0, low, epoch: 1, n: index + 1, wallMs: 5 };
      const result = applyMutation(record, { dataType: "text", steps }, author);
      assert.ok("delta" in result);
      return record.join(result.delta);
    }, EMPTY_RECORD),
  );
  return valuesOf(wholeKey(viewOfRow(left!.join(right!), 0)).parts[0]);
}

test("update: equal results on two coordinators are two siblings, unlike equal puts", () => {
  assert.deepEqual(valuesAfter(CREATE), [ONE, ONE]);
  assert.deepEqual(valuesAfter([{ kind: "replace", value: ONE, ttlMs: undefined }]), [ONE, ONE]);
  assert.deepEqual(valuesAfter(CREATE, [{ kind: "expire-after", ms: 10 }]), [ONE, ONE]);
  assert.deepEqual(valuesAfter(PUT), [ONE]);
});

test("update: concurrent touches of one result leave one sibling", () => {
  const apply = (record: CausalRecord, low: number, steps: readonly MutationStep[]) => {
    const author = { high: 0, low, epoch: 1, n: 1, wallMs: 5 };
    const result = applyMutation(record, { dataType: "text", steps }, author);
    assert.ok("delta" in result);
    return record.join(result.delta);
  };
  const touchTwice = (record: CausalRecord): readonly Uint8Array[] => {
    const [left, right] = [3, 4].map((low) =>
      apply(record, low, [{ kind: "expire-after", ms: 9 }]),
    );
    return valuesOf(wholeKey(viewOfRow(left!.join(right!), 0)).parts[0]);
  };
  const created = apply(EMPTY_RECORD, 1, CREATE);
  assert.deepEqual(touchTwice(created), [ONE]);
  assert.deepEqual(touchTwice(created.join(apply(EMPTY_RECORD, 2, CREATE))), [ONE, ONE]);
});

test("update: only the value counts toward the size limit", () => {
  const value = encodeMutation({ dataType: "text", steps: CREATE });
  const request = clientRequest({ operation: "mutate", key: keyOf("a", "b"), value });
  assert.equal(excessValueBytes(request, 1), undefined);
  assert.equal(excessValueBytes(request, 0), 1);
  const steps = new Array<MutationStep>(2 ** 20).fill({ kind: "clear" });
  const padded = { ...request, value: encodeMutation({ dataType: "text", steps }) };
  assert.equal(excessValueBytes(padded, 1), padded.value.length);
});
