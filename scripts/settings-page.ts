/**
 * Generates the tables of docs/reference/configuration.md from the settings schema. Run it with
 * `npm run docs`. A test fails if the page is out of date.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { SETTINGS } from "#src/server/config/process-settings.ts";
import { formatDefault, type Setting } from "#src/server/config/setting.ts";

export const PAGE = "docs/reference/configuration.md";

const TABLES = /(<!-- ([\w,]+) -->\n).*?(<!-- \/\2 -->)/gs;

const HEAD = ["| Key | Description | Default | Flag and variable |", "|---|---|---|---|"];

/** Matches allowed values that are names, such as "log, rocksdb or lmdb". */
const CHOICES = /^(?!true )[a-z-]+(, | or )/;

/**
 * Replaces the table between each pair of markers, such as `<!-- tls -->` and `<!-- /tls -->`. A
 * marker can name several sections, separated by commas.
 */
export function withSettings(page: string): string {
  return page.replace(TABLES, (_, begin: string, names: string, end: string) => {
    const rows = names
      .split(",")
      .flatMap((name) => SETTINGS.filter(({ section }) => (section || "node") === name))
      .map(formatRow);
    return `${begin}${[...HEAD, ...rows].join("\n")}\n${end}`;
  });
}

function formatRow(setting: Setting): string {
  const { allowed, description, flag, howToChange, name, variable } = setting;
  const sentences = [
    `${description}.`,
    CHOICES.test(allowed) && `One of ${allowed}.`,
    setting.isClusterWide && "[Cluster-wide](#changing-a-setting).",
    setting.isReloadable && "[Reloadable](#changing-a-setting).",
    setting.isFlagOnly && "Applies to one start, so it cannot be set in a file.",
    howToChange && `To change it: ${howToChange}.`,
  ];
  const sources = [flag, variable].filter((source) => source !== undefined);
  const cells = [
    `\`${name}\``,
    sentences.filter(Boolean).join(" "),
    formatDefault(setting) ?? "none",
    sources.map((source) => `\`${source}\``).join(", "),
  ];
  return `| ${cells.join(" | ")} |`;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  writeFileSync(PAGE, withSettings(readFileSync(PAGE, "utf8")));
}
