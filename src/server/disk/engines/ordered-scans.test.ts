/** Counts the rows that the scrub and a client's scans read from an ordered database. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { nextTick } from "../../../conformance/engine-harness.ts";
import { openOrdered } from "../../../conformance/engine-source.ts";
import type { BackgroundJob } from "../../../core/base/background-scheduler.ts";
import { keyOf } from "../../../core/model/keys/key.ts";
import { open } from "../../../index.ts";
import { openEngine } from "../open-engine.ts";
import { STORAGE_DEFAULTS } from "../resolved-storage.ts";
import { temporaryDirectory } from "../temporary-directory.fixture.ts";
import { MemoryDatabase } from "./database.fixture.ts";
import { leafKeyOf, PARTITION_BOUNDS, parseKey, rowKey } from "./database-keys.ts";

const PARTITIONS = 16;
const PATIENT = { timeoutMs: 20_000 };

function takeReadRows({ readKeys }: MemoryDatabase): string[] {
  return readKeys.splice(0).filter((key) => key < PARTITION_BOUNDS.to && parseKey(key).isRow);
}

for (const hasChecksums of [true, false]) {
  const order = hasChecksums ? "by key" : "by leaf";
  test(`ordered scrub: resumes at its position after a restart, ${order}`, async (t) => {
    const [dir, database] = [temporaryDirectory(t), new MemoryDatabase()];
    const settings = { ...STORAGE_DEFAULTS, dir, engine: database, reserveBytes: 4_096 };
    const events = { completed: () => {}, failed: (problem: string) => assert.fail(problem) };
    const writes = Array.from({ length: 300 }, (_, index) => {
      return { partition: index % 3, key: keyOf("b", `${index}`), row: new Uint8Array(5) };
    });
    database.hasChecksums = hasChecksums;
    const rows = writes
      .map(({ partition, key }) => (hasChecksums ? rowKey : leafKeyOf)(partition, key))
      .sort()
      .map(parseKey)
      .map(({ partition, key }) => rowKey(partition, key));
    const writer = (await openOrdered(database, dir)).start(events);
    writer.write(writes, 1);
    await new Promise<void>((closed) => writer.close(closed));
    database.corrupt(rows.at(-1)!);

    /** Runs a boot until its scrub has ended, or has read this many slices. */
    const scrub = async (slicesMax: number): Promise<[string[], number | undefined]> => {
      const opened = await openEngine(dir, settings);
      takeReadRows(database);
      let slices = 0;
      const job = {
        readyAt: 0,
        charge: (): void => void (job.readyAt = ++slices < slicesMax ? 0 : performance.now() + 1e9),
      };
      opened.start(events, () => job as unknown as BackgroundJob);
      while (job.readyAt === 0 && opened.lastScrub === undefined) await nextTick();
      await opened.close();
      return [takeReadRows(database), opened.lastScrub?.damagedRows];
    };
    const [before] = await scrub(10);
    assert.ok(before.length > 100 && before.length < 200, `${before.length} rows were read`);
    assert.deepEqual(await scrub(Infinity), [rows.slice(before.length), 1]);
    assert.deepEqual(await scrub(Infinity), [rows, 1], "the next scrub starts at the beginning");

    database.corrupt(rows[0]!);
    await scrub(10);
    assert.deepEqual(await scrub(Infinity), [rows, 2], "a restart has hidden a damaged row");
  });
}

for (const kind of ["plain", "tuple"] as const) {
  test(`ordered engine: a prefix scan of ${kind} keys reads few other rows`, async (t) => {
    const engine = new MemoryDatabase();
    const node = { id: "n1", listen: "127.0.0.1:0", dataDir: temporaryDirectory(t) };
    const storage = { engine, reserveBytes: 65_536 };
    await using db = await open({ node: { ...node, partitions: PARTITIONS, storage } });
    while ((await db.status())[0]!.storage!.scrub === null) await nextTick();
    const bucket = db.bucket("b");
    const names = Array.from({ length: 2_000 }, (_, index) => `${index % 100}-${index}`);
    const keyFor = (name: string): string | string[] => (kind === "plain" ? name : name.split("-"));
    for (let from = 0; from < names.length; from += 500) {
      await Promise.all(
        names.slice(from, from + 500).map((name) => bucket.put(keyFor(name), 1, PATIENT)),
      );
    }
    takeReadRows(engine);
    const prefix = kind === "plain" ? "42-" : ["42"];
    const found = await bucket.scan({ prefix, ...PATIENT }).toArray();
    const expected = names.filter((name) => name.startsWith("42-")).map(keyFor);
    assert.deepEqual(found.map(({ key }) => String(key)).sort(), expected.map(String).sort());
    const { length } = takeReadRows(engine);
    t.diagnostic(`${length} rows read, ${found.length} returned`);
    // A scan reads past the keys in each partition.
    assert.ok(length <= 2 * (found.length + PARTITIONS), `${length} rows were read`);
  });
}
