import assert from "node:assert/strict";
import { test } from "node:test";
import { Random } from "../../../core/base/random.ts";
import { temporaryDirectory } from "../temporary-directory.fixture.ts";
import { MemoryDatabase } from "./database.fixture.ts";
import { Database, REMOVED } from "./database.ts";

/** Keys are split after 1,800 and 3,600 bytes. These differ before, at and after those places. */
const STEM_LENGTHS = [1, 1_798, 1_799, 1_800, 3_598, 3_599, 3_600, 4_200];

function randomKey(random: Random): string {
  const end = Array.from({ length: random.integer(4) }, () => random.pick(["\0", "k", "\xff"]));
  return "k".repeat(random.pick(STEM_LENGTHS)) + end.join("");
}

test("database: long keys match a model in both directions, and leave no markers", async (t) => {
  const memory = new MemoryDatabase();
  const database = new Database(memory.open(temporaryDirectory(t)), undefined, () => {});
  const random = new Random("long keys");
  const model = new Map<string, Uint8Array>();
  for (let round = 0; round < 150; round++) {
    const batch = new Map<string, Uint8Array>();
    for (let count = 1 + random.integer(12); count > 0; count--) {
      const isRemoval = random.chance(round % 50 < 25 ? 0.2 : 0.9);
      batch.set(randomKey(random), isRemoval ? REMOVED : Uint8Array.of(round, count));
    }
    await database.commit(batch);
    for (const [key, value] of batch) {
      if (value === REMOVED) model.delete(key);
      else model.set(key, value);
      assert.deepEqual(database.read(key), model.get(key));
    }
    const sorted = [...model].sort(([left], [right]) => (left < right ? -1 : 1));
    for (let range = 0; range < 10; range++) {
      const [from, to] = [randomKey(random), randomKey(random)].sort() as [string, string];
      const inside = sorted.filter(([key]) => key >= from && key < to);
      const limit = random.pick([1, 2, 5, 1_000]);
      assert.deepEqual(database.entries({ from, to }, false, limit), inside.slice(0, limit));
      assert.deepEqual(
        database.entries({ from, to }, true, limit),
        inside.reverse().slice(0, limit),
      );
    }
  }
  assert.ok(memory.stored.size > model.size, "the long keys have markers");
  for (const key of model.keys()) await database.commit(new Map([[key, REMOVED]]));
  assert.equal(memory.stored.size, 0);
});
