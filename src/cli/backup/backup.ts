/** `gramme backup`: copies the data of a running cluster into a directory. */
import { randomBytes } from "node:crypto";
import { Option, type Command } from "commander";
import { runAudited } from "../../client/api/audited-operation.ts";
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import { RetryingCalls } from "../../client/scan/retrying-calls.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import { VERSION } from "../../server/version.ts";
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
import { BackupWriter } from "./archive/backup-writer.ts";
import {
  type BackedUpNode,
  isIncomplete,
  partitionsBelowQuorum,
  type Manifest,
} from "./archive/manifest.ts";
import { takeBackup } from "./archive/take-backup.ts";
import { withBackupErrors, countProgress, formatUnderRead } from "./reporting.ts";
import { toFullKey } from "../../client/request/user-key.ts";

interface BackupFlags extends AdminFlags {
  readonly replicas: "all" | "one";
  readonly partial?: true;
  readonly bucket?: string;
}

const RESPONSE_TIMEOUT_MS = 5_000;
const LISTED_MAX = 10;

const EXTRA_HELP = `
The directory must be new or empty. The backup is complete once it contains manifest.json; verify
and restore reject an interrupted backup.

The backup is consistent per key but is not a point-in-time snapshot: a concurrent put may or may
not be included. Tombstones are included, so a restore does not bring deleted keys back.

Exit codes: 0 success, 3 too few replicas were readable, so the backup failed or is incomplete,
5 the directory cannot be used, 6 finished, but some row is corrupt on every replica read.`;

export function defineBackup(command: Command): void {
  adminFlags(command, RESPONSE_TIMEOUT_MS)
    .argument("<dir>", "destination directory")
    .addOption(
      new Option("--replicas <which>", "read all reachable replicas of each key, or only one")
        .choices(["all", "one"])
        .default("all"),
    )
    .option("-b, --bucket <name>", "back up only this bucket")
    .option("--partial", "skip data that cannot be read instead of failing")
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme backup backups/monday", ""],
    ["gramme backup backups/monday --node db0:7400,db1:7400", "connect through either node"],
    ["gramme verify backups/monday", "check the backup"],
  ]);
  command.action(async (dir: string, flags: BackupFlags) => {
    const startedAt = performance.now();
    const manifest = await withBackupErrors(() => runBackup(dir, flags));
    const elapsedMs = performance.now() - startedAt;
    const summary = summarize(manifest);
    if (!summary.complete) process.exitCode = EXIT.unavailable;
    if (summary.lost > 0) process.exitCode = EXIT.damaged;
    if (flags.json) printJson({ directory: dir, ...summary, elapsedMs: Math.round(elapsedMs) });
    else printSummary(dir, manifest, elapsedMs);
    warn(manifest);
  });
}

async function runBackup(dir: string, flags: BackupFlags): Promise<Manifest> {
  // Building a key validates the bucket name.
  if (flags.bucket !== undefined) toFullKey(flags.bucket, "key");
  const outcomeOf = (manifest: Manifest): { keys: number; code: string | undefined } => {
    const { keys, complete } = summarize(manifest);
    return { keys, code: complete ? undefined : "INCOMPLETE" };
  };
  const operation = { action: "backup", bucket: flags.bucket, outcomeOf } as const;
  return withCluster(flags, (client) =>
    runAudited(client, operation, () => copy(client, dir, flags)),
  );
}

async function copy(client: RemoteClient, dir: string, flags: BackupFlags): Promise<Manifest> {
  const timeoutMs = flags.timeout;
  const findings = await fetchRecoveryFindings(client);
  // This creates files. `takeBackup` removes them if it fails.
  const writer = await BackupWriter.create(dir, new Uint8Array(randomBytes(8)));
  const progress = countProgress(client.layout().partitionCount, "partitions");
  let total = 0;
  try {
    return await takeBackup(new RetryingCalls(client, { timeoutMs }), writer, {
      owners: flags.replicas,
      isPartial: flags.partial === true,
      bucket: flags.bucket,
      program: VERSION,
      findings,
      onPartition: (bytes) => {
        total += bytes;
        progress?.step(formatBytes(total));
      },
    });
  } finally {
    progress?.end();
  }
}

