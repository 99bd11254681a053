/**
 * Draws the chart that the README shows. Its figures are read from the tables of the benchmarks
 * page, which two benchmarks write at different times, so the chart and the page always agree.
 */
import { readResults, WIDTH, writeImage } from "../report.ts";

/** The title and the column of each panel. Its scale is linear and starts at zero. */
const PANELS = [
  { title: "Gap after kill -9", column: "Gap after `kill -9`", better: "shorter", left: 216 },
  { title: "Failed calls", column: "Failed calls", better: "fewer", left: 338 },
  { title: "Puts/s", column: "Puts/s", better: "more", left: 448 },
  { title: "Gets/s", column: "Gets/s", better: "more", left: 562 },
  { title: "Memory", column: "Memory", better: "less", left: 676 },
];
const HEADINGS: Readonly<Record<string, string>> = {
  Durable: "Durable (Gramme's default)",
  Linearizable: "Durable and linearizable",
};
const NOTES = [
  "Three nodes of each store share one machine. The best figure of each group is bold.",
  "The gap is the longest wait of a writer. A call fails on an error, or after 250 ms.",
  "Gramme has default settings unless a label says otherwise. Its Redis port is linearizable too.",
  "Redis and Valkey detect a failure after 1 s here (default: 30 s). Pipelining widens their lead.",
];
const ROW = 22;
const BAR_WIDTH = 46;
const MUTED = 'font-size="12" fill="#59636e"';

export function drawComparison(): void {
  const failovers = readResults("failover");
  const rows = readResults("stores").map((row) => ({
    ...failovers.find(({ Case, Store }) => Case === row["Case"] && Store === row["Store"]),
    ...row,
  }));
  const shapes = PANELS.flatMap(({ title, better, left }) => [
    `<text x="${left}" y="26" font-weight="bold">${title}</text>`,
    `<text x="${left}" y="42" ${MUTED}>${better} is better</text>`,
  ]);
  let y = 42;
  for (const title of new Set(rows.map((row) => row["Case"]!))) {
    const group = rows.filter((row) => row["Case"] === title);
    shapes.push(`<path d="M16 ${y + 12}H${WIDTH - 16}" stroke="#d8dee4"/>`);
    y += ROW + 10;
    shapes.push(`<text x="16" y="${y}" font-weight="bold">${HEADINGS[title] ?? title}</text>`);
    for (const row of group) {
      y += ROW;
      const color = row["Store"]!.startsWith("Gramme") ? "#2f6fdd" : "#a3abb5";
      shapes.push(`<text x="16" y="${y}">${row["Store"]}</text>`);
      for (const { column, better, left } of PANELS) {
        const [value] = numbersOf([row], column);
        if (value === undefined) {
          shapes.push(`<text x="${left}" y="${y}" ${MUTED}>not measured</text>`);
          continue;
        }
        const width = Math.ceil((BAR_WIDTH * value) / Math.max(1, ...numbersOf(rows, column)));
        const best = Math[better === "more" ? "max" : "min"](...numbersOf(group, column));
        const weight = value === best ? "bold" : "normal";
        shapes.push(
          `<rect x="${left}" y="${y - 12}" width="${width}" height="15" fill="${color}"/>`,
          `<text x="${left + width + 5}" y="${y}" font-weight="${weight}">${row[column]}</text>`,
        );
      }
    }
  }
  y += 14;
  for (const line of NOTES) {
    y += 17;
    shapes.push(`<text x="16" y="${y}" ${MUTED}>${line}</text>`);
  }
  writeImage("comparison", "Failover, speed and memory of Gramme and other stores", y + 16, shapes);
}

/** Parses cells such as "7,620", "82 ms" and "1.6 s". A time is returned in milliseconds. */
function numbersOf(rows: readonly Record<string, string>[], column: string): number[] {
  return rows
    .flatMap((row) => row[column] ?? [])
    .map((cell) => Number.parseFloat(cell.replaceAll(",", "")) * (cell.endsWith(" s") ? 1_000 : 1));
}
