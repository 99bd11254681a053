/** Summarizes measurements, formats them as Markdown, and writes them to the benchmarks page. */
import { readFileSync, writeFileSync } from "node:fs";
import { cpus } from "node:os";

export interface RoundPlan {
  readonly keys: number;
  readonly rounds: number;
  readonly seconds: number;
}

export interface Measured {
  /** Median over all rounds. */
  readonly median: number;
  readonly lowest: number;
  readonly highest: number;
}

interface StoreVersion {
  readonly name: string;
  readonly version: string | undefined;
}

const PAGE = "docs/reference/benchmarks.md";
export const WIDTH = 800;

export function measuredOf(values: readonly number[]): Measured {
  const sorted = values.toSorted((one, other) => one - other);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? 0;
  const median = sorted.length % 2 === 1 ? upper : ((sorted[middle - 1] ?? 0) + upper) / 2;
  return { median, lowest: sorted[0] ?? 0, highest: sorted.at(-1) ?? 0 };
}

export function today(): string {
  return new Date().toISOString().slice(0, 10);
}

export function conditions(
  { keys, rounds, seconds }: RoundPlan,
  stores: readonly StoreVersion[],
): string {
  return (
    `Measured on ${today()} with ${rate(keys)} keys, as the median ` +
    `of ${rounds} rounds of ${seconds} s.\n${machineAndVersions(stores)}`
  );
}

export function machineAndVersions(stores: readonly StoreVersion[]): string {
  const others = stores
    .filter(({ version }) => version !== undefined)
    .map(({ name, version }) => `${/\w+/.exec(name)![0]} ${version}`);
  const versions = [`Node.js ${process.versions.node}`, ...new Set(others)].join(", ");
  return [
    `All processes shared ${cpus().length} cores (${cpus()[0]?.model}).`,
    `The versions were ${versions}.`,
  ].join("\n");
}

/** The image has its own background, so that it is legible on light and dark pages. */
export function writeImage(
  name: string,
  title: string,
  height: number,
  shapes: readonly string[],
): void {
  const size = `width="${WIDTH}" height="${height}"`;
  const lines = [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} viewBox="0 0 ${WIDTH} ${height}" role="img">`,
    `<title>${title}</title>`,
    `<rect ${size} rx="8" fill="#fff"/>`,
    `<g font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2328">`,
    ...shapes,
    "</g>\n</svg>\n",
  ];
  writeFileSync(`docs/images/${name}.svg`, lines.join("\n"));
}

/** Replaces the paragraphs that a benchmark has written to the page. */
export function replaceResults(bench: string, paragraphs: readonly string[]): void {
  const [before, , after] = splitPage(bench);
  writeFileSync(PAGE, `${before}\n\n${paragraphs.join("\n\n")}\n\n${after}`);
  console.error(`updated ${PAGE}`);
}

/** Replaces the results of a benchmark that has only one round. */
export function publishRun(bench: string, report: string): void {
  replaceResults(bench, [report, `Measured on ${today()} in one run.\n${machineAndVersions([])}`]);
}

/** Returns the rows of a benchmark's first table. An empty cell repeats the one above. */
export function readResults(bench: string): Record<string, string>[] {
  const lines = splitPage(bench)[1].trim().split("\n\n")[0]!.split("\n");
  const [head, , ...rows] = lines.map((line) => line.slice(2, -2).split(" | "));
  const row: Record<string, string> = {};
  return rows.map((cells) => {
    for (const [at, cell] of cells.entries()) if (cell !== "") row[head![at]!] = cell;
    return { ...row };
  });
}

function splitPage(bench: string): [before: string, results: string, after: string] {
  const start = `<!-- Written by the ${bench} benchmark. -->`;
  const pattern = new RegExp(`^(.*${start})(.*?)(<!-- End of the results. -->.*)`, "s");
  const parts = pattern.exec(readFileSync(PAGE, "utf8"));
  if (parts === null) throw new Error(`${PAGE} lacks the comments that enclose the results`);
  return [parts[1]!, parts[2]!, parts[3]!];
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

export function rate(value: number): string {
  return value.toLocaleString("en-US", { maximumSignificantDigits: 3 });
}

export function duration(ms: number): string {
  return ms < 1_000 ? `${rounded(ms)} ms` : `${rounded(ms / 1_000)} s`;
}

export function rounded(value: number): string {
  return value.toFixed(value < 10 ? 1 : 0);
}
