import assert from "node:assert/strict";
import { test } from "node:test";
import { open } from "lmdb";
import { chunkKeyOf, keyOf, prefixBounds, type Key } from "#src/core/model/ring/key.ts";
import { rowKeyOf } from "#src/core/model/ring/collection-row.ts";
import { DAMAGED, type DiskWriteResult, type EngineEvents } from "#src/core/storage/engine.ts";
import { LmdbDatabase } from "#src/server/disk/engines/lmdb-database.ts";
import { LmdbEngine, type LmdbOptions } from "#src/server/disk/engines/lmdb-engine.ts";
import { testCrashes } from "#src/conformance/engine-crash.ts";
import { engineOnDisk, temporaryDirectory } from "#src/conformance/engine-on-disk.ts";
import type { EngineUnderTest } from "#src/conformance/engine-harness.ts";
import { testDurableEngine } from "#src/conformance/engine.ts";

const openLmdb = (directory: string): ReturnType<typeof LmdbEngine.open> =>
  LmdbEngine.open(directory);

testDurableEngine("lmdb engine", (events) => engineOnDisk(openLmdb, temporaryDirectory(), events));

testCrashes("lmdb engine", {
  module: "#src/server/disk/engines/lmdb-engine.ts",
  exportName: "LmdbEngine",
});

function harness(
  directory: string,
  options: LmdbOptions = {},
  events: Partial<EngineEvents> = {},
): Promise<EngineUnderTest> {
  const all = { completed: () => {}, failed: (text: string) => assert.fail(text), ...events };
  return engineOnDisk((path) => LmdbEngine.open(path, options), directory, all);
}

function closed({ engine }: EngineUnderTest): Promise<void> {
  return new Promise((resolve) => engine.close(resolve));
}

/** Flips one bit in the last byte of every row whose database key contains `text`. */
async function damage(directory: string, text: string): Promise<void> {
  const database = open<Buffer, Buffer>({
    path: directory,
    noSubdir: false,
    encoding: "binary",
    keyEncoding: "binary",
    overlappingSync: false,
  });
  for (const { key, value } of database.getRange({})) {
    if (!Buffer.from(key).includes(text)) continue;
    value[value.length - 1]! ^= 1;
    await database.put(Buffer.from(key), value);
  }
  await database.close();
}

test("lmdb engine: a corrupt row reads as damaged until it is rewritten", async () => {
  const directory = temporaryDirectory();
  const [short, long] = [keyOf("b", "short"), keyOf("b", `long${"g".repeat(3000)}`)];
  const first = await harness(directory);
  for (const key of [short, long, keyOf("b", "sound")]) {
    first.engine.write([{ partition: 1, key, row: new Uint8Array(5) }], 1);
  }
  await closed(first);
  await damage(directory, "short");
  await damage(directory, "long");

  const second = await harness(directory);
  const { engine } = second;
  const before = engine.stats();
  assert.equal(engine.get(1, short), DAMAGED);
  assert.equal(engine.get(1, long), DAMAGED);
  assert.deepEqual(
    engine.scan(1, undefined, 10).entries.map(({ key }) => key),
    [keyOf("b", "sound")],
  );
  // Only the prefix of a damaged long key is known.
  const named = engine.scan(1, undefined, 10).damaged!;
  assert.deepEqual([named[0]!, named[1]], [long.slice(0, named[0]!.length), short]);
  for (const key of [short, long]) {
    engine.write([{ partition: 1, key, row: new Uint8Array(5).fill(9) }], 2);
    assert.deepEqual(engine.get(1, key), new Uint8Array(5).fill(9));
  }
  assert.equal(engine.stats().keys, before.keys);
  await closed(second);
  const third = await harness(directory);
  assert.deepEqual(third.engine.get(1, long), new Uint8Array(5).fill(9));
  assert.equal(third.engine.scan(1, undefined, 10).entries.length, 3);
  await closed(third);
});

