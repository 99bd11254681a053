import assert from "node:assert/strict";
import { test } from "node:test";
import { type Key, keyOf } from "../../model/keys/key.ts";
import type { DueRow } from "../../storage/engine.ts";
import { MemoryEngine } from "../../storage/memory-engine.ts";
import { rowDueAt } from "../../storage/due-row.fixture.ts";
import { rowDeadFromMs } from "../../storage/row.ts";
import { DEFAULT_TOMBSTONE_GC_CONFIG } from "./config.ts";
import { TombstoneIndex, type TrackedRow } from "./tombstone-index.ts";

const PARTITION = 3;
const LIVE = Infinity;

class Fixture {
  readonly rows = new MemoryEngine(
    { completed: () => {}, failed: assert.fail },
    { high: 1, low: 2 },
  );
  readonly index: TombstoneIndex;
  now = 0;
  scannedEntries = 0;

  constructor(trackedMax = 1_000, keysMax = 128) {
    const store = {
      scanDue: (after: DueRow | undefined, limit: number): readonly DueRow[] => {
        const rows = this.rows.scanDue(after, limit);
        this.scannedEntries += rows.length;
        return rows;
      },
      cutoffMs: (): number => this.now,
      collectableInMs: (row: Uint8Array): number => Math.max(0, rowDeadFromMs(row) - this.now),
    };
    this.index = new TombstoneIndex(store, { ...DEFAULT_TOMBSTONE_GC_CONFIG, trackedMax, keysMax });
  }

  start(): this {
    this.index.setPartitions(this.now, [PARTITION]);
    return this;
  }

  put(name: string, second: number): Key {
    const [key, row] = [keyOf("b", name), rowDueAt(second)];
    this.index.onRow(this.now, PARTITION, key, row);
    this.rows.write([{ partition: PARTITION, key, row }], 0);
    return key;
  }

  /** Takes one batch, and collects the rows that are not blocked. */
  take(isBlocked = (_key: Key): boolean => false): Key[] {
    const batch = new Map<Key, TrackedRow>();
    this.index.take(this.now, batch);
    for (const row of batch.values()) {
      if (isBlocked(row.key)) this.index.retry(this.now, row);
      else this.rows.write([{ ...row, row: undefined }], 0);
    }
    return [...batch.keys()];
  }

  runTo(now: number): Key[] {
    this.now = now;
    const taken: Key[] = [];
    while (this.index.dueAt <= now) taken.push(...this.take());
    return taken;
  }
}

test("tombstone index: the rows of earlier boots are found, and then nothing is due", () => {
  const fixture = new Fixture();
  const [dead, expiring] = [fixture.put("dead", 0), fixture.put("expiring", 9)];
  fixture.put("live", LIVE);
  fixture.start();
  assert.ok(!fixture.index.report(0).isScanned);
  assert.deepEqual([fixture.runTo(1_000), fixture.runTo(8_999)], [[dead], []]);
  assert.deepEqual(fixture.runTo(9_000), [expiring]);
  fixture.start();
  assert.equal(fixture.index.dueAt, Infinity);
  assert.ok(fixture.index.report(fixture.now).isScanned);
});

test("tombstone index: a key is tracked once, at its earliest due time", () => {
  const fixture = new Fixture().start();
  fixture.runTo(1_000);
  for (const second of [50, 60, 0, 0]) fixture.put("k", second);
  assert.equal(fixture.index.report(1_000).collectable, 1);
  assert.deepEqual([fixture.runTo(2_000).length, fixture.runTo(99_000).length], [1, 0]);
});

test("tombstone index: an expiry reads one slice, however many other TTLs exist", () => {
  const keysMax = 16;
  for (const others of [100, 5_000]) {
    const fixture = new Fixture(8, keysMax).start();
    for (let i = 0; i < others; i++) fixture.put(`far${i}`, 200 + (i % 50));
    fixture.runTo(1_000);
    fixture.scannedEntries = 0;
    const near = fixture.put("near", 5);
    assert.deepEqual([fixture.runTo(199_000), fixture.scannedEntries], [[near], keysMax]);
    fixture.scannedEntries = 0;
    assert.equal(fixture.runTo(250_000).length, others);
    assert.equal(fixture.scannedEntries, others, "each entry is read once");
  }
});

test("tombstone index: a wall clock that jumps ahead brings expiry forward", () => {
  const fixture = new Fixture().start();
  fixture.index.observeWall(0, 500_000);
  fixture.put("k", 100);
  fixture.runTo(1_000);
  fixture.index.observeWall(1_000, 561_000);
  fixture.index.observeWall(9_000, 561_000);
  assert.equal(fixture.index.dueAt, 40_000);
});

test("tombstone index: the retry delay of a blocked row doubles up to its limit", () => {
  const fixture = new Fixture().start();
  fixture.runTo(1_000);
  fixture.put("k", 0);
  const delays = Array.from({ length: 7 }, () => {
    fixture.now = fixture.index.dueAt;
    fixture.take(() => true);
    return (fixture.index.dueAt - fixture.now) / 1_000;
  });
  assert.deepEqual(delays, [1, 2, 4, 8, 16, 30, 30]);
});

test("tombstone index: no number of blocked rows starves the others", () => {
  for (const trackedMax of [1, 4, 8]) {
    for (const keysMax of [1, 2, 100]) {
      for (let stuck = 0; stuck <= 30; stuck++) {
        const fixture = new Fixture(trackedMax, keysMax).start();
        const keys = Array.from({ length: stuck + 3 }, (_, at) => fixture.put(`k${at}`, 0));
        for (; fixture.now < 1_000_000 && fixture.rows.stats().keys > stuck; fixture.now += 1_000) {
          fixture.take((key) => keys.indexOf(key) < stuck);
        }
        assert.equal(fixture.rows.stats().keys, stuck, `${trackedMax}, ${keysMax}, ${stuck}`);
      }
    }
  }
});
