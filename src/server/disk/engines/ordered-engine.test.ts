/** Tests what the conformance suite cannot reach: corruption, a full disk and a slow disk. */
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";
import { nextTick } from "../../../conformance/engine-harness.ts";
import { deleteDelta, putDelta, REGISTER } from "../../../core/model/causality/record.ts";
import { registerPayload } from "../../../core/model/causality/register.ts";
import { rowKeyOf } from "../../../core/model/keys/collection-row.ts";
import { bucketOf, type Key, keyOf, prefixBounds } from "../../../core/model/keys/key.ts";
import { DAMAGED, type DiskWriteResult } from "../../../core/storage/engine.ts";
import { keyHash, leafOf } from "../../../core/storage/merkle-tree.ts";
import { encodeRow, rowDigest } from "../../../core/storage/row.ts";
import { temporaryDirectory } from "../temporary-directory.fixture.ts";
import { MemoryDatabase } from "./database.fixture.ts";
import { SUMMARY_BOUNDS, rowKey } from "./database-keys.ts";
import { OrderedEngine } from "./ordered-engine.ts";
import { openStore } from "./ordered-store.ts";

const MIB = 1024 * 1024;
const PARTITIONS = [0, 1, 2, 3];
const [KEY, OTHER] = [keyOf("b", "key"), keyOf("b", "other")];

class Fixture {
  readonly database = new MemoryDatabase();
  readonly results: DiskWriteResult[] = [];
  readonly loaded: number[] = [];
  freeBytes = 2 ** 40;
  engine!: OrderedEngine;
  readonly #directory: string;

  constructor(directory: string) {
    this.#directory = directory;
  }

  static async start(t: TestContext): Promise<Fixture> {
    const fixture = new Fixture(temporaryDirectory(t));
    await fixture.#open();
    t.after(() => fixture.#close());
    return fixture;
  }

  async restart(): Promise<void> {
    await this.#close();
    this.database.readKeys.length = 0;
    await this.#open();
  }

  /** Returns the result of a write in a commit of its own. */
  async write(key: Key, row: Uint8Array | undefined, partition = 1): Promise<DiskWriteResult> {
    this.engine.write([{ partition, key, row }], 1);
    this.engine.flush();
    await nextTick();
    return this.results.pop()!;
  }

  /** Spreads the commits over 200 keys in all partitions, and removes some of the keys. */
  async churn(commits: number): Promise<void> {
    for (let n = 1; n <= commits; n++) {
      const number = (n * 7) % 200;
      const key = keyOf(`b${number % 3}`, `${number}`);
      await this.write(
        key,
        n % 11 === 0 ? undefined : rowOf(n, n % 50),
        number % PARTITIONS.length,
      );
    }
  }

  summary(): object {
    const { engine } = this;
    return PARTITIONS.map((partition) => ({
      stats: engine.stats(),
      branches: engine.tree(partition).branchHashes(),
      totals: new Map(
        [...engine.keyspaces(partition)].map(([name, { keys, bytes }]) => [name, [keys, bytes]]),
      ),
    }));
  }

  hasReadRows(): boolean {
    return this.database.readKeys.some((key) => key.includes("/") && key < SUMMARY_BOUNDS.from);
  }

  async #open(): Promise<void> {
    const options = { isSynced: false, reserveBytes: 4_096, freeBytes: () => this.freeBytes };
    const events = {
      completed: (_: number, result: DiskWriteResult) => void this.results.push(result),
      loaded: (token: number) => void this.loaded.push(token),
      failed: (problem: string) => assert.fail(problem),
    };
    const store = await openStore(this.database, this.#directory, options);
    this.engine = new OrderedEngine(store, events, MIB);
  }

  #close(): Promise<void> {
    return new Promise((closed) => this.engine.close(closed));
  }
}

