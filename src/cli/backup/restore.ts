/**
 * `gramme restore`: restores a backup into a running cluster of any size, and reports the result
 * for every key.
 */
import type { Command } from "commander";
import { runAudited } from "../../client/api/audited-operation.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { EveryReplica } from "../../backup/archive/every-replica.ts";
import type { CatalogueEntry } from "../../core/model/buckets/catalogue.ts";
import { ensureDirectory } from "../../server/disk/directory/ensure-directory.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT, type ExitCode } from "../shared/exit-codes.ts";
import { adminFlags, addExamples, nodesOf, type AdminFlags } from "../shared/flags.ts";
import { formatCount, print, printJson, printStderr, formatDuration } from "../shared/output.ts";
import {
  encryptionKeyOf,
  parseBucket,
  type SnapshotFlags,
  snapshotFlags,
  storeAt,
} from "./archive-flags.ts";
import { assertNewestIsWanted } from "../../backup/archive/chains.ts";
import { Archive } from "../../backup/archive/archive.ts";
import { isIncomplete, missingPartitions } from "../../backup/archive/manifest.ts";
import {
  assertExactIsSafe,
  restoreBackup,
  type RestoreReport,
} from "../../backup/archive/restore-backup.ts";
import type { ReportedKey, RestoreSkipReason } from "../../backup/archive/restore-tally.ts";
import { Snapshot } from "../../backup/archive/snapshot.ts";
import { restoreSettings, type SettingsResult, restoreKinds } from "./restore-settings.ts";
import { backupWarnings, momentField, SnapshotProgress } from "./reporting.ts";

interface RestoreFlags extends AdminFlags, SnapshotFlags {
  readonly overwrite?: true;
  readonly exact?: true;
  readonly as?: string;
  readonly dryRun?: true;
}

interface Restored extends RestoreReport {
  readonly snapshot: Snapshot;
  readonly settings: readonly SettingsResult[];
  readonly clusterId: string;
}

const RESPONSE_TIMEOUT_MS = 5_000;
const LISTED_MAX = 10;
const SKIP_MESSAGES: Readonly<Record<RestoreSkipReason, string>> = {
  changed: "changed since the backup",
  deleted: "deleted since the backup",
  expired: "expired",
  unreadable: "unreadable during the backup",
};
const CHANGE_SIGNS = { created: "+", replaced: "~", removed: "-" } as const;

const EXTRA_HELP = `
The backup is verified first, and nothing is restored if it is damaged. The cluster may have
different node, replica and partition counts, and may already contain data.

By default, a restore adds the missing keys and skips those that differ. --overwrite replaces them.
--exact also deletes the keys that the backup does not have, so that the selected data equals the
backup. Bucket settings follow the same rules, unless you pass --prefix. An interrupted restore can
be run again.

Exit codes: 0 success, 1 no key matches --bucket and --prefix, 2 the moment is not recoverable,
3 some key failed or the backup is partial, 5 the backup is missing or has a newer format, 6 the
backup is damaged, 7 some key was skipped because it differs.`;

export function defineRestore(command: Command): void {
  snapshotFlags(adminFlags(command, RESPONSE_TIMEOUT_MS), "restore")
    .option("--overwrite", "also restore keys that were changed or deleted since the backup")
    .option("--exact", "like --overwrite, and delete the keys that the backup does not have")
    .option("--as <name>", "restore the bucket of --bucket under this name", parseBucket)
    .option("--dry-run", "list what would change, and write nothing")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme restore backups/monday", "restore missing keys"],
    ["gramme restore backups/monday -b users --exact --dry-run", "show the difference"],
    ["gramme restore backups/monday -b users --exact", "roll a bucket back"],
    ["gramme restore backups/monday -b users --as old-users", "restore a copy"],
    ["gramme restore s3://backups/shop --at 2026-03-01T14:30:00Z --exact", "restore a moment"],
  ]);
  command.action(async (location: string, flags: RestoreFlags) => {
    if (flags.as !== undefined && flags.bucket === undefined) {
      throw new CommandError(EXIT.usage, "--as requires --bucket", "name the bucket to restore");
    }
    const startedAt = performance.now();
    if (flags.dataDir !== undefined && !flags.dryRun) {
      // A mistyped location must not leave a new store behind.
      await Archive.open(await storeAt(location), encryptionKeyOf(flags));
      ensureDirectory(flags.dataDir);
    }
    const restored = await withCluster(flags, (client) => restoreAudited(client, location, flags));
    const elapsedMs = Math.round(performance.now() - startedAt);
    process.exitCode = exitCodeFor(restored, flags);
    const { clusterId, keys, snapshot, settings } = restored;
    if (flags.json) printJson({ location, ...toDocument(restored, flags), elapsedMs });
    else {
      if (flags.dryRun) printDifference(restored);
      const target = `cluster ${clusterId} at ${flags.dataDir ?? nodesOf(flags).join(",")}`;
      const action = flags.dryRun ? `dry run against ${target}` : `restore into ${target}`;
      const asOf =
        snapshot.momentMs === undefined ? "" : ` as of ${momentField(snapshot.momentMs)}`;
      print(`${action}: ${formatCount(keys.total, "key")}${asOf} in ${formatDuration(elapsedMs)}`);
      printCounts(restored, flags);
      printSettingsResults(settings, flags);
    }
    const { manifest, incompleteBuckets } = snapshot;
    for (const warning of backupWarnings(manifest, incompleteBuckets)) printStderr(warning);
    warnAboutKeys(restored, flags);
    warnAboutOtherKeys(restored, flags);
  });
}

