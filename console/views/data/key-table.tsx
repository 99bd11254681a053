/** A table with a column for each part of the keys, and for each field of their JSON values. */
import { useMemo, useRef } from "preact/hooks";
import { Badge } from "../../components/badge.tsx";
import { formatDateTime } from "../../components/format.ts";
import { useDataRoute } from "./data-route.ts";
import type { ListedKey } from "./requests.ts";

type Fields = Readonly<Record<string, unknown>>;

const FIELDS_MAX = 24;
const CELL_LENGTH_MAX = 120;
/** The names of fields whose numbers may be times, such as `createdAt` or `updated_at`. */
const TIME_FIELD = /[a-z]At$|_at$|^(at|timestamp|time|date)$/;
/** Unix milliseconds from 2001 to 2096. */
const [TIME_MS_MIN, TIME_MS_MAX] = [1e12, 4e12];

export function KeyTable({ keys }: { readonly keys: readonly ListedKey[] }) {
  const { key: selected, hrefWith, go } = useDataRoute();
  const changed = useChanged(keys);
  const partCount = Math.max(...keys.map(({ parts }) => parts.length));
  const names = [...new Set(keys.flatMap((row) => Object.keys(fieldsOf(row) ?? {})))];
  const columns = names.slice(0, FIELDS_MAX).map((name) => columnOf(name, keys));
  const hasValueColumn = columns.length === 0 || keys.some((row) => !fieldsOf(row));
  return (
    <div class="table data-table" role="group" aria-label="Keys" tabIndex={0}>
      <table aria-label="Keys">
        <thead>
          <tr>
            <th scope="col" colSpan={partCount}>
              Key
            </th>
            {columns.map(({ name, className }) => (
              <th key={name} scope="col" class={className}>
                {name}
              </th>
            ))}
            {hasValueColumn && <th scope="col">Value</th>}
            {names.length > FIELDS_MAX && <td>{names.length - FIELDS_MAX} more</td>}
          </tr>
        </thead>
        <tbody>
          {keys.map((row) => (
            <tr
              key={row.name}
              class={changed.has(row.name) ? "data-changed" : undefined}
              aria-current={row.name === selected}
              onClick={() => getSelection()?.type !== "Range" && go({ key: row.name })}
            >
              {Array.from({ length: partCount }, (_, at) => (
                <td key={at} class="data-part mono">
                  {at > 0 ? (
                    row.parts[at]
                  ) : (
                    <a href={hrefWith({ key: row.name })} aria-label={row.name}>
                      {row.parts[0]}
                    </a>
                  )}
                </td>
              ))}
              {columns.map(({ name, className, cell }) => (
                <td key={name} class={className}>
                  {cell(row)}
                </td>
              ))}
              {hasValueColumn && <td>{!fieldsOf(row) && <WholeValue row={row} />}</td>}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}

/** A column of numbers is aligned at the decimal point. */
function columnOf(name: string, keys: readonly ListedKey[]) {
  const valueOf = (row: ListedKey) =>
    Object.hasOwn(fieldsOf(row) ?? {}, name) ? fieldsOf(row)![name] : undefined;
  const values = keys.map(valueOf).filter((value) => value !== undefined && value !== null);
  const isNumeric = values.every((value) => typeof value === "number" && !isTime(name, value));
  const digits = isNumeric
    ? [0, 1, 2].find((count) =>
        values.every((value) => Number((value as number).toFixed(count)) === value),
      )
    : undefined;
  const cell = (row: ListedKey) => {
    const value = valueOf(row);
    if (typeof value === "number" && digits !== undefined) return value.toFixed(digits);
    return <Cell field={name} value={value} />;
  };
  return { name, className: isNumeric ? "numeric" : undefined, cell };
}

function WholeValue({ row: { type, value, text, base64 } }: { readonly row: ListedKey }) {
  if (base64 !== undefined) return <Badge>binary</Badge>;
  return (
    <>
      <Cell field="" value={text ?? value} /> {type && <Badge tone="info">{type}</Badge>}
    </>
  );
}

function Cell({ field, value }: { readonly field: string; readonly value: unknown }) {
  if (value === undefined) return null;
  if (typeof value === "boolean") {
    return <Badge tone={value ? "good" : "neutral"}>{`${value}`}</Badge>;
  }
  if (isTime(field, value)) return <time title={`${value}`}>{formatDateTime(value)}</time>;
  const text = summaryOf(value).slice(0, CELL_LENGTH_MAX);
  return (
    <span class={typeof value === "object" ? "muted" : undefined} title={text}>
      {Array.isArray(value) && (
        <>
          <Badge>{value.length}</Badge>{" "}
        </>
      )}
      {text}
    </span>
  );
}

/** An object in an array is represented by its first field, which usually identifies it. */
function summaryOf(value: unknown): string {
  if (typeof value === "string") return value;
  if (!Array.isArray(value)) return JSON.stringify(value);
  const shown = value.slice(0, CELL_LENGTH_MAX).map((item: unknown) => {
    const first = Object.values(fieldsOf({ value: item }) ?? {})[0] ?? item;
    return typeof first === "string" ? first : JSON.stringify(first);
  });
  return shown.join(", ");
}

/** Returns the names of the keys that are new or different since the last page was shown. */
function useChanged(keys: readonly ListedKey[]): ReadonlySet<string> {
  const last = useRef<ReadonlySet<string> | undefined>(undefined);
  return useMemo(() => {
    const texts = keys.map((row) => JSON.stringify(row));
    const changed = keys.filter((_, at) => last.current?.has(texts[at]!) === false);
    last.current = new Set(texts);
    return new Set(changed.map(({ name }) => name));
  }, [keys]);
}

function fieldsOf({ value }: Pick<ListedKey, "value">): Fields | undefined {
  const isObject = typeof value === "object" && value !== null && !Array.isArray(value);
  return isObject ? (value as Fields) : undefined;
}

function isTime(field: string, value: unknown): value is number {
  if (typeof value !== "number") return false;
  return value >= TIME_MS_MIN && value < TIME_MS_MAX && TIME_FIELD.test(field);
}