async function fetchRecoveryFindings(client: RemoteClient): Promise<ReadonlyMap<NodeId, string>> {
  const findings = new Map<NodeId, string>();
  const replies = await queryAllNodes(client.layout().nodes, (id) => client.status(id));
  for (const { node, report } of replies) {
    if (report !== undefined) findings.set(node.id, report.storage?.findings ?? "");
  }
  return findings;
}

interface Summary {
  readonly id: string;
  readonly clusterId: string;
  readonly bucket: string | undefined;
  readonly complete: boolean;
  readonly keys: number;
  readonly entries: number;
  readonly bytes: number;
  readonly files: number;
  readonly partitions: number;
  readonly missing: readonly number[];
  readonly belowQuorum: number;
  readonly damaged: number;
  /** The number of listed unreadable rows that no other replica supplied. */
  readonly lost: number;
  readonly nodes: readonly BackedUpNode[];
}

function summarize(manifest: Manifest): Summary {
  const { id, cluster, partitions, files, damaged } = manifest;
  const missing = partitions.filter(({ read }) => read.length === 0);
  return {
    id,
    clusterId: cluster.id,
    bucket: manifest.bucket,
    complete: !isIncomplete(manifest),
    keys: partitions.reduce((sum, { keys }) => sum + keys, 0),
    entries: partitions.reduce((sum, { entries }) => sum + entries, 0),
    bytes: partitions.reduce((sum, each) => sum + each.bytes, 0),
    files: files.length,
    partitions: partitions.length,
    missing: missing.map(({ partition }) => partition),
    belowQuorum: partitionsBelowQuorum(manifest).length,
    damaged: damaged.count,
    lost: damaged.rows.filter(({ isSaved }) => !isSaved).length,
    nodes: cluster.nodes,
  };
}

function printSummary(dir: string, manifest: Manifest, elapsedMs: number): void {
  const { keys, bytes, partitions, missing } = summarize(manifest);
  const totals = `${formatCount(keys, "key")} including tombstones, ${formatBytes(bytes)}`;
  const coverage = `${partitions - missing.length} of ${partitions} partitions`;
  const label = isIncomplete(manifest) ? "partial backup" : "backup";
  const scope = manifest.bucket === undefined ? "" : `bucket ${manifest.bucket} of `;
  print(`${label} of ${scope}cluster ${manifest.cluster.id} in ${dir}: ${totals} in ${coverage}`);
  print(`finished in ${formatDuration(elapsedMs)}; the backup is not a point-in-time snapshot`);
}

function warn(manifest: Manifest): void {
  const { missing, belowQuorum, damaged, lost, nodes } = summarize(manifest);
  for (const { id, reached, findings } of nodes) {
    if (!reached) {
      printStderr(`${id} was unreachable at times: data stored only on it may be missing`);
    }
    if (findings !== "") printStderr(`${id} reported at startup: ${findings}`);
  }
  if (missing.length > 0) printStderr(`unreadable partitions: ${missing.join(" ")}`);
  const underRead = formatUnderRead(manifest);
  if (underRead !== undefined) printStderr(underRead);
  else if (belowQuorum > missing.length) {
    printStderr(`${belowQuorum} partitions were read from less than a quorum of replicas:`);
    printStderr("writes acknowledged only by the other replicas are missing");
  }
  if (damaged === 0) return;
  printStderr(`${damaged} rows are corrupt on a replica; ${lost} of the listed rows are lost`);
  for (const { node, bucket, key, isSaved } of manifest.damaged.rows.slice(0, LISTED_MAX)) {
    const end = isSaved ? "copied from another replica" : "not in the backup";
    printStderr(`  ${node}: ${bucket}/${JSON.stringify(key)}, ${end}`);
  }
  if (damaged > LISTED_MAX) printStderr("  and more: the manifest lists up to 1000");
}
