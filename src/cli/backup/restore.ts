/**
 * `gramme restore`: restores a backup into a running cluster of any size. Records are merged with
 * existing data, so newer writes stay and repeating a restore is safe.
 */
import type { Command } from "commander";
import { RetryingCalls } from "../../client/scan/retrying-calls.ts";
import { withCluster } from "../shared/cluster.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { adminFlags, addExamples, nodesOf, type AdminFlags } from "../shared/flags.ts";
import {
  colorize,
  formatCount,
  print,
  printJson,
  printStderr,
  formatBytes,
  formatDuration,
} from "../shared/output.ts";
import { isIncomplete, missingRegisters } from "./archive/manifest.ts";
import { restoreBackup, type RestoreReport } from "./archive/restore-backup.ts";
import type { RegisterSkipReason } from "./archive/restore-registers.ts";
import { withBackupErrors, ByteProgress, formatKeyCounts, formatUnderRead } from "./reporting.ts";

const RESPONSE_TIMEOUT_MS = 5_000;
const LISTED_MAX = 10;
const SKIP_MESSAGES: { readonly [Obstacle in RegisterSkipReason]: string } = {
  "another-value": "skipped, the key has a different value",
  deleted: "skipped, the key was deleted",
  expired: "skipped, the value has expired",
  "ordinary-value": "skipped, the key has a non-cas value",
};

const EXTRA_HELP = `
The backup is verified first, and nothing is restored if it is corrupt. The cluster may have
different node, replica and partition counts, and may already contain data. Records are merged by
key: newer values stay, concurrent values become siblings, and deletes in the backup are applied.

A key in a cas bucket is restored only if it is absent. An existing value or a recent delete
stays, and the key is reported.

Exit codes: 0 every key reached a quorum of replicas, 3 some key did not or the backup is
partial, 5 the backup is missing or has a newer format, 6 the backup is corrupt.`;

export function defineRestore(command: Command): void {
  adminFlags(command, RESPONSE_TIMEOUT_MS)
    .argument("<dir>", "backup directory")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme restore backups/monday", ""],
    ["gramme restore backups/monday --node db0:7400", ""],
  ]);
  command.action(async (dir: string, flags: AdminFlags) => {
    const startedAt = performance.now();
    const { report, clusterId } = await withBackupErrors(() => restore(dir, flags));
    const elapsedMs = performance.now() - startedAt;
    const hasFailures = report.belowQuorum > 0 || report.registers.failures.size > 0;
    if (hasFailures || isIncomplete(report.backup.manifest)) process.exitCode = EXIT.unavailable;
    if (flags.json) printJson(toDocument(dir, clusterId, report, elapsedMs));
    else printReport(`${clusterId} at ${nodesOf(flags).join(",")}`, report, elapsedMs);
    warn(report);
    warnAboutRegisters(report, clusterId);
  });
}

async function restore(
  dir: string,
  flags: AdminFlags,
): Promise<{ readonly report: RestoreReport; readonly clusterId: string }> {
  return withCluster(flags, async (client) => {
    const timeoutMs = flags.timeout;
    const verified = new ByteProgress("MiB verified");
    const sent = new ByteProgress("MiB restored");
    try {
      const report = await restoreBackup(new RetryingCalls(client, { timeoutMs }), dir, {
        onVerified: verified.add,
        onSent: (bytes, totalBytes) => {
          verified.end();
          sent.add(bytes, totalBytes);
        },
      });
      return { report, clusterId: client.layout().clusterId };
    } finally {
      verified.end();
      sent.end();
    }
  });
}