function restoreAudited(
  client: RemoteClient,
  location: string,
  flags: RestoreFlags,
): Promise<Restored> {
  const run = (): Promise<Restored> => restore(client, location, flags);
  const outcomeOf = (restored: Restored): { keys: number; code: string | undefined } => {
    const hasFailed = exitCodeFor(restored, flags) === EXIT.unavailable;
    const { restored: written, counts } = restored.keys;
    return { keys: written + counts.removed, code: hasFailed ? "INCOMPLETE" : undefined };
  };
  const [bucket, hasPrefix] = [flags.as ?? flags.bucket, Boolean(flags.prefix)];
  const operation = { action: "restore", bucket, hasPrefix, outcomeOf } as const;
  return flags.dryRun ? run() : runAudited(client, operation, run);
}

async function restore(
  client: RemoteClient,
  location: string,
  flags: RestoreFlags,
): Promise<Restored> {
  using progress = new SnapshotProgress();
  await using snapshot = await load(location, flags, progress);
  if (flags.exact) assertExactIsSafe(snapshot);
  // A misspelled --bucket must not empty the bucket of --as.
  const exact = flags.exact && (flags.as === undefined || snapshot.rowCount > 0);
  const options = { overwrite: flags.overwrite ?? exact, exact, dryRun: flags.dryRun };
  const declared = flags.prefix === undefined ? settingsOf(snapshot, client, exact) : [];
  // With a prefix, only a bucket without settings and keys gets its kind.
  if (flags.prefix === undefined) await restoreKinds(client, declared, options);
  else await restoreKinds(client, snapshot.buckets, { dryRun: flags.dryRun });
  const unit = flags.dryRun ? "keys compared" : "keys restored";
  const calls = new EveryReplica(client, flags.timeout);
  const onKey = (): void => progress.step(snapshot.rowCount, unit);
  const report = await restoreBackup(calls, snapshot, { ...options, onKey });
  const settings = await restoreSettings(client, declared, options);
  return { ...report, snapshot, settings, clusterId: client.layout().clusterId };
}

async function load(
  location: string,
  flags: RestoreFlags,
  { onObject, onRows }: SnapshotProgress,
): Promise<Snapshot> {
  const archive = await Archive.open(await storeAt(location), encryptionKeyOf(flags));
  if (flags.at === undefined) await assertNewestIsWanted(archive);
  return Snapshot.load(archive, { ...flags, onObject, onRows });
}

/** An exact restore also removes the settings of the buckets that had none. */
function settingsOf(
  { buckets, bucket }: Snapshot,
  client: RemoteClient,
  exact: boolean | undefined,
): readonly CatalogueEntry[] {
  const current = exact ? client.layout().catalogue.entries : [];
  const names = current.map(([name]) => name).filter((name) => name === (bucket ?? name));
  return [...new Map([...names.map((name): CatalogueEntry => [name, {}]), ...buckets])];
}

function matchesNothing({ keys }: Restored, { bucket, prefix }: RestoreFlags): boolean {
  const count = keys.total + keys.counts.removed + keys.counts.unreadable;
  return count === 0 && (bucket !== undefined || prefix !== undefined);
}

function exitCodeFor(restored: Restored, flags: RestoreFlags): ExitCode {
  const { keys, snapshot, settings } = restored;
  if (keys.counts.failed > 0 || isIncomplete(snapshot.manifest)) return EXIT.unavailable;
  if (settings.some(({ result }) => result === "failed")) return EXIT.unavailable;
  if (matchesNothing(restored, flags) && settings.length === 0) return EXIT.notFound;
  const hasChangedSettings = settings.some(({ result }) => result === "changed");
  return keys.skippedKeys.length > 0 || hasChangedSettings ? EXIT.conflict : EXIT.ok;
}

