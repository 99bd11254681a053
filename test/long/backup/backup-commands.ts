/** Fills, backs up, verifies and restores a `gramme dev` cluster through the CLI. */
import assert from "node:assert/strict";
import { newDirectory } from "../../support/backups.ts";
import { Dev, gramme } from "../../support/clusters/cli.ts";

/** These tests count tombstones, which GC would otherwise remove within seconds. */
const KEEP_TOMBSTONES = ["--set", "tombstones.gcIntervalMs=3600000"];

/** Runs `use` with a cluster, and always stops it. */
export async function withDev<T>(
  args: readonly string[],
  nodes: number,
  use: (dev: Dev) => Promise<T>,
): Promise<T> {
  const dev = await Dev.start([...KEEP_TOMBSTONES, ...args], nodes);
  try {
    return await use(dev);
  } finally {
    await dev.stop();
  }
}

/** Stores `key 0`, `key 1` and so on, each with a value that includes its number. */
export async function fill(dev: Dev, count: number, valueBytes = 10): Promise<void> {
  const lines = Array.from({ length: count }, (_, i) => {
    return JSON.stringify({ key: `key ${i}`, text: `value ${i}`.padEnd(valueBytes, ".") });
  });
  const { code, stderr } = await dev.run(["import", "-"], { input: lines.join("\n") });
  assert.equal(code, 0, stderr);
}

/** Returns the fields of a get that do not vary between clusters. */
export async function read(dev: Dev, key: string): Promise<unknown> {
  const { values, siblings, found } = await dev.json(["get", key, "-c", "all"]);
  return { values, siblings, found };
}

interface Report {
  readonly verdict: string;
  readonly keys: number;
  readonly tombstones: number;
  readonly damagedRows: number;
  readonly missing: readonly number[];
  readonly damage: readonly { readonly object: string }[];
}

export async function verdict(
  dir: string,
): Promise<{ readonly code: number | null; readonly report: Report }> {
  const { code, stdout } = await gramme(["verify", dir, "--json"]);
  return { code, report: JSON.parse(stdout) as Report };
}

export async function backUp(dev: Dev, ...args: string[]): Promise<string> {
  const dir = newDirectory();
  const { complete, lost } = await dev.json(["backup", dir, ...args]);
  assert.deepEqual({ complete, lost }, { complete: true, lost: 0 });
  return dir;
}

/** Restores a backup and asserts that each key was present or reached every replica. */
export async function restore(dev: Dev, dir: string): Promise<Record<string, unknown>> {
  const report = await dev.json(["restore", dir]);
  const byReplicaCount = report["byReplicaCount"] as readonly number[];
  assert.equal(byReplicaCount.at(-1), report["restored"], JSON.stringify(report));
  assert.equal(Number(report["restored"]) + Number(report["present"]), report["keys"]);
  return report;
}

export async function twoSiblings(dev: Dev, key: string): Promise<string> {
  await dev.json(["bucket", "set", "default", "--conflicts", "siblings"]);
  for (const value of ["one", "two"]) {
    assert.equal((await dev.run(["put", key, value])).code, 0);
  }
  return String((await dev.json(["get", key]))["context"]);
}
