/** Bursts of calls, and pauses of the calling process, with default settings. */
import assert from "node:assert/strict";
import { test } from "node:test";
import { bytes, open, type Store } from "gramme";
import { connect } from "gramme/client";
import { LocalCluster } from "../support/local-cluster.ts";

const VALUE = new Uint8Array(100);

function putMany(store: Store, length: number): Promise<unknown>[] {
  const bucket = store.bucket("burst", bytes);
  return Array.from({ length }, (_, index) => bucket.put(`k${index}`, VALUE));
}

test("bursts: an embedded store completes 100,000 puts, even if it is closed at once", async () => {
  const store = await open({ memory: true });
  await Promise.all([...putMany(store, 100_000), store.close()]);
});

test("bursts: a remote store completes 100,000 puts, unless its options limit the queue", async (t) => {
  const cluster = await LocalCluster.start({ count: 1 });
  t.after(() => cluster.stop());
  await using store = await connect(cluster.addresses);
  await Promise.all(putMany(store, 100_000));
  await using limited = await connect(cluster.addresses, { inFlightMax: 2, inFlightBytesMax: 65_536 });
  await Promise.all(putMany(limited, 50));
  await assert.rejects(Promise.all(putMany(limited, 100)), { code: "OVERLOADED" });
});
