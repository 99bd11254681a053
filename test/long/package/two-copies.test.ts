/** Passes values between two copies of the package: its modules, and its bundle. */
import assert from "node:assert/strict";
import { test } from "node:test";
import * as first from "gramme";
import * as v from "valibot";

const second = (await import(
  new URL("../../../bundle/index.js", import.meta.url).href
)) as typeof first;

test("two copies: each recognizes the errors of the other, and no others", () => {
  assert.notEqual(first.GrammeError, second.GrammeError);
  const error: unknown = new first.GrammeError("CONFLICT", "the key has changed");
  assert.ok(!second.GrammeError.is(error, "CLOSED"));
  assert.ok(second.GrammeError.is(error, "CONFLICT"));
  assert.ok(error instanceof second.GrammeError);
  for (const other of [null, "CONFLICT", new Error(), { name: "GrammeError", code: "CONFLICT" }]) {
    assert.ok(!second.GrammeError.is(other));
  }

  class ApplicationError extends second.GrammeError {}
  assert.ok(first.GrammeError.is(new ApplicationError("CLOSED", "the shop is closed")));
  assert.ok(!(error instanceof ApplicationError));
});

test("two copies: a store accepts the codecs, contexts and DELETE of the other", async () => {
  await using db = await first.open({ memory: true });
  const ages = db.bucket("ages", second.json(v.pipe(v.number(), v.minValue(0))));
  await assert.rejects(ages.put("ada", -1), (error) => {
    return second.GrammeError.is(error, "CODEC_FAILED") && error.issues?.length === 1;
  });
  await ages.put("ada", 36);
  await ages.update("ada", () => second.DELETE);
  assert.equal(await ages.get("ada"), undefined);

  const carts = db.bucket("carts", second.text, { conflicts: "siblings" });
  const { context } = await carts.put("ada", "tea");
  await carts.put("ada", "milk", { context: second.Context.parse(context.toString()) });
  assert.deepEqual((await carts.getSiblings("ada")).values, ["milk"]);
});

test("two copies: a transaction refuses a call that bypasses tx through the other", async () => {
  await using db = await first.open({ memory: true });
  await using other = await second.open({ memory: true });
  const seats = db.bucket("seats", first.text);
  await assert.rejects(
    seats.transaction(() => other.put("ticket", 17)),
    /without tx/,
  );
  await seats.transaction((tx) => tx.outside(() => other.put("ticket", 17)));
});
