/** Calls that a standalone node serves with no request, or with few turns of the event loop. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import { json, open, text } from "gramme";
import { temporaryDirectory } from "#src/server/disk/temporary-directory.fixture.ts";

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

/** Returns the number of turns of the event loop that end while `run` is pending. */
async function turnsOf(run: () => Promise<unknown>): Promise<number> {
  // The end of a tick that is already scheduled would save `run` a turn.
  for (let count = 0; count < 3; count++) await nextTurn();
  let turns = 0;
  const count = (): void => {
    turns++;
    immediate = setImmediate(count);
  };
  let immediate = setImmediate(count);
  await run();
  clearImmediate(immediate);
  return turns;
}

test("local reads: they cover a value with a TTL and one that a transaction wrote", async () => {
  await using db = await open({ memory: true });
  const sessions = db.bucket("sessions", text);
  await sessions.put("expiring", "a", { ttlMs: 3_600_000 });
  await db.put("expiring", "b", { ttlMs: 3_600_000 });
  await sessions.transaction((tx) => tx.put("written", "c"));
  await sessions.transaction((tx) => tx.put("both", "d", { ttlMs: 3_600_000 }));
  for (const [get, value] of [
    [() => sessions.get("expiring"), "a"],
    [() => db.get("expiring"), "b"],
    [() => sessions.get("written"), "c"],
    [() => sessions.get("both"), "d"],
  ] as const) {
    assert.equal(await turnsOf(async () => assert.equal(await get(), value)), 0);
  }
});

test("local reads: a value expires although the node has had no input since", async () => {
  await using db = await open({ memory: true });
  const sessions = db.bucket("sessions", text);
  await sessions.put("k", "v", { ttlMs: 30 });
  await nextTurn();
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 40);
  assert.equal(await sessions.get("k"), undefined);
});

test("local reads: a get follows a put that waits for its run", async (t) => {
  await using db = await open({ dataDir: temporaryDirectory(t) });
  const users = db.bucket("users", text);
  for (let round = 0; round < 20; round++) {
    // While this put waits for the disk, the next one waits for others that may share its run.
    const running = users.put("other", "v");
    await nextTurn();
    const [, value] = await Promise.all([users.put("k", `${round}`), users.get("k"), running]);
    assert.equal(value, `${round}`);
  }
});

test("local reads: a transaction checks the version that it has read", async () => {
  await using db = await open({ memory: true });
  const counts = db.bucket("counts", json<number>());
  await counts.put("k", 0, { ttlMs: 3_600_000 });
  const add = (): Promise<void> =>
    counts.transaction(async (tx) => tx.put("k", (await tx.get("k"))! + 1));
  assert.ok((await turnsOf(add)) <= 1);
  await Promise.all(Array.from({ length: 9 }, add));
  assert.equal(await counts.get("k"), 10);
});

test("local reads: an index match has the version of a get", async () => {
  await using db = await open({ memory: true });
  const users = db.bucket("users", json<{ age: number }>());
  const { byAge } = await users.configureIndexes({ byAge: { paths: ["age"] } });
  await users.transaction((tx) => tx.put("ada", { age: 36 }, { ttlMs: 3_600_000 }));
  const [match] = await byAge.range({ prefix: [36] }).toArray();
  const { version } = await users.getVersioned("ada", { timeoutMs: 5_000 });
  assert.deepEqual({ ...match }, { key: "ada", value: { age: 36 }, version });
});

test("a scan of one node gets only the values that its listing cannot carry", async () => {
  await using db = await open({ memory: true });
  const large = "x".repeat(100_000);
  for (const bucket of [db.bucket("users", text), db.bucket("default", text)]) {
    await bucket.put("plain", "a");
    await bucket.put("empty", "");
    await bucket.put("expiring", "b", { ttlMs: 3_600_000 });
    await bucket.put("expired", "c", { ttlMs: 1 });
    await bucket.put("large", large);
    await sleep(5);
    const reads = async (): Promise<number> => (await db.status())[0]!.requests.reads;
    const before = await reads();
    const entries = (await bucket.scan().toArray()).map(({ key, value }) => [key, value]);
    assert.deepEqual(Object.fromEntries(entries), { plain: "a", empty: "", expiring: "b", large });
    assert.equal((await reads()) - before, 1);
  }
  // A listed value says nothing about a level or a session, so such a scan gets every key.
  for (const options of [{ r: "all" }, { session: true }] as const) {
    const before = (await db.status())[0]!.requests.reads;
    await db.bucket("default", text).scan(options).toArray();
    assert.equal((await db.status())[0]!.requests.reads - before, 4);
  }
});

test("a put that needs no sync takes one turn of the event loop", async (t) => {
  await using db = await open({ dataDir: temporaryDirectory(t), sync: "never" });
  const users = db.bucket("users", text);
  const turns: number[] = [];
  // The first puts start the log, and any put can meet a write in the background.
  for (let count = 0; count < 20; count++) turns.push(await turnsOf(() => users.put("k", "v")));
  assert.ok(turns.filter((count) => count <= 1).length > 10, `turns: ${turns.join()}`);
});

test("the cursor of an index range follows each match, and ends with the last one", async () => {
  await using db = await open({ memory: true });
  const numbers = db.bucket("numbers", json<{ n: number }>());
  const { byN } = await numbers.configureIndexes({ byN: { paths: ["n"] } });
  for (const n of [1, 2, 3]) await numbers.put(`k${n}`, { n });
  const keysAfter = async (cursor: string | undefined): Promise<string> =>
    cursor === undefined
      ? "end"
      : (await byN.range({ cursor }).toArray()).map(({ key }) => key).join();
  for (const limit of [undefined, 2, 3, 4]) {
    const range = byN.range({ limit });
    const rests = [await keysAfter(range.cursor)];
    for await (const _ of range) rests.push(await keysAfter(range.cursor));
    assert.deepEqual(rests, ["k1,k2,k3", "k2,k3", "k3", "end"].slice(0, (limit ?? 3) + 1));
  }
});

test("a scan with listed values stops soon after its signal is aborted or its store closes", async () => {
  for (const code of ["ABORTED", "CLOSED"]) {
    await using db = await open({ memory: true });
    const users = db.bucket("users", text);
    await users.batch(
      Array.from({ length: 100 }, (_, at) => ({ type: "put", key: `k${at}`, value: "" })),
    );
    const controller = new AbortController();
    let count = 0;
    await assert.rejects(
      async () => {
        for await (const _ of users.scan({ signal: controller.signal })) {
          count++;
          if (code === "ABORTED") controller.abort();
          else await db.close();
        }
      },
      { code },
    );
    assert.ok(count <= 16, `${count} entries`);
  }
});
