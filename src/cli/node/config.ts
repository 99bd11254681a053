/**
 * `gramme config`: what can be said to a node, and what is. Its orders: check, print, explain,
 * schema.
 *
 * `check` and `print` take the words of `gramme start`, and come to the same as it would.
 */
import type { Command } from "commander";
import { type CheckedSettings, SAID_BY_CLUSTER } from "../../server/config/cluster-settings.ts";
import type { MemberSettings } from "../../server/config/member-settings.ts";
import { MEMBER_SETTINGS } from "../../server/config/schema/member-rows.ts";
import { memberWord } from "../../server/config/schema/member-word.ts";
import { isForOneStart, placeOf, type Setting, showValue } from "../../server/config/schema/setting.ts";
import { settingsSchema } from "../../server/config/schema/settings-schema.ts";
import { SETTINGS } from "../../server/config/schema/table.ts";
import { explainSetting } from "./config-explain.ts";
import { examples } from "../shared/flags.ts";
import { nodeFlags } from "./node-flags.ts";
import { paint, print, printJson, table } from "../shared/output.ts";
import { settingFlags } from "./setting-flags.ts";
import { settingsOf, type StartFlags } from "./start.ts";
import { configFlag, type Told, toldBy } from "./told-settings.ts";

interface ConfigFlags extends StartFlags {
  readonly json?: true;
}

/** One line of `print`. */
interface Printed {
  readonly name: string;
  readonly value: unknown;
  readonly from: string;
}

const MORE_HELP = `
A flag wins over the environment, that over the file of --config, and that over what is usual.
docs/configuration.md lists all settings; gramme config explain NAME says what one is for.

Exit codes: 0 a node would start with it, 2 it would not.`;

export function describeConfig(command: Command): void {
  describeCheck(command.command("check").description("Whether gramme start would take it."));
  describePrint(command.command("print").description("What holds, and who said so."));
  explainSetting(command.command("explain").description("What a setting is for."));
  describeSchema(command.command("schema").description("What a file may say, for editors."));
  command.addHelpText("after", MORE_HELP);
  examples(command, [
    ["gramme config check --config gramme.yaml --id n0", "before it is rolled out"],
    ["gramme config print --config gramme.yaml --id n0", "all settings, and where each was said"],
    ["gramme config explain requestTimeoutMs", "also by its flag or its variable"],
    ["gramme config schema > gramme.schema.json", "names and bounds, while you write"],
  ]);
}

function describeCheck(command: Command): void {
  startFlags(command);
  examples(command, [["gramme config check --config gramme.yaml --id n0", ""]]);
  command.action(async (given: ConfigFlags) => {
    const told = await toldBy(command, given);
    const { id } = told.check(settingsOf(told.flags));
    const count = told.sayings.size;
    if (given.json) return printJson({ id, given: count });
    print(
      `${id} can start: ${count} of ${SETTINGS.length} settings are given, the others are usual`,
    );
  });
}

function describePrint(command: Command): void {
  startFlags(command);
  examples(command, [
    ["gramme config print --config gramme.yaml --id n0", ""],
    ["gramme config print --id n0 | grep -v usual", "only what was said"],
  ]);
  command.action(async (given: ConfigFlags) => {
    const told = await toldBy(command, given);
    const checked = told.check(settingsOf(told.flags));
    const lines = SETTINGS.flatMap((setting) => printed(setting, told, checked));
    if (given.json) return printJson({ settings: lines });
    const rows = lines.map(({ name, value, from }) => {
      const { kind } = SETTINGS.find((setting) => setting.name === name)!;
      return [name, showValue(kind, wordsOf(value)), from === "usual" ? paint("dim", from) : from];
    });
    print(table({ head: ["SETTING", "VALUE", "FROM"], rows }));
  });
}

function describeSchema(command: Command): void {
  examples(command, [["gramme config schema > gramme.schema.json", ""]]);
  command.action(() => print(JSON.stringify(settingsSchema(), undefined, 2)));
}

/** Those of `gramme start`. */
function startFlags(command: Command): void {
  configFlag(command);
  settingFlags(command, MEMBER_SETTINGS);
  nodeFlags(command).option("--json", "print one JSON document");
}

/** Nothing for what has no value, or gets it from the cluster that the node joins. */
function printed(
  setting: Setting,
  { sayings }: Told<StartFlags>,
  checked: CheckedSettings,
): readonly Printed[] {
  const { name, usual } = setting;
  const saying = sayings.get(name);
  if (saying !== undefined) {
    const { value = "(not shown)", place } = saying;
    return [{ name, value, from: place }];
  }
  const isIdle = placeOf(setting)[0] === "storage" && checked.storage === undefined;
  const isTold = checked.join.length > 0 && SAID_BY_CLUSTER.some((field) => field === name);
  if (isIdle || isTold || isForOneStart(setting)) return [];
  // Some follow from others: a cluster of two has two owners of each key.
  const value = valueIn(checked, name) ?? usual;
  return value === undefined ? [] : [{ name, value, from: "usual" }];
}

function valueIn(checked: CheckedSettings, name: string): unknown {
  const within = (value: unknown, part: string): unknown =>
    (value as Record<string, unknown> | undefined)?.[part];
  const value = name.split(".").reduce(within, checked);
  return typeof value === "object" ? undefined : value;
}

function wordsOf(value: unknown): unknown {
  const wordOf = (item: unknown): unknown =>
    typeof item === "object" ? memberWord(item as MemberSettings) : item;
  return Array.isArray(value) ? value.map(wordOf) : value;
}
