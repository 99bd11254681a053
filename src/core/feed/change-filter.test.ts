import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Actor } from "../model/causality/actor.ts";
import { createEntry } from "../model/causality/context.ts";
import { encodeRecord } from "../model/causality/record-codec.ts";
import { CausalRecord, MARKER, REGISTER } from "../model/causality/record.ts";
import { registerPayload } from "../model/causality/register.ts";
import { markerPath, partPath } from "../model/crdt/data-type.ts";
import { chunkKeyOf, keyOf } from "../model/ring/key.ts";
import { type JournalRow, NO_STAMP } from "../replication/journal/entry.ts";
import { ChangeFilter, type FeedRow } from "./change-filter.ts";
import { stateAt } from "./cursor.ts";

const [A, B] = [1, 2].map((low) => ({ high: 0, low, epoch: 1 })) as [Actor, Actor];

/** Returns a record that has seen the first dot of each actor, and has the value of `live`. */
function recordOf(seen: readonly Actor[], live?: Actor): CausalRecord {
  const payload = registerPayload({ ms: 1, tick: 0 }, new Uint8Array(1));
  const dots = live === undefined ? [] : [{ ...live, n: 1, path: "", kind: REGISTER, payload }];
  return new CausalRecord(
    seen.map((actor) => createEntry(actor, 1)),
    dots,
  );
}

/** Returns a record in which the actor has added a member to a set. */
function memberRecord(actor: Actor): CausalRecord {
  const { context, dots } = recordOf([actor], actor);
  return new CausalRecord(context, [{ ...dots[0]!, path: partPath("set", "ada") }]);
}

function rowOf(key: string, record: CausalRecord, paths: readonly string[] = [""]): JournalRow {
  return { key: keyOf("b", key), record: encodeRecord(record), writeId: undefined, paths };
}

/** Filters an entry while the store has `stored` for all of its keys. */
function pass(
  filter: ChangeFilter,
  stamp: number,
  rows: readonly JournalRow[],
  stored: CausalRecord,
): readonly FeedRow[] {
  const versions = new Map(rows.map(({ key }) => [key, stored]));
  return filter.filter({ time: 100, stamp, origin: "rows", rows }, versions)!;
}

test("filter: the window moves without writes, and a jump of the clock is one step", () => {
  const filter = new ChangeFilter(stateAt(0));
  const horizons = [1, 2, 3, 4, 5, 6, 7, 7.5, 3_600, 3_601].map((seconds) => {
    filter.advance(seconds * 1e6);
    return filter.horizon / 1e6;
  });
  assert.deepEqual(horizons, [0, 0, 0, 0, 0, 0, 1, 1, 2, 3]);
});

test("filter: a transaction arrives whole after a repair of one of its rows", () => {
  const filter = new ChangeFilter(stateAt(0));
  const [first, second] = [recordOf([A], A), recordOf([B], B)];
  const rows = [rowOf("k", first), rowOf("l", second)];
  assert.equal(pass(filter, NO_STAMP, rows.slice(0, 1), first).length, 1);
  assert.equal(pass(filter, 1, rows, first).length, 2);
  assert.equal(pass(filter, 1, rows, first).length, 0);
});

test("filter: an old tombstone does not let a late value outlive a newer tombstone", () => {
  const filter = new ChangeFilter(stateAt(0));
  const deleted = recordOf([A, B]);
  pass(filter, 1, [rowOf("k", deleted)], deleted);
  pass(filter, NO_STAMP, [rowOf("k", recordOf([{ ...A, epoch: 2 }]))], deleted);
  const passed = pass(filter, 1, [rowOf("k", recordOf([B], B))], deleted);
  assert.deepEqual(
    passed.map(({ record }) => record.dots.length),
    [1, 0],
  );
});

test("filter: an old state that is current again does not let a late value stay", () => {
  const filter = new ChangeFilter(stateAt(0));
  const later = { ...B, epoch: 2 };
  const deleted = recordOf([A, B, later]);
  pass(filter, 1, [rowOf("k", recordOf([A, B, later], later))], deleted);
  pass(filter, NO_STAMP, [rowOf("k", recordOf([{ ...A, epoch: 2 }]))], deleted);
  const passed = pass(filter, 1, [rowOf("k", recordOf([A, B], B))], deleted);
  assert.equal(passed.at(-1)!.record.dots.length, 0);
});

test("filter: a removal arrives even if the first replica never had the member", () => {
  const filter = new ChangeFilter(stateAt(0));
  const [record, member] = [recordOf([A]), partPath("set", "ada")];
  pass(filter, 1, [rowOf("k", record, [])], record);
  const copy = [rowOf("k", record, [member])];
  assert.deepEqual(pass(filter, 1, copy, record)[0]?.paths, [member]);
  assert.deepEqual(pass(filter, 1, copy, record), []);
});

test("filter: an overtaken write arrives even if its first entry has changed nothing", () => {
  const filter = new ChangeFilter(stateAt(0));
  const [value, deleted] = [recordOf([A], A), recordOf([A, B])];
  pass(filter, 1, [rowOf("k", deleted)], deleted);
  assert.equal(pass(filter, 1, [rowOf("k", value, [])], deleted).length, 0);
  assert.equal(pass(filter, 1, [rowOf("k", value)], deleted).length, 2);
});

test("filter: a delete that changes nothing does not bring back a stale replica's value", () => {
  const filter = new ChangeFilter(stateAt(0));
  const row = { ...rowOf("k", recordOf([A], A), []), writeId: { high: 1, low: 1 } };
  assert.deepEqual(pass(filter, 1, [row], recordOf([A, B])), []);
});

