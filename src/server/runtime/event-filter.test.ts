import assert from "node:assert/strict";
import { test } from "node:test";
import type { Key } from "../../core/model/keys/key.ts";
import { nodeId } from "../../core/model/node-id.ts";
import type { EventEntry, EventFilter } from "../../core/node/reports/cluster-view.ts";
import { filterEvents, type StoredEntry, subjectsOf } from "./event-filter.ts";
import type { NodeEvent } from "./events.ts";

function stored(event: NodeEvent, level: EventEntry["level"], message: string): StoredEntry {
  const entry = { time: 0, node: "n0", level, kind: event.kind, message };
  return { entry, subjects: subjectsOf(event) };
}

test("event filter: every condition applies before the limit", () => {
  const all = [
    stored({ kind: "peer-lost", peer: nodeId("n1") }, "warn", "Lost n1."),
    stored({ kind: "peer-lost", peer: nodeId("n10") }, "warn", "Lost n10."),
    stored({ kind: "hint-stored", key: "a/b" as Key, target: nodeId("n2~p1") }, "info", "Stored."),
  ];
  const newest = (filter: EventFilter): string | undefined =>
    filterEvents(all, filter, 1).events[0]?.message;
  assert.equal(newest({ node: "n0" }), "Stored.");
  assert.equal(newest({ node: "n2" }), "Stored.");
  assert.equal(newest({ node: "n1" }), "Lost n1.");
  for (const filter of [{ level: "warn" }, { kind: "peer-lost" }, { text: "lost N" }] as const) {
    assert.equal(newest(filter), "Lost n10.");
  }
  assert.equal(newest({ node: "n2", level: "warn" }), undefined);
  assert.deepEqual(filterEvents(all, { level: "error" }, 1), {
    events: [],
    kinds: ["peer-lost", "hint-stored"],
  });
});
