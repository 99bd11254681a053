import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { createEntry } from "../../../core/model/causality/context.ts";
import { encodeRecord } from "../../../core/model/causality/record-codec.ts";
import { KEY_TTL, CausalRecord, REGISTER } from "../../../core/model/causality/record.ts";
import { ttlPayload } from "../../../core/model/causality/register.ts";
import { decodeMutation } from "../../../core/model/crdt/mutation.ts";
import type { StoredOutcome } from "../../../core/protocol/outcomes.ts";
import { open } from "../../../index.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { ScriptedBackend, STORED } from "../../request/scripted-backend.test.ts";
import { Store } from "../store.ts";

test("counter: counts every increment, and a plain get returns the total", async () => {
  await using db = await open({ memory: true });
  const visits = db.counter("visits");
  assert.equal(await visits.value(), 0);
  const answers = await Promise.all(Array.from({ length: 50 }, () => visits.add()));
  assert.equal(new Set(answers).size, 50, "each caller gets a distinct total");
  assert.equal(await visits.add(-0.5), 49.5);
  assert.equal(await db.get("visits"), 49.5);
  await db.put("visits", 7);
  assert.equal(await visits.add(3), 10);
  await visits.reset();
  assert.equal(await visits.value(), 0);
  assert.equal(await db.get("visits"), undefined);
});

test("set, map, sorted set: parts are added and removed independently", async () => {
  await using db = await open({ memory: true });
  const online = db.set("online");
  assert.equal(await online.add(["ada", "grace", "ada"]), 2);
  assert.equal(await online.add("ada"), 0);
  assert.equal(await online.delete(["grace", "nobody"]), 1);
  assert.deepEqual(await online.members(), new Set(["ada"]));
  assert.equal(await online.has("grace"), false);

  const user = db.map("user");
  await Promise.all([
    user.set("name", { first: "Zoë" }),
    user.set("", "no name"),
    user.add("n", 2),
  ]);
  assert.deepEqual(await user.get("name"), { first: "Zoë" });
  assert.equal(await user.add("n", 3), 5);
  assert.equal(await user.delete(""), true);
  await user.set("half \ud800", 1);
  assert.equal(
    await user.get("half \ud800"),
    1,
    "a field with a lone surrogate is found under its encoded name",
  );
  assert.equal(await user.delete("half \ud800"), true);
  assert.deepEqual(Object.fromEntries(await user.entries()), { name: { first: "Zoë" }, n: 5 });

  const points = db.sortedSet("points");
  await points.set("b", 2);
  await points.set("a", 2);
  assert.equal(await points.add("c", 1.5), 1.5);
  assert.deepEqual(await points.entries({ reverse: true, limit: 2 }), [
    ["b", 2],
    ["a", 2],
  ]);
  assert.equal(await points.score("nobody"), undefined);
});

test("collections: expiry follows the node's clock, not the client's", async () => {
  const actor = { high: 1, low: 1, epoch: 1 };
  const value = { ...actor, n: 1, kind: REGISTER, path: "ma", payload: new Uint8Array(8) };
  const life = { ...actor, n: 2, kind: KEY_TTL, path: "!", payload: ttlPayload(1) };
  const parts = encodeRecord(new CausalRecord([createEntry(actor, 2)], [value, life]));
  const receipt = { ...(STORED as StoredOutcome).receipt };
  const backend = new ScriptedBackend(() => ({
    kind: "parts",
    parts,
    context: EMPTY_BYTES,
    receipt,
  }));
  const set = new Store({ backend, rows: backend, status: async () => [] }).set("k");
  assert.deepEqual(await set.members(), new Set(["a"]));
  await set.expire(1_000);
  const { steps } = decodeMutation(backend.requests[1]!.value)!;
  assert.deepEqual(steps, [{ kind: "expire-after", ms: 1_000 }]);
});

test("collections: a plain value does not inherit the TTL of a sibling collection", async () => {
  await using db = await open({ memory: true });
  const siblings = db.bucket("siblings", undefined, { mode: "siblings" });
  await siblings.counter("k").add();
  await siblings.counter("k").expire(50);
  await siblings.put("k", 7);
  await sleep(60);
  assert.notEqual(await siblings.get("k"), undefined);
});

test("collections: a key has one type, and can be reused after it expires", async () => {
  await using db = await open({ memory: true });
  await db.set("k").add("x");
  const isWrong = (error: unknown): boolean => GrammeError.is(error, "WRONG_TYPE");
  await assert.rejects(db.map("k").set("f", 1), isWrong);
  await assert.rejects(db.counter("k").value(), isWrong);
  await db.set("k").expire(20);
  while ((await db.set("k").members()).size > 0) await sleep(5);
  await db.map("k").set("f", 1);
  await db.delete("k");
  assert.equal(await db.map("k").get("f"), undefined);
  await db.set("k").add("x");
  await db.set("k").expire(1);
  while (await db.set("k").has("x")) await sleep(1);
  assert.equal(await db.delete("k"), false, "an expired key does not count as existing");
  const cas = db.bucket("registers", undefined, { mode: "cas" });
  await assert.rejects(cas.counter("k").add(), (error) => GrammeError.is(error, "INVALID_REQUEST"));
});
