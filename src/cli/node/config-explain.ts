/** `gramme config explain`: what a setting is for, what it may be, and how it is said. */
import type { Command } from "commander";
import { likelyMeant } from "../../server/config/schema/likely-meant.ts";
import { isForOneStart, type Setting, showUsual } from "../../server/config/schema/setting.ts";
import { SETTINGS } from "../../server/config/schema/table.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { examples } from "../shared/flags.ts";
import { paint, print, printJson } from "../shared/output.ts";

export function explainSetting(command: Command): void {
  command
    .argument("[name]", "a setting, its flag or its variable; all of them without one")
    .option("--json", "print one JSON document");
  examples(command, [
    ["gramme config explain config.hedgeShare", ""],
    ["gramme config explain --replicas", "by its flag"],
    ["gramme config explain GRAMME_ZONE", "by its variable"],
    ["gramme config explain", "one line for each"],
  ]);
  // A flag is a name here, and none of this command.
  command.allowUnknownOption();
  command.action((name: string | undefined, flags: { readonly json?: true }) => {
    const found = name === undefined ? SETTINGS : [settingCalled(name)];
    if (flags.json) return printJson({ settings: found.map(documentOf) });
    if (name !== undefined) return print(explanation(found[0]!));
    const wide = Math.max(...SETTINGS.map((setting) => setting.name.length));
    for (const { name: each, about } of found) print(`${each.padEnd(wide)}  ${about}`);
  });
}

/** `requestTimeoutMs` is as good as `config.requestTimeoutMs`. */
function settingCalled(name: string): Setting {
  const found = SETTINGS.find(({ name: full, flag, variable, secretVariable }) => {
    const last = full.slice(full.indexOf(".") + 1);
    return [full, last, flag?.split(" ")[0], variable, secretVariable].includes(name);
  });
  if (found !== undefined) return found;
  throw new CommandError(EXIT.usage, `there is no setting ${name}`, likelyMeant(name));
}

function explanation(setting: Setting): string {
  const { about, isAlike, kind, later, name } = setting;
  const lines = [
    ["may be", kind.allowed],
    ["usual", showUsual(setting)],
    ["said by", waysOf(setting).join(", ")],
    ["change", later ?? "start the node again with another value"],
    ...(isAlike ? [["nodes", "all are told the same"]] : []),
  ];
  const rows = lines.map(([what = "", words = ""]) => `  ${what.padEnd(9)}${words}`);
  return [`${paint("bold", name)}: ${about}`, ...rows].join("\n");
}

function waysOf(setting: Setting): readonly string[] {
  const { flag, name, secretVariable, variable } = setting;
  return [
    flag ?? `--set ${name}=VALUE`,
    ...[variable, secretVariable].filter((each) => each !== undefined),
    ...(isForOneStart(setting) ? [] : [`${name} in a file`]),
  ];
}

function documentOf(setting: Setting): object {
  const { about, flag, isAlike, kind, later, name, usual, variable } = setting;
  return {
    name,
    about,
    allowed: kind.allowed,
    usual: usual ?? null,
    flag: flag ?? null,
    variable: variable ?? null,
    isAlike: isAlike === true,
    later: later ?? null,
  };
}
