/** Gets that a standalone node serves during the call, without a turn of the event loop. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { open, text } from "gramme";

test("local reads: a get needs no turn of the event loop, and is counted", async () => {
  await using db = await open({ memory: true });
  await db.put("k", "v");
  await nextTurn();
  assert.equal(await Promise.race([nextTurn("late"), db.get("k")]), "v");
  assert.equal(await db.get("missing"), undefined);
  assert.equal((await db.status())[0]!.requests.reads, 2);
});

test("local reads: a get follows an earlier put that was not awaited", async () => {
  await using db = await open({ memory: true });
  await db.put("k", "old");
  assert.equal((await Promise.all([db.put("k", "new"), db.get("k")]))[1], "new");
});

test("local reads: a loop of gets lets timers run", async () => {
  await using db = await open({ memory: true });
  await db.put("k", "v");
  const timer = { hasRun: false };
  setTimeout(() => (timer.hasRun = true), 5);
  for (let count = 0; count < 1_000_000 && !timer.hasRun; count++) await db.get("k");
  assert.ok(timer.hasRun);
});

test("local reads: expiry, kinds, invalid keys and a closed store have their usual effect", async () => {
  const db = await open({ memory: true });
  await db.put("short", "v", { ttlMs: 1 });
  await db.bucket("locks", text).put("k", "v");
  await sleep(5);
  assert.equal(await db.get("short"), undefined);
  assert.equal(await db.bucket("locks", text).get("k"), "v");
  await assert.rejects(db.get(""), { code: "INVALID_ARGUMENT" });
  await db.close();
  await assert.rejects(db.get("k"), { code: "CLOSED" });
});
