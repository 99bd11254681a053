/**
 * Generates the tables of docs/reference/cli.md from the definitions of the commands. Run it with
 * `npm run docs`. A test fails if the page is out of date.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import type { Command, Option } from "commander";
import { capitalize, CONNECTION_GROUP } from "#src/cli/shared/flags.ts";
import { FLAGS, pathOf, PROGRAM } from "./commands.ts";

export const PAGE = "docs/reference/cli.md";

const TABLES = /(<!-- (commands|connection) -->\n).*?(<!-- \/\2 -->)/gs;

/** Replaces the table between each pair of markers, such as `<!-- commands -->`. */
export function withFlags(page: string): string {
  return page.replace(TABLES, (_, begin: string, name: string, end: string) => {
    const lines = name === "commands" ? commandTable() : connectionTable();
    return `${begin}\n${lines.join("\n")}\n\n${end}`;
  });
}

function commandTable(): string[] {
  const rows = PROGRAM.commands.map((command) => {
    const visible = command.createHelp().visibleCommands(command);
    const subcommands = command.commands
      .filter((each) => visible.includes(each))
      .map((each) => code(each.name()))
      .join(", ");
    const purpose = [command.summary(), subcommands].filter(Boolean).join(": ");
    return `| ${code(command.name())} | ${purpose} | ${ownFlags(command)} |`;
  });
  return ["| Command | Purpose and subcommands | Flags |", "|---|---|---|", ...rows];
}

/** Lists the flags of a command and its subcommands, without those that most commands share. */
function ownFlags(command: Command): string {
  if (command.name() === "config") return "Those of `start`";
  const options = [command, ...command.commands].flatMap((each) => FLAGS.get(pathOf(each))!);
  const names = options.filter((option) => !isShared(option)).map(({ long }) => code(long!));
  return [...new Set(names)].join(", ");
}

function connectionTable(): string[] {
  const rows = FLAGS.get("put")!
    .filter(isShared)
    .map(({ flags, description, envVar }) => {
      return `| ${code(flags)} | ${capitalize(description)} | ${envVar ? code(envVar) : ""} |`;
    });
  return ["| Flag | Description | Variable |", "|---|---|---|", ...rows];
}

function isShared({ long, helpGroupHeading }: Option): boolean {
  return long === "--json" || helpGroupHeading === CONNECTION_GROUP;
}

function code(text: string): string {
  return `\`${text}\``;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  writeFileSync(PAGE, withFlags(readFileSync(PAGE, "utf8")));
}
