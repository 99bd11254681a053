/**
 * The `gramme inspect` command, which reports on the data directory of a stopped node. It locks the
 * directory so that no node can start meanwhile. It writes only with `--accept-losses --yes`, after
 * explaining the consequences.
 */
import { join } from "node:path";
import type { Command } from "commander";
import type { AppendResult } from "../../core/storage/disk.ts";
import { acceptLosses } from "../../core/storage/log-engine/accept-losses.ts";
import type { SegmentPosition } from "../../core/storage/log-engine/segment.ts";
import type { DataDirectory } from "../../server/disk/directory/data-directory.ts";
import { DirectoryError } from "../../server/disk/directory/directory-error.ts";
import { discardSecondaryIndexes, withStore } from "../../server/disk/offline-store.ts";
import { readProcessMarker } from "../../server/disk/directory/process-marker.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, integerIn, jsonFlag } from "../shared/flags.ts";
import { rejectFlags } from "../shared/ignored-input.ts";
import { print, printJson, printStderr } from "../shared/output.ts";
import { Progress } from "../shared/progress.ts";
import { storeDocument, type StoreDocument } from "./inspect-document.ts";
import { printReport } from "./inspect-report.ts";
import {
  recover,
  withSegments,
  inspectStore,
  type OnChecked,
  withDirectory,
} from "./inspect-store.ts";

interface InspectFlags {
  readonly check?: true;
  readonly keys?: true;
  readonly limit: number;
  readonly acceptLosses?: true;
  readonly yes?: true;
  readonly json?: true;
}

const LIMIT_DEFAULT = 100;
const LIMIT_MAX = 1_000_000_000;
const MIB = 1024 * 1024;

const EXTRA_HELP = `
The node must be stopped, because a running node locks its directory. Only --accept-losses
modifies the directory.

Terms in the report:
  live      records that compaction would keep; the rest were superseded
  damaged   the key is known but its row is corrupt; it is never read as "not found"
  torn      an incomplete write left by a crash
  lost      unreadable records whose keys are unknown

Exit codes: 0 no corruption, 5 the directory cannot be used, 6 corruption was found.`;

const ACCEPT_LOSSES_WARNING = `Accepting the losses makes the remaining records authoritative:
  - A key whose newest record was lost reads as an older value or as not found.
  - A deleted key may reappear.
  - Damaged rows with known keys stay damaged.
If other replicas have the data, start the node with an empty directory instead and let them
repair it. You cannot undo this operation, so copy the directory first.`;

export function defineInspect(command: Command): void {
  command
    .argument("<dir>", "data directory of the node")
    .option("--check", "read and verify every record")
    .option("--keys", "list the keys, by partition")
    .option(
      "--limit <count>",
      "maximum number of keys to list",
      integerIn(1, LIMIT_MAX),
      LIMIT_DEFAULT,
    )
    .option("--accept-losses", "discard lost records so that the rest can be read; requires --yes")
    .option("--yes", "confirm --accept-losses");
  jsonFlag(command).addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme inspect data/n1", ""],
    ["gramme inspect data/n1 --check", "verify every checksum"],
    ["gramme inspect data/n1 --keys --limit 20", "list 20 keys"],
    ["gramme inspect data/n1 --json", ""],
  ]);
  command.action(async (dir: string, flags: InspectFlags) => {
    if (!flags.keys) rejectFlags(command, ["--limit"], "requires --keys");
    if (!flags.acceptLosses) rejectFlags(command, ["--yes"], "requires --accept-losses");
    if (flags.acceptLosses === true) {
      await withDirectory(dir, (directory) => accept(directory, flags));
    }
    const store = await withDirectory(dir, (directory) => inspect(directory, flags));
    const count = readProcessMarker(dir);
    if (count !== undefined) {
      printStderr(`this covers process 0 of ${count}; also inspect each ${join(dir, "process-N")}`);
    }
    if (store.verdict === "damaged") process.exitCode = EXIT.damaged;
  });
}

