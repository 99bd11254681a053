/**
 * Output helpers for the CLI. Results go to stdout and diagnostics to stderr, so `gramme get key >
 * file` captures only the value.
 *
 * Color never carries meaning by itself. It is off if NO_COLOR is set or the stream is not a color
 * terminal. FORCE_COLOR turns it on for any stream.
 */
import { styleText, stripVTControlCharacters } from "node:util";
import { nodeName } from "../../core/model/node-id.ts";
import { SIZE } from "../../server/config/quantity.ts";

export type TextStyle = Parameters<typeof styleText>[0];
type Stream = NodeJS.WriteStream;

export function print(line: string): void {
  process.stdout.write(`${line}\n`);
}

/** Prints a document on one line, so that each output line can be parsed separately. */
export function printJson(document: unknown): void {
  print(JSON.stringify(document));
}

export function printStderr(line: string): void {
  process.stderr.write(`${line}\n`);
}

export function printError(message: string, remedy = ""): void {
  printStderr(`${colorize("red", "error:", process.stderr)} ${message}`);
  if (remedy !== "") printStderr(`${colorize("cyan", "remedy:", process.stderr)} ${remedy}`);
}

/** Returns "1 hint" or "2 hints". The noun must have a regular plural. */
export { formatCount } from "../../core/base/format-count.ts";

export function colorize(style: TextStyle, text: string, stream: Stream = process.stdout): string {
  return supportsColor(stream) ? styleText(style, text, { validateStream: false }) : text;
}

export interface TextTable {
  readonly head: readonly string[];
  readonly rows: readonly (readonly string[])[];
  /** The headings of the right-aligned columns. */
  readonly right?: readonly string[];
}

/** These columns take member ids, and show the names of the nodes. */
const NODE_COLUMNS: ReadonlySet<string | undefined> = new Set(["NODE", "PEER"]);

/** Formats columns to fit their content, two spaces apart. Cells may contain color codes. */
export function formatTable({ head, rows: input, right = [] }: TextTable): string {
  const rows = input.map((row) =>
    row.map((cell, column) => (NODE_COLUMNS.has(head[column]) ? nodeName(cell) : cell)),
  );
  const widths = head.map((title, column) =>
    Math.max(title.length, ...rows.map((row) => width(row[column] ?? ""))),
  );
  const formatLine = (cells: readonly string[]): string =>
    head
      .map((title, column) => {
        const cell = cells[column] ?? "";
        const padding = " ".repeat(widths[column]! - width(cell));
        return right.includes(title) ? padding + cell : cell + padding;
      })
      .join("  ")
      .trimEnd();
  return [colorize("bold", formatLine(head)), ...rows.map(formatLine)].join("\n");
}

/**
 * Formats a table, and continues it below if it is wider than `columnsMax`. Each part repeats the
 * first column and has at least one other.
 */
export function formatTableWithin(table: TextTable, columnsMax: number): string {
  const select = (from: number, to?: number): TextTable => {
    const cellsOf = (row: readonly string[]): string[] => [row[0]!, ...row.slice(from, to)];
    return { ...table, head: cellsOf(table.head), rows: table.rows.map(cellsOf) };
  };
  for (let end = table.head.length; ; end--) {
    const part = formatTable(select(1, end));
    if (end > 2 && part.split("\n").some((line) => width(line) > columnsMax)) continue;
    if (end === table.head.length) return part;
    return `${part}\n\n${formatTableWithin(select(end), columnsMax)}`;
  }
}

/** Formats a size in the units that settings accept: 999 B, 1.5 KiB, 2.0 GiB. */
export function formatBytes(bytes: number): string {
  const [unit, worth] = SIZE.findLast(([, each]) => bytes >= each) ?? SIZE[0]!;
  return `${(bytes / worth).toFixed(worth === 1 ? 0 : 1)} ${unit}`;
}

/** Formats a duration in at most two units: 850 ms, 12 s, 3 min 20 s, 2 h 5 min, 4 d 1 h. */
export function formatDuration(ms: number): string {
  if (ms < 1_000) return `${Math.round(ms)} ms`;
  const seconds = Math.floor(ms / 1_000);
  if (seconds < 60) return `${seconds} s`;
  if (seconds < 3_600) return `${Math.floor(seconds / 60)} min ${seconds % 60} s`;
  const minutes = Math.floor(seconds / 60);
  if (minutes < 1_440) return `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
  return `${Math.floor(minutes / 1_440)} d ${Math.floor(minutes / 60) % 24} h`;
}

function width(cell: string): number {
  return stripVTControlCharacters(cell).length;
}

function supportsColor(stream: Stream): boolean {
  const { NO_COLOR, FORCE_COLOR } = process.env;
  if (NO_COLOR !== undefined && NO_COLOR !== "") return false;
  if (FORCE_COLOR !== undefined && FORCE_COLOR !== "0") return true;
  return stream.isTTY && stream.hasColors();
}