test("filter: a member that a write has only found in its chunk is read from the collection", () => {
  const filter = new ChangeFilter(stateAt(0));
  const payload = registerPayload({ ms: 1, tick: 0 }, new Uint8Array(1));
  const write = (...actors: readonly Actor[]): boolean => {
    const dots = actors.map((actor, at) => {
      return { ...actor, n: 1, path: partPath("hash", `${at}`), kind: REGISTER, payload };
    });
    const record = new CausalRecord(recordOf(actors).context, dots);
    const row = {
      ...rowOf("k", record, [dots.at(-1)!.path]),
      key: chunkKeyOf(keyOf("b", "k"), "1"),
    };
    return pass(filter, 1, [row], record).some(({ needsRead }) => needsRead);
  };
  const others = [3, 4].map((low) => ({ ...A, low }));
  assert.deepEqual([write(A), write(A, B), write(A, B, ...others)], [false, false, true]);
});

test("filter: a late removal from a chunk does not undo a later write to the header", () => {
  const filter = new ChangeFilter(stateAt(0));
  const [cleared, rewritten, member] = [recordOf([A]), recordOf([A, B]), partPath("set", "ada")];
  pass(filter, 1, [rowOf("k", rewritten, [member])], rewritten);
  const chunk = { ...rowOf("k", recordOf([B]), [member]), key: chunkKeyOf(keyOf("b", "k"), "1") };
  const passed = pass(filter, 1, [chunk, rowOf("k", cleared, [])], rewritten);
  assert.equal(passed.findLast(({ key }) => key === chunk.key)?.needsRead, true);
});

test("filter: a write that has not seen the chunks of a collection may be in two rows", () => {
  const payload = registerPayload({ ms: 1, tick: 0 }, new Uint8Array(1));
  const member = { ...A, n: 1, path: partPath("hash", "ada"), kind: REGISTER, payload };
  const marker = { ...B, n: 1, path: markerPath("hash"), kind: MARKER, payload: EMPTY_BYTES };
  const record = new CausalRecord(recordOf([A, B]).context, [member, marker]);
  const needsRead = (...paths: readonly string[]): boolean | undefined => {
    return pass(new ChangeFilter(stateAt(0)), 1, [rowOf("k", record, paths)], record).at(-1)
      ?.needsRead;
  };
  assert.equal(needsRead(member.path, marker.path), false);
  assert.equal(needsRead(member.path), true);
});

test("filter: after a resume, a late write is followed by the repair that has replaced it", () => {
  const filter = new ChangeFilter(stateAt(0));
  const [first, late, merged] = [recordOf([A], A), recordOf([B], B), recordOf([A, B], A)];
  filter.replay({ time: 10, stamp: 1, origin: "rows", rows: [rowOf("k", first)] });
  filter.replay({ time: 20, stamp: NO_STAMP, origin: "rows", rows: [rowOf("k", merged)] });
  const passed = pass(filter, 1, [rowOf("k", late)], merged);
  assert.deepEqual(
    passed.map(({ record }) => encodeRecord(record)),
    [late, merged].map((record) => encodeRecord(record)),
  );
});

test("filter: a chunk that arrives without the other rows of its write is read", () => {
  const filter = new ChangeFilter(stateAt(0));
  const member = partPath("set", "ada");
  const header = rowOf("k", recordOf([A]), [member]);
  pass(filter, 1, [header], recordOf([A]));
  const chunk = { ...rowOf("k", recordOf([B]), [member]), key: chunkKeyOf(header.key, "1") };
  const passed = pass(filter, 1, [chunk, header], recordOf([A]));
  assert.deepEqual(
    passed.map(({ key, needsRead }) => [key, needsRead]),
    [
      [chunk.key, false],
      [chunk.key, true],
      [header.key, true],
    ],
  );
});

test("filter: a member arrives even if the first replica had it before the write", () => {
  const filter = new ChangeFilter(stateAt(0));
  const [record, member] = [memberRecord(A), partPath("set", "ada")];
  pass(filter, 1, [rowOf("k", record, [])], record);
  const copy = [rowOf("k", record, [member])];
  assert.deepEqual(pass(filter, 1, copy, record)[0]?.paths, [member]);
  assert.deepEqual(pass(filter, 1, copy, record), []);
});

test("filter: a collection is read for one window after an entry that is out of sequence", () => {
  const filter = new ChangeFilter(stateAt(0));
  const reads = (second: number, chunk: string, stamp: number = second * 1e6): boolean[] => {
    const record = memberRecord({ ...A, low: Number(chunk) });
    const key = chunkKeyOf(keyOf("b", "k"), chunk);
    const rows = [{ ...rowOf("k", record, [partPath("set", "ada")]), key }];
    const entry = { time: second * 1e6, stamp, origin: "rows", rows } as const;
    return filter.filter(entry, new Map([[key, record]]))!.map(({ needsRead }) => needsRead);
  };
  assert.deepEqual([reads(1, "1"), reads(1.1, "1")], [[false], []]);
  assert.deepEqual(
    [reads(2, "2", NO_STAMP), reads(2.1, "1"), reads(3, "3")],
    [[false, true], [true], [false, true]],
  );
  for (let second = 4; second < 10; second++) filter.advance(second * 1e6);
  assert.deepEqual([reads(10, "4"), reads(10.1, "4")], [[false], []]);
});

test("filter: a commit with a stamp from before the feed passes only if it was in flight", () => {
  const filter = new ChangeFilter({ ...stateAt(50), sequences: new Map([[3, 1]]) });
  const count = (partition: number, sequence: number): number => {
    const [rows, commit] = [[rowOf("k", recordOf([A], A))], { partition, sequence }];
    return filter.filter({ time: 100, stamp: 40, origin: "rows", commit, rows }, new Map())!.length;
  };
  assert.deepEqual([count(4, 2), count(3, 1), count(3, 2), count(3, 2)], [0, 0, 1, 0]);
});
