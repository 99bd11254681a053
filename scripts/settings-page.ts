/**
 * Writes the tables of docs/reference/configuration.md from the table of settings: `npm run docs`. A test
 * says when that was forgotten.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import {
  isForOneStart,
  settingPath,
  type Setting,
  formatDefault,
} from "#src/server/config/schema/setting.ts";
import { SETTINGS } from "#src/server/config/schema/table.ts";

export const PAGE = "docs/reference/configuration.md";

const HEAD = ["| setting | what it is | usual | may be | said by |", "|---|---|---|---|---|"];

/** The page with its tables as they should be: between `<!-- config -->` and `<!-- /config -->`. */
export function withSettings(page: string): string {
  return page.replace(/(<!-- (\w+) -->\n).*?(<!-- \/\2 -->)/gs, (_, begin, room, end) => {
    const rows = SETTINGS.filter((setting) => (settingPath(setting)[0] || "node") === room).map(
      rowOf,
    );
    return `${begin}${[...HEAD, ...rows].join("\n")}\n${end}`;
  });
}

function rowOf(setting: Setting): string {
  const { about, flag, isAlike, kind, later, name, variable } = setting;
  const remarks = [isAlike && "The same on all nodes.", later && `Change: ${later}.`];
  const ways = [flag, variable].filter((way) => way !== undefined).map((way) => `\`${way}\``);
  const cells = [
    `\`${name}\``,
    [`${about}${remarks.some(Boolean) ? "." : ""}`, ...remarks.filter(Boolean)].join(" "),
    formatDefault(setting),
    isForOneStart(setting) ? "said for one start" : kind.allowed.replace(/, as a number of .*/, ""),
    ways.join(", "),
  ];
  return `| ${cells.join(" | ")} |`;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  writeFileSync(PAGE, withSettings(readFileSync(PAGE, "utf8")));
}
