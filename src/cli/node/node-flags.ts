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
import type { ClientAuthMode, TlsPolicy } from "../../net/tls/tls-security.ts";
import type { NodeSettings } from "../../server/config/node-settings.ts";
import { suggestSetting } from "../../server/config/schema/likely-meant.ts";
import { type Setting, formatDefault } from "../../server/config/schema/setting.ts";
import { SHARED_SETTINGS } from "../../server/config/schema/table.ts";
import type { StorageOptions } from "../../server/config/storage-settings.ts";
import type { TlsSettings } from "../../server/config/tls-settings.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { type TlsFlags, tlsOf } from "../shared/flags.ts";

/** Flags that all nodes of a cluster share. */
export interface NodeFlags {
  readonly cluster?: string;
  readonly secretFile?: string;
  readonly replicas?: number;
  readonly partitions?: number;
  readonly placement?: StrategyName;
  readonly virtualNodes?: number;
  readonly r?: NodeConfig["r"];
  readonly w?: NodeConfig["w"];
  readonly dataDir?: string;
  readonly engine?: EngineKind;
  readonly sync?: SyncKind;
  readonly restored?: true;
  readonly trustRestoredData?: true;
  readonly discardRestoredData?: true;
  readonly set?: readonly SettingOverride[];
}

/** `config.requestTimeoutMs=500` */
export interface SettingOverride {
  readonly name: string;
  readonly value: string | number | boolean;
}

export function nodeFlags(command: Command): Command {
  settingFlags(command, SHARED_SETTINGS);
  return command.addOption(
    new Option(
      "--set <name=value>",
      "any other setting, as config.requestTimeoutMs=500 or storage.segmentBytes=16777216",
    ).argParser(parseOverride),
  );
}

export function sharedSettings(flags: NodeFlags): Partial<NodeSettings> {
  const overridesIn = (section: string): Record<string, unknown> =>
    Object.fromEntries(
      (flags.set ?? [])
        .filter(({ name }) => name.startsWith(`${section}.`))
        .map(({ name, value }) => [name.slice(section.length + 1), value]),
    );
  const config = {
    ...(flags.r === undefined ? {} : { r: flags.r }),
    ...(flags.w === undefined ? {} : { w: flags.w }),
    ...overridesIn("config"),
  };
  return omitUndefined({
    clusterId: flags.cluster,
    secret: secretOf(flags.secretFile),
    replicas: flags.replicas,
    partitions: flags.partitions,
    placement: flags.placement,
    virtualNodes: flags.virtualNodes,
    config,
    limits: overridesIn("limits"),
    storage: storageOf(flags, overridesIn("storage")),
  });
}

function storageOf(flags: NodeFlags, sizes: object): StorageOptions | undefined {
  const { dataDir: dir, engine, sync, restored, trustRestoredData, discardRestoredData } = flags;
  const rest = omitUndefined({
    engine,
    sync,
    restored,
    trustRestoredData,
    discardRestoredData,
    ...sizes,
  });
  if (dir !== undefined) return { dir, ...rest };
  const [first] = Object.keys(rest);
  if (first === undefined) return undefined;
  const problem = `${first} says how rows are kept, and there is no directory to keep them in`;
  throw new CommandError(EXIT.usage, problem, "name one with --data-dir, or storage.dir in a file");
}

/** The same flags as words of a command line, but the directory: each node has its own. */
export function toArgs(flags: NodeFlags): readonly string[] {
  const args = SHARED_SETTINGS.flatMap(({ flag }) => {
    if (flag === undefined) return [];
    const value = flags[attributeOf(flag) as keyof NodeFlags] as
      | SettingOverride["value"]
      | undefined;
    if (value === undefined) return [];
    const [name = ""] = flag.split(" ");
    return value === true ? [name] : [name, String(value)];
  });
  const overrideArgs = (flags.set ?? []).flatMap(({ name, value }) => [
    "--set",
    `${name}=${value}`,
  ]);
  return [...args, ...overrideArgs];
}

/** Without the fields that are undefined: a setting that is left out is not there at all. */
export function omitUndefined<T extends object>(fields: {
  [Field in keyof T]: T[Field] | undefined;
}): T {
  return Object.fromEntries(
    Object.entries(fields).filter(([, value]) => value !== undefined),
  ) as unknown as T;
}

function parseOverride(
  text: string,
  before: readonly SettingOverride[] | undefined,
): readonly SettingOverride[] {
  const [, name = "", rawValue = ""] =
    /^((?:config|limits|storage)\.[A-Za-z]+)=(.+)$/.exec(text) ?? [];
  if (name === "") {
    throw new InvalidArgumentError(
      "Write config.name=value, limits.name=value or storage.name=value.",
    );
  }
  const setting = SHARED_SETTINGS.find((each) => each.name === name);
  if (setting === undefined) {
    throw new InvalidArgumentError(`There is no setting ${name}; ${suggestSetting(name)}`);
  }
  return [
    ...(before ?? []),
    { name, value: parseSettingValue(setting, rawValue) as SettingOverride["value"] },
  ];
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

/** The flags of a command, from the rows of the table of settings. */

export function settingFlags(command: Command, settings: readonly Setting[]): void {
  for (const setting of settings) {
    if (setting.flag !== undefined) command.addOption(optionOf(setting, setting.flag));
  }
}

/** Under which the value of a flag is found: `httpAllowAnonymous` for `--http-allow-anonymous`. */
export function attributeOf(flag: string): string {
  return new Option(flag).attributeName();
}

/** What a word says of a setting. How large a number may be is judged by whoever takes it. */
function parseSettingValue({ kind }: Setting, text: string): unknown {
  const value = kind.ofWord(text);
  if (value !== undefined) return value;
  throw new InvalidArgumentError(`It must be ${kind.allowed}.`);
}

function optionOf(setting: Setting, flag: string): Option {
  const { about, kind, usual, usually, variable } = setting;
  const hasNoDefault = usual === undefined && usually === undefined;
  const option = new Option(
    flag,
    hasNoDefault ? about : `${about}, else ${formatDefault(setting)}`,
  );
  if (variable !== undefined) option.env(variable);
  if (option.isBoolean()) {
    option.description = about;
    return option;
  }
  if (Array.isArray(kind.schema["enum"])) return option.choices(kind.schema["enum"] as string[]);
  return option.argParser((text, before: unknown) => {
    const value = parseSettingValue(setting, text);
    // A list may be given in pieces.
    return Array.isArray(value) && Array.isArray(before) ? [...before, ...value] : value;
  });
}

/**
 * What a node is told of TLS: its files, and who is let in without a certificate.
 */

export interface NodeTlsFlags extends TlsFlags {
  readonly tlsClients?: ClientAuthMode;
  readonly tlsOptional?: true;
}

/** Nothing for plain TCP. Whether it is whole is judged with the other settings. */
export function nodeTlsOf(flags: NodeTlsFlags): TlsSettings | undefined {
  const rules = omitUndefined<TlsPolicy>({
    clients: flags.tlsClients,
    optional: flags.tlsOptional,
  });
  const files = tlsOf(flags);
  const isConfigured = files !== undefined || Object.keys(rules).length > 0;
  return isConfigured ? ({ ...files, ...rules } as TlsSettings) : undefined;
}
