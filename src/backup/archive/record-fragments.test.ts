import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { Random } from "../../core/base/random.ts";
import type { CausalContext } from "../../core/model/causality/context.ts";
import { contains, EMPTY_CONTEXT, createEntry } from "../../core/model/causality/context.ts";
import { decodeRecord, encodeRecord } from "../../core/model/causality/record-codec.ts";
import type { Dot } from "../../core/model/causality/record.ts";
import {
  EMPTY_RECORD,
  putDelta,
  CausalRecord,
  REGISTER,
} from "../../core/model/causality/record.ts";
import { splitRecord } from "./record-fragments.ts";

function joined(fragments: readonly Uint8Array[]): CausalRecord {
  const records = fragments.map((fragment) => decodeRecord(fragment)!);
  return records.reduce((all, one) => all.join(one), EMPTY_RECORD);
}

function randomRecord(random: Random): CausalRecord {
  const context: CausalContext = Array.from({ length: 1 + random.integer(3) }, (_, low) => {
    const n = random.integer(6);
    const from = n + 2 + random.integer(2);
    return createEntry({ high: 0, low, epoch: 1 }, n, [from, from + random.integer(4)]);
  });
  const dots: Dot[] = [];
  for (const { high, low, epoch } of context) {
    for (let n = 1; n < 16; n++) {
      if (random.integer(3) === 0 || !contains(context, { high, low, epoch }, n)) continue;
      dots.push({ high, low, epoch, n, kind: REGISTER, path: "", payload: Uint8Array.of(n) });
    }
  }
  return new CausalRecord(context, dots);
}

test("record fragments: merge into the original record in any order, even if repeated", () => {
  const random = new Random("pieces");
  for (let round = 0; round < 2_000; round++) {
    const record = encodeRecord(randomRecord(random));
    const fragments = splitRecord(record, random.pick([0, 150]));
    const order = fragments.toSorted(() => random.integer(3) - 1);
    assert.deepEqual(encodeRecord(joined(order)), record);
    assert.deepEqual(encodeRecord(joined([...order, ...fragments])), record);
    // No fragment supersedes a live dot of another fragment.
    const live = fragments.map((fragment) => decodeRecord(fragment)!.dots.length);
    const others = live.slice(1).reduce((sum, count) => sum + count, 0);
    assert.equal(joined(fragments.slice(1)).dots.length, others);
  }
});

test("record fragments: a large set is packed into few fragments", () => {
  const actor = { high: 0, low: 1, epoch: 1 };
  const dots = Array.from({ length: 5_000 }, (_, index): Dot => {
    return { ...actor, n: index + 1, kind: REGISTER, path: `m${index}`, payload: EMPTY_BYTES };
  });
  const record = encodeRecord(new CausalRecord([createEntry(actor, dots.length)], dots));
  const fragments = splitRecord(record, record.length / 2);
  assert.ok(fragments.length < 20, `${fragments.length} pieces`);
  assert.ok(fragments.every((fragment) => fragment.length <= record.length / 2));
  assert.deepEqual(encodeRecord(joined(fragments)), record);
});

test("record fragments: a small record, a single value and a tombstone are not split", () => {
  const dot = { high: 0, low: 1, epoch: 1, n: 1, kind: REGISTER, path: "", payload: EMPTY_BYTES };
  const one = encodeRecord(putDelta(EMPTY_CONTEXT, dot));
  assert.deepEqual(splitRecord(one, 0), [one]);
  const tombstone = encodeRecord(
    new CausalRecord([createEntry({ high: 0, low: 1, epoch: 1 }, 3)], []),
  );
  assert.deepEqual(splitRecord(tombstone, 0), [tombstone]);
  const other = putDelta(EMPTY_CONTEXT, { ...dot, low: 2 });
  const two = encodeRecord(putDelta(EMPTY_CONTEXT, dot).join(other));
  assert.deepEqual(splitRecord(two, two.length), [two]);
  assert.equal(splitRecord(two, two.length - 1).length, 2);
});
