import assert from "node:assert/strict";
import { test } from "node:test";
import { Catalogue } from "../model/buckets/catalogue.ts";
import type { Key } from "../model/keys/key.ts";
import { Partitioner } from "../model/ring/slot.ts";
import { failed, type Outcome } from "../protocol/outcomes.ts";
import { clientRequest } from "../protocol/requests.ts";
import { formerPartitionOf } from "../quorum/bucket-rules.ts";
import { checkMoveFence, decodeReply, encodeReply, unknownCall } from "./calls.ts";

function deleteAt(timeMs: number, isResent = false) {
  const call = { timeMs, nonce: 1, caller: 0, keyHash: 0, isResent, ageMs: 0 };
  return clientRequest({ operation: "delete", key: "b/k" as Key, call });
}

test("rule L22: a call from before the move of its bucket does not run", () => {
  const catalogue = Catalogue.EMPTY.withPlacement("b", { logFenceMs: 10 });
  const env = { self: "a", wall: { ms: 20 }, layout: () => ({ catalogue }) } as never;
  assert.equal(checkMoveFence(env, deleteAt(11)), undefined);
  assert.equal(checkMoveFence(env, deleteAt(10))?.code, "STALE_CALL");
  assert.deepEqual(checkMoveFence(env, deleteAt(10, true)), { ...unknownCall(), isSettled: true });
});

test("calls: the time of a resent one names the log that its bucket had then", () => {
  const former = [
    { partition: undefined, logFenceMs: 20 },
    { partition: 0, logFenceMs: 10 },
  ];
  const catalogue = Catalogue.EMPTY.withPlacement("b", { partition: 1, logFenceMs: 30, former });
  const partitioner = new Partitioner(16, catalogue);
  const layout = { catalogue, partitioner } as never;
  const sharded = partitioner.shardedPartitionOf("b/k" as Key);
  assert.deepEqual(
    [10, 11, 20, 21, 30, 31].map((timeMs) => formerPartitionOf(layout, deleteAt(timeMs, true))),
    [undefined, 0, 0, sharded, sharded, undefined],
  );
  const env = { self: "a", wall: { ms: 40 }, layout: () => layout } as never;
  assert.equal(checkMoveFence(env, deleteAt(11, true)), undefined);
  assert.equal(checkMoveFence(env, deleteAt(11))?.code, "STALE_CALL");
});

test("calls: a reply that is too large or malformed leaves the outcome unknown", () => {
  const encode = (outcome: Outcome, bytesMax: number) =>
    encodeReply(deleteAt(1), outcome, bytesMax)!.outcome;
  const codeOf = (bytes: Uint8Array) => (decodeReply(bytes) as { code?: string }).code;
  const long = failed("CONFLICT", "x".repeat(400));
  const bytes = encode(long, Infinity);
  assert.equal(codeOf(encode(long, bytes.length)), "CONFLICT");
  assert.equal(codeOf(encode(long, bytes.length - 1)), "OUTCOME_UNKNOWN");
  assert.equal(codeOf(encode(failed("CONFLICT", "x"), 0)), "CONFLICT");
  for (const malformed of [Uint8Array.of(255), Uint8Array.of(...bytes, 0)]) {
    assert.equal(codeOf(malformed), "OUTCOME_UNKNOWN");
  }
  const counts = { epoch: 1, needed: 1, answered: 1, stored: 1, hinted: 0, siblings: 1 };
  const stored = { kind: "stored", context: bytes, receipt: { coordinator: "a", ...counts } };
  assert.ok(!("isSettled" in decodeReply(encode(stored as Outcome, Infinity))));
});
