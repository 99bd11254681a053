import assert from "node:assert/strict";
import { test } from "node:test";
import { createEntry } from "./context.ts";
import { withoutDeadEntries } from "./pruning.ts";
import { decodeRecord, encodeRecord, peekEntryCount } from "./record-codec.ts";
import { CausalRecord, REGISTER } from "./record.ts";

const [A1, A2, B1, B2, B3] = [
  { high: 0, low: 1, epoch: 1 },
  { high: 0, low: 1, epoch: 2 },
  { high: 0, low: 2, epoch: 1 },
  { high: 0, low: 2, epoch: 2 },
  { high: 0, low: 2, epoch: 3 },
] as const;

const RECORD = new CausalRecord(
  [A1, A2, B1, B2, B3].map((actor) => createEntry(actor, 2)),
  [{ ...B1, n: 2, kind: REGISTER, path: "", payload: new Uint8Array(9) }],
  [A2, B3].map((actor) => ({ ...actor, path: "", since: 1, n: 2, sum: 5 })),
);

test("pruning keeps live entries and the latest epoch of an identity with a live dot", () => {
  const { context, dots } = withoutDeadEntries(RECORD);
  assert.deepEqual(context, [createEntry(B1, 2), createEntry(B3, 2)]);
  assert.equal(dots, RECORD.dots);
});

test("pruning removes the counter resets of pruned actors, so the record stays encodable", () => {
  const bytes = encodeRecord(withoutDeadEntries(RECORD));
  assert.deepEqual(decodeRecord(bytes)?.resets, [RECORD.resets[1]]);
  assert.equal(peekEntryCount(bytes), 2);
});
