/** `gramme backup`: copies a running cluster to a directory or to S3, once or continuously. */
import { Option, type Command } from "commander";
import { runAudited } from "../../client/api/audited-operation.ts";
import { removeLag } from "../../client/api/named-consumer.ts";
import { queryAllNodes } from "../../client/remote/query-all-nodes.ts";
import type { RemoteClient } from "../../client/remote/remote-client.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import { BACKUP_CONSUMER, backupJournalOf } from "../../core/journal/reads.ts";
import { storageIdOf } from "../shared/cluster-identity.ts";
import { withCluster } from "../shared/cluster.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import {
  adminFlags,
  addExamples,
  type AdminFlags,
  durationOption,
  WAIT_RANGE,
} from "../shared/flags.ts";
import {
  formatCount,
  print,
  printJson,
  printStderr,
  formatBytes,
  formatDuration,
} from "../shared/output.ts";
import { ProgressLine } from "../shared/progress.ts";
import { waitForStopSignal } from "../shared/stop-signal.ts";
import { type ArchiveFlags, archiveFlags, encryptionKeyOf, storeAt } from "./archive-flags.ts";
import { Archive, formatSource } from "../../backup/archive/archive.ts";
import { formatMoment, momentOf } from "../../backup/archive/chains.ts";
import {
  countBelowQuorum,
  isIncomplete,
  lostRows,
  type Manifest,
  missingPartitions,
  sumOf,
} from "../../backup/archive/manifest.ts";
import { type BackupOptions, followBackup, takeBackup } from "../../backup/archive/take-backup.ts";
import { backupWarnings, momentField } from "./reporting.ts";

interface BackupFlags extends AdminFlags, ArchiveFlags {
  readonly replicas: "all" | "one";
  readonly partial?: true;
  readonly follow?: true;
  readonly forget?: true;
  readonly baseInterval: number;
  readonly retention: number;
}

const RESPONSE_TIMEOUT_MS = 5_000;
const LISTED_MAX = 10;

const DAY_MS = 86_400_000;
const BASE_INTERVAL = { minMs: 1_000, maxMs: WAIT_RANGE.maxMs, defaultMs: DAY_MS };
const RETENTION = { minMs: 1_000, maxMs: 36_500 * DAY_MS, defaultMs: 7 * DAY_MS };

const EXTRA_HELP = `
A backup holds the state of one moment, and no part of a transaction. The location must be new or
empty. To resume an interrupted backup, run the command again.

With --follow, the command keeps running and archives every write, so that gramme restore --at can
restore any moment of the retention. It continues the backup that the location already has.
After it stops, for any reason, the cluster is degraded until it runs again or you use --forget.

Exit codes: 0 success, 3 too few replicas were readable, so the backup failed or is incomplete,
5 the location cannot be used, 6 finished, but some row is corrupt on every replica read.`;

export function defineBackup(command: Command): void {
  archiveFlags(adminFlags(command, RESPONSE_TIMEOUT_MS), "back up", "[location]")
    .addOption(
      new Option("--replicas <which>", "read all reachable replicas of each key, or only one")
        .choices(["all", "one"])
        .default("all"),
    )
    .option("--partial", "skip data that cannot be read instead of failing")
    .addOption(
      new Option("--follow", "keep running, and archive every write").conflicts([
        "replicas",
        "partial",
        "json",
      ]),
    )
    .addOption(
      durationOption(
        "--base-interval",
        "with --follow, the time between base backups",
        BASE_INTERVAL,
      ),
    )
    .addOption(
      durationOption("--retention", "with --follow, how long moments stay recoverable", RETENTION),
    )
    .addOption(
      new Option(
        "--forget",
        "tell the cluster that its continuous backup has ended on purpose",
      ).conflicts(["follow", "replicas", "partial", "json", "encryptionKeyFile"]),
    )
    .addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme backup backups/monday", ""],
    ["gramme backup s3://backups/shop --follow", "back up continuously"],
    ["gramme verify backups/monday", "check the backup"],
  ]);
  command.action(async (location: string | undefined, flags: BackupFlags) => {
    const isSet = (name: string): boolean => command.getOptionValueSource(name) === "cli";
    if (!flags.follow && (isSet("baseInterval") || isSet("retention"))) {
      const problem = "--base-interval and --retention require --follow";
      throw new CommandError(EXIT.usage, problem, "add --follow, or omit them");
    }
    if (flags.forget && location !== undefined) {
      const problem = "--forget changes no location, and takes none";
      throw new CommandError(EXIT.usage, problem, "omit the location");
    }
    if (flags.forget) return withCluster(flags, (client) => forget(client, flags));
    if (location === undefined) {
      const remedy = "name a directory or s3://BUCKET/PREFIX";
      throw new CommandError(EXIT.usage, "missing required argument 'location'", remedy);
    }
    const [store, key] = [await storeAt(location), encryptionKeyOf(flags)];
    await withCluster(flags, async (client) => {
      const { clusterId } = client.layout();
      const source = { clusterId, storageId: await storageIdOf(client), bucket: flags.bucket };
      const archive = await Archive.openOrCreate(store, source, key);
      await (flags.follow ? follow : backUpOnce)(client, archive, flags);
    });
  });
}

