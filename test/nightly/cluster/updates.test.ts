/** Contending updates and deletes from separate clients, against three node processes. */
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { connect, json } from "gramme/client";
import { startCluster } from "../../support/clusters/process-cluster.ts";

const CLIENTS = 8;
const INCREMENTS_PER_CLIENT = 100;
const RACES = 1_000;

const cluster = await startCluster();
const stores = await Promise.all(
  Array.from({ length: CLIENTS }, (_, index) => connect([cluster.addresses[index % 3]!])),
);
after(async () => {
  await Promise.all(stores.map((store) => store.close()));
  await cluster.end();
});

test("updates: no increment is lost", async () => {
  const buckets = stores.map((store) => store.bucket("counts", json<number>()));
  await Promise.all(
    buckets.map(async (counts) => {
      for (let done = 0; done < INCREMENTS_PER_CLIENT; done++) {
        await counts.update("total", (count = 0) => count + 1);
      }
    }),
  );
  assert.equal(await buckets[0]!.get("total"), CLIENTS * INCREMENTS_PER_CLIENT);
});

test("updates: no update revives a deleted key", async () => {
  const buckets = stores.map((store) => store.bucket("sessions", json<{ uses: number }>()));
  for (let index = 0; index < RACES; index++) {
    const key = `session-${index}`;
    const [updater, deleter] = [buckets[index % CLIENTS]!, buckets[(index + 1) % CLIENTS]!];
    await updater.put(key, { uses: 0 });
    // The delete starts with the update's read, just before its write, or just after it.
    let deleting = index % 3 === 0 ? deleter.delete(key) : undefined;
    await updater.update(key, (current) => {
      const defer = index % 3 === 1 ? queueMicrotask : (run: () => void) => process.nextTick(run);
      deleting ??= new Promise((resolve) => defer(() => resolve(deleter.delete(key))));
      return current && { uses: current.uses + 1 };
    });
    await deleting;
    assert.equal(await updater.has(key), false, key);
  }
});
