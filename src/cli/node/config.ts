/**
 * `gramme config`: validates, prints and explains the settings of a node. `check` and `print`
 * accept the flags of `gramme start` and resolve them in the same way.
 */
import type { Command } from "commander";
import { settingsJsonSchema } from "../../server/config/json-schema.ts";
import { formatMember, type MemberSettings } from "../../server/config/member-settings.ts";
import { CLUSTER_DEFINED_FIELDS } from "../../server/config/node-settings.ts";
import { SETTINGS } from "../../server/config/process-settings.ts";
import {
  configCommandOf,
  flagName,
  formatDefault,
  formatSettingValue,
  howToApply,
  type Setting,
  suggestSetting,
} from "../../server/config/setting.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples, jsonFlag } from "../shared/flags.ts";
import { colorize, print, printJson, formatTable } from "../shared/output.ts";
import { addSubcommand } from "../shared/subcommands.ts";
import {
  addStartFlags,
  type ConfiguredSettings,
  readStartConfig,
  type ResolvedConfig,
  variablesOf,
} from "./resolved-config.ts";

interface ConfigFlags {
  readonly json?: true;
}

/** One line of `print`. */
interface EffectiveSetting {
  readonly name: string;
  readonly value: unknown;
  readonly from: string;
}

/** The kind of node whose settings the commands handle. */
interface ConfigTarget {
  readonly settings: readonly Setting[];
  readonly exampleFlags: string;
  readonly exampleKey: string;
  /** Adds the flags of the command that starts such a node. */
  addFlags(command: Command): Command;
  /** Resolves those flags. Rejects if the node could not start with them. */
  resolve(command: Command): Promise<{
    readonly id: string;
    readonly configured: ConfiguredSettings;
    /** Returns the line of a setting that is not configured, if it has one. */
    defaultOf(setting: Setting): readonly EffectiveSetting[];
  }>;
}

const EXTRA_HELP = `
Flags override environment variables, which override the --config file.
docs/reference/configuration.md lists all settings.

Exit codes: 0 the configuration is valid, 2 it is invalid.`;

export function defineConfig(command: Command): void {
  defineConfigCommands(command, {
    settings: SETTINGS,
    exampleFlags: "--config gramme.yaml --id n0",
    exampleKey: "request.timeoutMs",
    addFlags: (each) => addStartFlags(each),
    resolve: async (each) => {
      const config = await readStartConfig(each);
      const { configured, node } = config;
      return { id: node.id, configured, defaultOf: (setting) => defaultOf(setting, config) };
    },
  });
}

/** Adds `check`, `print`, `explain` and `schema` for one kind of node. */
export function defineConfigCommands(command: Command, target: ConfigTarget): void {
  const { settings, exampleFlags, exampleKey } = target;
  const prefix = configCommandOf(settings[0]);
  const add = (name: string, summary: string, define: typeof defineCheck): void =>
    define(addSubcommand(command, name, summary), target, `${prefix} ${name}`);
  add("check", "Validate a configuration", defineCheck);
  add("print", "Print each setting's value and its source", definePrint);
  add("explain", "Describe one setting, or list all", defineExplain);
  add("schema", "Print the JSON Schema of the file", defineSchema);
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    [`${prefix} check ${exampleFlags}`, "validate before a rollout"],
    [`${prefix} print ${exampleFlags}`, "show all values and their sources"],
    [`${prefix} explain ${exampleKey}`, "also accepts a flag or a variable"],
    [`${prefix} schema > gramme.schema.json`, "enable completion in an editor"],
  ]);
}

function defineCheck(command: Command, target: ConfigTarget, path: string): void {
  jsonFlag(target.addFlags(command));
  addExamples(command, [[`${path} ${target.exampleFlags}`, ""]]);
  command.action(async (flags: ConfigFlags) => {
    const { id, configured } = await target.resolve(command);
    if (flags.json) return printJson({ id, configured: configured.size });
    print(`${id} can start: ${configured.size} of ${target.settings.length} settings are set`);
  });
}

function definePrint(command: Command, target: ConfigTarget, path: string): void {
  jsonFlag(target.addFlags(command));
  addExamples(command, [
    [`${path} ${target.exampleFlags}`, ""],
    [`${path} | grep -v default`, "hide the defaults"],
  ]);
  command.action(async (flags: ConfigFlags) => {
    const config = await target.resolve(command);
    const lines = target.settings.flatMap((setting) => {
      const entry = config.configured.get(setting.name);
      if (entry === undefined) return config.defaultOf(setting);
      const { value = "(not shown)", source } = entry;
      return { name: setting.name, value, from: source };
    });
    if (flags.json) return printJson({ settings: lines });
    const rows = lines.map(({ name, value, from }) => [
      name,
      name === "peers"
        ? (value as MemberSettings[]).map(formatMember).join(", ")
        : formatSettingValue(findSetting(name, target.settings), value),
      from === "default" ? colorize("dim", from) : from,
    ]);
    print(formatTable({ head: ["SETTING", "VALUE", "FROM"], rows }));
  });
}

