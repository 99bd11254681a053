import assert from "node:assert/strict";
import { test } from "node:test";
import { chunkKeyOf, keyOf } from "../../core/model/keys/key.ts";
import { BucketLabels, LABELED_BUCKETS_MAX } from "./bucket-labels.ts";

test("bucket labels: the first buckets keep their names, and all others share one value", () => {
  const added: string[] = [];
  const labels = new BucketLabels((label) => added.push(label));
  const all = Array.from({ length: 1_000 }, (_, at) => labels.of(keyOf(`b${at}`, "k")));
  assert.deepEqual(new Set(all), new Set(added));
  assert.equal(added.length, LABELED_BUCKETS_MAX + 1);
  assert.equal(all.at(-1), "(other)");
  assert.equal(labels.of(chunkKeyOf(keyOf("b1", "k"), "c")), "b1");
  assert.equal(labels.of(keyOf("b10", "k")), "b10");
});
