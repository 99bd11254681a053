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

const EXAMPLE_FLAGS = "--config gramme.yaml --id n0";
const EXAMPLE_KEY = "request.timeoutMs";
const EXTRA_HELP = `
Flags override environment variables, which override the --config file.
docs/reference/configuration.md lists all settings.

Exit codes: 0 the configuration is valid, 2 it is invalid.`;

export function defineConfig(command: Command): void {
  defineCheck(addSubcommand(command, "check", "Validate a configuration"));
  definePrint(addSubcommand(command, "print", "Print each setting's value and its source"));
  defineExplain(addSubcommand(command, "explain", "Describe one setting, or list all"));
  defineSchema(addSubcommand(command, "schema", "Print the JSON Schema of the file"));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    [`gramme config check ${EXAMPLE_FLAGS}`, "validate before a rollout"],
    [`gramme config print ${EXAMPLE_FLAGS}`, "show all values and their sources"],
    [`gramme config explain ${EXAMPLE_KEY}`, "also accepts a flag or a variable"],
    ["gramme config schema > gramme.schema.json", "enable completion in an editor"],
  ]);
}

function defineCheck(command: Command): void {
  jsonFlag(addStartFlags(command));
  addExamples(command, [[`gramme config check ${EXAMPLE_FLAGS}`, ""]]);
  command.action(async (flags: ConfigFlags) => {
    const {
      node: { id },
      configured,
    } = await readStartConfig(command);
    if (flags.json) return printJson({ id, configured: configured.size });
    print(`${id} can start: ${configured.size} of ${SETTINGS.length} settings are set`);
  });
}

function definePrint(command: Command): void {
  jsonFlag(addStartFlags(command));
  addExamples(command, [
    [`gramme config print ${EXAMPLE_FLAGS}`, ""],
    ["gramme config print | grep -v default", "hide the defaults"],
  ]);
  command.action(async (flags: ConfigFlags) => {
    const config = await readStartConfig(command);
    const lines = SETTINGS.flatMap((setting) => {
      const entry = config.configured.get(setting.name);
      if (entry === undefined) return defaultOf(setting, config);
      const { value = "(not shown)", source } = entry;
      return { name: setting.name, value, from: source };
    });
    if (flags.json) return printJson({ settings: lines });
    const rows = lines.map(({ name, value, from }) => [
      name,
      name === "peers"
        ? (value as MemberSettings[]).map(formatMember).join(", ")
        : formatSettingValue(findSetting(name), value),
      from === "default" ? colorize("dim", from) : from,
    ]);
    print(formatTable({ head: ["SETTING", "VALUE", "FROM"], rows }));
  });
}

function defineSchema(command: Command): void {
  addExamples(command, [
    ["gramme config schema > gramme.schema.json", "enable completion in an editor"],
  ]);
  command.action(() => print(JSON.stringify(settingsJsonSchema(SETTINGS), undefined, 2)));
}

/** Returns no line for a setting that has no value, is unused, or comes from the joined cluster. */
function defaultOf(
  setting: Setting,
  { node, resolved }: ResolvedConfig,
): readonly EffectiveSetting[] {
  const { name } = setting;
  const { section } = setting;
  const isUnused =
    (section === "storage" || section === "overlay") && resolved[section] === undefined;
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
  // These defaults depend on other settings.
  const value =
    name === "replicas" || name === "autoJoin" || name === "placement" || name === "virtualNodes"
      ? resolved[name]
      : setting.default;
  return value === undefined ? [] : [{ name, value, from: "default" }];
}

function defineExplain(command: Command): void {
  jsonFlag(command).argument("[name]", "key, flag or environment variable of a setting");
  addExamples(command, [
    [`gramme config explain ${EXAMPLE_KEY}`, ""],
    ["gramme config explain --replicas", "look up a flag"],
    ["gramme config explain GRAMME_SEEDS", "look up a variable"],
    ["gramme config explain", "list all settings"],
  ]);
  // The argument may be the flag of a setting, which is not an option of this command.
  command.allowUnknownOption();
  command.action((name: string | undefined, flags: ConfigFlags) => {
    const found = name === undefined ? SETTINGS : [findSetting(name)];
    if (flags.json) return printJson({ settings: found.map(toDocument) });
    if (name !== undefined) return print(formatExplanation(found[0]!));
    const columnWidth = Math.max(...SETTINGS.map((setting) => setting.name.length));
    for (const each of found) print(`${each.name.padEnd(columnWidth)}  ${each.description}`);
  });
}

/** The section may be omitted: `timeoutMs` finds `request.timeoutMs`. */
function findSetting(name: string): Setting {
  const found = SETTINGS.find((setting) =>
    [setting.name, setting.field, flagName(setting), ...variablesOf(setting)].includes(name),
  );
  if (found !== undefined) return found;
  throw new CommandError(EXIT.usage, `there is no setting ${name}`, suggestSetting(name, SETTINGS));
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
