/** Splits the input of `gramme import` into rows, without holding more than a chunk of it. */
import { pipeline, Readable } from "node:stream";
import { CsvError, parse } from "csv-parse";
import { stringify } from "csv-stringify/sync";
import { rawFields } from "../../gateway/http/json-text.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { formatBytes } from "../shared/output.ts";
import { type Column, fieldsOfCells, nest, parseColumn } from "./csv-columns.ts";
import {
  type Entry,
  entryOfFields,
  keyOfRecord,
  objectText,
  ROW_LENGTH_MAX,
  RowError,
} from "./entry.ts";

export interface InputRow {
  /** The line of an NDJSON file. In a CSV file, the header is row 1. */
  readonly number: number;
  /** Throws a RowError or a GrammeError if the row is invalid. */
  readonly entry: () => Entry;
  readonly input: () => string;
}

export interface RowFormat {
  /** The fields that form the key. Without them, the rows are entries. */
  readonly key?: readonly string[] | undefined;
  /** Overrides the types in the header of a CSV file. */
  readonly types?: readonly Column[] | undefined;
}

type Chunks = AsyncIterable<Uint8Array>;

export async function* ndjsonRows(
  chunks: Chunks,
  { key }: RowFormat,
): AsyncGenerator<InputRow, void> {
  const entryOf = (line: string): Entry => {
    const fields = rawFields(line);
    if (fields === undefined) throw new RowError("the line is not a JSON object");
    if (key === undefined) return entryOfFields(fields);
    return { key: keyOfRecord(fields, key), value: Buffer.from(line) };
  };
  let number = 0;
  for await (const lines of linesOf(chunks)) {
    for (const padded of lines) {
      const line = padded.trim();
      number++;
      if (line !== "") yield { number, entry: () => entryOf(line), input: () => line };
    }
  }
}

export async function* csvRows(chunks: Chunks, format: RowFormat): AsyncGenerator<InputRow, void> {
  const parser = parse({
    record_delimiter: ["\r\n", "\n"],
    relax_column_count: true,
    relax_quotes: true,
    skip_empty_lines: true,
    max_record_size: ROW_LENGTH_MAX,
  });
  // The loop below receives the errors of both streams.
  pipeline(Readable.from(textOf(chunks), { objectMode: false }), parser, () => {});
  let columns: readonly Column[] | undefined;
  const entryOf = (cells: readonly string[]): Entry => {
    const fields = fieldsOfCells(columns!, cells);
    if (format.key === undefined) return entryOfFields(nest(fields));
    return { key: keyOfRecord(fields, format.key), value: Buffer.from(objectText(fields)) };
  };
  let number = 0;
  try {
    for await (const cells of parser as AsyncIterable<string[]>) {
      if (++number === 1) columns = columnsOf(cells, format);
      else yield { number, entry: () => entryOf(cells), input: () => lineOf(cells) };
    }
  } catch (error) {
    if (!(error instanceof CsvError)) throw error;
    throw new CommandError(EXIT.usage, `the input is not valid CSV: ${error.message}`);
  }
}

function lineOf(cells: string[]): string {
  return stringify([cells], { eof: false });
}

function columnsOf(header: readonly string[], { key, types = [] }: RowFormat): readonly Column[] {
  const columns = header.map(parseColumn);
  const names = columns.map(({ name }) => name);
  const invalid = (problem: string, step: string): CommandError => {
    return new CommandError(EXIT.usage, problem, `${step}; the header has ${lineOf(names)}`);
  };
  const repeated = names.find((name, index) => names.indexOf(name) !== index);
  if (repeated !== undefined) throw invalid(`two columns are named ${repeated}`, "rename one");
  const named = [...(key ?? []), ...types.map(({ name }) => name)];
  const unknown = named.find((name) => !names.includes(name));
  if (unknown !== undefined) {
    throw invalid(`there is no column ${unknown}`, "correct --key or --types");
  }
  if (key === undefined && !names.includes("_key") && !names.includes("_tuple")) {
    throw invalid("there is no column _key or _tuple", "name the key columns with --key");
  }
  return columns.map((column) => types.find(({ name }) => name === column.name) ?? column);
}

async function* linesOf(chunks: Chunks): AsyncGenerator<readonly string[], void> {
  let partial = "";
  for await (const text of textOf(chunks)) {
    const lines = text.split("\n");
    lines[0] = partial + lines[0]!;
    partial = lines.pop()!;
    yield lines;
    if (partial.length <= ROW_LENGTH_MAX) continue;
    const problem = `a line is longer than ${formatBytes(ROW_LENGTH_MAX)}`;
    throw new CommandError(EXIT.usage, problem, "write one JSON object per line");
  }
  yield [partial];
}

/** Removes a byte order mark. Invalid bytes end the import, because they would be replaced. */
async function* textOf(chunks: Chunks): AsyncGenerator<string, void> {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  const decode = (chunk?: Uint8Array): string => {
    try {
      return decoder.decode(chunk, { stream: chunk !== undefined });
    } catch {
      throw new CommandError(EXIT.usage, "the input is not valid UTF-8", "convert it with iconv");
    }
  };
  for await (const chunk of chunks) yield decode(chunk);
  yield decode();
}
