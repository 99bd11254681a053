/** `gramme convert`: moves the rows of a stopped node to another storage engine. */
import { type Command, Option } from "commander";
import type { BuiltInEngineKind } from "../../core/storage/engine.ts";
import {
  type Conversion,
  convertStore,
  DamagedStoreError,
} from "../../server/disk/convert-store.ts";
import type { DataDirectory } from "../../server/disk/directory/data-directory.ts";
import { ENGINE_KINDS } from "../../server/disk/resolved-storage.ts";
import { readProcessMarker, processDirectory } from "../../server/disk/directory/process-marker.ts";
import { Progress } from "../shared/progress.ts";
import { withDirectory } from "../inspect/inspect-store.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, jsonFlag } from "../shared/flags.ts";
import { formatBytes, formatCount, print, printJson } from "../shared/output.ts";

interface ConvertFlags {
  readonly engine: BuiltInEngineKind;
  readonly skipDamaged?: true;
  readonly json?: true;
}

const EXTRA_HELP = `
The node must be stopped. The command copies all rows, verifies the copy, and then deletes the old
rows, so the disk needs space for both. With the current engine, it rewrites the store.

After --skip-damaged has skipped anything, the old rows stay in the directory, and the node refills
from its replicas at its next start.

Exit codes: 0 the rows were converted, 5 the directory cannot be used, 6 corruption was found.`;

export function defineConvert(command: Command): void {
  const engine = new Option("--engine <name>", "storage engine to convert to");
  command
    .argument("<dir>", "data directory of the node")
    .addOption(engine.choices(ENGINE_KINDS).makeOptionMandatory())
    .option("--skip-damaged", "copy the readable rows of a damaged store");
  jsonFlag(command).addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme convert data/n1 --engine rocksdb", ""],
    ["gramme convert data/n1 --engine rocksdb --skip-damaged", "save what is readable"],
  ]);
  command.action(async (dir: string, flags: ConvertFlags) => {
    const processes = await withDirectory(dir, (first) => convertProcesses([first], flags));
    if (flags.json) printJson({ engine: flags.engine, processes });
    else print(`start the node with --engine ${flags.engine}`);
  });
}

/** Locks the directories of the remaining processes, and then converts one after the other. */
async function convertProcesses(
  locked: readonly [DataDirectory, ...DataDirectory[]],
  flags: ConvertFlags,
): Promise<readonly Conversion[]> {
  const [{ path }] = locked;
  if (locked.length < (readProcessMarker(path) ?? 1)) {
    const next = processDirectory(path, locked.length);
    return withDirectory(next, (directory) => convertProcesses([...locked, directory], flags));
  }
  const conversions: Conversion[] = [];
  for (const directory of locked) {
    const conversion = await convert(directory, flags);
    conversions.push(conversion);
    if (!flags.json) printConversion(conversion, flags.engine);
  }
  return conversions;
}

async function convert(directory: DataDirectory, flags: ConvertFlags): Promise<Conversion> {
  const bars = {
    copied: new ByteProgress("MiB copied"),
    verified: new ByteProgress("MiB verified"),
  };
  try {
    return await convertStore(directory, {
      engine: flags.engine,
      skipDamaged: flags.skipDamaged === true,
      onProgress: (stage, bytes, totalBytes) => bars[stage].add(bytes, totalBytes),
    });
  } catch (error) {
    if (!(error instanceof DamagedStoreError)) throw error;
    throw new CommandError(EXIT.damaged, error.summary, error.remedy);
  } finally {
    for (const bar of Object.values(bars)) bar.end();
  }
}

function printConversion(conversion: Conversion, engine: BuiltInEngineKind): void {
  const { directory, from, keys, bytes, skipped, quarantined } = conversion;
  const rows = `${formatCount(keys, "row")} (${formatBytes(bytes)})`;
  print(`${directory}: converted ${rows} from ${from} to ${engine}`);
  if (quarantined === null) return;
  print(`skipped: ${skipped.join("; ")}`);
  print(`the old rows are in ${quarantined}; delete them once the node has refilled`);
}

const MIB = 1024 * 1024;

/** Shows progress through a number of bytes, in MiB. */
class ByteProgress {
  readonly #unit: string;
  #progress: Progress | undefined = undefined;
  #bytes = 0;

  constructor(unit: string) {
    this.#unit = unit;
  }

  readonly add = (bytes: number, totalBytes: number): void => {
    if (!process.stderr.isTTY) return;
    this.#progress ??= new Progress(Math.ceil(totalBytes / MIB), this.#unit);
    const before = Math.floor(this.#bytes / MIB);
    this.#bytes += bytes;
    for (let mib = before; mib < Math.floor(this.#bytes / MIB); mib++) this.#progress.step();
  };

  /** Clears the line. A later `add` starts a new one. */
  end(): void {
    this.#progress?.end();
    this.#progress = undefined;
  }
}