async function inspect(directory: DataDirectory, flags: InspectFlags): Promise<StoreDocument> {
  const progress = new CheckProgress();
  const onChecked: OnChecked | undefined =
    flags.check === true ? (bytes, total) => progress.add(bytes, total) : undefined;
  const found = await inspectStore(directory, onChecked);
  progress.end();
  if (flags.check || flags.keys) requireLogEngine(found.engine, flags.check ? "--check" : "--keys");
  const store = storeDocument(found, flags.keys === true ? flags.limit : undefined);
  if (flags.json === true) printJson(store);
  else printReport(store);
  return store;
}

/**
 * Accepts the loss of records. The order of the steps makes a crash at any point safe:
 *
 *     mark the identity as unclean ─▶ discard secondary indexes ─▶ remove the loss from the log
 *
 * The identity comes first because the lost records may contain dots of this node. Once the log no
 * longer reports a loss, only the unclean flag makes the next boot raise its boot floor,
 * the epoch up to which the node issues no more dots, so that it does not reuse a lost dot.
 */
async function accept(directory: DataDirectory, { yes, json }: InspectFlags): Promise<void> {
  const before = storeDocument(await inspectStore(directory, undefined), undefined);
  requireLogEngine(before.engine ?? undefined, "--accept-losses");
  if (before.log === null || before.log.loss === null) {
    return printStderr("no records are lost, so there is nothing to accept");
  }
  if (json !== true) {
    printReport(before);
    print("");
    print(ACCEPT_LOSSES_WARNING);
    print("");
  }
  if (yes !== true) {
    const message = "--accept-losses modifies the directory and requires confirmation";
    throw new CommandError(EXIT.usage, message, "add --yes to accept the losses");
  }
  await markUnclean(directory);
  await withStore(join(directory.path, "log"), "log", discardSecondaryIndexes);
  const { segment, offset } = (await acceptDirectoryLosses(directory)) ?? before.log.loss;
  printStderr(`accepted the loss of records before byte ${offset} of segment ${segment}`);
}

/** Without this check, rows that were never read would be reported as intact. */
function requireLogEngine(engine: string | undefined, flag: string): void {
  if (engine === undefined || engine === "log") return;
  const problem = `${flag} supports only the log engine, but this directory uses ${engine}`;
  throw new CommandError(EXIT.usage, problem, `remove ${flag}, or use the tools of that engine`);
}

/** Shows a progress bar if standard error is a terminal. */
class CheckProgress {
  #progress: Progress | undefined = undefined;
  #bytes = 0;

  add(bytes: number, totalBytes: number): void {
    if (!process.stderr.isTTY) return;
    this.#progress ??= new Progress(Math.ceil(totalBytes / MIB), "MiB checked");
    const before = Math.floor(this.#bytes / MIB);
    this.#bytes += bytes;
    for (let mib = before; mib < Math.floor(this.#bytes / MIB); mib++) this.#progress.step();
  }

  end(): void {
    this.#progress?.end();
  }
}

/** Returns the position of the loss, or undefined if there is none. Throws a DirectoryError. */
async function acceptDirectoryLosses(
  directory: DataDirectory,
): Promise<SegmentPosition | undefined> {
  return withSegments(directory.path, async (disk) => {
    const log = await recover(directory.path, disk);
    const { loss } = log.segments;
    if (loss === undefined) return undefined;
    await writeOrThrow(directory, "the log", (callback) => acceptLosses(disk, log, callback));
    return loss;
  });
}

async function markUnclean(directory: DataDirectory): Promise<void> {
  const { stored } = directory.identityFile;
  if (stored.kind === "newer") {
    const problem = "its identity was written by a newer release";
    throw new DirectoryError(
      directory.path,
      problem,
      "run gramme inspect from that release or a later one",
    );
  }
  // Without a valid identity, the next boot uses a new actor, which has issued no dots.
  if (stored.kind !== "found") return;
  const identity = { ...stored.identity, isClean: false };
  await writeOrThrow(directory, "the identity", (callback) =>
    directory.identityFile.write(identity, callback),
  );
}

async function writeOrThrow(
  { path }: DataDirectory,
  subject: string,
  write: (callback: (result: AppendResult) => void) => void,
): Promise<void> {
  const result = await new Promise<AppendResult>(write);
  if (result === "done") return;
  const problem = result === "full" ? "the disk is full" : result.problem;
  throw new DirectoryError(
    path,
    `${subject} cannot be written: ${problem}`,
    "--accept-losses did not complete; free space or repair the disk, then run it again",
  );
}
