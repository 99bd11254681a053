/**
 * Lists the flags and settings that no test has used, and exits with 1 if there are any. It reads
 * what `test/support/usage.ts` has recorded, so all suites of CI must have run:
 *
 *     export GRAMME_TEST_USAGE=$(mktemp)
 *     npm run test:all && node dist/scripts/untested.js
 *
 * A flag is used if a test has passed it to that command. A setting without a flag is used if a
 * test has set it with `--set`, with its variable, or for a node in the process of the test.
 */
import { readFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import type { Command, Option } from "commander";
import { defaultSubcommandOf } from "#src/cli/shared/subcommands.ts";
import { SETTINGS } from "#src/server/config/process-settings.ts";
import type { Usage } from "../test/support/usage.ts";
import { FLAGS, pathOf, PROGRAM } from "./commands.ts";

/** Returns names such as "layout plan --add" and "hints.windowMs". */
export function findUntested(usages: readonly Usage[]): readonly string[] {
  const used = new Set(usages.flatMap(({ args = [], names }) => [...namesIn(args), ...names]));
  const flags = [...FLAGS].flatMap(([path, options]) => options.map((each) => nameOf(path, each)));
  const settings = SETTINGS.filter(({ flag, name, field, variable, configField }) => {
    const names = [name, field, variable, configField];
    return flag === undefined && !names.some((each) => used.has(each!));
  });
  return [...new Set(flags)]
    .filter((flag) => !used.has(flag))
    .concat(settings.map(({ name }) => name));
}

/** Returns the flags on a command line, and the settings that it has after `--set`. */
function namesIn(args: readonly string[]): readonly string[] {
  if (args.some((arg) => arg.startsWith("--help"))) return [];
  const command = commandOf(PROGRAM, args);
  const path = pathOf(command);
  const flags = command.options.filter(({ long, short }) => {
    return args.some((arg) => arg === long || arg === short);
  });
  const settings = args.filter((_, at) => args[at - 1] === "--set");
  return [...flags.map((option) => nameOf(path, option)), ...settings];
}

function commandOf(parent: Command, [first, ...rest]: readonly string[]): Command {
  const command = parent.commands.find((each) => {
    return [each.name(), ...each.aliases()].includes(first!);
  });
  return command === undefined ? (defaultSubcommandOf(parent) ?? parent) : commandOf(command, rest);
}

/** `dev`, `config check` and `config print` resolve the flags of `start` with the same code. */
function nameOf(path: string, { long, description }: Option): string {
  const start = path.replace(/^dev$|config (?:check|print)$/, "start");
  const isInherited = FLAGS.get(start)?.some((each) => each.description === description);
  return `${isInherited ? start : path} ${long}`;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  const path = process.env["GRAMME_TEST_USAGE"];
  if (path === undefined) throw new Error("Set GRAMME_TEST_USAGE, and run all tests first.");
  const lines = readFileSync(path, "utf8").split("\n").slice(0, -1);
  const untested = findUntested(lines.map((line) => JSON.parse(line) as Usage));
  for (const name of untested) console.log(`untested: ${name}`);
  console.log(`${untested.length} flags and settings have no test`);
  if (untested.length > 0) process.exitCode = 1;
}
