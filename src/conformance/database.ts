/**
 * Tests the methods of an `EngineDatabase` directly. The other tests reach them only through the
 * group committer, which hides some mistakes and makes others hard to diagnose.
 */
import assert from "node:assert/strict";
import { test } from "node:test";
import type { EngineDatabase, StorageEngine } from "../server/disk/engines/storage-engine.ts";
import { bytes } from "./engine-harness.ts";
import { temporaryDirectory } from "./engine-on-disk.ts";

export function testDatabase(name: string, load: () => Promise<StorageEngine>): void {
  const withDatabase = async (body: (database: EngineDatabase) => Promise<void>): Promise<void> => {
    const database = await (await load()).open(temporaryDirectory());
    try {
      await body(database);
    } finally {
      await database.close();
    }
  };

  void test(`${name}: get returns completed writes synchronously, in stable arrays`, () =>
    withDatabase(async (database) => {
      const [one, other] = [bytes(1), bytes(2)];
      assert.equal(database.get(one), undefined);
      await database.write([
        { type: "put", key: one, value: bytes(1, 1) },
        { type: "put", key: other, value: bytes(2, 2) },
      ]);
      const first = database.get(one);
      assert.deepEqual(plain(database.get(other)), bytes(2, 2));
      await database.write([
        { type: "put", key: one, value: bytes(3, 3) },
        { type: "del", key: other },
        { type: "del", key: bytes(3) },
      ]);
      assert.deepEqual(plain(database.get(one)), bytes(3, 3));
      assert.equal(database.get(other), undefined);
      if (database.getLater !== undefined) {
        assert.deepEqual(plain(await database.getLater(one)), bytes(3, 3));
        assert.equal(await database.getLater(other), undefined);
      }
      assert.deepEqual(plain(first), bytes(1, 1), "an array that get returned was modified");
    }));

  void test(`${name}: entries returns a range in byte order, in both directions`, () =>
    withDatabase(async (database) => {
      const sorted = [[0], [0, 0], [0, 0, 1], [0, 255], [1], [0x7f], [0x80], [255], [255, 0]];
      const all = sorted.map((key) => bytes(...key));
      const deleted = bytes(2);
      await database.write(
        [deleted, ...all.toReversed()].map((key) => ({ type: "put", key, value: key })),
      );
      await database.write([{ type: "del", key: deleted }]);
      for (const gte of [...all, deleted]) {
        for (const lt of [...all, bytes(255, 255)]) {
          if (Buffer.compare(gte, lt) >= 0) continue;
          const inside = all.filter(
            (key) => Buffer.compare(key, gte) >= 0 && Buffer.compare(key, lt) < 0,
          );
          for (const reverse of [false, true]) {
            for (const limit of [1, 2, 100]) {
              const found = database.entries({ gte, lt, reverse, limit });
              await database.prefetch?.({ gte, lt, reverse, limit });
              const expected = (reverse ? inside.toReversed() : inside).slice(0, limit);
              assert.deepEqual(
                found.map(({ key }) => plain(key)),
                expected,
              );
              assert.deepEqual(
                found.map(({ value }) => plain(value)),
                expected,
              );
            }
          }
        }
      }
    }));

  void test(`${name}: databases in different directories are independent`, () =>
    withDatabase(async (database) => {
      await database.write([{ type: "put", key: bytes(1), value: bytes(1) }]);
      await withDatabase(async (other) => assert.equal(other.get(bytes(1)), undefined));
    }));
}

/** A database may return Buffers. */
function plain(value: unknown): Uint8Array {
  assert.ok(value instanceof Uint8Array, "expected a Uint8Array");
  return new Uint8Array(value);
}
