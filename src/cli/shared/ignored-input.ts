/**
 * Reports input that a command would otherwise ignore: repeated flags, flags that have no effect in
 * the chosen mode, missing values, and misspelled environment variables.
 */
import type { Command } from "commander";
import { CommandError, EXIT } from "./exit-codes.ts";
import { printStderr } from "./output.ts";

/** Kubernetes injects such variables for every Service, and one may be named gramme. */
const SERVICE_VARIABLE = /_SERVICE_(HOST$|PORT)|_PORT_\d+_(TCP|UDP|SCTP)/;
const SERVICE_URL = /^(tcp|udp|sctp):\/\//;
const PATH = /<(file|dir|path|location)>/;

/** Throws if one of these flags is on the command line. A variable or a default does not count. */
export function rejectFlags(command: Command, flags: readonly string[], reason: string): void {
  for (const option of command.options) {
    if (!flags.includes(option.long!)) continue;
    if (command.getOptionValueSource(option.attributeName()) !== "cli") continue;
    throw new CommandError(EXIT.usage, `${option.long} ${reason}`, `remove ${option.long}`);
  }
}

/**
 * Throws for what an unset shell variable leaves behind: an empty path, or a flag that has taken
 * the next flag as its value, as in `--as --dry-run`.
 */
export function rejectMissingValues(command: Command, args: readonly string[]): void {
  for (const option of command.options) {
    const name = option.attributeName();
    // An empty variable counts as unset, unless it would replace a default.
    if (command.getOptionValueSource(name) !== "cli" && option.defaultValue === undefined) continue;
    for (const value of [command.getOptionValue(name) as unknown].flat()) {
      if (value === "" && PATH.test(option.flags)) throw emptyPath(option.long!);
      const flag = command.options.find(({ long }) => long === value)?.long;
      if (flag === undefined || args.includes(`${option.long}=${flag}`)) continue;
      const remedy = `pass a value, or write ${option.long}=${flag} if that is the value`;
      throw new CommandError(EXIT.usage, `${option.long} has no value before ${flag}`, remedy);
    }
  }
  for (const [index, argument] of command.registeredArguments.entries()) {
    const name = `<${argument.name()}>`;
    if (command.args[index] === "" && PATH.test(name)) throw emptyPath(name);
  }
}

function emptyPath(name: string): CommandError {
  return new CommandError(EXIT.usage, `${name} is empty`, "pass a path");
}

/**
 * Warns about a flag whose value replaces an earlier one, in a command and its subcommands. It is
 * not an error, so that a wrapper script can supply defaults.
 */
export function warnAboutRepeatedFlags(command: Command): void {
  const values = new Map<string, unknown>();
  for (const option of command.options) {
    const name = option.attributeName();
    command.on(`option:${option.name()}`, () => {
      const value: unknown = command.getOptionValue(name);
      // The parser of a list appends to the earlier value.
      if (values.has(name) && values.get(name) !== value && !Array.isArray(value)) {
        printStderr(`warning: ${option.long} is repeated, so only its last value is used`);
      }
      values.set(name, value);
    });
  }
  command.commands.forEach(warnAboutRepeatedFlags);
}

/** Otherwise, a Service named gramme-http would set GRAMME_HTTP_PORT to a URL. */
export function dropServiceVariables(): void {
  for (const [name, value = ""] of Object.entries(process.env)) {
    if (!name.startsWith("GRAMME_")) continue;
    if (SERVICE_VARIABLE.test(name) || (name.endsWith("_PORT") && SERVICE_URL.test(value))) {
      delete process.env[name];
    }
  }
}

/** Warns about each GRAMME_ variable that no command reads. */
export async function warnAboutUnknownVariables(command: Command): Promise<void> {
  const others = Object.keys(process.env).filter((name) => {
    const isOwn = command.options.some(({ envVar }) => envVar === name);
    return /^GRAMME_(?!TEST_|FUZZ$)/.test(name) && !isOwn;
  });
  if (others.length === 0) return;
  // Loading the settings takes time, which most commands can save.
  const { describeUnknownVariable } = await import("./variables.ts");
  for (const name of others) {
    const problem = describeUnknownVariable(name);
    if (problem !== undefined) printStderr(`warning: ${problem}`);
  }
}
