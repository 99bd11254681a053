/** Rolling restarts that lose each node's data. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { connect, GrammeError, type Store } from "gramme/client";
import { startCluster } from "../../support/clusters/process-cluster.ts";
import { eventually } from "../../support/eventually.ts";
import { at, freePorts } from "../../support/ports.ts";

const VALUE = "v".repeat(100);
const WRITE_INTERVAL_MS = 5;
const WAIT_MS = 90_000;
const IN_FLIGHT = 256;

async function forEachKey(keys: string[], visit: (key: string) => Promise<unknown>): Promise<void> {
  for (let first = 0; first < keys.length; first += IN_FLIGHT) {
    await Promise.all(keys.slice(first, first + IN_FLIGHT).map(visit));
  }
}

/** Returns the keys whose writes were acknowledged. */
async function writeUntil(store: Store, signal: AbortSignal): Promise<readonly string[]> {
  const written: string[] = [];
  for (let index = 0; !signal.aborted; index++) {
    try {
      await store.put(`load-${index}`, VALUE);
      written.push(`load-${index}`);
    } catch (error) {
      if (!(error instanceof GrammeError)) throw error;
    }
    await sleep(WRITE_INTERVAL_MS);
  }
  return written;
}

for (const engine of ["memory", "log"] as const) {
  test(`refill: a rolling restart gated on /readyz keeps every key, ${engine} engine`, async () => {
    const http = (await freePorts(3)).map(at);
    const isDurable = engine === "log";
    await using cluster = await startCluster({
      isDurable,
      ownArgs: (index) => ["--http", http[index]!],
    });
    await using store = await connect(cluster.addresses);
    const stored = Array.from({ length: 2_000 }, (_, index) => `key-${index}`);
    await forEachKey(stored, (key) => eventually(key, () => store.put(key, VALUE), WAIT_MS));
    const restarts = new AbortController();
    const load = writeUntil(store, restarts.signal);
    try {
      for (const index of cluster.indices) {
        await cluster.kill(index);
        if (isDurable) rmSync(cluster.directory(index), { recursive: true });
        cluster.launch(index);
        const probe = async (): Promise<void> => {
          const response = await fetch(`http://${http[index]}/readyz`);
          assert.equal(response.status, 200, await response.text());
        };
        await eventually(`n${index} is ready`, probe, WAIT_MS, 20);
      }
    } finally {
      restarts.abort();
    }
    const written = await load;
    assert.ok(written.length > 0);
    const check = async (key: string): Promise<void> =>
      assert.equal(await eventually(key, () => store.get(key), WAIT_MS), VALUE, key);
    await forEachKey([...stored, ...written], check);
  });
}
