/** The flags of a command, from the rows of the table of settings. */
import { InvalidArgumentError, Option, type Command } from "commander";
import { type Setting, showUsual } from "../../server/config/schema/setting.ts";

export function settingFlags(command: Command, settings: readonly Setting[]): void {
  for (const setting of settings) {
    if (setting.flag !== undefined) command.addOption(optionOf(setting, setting.flag));
  }
}

/** Under which the value of a flag is found: `httpOpen` for `--http-open`. */
export function attributeOf(flag: string): string {
  return new Option(flag).attributeName();
}

/** What a word says of a setting. How large a number may be is judged by whoever takes it. */
export function wordFor({ kind }: Setting, word: string): unknown {
  const value = kind.ofWord(word);
  if (value !== undefined) return value;
  throw new InvalidArgumentError(`It must be ${kind.allowed}.`);
}

function optionOf(setting: Setting, flag: string): Option {
  const { about, kind, usual, usually, variable } = setting;
  const isSaid = usual === undefined && usually === undefined;
  const option = new Option(flag, isSaid ? about : `${about}, else ${showUsual(setting)}`);
  if (variable !== undefined) option.env(variable);
  if (option.isBoolean()) {
    option.description = about;
    return option;
  }
  if (Array.isArray(kind.schema["enum"])) return option.choices(kind.schema["enum"] as string[]);
  return option.argParser((word, before: unknown) => {
    const value = wordFor(setting, word);
    // A list may be given in pieces.
    return Array.isArray(value) && Array.isArray(before) ? [...before, ...value] : value;
  });
}
