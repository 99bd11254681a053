import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_CONTEXT } from "./context.ts";
import { decodeRecord, digestOf, encodeRecord } from "./record-codec.ts";
import { recordMetadataAt } from "./record-metadata.ts";
import { deleteDelta, EXPIRING, putDelta, type CausalRecord, REGISTER } from "./record.ts";
import { expiringPayload, registerPayload } from "./register.ts";

const TIME = { ms: 5, tick: 0 };
const VALUE = new Uint8Array(1_000);

function put(n: number, kind: number, payload: Uint8Array): CausalRecord {
  return putDelta(EMPTY_CONTEXT, { high: 1, low: n, epoch: 1, n, kind, path: "", payload });
}

test("record metadata: drops the payloads and joins like the full record", () => {
  const one = put(1, REGISTER, registerPayload(TIME, VALUE));
  const other = put(2, REGISTER, registerPayload(TIME, VALUE));
  const metadata = recordMetadataAt(encodeRecord(one.join(other)), 0);
  assert.ok(metadata.length < 60);
  assert.deepEqual(digestOf(metadata), digestOf(encodeRecord(one.join(other))));
  const left = decodeRecord(metadata)!.join(deleteDelta(one.context));
  assert.equal(left.dots.length, 1);
  assert.ok(left.join(deleteDelta(other.context)).isTombstone);
});

test("record metadata: an expired record becomes a tombstone, and malformed input is unchanged", () => {
  const record = encodeRecord(put(1, EXPIRING, expiringPayload(TIME, 100, VALUE)));
  assert.equal(decodeRecord(recordMetadataAt(record, 99))!.dots.length, 1);
  assert.ok(decodeRecord(recordMetadataAt(record, 100))!.isTombstone);
  const cut = record.subarray(0, 20);
  assert.equal(recordMetadataAt(cut, 0), cut);
});
