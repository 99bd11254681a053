/** Tests the storage of one journal against a plain list of its entries. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../base/random.ts";
import { keyOf } from "../model/keys/key.ts";
import { DAMAGED, type RowRead, type RowWrite } from "../storage/engine.ts";
import { decodeEntries } from "./entry.ts";
import { Journal, type JournalRows } from "./journal.ts";

const ACTOR = { high: 1, low: 2 };

class Fixture {
  readonly stored: Map<string, RowRead> = new Map();
  readonly rows: JournalRows = {
    get: (_, key) => this.stored.get(key),
    range: (_, from, to, isReverse, limit) => {
      const keys = [...this.stored.keys()].filter((key) => key >= from && key < to).sort();
      const found = (isReverse ? keys.reverse() : keys).slice(0, limit);
      return found.map((key) => ({ key: key as never, row: this.stored.get(key)! }));
    },
    keyspaces: () => {
      const bytes = this.pages.reduce((sum, key) => sum + this.stored.get(key)!.length, 0);
      return new Map([["@b,/", { keys: 0, bytes }]]);
    },
  };
  journal: Journal = new Journal(this.rows, ACTOR, "b");
  readonly times: number[] = [];

  constructor() {
    Object.assign(this.journal.head, { retentionMs: 1_000, maxBytes: 2 ** 30 });
    this.write(this.journal.reset(100));
  }

  get pages(): readonly string[] {
    return [...this.stored.keys()].filter((key) => key.startsWith("@b,/")).sort();
  }

  write(writes: readonly RowWrite[]): void {
    for (const { key, row } of writes) {
      if (row === undefined) this.stored.delete(key);
      else this.stored.set(key, row.slice());
    }
  }

  append(count: number, bytes = 10, isStored = true, perRow = 1): void {
    for (let left = count; left > 0; left--) {
      const time = this.journal.last + 10;
      const row = {
        key: keyOf("b", "k"),
        record: new Uint8Array(bytes),
        writeId: undefined,
        paths: [],
      };
      this.journal.add({ time, stamp: time, origin: "rows", rows: [row] });
      if (isStored) this.times.push(time);
      if ((left - 1) % perRow !== 0) continue;
      const write = this.journal.prepare(true);
      this.journal.commit(isStored);
      if (isStored) this.write([write]);
    }
  }

  restart(actor = ACTOR): void {
    this.journal = Journal.load(this.rows, actor)[0]!;
  }

  trim(time: number): void {
    for (let writes; (writes = this.journal.trim(time));) this.write(writes);
  }

  read(start: number, limit: number): { times: number[]; holes: number[][] } {
    const found = { times: [] as number[], holes: [] as number[][] };
    for (let [after, hasMore] = [start, true]; hasMore;) {
      const slice = this.journal.read(after, limit, 1_000);
      if (slice.from > after) found.holes.push([after, slice.from]);
      found.times.push(...decodeEntries(slice.entries)!.map(({ time }) => time));
      ({ upTo: after, hasMore } = slice);
    }
    return found;
  }
}

test("journal: any period has its entries, across pages, rejected writes and restarts", () => {
  const [fixture, random] = [new Fixture(), new Random(1)];
  for (let step = 0; step < 100; step++) {
    const bytes = random.pick([10, 10, 10, 900, 9_000]);
    fixture.append(random.integer(90), bytes, random.chance(0.9), random.pick([1, 1, 7]));
    if (random.chance(0.3)) fixture.restart();
    const after = random.between(100, fixture.journal.last);
    const limit = after + random.integer(5_000);
    const times = fixture.times.filter((time) => time > after && time <= limit);
    assert.deepEqual(fixture.read(after, limit), { times, holes: [] });
  }
});

test("journal: the time before it began, and an unreadable or missing page, are holes", () => {
  const fixture = new Fixture();
  fixture.append(5 * 129 + 3);
  fixture.stored.set(fixture.pages[1]!, DAMAGED);
  fixture.stored.delete(fixture.pages[3]!);
  const { times, holes } = fixture.read(1, 1e9);
  assert.deepEqual(holes, [
    [1, 100],
    [1_390, 2_680],
    [3_970, 5_260],
  ]);
  assert.equal(times.length, 3 * 129 + 3);
});

test("journal: the retention removes entries, and leaves no copy of them", () => {
  const fixture = new Fixture();
  fixture.append(300);
  fixture.trim(1_000_000 + 1_500);
  assert.deepEqual(fixture.read(100, 1e9).holes, [[100, 1_390]]);
  fixture.trim(2_000_000);
  fixture.restart();
  assert.deepEqual(fixture.read(100, 1e9), { times: [], holes: [[100, 3_100]] });
  assert.deepEqual(fixture.read(3_100, 1e9), { times: [], holes: [] });
  assert.equal(fixture.stored.size, 1);
});

test("journal: a restored disk or an unreadable tail turns it off", () => {
  const fixture = new Fixture();
  fixture.append(3);
  fixture.restart({ high: 3, low: 4 });
  assert.equal(fixture.journal.isOn, false);
  fixture.stored.set("@b/2", DAMAGED);
  fixture.restart();
  assert.equal(fixture.journal.isOn, false);
});

test("journal: a hole that ends within a log entry covers all of its groups", () => {
  const fixture = new Fixture();
  fixture.append(128);
  const { journal } = fixture;
  for (const [sequence, stamp] of [5, 5, 5, 6, 6].entries()) {
    const [time, commit] = [journal.last + 1, { partition: 0, sequence }];
    journal.add({ time, stamp, origin: "rows", commit, rows: [] });
    fixture.write([journal.prepare(true)]);
    journal.commit(true);
  }
  assert.deepEqual(fixture.read(1_381, 1e9), { times: [1_382, 1_383, 1_384, 1_385], holes: [] });
  fixture.stored.set(fixture.pages[0]!, DAMAGED);
  assert.deepEqual(fixture.read(100, 1e9), { times: [1_384, 1_385], holes: [[100, 1_383]] });
});
