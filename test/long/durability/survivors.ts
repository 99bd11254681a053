/** Runs commands and checks keys through n0, which outlives the other members. */
import assert from "node:assert/strict";
import { type Store, text } from "gramme/client";
import { gramme } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";

const KEYS = Array.from({ length: 20 }, (_, index) => `key-${index}`);
const PATIENT = { retries: 50, timeoutMs: 10_000 } as const;

/** Runs a command against n0, and returns all of its output on one line. */
export type Run = (
  args: readonly string[],
) => Promise<{ readonly code: unknown; readonly text: string }>;

export async function withCluster(
  count: number,
  use: (cluster: DurableCluster, run: Run) => Promise<void>,
): Promise<void> {
  const cluster = await DurableCluster.start({ count, args: SMALL_RESERVE });
  try {
    await use(cluster, async (args) => {
      const { code, stdout, stderr } = await gramme([...args, "--node", cluster.addresses[0]!]);
      return { code, text: (stdout + stderr).replaceAll(/\s+/g, " ") };
    });
  } finally {
    await cluster.end();
  }
}

export function write(cluster: DurableCluster): Promise<void> {
  return forEachKey(cluster, async (store, key) => {
    await store.put(key, key, { ...PATIENT, w: "all" });
    await store.bucket("locks", text).put(key, key, PATIENT);
  });
}

export function verify(cluster: DurableCluster): Promise<void> {
  return forEachKey(cluster, async (store, key) => {
    assert.equal(await store.get(key, PATIENT), key);
    assert.equal(await store.bucket("locks", text).get(key, PATIENT), key);
  });
}

async function forEachKey(
  cluster: DurableCluster,
  visit: (store: Store, key: string) => Promise<void>,
): Promise<void> {
  await using store = await cluster.connect([0]);
  for (const key of KEYS) await visit(store, key);
}
