/**
 * `gramme config`: what can be said to a node, and what is. Its orders: check, print, explain,
 * schema.
 *
 * `check` and `print` take the words of `gramme start`, and come to the same as it would.
 */
import type { Command } from "commander";
import {
  type ResolvedSettings,
  CLUSTER_DEFINED_FIELDS,
} from "../../server/config/node-settings.ts";
import type { MemberSettings } from "../../server/config/member-settings.ts";
import { suggestSetting } from "../../server/config/schema/likely-meant.ts";
import { MEMBER_SETTINGS } from "../../server/config/schema/member-rows.ts";
import { formatMember } from "../../server/config/schema/member-word.ts";
import {
  isForOneStart,
  type Setting,
  formatDefault,
  settingPath,
  formatSettingValue,
} from "../../server/config/schema/setting.ts";
import { settingsSchema } from "../../server/config/schema/settings-schema.ts";
import { SETTINGS } from "../../server/config/schema/table.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { addExamples } from "../shared/flags.ts";
import { colorize, print, printJson, formatTable } from "../shared/output.ts";
import { nodeFlags, settingFlags } from "./node-flags.ts";
import { settingsOf, type StartFlags } from "./start.ts";
import { configFlag, type ResolvedConfig, resolveConfig } from "./resolved-config.ts";

interface ConfigFlags extends StartFlags {
  readonly json?: true;
}

/** One line of `print`. */
interface EffectiveSetting {
  readonly name: string;
  readonly value: unknown;
  readonly from: string;
}

const EXTRA_HELP = `
A flag wins over the environment, that over the file of --config, and that over what is usual.
docs/reference/configuration.md lists all settings; gramme config explain NAME says what one is for.

Exit codes: 0 a node would start with it, 2 it would not.`;

export function defineConfig(command: Command): void {
  defineCheck(command.command("check").description("Whether gramme start would take it."));
  definePrint(command.command("print").description("What holds, and who said so."));
  defineExplain(command.command("explain").description("What a setting is for."));
  defineSchema(command.command("schema").description("What a file may say, for editors."));
  command.addHelpText("after", EXTRA_HELP);
  addExamples(command, [
    ["gramme config check --config gramme.yaml --id n0", "before it is rolled out"],
    ["gramme config print --config gramme.yaml --id n0", "all settings, and where each was said"],
    ["gramme config explain requestTimeoutMs", "also by its flag or its variable"],
    ["gramme config schema > gramme.schema.json", "names and bounds, while you write"],
  ]);
}

function defineCheck(command: Command): void {
  startFlags(command);
  addExamples(command, [["gramme config check --config gramme.yaml --id n0", ""]]);
  command.action(async (flags: ConfigFlags) => {
    const resolved = await resolveConfig(command, flags);
    const { id } = resolved.check(settingsOf(resolved.flags));
    const count = resolved.configured.size;
    if (flags.json) return printJson({ id, configured: count });
    print(
      `${id} can start: ${count} of ${SETTINGS.length} settings are given, the others are usual`,
    );
  });
}

function definePrint(command: Command): void {
  startFlags(command);
  addExamples(command, [
    ["gramme config print --config gramme.yaml --id n0", ""],
    ["gramme config print --id n0 | grep -v default", "only what was said"],
  ]);
  command.action(async (flags: ConfigFlags) => {
    const resolved = await resolveConfig(command, flags);
    const checked = resolved.check(settingsOf(resolved.flags));
    const lines = SETTINGS.flatMap((setting) => effectiveSetting(setting, resolved, checked));
    if (flags.json) return printJson({ settings: lines });
    const rows = lines.map(({ name, value, from }) => {
      const { kind } = SETTINGS.find((setting) => setting.name === name)!;
      return [
        name,
        formatSettingValue(kind, formatList(value)),
        from === "default" ? colorize("dim", from) : from,
      ];
    });
    print(formatTable({ head: ["SETTING", "VALUE", "FROM"], rows }));
  });
}

function defineSchema(command: Command): void {
  addExamples(command, [["gramme config schema > gramme.schema.json", ""]]);
  command.action(() => print(JSON.stringify(settingsSchema(), undefined, 2)));
}

/** Those of `gramme start`. */
function startFlags(command: Command): void {
  configFlag(command);
  settingFlags(command, MEMBER_SETTINGS);
  nodeFlags(command).option("--json", "print one JSON document");
}

