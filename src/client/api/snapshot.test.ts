import assert from "node:assert/strict";
import { test } from "node:test";
import { keyOf } from "../../core/model/keys/key.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { readKey } from "./snapshot.ts";

/** Reads a field of a map with a request that fails. */
async function partsAfter(error: GrammeError): Promise<unknown> {
  const read = { key: keyOf("orders", "17"), names: new Set(["name"]), expiresMs: undefined };
  const change = await readKey({ ...read, dataType: "hash" }, () => Promise.reject(error));
  return change.kind === "collection" && change.parts;
}

test("snapshot: a collection that another type has replaced has none of its parts", async () => {
  const parts = await partsAfter(new GrammeError("WRONG_TYPE", "the key holds a text"));
  assert.deepEqual(parts, new Map([["name", undefined]]));
});

test("snapshot: a read that fails does not report the parts as removed", async () => {
  const error = new GrammeError("QUORUM_NOT_MET", "a replica is down");
  await assert.rejects(partsAfter(error), error);
});
