/**
 * What a node is told on its command line, as the settings of `startNode`, and back as words: `dev`
 * hands them on to the nodes that it starts.
 *
 * Nothing is judged here but what is no number. The rules stand in one place,
 * `cluster-settings.ts`, which names the field and the value that cannot be.
 */
import { readFileSync } from "node:fs";
import { InvalidArgumentError, Option, type Command } from "commander";
import type { StrategyName } from "../../core/model/ring/strategies.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import type { EngineKind, SyncKind } from "../../core/storage/engine.ts";
import type { NodeSettings } from "../../server/config/cluster-settings.ts";
import { likelyMeant } from "../../server/config/schema/likely-meant.ts";
import { SHARED_SETTINGS } from "../../server/config/schema/table.ts";
import type { GivenStorage } from "../../server/config/storage-settings.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { attributeOf, settingFlags, wordFor } from "./setting-flags.ts";

/** Flags that all nodes of a cluster share. */
export interface NodeFlags {
  readonly cluster?: string;
  readonly secretFile?: string;
  readonly replicas?: number;
  readonly partitions?: number;
  readonly strategy?: StrategyName;
  readonly virtualNodes?: number;
  readonly r?: NodeConfig["r"];
  readonly w?: NodeConfig["w"];
  readonly dir?: string;
  readonly engine?: EngineKind;
  readonly sync?: SyncKind;
  readonly restored?: true;
  readonly keepRows?: true;
  readonly giveUpRows?: true;
  readonly set?: readonly Knob[];
}

/** `config.requestTimeoutMs=500` */
export interface Knob {
  readonly name: string;
  readonly value: string | number | boolean;
}

export function nodeFlags(command: Command): Command {
  settingFlags(command, SHARED_SETTINGS);
  return command.addOption(
    new Option(
      "--set <name=value>",
      "any other setting, as config.requestTimeoutMs=500 or storage.segmentBytes=16777216",
    ).argParser(knobs),
  );
}

export function sharedSettings(flags: NodeFlags): Partial<NodeSettings> {
  const knobsOf = (room: string): Record<string, unknown> =>
    Object.fromEntries(
      (flags.set ?? [])
        .filter(({ name }) => name.startsWith(`${room}.`))
        .map(({ name, value }) => [name.slice(room.length + 1), value]),
    );
  const config = {
    ...(flags.r === undefined ? {} : { r: flags.r }),
    ...(flags.w === undefined ? {} : { w: flags.w }),
    ...knobsOf("config"),
  };
  return given({
    clusterId: flags.cluster,
    secret: secretOf(flags.secretFile),
    replicas: flags.replicas,
    partitions: flags.partitions,
    strategy: flags.strategy,
    virtualNodes: flags.virtualNodes,
    config,
    limits: knobsOf("limits"),
    storage: storageOf(flags, knobsOf("storage")),
  });
}

function storageOf(flags: NodeFlags, sizes: object): GivenStorage | undefined {
  const { dir, engine, sync, restored, keepRows, giveUpRows } = flags;
  const rest = given({ engine, sync, restored, keepRows, giveUpRows, ...sizes });
  if (dir !== undefined) return { dir, ...rest };
  const [first] = Object.keys(rest);
  if (first === undefined) return undefined;
  const problem = `${first} says how rows are kept, and there is no directory to keep them in`;
  throw new CommandError(EXIT.usage, problem, "name one with --dir, or storage.dir in a file");
}

/** The same flags as words of a command line, but the directory: each node has its own. */
export function wordsOf(flags: NodeFlags): readonly string[] {
  const words = SHARED_SETTINGS.flatMap(({ flag }) => {
    if (flag === undefined) return [];
    const value = flags[attributeOf(flag) as keyof NodeFlags] as Knob["value"] | undefined;
    if (value === undefined) return [];
    const [name = ""] = flag.split(" ");
    return value === true ? [name] : [name, String(value)];
  });
  const knobWords = (flags.set ?? []).flatMap(({ name, value }) => ["--set", `${name}=${value}`]);
  return [...words, ...knobWords];
}

/** Without the fields that are undefined: a setting that is left out is not there at all. */
export function given<T extends object>(fields: { [Field in keyof T]: T[Field] | undefined }): T {
  return Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined),
  ) as unknown as T;
}

function knobs(text: string, before: readonly Knob[] | undefined): readonly Knob[] {
  const [, name = "", word = ""] = /^((?:config|limits|storage)\.[A-Za-z]+)=(.+)$/.exec(text) ?? [];
  if (name === "") {
    throw new InvalidArgumentError(
      "Write config.name=value, limits.name=value or storage.name=value.",
    );
  }
  const setting = SHARED_SETTINGS.find((each) => each.name === name);
  if (setting === undefined) {
    throw new InvalidArgumentError(`There is no setting ${name}; ${likelyMeant(name)}`);
  }
  return [...(before ?? []), { name, value: wordFor(setting, word) as Knob["value"] }];
}

/**
 * Secrets come from a file or the environment, never from a flag: others can list a command line.
 */
function secretOf(path: string | undefined): string | undefined {
  if (path === undefined) return process.env["GRAMME_SECRET"];
  try {
    return readFileSync(path, "utf8").trim();
  } catch (error) {
    const reason = error instanceof Error ? error.message : String(error);
    throw new CommandError(EXIT.usage, `--secret-file ${path}: ${reason}`);
  }
}
