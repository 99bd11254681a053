/**
 * Generates the flag tables of docs/reference/cli.md from the definitions of the commands. Run it
 * with `npm run docs`. A test fails if the page is out of date.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import type { Option } from "commander";
import { capitalize, CONNECTION_GROUP } from "#src/cli/shared/flags.ts";
import { choicesOf } from "#src/cli/shared/help.ts";
import { FLAGS } from "./commands.ts";

export const PAGE = "docs/reference/cli.md";

/** Flags, variables, quoted examples and file patterns. */
const CODE = /(?<![\w-])--[a-z][a-z-]*|GRAMME_\w+|'\[.*?\]'|".*?"|\*\.\w+/g;
const TABLES = /(<!-- flags: (.+?) -->\n).*?(<!-- \/flags -->)/gs;

/**
 * Replaces the text between markers such as `<!-- flags: put, get -->` and `<!-- /flags -->` with
 * the flags of these commands and their subcommands. The flags that most commands share are listed
 * only once, under the name `connection`.
 */
export function withFlags(page: string): string {
  return page.replace(TABLES, (_, begin: string, names: string, end: string) => {
    return `${begin}\n${formatTables(flagsOf(names.split(", ")))}\n\n${end}`;
  });
}

type CommandFlag = readonly [command: string, option: Option];

function flagsOf(names: readonly string[]): readonly CommandFlag[] {
  const isShared = ({ long, helpGroupHeading }: Option): boolean =>
    long === "--json" || helpGroupHeading === CONNECTION_GROUP;
  return names.flatMap((name) => {
    if (name === "connection") {
      return FLAGS.get("put")!
        .filter(isShared)
        .map((option): CommandFlag => [name, option]);
    }
    if (!FLAGS.has(name)) throw new Error(`${PAGE} lists the flags of the unknown command ${name}`);
    return [...FLAGS]
      .filter(([path]) => `${path} `.startsWith(`${name} `))
      .flatMap(([path, options]) =>
        options
          .filter((option) => !isShared(option))
          .map((option): CommandFlag => [path.split(" ").at(-1)!, option]),
      );
  });
}

/** Returns one table for each group of flags in the help. */
function formatTables(flags: readonly CommandFlag[]): string {
  const headingOf = ([, option]: CommandFlag): string =>
    option.long === "--json" ? CONNECTION_GROUP : (option.helpGroupHeading ?? "");
  const tables = [...new Set(flags.map(headingOf))].map((heading, at) => {
    const table = formatTable(flags.filter((flag) => headingOf(flag) === heading));
    return at === 0 ? table : `**${heading || "Other flags:"}**\n\n${table}`;
  });
  return tables.join("\n\n");
}

/** Commands that define a flag in the same way share its row. */
function formatTable(flags: readonly CommandFlag[]): string {
  const rows = new Map<string, { option: Option; commands: string[] }>();
  for (const [command, option] of flags) {
    const key = `${option.flags} ${describe(option)}`;
    rows.set(key, { option, commands: [...(rows.get(key)?.commands ?? []), command] });
  }
  const hasCommands = new Set(flags.map(([command]) => command)).size > 1;
  const line = (flag: string, commands: string, description: string): string =>
    `| ${[flag, ...(hasCommands ? [commands] : []), description].join(" | ")} |`;
  return [
    line("Flag", "Commands", "Description"),
    line("---", "---", "---").replaceAll(" ", ""),
    ...[...rows.values()].map(({ option, commands }) => {
      const flag = option.flags.replace(/[<[].*/, (value) =>
        value.replace(/[<>]/g, "").toUpperCase(),
      );
      return line(code(flag), commands.map(code).join(", "), describe(option));
    }),
  ].join("\n");
}

function describe(option: Option): string {
  const { description, defaultValue, defaultValueDescription, envVar, mandatory } = option;
  const choices = choicesOf(option);
  const fallback = defaultValueDescription ?? (defaultValue as string | number | undefined);
  const sentences = [
    capitalize(description)
      .replace("GRPC", "gRPC")
      .replace(/ \(default: (.*)\)$/, ". Default: $1"),
    choices && `One of ${choices.map(code).join(", ")}`,
    mandatory && "Required",
    fallback !== undefined && `Default: ${fallback}`,
    envVar && `Variable: ${envVar}`,
  ];
  const text = `${sentences.filter(Boolean).join(". ")}.`;
  return text.replace(CODE, code);
}

function code(text: string): string {
  return `\`${text}\``;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  writeFileSync(PAGE, withFlags(readFileSync(PAGE, "utf8")));
}
