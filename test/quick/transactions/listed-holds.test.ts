/** What a replica concludes from the holds in the last two entries of its log. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { EMPTY_BYTES } from "#src/core/base/bytes.ts";
import { type LogStore, PartitionLog } from "#src/core/commit-log/log-store.ts";
import { LoggedIntents } from "#src/core/commit-log/logged-intents.ts";
import { type LogEntry, NO_ENTRY } from "#src/core/commit-log/messages.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import type { Layout } from "#src/core/model/ring/layout.ts";
import { slotOf } from "#src/core/model/ring/slot.ts";
import { NO_BALLOT } from "#src/core/protocol/ballot.ts";
import type { ScopeHold } from "#src/core/protocol/cross-partition.ts";

const KEY = keyOf("a", "{x}1");
const ROWS = [{ key: KEY, delta: EMPTY_BYTES, result: EMPTY_BYTES }];

function holdOf(attempt: number, scope: number, ...buckets: readonly string[]): ScopeHold {
  return { attempt, scope, buckets, decisionKey: KEY };
}

function entryOf(...holds: readonly ScopeHold[]): LogEntry {
  // An acceptor decodes each entry by itself, so no two entries share the object of a hold.
  return { ...NO_ENTRY, rows: ROWS, holds: structuredClone(holds) };
}

/** The replica has none of the intents. */
function replica() {
  const log = new PartitionLog(0);
  const layout = { partitioner: { groupPartitionOf: () => undefined } } as unknown as Layout;
  const store = { log: () => log } as unknown as LogStore;
  const intents = new LoggedIntents(store, { get: () => undefined }, () => layout);
  const accept = (previous: LogEntry, entry: LogEntry): void => {
    log.tail = { ballot: NO_BALLOT, sequence: 1, previous, entry };
  };
  return { log, intents, accept };
}

test("rule X11: a hold is unfinished until the entry that ends it is in the rows", () => {
  const { log, accept } = replica();
  const [ended, kept, taken] = [holdOf(1, 1, "a"), holdOf(1, 2, "a"), holdOf(2, 3, "a")];
  accept(entryOf(ended, kept), entryOf(kept, taken));
  assert.deepEqual(log.unfinished, [kept, taken, ended]);
  log.isMerged = true;
  assert.deepEqual(log.unfinished, [kept, taken]);
});

test("listed holds: a finish without rows needs no further entry to end its hold", () => {
  const { log, accept } = replica();
  accept(entryOf(holdOf(1, 1, "a")), NO_ENTRY);
  assert.deepEqual(log.unfinished, []);
});

test("rule X11: a reader waits for each hold that it has found, and for no later one", () => {
  const { intents, accept } = replica();
  const [first, second] = [holdOf(1, 1, "other", "a"), holdOf(1, 2, "b")];
  accept(entryOf(first), entryOf(second, holdOf(2, 3, "other"), holdOf(3, 4)));
  const held = intents.watch([0], (bucket) => bucket !== "other");
  const buckets = (): readonly string[] => held().map(({ bucket }) => bucket);
  assert.deepEqual(buckets(), ["b", "a"]);
  accept(entryOf(second), entryOf(holdOf(4, 1, "a")));
  assert.deepEqual(buckets(), ["b"]);
  accept(entryOf(holdOf(4, 1, "a")), entryOf(holdOf(5, 2, "b")));
  assert.deepEqual(buckets(), []);
});

test("rule X11: an intent that a replica lacks blocks the keys of its scope and its buckets", () => {
  const { intents, accept } = replica();
  accept(NO_ENTRY, entryOf(holdOf(1, slotOf(KEY), "a")));
  const keys = [KEY, keyOf("a", "{x}2"), keyOf("a", "{y}1"), keyOf("b", "{x}1")];
  assert.deepEqual(
    keys.map((key) => intents.mayWrite(0, key)),
    [true, true, false, false],
  );
});