test("lmdb engine: distinguishes long keys with the same prefix and digest", async () => {
  const directory = temporaryDirectory();
  const options = { digest: () => "d".repeat(32) };
  const keys = ["a", "b", "c"].map((end) => keyOf("b", "k".repeat(3000) + end));
  const rowOf = (key: Key): Uint8Array => Uint8Array.from([key.charCodeAt(key.length - 1)]);
  const first = await harness(directory, options);
  for (const key of keys) {
    assert.equal(first.engine.get(1, key), undefined);
    first.engine.write([{ partition: 1, key, row: new Uint8Array(100) }], 1);
    first.engine.write([{ partition: 1, key, row: rowOf(key) }], 1);
  }
  const { stats } = { stats: first.engine.stats() };
  await closed(first);
  const second = await harness(directory, options);
  for (const key of keys) assert.deepEqual(second.engine.get(1, key), rowOf(key));
  assert.equal(second.engine.get(1, keyOf("b", `${"k".repeat(3000)}d`)), undefined);
  assert.deepEqual(
    second.engine.scan(1, undefined, 9).entries,
    keys.map((key) => ({ key, row: rowOf(key) })),
  );
  assert.deepEqual(second.engine.stats(), stats);
  await closed(second);
});

test("lmdb engine: removing one of several colliding long keys leaves the others readable", async () => {
  const options = { digest: () => "d".repeat(32) };
  const keys = ["a", "b", "c", "d"].map((end) => keyOf("b", "k".repeat(3000) + end));
  const rowOf = (key: Key): Uint8Array => Uint8Array.from([key.charCodeAt(key.length - 1)]);
  for (const isSettled of [true, false]) {
    for (const order of ["abcd", "dcba", "bdac", "cabd"]) {
      const directory = temporaryDirectory();
      let instance = await harness(directory, options);
      const left = new Set(keys);
      for (const key of keys) instance.engine.write([{ partition: 1, key, row: rowOf(key) }], 1);
      for (const end of order) {
        const key = keys.find((each) => each.endsWith(end))!;
        instance.engine.write([{ partition: 1, key, row: undefined }], 2);
        left.delete(key);
        if (isSettled) {
          await closed(instance);
          instance = await harness(directory, options);
        }
        for (const each of keys) {
          assert.deepEqual(instance.engine.get(1, each), left.has(each) ? rowOf(each) : undefined);
        }
        const scanned = instance.engine.scan(1, undefined, 9);
        assert.deepEqual(new Set(scanned.entries.map((entry) => entry.key)), left);
        assert.equal(scanned.damaged, undefined);
        assert.equal(instance.engine.stats().keys, left.size);
      }
      // Vacant slots are reused.
      for (const key of keys) instance.engine.write([{ partition: 1, key, row: rowOf(key) }], 3);
      await instance.settle();
      assert.equal(instance.engine.scan(1, undefined, 9).entries.length, keys.length);
      await closed(instance);
    }
  }
});

test("lmdb engine: removing a key also removes its damaged row", async () => {
  const directory = temporaryDirectory();
  const keys = [keyOf("b", "short"), keyOf("b", `long${"g".repeat(3000)}`)];
  const first = await harness(directory);
  for (const key of keys) first.engine.write([{ partition: 1, key, row: new Uint8Array(5) }], 1);
  await closed(first);
  await damage(directory, "short");
  await damage(directory, "long");
  const second = await harness(directory);
  for (const key of keys) {
    assert.equal(second.engine.get(1, key), DAMAGED);
    second.engine.write([{ partition: 1, key, row: undefined }], 2);
    assert.equal(second.engine.get(1, key), undefined);
  }
  assert.equal(second.engine.stats().keys, 0);
  await closed(second);
  const third = await harness(directory);
  assert.deepEqual(third.engine.scan(1, undefined, 9), { entries: [], next: undefined });
  for (const key of keys) assert.equal(third.engine.get(1, key), undefined);
  await closed(third);
});