/** Returns the row of version `n`. It is a tombstone if the value has no length. */
function rowOf(n: number, valueBytes?: number): Uint8Array {
  const payload = registerPayload({ ms: 1, tick: 0 }, new Uint8Array(valueBytes ?? 0));
  const put = putDelta([], { high: 1, low: 2, epoch: 1, n, path: "", kind: REGISTER, payload });
  return encodeRow(0, valueBytes === undefined ? deleteDelta(put.context) : put).slice();
}

for (const [name, repair] of [
  ["rewritten", rowOf(1, 20)],
  ["replaced", rowOf(2, 70)],
  ["removed", undefined],
] as const) {
  test(`ordered engine: a corrupt row is damaged until it is ${name}`, async (t) => {
    const [fixture, intact] = [await Fixture.start(t), await Fixture.start(t)];
    for (const each of [fixture, intact]) {
      for (const key of [KEY, OTHER]) await each.write(key, rowOf(1, 20));
    }
    fixture.database.corrupt(rowKey(1, KEY));
    await fixture.restart();
    const { engine } = fixture;
    assert.equal(engine.get(1, KEY), DAMAGED);
    assert.deepEqual(engine.takeDamaged(), [{ partition: 1, key: KEY }]);
    assert.ok(engine.hasDamagedRows(1, bucketOf(KEY)) && !engine.hasDamagedRows(1, "intact"));
    const { entries, damaged } = engine.scan(1, undefined, 9);
    assert.deepEqual([entries.map(({ key }) => key), damaged], [[OTHER], [KEY]]);
    const { from, to } = prefixBounds(KEY);
    assert.deepEqual(engine.range(1, from, to, false, 9), [{ key: KEY, row: DAMAGED }]);
    const leaf = leafOf(keyHash(KEY));
    const [marked, exact] = [engine.tree(1).leaves, intact.engine.tree(1).leaves];
    const differing = exact.used().filter((each) => marked.low(each) !== exact.low(each));
    assert.deepEqual(differing, [leaf]);
    const listed = (): unknown => engine.scanLeaves(1, [leaf], undefined, 9).entries;
    assert.deepEqual(listed(), [{ key: KEY, digest: DAMAGED }]);

    for (const each of [fixture, intact]) await each.write(KEY, repair);
    assert.deepEqual([engine.get(1, KEY), engine.hasDamagedRows(1)], [repair, false]);
    assert.deepEqual(listed(), repair ? [{ key: KEY, digest: rowDigest(repair) }] : []);
    assert.deepEqual(fixture.summary(), intact.summary());
    await fixture.restart();
    assert.deepEqual(fixture.summary(), intact.summary());
  });
}

test("ordered engine: a row under a corrupt key is damaged, and not a new key", async (t) => {
  const fixture = await Fixture.start(t);
  await fixture.write(KEY, rowOf(1, 20));
  const before = fixture.summary();
  const { stored } = fixture.database;
  stored.set(rowKey(1, OTHER), stored.get(rowKey(1, KEY))!);
  stored.delete(rowKey(1, KEY));
  await fixture.restart();
  const { entries, damaged } = fixture.engine.scan(1, undefined, 9);
  assert.deepEqual([entries, damaged], [[], [OTHER]]);
  await fixture.write(OTHER, undefined);
  await fixture.write(KEY, rowOf(1, 20));
  assert.deepEqual(fixture.summary(), before);
});

test("ordered engine: a row that only its leaf entry lists is damaged", async (t) => {
  const fixture = await Fixture.start(t);
  await fixture.write(KEY, rowOf(1, 20));
  const { branches } = (fixture.summary() as { branches: unknown }[])[1]!;
  fixture.database.stored.delete(rowKey(1, KEY));
  await fixture.restart();
  const { engine } = fixture;
  let now = 0;
  t.mock.method(performance, "now", () => now);
  fixture.database.onGet = () => void (now += 2);
  for (const name of ["a", "b", "c", "d", "e"]) engine.get(1, keyOf("b", name));
  assert.ok(engine.loadRow(1, KEY, undefined));
  await nextTick();
  assert.deepEqual([engine.get(1, KEY), engine.get(1, OTHER)], [DAMAGED, undefined]);
  await fixture.write(KEY, rowOf(1, 20));
  assert.deepEqual([engine.stats().keys, engine.tree(1).branchHashes()], [1, branches]);
});