async function backUpOnce(
  client: RemoteClient,
  archive: Archive,
  flags: BackupFlags,
): Promise<void> {
  const startedAt = performance.now();
  const outcomeOf = (manifest: Manifest): { keys: number; code: string | undefined } => {
    const code = isIncomplete(manifest) ? "INCOMPLETE" : undefined;
    return { keys: sumOf(manifest, "keys"), code };
  };
  const operation = { action: "backup", bucket: flags.bucket, outcomeOf } as const;
  const progress = new ProgressLine();
  const manifest = await runAudited(client, operation, () =>
    takeBackup(client, archive, {
      ...commonOptions(client, flags, progress),
      owners: flags.replicas,
      needs: flags.partial ? "none" : "one",
    }),
  ).finally(() => progress.end());
  if (isIncomplete(manifest)) process.exitCode = EXIT.unavailable;
  if (lostRows(manifest).length > 0) process.exitCode = EXIT.damaged;
  printResult(archive, manifest, performance.now() - startedAt, flags);
}

async function follow(client: RemoteClient, archive: Archive, flags: BackupFlags): Promise<void> {
  const stop = new AbortController();
  void waitForStopSignal().then(() => stop.abort());
  const subject = `${formatSource(archive.source)} in ${archive.store.location}`;
  const progress = new ProgressLine();
  await runAudited(client, { action: "backup", bucket: flags.bucket }, () =>
    followBackup(client, archive, {
      ...commonOptions(client, flags, progress),
      baseIntervalMs: flags.baseInterval,
      retentionMs: flags.retention,
      signal: stop.signal,
      onBase: (manifest, isNew) => {
        progress.end();
        const label = isNew ? "finished a base backup" : "continuing the base backup";
        print(`${label} of ${subject}: ${totalsOf(manifest)}`);
        print(`ready to restore any moment from ${formatMoment(momentOf(manifest.end!))} on`);
        if (isNew) warn(manifest);
      },
      onRetry: ({ message }) => printStderr(`the base backup will be tried again: ${message}`),
      onPrune: (objects) => print(`pruned ${formatCount(objects, "object")}`),
    }),
  );
  const bucket = flags.bucket === undefined ? "" : ` --bucket ${flags.bucket}`;
  print(`stopped; if the backup will not run again, run gramme backup --forget${bucket}`);
}

async function forget(client: RemoteClient, { bucket }: BackupFlags): Promise<void> {
  await removeLag(client, backupJournalOf(bucket), BACKUP_CONSUMER);
  print(
    `the cluster expects no continuous backup of ${bucket ? `bucket ${bucket}` : "all buckets"}`,
  );
}

function commonOptions(
  client: RemoteClient,
  flags: BackupFlags,
  progress: ProgressLine,
): Omit<BackupOptions, "owners" | "needs"> {
  return {
    timeoutMs: flags.timeout,
    fetchFindings: () => fetchRecoveryFindings(client),
    onResume: (keys) =>
      printStderr(`resuming an interrupted backup after ${formatCount(keys, "key")}`),
    onProgress: (keys, bytes) =>
      progress.show(
        undefined,
        () => `${formatCount(keys, "key")} copied, ${formatBytes(bytes)} read`,
      ),
    onGap: () => printStderr("the journal has a gap, so a new base backup starts"),
    onDamage: ({ damage }) => printStderr(`${damage.object} is unreadable; run gramme verify`),
    onWait: (members) => {
      if (members.length === 0) printStderr("the journal advances again");
      else printStderr(`the journal waits for unreachable members: ${members.join(", ")}`);
    },
  };
}

function totalsOf(manifest: Manifest): string {
  return `${formatCount(sumOf(manifest, "keys"), "key")}, ${formatBytes(sumOf(manifest, "bytes"))}`;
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
  const moment = momentField(manifest.end && momentOf(manifest.end));
  const { partitions, nodes } = manifest.cluster;
  const missing = missingPartitions(manifest);
  if (flags.json) {
    printJson({
      location,
      ...archive.source,
      complete: !isIncomplete(manifest),
      moment,
      keys: sumOf(manifest, "keys"),
      bytes: sumOf(manifest, "bytes"),
      partitions,
      missing,
      incompleteBuckets: manifest.incompleteBuckets,
      belowQuorum: countBelowQuorum(manifest),
      damaged: sumOf(manifest, "damaged"),
      lost: lostRows(manifest).length,
      damagedRows: manifest.damagedRows,
      nodes,
      elapsedMs: Math.round(elapsedMs),
    });
  } else {
    const label = isIncomplete(manifest) ? "partial backup" : "backup";
    const totals = totalsOf(manifest);
    const coverage = `${partitions - missing.length} of ${partitions} partitions`;
    print(`${label} of ${formatSource(archive.source)} in ${location}: ${totals} in ${coverage}`);
    const asOf = moment === null ? "" : `; the backup is consistent as of ${moment}`;
    print(`finished in ${formatDuration(elapsedMs)}${asOf}`);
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
  for (const warning of backupWarnings(manifest, manifest.incompleteBuckets)) printStderr(warning);
  const damaged = sumOf(manifest, "damaged");
  if (damaged === 0) return;
  printStderr(`corrupt rows on replicas: ${damaged}`);
  for (const { node, bucket, key, isSaved } of manifest.damagedRows.slice(0, LISTED_MAX)) {
    const end = isSaved ? "copied from another replica" : "not in the backup";
    printStderr(`  ${node}: ${bucket}/${JSON.stringify(key)}, ${end}`);
  }
  if (damaged > LISTED_MAX) printStderr("  and more: --json lists up to 1000");
}
