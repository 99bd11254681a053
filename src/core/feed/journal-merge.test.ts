import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { NodeId } from "../model/node-id.ts";
import { encodeHistory } from "../journal/copyset-history.ts";
import type { JournalResult } from "../journal/reads.ts";
import { JournalMerge } from "./journal-merge.ts";

const [A, B, C] = ["a", "b", "c"] as [NodeId, NodeId, NodeId];
const SECOND = 1_000_000;
const history = encodeHistory({
  steps: [{ time: 1, epoch: 1 }],
  sets: [{ members: [A, B, C], copies: 2, isSloppy: false, from: 1, until: Infinity }],
});
const MEMBER = { isKept: true, w: 2, history, inherited: [], logs: [], hasLostLogs: false };

test("merge: a feed starts with the sequence of each log that may have a commit in flight", () => {
  const slice = { from: 0, upTo: 0, entries: EMPTY_BYTES, hasMore: false };
  const at = (sequence: number, isActive = false): JournalResult => {
    return { ...MEMBER, ...slice, time: SECOND, logs: [{ partition: 3, sequence, isActive }] };
  };
  const start = (...results: readonly (JournalResult | undefined)[]) => {
    const byMember = new Map(results.map((result, index) => [[A, B, C][index]!, result]));
    return JournalMerge.positionNow("orders", byMember, true)?.sequences;
  };
  assert.deepEqual(start(at(8), at(8), at(8)), new Map());
  assert.deepEqual(start(at(8), at(7, true), at(7)), new Map([[3, 8]]));
  assert.deepEqual(start(at(8), at(7), undefined), new Map([[3, 8]]));
  assert.equal(start(at(7), { ...at(1), hasLostLogs: true }, undefined), undefined);
});
