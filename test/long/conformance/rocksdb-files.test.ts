/** Inspects and corrupts the files of a real RocksDB database. */
import assert from "node:assert/strict";
import { readdirSync, renameSync, statSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { open, text } from "gramme";
import { nextTick } from "#src/conformance/engine-harness.ts";
import { temporaryDirectory } from "#src/conformance/engine-on-disk.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { DAMAGED, type Engine } from "#src/core/storage/engine.ts";
import { type OpenedEngine, openEngine } from "#src/server/disk/open-engine.ts";
import { STORAGE_DEFAULTS } from "#src/server/disk/resolved-storage.ts";
import { corruptText, noise } from "../../support/faults/corrupt-files.ts";
import { rocksDb } from "./libraries.ts";

const ROCKSDB = { engine: "rocksdb", reserveBytes: 65_536 } as const;
const VALUES = Array.from({ length: 1_000 }, (_, index) => noise(`${index}`, 500));
const WRITES = VALUES.map((value, index) => {
  return {
    partition: 1,
    key: keyOf("b", `${1_000 + index}`),
    row: new TextEncoder().encode(value),
  };
});

/** Runs one boot of the engine, and returns the failures that it has reported. */
async function boot(
  dir: string,
  use: (engine: Engine, opened: OpenedEngine) => unknown,
): Promise<readonly string[]> {
  const failures: string[] = [];
  const opened = await openEngine(dir, { ...STORAGE_DEFAULTS, ...ROCKSDB, dir });
  const engine = opened.start({ completed: () => {}, failed: (problem) => failures.push(problem) });
  try {
    await use(engine, opened);
  } finally {
    await new Promise<void>((closed) => engine.close(closed));
    await opened.close();
  }
  return failures;
}

async function filledDirectory(): Promise<string> {
  const dir = temporaryDirectory();
  const fill = async (engine: Engine, opened: OpenedEngine): Promise<void> => {
    engine.write(WRITES, 1);
    // The next boot would resume an unfinished scrub, possibly behind the row that a test corrupts.
    while (opened.lastScrub === undefined) await nextTick();
  };
  assert.deepEqual(await boot(dir, fill), []);
  return dir;
}

test("rocksdb: the rows of a corrupt block are damaged, and the scrub finds them", async () => {
  const dir = await filledDirectory();
  corruptText(dir, VALUES[500]!);
  const damaged: string[] = [];
  const read = (engine: Engine): void => {
    for (const { key, row } of WRITES) {
      const found = engine.get(1, key);
      if (found === DAMAGED) damaged.push(key);
      else assert.deepEqual(found, row, key);
    }
  };
  assert.deepEqual(await boot(dir, read), []);
  assert.ok(damaged.includes(WRITES[500]!.key) && damaged.length < 100, damaged.join());

  const scrub = async (engine: Engine, opened: OpenedEngine): Promise<void> => {
    while (opened.lastScrub === undefined) await nextTick();
    const found = engine.takeDamaged!().map(({ key }) => key);
    assert.deepEqual([found.toSorted(), opened.lastScrub.damagedRows], [damaged, damaged.length]);
  };
  assert.deepEqual(await boot(dir, scrub), []);
});

for (const isReverse of [false, true]) {
  const direction = isReverse ? "descending" : "ascending";
  test(`rocksdb: a corrupt block fails a range in ${direction} order`, async () => {
    const dir = await filledDirectory();
    corruptText(dir, VALUES[500]!);
    const failures = await boot(dir, (engine) => engine.range(1, "b/", "b0", isReverse, 2_000));
    assert.match(failures.join(), /^a range of rows is unreadable \(.*checksum/);
  });
}

test("rocksdb: a scan of a corrupt block fails, and the node stops", async () => {
  const dataDir = temporaryDirectory();
  {
    await using db = await open({ dataDir, ...ROCKSDB });
    const bucket = db.bucket("b", text);
    await Promise.all(
      VALUES.map((value, at) => bucket.put(["p", at], value, { timeoutMs: 20_000 })),
    );
  }
  corruptText(join(dataDir, "rocksdb"), VALUES[500]!);
  let onFatal!: (error: Error) => void;
  const failure = new Promise<Error>((resolve) => (onFatal = resolve));
  await using db = await open({ dataDir, ...ROCKSDB, onFatal });
  await assert.rejects(db.bucket("b", text).scan().toArray(), { name: "GrammeError" });
  assert.match(String(await failure), /^DiskFailureError: .*a range of rows is unreadable/);
});

test("rocksdb: refuses data files without the file CURRENT, and keeps them", async () => {
  const dir = await filledDirectory();
  renameSync(join(dir, "CURRENT"), join(dir, "elsewhere"));
  await assert.rejects(
    boot(dir, () => {}),
    /the file CURRENT is missing/,
  );
  renameSync(join(dir, "elsewhere"), join(dir, "CURRENT"));
  await boot(dir, (engine) => assert.deepEqual(engine.get(1, WRITES[0]!.key), WRITES[0]!.row));
});

test("rocksdb: a clean shutdown leaves no rows in the write-ahead log", async () => {
  const dir = await filledDirectory();
  const logs = readdirSync(dir).filter((name) => name.endsWith(".log"));
  assert.deepEqual(
    logs.filter((name) => statSync(join(dir, name)).size > 0),
    [],
  );
});

for (const method of ["entries", "prefetch"] as const) {
  test(`rocksdb: a call of ${method} does not retain compacted files`, async () => {
    const dir = temporaryDirectory();
    const database = await rocksDb.open(dir);
    try {
      const [gte, lt] = [Uint8Array.of(1), Uint8Array.of(2)];
      for (let round = 0; round < 3; round++) {
        await database.write([{ type: "put", key: gte, value: Uint8Array.of(round) }]);
        await database.compact!(gte, lt);
        assert.equal(readdirSync(dir).filter((name) => name.endsWith(".sst")).length, 1);
        await database[method]!({ gte, lt, reverse: false, limit: 9 });
      }
    } finally {
      await database.close();
    }
  });
}
