import assert from "node:assert/strict";
import { test } from "node:test";
import { Catalogue } from "../../model/buckets/catalogue.ts";
import type { Layout } from "../../model/ring/layout.ts";
import { SettingsHistory } from "./settings-history.ts";

function layoutOf(epoch: number, maxKeys: number): Layout {
  return { epoch, catalogue: Catalogue.EMPTY.with("a", { maxKeys }) } as Layout;
}

test("settings history: a change concerns its bucket, and a missed layout every bucket", () => {
  const history = new SettingsHistory(layoutOf(1, 1));
  history.onAdopted(layoutOf(2, 2), layoutOf(1, 1));
  history.onAdopted(layoutOf(3, 2), layoutOf(2, 2));
  assert.deepEqual([history.changedAt("a"), history.changedAt("b")], [2, 1]);
  history.onAdopted(layoutOf(5, 2), layoutOf(3, 2));
  assert.deepEqual([history.changedAt("a"), history.changedAt("b")], [5, 5]);
});
