import assert from "node:assert/strict";
import { test } from "node:test";
import type { EventEntry } from "../../core/node/reports/cluster-view.ts";
import { mergeEvents } from "./cluster-monitor.ts";

function entry(node: string, time: number): EventEntry {
  return { node, time, level: "info", kind: "peer-connected", message: "n0 and n1 are connected." };
}

test("cluster monitor: an event of several nodes is listed once, but a repeat is kept", () => {
  const merged = mergeEvents([
    [entry("n0", 30), entry("n0", 10)],
    [entry("n1", 31), entry("n1", 11)],
  ]);
  assert.deepEqual(merged, [entry("n0", 30), entry("n0", 10)]);
});
