import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../model/keys/key.ts";
import { keyOrderScanner, type SliceReader } from "./key-order-scanner.ts";
import { MemoryEngine } from "./memory-engine.ts";
import { DAMAGED_KEYS_MAX } from "./page-limits.ts";
import { NO_CURSOR, type PageRequest, readRowPage, type RowPage } from "./page-reader.ts";

const REQUEST: PageRequest = {
  cursor: NO_CURSOR,
  recordOf: (row) => row,
  limits: { rows: 64, bytes: 64_000 },
};

function engineOf(keys: readonly string[], sizes: readonly number[] = []): MemoryEngine {
  const engine = new MemoryEngine({ completed() {}, failed() {} }, { high: 1, low: 2 });
  const writes = keys.map((key, at) => {
    return { partition: 3, key: key as Key, row: new Uint8Array(sizes[at] ?? 10) };
  });
  engine.write(writes, 1);
  return engine;
}

/** The rows are scanned in the order of their sizes here. */
function engineWith(sizes: readonly number[]): SliceReader & { rowsRead: number } {
  const keys = sizes.map((_, at) => `b,/${1_000 + at}`);
  const scan = keyOrderScanner(engineOf(keys, sizes), 3);
  const counting = (from: string, limit: number) => {
    const slice = scan(from, limit);
    counting.rowsRead += slice.entries.length;
    return slice;
  };
  counting.rowsRead = 0;
  return counting;
}

function read(engine: SliceReader, changes: Partial<PageRequest> = {}): RowPage {
  const page = readRowPage(engine, { ...REQUEST, ...changes });
  assert.ok(typeof page === "object");
  return page;
}

function readAll(engine: SliceReader): readonly RowPage[] {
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

test("page reader: a cursor is valid for another engine, and any text is a bound", () => {
  const keys = ["a#/1", "a,/1", "a-b/1", "a/1", "a/2", "a/3", "b/1"];
  const keysFrom = (cursor: string, keyspaces?: readonly string[]): readonly string[] => {
    const scan = keyOrderScanner(engineOf(keys.toReversed()), 3, keyspaces);
    return read(scan, { cursor }).records.map(({ key }) => key);
  };
  for (let rows = 1; rows < keys.length; rows++) {
    const { next } = read(keyOrderScanner(engineOf(keys), 3), { limits: { rows, bytes: 1_000 } });
    assert.deepEqual(keysFrom(next), keys.slice(rows));
  }
  assert.deepEqual(keysFrom("!"), keys);
  assert.deepEqual(keysFrom("\xff"), []);
  assert.deepEqual(keysFrom("a-b/", ["a/", "a,/"]), ["a/1", "a/2", "a/3"]);
});

test("page reader: returns no page if the engine may have omitted rows", () => {
  const engine = Object.assign(engineOf(["b/1"]), { hasRangeFailed: true });
  assert.equal(readRowPage(keyOrderScanner(engine, 3), REQUEST), "gap");
});

test("page reader: bounds the time and the damaged keys of a page", () => {
  const engine: SliceReader = (_from, limit) => {
    return { entries: [], damaged: new Array<Key>(limit).fill("b/k" as Key), next: "b/l" };
  };
  const limits = { rows: Infinity, bytes: 1_000_000 };
  assert.ok(read(engine, { limits }).damaged.length <= DAMAGED_KEYS_MAX);
  assert.equal(read(engine, { limits: { ...limits, isTimeUp: () => true } }).damaged.length, 1);
});
