/**
 * `gramme restore`: a backup into a running cluster, of whatever size. Everything is joined with
 * what is there, so nothing newer is undone, and to run it again is harmless.
 */
import type { Command } from "commander";
import { PatientCalls } from "../../client/scan/patient-calls.ts";
import { lackingRegisters } from "./archive/manifest.ts";
import type { RegisterObstacle } from "./archive/restore-registers.ts";
import { restoreBackup, type RestoreReport } from "./archive/restore-backup.ts";
import { orCommandError } from "./backup-failure.ts";
import { ByteProgress } from "./backup-progress.ts";
import { withCluster } from "../shared/cluster.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { clusterFlags, examples, type ClusterFlags } from "../shared/flags.ts";
import { paint, print, printJson, remark, showBytes, showDuration } from "../shared/output.ts";

const ANSWER_TIMEOUT_MS = 5_000;
const NAMED_MAX = 10;
const IN_WORDS: { readonly [Obstacle in RegisterObstacle]: string } = {
  "another-value": "another value is there, and stays",
  deleted: "it was deleted there, and stays so",
  "ordinary-value": "a value of another mode is there, and stays",
};

const MORE_HELP = `
The backup is verified first; of a damaged one nothing is restored. The cluster may have another
number of nodes, replicas and partitions, and other data: all is joined by key. What is newer
there stays, what is concurrent becomes a sibling, what was deleted in the backup is deleted.
A key of a cas bucket is put where there is none; what is there instead stays and is named, also a
deletion, unless it is so old that it is forgotten.

Exit codes: 0 a quorum of owners holds each key, all of them unless a warning says otherwise,
3 some key is held by less than a quorum, 5 the backup is not there or newer than this program,
6 it is damaged.`;

export function describeRestore(command: Command): void {
  clusterFlags(command).argument("<dir>", "a backup").addHelpText("after", MORE_HELP);
  examples(command, [
    ["gramme restore backups/monday", ""],
    ["gramme restore backups/monday --node db0:7400", "whoever answers tells the others"],
  ]);
  command.action(async (dir: string, flags: ClusterFlags) => {
    const startedAt = performance.now();
    const { report, clusterId } = await orCommandError(() => restore(dir, flags));
    const elapsedMs = performance.now() - startedAt;
    const isShort = report.belowQuorum > 0 || report.registers.failures.size > 0;
    if (isShort) process.exitCode = EXIT.unavailable;
    if (flags.json) printJson(documentOf(dir, clusterId, report, elapsedMs));
    else printReport(clusterId, report, elapsedMs);
    warn(report);
    warnOfRegisters(report, clusterId);
  });
}

async function restore(
  dir: string,
  flags: ClusterFlags,
): Promise<{ readonly report: RestoreReport; readonly clusterId: string }> {
  return withCluster(flags, async (client) => {
    const timeoutMs = flags.timeout ?? ANSWER_TIMEOUT_MS;
    const verified = new ByteProgress("MiB verified");
    const sent = new ByteProgress("MiB restored");
    try {
      const report = await restoreBackup(new PatientCalls(client, { timeoutMs }), dir, {
        onChecked: verified.add,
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

function documentOf(
  dir: string,
  clusterId: string,
  report: RestoreReport,
  elapsedMs: number,
): object {
  const { backup, records, heldBy, owners, quorum, belowQuorum, refusals, silent } = report;
  const { failures, ...registers } = report.registers;
  return {
    directory: dir,
    clusterId,
    backupId: backup.manifest.id,
    backupClusterId: backup.manifest.cluster.id,
    records,
    tombstones: backup.tombstones,
    bytes: backup.bytes,
    missing: backup.missing,
    owners,
    quorum,
    heldBy,
    belowQuorum,
    refusals: Object.fromEntries(refusals),
    silent: Object.fromEntries(silent),
    registers: { ...registers, failures: Object.fromEntries(failures) },
    elapsedMs: Math.round(elapsedMs),
  };
}

function printReport(clusterId: string, report: RestoreReport, elapsedMs: number): void {
  const { backup, records, heldBy, owners } = report;
  const keys = `${records} keys (${backup.tombstones} deleted), ${showBytes(backup.bytes)}`;
  print(`restored into cluster ${clusterId}: ${keys} in ${showDuration(elapsedMs)}`);
  for (let held = owners; held >= 0; held--) {
    if (heldBy[held]! > 0) print(`  ${heldBy[held]} held by ${held} of ${owners} owners`);
  }
  if (backup.registers === 0) return;
  const { put, same, left } = report.registers;
  const others = `${same} there already, ${left.count} left as they are`;
  print(`  ${backup.registers} registers: ${put} put, ${others}`);
}

function warn({ backup, records, heldBy, owners, ...report }: RestoreReport): void {
  const { quorum, belowQuorum, refusals, silent } = report;
  for (const [node, problem] of silent) remark(`${node} did not answer all along: ${problem}`);
  for (const [reason, count] of refusals) {
    if (reason !== "unanswered") remark(`refused as ${reason}: ${count}`);
  }
  if (backup.missing.length > 0) {
    remark(`the backup is partial: it lacks partitions ${backup.missing.join(" ")}`);
  }
  if (heldBy[owners] === records) return;
  const warning = paint("yellow", "warning:", process.stderr);
  if (belowQuorum === 0) {
    remark(`${warning} not all owners hold every key, though ${quorum} or more hold each`);
  } else {
    remark(`${warning} ${belowQuorum} keys are held by less than ${quorum} of ${owners} owners`);
  }
  remark("run it again when all nodes are up: what is there already stays as it is");
}

function warnOfRegisters({ backup, registers }: RestoreReport, clusterId: string): void {
  const { put, left, failures } = registers;
  // A new cluster may have the same id: whether this is the one, its operator knows.
  if (put > 0 && backup.manifest.cluster.id === clusterId) {
    remark(`if the backup is of this very cluster: some of the ${put} registers that were put may`);
    remark("have been deleted since, which is forgotten after a minute");
  }
  const lacking = lackingRegisters(backup.manifest);
  if (lacking.length > 0) {
    remark(`the backup is partial: it lacks some registers of partitions ${lacking.join(" ")}`);
  }
  for (const { bucket, key, found } of left.rows.slice(0, NAMED_MAX)) {
    remark(`  ${bucket}/${JSON.stringify(key)}: ${IN_WORDS[found]}`);
  }
  if (left.count > NAMED_MAX) remark("  and others: --json names up to 1000");
  for (const [code, count] of failures) {
    remark(`${count} registers may not be there (${code}): run it again when most owners are up`);
  }
}
