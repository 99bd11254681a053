/**
 * `gramme restore`: restores a backup into a running cluster of any size, and reports the result
 * for every key.
 */
import type { Command } from "commander";
import { runAudited } from "../../client/api/audited-operation.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { toFullKey } from "../../client/request/user-key.ts";
import { RetryingCalls } from "../../client/scan/retrying-calls.ts";
import { toBinary } from "../../core/base/utf8.ts";
import type { CatalogueEntry } from "../../core/model/ring/catalogue.ts";
import { bucketOf, type Key, partitionKeyOf } from "../../core/model/ring/key.ts";
import { withCluster } from "../shared/cluster.ts";
import { EXIT, type ExitCode } from "../shared/exit-codes.ts";
import { adminFlags, addExamples, nodesOf, type AdminFlags } from "../shared/flags.ts";
import { formatCount, print, printJson, printStderr, formatDuration } from "../shared/output.ts";
import { isIncomplete, type Manifest } from "./archive/manifest.ts";
import { restoreBackup, type RestoreReport } from "./archive/restore-backup.ts";
import type { ReportedKey, RestoreSkipReason } from "./archive/restore-tally.ts";
import { restoreSettings, type SettingsResult, restorePlacements } from "./restore-settings.ts";
import { withBackupErrors, ByteProgress, formatUnderRead } from "./reporting.ts";

interface RestoreFlags extends AdminFlags {
  readonly overwrite?: true;
  readonly dryRun?: true;
  readonly bucket?: string;
  readonly prefix?: string;
}

const RESPONSE_TIMEOUT_MS = 5_000;
const LISTED_MAX = 10;
const SKIP_MESSAGES: Readonly<Record<RestoreSkipReason, string>> = {
  changed: "changed since the backup",
  deleted: "deleted since the backup",
  expired: "expired",
};

const EXTRA_HELP = `
The backup is verified first, and nothing is restored if it is corrupt. The cluster may have
different node, replica and partition counts, and may already contain data. A key that was changed
or deleted since the backup is skipped, unless you pass --overwrite. A restore never deletes a key,
and an interrupted restore can be run again. Bucket settings are restored last, by the same rules,
unless you pass --prefix.

Exit codes: 0 the cluster has every unexpired key, 1 no key matches --bucket and --prefix, 3 some
key failed or the backup is partial, 5 the backup is missing or has a newer format, 6 the backup is
corrupt, 7 some key was skipped because it differs.`;

export function defineRestore(command: Command): void {
  adminFlags(command, RESPONSE_TIMEOUT_MS)
    .argument("<dir>", "backup directory")
    .option("--overwrite", "also restore keys that were changed or deleted since the backup")
    .option("-b, --bucket <name>", "restore only this bucket (default: all buckets)")
    .option("-p, --prefix <text>", "restore only keys with this prefix")
    .option("--dry-run", "compare the backup with the cluster and write nothing")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme restore backups/monday", "restore missing keys"],
    ["gramme restore backups/monday --dry-run", "list the keys that differ"],
    ["gramme restore backups/monday -b users -p ada --overwrite", "roll some keys back"],
  ]);
  command.action(async (dir: string, flags: RestoreFlags) => {
    const startedAt = performance.now();
    const { report, settings, clusterId } = await withBackupErrors(() => restore(dir, flags));
    const elapsedMs = Math.round(performance.now() - startedAt);
    process.exitCode = exitCodeFor(report, settings, flags);
    if (flags.json) {
      printJson({ directory: dir, clusterId, ...toDocument(report, flags), settings, elapsedMs });
    } else {
      const target = `cluster ${clusterId} at ${nodesOf(flags).join(",")}`;
      const action = flags.dryRun ? `dry run against ${target}` : `restore into ${target}`;
      print(`${action}: ${formatCount(report.keys.total, "key")} in ${formatDuration(elapsedMs)}`);
      printCounts(report, flags);
      printSettingsResults(settings, flags);
    }
    warnAboutBackup(report);
    warnAboutKeys(report, flags);
    // A new cluster may reuse the id, so only the operator knows if this is the source cluster.
    const isSource = report.backup.manifest.cluster.id === clusterId;
    if (isSource && !flags.overwrite && report.keys.counts.restored > 0) {
      printStderr(
        "if the backup came from this cluster, restored keys may have been deleted on purpose: " +
          "after tombstone GC, a deleted key cannot be distinguished from a lost one",
      );
    }
  });
}

interface Restored {
  readonly report: RestoreReport;
  readonly settings: readonly SettingsResult[];
  readonly clusterId: string;
}

