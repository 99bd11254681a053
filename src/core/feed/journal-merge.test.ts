import assert from "node:assert/strict";
import { test } from "node:test";
import { ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { encodeHistory } from "../replication/journal/copyset-history.ts";
import { NO_STAMP, writeEntry } from "../replication/journal/entry.ts";
import type { JournalResult } from "../replication/journal/reads.ts";
import { stateAt } from "./cursor.ts";
import { JournalMerge, type MergedEntries } from "./journal-merge.ts";

const [A, B, C] = ["a", "b", "c"] as [NodeId, NodeId, NodeId];
const SECOND = 1_000_000;
const history = encodeHistory({
  steps: [{ time: 1, epoch: 1, hasSloppyWrites: false }],
  sets: [{ members: [A, B, C], copies: 2, isSloppy: false, from: 1, until: Infinity }],
});
const MEMBER = { isKept: true, history, inherited: [], logs: [], hasLostLogs: false };

/** Reads until the time `upTo`. A member without times is unreachable. */
function round(merge: JournalMerge, upTo: number, times: Record<string, number[]>): MergedEntries {
  for (const read of merge.plan([A, B], [])) {
    const writer = new ByteWriter();
    for (const time of times[read.node] ?? []) {
      writeEntry(writer, { time, stamp: time, origin: "rows", rows: [] }, 0);
    }
    const state = { ...MEMBER, time: upTo };
    const slice = { from: read.after, upTo, entries: writer.finish(), hasMore: false };
    merge.onResult(read, times[read.node] && { ...state, ...slice }, true);
  }
  return merge.take(true);
}

test("merge: the entries of a member that has missed the replay are checked, not replayed", () => {
  const members = new Map([
    [A, 3 * SECOND],
    [B, 5 * SECOND],
  ]);
  const merge = new JournalMerge({ journal: "orders", time: 5 * SECOND, ...stateAt(1), members });
  const first = round(merge, 6 * SECOND, { a: [2 * SECOND, 4 * SECOND] });
  assert.deepEqual([first.replayed.length, first.entries.length], [1, 1]);
  const { replayed, entries } = round(merge, 7 * SECOND, { a: [], b: [5 * SECOND] });
  assert.deepEqual([replayed, entries.map(({ stamp }) => stamp)], [[], [NO_STAMP]]);
});

test("merge: a late entry keeps its stamp, and the rest of the replay is checked", () => {
  const members = new Map([
    [A, 2 * SECOND],
    [B, 5 * SECOND],
  ]);
  const merge = new JournalMerge({ journal: "orders", time: 5 * SECOND, ...stateAt(1), members });
  const stampsOf = ({ entries }: MergedEntries): number[] => entries.map(({ stamp }) => stamp);
  // The other copy of that write can be after the cursor, on a member that is skipped next.
  assert.deepEqual(stampsOf(round(merge, 3 * SECOND, { a: [3 * SECOND], b: [] })), [3 * SECOND]);
  assert.deepEqual(stampsOf(round(merge, 6 * SECOND, { a: [], b: [4 * SECOND] })), [NO_STAMP]);
});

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
