import assert from "node:assert/strict";
import { test } from "node:test";
import { DeadlineWheel } from "../../base/deadlines.ts";
import { createEntry } from "../../model/causality/context.ts";
import { encodeRecord } from "../../model/causality/record-codec.ts";
import { deleteDelta } from "../../model/causality/record.ts";
import { keyOf } from "../../model/keys/key.ts";
import { DEFAULT_COLLECTIONS_CONFIG } from "./config.ts";
import type { CollectionsEnv } from "./env.ts";
import { LoadedCollection } from "./loaded-collection.ts";

test("loaded collection: a write on top of a discarded write counts as a rollback", () => {
  const env = {
    config: DEFAULT_COLLECTIONS_CONFIG,
    deadlines: new DeadlineWheel(),
    store: { record: () => undefined, range: () => [] },
  } as unknown as CollectionsEnv;
  const collection = new LoadedCollection(env, 0, keyOf("b", "k"), () => {});
  collection.whenDigestsLoaded(0, () => {});
  const [stored, discarded, next] = [1, 2, 3].map((counter) =>
    encodeRecord(deleteDelta([createEntry({ high: 1, low: 1, epoch: 1 }, counter)])),
  );
  collection.onWrite(0, 1, undefined, stored);
  collection.onWrite(0, 1, stored, discarded);
  assert.equal(collection.rollbacks, 0);
  // A full disk discards a write before it reports the failure.
  collection.onWrite(0, 1, stored, next);
  assert.equal(collection.rollbacks, 1);
});
