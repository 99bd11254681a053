import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { createEntry } from "../model/causality/context.ts";
import { encodeRecord } from "../model/causality/record-codec.ts";
import { CausalRecord, MARKER, REGISTER } from "../model/causality/record.ts";
import { registerPayload } from "../model/causality/register.ts";
import { markerPath, partPath } from "../model/crdt/data-type.ts";
import { chunkKeyOf, keyOf } from "../model/keys/key.ts";
import { type JournalEntry, type JournalRow, NO_STAMP } from "../journal/entry.ts";
import { type FeedPosition, stateAt } from "./cursor.ts";
import { FeedFilter, type FeedRound, type FeedWrite } from "./feed-filter.ts";
import { valueOf } from "./key-changes.ts";

const KEY = keyOf("b", "k");
const SECOND = 1_000_000;
const ACTOR = { high: 0, low: 1, epoch: 1 };
const MEMBER = partPath("set", "ada");

/** Returns the record after the nth write of a key, whose value is that number. */
function recordOf(n: number, path = ""): CausalRecord {
  const payload = registerPayload({ ms: n, tick: 0 }, Uint8Array.of(n));
  const dot = { ...ACTOR, n, path, kind: REGISTER, payload };
  return new CausalRecord([createEntry(ACTOR, n)], [dot]);
}

function rowOf(record: CausalRecord, paths: readonly string[] = [""], key = KEY): JournalRow {
  return { key, record: encodeRecord(record), writeId: undefined, paths };
}

/** A consumer whose entries are one microsecond apart. */
class Consumer {
  time = SECOND;
  readonly #filter: FeedFilter;

  constructor(position: Partial<FeedPosition> = {}) {
    const start = { journal: "b", time: this.time, ...stateAt(this.time), members: new Map() };
    this.#filter = new FeedFilter({ ...start, ...position });
  }

  put(n: number, fields: Partial<JournalEntry> = {}): JournalEntry {
    const time = ++this.time;
    return { time, stamp: time, origin: "rows", rows: [rowOf(recordOf(n))], ...fields };
  }

  begin(...entries: readonly JournalEntry[]): FeedRound {
    const end = this.time;
    return this.#filter.begin({
      entries,
      hasGap: false,
      waitsFor: [],
      positionAt: (time, state) => {
        return { ...state, journal: "b", time: Math.min(time, end), members: new Map() };
      },
    });
  }

  /** Returns the writes of a round in which a read finds the value `stored`. */
  writes(stored: number, ...entries: readonly JournalEntry[]): readonly FeedWrite[] {
    const { reads, finish } = this.begin(...entries);
    const found = valueOf({ key: KEY, id: { high: 0, low: 0 }, record: recordOf(stored) });
    return finish(Array(reads.length).fill(found), 0);
  }

  lines(stored: number, ...entries: readonly JournalEntry[]): string {
    const lines = this.writes(stored, ...entries).map(({ kind, changes: [change] }) => {
      return change?.kind === "value" ? `${kind} ${change.siblings[0]!.value[0]}` : kind;
    });
    return lines.join(", ");
  }
}

test("feed filter: the copies of healthy writes cause no repeat and no read", () => {
  const it = new Consumer();
  const { reads, finish } = it.begin(it.put(1), it.put(2), it.put(1), it.put(2));
  assert.deepEqual([reads.length, finish([], 0).length], [0, 2]);
  assert.equal(it.begin(it.put(1), it.put(2)).reads.length, 0);
});

test("feed filter: a write arrives however late it is, and the stored value follows it", () => {
  for (const delay of [0, 60]) {
    const it = new Consumer();
    const stamp = it.time + 1;
    assert.equal(it.lines(2, it.put(2)), "write 2");
    for (let second = 0; second < delay; second++) {
      it.time += SECOND;
      it.begin();
    }
    assert.equal(it.lines(2, it.put(1, { stamp })), "write 1, read 2");
  }
});

