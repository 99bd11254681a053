/** Waits for a cluster that replaces its dead nodes. */
import assert from "node:assert/strict";
import { connect, type Store } from "gramme/client";
import { eventually } from "../../support/eventually.ts";
import type { GrowingCluster } from "../../support/clusters/growing-cluster.ts";

export const WITHIN_MS = 90_000;
export const KEYS = 100;
/** It is long enough for a node to start on a busy machine. */
export const ownArgs = (): readonly string[] => ["--replace-after", "10s"];

/** Each attempt has a new client, which knows the current layout. */
function until(
  cluster: GrowingCluster,
  by: number,
  check: (store: Store) => unknown,
): Promise<void> {
  const attempt = async (): Promise<void> => {
    const store = await connect([cluster.addresses[by]!]);
    try {
      await check(store);
    } finally {
      await store.close();
    }
  };
  return eventually("the cluster has settled", attempt, WITHIN_MS, 500);
}

/** Waits until these are the members, and no change is running. */
export function expectMembers(cluster: GrowingCluster, by: number, ids: string): Promise<void> {
  return until(cluster, by, (store) => {
    const { change, nodes } = store.layout();
    assert.deepEqual([nodes.map(({ id }) => id).join(" "), change], [ids, null]);
  });
}

/** Waits until the members store this many rows together, including tombstones. */
export function expectRows(cluster: GrowingCluster, by: number, count: number): Promise<void> {
  return until(cluster, by, async (store) => {
    const rows = (await store.status()).map(({ keys }) => keys);
    assert.equal(
      rows.reduce((sum, each) => sum + each),
      count,
    );
  });
}
