/** Restores the accounts of the bank from a continuous backup. */
import assert from "node:assert/strict";
import { connect } from "gramme/client";
import type { Archive } from "#src/backup/archive/archive.ts";
import { Snapshot } from "#src/backup/archive/snapshot.ts";
import { utf8Decode } from "#src/core/base/utf8.ts";
import { siblingsOf } from "#src/core/model/causality/register.ts";
import { keyOf } from "#src/core/model/keys/key.ts";
import { gramme } from "../../../support/clusters/cli.ts";
import { startCluster } from "../../../support/clusters/process-cluster.ts";
import { STEP_WITHIN_MS } from "../nodes.ts";
import { type Account, ACCOUNTS, accountsOf } from "./workload.ts";

/** Loads a moment in this process, as a restore does before it writes. The default is the last. */
export async function loadAccounts(archive: Archive, at?: number): Promise<readonly Account[]> {
  await using snapshot = await Snapshot.load(archive, { at });
  const found = new Map(ACCOUNTS.map(({ bucket, key }) => [keyOf(bucket, key), [] as Account[]]));
  for await (const { key, record } of snapshot.keys()) {
    for (const { value } of found.has(key) ? siblingsOf(record, 0) : []) {
      found.get(key)!.push(JSON.parse(utf8Decode(value)!) as Account);
    }
  }
  for (const [key, { length }] of found) assert.equal(length, 1, `${key} has ${length} values`);
  return [...found.values()].flat();
}

/** Restores a moment into a new node with `gramme restore`. */
export async function restoreAccounts(directory: string, at: number): Promise<readonly Account[]> {
  await using target = await startCluster({ count: 1 });
  const args = ["restore", directory, "--at", new Date(at).toISOString()];
  const { code, stdout, stderr } = await gramme([...args, "--node", target.addresses[0]!], {
    withinMs: STEP_WITHIN_MS,
  });
  assert.equal(code, 0, stdout + stderr);
  await using db = await connect(target.addresses);
  const read = ACCOUNTS.map(async ({ bucket, key }) => (await accountsOf(db, bucket).get(key))!);
  return await Promise.all(read);
}
