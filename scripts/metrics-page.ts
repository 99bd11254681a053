/**
 * Generates the table of docs/reference/metrics.md from the registered metrics. Run it with
 * `npm run docs`. A test fails if the page is out of date.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { pathToFileURL } from "node:url";
import { NodeMetrics } from "#src/server/telemetry/node-metrics.ts";

export const PAGE = "docs/reference/metrics.md";

export function withMetrics(page: string): string {
  const metrics = new NodeMetrics();
  metrics.stop();
  const rows = metrics.registry.descriptors.map(({ name, type, labels, help }) => {
    const list = labels.map((label) => `\`${label}\``).join(", ");
    return `| \`${name}\` | ${type}${list && ` by ${list}`} | ${help} |`;
  });
  const table = ["| Name | Type and labels | Description |", "|---|---|---|", ...rows.toSorted()];
  return page.replace(/(?<=<!-- metrics -->\n).*(?=<!-- \/metrics -->)/s, `${table.join("\n")}\n`);
}

if (import.meta.url === pathToFileURL(process.argv[1] ?? "").href) {
  writeFileSync(PAGE, withMetrics(readFileSync(PAGE, "utf8")));
}
