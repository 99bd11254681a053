/** `gramme verify`: reads a whole backup and reports any corruption. */
import type { Command } from "commander";
import { EXIT } from "../shared/exit-codes.ts";
import { addExamples, jsonFlag } from "../shared/flags.ts";
import {
  colorize,
  formatCount,
  print,
  printJson,
  printStderr,
  formatBytes,
} from "../shared/output.ts";
import { verifyBackup, type VerifiedBackup } from "./archive/verify-backup.ts";
import { isIncomplete } from "./archive/manifest.ts";
import { withBackupErrors, ByteProgress, formatKeyCounts, formatUnderRead } from "./reporting.ts";

const LISTED_MAX = 20;

const EXTRA_HELP = `
Reads every block and record, and compares each partition with the manifest. No running node is
needed.

Exit codes: 0 the backup is intact and complete, 3 it is intact but partial, 5 it is missing or
has a newer format, 6 it is corrupt.`;

export function defineVerify(command: Command): void {
  jsonFlag(command).argument("<dir>", "backup directory").addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme verify backups/monday", ""],
    ["gramme verify backups/monday --json", ""],
  ]);
  command.action(async (dir: string, flags: { readonly json?: true }) => {
    const progress = new ByteProgress("MiB verified");
    const verified = await withBackupErrors(() => verifyBackup(dir, progress.add)).finally(() =>
      progress.end(),
    );
    if (isIncomplete(verified.manifest)) process.exitCode = EXIT.unavailable;
    if (verified.damage.length > 0) process.exitCode = EXIT.damaged;
    if (flags.json) printJson(toDocument(dir, verified));
    else printVerification(dir, verified);
  });
}

function toDocument(dir: string, verified: VerifiedBackup): object {
  const { manifest, entries, tombstones, bytes, damage, missing } = verified;
  const { id, cluster, owners, startedAt, finishedAt, program, files, damaged } = manifest;
  return {
    directory: dir,
    verdict: verdictOf(verified),
    id,
    clusterId: cluster.id,
    bucket: manifest.bucket,
    program,
    startedAt,
    finishedAt,
    owners,
    partitions: cluster.partitions,
    missing,
    keys: countKeys(verified),
    entries,
    tombstones,
    bytes,
    files: files.length,
    damagedRows: damaged.count,
    damage,
  };
}

function printVerification(dir: string, verified: VerifiedBackup): void {
  const { manifest, tombstones, bytes, damage, missing } = verified;
  const { cluster, startedAt, damaged } = manifest;
  const keys = `${formatKeyCounts(countKeys(verified), tombstones)}, ${formatBytes(bytes)}`;
  print(`backup ${manifest.id} of cluster ${colorize("bold", cluster.id)}, started ${startedAt}`);
  print(
    `${keys}, ${formatCount(cluster.partitions, "partition")}, ` +
      `${formatCount(manifest.files.length, "file")}`,
  );
  if (manifest.bucket !== undefined) print(`it holds only the bucket ${manifest.bucket}`);
  if (missing.length > 0) print(`partial: missing partitions ${missing.join(" ")}`);
  const underRead = formatUnderRead(manifest);
  if (underRead !== undefined) print(underRead);
  if (damaged.count > 0) print(`${damaged.count} rows were unreadable during the backup`);
  if (damage.length === 0) {
    if (isIncomplete(manifest)) return print(`${dir}: ${colorize("yellow", "intact but partial")}`);
    return print(`${dir}: ${colorize("green", "ok")}`);
  }
  for (const { file, offset, partition, problem } of damage.slice(0, LISTED_MAX)) {
    const location = file === null ? `partition ${partition}` : `${file}, byte ${offset}`;
    print(`${colorize("red", "corrupt")}  ${location}: ${problem}`);
  }
  if (damage.length > LISTED_MAX) printStderr(`and ${damage.length - LISTED_MAX} more, see --json`);
}

function verdictOf({ damage, manifest }: VerifiedBackup): "good" | "partial" | "damaged" {
  if (damage.length > 0) return "damaged";
  return isIncomplete(manifest) ? "partial" : "good";
}

/** Uses the manifest's counts, because a key in a very large partition may have several entries. */
function countKeys({ manifest }: VerifiedBackup): number {
  return manifest.partitions.reduce((sum, { keys }) => sum + keys, 0);
}