for (const [name, harm] of [
  ["the last entry is corrupt", (database, keys) => database.corrupt(keys.at(-1)!)],
  ["an earlier entry is corrupt", (database, keys) => database.corrupt(keys.at(-2)!)],
  ["an earlier entry is missing", (database, keys) => database.stored.delete(keys.at(-2)!)],
  ["all entries are missing", (database, keys) => keys.map((key) => database.stored.delete(key))],
] satisfies [string, (database: MemoryDatabase, keys: string[]) => unknown][]) {
  test(`ordered engine: rebuilds the summary from the rows if ${name}`, async (t) => {
    const fixture = await Fixture.start(t);
    await fixture.churn(300);
    const expected = fixture.summary();
    harm(fixture.database, fixture.database.keysIn(SUMMARY_BOUNDS));
    await fixture.restart();
    assert.ok(fixture.hasReadRows());
    assert.deepEqual(fixture.summary(), expected);

    await fixture.write(KEY, rowOf(1, 1));
    const changed = fixture.summary();
    await fixture.restart();
    assert.ok(!fixture.hasReadRows(), "one commit makes the summary complete again");
    assert.deepEqual(fixture.summary(), changed);
    const [oldest] = fixture.database.keysIn(SUMMARY_BOUNDS);
    await fixture.churn(100);
    assert.ok(!fixture.database.stored.has(oldest!));
    const { length } = fixture.database.keysIn(SUMMARY_BOUNDS);
    assert.ok(length <= 20, `the summary has ${length} entries`);
  });
}

test("ordered engine: the summary stays bounded, and a start reads no rows", async (t) => {
  const fixture = await Fixture.start(t);
  for (const commits of [2_000, 1, 1, 2, 3, 5, 8, 13, 500, ...Array<number>(40).fill(2)]) {
    await fixture.churn(commits);
    const { length } = fixture.database.keysIn(SUMMARY_BOUNDS);
    assert.ok(length <= 20, `the summary has ${length} entries after ${commits} more commits`);
    const [expected, { mark }] = [fixture.summary(), fixture.engine.store.summary];
    await fixture.restart();
    assert.ok(!fixture.hasReadRows());
    assert.deepEqual([fixture.summary(), fixture.engine.store.summary.mark], [expected, mark]);
  }
});

test("ordered engine: commits after one failed read of the summary are not hidden", async (t) => {
  const fixture = await Fixture.start(t);
  await fixture.churn(50);
  fixture.database.onEntries = () => {
    fixture.database.onEntries = () => {};
    throw new Error("EIO");
  };
  await fixture.restart();
  await fixture.write(KEY, rowOf(1, 9));
  const expected = fixture.summary();
  await fixture.restart();
  assert.deepEqual(fixture.summary(), expected);
});

test("ordered engine: a partition is compacted once most of its rows are removed", async (t) => {
  const fixture = await Fixture.start(t);
  const { compacted } = fixture.database;
  const keys = Array.from({ length: 33_000 }, (_, index) => keyOf("b", `${index}`));
  for (const row of [rowOf(1, 1), undefined]) {
    assert.equal(compacted.length, 0);
    for (const key of keys) fixture.engine.write([{ partition: 1, key, row }], 1);
    await fixture.write(KEY, row);
  }
  assert.equal(compacted.length, 1);
});

