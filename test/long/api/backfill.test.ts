/** Tests `backfill`, and the warning that a new index needs one. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as v from "valibot";
import { json, type LinearizableBucket, open } from "gramme";

const USER = v.object({ name: v.string(), plan: v.optional(v.string(), "free") });

test("backfill: an index on a default warns, and then finds the old values", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  await using db = await open({ memory: true });
  const [raw, users] = [db.bucket("users"), db.bucket("users", json(USER))];
  await raw.put("old", { name: "Ada", age: 3 }, { ttlMs: 600_000 });
  await raw.put("large", { name: "x".repeat(100_000) });
  const { version } = await raw.put("current", { plan: "pro", name: "Bob" });
  await raw.put("invalid", { name: 1 });
  await raw.counter("counter").add();
  await raw.memberSet("set").add("member");
  const indexes = { byPlan: { paths: ["plan"] }, byName: { paths: ["name"] } } as const;
  const { byPlan } = await users.configureIndexes(indexes);
  assert.equal(await byPlan.count({ prefix: ["free"] }), 0);
  assert.equal(warn.mock.callCount(), 1);
  assert.match(String(warn.mock.calls[0]!.arguments[0]), /index byPlan of users .* backfill\(\)/);

  const progress: unknown[] = [];
  const counts = await users.backfill({ onProgress: (each) => progress.push(each) });
  assert.deepEqual(counts, { checked: 4, rewritten: 2, rejected: 1 });
  assert.deepEqual(progress, [counts]);
  assert.equal(await byPlan.count({ prefix: ["free"] }), 2);
  assert.deepEqual(await raw.get("old"), { name: "Ada", plan: "free", age: 3 });
  assert.ok((await raw.ttl("old"))! <= 600_000);
  assert.equal((await raw.getVersioned("current")).version, version);
  assert.equal((await users.backfill()).rewritten, 0);
});

test("backfill: it undoes no write or delete that follows its read", async () => {
  await using db = await open({ memory: true });
  const raw = db.bucket("users");
  const writes: Promise<unknown>[] = [];
  const reads = new Map<string, number>();
  const upgrade = (user: { name: string; plan?: string }): unknown => {
    if (user.plan !== undefined) return user;
    const { name } = user;
    reads.set(name, (reads.get(name) ?? 0) + 1);
    // The first read is that of the scan, and the second one that of the conditional write.
    if (reads.get(name) === 2) {
      writes.push(name === "put" ? raw.put(name, { name, plan: "pro" }) : raw.delete(name));
    }
    return user;
  };
  for (const name of ["put", "deleted"]) await raw.put(name, { name });
  const counts = await db.bucket("users", json(USER, { upgrade })).backfill();
  await Promise.all(writes);
  assert.deepEqual(counts, { checked: 2, rewritten: 0, rejected: 0 });
  assert.deepEqual(await raw.scan().toArray(), [
    { key: "put", value: { name: "put", plan: "pro" } },
  ]);
});

test("backfill: it stops at its signal, and a second call does the rest", async () => {
  await using db = await open({ memory: true });
  const keys = Array.from({ length: 300 }, (_, index) => `user-${index}`);
  await db.bucket("users").batch(keys.map((key) => ({ type: "put", key, value: { name: key } })));
  const [users, stop] = [db.bucket("users", json(USER)), new AbortController()];
  const stopped = users.backfill({ signal: stop.signal, onProgress: () => stop.abort() });
  await assert.rejects(stopped, { code: "ABORTED" });
  const { checked, rewritten } = await users.backfill();
  assert.ok(checked === 300 && rewritten > 0 && rewritten <= 200, `${rewritten} of ${checked}`);
});

test("backfill: a Dynamo bucket refuses it", async () => {
  await using db = await open({ memory: true });
  const untyped = db as unknown as LinearizableBucket<unknown>;
  await assert.rejects(untyped.backfill(), { code: "KIND_MISMATCH" });
});
