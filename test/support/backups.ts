/** Takes, verifies and restores backups in temporary directories, without starting the CLI. */
import assert from "node:assert/strict";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { Archive } from "#src/backup/archive/archive.ts";
import type { BackupBackend } from "#src/backup/archive/key-client.ts";
import type { Manifest } from "#src/backup/archive/manifest.ts";
import {
  restoreBackup,
  type RestoreOptions,
  type RestoreReport,
} from "#src/backup/archive/restore-backup.ts";
import { Snapshot, type SnapshotOptions } from "#src/backup/archive/snapshot.ts";
import { takeBackup } from "#src/backup/archive/take-backup.ts";
import { verifyBackup } from "#src/backup/archive/verify-backup.ts";
import { DirectoryStore } from "#src/backup/storage/directory-store.ts";
import { bucketOf } from "#src/cli/kv/scan.ts";
import type { RemoteClient } from "#src/client/remote/remote-client.ts";
import { EveryReplica } from "#src/backup/archive/every-replica.ts";
import type { ConflictRule } from "#src/core/model/buckets/catalogue.ts";
import { until } from "./clusters/local-cluster.ts";

export interface TakenBackup {
  readonly dir: string;
  readonly manifest: Manifest;
  /** The number of keys with a value. */
  readonly keys: number;
}

const TIMEOUT_MS = 10_000;
const root = mkdtempSync(join(tmpdir(), "gramme-backups-"));
process.once("exit", () => rmSync(root, { recursive: true, force: true }));

let made = 0;

/** Returns a path that does not exist yet, and that is removed after the tests. */
export function newDirectory(): string {
  return join(root, String(made++));
}

/** Declares a Dynamo bucket, because `restore` below restores no settings. */
export async function declareDynamo(
  client: RemoteClient,
  bucket: string,
  conflicts: ConflictRule = "newest",
): Promise<void> {
  await bucketOf(client, { bucket }).configure({ kind: "dynamo", conflicts });
  await until(
    "the client has the kind",
    () => !client.layout().catalogue.rules(bucket).isLinearizable,
  );
}

export async function backUp(
  backend: BackupBackend,
  owners: "all" | "one" = "all",
  dir: string = newDirectory(),
): Promise<TakenBackup> {
  const { clusterId } = backend.layout();
  const archive = await Archive.openOrCreate(new DirectoryStore(dir), { clusterId });
  await takeBackup(backend, archive, { owners, needs: "one", timeoutMs: TIMEOUT_MS });
  const verified = await verifyBackup(archive);
  assert.ok(!("damage" in verified), JSON.stringify(verified));
  return { dir, manifest: verified.manifest, keys: verified.keys };
}

export async function restore(
  backend: BackupBackend,
  dir: string,
  options: RestoreOptions & SnapshotOptions = {},
): Promise<RestoreReport> {
  await using snapshot = await Snapshot.load(await Archive.open(new DirectoryStore(dir)), options);
  const calls = new EveryReplica(backend, TIMEOUT_MS);
  return await restoreBackup(calls, snapshot, options);
}
