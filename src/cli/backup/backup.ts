/** `gramme backup`: copies the data of a running cluster into a directory or to S3. */
import { Option, type Command } from "commander";
import { runAudited } from "../../client/api/audited-operation.ts";
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { RetryingCalls } from "../../client/scan/retrying-calls.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { withCluster } from "../shared/cluster.ts";
import { EXIT } from "../shared/exit-codes.ts";
import { adminFlags, addExamples, type AdminFlags } from "../shared/flags.ts";
import {
  formatCount,
  print,
  printJson,
  printStderr,
  formatBytes,
  formatDuration,
} from "../shared/output.ts";
import { type ArchiveFlags, archiveFlags, encryptionKeyOf, storeAt } from "./archive-flags.ts";
import { Archive, formatSource } from "./archive/archive.ts";
import {
  countBelowQuorum,
  isIncomplete,
  lostRows,
  type Manifest,
  missingPartitions,
  sumOf,
} from "./archive/manifest.ts";
import { takeBackup } from "./archive/take-backup.ts";
import { backupWarnings, TerminalProgress } from "./reporting.ts";

interface BackupFlags extends AdminFlags, ArchiveFlags {
  readonly replicas: "all" | "one";
  readonly partial?: true;
}

const RESPONSE_TIMEOUT_MS = 5_000;
const LISTED_MAX = 10;

const EXTRA_HELP = `
The location must be new or empty. To resume an interrupted backup, run the command again.

The backup is consistent per key but is not a point-in-time snapshot: a concurrent put may or may
not be included.

Exit codes: 0 success, 3 too few replicas were readable, so the backup failed or is incomplete,
5 the location cannot be used, 6 finished, but some row is corrupt on every replica read.`;

export function defineBackup(command: Command): void {
  archiveFlags(adminFlags(command, RESPONSE_TIMEOUT_MS), "back up")
    .addOption(
      new Option("--replicas <which>", "read all reachable replicas of each key, or only one")
        .choices(["all", "one"])
        .default("all"),
    )
    .option("--partial", "skip data that cannot be read instead of failing")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme backup backups/monday", ""],
    ["gramme backup s3://backups/monday --encryption-key-file backup.key", ""],
    ["gramme verify backups/monday", "check the backup"],
  ]);
  command.action(async (location: string, flags: BackupFlags) => {
    const [store, key] = [await storeAt(location), encryptionKeyOf(flags)];
    await withCluster(flags, async (client) => {
      const source = { clusterId: client.layout().clusterId, bucket: flags.bucket };
      const open = (): Promise<Archive> => Archive.openOrCreate(store, source, key);
      await backUpOnce(client, open, flags);
    });
  });
}

async function backUpOnce(
  client: RemoteClient,
  open: () => Promise<Archive>,
  flags: BackupFlags,
): Promise<void> {
  const startedAt = performance.now();
  const outcomeOf = ([, manifest]: [Archive, Manifest]) => {
    const code = isIncomplete(manifest) ? "INCOMPLETE" : undefined;
    return { keys: sumOf(manifest, "keys"), code };
  };
  const operation = { action: "backup", bucket: flags.bucket, outcomeOf } as const;
  const [archive, manifest] = await runAudited<[Archive, Manifest]>(client, operation, async () => {
    const opened = await open();
    using progress = new TerminalProgress("partitions");
    const taken = await takeBackup(
      new RetryingCalls(client, { timeoutMs: flags.timeout }),
      opened,
      {
        owners: flags.replicas,
        isPartial: flags.partial === true,
        findings: await fetchRecoveryFindings(client),
        onResume,
        onPartition: () => progress.step(client.layout().partitionCount),
      },
    );
    return [opened, taken];
  });
  if (isIncomplete(manifest)) process.exitCode = EXIT.unavailable;
  if (lostRows(manifest).length > 0) process.exitCode = EXIT.damaged;
  printResult(archive, manifest, performance.now() - startedAt, flags);
}

function onResume(partitions: number): void {
  printStderr(`resuming an interrupted backup after ${formatCount(partitions, "partition")}`);
}

async function fetchRecoveryFindings(client: RemoteClient): Promise<ReadonlyMap<NodeId, string>> {
  const findings = new Map<NodeId, string>();
  const replies = await queryAllNodes(client.layout().nodes, (id) => client.status(id));
  for (const { node, report } of replies) {
    if (report !== undefined) findings.set(node.id, report.storage?.findings ?? "");
  }
  return findings;
}

function printResult(
  archive: Archive,
  manifest: Manifest,
  elapsedMs: number,
  flags: BackupFlags,
): void {
  const { location } = archive.store;
  const [keys, bytes] = [sumOf(manifest, "keys"), sumOf(manifest, "bytes")];
  const { partitions, nodes } = manifest.cluster;
  const missing = missingPartitions(manifest);
  if (flags.json) {
    printJson({
      location,
      ...archive.source,
      complete: !isIncomplete(manifest),
      keys,
      bytes,
      partitions,
      missing,
      belowQuorum: countBelowQuorum(manifest),
      damaged: sumOf(manifest, "damaged"),
      lost: lostRows(manifest).length,
      damagedRows: manifest.damagedRows,
      nodes,
      elapsedMs: Math.round(elapsedMs),
    });
  } else {
    const label = isIncomplete(manifest) ? "partial backup" : "backup";
    const totals = `${formatCount(keys, "key")}, ${formatBytes(bytes)}`;
    const coverage = `${partitions - missing.length} of ${partitions} partitions`;
    print(`${label} of ${formatSource(archive.source)} in ${location}: ${totals} in ${coverage}`);
    print(`finished in ${formatDuration(elapsedMs)}; the backup is not a point-in-time snapshot`);
  }
  warn(manifest);
}

function warn(manifest: Manifest): void {
  for (const { id, reached, findings } of manifest.cluster.nodes) {
    if (!reached) {
      printStderr(`${id} was unreachable at times: data stored only on it may be missing`);
    }
    if (findings !== "") printStderr(`${id} reported at startup: ${findings}`);
  }
  for (const warning of backupWarnings(manifest)) printStderr(warning);
  const damaged = sumOf(manifest, "damaged");
  if (damaged === 0) return;
  printStderr(`corrupt rows on replicas: ${damaged}`);
  for (const { node, bucket, key, isSaved } of manifest.damagedRows.slice(0, LISTED_MAX)) {
    const end = isSaved ? "copied from another replica" : "not in the backup";
    printStderr(`  ${node}: ${bucket}/${JSON.stringify(key)}, ${end}`);
  }
  if (damaged > LISTED_MAX) printStderr("  and more: --json lists up to 1000");
}
