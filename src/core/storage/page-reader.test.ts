import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../model/keys/key.ts";
import type { RowScanner } from "./engine.ts";
import { MemoryEngine } from "./memory-engine.ts";
import { DAMAGED_KEYS_MAX } from "./page-limits.ts";
import { NO_CURSOR, type PageRequest, readRowPage, type RowPage } from "./page-reader.ts";

const REQUEST: PageRequest = {
  boot: 1,
  partition: 3,
  cursor: NO_CURSOR,
  filter: { recordOf: (row) => row },
  limits: { rows: 64, bytes: 64_000 },
};

/** The keyspace is ordered, so the rows are scanned in the order of their sizes here. */
function engineWith(sizes: readonly number[]): RowScanner & { rowsRead: number } {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, { high: 1, low: 2 });
  const writes = sizes.map((size, at) => {
    return { partition: 3, key: `b,/${1_000 + at}` as Key, row: new Uint8Array(size) };
  });
  engine.write(writes, 1);
  return {
    rowsRead: 0,
    scan(...args) {
      const slice = engine.scan(...args);
      this.rowsRead += slice.entries.length;
      return slice;
    },
  };
}

function read(engine: RowScanner, changes: Partial<PageRequest> = {}): RowPage {
  const page = readRowPage(engine, { ...REQUEST, ...changes });
  assert.ok(typeof page === "object");
  return page;
}

function readAll(engine: RowScanner): readonly RowPage[] {
  const pages = [read(engine)];
  while (pages.at(-1)!.next !== NO_CURSOR) pages.push(read(engine, { cursor: pages.at(-1)!.next }));
  return pages;
}

const times = (count: number, size: number): number[] => new Array<number>(count).fill(size);

test("page reader: ends a page at either limit, and reads each row once", () => {
  for (const [sizes, counts] of [
    [times(150, 10), [64, 64, 22]],
    [times(9, 20_000), [4, 4, 1]],
    [
      [10, 500_000, ...times(40, 10)],
      [33, 9],
    ],
  ] as const) {
    const engine = engineWith(sizes);
    assert.deepEqual(
      readAll(engine).map(({ records }) => records.length),
      counts,
    );
    assert.equal(engine.rowsRead, sizes.length);
  }
});

test("page reader: large rows after a small one exceed the size by at most one row", () => {
  const sizes = [10, ...times(5, 500_000), 10];
  const pages = readAll(engineWith(sizes));
  assert.ok(pages.every(({ bytes }) => bytes < 564_000));
  assert.deepEqual(
    pages.flatMap(({ records }) => records.map(({ record }) => record.length)),
    sizes,
  );
});

test("page reader: a cursor can be repeated, but not in another boot or partition", () => {
  const engine = engineWith(times(150, 10));
  const cursor = read(engine).next;
  assert.deepEqual(read(engine, { cursor }), read(engine, { cursor }));
  for (const other of [{ boot: 11 }, { partition: 33 }]) {
    assert.equal(readRowPage(engine, { ...REQUEST, cursor, ...other }), "unknown-cursor");
  }
});

test("page reader: returns no page if the engine may have omitted rows", () => {
  const engine: RowScanner = { scan: () => ({ entries: [], next: undefined, hasGap: true }) };
  assert.equal(readRowPage(engine, REQUEST), "gap");
});

test("page reader: bounds the time and the damaged keys of a page", () => {
  const engine: RowScanner = {
    scan: (_partition, _from, limit) => {
      return { entries: [], damaged: new Array<Key>(limit).fill("b/k" as Key), next: 1 };
    },
  };
  const limits = { rows: Infinity, bytes: 1_000_000 };
  assert.ok(read(engine, { limits }).damaged.length <= DAMAGED_KEYS_MAX);
  assert.equal(read(engine, { limits: { ...limits, isTimeUp: () => true } }).damaged.length, 1);
});
