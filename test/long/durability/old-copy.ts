/** Prepares a node whose directory is a copy from before tombstone GC. */
import assert from "node:assert/strict";
import { rmSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { type Store, text } from "gramme/client";
import { copyDirectory } from "../../support/copy-directory.ts";
import { gramme } from "../../support/clusters/cli.ts";
import { DurableCluster, SMALL_RESERVE } from "../../support/clusters/durable-cluster.ts";
import { eventually } from "../../support/eventually.ts";

export const ARGS: readonly string[] = [
  ...SMALL_RESERVE,
  ...["--set", "tombstones.gcIntervalMs=200", "--set", "tombstones.gcEpochMs=100"],
];
export const KEYS = 20;
const WITHIN_MS = 30_000;
const LONG_TIMEOUT = { retries: 50, timeoutMs: 10_000 } as const;

export async function waitUntil(
  description: string,
  predicate: () => Promise<boolean>,
): Promise<void> {
  const end = performance.now() + WITHIN_MS;
  while (!(await predicate())) {
    assert.ok(performance.now() < end, `${description}: not within ${WITHIN_MS} ms`);
    await sleep(100);
  }
}

export async function write(store: Store): Promise<void> {
  const texts = store.bucket("texts", text, { quorums: "strict" });
  for (let n = 0; n < KEYS; n++) await texts.put(`gone${n}`, "v", { ...LONG_TIMEOUT, w: "all" });
  for (let n = 0; n < KEYS; n++) await texts.put(`stays${n}`, "v", { ...LONG_TIMEOUT, w: "all" });
}

export async function deleteAndCollect(cluster: DurableCluster, store: Store): Promise<void> {
  const texts = store.bucket("texts", text, { quorums: "strict" });
  // GC starts during the deletes, and it aborts a request that lasts for two of its short epochs.
  for (let n = 0; n < KEYS; n++) {
    await eventually("a delete", () => texts.delete(`gone${n}`, { ...LONG_TIMEOUT, w: "all" }));
  }
  await waitUntil("tombstones are collected", async () => {
    const nodes = await Promise.all(cluster.indices.map((index) => cluster.status(index)));
    const areGone = nodes.every(({ keys }) => keys <= KEYS + 64 + 1);
    return (
      areGone &&
      nodes.every(({ tombstones }) => tombstones.gcEpoch > 0 && tombstones.tombstones === 0)
    );
  });
}

export async function verify(store: Store, gone: string | undefined): Promise<void> {
  const texts = store.bucket("texts", text, { quorums: "strict" });
  for (let n = 0; n < KEYS; n++) {
    assert.equal(await texts.get(`gone${n}`, { ...LONG_TIMEOUT, r: "all" }), gone, `gone${n}`);
    assert.equal(await texts.get(`stays${n}`, { ...LONG_TIMEOUT, r: "all" }), "v", `stays${n}`);
  }
}

/** Returns the reason for waiting from `gramme status`, or "" if the node is not waiting. */
export async function waitingFor(cluster: DurableCluster, index: number): Promise<string> {
  const args = ["status", "--json", "--node", cluster.addresses[index]!];
  const { code, stdout } = await gramme(args);
  if (code !== 0) return "";
  const { nodes } = JSON.parse(stdout) as {
    readonly nodes: readonly {
      readonly id: string;
      readonly state: string;
      readonly restoreCheck: string;
    }[];
  };
  const { state, restoreCheck } = nodes.find(({ id }) => id === `n${index}`)!;
  return state === "waiting" ? restoreCheck : "";
}

/** Leaves n0 stopped, with a directory from before the deletes. */
export async function restoreCopy(
  bootsSince = 1,
): Promise<{ cluster: DurableCluster; store: Store; gcEpoch: number }> {
  const cluster = await DurableCluster.start({ args: ARGS });
  const store = await cluster.connect();
  await write(store);
  assert.equal(await cluster.stop(0), 0);
  copyDirectory(cluster.directory(0), join(cluster.root, "backup"));
  await cluster.start(0);
  for (let boot = 1; boot < bootsSince; boot++) {
    assert.equal(await cluster.stop(0), 0);
    await cluster.start(0);
  }
  await cluster.connected();
  await deleteAndCollect(cluster, store);
  const { gcEpoch } = (await cluster.status(1)).tombstones;
  assert.ok(gcEpoch >= 2);
  assert.equal(await cluster.stop(0), 0);
  rmSync(cluster.directory(0), { recursive: true });
  copyDirectory(join(cluster.root, "backup"), cluster.directory(0));
  return { cluster, store, gcEpoch };
}
