import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { EMPTY_CONTEXT } from "../model/causality/context.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD, putDelta, REGISTER } from "../model/causality/record.ts";
import { nextTime, registerPayload, siblingsOf } from "../model/causality/register.ts";
import { keyOf } from "../model/ring/key.ts";
import type { StoreResult } from "./messages.ts";
import { CLUSTER_OVERLAY } from "./overlay-config.ts";
import { type OverlayId, overlayIdOfKey } from "./overlay-id.ts";
import { RecordStore } from "./record-store.ts";

const KEY_ID = overlayIdOfKey(keyOf("test", "one"));
const TTL_MS = 60_000;

/** Each value has its own actor, so different values are siblings. */
function recordOf(value: number): CausalRecord {
  const payload = registerPayload(nextTime(EMPTY_RECORD, value), Uint8Array.of(value)).slice();
  const dot = { high: 1, low: value, epoch: 1, n: 1 };
  return putDelta(EMPTY_CONTEXT, { ...dot, kind: REGISTER, path: "", payload });
}

function valuesOf(record: CausalRecord | undefined): readonly number[] {
  return record === undefined ? [] : siblingsOf(record, 0).map(({ value }) => value[0]!);
}

class Harness {
  readonly results: [value: number, result: StoreResult][] = [];
  /** The values of each disk write. The first has token 1. */
  readonly saved: (readonly number[])[] = [];
  readonly removed: OverlayId[] = [];
  readonly store: RecordStore = new RecordStore(
    { ...CLUSTER_OVERLAY, recordsMax: 1 },
    new Random(1),
    {
      save: ({ bytes }) => this.saved.push(valuesOf(decodeRecord(bytes))),
      remove: (keyId) => this.removed.push(keyId),
    },
  );

  join(value: number, now = 0, keyId: OverlayId = KEY_ID): void {
    this.store.join(now, keyId, recordOf(value), TTL_MS, (result) => {
      this.results.push([value, result]);
    });
  }

  get values(): readonly number[] {
    return valuesOf(this.store.get(0, KEY_ID)?.record);
  }
}

test("record store: waiting joins share a disk write, which omits a rejected one", () => {
  const harness = new Harness();
  for (const value of [1, 2, 3]) harness.join(value);
  assert.deepEqual([harness.saved, harness.results, harness.values], [[[1]], [], []]);
  harness.store.completed(0, 1, "full");
  assert.deepEqual([harness.saved[1], harness.values], [[3, 2], []]);
  harness.store.completed(0, 2, "durable");
  assert.deepEqual(harness.values, [3, 2]);
  assert.equal(harness.results.join(" "), "1,full 2,ok 3,ok");
});

test("record store: a duplicate waits for the original, and is saved only for a new TTL", () => {
  const harness = new Harness();
  harness.join(1);
  harness.join(1, 10);
  assert.deepEqual(harness.results, []);
  harness.store.completed(20, 1, "durable");
  assert.deepEqual([harness.results.join(" "), harness.saved.length], ["1,ok 1,ok", 1]);
  harness.join(1, 5_000);
  assert.equal(harness.saved.length, 2);
});

test("record store: a key that is being saved takes capacity and cannot be removed", () => {
  const harness = new Harness();
  harness.join(1);
  harness.join(2, 0, overlayIdOfKey(keyOf("test", "two")));
  assert.deepEqual(harness.results, [[2, "full"]]);
  assert.equal(harness.store.remove(KEY_ID), false);
  harness.store.completed(0, 1, "durable");
  assert.ok(harness.store.bytes > 0);
  assert.equal(harness.store.remove(KEY_ID), true);
  assert.deepEqual([harness.removed, harness.store.size, harness.store.bytes], [[KEY_ID], 0, 0]);
});
