import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { type Actor, formatActorId } from "../../core/model/causality/actor.ts";
import { createEntry } from "../../core/model/causality/context.ts";
import { CausalRecord, deleteDelta, REGISTER } from "../../core/model/causality/record.ts";
import { formatVersions, versionsOf } from "./copy-versions.ts";

const KNOWN: Actor = { high: 1, low: 2, epoch: 7 };
const UNKNOWN: Actor = { high: 0xabc, low: 0, epoch: 1 };

function cellsOf(record: CausalRecord): string[] {
  const { versions, versionVector } = versionsOf(record, new Map([[formatActorId(KNOWN), "n1"]]));
  return [versions, versionVector].map((each) => formatVersions(each, versionVector!));
}

test("versions: a tombstone shows its vector, with gaps, epochs and unknown actors", () => {
  const context = [createEntry(KNOWN, 2, [4, 5]), createEntry(UNKNOWN, 1)];
  assert.deepEqual(cellsOf(deleteDelta(context)), ["-", "00000abc:1 n1:2+4-5"]);
  const twins = [createEntry(KNOWN, 2), createEntry({ ...KNOWN, epoch: 9 }, 1)];
  assert.deepEqual(cellsOf(deleteDelta(twins)), ["-", "n1/7:2 n1/9:1"]);
});

test("versions: a long list is cut", () => {
  const dots = [1, 2, 3, 4, 5, 6, 7].map((n) => {
    return { ...KNOWN, n, kind: REGISTER, path: `${n}`, payload: EMPTY_BYTES };
  });
  assert.deepEqual(cellsOf(new CausalRecord([createEntry(KNOWN, 7)], dots)), [
    "n1:1 n1:2 n1:3 n1:4 n1:5 and 2 more",
    "n1:7",
  ]);
});