function defineSchema(command: Command, { settings }: ConfigTarget, path: string): void {
  addExamples(command, [[`${path} > gramme.schema.json`, "enable completion in an editor"]]);
  command.action(() => print(JSON.stringify(settingsJsonSchema(settings), undefined, 2)));
}

/** Returns no line for a setting that has no value, is unused, or comes from the joined cluster. */
function defaultOf(
  setting: Setting,
  { node, resolved }: ResolvedConfig,
): readonly EffectiveSetting[] {
  const { name } = setting;
  const isUnused = setting.section === "storage" && resolved.storage === undefined;
  const isFromCluster =
    resolved.join.length > 0 && CLUSTER_DEFINED_FIELDS.some((field) => field === name);
  if (isUnused || isFromCluster || setting.isFlagOnly) return [];
  if (name === "zone" || name === "region" || name === "weight") {
    const listed = node.peers?.find(({ id }) => id === node.id)?.[name];
    if (listed !== undefined) return [{ name, value: listed, from: "peers" }];
  }
  if (name === "id" || name === "dataDir") {
    return node[name] === undefined ? [] : [{ name, value: node[name], from: "default" }];
  }
  // These two defaults depend on other settings.
  const value = name === "replicas" || name === "autoJoin" ? resolved[name] : setting.default;
  return value === undefined ? [] : [{ name, value, from: "default" }];
}

function defineExplain(
  command: Command,
  { settings, exampleKey }: ConfigTarget,
  path: string,
): void {
  jsonFlag(command).argument("[name]", "key, flag or environment variable of a setting");
  addExamples(command, [
    [`${path} ${exampleKey}`, ""],
    [`${path} --replicas`, "look up a flag"],
    [`${path} ${findSetting("seeds", settings).variable!}`, "look up a variable"],
    [path, "list all settings"],
  ]);
  // The argument may be the flag of a setting, which is not an option of this command.
  command.allowUnknownOption();
  command.action((name: string | undefined, flags: ConfigFlags) => {
    const found = name === undefined ? settings : [findSetting(name, settings)];
    if (flags.json) return printJson({ settings: found.map(toDocument) });
    if (name !== undefined) return print(formatExplanation(found[0]!));
    const columnWidth = Math.max(...settings.map((setting) => setting.name.length));
    for (const each of found) print(`${each.name.padEnd(columnWidth)}  ${each.description}`);
  });
}

/** The section may be omitted: `timeoutMs` finds `request.timeoutMs`. */
function findSetting(name: string, settings: readonly Setting[]): Setting {
  const found = settings.find((setting) =>
    [setting.name, setting.field, flagName(setting), ...variablesOf(setting)].includes(name),
  );
  if (found !== undefined) return found;
  throw new CommandError(EXIT.usage, `there is no setting ${name}`, suggestSetting(name, settings));
}

function formatExplanation(setting: Setting): string {
  const { allowed, description, flag, isClusterWide, isFlagOnly, name } = setting;
  const sources = [
    flag ?? `--set ${name}=VALUE`,
    ...variablesOf(setting),
    ...(isFlagOnly ? [] : [`${name} in a file`]),
  ];
  const lines = [
    ["allowed", allowed],
    ["default", formatDefault(setting) ?? "none"],
    ["set with", sources.join(", ")],
    ["to change", howToApply(setting)],
    ...(isClusterWide ? [["scope", "use the same value on all nodes"]] : []),
  ];
  const rows = lines.map(([label = "", value = ""]) => `  ${label.padEnd(11)}${value}`);
  return [`${colorize("bold", name)}: ${description}`, ...rows].join("\n");
}

function toDocument(setting: Setting): object {
  const { allowed, description, flag, howToChange, isClusterWide, name, variable } = setting;
  return {
    name,
    description,
    allowed,
    default: setting.default ?? null,
    flag: flag ?? null,
    variable: variable ?? null,
    isClusterWide: isClusterWide === true,
    isReloadable: setting.isReloadable === true,
    howToChange: howToChange ?? null,
  };
}
