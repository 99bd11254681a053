import assert from "node:assert/strict";
import { renameSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { ClassicLevel } from "classic-level";
import { keyOf, prefixBounds } from "#src/core/model/ring/key.ts";
import {
  DAMAGED,
  type DiskWriteResult,
  type EngineEvents,
  type ScanPosition,
} from "#src/core/storage/engine.ts";
import type { KeyListOptions } from "#src/server/disk/engines/key-list-engine.ts";
import { LevelEngine } from "#src/server/disk/engines/level-engine.ts";
import { testCrashes } from "#src/conformance/engine-crash.ts";
import { engineOnDisk, temporaryDirectory } from "#src/conformance/engine-on-disk.ts";
import { type EngineUnderTest, scanInSlices } from "#src/conformance/engine-harness.ts";
import { testDurableEngine } from "#src/conformance/engine.ts";
import { tupleKeyOf } from "#src/core/model/ring/tuple.ts";
import { withChecksum } from "#src/server/disk/engines/row-checksum.ts";

const openLevel = (directory: string): ReturnType<typeof LevelEngine.open> =>
  LevelEngine.open(directory);

testDurableEngine("level engine", (events) =>
  engineOnDisk(openLevel, temporaryDirectory(), events),
);

testCrashes("level engine", {
  module: "#src/server/disk/engines/level-engine.ts",
  exportName: "LevelEngine",
});

function harness(
  directory: string,
  options: KeyListOptions = {},
  events: Partial<EngineEvents> = {},
): Promise<EngineUnderTest> {
  const all = { completed: () => {}, failed: (text: string) => assert.fail(text), ...events };
  return engineOnDisk((path) => LevelEngine.open(path, options), directory, all);
}

function closed({ engine }: EngineUnderTest): Promise<void> {
  return new Promise((resolve) => engine.close(resolve));
}

async function put(
  directory: string,
  rowId: string,
  change: (stored: Buffer) => Buffer,
): Promise<void> {
  const database = new ClassicLevel<Buffer, Buffer>(directory, {
    keyEncoding: "buffer",
    valueEncoding: "buffer",
  });
  const key = Buffer.from(rowId, "latin1");
  const stored = await database.get(key);
  assert.ok(stored !== undefined, "the entry to corrupt must exist");
  await database.put(key, change(stored));
  await database.close();
}

test("level engine: a corrupt row reads as damaged until it is rewritten", async () => {
  const directory = temporaryDirectory();
  const key = keyOf("b", "k");
  const first = await harness(directory);
  for (const each of [key, keyOf("b", "sound")]) {
    first.engine.write([{ partition: 1, key: each, row: new Uint8Array(5) }], 1);
  }
  await closed(first);
  await put(directory, `\x00\x01${key}`, (stored) => {
    stored[6]! ^= 1;
    return stored;
  });
  const second = await harness(directory);
  const { engine } = second;
  const before = engine.stats();
  assert.equal(engine.get(1, key), DAMAGED);
  assert.deepEqual(
    engine.scan(1, undefined, 10).entries.map((entry) => entry.key),
    [keyOf("b", "sound")],
  );
  assert.deepEqual(engine.scan(1, undefined, 10).damaged, [key]);
  engine.write([{ partition: 1, key, row: new Uint8Array(5).fill(9) }], 2);
  assert.deepEqual(engine.get(1, key), new Uint8Array(5).fill(9));
  assert.deepEqual(engine.stats(), before);
  assert.equal(engine.scan(1, undefined, 10).entries.length, 2);
  await closed(second);
});

test("level engine: a scan skips only the row of a damaged list entry", async () => {
  const directory = temporaryDirectory();
  const first = await harness(directory);
  for (const text of ["a", "b", "c"]) {
    first.engine.write([{ partition: 1, key: keyOf("b", text), row: new Uint8Array(5) }], 1);
  }
  await closed(first);
  await put(directory, "\x00\x01\x00b/\x00\x00\x00\x01", () => Buffer.from("nonsense"));
  const second = await harness(directory);
  assert.deepEqual(
    second.engine.scan(1, undefined, 10).entries.map(({ key }) => key),
    [keyOf("b", "a"), keyOf("b", "c")],
  );
  assert.deepEqual(second.engine.get(1, keyOf("b", "b")), new Uint8Array(5));
  await closed(second);
});

test("level engine: a full disk rejects a whole write, in write order", async () => {
  let freeBytes = 0;
  const completions: [number, DiskWriteResult][] = [];
  const completed = (token: number, result: DiskWriteResult): void =>
    void completions.push([token, result]);
  const instance = await harness(
    temporaryDirectory(),
    { freeBytes: () => freeBytes },
    { completed },
  );
  const write = (text: string, token: number): boolean =>
    instance.engine.write([{ partition: 1, key: keyOf("b", text), row: new Uint8Array(9) }], token);
  write("refused", 1);
  assert.equal(instance.engine.get(1, keyOf("b", "refused")), undefined);
  freeBytes = 2 ** 40;
  write("taken", 2);
  await instance.settle();
  assert.deepEqual(completions, [
    [1, "full"],
    [2, "durable"],
  ]);
  assert.deepEqual(
    instance.engine.scan(1, undefined, 9).entries.map(({ key }) => key),
    [keyOf("b", "taken")],
  );
  await closed(instance);
});

test("level engine: recounts damaged totals", async () => {
  const directory = temporaryDirectory();
  const first = await harness(directory, { sync: "never" });
  for (let i = 0; i < 20; i++) {
    const key = keyOf("b", `${"k".repeat(i * 200)}${i}`);
    first.engine.write([{ partition: i, key, row: new Uint8Array(i) }], i);
  }
  const expected = first.engine.stats();
  await closed(first);
  await put(directory, "\0", () => Buffer.from("nonsense"));
  const second = await harness(directory);
  assert.deepEqual(second.engine.stats(), expected);
  await closed(second);
});

test("level engine: reuses the list indexes of removed keys", async () => {
  const directory = temporaryDirectory();
  let instance = await harness(directory, { sync: "never" });
  const write = (text: string, row: Uint8Array | undefined): boolean =>
    instance.engine.write([{ partition: 1, key: keyOf("b", text), row }], 1);
  for (let boot = 0; boot < 3; boot++) {
    write(`stays ${boot}`, new Uint8Array(3));
    for (let i = 0; i < 500; i++) {
      write(`goes ${boot} ${i}`, new Uint8Array(3));
      write(`goes ${boot} ${i}`, undefined);
    }
    assert.equal(instance.engine.stats().keys, boot + 1);
    await closed(instance);
    instance = await harness(directory, { sync: "never" });
  }
  // Measure the length of the list by counting scan slices of one entry each.
  let slices = 0;
  let from: ScanPosition | undefined = undefined;
  do {
    from = instance.engine.scan(1, from, 1).next;
    slices++;
  } while (from !== undefined);
  assert.ok(slices <= 6, `${slices} list entries for 3 keys`);
  await closed(instance);
});

test("level engine: a scan can stop between the plain keys and the tuple keys", async () => {
  const instance = await harness(temporaryDirectory(), { sync: "never" });
  const keys = [keyOf("b", "plain"), tupleKeyOf("b", ["ada", 1])];
  for (const key of keys) instance.engine.write([{ partition: 1, key, row: new Uint8Array(3) }], 1);
  assert.deepEqual(scanInSlices(instance.engine, 1, 1), keys);
  await closed(instance);
});

test("level engine: removes a key whose index entry is damaged or truncated", async () => {
  for (const isDamaged of [true, false]) {
    const directory = temporaryDirectory();
    const [one, other] = [keyOf("b", "one"), keyOf("b", "other")];
    const first = await harness(directory);
    for (const key of [one, other]) {
      first.engine.write([{ partition: 1, key, row: new Uint8Array(5) }], 1);
    }
    await closed(first);
    await put(directory, `\x00\x01\x01${other}`, (stored) => {
      return isDamaged ? stored.fill(1) : Buffer.from(stored.subarray(0, 1));
    });
    const second = await harness(directory);
    second.engine.write([{ partition: 1, key: other, row: undefined }], 2);
    second.engine.write([{ partition: 1, key: other, row: new Uint8Array(1) }], 3);
    const { entries } = second.engine.scan(1, undefined, 9);
    assert.deepEqual(
      entries.map(({ key }) => key),
      [one, other],
    );
    await closed(second);
  }
});

test("level engine: a scan repairs a damaged list entry", async () => {
  const directory = temporaryDirectory();
  const keys = ["one", "two", "three"].map((name) => keyOf("b", name));
  const first = await harness(directory);
  for (const key of keys) {
    first.engine.write([{ partition: 1, key, row: new Uint8Array(5) }], 1);
  }
  await closed(first);
  await put(directory, "\x00\x01\x00b/\x00\x00\x00\x01", (stored) => stored.fill(1));
  const listed = ({ engine }: EngineUnderTest): readonly string[] =>
    engine.scan(1, undefined, 9).entries.map(({ key }) => key);
  const second = await harness(directory);
  assert.deepEqual(listed(second), [keys[0], keys[2]]);
  for (let ticks = 0; ticks < 10_000 && listed(second).length < 3; ticks++) {
    await new Promise((nextTick) => setImmediate(nextTick));
  }
  assert.deepEqual(listed(second), keys);
  second.engine.write([{ partition: 1, key: keys[0]!, row: new Uint8Array(6) }], 2);
  await closed(second);
  const third = await harness(directory);
  assert.deepEqual(listed(third), keys);
  await closed(third);
});

test("level engine: a directory cannot be opened twice", async () => {
  const directory = temporaryDirectory();
  const first = await harness(directory);
  await assert.rejects(LevelEngine.open(directory));
  await closed(first);
});

test("level engine: rejects data files without a CURRENT file instead of starting empty", async () => {
  const directory = temporaryDirectory();
  const key = keyOf("b", "k");
  const first = await harness(directory);
  first.engine.write([{ partition: 1, key, row: new Uint8Array(5) }], 1);
  await closed(first);
  renameSync(join(directory, "CURRENT"), join(directory, "elsewhere"));
  await assert.rejects(LevelEngine.open(directory));
  renameSync(join(directory, "elsewhere"), join(directory, "CURRENT"));
  const second = await harness(directory);
  assert.deepEqual(second.engine.get(1, key), new Uint8Array(5));
  await closed(second);
});

test("level engine: a range reports a corrupt row", async () => {
  const directory = temporaryDirectory();
  const [key, row] = [tupleKeyOf("b", ["p", 1]), new Uint8Array(5)];
  const first = await harness(directory);
  first.engine.write([{ partition: 1, key, row }], 1);
  await closed(first);
  await put(directory, `\x00\x01${key}`, (stored) => stored.fill(1));
  const second = await harness(directory);
  const { from, to } = prefixBounds("b,/");
  assert.deepEqual(second.engine.range(1, from, to, false, 9), [{ key, row: DAMAGED }]);
  assert.deepEqual(second.engine.scan(1, undefined, 9).damaged, [key]);
  await closed(second);
});

test("level engine: reads a store with one list per partition and no journal", async () => {
  const directory = temporaryDirectory();
  const [one, other, added] = [keyOf("a", "1"), keyOf("b", "1"), keyOf("b", "2")];
  const row = new Uint8Array(5);
  const database = new ClassicLevel<Buffer, Uint8Array>(directory, {
    keyEncoding: "buffer",
    valueEncoding: "view",
  });
  for (const [index, key] of [other, one].entries()) {
    const position = String.fromCharCode(0, 0, 0, index);
    const entries = { [key]: "\0".repeat(5), [`\0${position}`]: key, [`\x01${key}`]: position };
    for (const [dbKey, value] of Object.entries(entries)) {
      const stored = withChecksum(Buffer.from(value, "latin1"));
      await database.put(Buffer.from(`\x00\x01${dbKey}`, "latin1"), stored);
    }
  }
  await database.close();
  const instance = await harness(directory);
  const { engine } = instance;
  engine.write([{ partition: 1, key: added, row }], 1);
  assert.deepEqual(scanInSlices(engine, 1, 1), [other, one, added]);
  assert.deepEqual(scanInSlices(engine, 1, 1, "b/"), [other, added]);
  assert.equal(engine.keyspaces(1).get("b/")?.keys, 2);
  engine.write([{ partition: 1, key: other, row: undefined }], 2);
  assert.deepEqual(scanInSlices(engine, 1, 9), [one, added]);
  await closed(instance);
});