async function restore(dir: string, flags: RestoreFlags): Promise<Restored> {
  const selects = keySelector(flags);
  const declaredIn = ({ buckets = [] }: Manifest): readonly CatalogueEntry[] =>
    buckets.filter(([name]) => flags.prefix === undefined && name === (flags.bucket ?? name));
  const run = async (client: RemoteClient): Promise<Restored> => {
    const { timeout: timeoutMs, overwrite, dryRun } = flags;
    const verified = new ByteProgress("MiB verified");
    const sent = new ByteProgress(dryRun ? "MiB compared" : "MiB restored");
    try {
      const report = await restoreBackup(new RetryingCalls(client, { timeoutMs }), dir, {
        overwrite,
        dryRun,
        selects,
        onVerified: verified.add,
        onValid: (manifest) => restorePlacements(client, declaredIn(manifest), flags),
        onSent: (bytes, totalBytes) => {
          verified.end();
          sent.add(bytes, totalBytes);
        },
      });
      const settings = await restoreSettings(client, declaredIn(report.backup.manifest), flags);
      return { report, settings, clusterId: client.layout().clusterId };
    } finally {
      verified.end();
      sent.end();
    }
  };
  const outcomeOf = ({
    report,
    settings,
  }: Restored): { keys: number; code: string | undefined } => {
    const hasFailed = exitCodeFor(report, settings, flags) === EXIT.unavailable;
    return { keys: report.keys.counts.restored, code: hasFailed ? "INCOMPLETE" : undefined };
  };
  const { bucket, prefix, dryRun } = flags;
  const operation = { action: "restore", bucket, hasPrefix: Boolean(prefix), outcomeOf } as const;
  return withCluster(flags, (client) => {
    return dryRun ? run(client) : runAudited(client, operation, () => run(client));
  });
}

function keySelector({ bucket, prefix = "" }: RestoreFlags): (key: Key) => boolean {
  // Building a key validates the bucket name.
  if (bucket !== undefined) toFullKey(bucket, "key");
  const start = toBinary(prefix);
  return (key) => {
    return (
      (bucket === undefined || bucketOf(key) === bucket) && partitionKeyOf(key).startsWith(start)
    );
  };
}

function matchesNothing({ keys }: RestoreReport, { bucket, prefix }: RestoreFlags): boolean {
  return keys.total === 0 && (bucket !== undefined || prefix !== undefined);
}

function exitCodeFor(
  report: RestoreReport,
  settings: readonly SettingsResult[],
  flags: RestoreFlags,
): ExitCode {
  const { counts, skippedKeys } = report.keys;
  if (counts.failed > 0 || isIncomplete(report.backup.manifest)) return EXIT.unavailable;
  if (settings.some(({ result }) => result === "failed")) return EXIT.unavailable;
  if (matchesNothing(report, flags) && settings.length === 0) return EXIT.notFound;
  const hasChangedSettings = settings.some(({ result }) => result === "changed");
  return skippedKeys.length > 0 || hasChangedSettings ? EXIT.conflict : EXIT.ok;
}

function toDocument(report: RestoreReport, flags: RestoreFlags): object {
  const { backup, keys, tombstones, byReplicaCount } = report;
  const { restored, present, failed, changed, deleted, expired } = keys.counts;
  return {
    backupId: backup.manifest.id,
    backupClusterId: backup.manifest.cluster.id,
    backupComplete: !isIncomplete(backup.manifest),
    missing: backup.missing,
    dryRun: flags.dryRun === true,
    keys: keys.total,
    restored,
    present,
    skipped: { changed, deleted, expired },
    failed,
    skippedKeys: keys.skippedKeys,
    failedKeys: keys.failedKeys,
    failures: Object.fromEntries(keys.failures),
    tombstones,
    replicas: byReplicaCount.length - 1,
    byReplicaCount,
    rejections: Object.fromEntries(report.rejections),
    unresponsive: Object.fromEntries(report.unresponsive),
  };
}

function printCounts({ keys: { counts }, tombstones }: RestoreReport, flags: RestoreFlags): void {
  print(`  ${counts.restored} ${flags.dryRun ? "would be restored" : "restored"}`);
  print(`  ${counts.present} already present`);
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

function warnAboutBackup({ backup: { missing, manifest } }: RestoreReport): void {
  if (missing.length > 0) {
    printStderr(`the backup is partial: missing partitions ${missing.join(" ")}`);
  }
  const underRead = formatUnderRead(manifest);
  if (underRead !== undefined) printStderr(underRead);
}

function warnAboutKeys(report: RestoreReport, flags: RestoreFlags): void {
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
