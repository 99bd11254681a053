import assert from "node:assert/strict";
import { test } from "node:test";
import { stateAt } from "../../core/feed/cursor.ts";
import { setImmediate as nextTurn } from "node:timers/promises";
import { setFlagsFromString } from "node:v8";
import { runInNewContext } from "node:vm";
import type { RowBackend } from "../scan/row-backend.ts";
import { formatCursor, JournalReader } from "./journal-reader.ts";

test("journal reader: keeps nothing of the waits that have ended", async () => {
  const cursor = formatCursor({ journal: "b", time: 1, ...stateAt(1), members: new Map() });
  const reader = await JournalReader.open({} as RowBackend, { journal: "b", leaseMs: 0, cursor });
  const timers: WeakRef<NodeJS.Timeout>[] = [];
  // A mock would keep the timers itself.
  const original = setTimeout;
  globalThis.setTimeout = ((callback: () => void, ms: number) => {
    const timer = original(callback, ms);
    timers.push(new WeakRef(timer));
    return timer;
  }) as typeof setTimeout;
  try {
    while (timers.length < 10) await reader.pause(2);
  } finally {
    globalThis.setTimeout = original;
  }
  await nextTurn();
  setFlagsFromString("--expose-gc");
  (runInNewContext("gc") as () => void)();
  assert.equal(timers.filter((timer) => timer.deref() !== undefined).length, 0);
  reader.close();
});
