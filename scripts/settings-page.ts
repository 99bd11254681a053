/**
 * Generates the tables of docs/reference/configuration.md from the settings schema. Run it with
 * `npm run docs`. A test fails if the page is out of date.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { SETTINGS } from "#src/server/config/process-settings.ts";
import { formatDefault, type Setting } from "#src/server/config/setting.ts";

export const PAGE = "docs/reference/configuration.md";

const HEAD = [
  "| Key | Description | Default | Allowed values | Flag and variable |",
  "|---|---|---|---|---|",
];

/** Replaces the table between each pair of markers, such as `<!-- tls -->` and `<!-- /tls -->`. */
export function withSettings(page: string): string {
  return page.replace(/(<!-- (\w+) -->\n).*?(<!-- \/\2 -->)/gs, (_, begin, name, end) => {
    if (name === "reloadable") return `${begin}${listReloadable()}\n${end}`;
    const rows = SETTINGS.filter(({ section }) => (section || "node") === name).map(formatRow);
    return `${begin}${[...HEAD, ...rows].join("\n")}\n${end}`;
  });
}

/** Returns one list item per section. */
function listReloadable(): string {
  const settings = SETTINGS.filter(({ isReloadable }) => isReloadable);
  const items = [...new Set(settings.map(({ section }) => section))].map((name) => {
    const names = settings.filter(({ section }) => section === name).map((each) => each.name);
    return `- \`${names.join("`, `")}\``;
  });
  return items.join("\n");
}

function formatRow(setting: Setting): string {
  const { allowed, description, flag, howToChange, name, variable } = setting;
  const sentences = [
    `${description}.`,
    setting.isClusterWide && "Use the same value on all nodes.",
    setting.isReloadable && "[Reloadable](#changing-a-setting).",
    setting.isFlagOnly && "Applies to one start, so it cannot be set in a file.",
    howToChange && `To change it: ${howToChange}.`,
  ];
  const sources = [flag, variable].filter((source) => source !== undefined);
  const cells = [
    `\`${name}\``,
    sentences.filter(Boolean).join(" "),
    formatDefault(setting) ?? "none",
    allowed.replace(/, as a number of .*/, "").replace(/srv:[^\s,]+|\S+\*\d/g, "`$&`"),
    sources.map((source) => `\`${source}\``).join(", "),
  ];
  return `| ${cells.join(" | ")} |`;
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  writeFileSync(PAGE, withSettings(readFileSync(PAGE, "utf8")));
}