/** Nothing for what has no value, or gets it from the cluster that the node joins. */
function effectiveSetting(
  setting: Setting,
  { configured }: ResolvedConfig<StartFlags>,
  checked: ResolvedSettings,
): readonly EffectiveSetting[] {
  const { name, usual } = setting;
  const entry = configured.get(name);
  if (entry !== undefined) {
    const { value = "(not shown)", source } = entry;
    return [{ name, value, from: source }];
  }
  const isUnused = settingPath(setting)[0] === "storage" && checked.storage === undefined;
  const isFromCluster =
    checked.join.length > 0 && CLUSTER_DEFINED_FIELDS.some((field) => field === name);
  if (isUnused || isFromCluster || isForOneStart(setting)) return [];
  // Some follow from others: a cluster of two has two owners of each key.
  const value = valueIn(checked, name) ?? usual;
  return value === undefined ? [] : [{ name, value, from: "default" }];
}

function valueIn(checked: ResolvedSettings, name: string): unknown {
  const within = (value: unknown, part: string): unknown =>
    (value as Record<string, unknown> | undefined)?.[part];
  const value = name.split(".").reduce(within, checked);
  return typeof value === "object" ? undefined : value;
}

function formatList(value: unknown): unknown {
  const formatItem = (item: unknown): unknown =>
    typeof item === "object" ? formatMember(item as MemberSettings) : item;
  return Array.isArray(value) ? value.map(formatItem) : value;
}

/** `gramme config explain`: what a setting is for, what it may be, and how it is said. */

function defineExplain(command: Command): void {
  command
    .argument("[name]", "a setting, its flag or its variable; all of them without one")
    .option("--json", "print one JSON document");
  addExamples(command, [
    ["gramme config explain config.hedgeShare", ""],
    ["gramme config explain --replicas", "by its flag"],
    ["gramme config explain GRAMME_ZONE", "by its variable"],
    ["gramme config explain", "one line for each"],
  ]);
  // A flag is a name here, and none of this command.
  command.allowUnknownOption();
  command.action((name: string | undefined, flags: { readonly json?: true }) => {
    const found = name === undefined ? SETTINGS : [findSetting(name)];
    if (flags.json) return printJson({ settings: found.map(toDocument) });
    if (name !== undefined) return print(formatExplanation(found[0]!));
    const columnWidth = Math.max(...SETTINGS.map((setting) => setting.name.length));
    for (const { name: each, about } of found) print(`${each.padEnd(columnWidth)}  ${about}`);
  });
}

/** `requestTimeoutMs` is as good as `config.requestTimeoutMs`. */
function findSetting(name: string): Setting {
  const found = SETTINGS.find(({ name: full, flag, variable, secretVariable }) => {
    const last = full.slice(full.indexOf(".") + 1);
    return [full, last, flag?.split(" ")[0], variable, secretVariable].includes(name);
  });
  if (found !== undefined) return found;
  throw new CommandError(EXIT.usage, `there is no setting ${name}`, suggestSetting(name));
}

function formatExplanation(setting: Setting): string {
  const { about, isAlike, kind, later, name } = setting;
  const lines = [
    ["may be", kind.allowed],
    ["usual", formatDefault(setting)],
    ["said by", sourcesOf(setting).join(", ")],
    ["change", later ?? "start the node again with another value"],
    ...(isAlike ? [["nodes", "all are told the same"]] : []),
  ];
  const rows = lines.map(([label = "", args = ""]) => `  ${label.padEnd(9)}${args}`);
  return [`${colorize("bold", name)}: ${about}`, ...rows].join("\n");
}

function sourcesOf(setting: Setting): readonly string[] {
  const { flag, name, secretVariable, variable } = setting;
  return [
    flag ?? `--set ${name}=VALUE`,
    ...[variable, secretVariable].filter((each) => each !== undefined),
    ...(isForOneStart(setting) ? [] : [`${name} in a file`]),
  ];
}

function toDocument(setting: Setting): object {
  const { about, flag, isAlike, kind, later, name, usual, variable } = setting;
  return {
    name,
    description: about,
    allowed: kind.allowed,
    default: usual ?? null,
    flag: flag ?? null,
    variable: variable ?? null,
    isClusterWide: isAlike === true,
    howToChange: later ?? null,
  };
}