function toDocument(
  dir: string,
  clusterId: string,
  report: RestoreReport,
  elapsedMs: number,
): object {
  const {
    backup,
    records,
    byReplicaCount,
    replicas,
    quorum,
    belowQuorum,
    rejections,
    unresponsive,
  } = report;
  const { failures, ...registers } = report.registers;
  return {
    directory: dir,
    clusterId,
    backupId: backup.manifest.id,
    backupClusterId: backup.manifest.cluster.id,
    backupComplete: !isIncomplete(backup.manifest),
    records,
    tombstones: backup.tombstones,
    bytes: backup.bytes,
    missing: backup.missing,
    replicas,
    quorum,
    byReplicaCount,
    belowQuorum,
    rejections: Object.fromEntries(rejections),
    unresponsive: Object.fromEntries(unresponsive),
    registers: { ...registers, failures: Object.fromEntries(failures) },
    elapsedMs: Math.round(elapsedMs),
  };
}

function printReport(target: string, report: RestoreReport, elapsedMs: number): void {
  const { backup, records, byReplicaCount, replicas } = report;
  const keys = `${formatKeyCounts(records, backup.tombstones)}, ${formatBytes(backup.bytes)}`;
  print(`restored into cluster ${target}: ${keys} in ${formatDuration(elapsedMs)}`);
  for (let count = replicas; count >= 0; count--) {
    if (byReplicaCount[count]! > 0) {
      const counted = formatCount(byReplicaCount[count]!, "record");
      print(`  ${counted} stored on ${count} of ${formatCount(replicas, "replica")}`);
    }
  }
  if (records > 0) print("  writes and deletes made after the backup were not undone");
  if (backup.registers === 0) return;
  const { created, unchanged, skipped } = report.registers;
  const others = `${unchanged} unchanged, ${skipped.count} skipped`;
  print(`  ${formatCount(backup.registers, "cas key")}: ${created} created, ${others}`);
}

function warn({ backup, records, byReplicaCount, replicas, ...report }: RestoreReport): void {
  const { quorum, belowQuorum, rejections, unresponsive } = report;
  for (const [node, problem] of unresponsive) {
    printStderr(`${node} was unreachable at times: ${problem}`);
  }
  for (const [reason, count] of rejections) {
    if (reason !== "no-response") printStderr(`rejected as ${reason}: ${count}`);
  }
  if (backup.missing.length > 0) {
    printStderr(`the backup is partial: missing partitions ${backup.missing.join(" ")}`);
  }
  const underRead = formatUnderRead(backup.manifest);
  if (underRead !== undefined) printStderr(underRead);
  if (byReplicaCount[replicas] === records) return;
  const warning = colorize("yellow", "warning:", process.stderr);
  if (belowQuorum === 0) {
    printStderr(
      `${warning} some keys did not reach all replicas, but each reached at least ${quorum}`,
    );
  } else {
    printStderr(
      `${warning} ${formatCount(belowQuorum, "key")} reached fewer than ` +
        `${quorum} of ${formatCount(replicas, "replica")}`,
    );
  }
  printStderr("run the restore again when all nodes are up; repeating it is safe");
}

function warnAboutRegisters({ backup, registers }: RestoreReport, clusterId: string): void {
  const { created, skipped, failures } = registers;
  // A new cluster may reuse the id, so only the operator knows whether this is the source cluster.
  if (created > 0 && backup.manifest.cluster.id === clusterId) {
    printStderr(
      `if this backup came from this cluster, some of the ${created} restored cas keys may`,
    );
    printStderr("have been deleted since: the cluster keeps a cas delete for only about a minute");
  }
  const incomplete = missingRegisters(backup.manifest);
  if (incomplete.length > 0) {
    printStderr(`the backup is partial: missing cas keys in partitions ${incomplete.join(" ")}`);
  }
  for (const { bucket, key, reason } of skipped.rows.slice(0, LISTED_MAX)) {
    printStderr(`  ${bucket}/${JSON.stringify(key)}: ${SKIP_MESSAGES[reason]}`);
  }
  if (skipped.count > LISTED_MAX) printStderr("  and more: --json lists up to 1000");
  for (const [code, count] of failures) {
    printStderr(
      `${formatCount(count, "cas key")} may not be restored (${code}): retry when a majority of ` +
        "replicas is up",
    );
  }
}
