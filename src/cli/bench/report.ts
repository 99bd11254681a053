/** Renders benchmark results as one HTML page with plots. The page needs no scripts or network. */
import type { LoadPlan, LoadResult } from "./load.ts";

interface Plot {
  readonly title: string;
  /** Evenly spaced x-axis labels, from the first point to the last. */
  readonly labels: readonly string[];
  /** Evenly spaced points for each line. NaN marks a missing point. */
  readonly lines: Readonly<Record<string, readonly number[]>>;
}

const [WIDTH, HEIGHT] = [720, 180];
const COLORS = ["#2a6fdb", "#d9730d", "#c2255c"];
const GRID_FRACTIONS = [0, 0.2, 0.4, 0.6, 0.8, 1];
const STYLE = `:root { color-scheme: light dark }
body { font: 15px system-ui, sans-serif; max-width: 52em; margin: 2em auto; padding: 0 1em }
h1 { font-size: 1.4em } h2 { font-size: 1em; margin: 2em 0 0.5em } h2 span { margin-left: 1em }
th, td { text-align: right; padding: 0.2em 1.6em 0.2em 0 } text { font-size: 12px; fill: gray }`;

export function reportPage(title: string, plan: LoadPlan, result: LoadResult): string {
  const figures = Object.entries(summaryColumns(result));
  const row = (tag: string, at: 0 | 1): string =>
    `<tr>${figures.map((figure) => `<${tag}>${figure[at]}</${tag}>`).join("")}</tr>`;
  return [
    `<!doctype html><html lang="en"><meta charset="utf-8"><title>gramme bench</title>`,
    `<style>${STYLE}</style><h1>${escapeHtml(title)}</h1>`,
    `<table>${row("th", 0)}${row("td", 1)}</table>`,
    `<p>${escapeHtml(formatFailures(result).join("; ")) || "No requests failed."}</p>`,
    ...plotsOf(plan, result).map(renderPlot),
    "</html>\n",
  ].join("\n");
}

/** Returns the summary figures, keyed by column heading. */
export function summaryColumns({
  operationsPerSecond,
  latency,
}: LoadResult): Record<string, string> {
  const { meanMs, p50Ms, p90Ms, p99Ms, p999Ms, maxMs } = latency;
  const times = { MEAN: meanMs, P50: p50Ms, P90: p90Ms, P99: p99Ms, "P99.9": p999Ms, MAX: maxMs };
  const shown = Object.entries(times).map(([name, ms]) => [name, `${ms.toFixed(2)} ms`] as const);
  return { "OPS/S": String(operationsPerSecond), ...Object.fromEntries(shown) };
}

export function formatFailures({ failures, unsent }: LoadResult): readonly string[] {
  const failed = Object.entries(failures).map(([code, count]) => `${count} failed with ${code}`);
  return unsent === 0
    ? failed
    : [...failed, `${unsent} were not sent: the target rate was not reached`];
}

function plotsOf({ seconds }: LoadPlan, { percentiles, intervals }: LoadResult): readonly Plot[] {
  const labels = GRID_FRACTIONS.map((fraction) => `${roundSignificant(fraction * seconds)} s`);
  const over = (field: "p50Ms" | "p99Ms" | "maxMs"): number[] =>
    intervals.map((interval) => (interval.count === 0 ? Number.NaN : interval[field]));
  const done = intervals.map(({ count }) => (count * intervals.length) / seconds);
  return [
    {
      title: "Latency by percentile",
      labels: ["0", "90 %", "99 %", "99.9 %", "99.99 %", "99.999 %"],
      lines: { ms: percentiles.map(({ ms }) => ms) },
    },
    { title: "Operations per second", labels, lines: { done } },
    {
      title: "Latency in ms",
      labels,
      lines: { p50: over("p50Ms"), p99: over("p99Ms"), max: over("maxMs") },
    },
  ];
}

function renderPlot({ title, labels, lines }: Plot): string {
  const top = axisMax(Math.max(0, ...Object.values(lines).flat().filter(Number.isFinite)));
  const grid = GRID_FRACTIONS.map((fraction, index) => {
    const y = HEIGHT * (1 - fraction);
    return `<path d="M0 ${y}H${WIDTH}" stroke="#8884"/>
<text x="-8" y="${y + 4}" text-anchor="end">${roundSignificant(fraction * top)}</text>
<text x="${fraction * WIDTH}" y="${HEIGHT + 20}" text-anchor="middle">${labels[index]}</text>`;
  });
  const curves = Object.values(lines).map((values, index) => {
    const points = values.flatMap((value, at) => {
      const point = [(at * WIDTH) / (values.length - 1), HEIGHT * (1 - value / top)];
      return Number.isNaN(value) ? [] : point.map(roundSignificant);
    });
    return `<polyline points="${points.join(" ")}" stroke="${COLORS[index]}" stroke-width="2"/>`;
  });
  const names = Object.keys(lines).map(
    (name, index) => `<span style="color:${COLORS[index]}">${name}</span>`,
  );
  return `<h2>${title}${names.join("")}</h2>
<svg viewBox="-60 -10 ${WIDTH + 100} ${HEIGHT + 40}" fill="none" role="img" aria-label="${title}">
${[...grid, ...curves].join("\n")}</svg>`;
}

function axisMax(value: number): number {
  const power = 10 ** Math.floor(Math.log10(value || 1));
  return power * ([1, 1.5, 2.5, 5].find((step) => step * power >= value) ?? 10);
}

function roundSignificant(value: number): number {
  return Number(value.toPrecision(4));
}

function escapeHtml(text: string): string {
  return text.replaceAll("&", "&amp;").replaceAll("<", "&lt;");
}
