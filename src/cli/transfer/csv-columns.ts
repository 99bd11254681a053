/**
 * Maps the cells of a CSV row to the fields of a JSON object. A column's type follows its name in
 * the header, and an empty cell leaves its field out.
 *
 *     _key,name,born:number,tags:json
 *
 * Columns such as `_key` and `_text` hold the fields of an entry. All others form its value.
 */
import { LONE_SURROGATE } from "../../client/request/codec.ts";
import { isJson, rawFields, unquote } from "../../gateway/http/json-text.ts";
import {
  CONTENT_FIELDS,
  ENTRY_FIELDS,
  type Fields,
  isNumber,
  objectText,
  RowError,
} from "./entry.ts";

export type ColumnType = "string" | "number" | "json";

export interface Column {
  readonly name: string;
  readonly type: ColumnType;
}

/** Values with further fields are exported whole, in the column `_value`. */
const COLUMNS_MAX = 1_000;
const ENTRY_COLUMNS: ReadonlySet<string> = new Set(ENTRY_FIELDS.map((name) => `_${name}`));
const TYPED_NAME = /^(.*):(string|number|json)$/s;

export function parseColumn(text: string): Column {
  const [, name = text, type = "string"] = TYPED_NAME.exec(text) ?? [];
  return { name, type: type as ColumnType };
}

export function formatColumn({ name, type }: Column): string {
  return type === "string" && !TYPED_NAME.test(name) ? name : `${name}:${type}`;
}

export function fieldsOfCells(columns: readonly Column[], cells: readonly string[]): Fields {
  if (cells.length !== columns.length) {
    throw new RowError(`the row has ${cells.length} cells, but the header has ${columns.length}`);
  }
  const fields = new Map<string, string>();
  for (const [index, { name, type }] of columns.entries()) {
    const cell = cells[index]!;
    if (cell === "") continue;
    const json = type === "string" ? JSON.stringify(cell) : cell.trim();
    if (type !== "string" && !(isJson(json) && (type === "json" || isNumber(json)))) {
      throw new RowError(`${name} must be ${type === "json" ? "JSON" : "a number"}`);
    }
    fields.set(name, json);
  }
  return fields;
}

/** Returns the fields of the entry that a row without `--key` stands for. */
export function nest(row: Fields): Fields {
  const [entry, value] = [new Map<string, string>(), new Map<string, string>()];
  for (const [name, json] of row) {
    if (ENTRY_COLUMNS.has(name)) entry.set(name.slice(1), json);
    else value.set(name, json);
  }
  const whole = CONTENT_FIELDS.find((name) => entry.has(name));
  if (whole === undefined) return entry.set("value", objectText(value));
  if (value.size === 0) return entry;
  throw new RowError(`a row with _${whole} can have no fields of a value`);
}

/** The columns of an export. They grow until every entry that was added fits. */
export class ExportColumns {
  readonly #types: Map<string, ColumnType>;

  constructor(columns: readonly Column[] = []) {
    this.#types = new Map(columns.map(({ name, type }) => [name, type]));
  }

  /** The key comes first. A header needs a key column even if the bucket is empty. */
  get list(): readonly Column[] {
    const all = Array.from(this.#types, ([name, type]) => ({ name, type }));
    const isKey = ({ name }: Column): boolean => name === "_key" || name === "_tuple";
    if (all.length === 0) return [{ name: "_key", type: "string" }];
    return [...all.filter(isKey), ...all.filter((column) => !isKey(column))];
  }

  add(entry: Fields): void {
    const spread = flatten(entry, true);
    const added = [...spread.keys()].filter((name) => !this.#types.has(name));
    const row = this.#types.size + added.length <= COLUMNS_MAX ? spread : flatten(entry, false);
    for (const [name, json] of row) {
      const type = typeOf(json);
      this.#types.set(name, (this.#types.get(name) ?? type) === type ? type : "json");
    }
  }

  /** Returns the cells by column name. Only an entry that was not added may not fit. */
  cellsOf(entry: Fields): ReadonlyMap<string, string> | undefined {
    return this.#fit(flatten(entry, true)) ?? this.#fit(flatten(entry, false));
  }

  #fit(row: Fields): ReadonlyMap<string, string> | undefined {
    const cells = new Map<string, string>();
    for (const [name, json] of row) {
      const type = this.#types.get(name);
      if (type !== "json" && type !== typeOf(json)) return undefined;
      cells.set(name, type === "string" ? unquote(json) : json);
    }
    return cells;
  }
}

/** The inverse of `nest`. With `spreads`, the fields of an object get their own columns. */
function flatten(entry: Fields, spreads: boolean): Fields {
  const row = new Map(Array.from(entry, ([name, json]) => [`_${name}`, json]));
  const value = spreads ? rawFields(entry.get("value") ?? "") : undefined;
  const isTaken = (name: string): boolean => ENTRY_COLUMNS.has(name) || LONE_SURROGATE.test(name);
  if (value === undefined || [...value.keys()].some(isTaken)) return row;
  row.delete("_value");
  return new Map([...row, ...value]);
}

/** A cell of the type `string` can hold neither the empty string nor a lone surrogate. */
function typeOf(json: string): ColumnType {
  if (!json.startsWith('"')) return isNumber(json) ? "number" : "json";
  return json === '""' || LONE_SURROGATE.test(unquote(json)) ? "json" : "string";
}
