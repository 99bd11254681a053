/** `gramme verify`: reads a whole backup, reports any damage, and counts its keys. */
import type { Command } from "commander";
import { EXIT } from "../shared/exit-codes.ts";
import { addExamples, jsonFlag } from "../shared/flags.ts";
import { colorize, formatCount, print, printJson, printStderr } from "../shared/output.ts";
import { encryptionKeyOf, type SnapshotFlags, snapshotFlags, storeAt } from "./archive-flags.ts";
import { Archive, formatSource } from "../../backup/archive/archive.ts";
import { formatMoment, formatPeriod } from "../../backup/archive/chains.ts";
import { isIncomplete, missingPartitions, sumOf } from "../../backup/archive/manifest.ts";
import {
  type DamagedBackup,
  type IntactBackup,
  verifyBackup,
} from "../../backup/archive/verify-backup.ts";
import { backupWarnings, momentField, SnapshotProgress } from "./reporting.ts";

const LISTED_MAX = 20;
const VERDICT_EXIT = { good: EXIT.ok, partial: EXIT.unavailable, damaged: EXIT.damaged } as const;

const EXTRA_HELP = `
Reads and checks every object, lists the recoverable periods, and counts the keys that a restore
with the same flags would find. No running node is needed.

Exit codes: 0 the backup is intact and complete, 3 it is intact but partial, 5 it is missing or
has a newer format, 6 it is damaged or unfinished.`;

export function defineVerify(command: Command): void {
  snapshotFlags(jsonFlag(command), "count").addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme verify backups/monday", ""],
    ["gramme verify s3://backups/shop --encryption-key-file backup.key", ""],
  ]);
  command.action(async (location: string, flags: SnapshotFlags & { readonly json?: true }) => {
    const archive = await Archive.open(await storeAt(location), encryptionKeyOf(flags));
    const verified = await verify(archive, flags);
    const verdict = verdictOf(verified);
    process.exitCode = VERDICT_EXIT[verdict];
    if (flags.json) {
      const details = "damage" in verified ? verified : toDocument(verified);
      return printJson({ location, verdict, ...archive.source, ...details });
    }
    if ("damage" in verified) return printDamage(verified);
    printContents(archive, verified);
    const good = verdict === "good";
    print(
      `${location}: ${good ? colorize("green", "ok") : colorize("yellow", "intact but partial")}`,
    );
  });
}

async function verify(
  archive: Archive,
  flags: SnapshotFlags,
): Promise<IntactBackup | DamagedBackup> {
  using progress = new SnapshotProgress();
  const { onObject, onRows } = progress;
  return await verifyBackup(archive, { ...flags, onObject, onRows });
}

function toDocument({ manifest, momentMs, periods, ...counts }: IntactBackup): object {
  const { cluster, owners, startedAt, finishedAt, program } = manifest;
  return {
    periods: periods.map(({ fromMs, toMs }) => ({
      from: formatMoment(fromMs),
      to: formatMoment(toMs),
    })),
    moment: momentField(momentMs),
    ...counts,
    program,
    startedAt,
    finishedAt,
    owners,
    partitions: cluster.partitions,
    missing: missingPartitions(manifest),
    damagedRows: sumOf(manifest, "damaged"),
    damage: [],
  };
}

function printContents({ source }: Archive, verified: IntactBackup): void {
  const { manifest, momentMs, periods, keys, expired, tombstones } = verified;
  print(`backup of ${formatSource(source)}`);
  for (const period of periods) print(`recoverable from ${formatPeriod(period)}`);
  const ofWhich = expired === 0 ? "" : ` (${expired} expired)`;
  const asOf = momentMs === undefined ? "" : ` as of ${formatMoment(momentMs)}`;
  print(`${formatCount(keys, "key")}${ofWhich}, ${formatCount(tombstones, "tombstone")}${asOf}`);
  for (const warning of backupWarnings(manifest, verified.incompleteBuckets)) print(warning);
}

function printDamage({ damage }: DamagedBackup): void {
  for (const { object, problem } of damage.slice(0, LISTED_MAX)) {
    print(`${colorize("red", "damaged")}  ${object} ${problem}`);
  }
  if (damage.length > LISTED_MAX) printStderr(`and ${damage.length - LISTED_MAX} more, see --json`);
}

function verdictOf(verified: IntactBackup | DamagedBackup): keyof typeof VERDICT_EXIT {
  if ("damage" in verified) return "damaged";
  return isIncomplete(verified.manifest) ? "partial" : "good";
}
