/** `gramme verify`: reads a whole backup, reports any damage, and counts its keys. */
import type { Command } from "commander";
import { EXIT } from "../shared/exit-codes.ts";
import { addExamples, jsonFlag } from "../shared/flags.ts";
import { colorize, formatCount, print, printJson, printStderr } from "../shared/output.ts";
import { encryptionKeyOf, type SnapshotFlags, snapshotFlags, storeAt } from "./archive-flags.ts";
import { Archive, formatSource } from "./archive/archive.ts";
import { isIncomplete, missingPartitions, sumOf } from "./archive/manifest.ts";
import { type VerifiedBackup, verifyBackup } from "./archive/verify-backup.ts";
import { backupWarnings, TerminalProgress } from "./reporting.ts";

const LISTED_MAX = 20;
const VERDICT_EXIT = { good: EXIT.ok, partial: EXIT.unavailable, damaged: EXIT.damaged } as const;

const EXTRA_HELP = `
Reads and checks every object, and counts the keys that a restore with the same flags would find.
No running node is needed.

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
    process.exitCode = VERDICT_EXIT[verdictOf(verified)];
    if (flags.json) printJson(toDocument(archive, verified));
    else printVerification(archive, verified);
  });
}

async function verify(archive: Archive, flags: SnapshotFlags): Promise<VerifiedBackup> {
  using progress = new TerminalProgress("objects verified");
  return await verifyBackup(archive, { ...flags, onObject: progress.step });
}

function toDocument({ store, source }: Archive, verified: VerifiedBackup): object {
  const { manifest, ...counts } = verified;
  const { cluster, owners, startedAt, finishedAt, program } = manifest;
  return {
    location: store.location,
    verdict: verdictOf(verified),
    ...source,
    program,
    startedAt,
    finishedAt,
    owners,
    partitions: cluster.partitions,
    missing: missingPartitions(manifest),
    damagedRows: sumOf(manifest, "damaged"),
    ...counts,
  };
}

function printVerification({ store, source }: Archive, verified: VerifiedBackup): void {
  const { manifest, keys, expired, tombstones, damage } = verified;
  print(`backup of ${formatSource(source)}, started ${manifest.startedAt}`);
  const ofWhich = expired === 0 ? "" : ` (${expired} expired)`;
  print(`${formatCount(keys, "key")}${ofWhich}, ${formatCount(tombstones, "tombstone")}`);
  for (const warning of backupWarnings(manifest)) print(warning);
  for (const { object, problem } of damage.slice(0, LISTED_MAX)) {
    print(`${colorize("red", "damaged")}  ${object} ${problem}`);
  }
  if (damage.length > LISTED_MAX) printStderr(`and ${damage.length - LISTED_MAX} more, see --json`);
  const verdict = verdictOf(verified);
  if (verdict === "good") print(`${store.location}: ${colorize("green", "ok")}`);
  if (verdict === "partial") {
    print(`${store.location}: ${colorize("yellow", "intact but partial")}`);
  }
}

function verdictOf({ damage, manifest }: VerifiedBackup): keyof typeof VERDICT_EXIT {
  if (damage.length > 0) return "damaged";
  return isIncomplete(manifest) ? "partial" : "good";
}