test("ordered engine: a load does not undo a write that was made meanwhile", async (t) => {
  const fixture = await Fixture.start(t);
  const { database } = fixture;
  for (const key of [KEY, OTHER]) await fixture.write(key, rowOf(1, 9));
  await fixture.restart();
  const { engine } = fixture;
  let now = 0;
  t.mock.method(performance, "now", () => now);
  const loads: (() => void)[] = [];
  database.onGetLater = () => new Promise((finish) => loads.push(finish));
  database.onGet = () => void (now += 2);
  for (const name of ["a", "b", "c", "d", "e"]) engine.get(1, keyOf("b", name));
  assert.ok(!engine.loadRow(1, KEY, 1), "the first read of a slow disk is a probe");
  assert.ok(engine.loadRow(1, KEY, 2) && engine.loadRow(1, OTHER, 3));
  await fixture.write(KEY, rowOf(2, 9));
  for (const finish of loads) finish();
  await nextTick();
  assert.deepEqual(fixture.loaded, [2, 3]);
  assert.deepEqual(engine.get(1, KEY), rowOf(2, 9));
  database.readKeys.length = 0;
  assert.deepEqual([engine.get(1, OTHER), database.readKeys], [rowOf(1, 9), []]);
});

test("ordered engine: a full disk rejects growth, but accepts tombstones and removals", async (t) => {
  const fixture = await Fixture.start(t);
  const { engine, results } = fixture;
  const added = keyOf("b", "added");
  await fixture.write(KEY, rowOf(1, 100));
  fixture.freeBytes = 12 * MIB;
  // The free space is measured at the start of each commit.
  await fixture.write(OTHER, rowOf(1, 100));
  assert.ok(engine.isFull);
  const before = fixture.summary();
  assert.equal(await fixture.write(added, rowOf(1, 1)), "full");
  assert.equal(await fixture.write(KEY, rowOf(2, 200)), "full");
  const removal = { partition: 1, key: OTHER, row: undefined };
  assert.ok(!engine.write([removal, { partition: 1, key: added, row: rowOf(1, 1) }], 1));
  assert.deepEqual([fixture.summary(), engine.get(1, added)], [before, undefined]);
  assert.ok(engine.write([removal], 2));
  assert.equal(await fixture.write(KEY, rowOf(1)), "durable");
  assert.deepEqual(results, ["full", "durable"]);
  assert.deepEqual([engine.get(1, KEY), engine.get(1, OTHER)], [rowOf(1), undefined]);
  fixture.freeBytes = 20 * MIB;
  assert.equal(await fixture.write(added, rowOf(1, 1)), "durable");
});

test("ordered engine: a block of ascending keys reads only the rows that exist", async (t) => {
  const fixture = await Fixture.start(t);
  fixture.database.hasChecksums = true;
  await fixture.restart();
  const { engine, database } = fixture;
  const row = encodeRow(0, deleteDelta([]));
  const keys = Array.from({ length: 40 }, (_, index) => keyOf("b", `${100 + index}`));
  const writes = keys.map((key) => ({ partition: 1, key, row }));
  await fixture.write(keys[39]!, row);
  engine.write([writes[0]!], 1);
  database.readKeys.length = 0;
  engine.prefetch(writes);
  engine.write([...writes, ...writes], 2);
  assert.deepEqual(new Set(database.readKeys), new Set([rowKey(1, keys[39]!)]));
  assert.equal(engine.stats().keys, keys.length);
  engine.prefetch(writes);
  for (const key of keys) assert.deepEqual(engine.get(1, key), row);
});

test("ordered engine: consecutive chunks need less free space than scattered ones", async (t) => {
  const fixture = await Fixture.start(t);
  fixture.freeBytes = 24 * MIB;
  await fixture.restart();
  const fits = (step: number): boolean => {
    const keys = Array.from({ length: 1_000 }, (_, at) => rowKeyOf(KEY, 1 + step * at));
    return fixture.engine.write(
      keys.map((key) => ({ partition: 1, key, row: rowOf(1, 8) })),
      1,
    );
  };
  assert.deepEqual([fits(2), fits(1)], [false, true]);
});
