/**
 * Generates the command tables of docs/reference/redis.md. Run it with `npm run docs`. A test fails
 * if the page is out of date.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { COMMAND_GROUPS } from "#src/gateway/redis/commands/groups.ts";
import { UNSUPPORTED_COMMANDS } from "#src/gateway/redis/commands/unsupported-commands.ts";

export const PAGE = "docs/reference/redis.md";

const HEADING = "\n## Commands\n";

const INTRO = `
These tables are generated from the command definitions by \`npm run docs\`. The last column
describes the result when other clients write the same key at the same time, through any node. Its
remarks on merges and network partitions apply only to [available databases](#available-databases).
`;

export function withCommands(page: string): string {
  const groups = COMMAND_GROUPS.flatMap(({ name, commands }) => [
    `\n### ${name[0]!.toUpperCase()}${name.slice(1)}\n`,
    "| Command | Description | Concurrent writes |\n|---|---|---|",
    ...commands.map(({ name: command, summary, concurrencyNote = "" }) => {
      return `| ${shown(command)} | ${summary} | ${concurrencyNote} |`.replace("|  |", "| |");
    }),
  ]);
  const unsupported = UNSUPPORTED_COMMANDS.map(
    ([names, why]) => `| ${names.split(" ").map(shown).join(" ")} | ${why} |`,
  );
  const lines = [
    ...groups,
    "\n### Unsupported commands\n\n| Commands | Reason |\n|---|---|",
    ...unsupported,
  ];
  return `${page.slice(0, page.indexOf(HEADING))}${HEADING}${INTRO}${lines.join("\n")}\n`;
}

function shown(name: string): string {
  return `\`${name.toUpperCase().replace("|", " ")}\``;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  writeFileSync(PAGE, withCommands(readFileSync(PAGE, "utf8")));
}