test("feed filter: a repair causes a read only if it shows something else", () => {
  const it = new Consumer();
  it.begin(it.put(2));
  assert.equal(it.begin(it.put(2, { stamp: NO_STAMP })).reads.length, 0);
  assert.equal(it.lines(2, it.put(1, { stamp: NO_STAMP })), "");
  assert.equal(it.lines(3, it.put(3, { stamp: NO_STAMP })), "read 3");
});

test("feed filter: the copy of a write corrects a read that has missed it", () => {
  const it = new Consumer();
  const lines = it.lines(1, it.put(2), it.put(1, { stamp: NO_STAMP }));
  assert.deepEqual([lines, it.lines(2, it.put(2))], ["write 2, read 1", "read 2"]);
});

test("feed filter: no cursor passes an entry before the result of its read", () => {
  const it = new Consumer();
  const entries = [it.put(3), it.put(1), it.put(2)];
  const times = it.writes(3, ...entries).map(({ position }) => position(true).time - SECOND);
  assert.deepEqual(times, [1, 1, 1, 3]);
});

test("feed filter: a read has an ID of its own", () => {
  const it = new Consumer();
  const ids = it.writes(2, it.put(2), it.put(1)).map(({ changes }) => changes[0]!.id.low);
  assert.equal(new Set(ids).size, 3);
});

test("feed filter: a transaction arrives whole after a repair of one of its rows", () => {
  const it = new Consumer();
  it.lines(1, it.put(1, { stamp: NO_STAMP }));
  const rows = [rowOf(recordOf(1)), rowOf(recordOf(1), [""], keyOf("b", "other"))];
  const writes = it.writes(1, it.put(1, { rows }), it.put(1, { rows }));
  assert.deepEqual([writes.length, writes[0]!.changes.length], [1, 2]);
});

test("feed filter: a removal arrives even if the first replica never had the member", () => {
  const it = new Consumer();
  const removed = new CausalRecord(recordOf(2).context, []);
  it.begin(it.put(0, { rows: [rowOf(removed, [])] }));
  const [write] = it.writes(0, it.put(0, { rows: [rowOf(removed, [MEMBER])] }));
  assert.deepEqual(write!.rows[0]!.paths, [MEMBER]);
});

test("feed filter: a member that may be in two rows is read from its collection", () => {
  const marker = { ...ACTOR, n: 2, path: markerPath("set"), kind: MARKER, payload: EMPTY_BYTES };
  const header = new CausalRecord(recordOf(2).context, [...recordOf(1, MEMBER).dots, marker]);
  const namesAfter = (row: JournalRow, fields: Partial<JournalEntry> = {}): string[] => {
    const it = new Consumer();
    return it.begin(it.put(0, { rows: [row], ...fields })).reads.flatMap(({ names }) => [...names]);
  };
  assert.deepEqual(namesAfter(rowOf(header, [marker.path, MEMBER])), []);
  assert.deepEqual(namesAfter(rowOf(header, [MEMBER])), ["ada"]);
  const chunk = rowOf(recordOf(1, MEMBER), [MEMBER], chunkKeyOf(KEY, "1"));
  assert.deepEqual(namesAfter(chunk, { stamp: NO_STAMP }), ["ada"]);
});

test("feed filter: a commit with a stamp from before the feed passes only if it was in flight", () => {
  const it = new Consumer({ isLinearizable: true, sequences: new Map([[3, 1]]) });
  const count = (partition: number, sequence: number): number => {
    return it.writes(0, it.put(1, { stamp: 40, commit: { partition, sequence } })).length;
  };
  assert.deepEqual([count(4, 2), count(3, 1), count(3, 2), count(3, 2)], [0, 0, 1, 0]);
});

test("feed filter: a change of the bucket's kind is a gap, after which the feed goes on", () => {
  const it = new Consumer();
  const commit = { partition: 3, sequence: 7 };
  assert.equal(it.lines(2, it.put(1), it.put(2, { commit })), "write 1, gap, write 2");
  assert.equal(it.lines(3, it.put(3), it.put(2, { commit })), "gap, write 3");
});