test("lmdb engine: a full disk rejects a whole write, in write order", async () => {
  let freeBytes = 2 ** 40;
  const completions: [number, DiskWriteResult][] = [];
  const completed = (token: number, result: DiskWriteResult): void =>
    void completions.push([token, result]);
  const instance = await harness(
    temporaryDirectory(),
    { freeBytes: () => freeBytes },
    { completed },
  );
  const { engine } = instance;
  const write = (text: string, token: number): boolean =>
    engine.write([{ partition: 1, key: keyOf("b", text), row: new Uint8Array(9) }], token);
  write("before", 1);
  await instance.settle();
  freeBytes = 64 * 1024 * 1024;
  write("taken", 2);
  await instance.settle();
  write("refused", 3);
  engine.write([{ partition: 1, key: keyOf("b", "before"), row: undefined }], 5);
  assert.equal(
    engine.get(1, keyOf("b", "before")),
    undefined,
    "a removal may use the reserved space",
  );
  engine.flush();
  assert.equal(engine.get(1, keyOf("b", "refused")), undefined);
  await instance.settle();
  freeBytes = 2 ** 40;
  write("after", 4);
  await instance.settle();
  assert.deepEqual(completions.at(-1), [4, "durable"]);
  assert.deepEqual(completions.find(([token]) => token === 3)?.[1], "full");
  assert.equal(engine.get(1, keyOf("b", "refused")), undefined);
  await closed(instance);
});

test("lmdb engine: recounts damaged totals", async () => {
  const directory = temporaryDirectory();
  const first = await harness(directory);
  for (let i = 0; i < 20; i++) {
    const key = keyOf("b", `${"k".repeat(i * 200)}${i}`);
    first.engine.write([{ partition: i, key, row: new Uint8Array(i) }], i);
  }
  const expected = first.engine.stats();
  await closed(first);
  const database = open<Buffer, Buffer>({
    path: directory,
    noSubdir: false,
    encoding: "binary",
    keyEncoding: "binary",
    overlappingSync: false,
  });
  await database.put(Buffer.from("\0"), Buffer.from("nonsense"));
  await database.close();
  const second = await harness(directory);
  assert.deepEqual(second.engine.stats(), expected);
  await closed(second);
});

test("lmdb engine: a range reports a corrupt row under its whole key", async () => {
  const directory = temporaryDirectory();
  const keys = ["short", `long${"g".repeat(3000)}`].map((name) =>
    chunkKeyOf(keyOf("b", name), "1"),
  );
  const first = await harness(directory);
  for (const key of keys) first.engine.write([{ partition: 1, key, row: new Uint8Array(5) }], 1);
  await closed(first);
  await damage(directory, "short");
  await damage(directory, "long");
  const second = await harness(directory);
  const { from, to } = prefixBounds("b#/");
  assert.deepEqual(
    second.engine.range(1, from, to, false, 9),
    keys.map((key) => ({ key, row: DAMAGED })),
  );
  await closed(second);
});

test("lmdb engine: a range over the chunks of a long key reads few other rows", async (t) => {
  const instance = await harness(temporaryDirectory());
  const { engine } = instance;
  // The database keys of these chunks end before, within and after the ID.
  const keys = [1_930, 1_935, 1_936, 1_950, 3_000]
    .flatMap((length) => ["x", "y"].map((end) => keyOf("b", end.padStart(length, "k"))))
    .flatMap((key) => Array.from({ length: 40 }, (_, at) => rowKeyOf(key, 240 + at)));
  engine.write(
    keys.map((key) => ({ partition: 1, key, row: new Uint8Array(1) })),
    1,
  );
  await instance.settle();
  const entries = Reflect.get(LmdbDatabase.prototype, "entries");
  let read = 0;
  t.mock.method(
    LmdbDatabase.prototype,
    "entries",
    function* (this: LmdbDatabase, ...args: Parameters<typeof entries>) {
      for (const entry of entries.apply(this, args)) {
        read++;
        yield entry;
      }
    },
  );
  const { from, to } = prefixBounds("b#/");
  for (let at = 3; at < keys.length; at += 7) {
    read = 0;
    const after = engine.range(1, keys[at]!, to, false, 3);
    const before = engine.range(1, from, keys[at]!, true, 3).toReversed();
    assert.deepEqual(
      [...before, ...after].map(({ key }) => key),
      keys.slice(at - 3, at + 3),
    );
    assert.ok(read < 36, `${read} rows were read for the ranges at ${at}`);
  }
  await closed(instance);
});
