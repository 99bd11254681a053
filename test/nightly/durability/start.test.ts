/** Measures startup time after a kill. The times are reported as diagnostics, not asserted. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { type Store, text } from "gramme/client";
import { mapConcurrent } from "#src/client/request/map-concurrent.ts";
import { DurableCluster } from "../../support/clusters/durable-cluster.ts";

const VALUE = "v".repeat(100);
const CHUNK = 10_000;

for (const [engine, defaultKeyCount] of [
  ["log", 100_000],
  ["lmdb", 10_000],
  ["rocksdb", 10_000],
] as const) {
  // Set START_KEYS to change the number of keys.
  const keyCount = Number(process.env["START_KEYS"] ?? defaultKeyCount);
  test(`durable: ${engine}: a node with ${keyCount} keys starts after a kill`, async (t) => {
    // The sync policy is irrelevant to this test.
    const sync = engine === "lmdb" ? "always" : "never";
    const args = ["--engine", engine, "--sync", sync];
    const cluster = await DurableCluster.start({ count: 1, args });
    try {
      const writingMs = await timed(async () => {
        await using store = await cluster.connect();
        await fill(store, keyCount);
      });
      await cluster.kill(0);
      const killedMs = await timed(() => cluster.start(0));
      const { keys, storage } = await cluster.status(0);
      assert.equal(keys, keyCount);
      assert.deepEqual([storage!.boot, storage!.findings], ["unclean", ""]);
      await cluster.stop(0);
      const stoppedMs = await timed(() => cluster.start(0));
      t.diagnostic(
        `${engine}: ${keyCount} keys of ${VALUE.length} bytes, written in ${writingMs} ms; ready ` +
          `${killedMs} ms after a start that follows a kill, ${stoppedMs} ms after a stop`,
      );
    } finally {
      await cluster.end();
    }
  });
}

async function timed(run: () => Promise<void>): Promise<number> {
  const startedAt = performance.now();
  await run();
  return Math.round(performance.now() - startedAt);
}

async function fill(store: Store, keyCount: number): Promise<void> {
  const bucket = store.bucket("many", text, { quorums: "strict" });
  for (let from = 0; from < keyCount; from += CHUNK) {
    const count = Math.min(CHUNK, keyCount - from);
    const keys = Array.from({ length: count }, (_, index) => `key ${from + index}`);
    await mapConcurrent(keys, (key) => bucket.put(key, VALUE));
  }
}
