/** Formats the comparison as Markdown, and writes it to the benchmarks page and the README. */
import { readFileSync, writeFileSync } from "node:fs";
import { cpus } from "node:os";
import type { Measured } from "../record.ts";
import { type Bar, barChart } from "./bar-chart.ts";
import type { CaseResult, ComparisonPlan, StoreResult } from "./comparison.ts";

const PAGE = "docs/reference/benchmarks.md";

/** The summary that the README shows. */
export function headlineTable(cases: readonly CaseResult[]): string {
  const rows = cases.flatMap(({ title, stores }) =>
    stores.map(({ name, loads: { put, get }, residentMiB }, index) => [
      index === 0 ? title : "",
      name,
      rate(put!.perSecond.median),
      duration(put!.p99Ms.median),
      rate(get!.perSecond.median),
      `${residentMiB.toFixed(0)} MiB`,
    ]),
  );
  const head = ["Case", "Store", "Puts/s", "Put p99", "Gets/s", "RSS"];
  return [table(head, rows), ...cases.flatMap(({ missing }) => missing)].join("\n\n");
}

export function detailTable({ stores }: CaseResult): string {
  const rows = loadsOf(stores).flatMap(([load, measured]) =>
    measured.map(({ name, loads }, index) => {
      const { perSecond, p99Ms, serverMicroseconds, clientMicroseconds } = loads[load]!;
      return [
        index === 0 ? load : "",
        name,
        rate(perSecond.median),
        `${((100 * (perSecond.highest - perSecond.lowest)) / perSecond.median).toFixed(0)} %`,
        duration(p99Ms.median),
        `${rounded(serverMicroseconds.median)} µs`,
        `${rounded(clientMicroseconds.median)} µs`,
      ];
    }),
  );
  return table(
    ["Load", "Store", "Operations/s", "Spread", "p99", "Server CPU", "Client CPU"],
    rows,
  );
}

/** Replaces the results in both files, and writes the plots. */
export function publish(cases: readonly CaseResult[]): void {
  const sections = cases.flatMap((one) => {
    const groups = loadsOf(one.stores).map(([load, measured]) => ({
      title: `${load} (operations per second)`,
      bars: measured.map((store) => barOf(store, store.loads[load]!.perSecond)),
    }));
    return [`### ${one.title}`, plot(one.title, barChart(one.title, groups)), detailTable(one)];
  });
  const stores = cases.flatMap((one) => one.stores);
  const summary = [headlineTable(cases), conditions(cases[0]!, stores)];
  replaceResults("stores", summary, [...summary, ...sections]);
}

export function conditions(
  { keys, rounds, seconds }: ComparisonPlan,
  stores: readonly Pick<StoreResult, "name" | "version">[],
): string {
  return (
    `Measured on ${new Date().toISOString().slice(0, 10)} with ${rate(keys)} keys, as the median ` +
    `of ${rounds} rounds of ${seconds} s.\n${machineAndVersions(stores)}`
  );
}

export function machineAndVersions(
  stores: readonly Pick<StoreResult, "name" | "version">[],
): string {
  const others = stores
    .filter(({ version }) => version !== undefined)
    .map(({ name, version }) => `${/\w+/.exec(name)![0]} ${version}`);
  const versions = [`Node.js ${process.versions.node}`, ...new Set(others)].join(", ");
  return [
    `All processes shared ${cpus().length} cores (${cpus()[0]?.model}).`,
    `The versions were ${versions}.`,
  ].join("\n");
}

/** Returns each load with the stores that ran it. */
function loadsOf(stores: readonly StoreResult[]): [string, StoreResult[]][] {
  const names = Object.keys(stores[0]!.loads);
  return names.map((name) => [name, stores.filter(({ loads }) => name in loads)]);
}

function barOf(store: StoreResult, value: Measured): Bar {
  const isHighlighted = store.version === undefined;
  return { label: store.name, value, text: rate(value.median), isHighlighted };
}

/** Writes the image and returns its Markdown. */
export function plot(title: string, svg: string): string {
  const path = `images/benchmark-${title.toLowerCase().replaceAll(" ", "-")}.svg`;
  writeFileSync(`docs/${path}`, svg);
  return `![${title}: a chart of the figures in the tables](../${path})`;
}

/** Replaces the blocks that a benchmark has written to the README and to the benchmarks page. */
export function replaceResults(
  bench: string,
  readme: readonly string[],
  page: readonly string[],
): void {
  const start = `<!-- Written by the ${bench} benchmark. -->`;
  const results = new RegExp(`(${start}\\n)[^]*?(<!-- End of the results. -->)`);
  for (const [path, blocks] of [
    ["README.md", readme],
    [PAGE, page],
  ] as const) {
    if (blocks.length === 0) continue;
    const text = readFileSync(path, "utf8");
    if (!results.test(text)) throw new Error(`${path} lacks the comments that enclose the results`);
    writeFileSync(path, text.replace(results, `$1\n${blocks.join("\n\n")}\n\n$2`));
    console.error(`updated ${path}`);
  }
}

/** The first columns are text, and the others are numbers. */
export function table(
  head: readonly string[],
  rows: readonly (readonly string[])[],
  textColumns = 2,
): string {
  const rule = head.map((_, column) => (column < textColumns ? "---" : "--:"));
  return [head, rule, ...rows].map((cells) => `| ${cells.join(" | ")} |`).join("\n");
}

function rate(value: number): string {
  return value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
}

export function duration(ms: number): string {
  return ms < 1_000 ? `${rounded(ms)} ms` : `${rounded(ms / 1_000)} s`;
}

export function rounded(value: number): string {
  return value.toFixed(value < 10 ? 1 : 0);
}
