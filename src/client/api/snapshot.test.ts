import assert from "node:assert/strict";
import { test } from "node:test";
import type { PartsRead } from "../../core/feed/part-reads.ts";
import { keyOf } from "../../core/model/ring/key.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { CollectionHandle } from "./collections/collection-handle.ts";
import { readParts } from "./snapshot.ts";

/** Reads a field of a map, whose journal entry had a value, with a request that fails. */
async function partsAfter(error: GrammeError): Promise<PartsRead["parts"]> {
  const parts: PartsRead["parts"] = new Map([["name", Uint8Array.of(1)]]);
  const handle = new CollectionHandle("hash", () => Promise.reject(error));
  await readParts({ key: keyOf("orders", "17"), dataType: "hash", parts }, handle, {});
  return parts;
}

test("snapshot: a collection that another type has replaced has none of its parts", async () => {
  const parts = await partsAfter(new GrammeError("WRONG_TYPE", "the key holds a text"));
  assert.deepEqual(parts, new Map([["name", undefined]]));
});

test("snapshot: a read that fails does not report the parts as removed", async () => {
  const error = new GrammeError("QUORUM_NOT_MET", "a replica is down");
  await assert.rejects(partsAfter(error), error);
});