function toDocument(report: Restored, flags: RestoreFlags): object {
  const { snapshot, keys, byReplicaCount } = report;
  const { present, removed, failed, changed, deleted, expired, unreadable } = keys.counts;
  return {
    clusterId: report.clusterId,
    backupClusterId: snapshot.archive.source.clusterId,
    moment: momentField(snapshot.momentMs),
    backupComplete: !isIncomplete(snapshot.manifest),
    missing: missingPartitions(snapshot.manifest),
    incompleteBuckets: snapshot.incompleteBuckets,
    dryRun: flags.dryRun === true,
    keys: keys.total,
    restored: keys.restored,
    present,
    removed,
    skipped: { changed, deleted, expired, unreadable },
    failed,
    changedKeys: keys.changedKeys,
    skippedKeys: keys.skippedKeys,
    failedKeys: keys.failedKeys,
    failures: Object.fromEntries(keys.failures),
    tombstones: keys.tombstones,
    replicas: byReplicaCount.length - 1,
    byReplicaCount,
    rejections: Object.fromEntries(report.rejections),
    unresponsive: Object.fromEntries(report.unresponsive),
    settings: report.settings,
  };
}

function printDifference({ keys }: Restored): void {
  const lines = keys.changedKeys.map(({ bucket, key, reason }) => {
    return { name: `${bucket}/${JSON.stringify(key)}`, sign: CHANGE_SIGNS[reason] };
  });
  lines.sort((left, right) => (left.name < right.name ? -1 : 1));
  for (const { sign, name } of lines) print(`${sign} ${name}`);
  const more = keys.restored + keys.counts.removed - lines.length;
  if (more > 0) print(`and ${more} more; use --bucket and --prefix to see them`);
}

function printCounts({ keys }: Restored, flags: RestoreFlags): void {
  const { counts, restored, tombstones } = keys;
  const would = flags.dryRun ? "would be " : "";
  print(`  ${restored} ${would}restored`);
  print(`  ${counts.present} already present`);
  if (flags.exact) print(`  ${counts.removed} ${would}removed: not in the backup`);
  for (const [reason, message] of Object.entries(SKIP_MESSAGES)) {
    const count = counts[reason as RestoreSkipReason];
    if (count > 0) print(`  ${count} skipped: ${message}`);
  }
  print(`  ${counts.failed} failed`);
  if (tombstones === 0) return;
  print(`not counted: ${formatCount(tombstones, "key")} deleted before the backup`);
}

function printSettingsResults(settings: readonly SettingsResult[], flags: RestoreFlags): void {
  const messages = {
    restored: flags.dryRun ? "would be restored" : "restored",
    present: "already present",
    changed: "skipped: changed since the backup; add --overwrite to replace them",
  };
  for (const { bucket, result, problem } of settings) {
    const message = result === "failed" ? `failed: ${problem}` : messages[result];
    print(`settings of bucket ${bucket} ${message}`);
  }
}

function warnAboutOtherKeys({ snapshot, clusterId, keys }: Restored, flags: RestoreFlags): void {
  if (flags.exact) return;
  if (flags.overwrite) {
    return printStderr("keys that were created after the backup stay; --exact deletes them");
  }
  // A new cluster may reuse the id, so only the operator knows if this is the source cluster.
  const isSource = snapshot.archive.source.clusterId === clusterId && flags.as === undefined;
  if (!isSource || keys.restored === 0) return;
  printStderr(
    "if the backup came from this cluster, restored keys may have been deleted on purpose: " +
      "after tombstone GC, a deleted key cannot be distinguished from a lost one",
  );
}

function warnAboutKeys(report: Restored, flags: RestoreFlags): void {
  const { keys, byReplicaCount, rejections, unresponsive } = report;
  const { counts } = keys;
  if (matchesNothing(report, flags)) {
    printStderr("no live key in the backup matches; check --bucket and --prefix");
  }
  listKeys(keys.skippedKeys, (reason) => `skipped: ${SKIP_MESSAGES[reason]}`);
  if (counts.changed + counts.deleted > 0) {
    printStderr("to replace changed and deleted keys with the backup's values, add --overwrite");
  }
  for (const [node, problem] of unresponsive) {
    printStderr(`${node} was unreachable at times: ${problem}`);
  }
  for (const [reason, count] of rejections) {
    if (reason !== "no-response") printStderr(`rejected by a replica as ${reason}: ${count}`);
  }
  const replicas = byReplicaCount.length - 1;
  for (const [stored, count] of byReplicaCount.entries()) {
    if (count === 0 || stored === replicas || stored <= replicas / 2) continue;
    printStderr(
      `${formatCount(count, "restored key")} reached only ${stored} of ${replicas} replicas; ` +
        "run gramme repair when all nodes are up",
    );
  }
  if (counts.failed === 0) return;
  listKeys(keys.failedKeys, (reason) => `failed: ${reason}`);
  printStderr(
    "a failed key may or may not be stored; check gramme status, then run the restore again",
  );
}

function listKeys<Reason extends string>(
  listed: readonly ReportedKey<Reason>[],
  describe: (reason: Reason) => string,
): void {
  for (const { bucket, key, reason } of listed.slice(0, LISTED_MAX)) {
    printStderr(`  ${bucket}/${JSON.stringify(key)} ${describe(reason)}`);
  }
  if (listed.length > LISTED_MAX) printStderr("  and more: --json lists up to 1000");
}
