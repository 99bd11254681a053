/** A table that scrolls inside its card, with columns that can be sorted. */
import type { ComponentChildren } from "preact";
import { useState } from "preact/hooks";

export interface Column<Row> {
  readonly header: string;
  readonly cell: (row: Row) => ComponentChildren;
  readonly isNumeric?: boolean;
  /** Makes the column sortable. */
  readonly sortBy?: (row: Row) => number | string;
}

interface TableProps<Row> {
  /** The accessible name. It must differ from the title of the card. */
  readonly label: string;
  readonly columns: readonly Column<Row>[];
  readonly rows: readonly Row[];
  readonly rowKey: (row: Row) => string | number;
}

const COLLATOR = new Intl.Collator("en", { numeric: true });

/** Orders text with numbers by value, so that n2 comes before n10. */
export function compareValues(one: number | string, other: number | string): number {
  if (typeof one === "number" && typeof other === "number") return one - other;
  return COLLATOR.compare(String(one), String(other));
}

export function Table<Row>({ label, columns, rows, rowKey }: TableProps<Row>) {
  const [sort, setSort] = useState({ header: "", sign: 1 });
  const sortBy = columns.find(({ header }) => header === sort.header)?.sortBy;
  const sorted = sortBy
    ? rows.toSorted((one, other) => sort.sign * compareValues(sortBy(one), sortBy(other)))
    : rows;
  const direction = sort.sign > 0 ? "ascending" : "descending";
  const toggle = (header: string) =>
    setSort({ header, sign: header === sort.header ? -sort.sign : 1 });
  const classOf = (column: Column<Row>) => (column.isNumeric ? "numeric" : undefined);
  return (
    <div class="table" role="group" aria-label={label} tabIndex={0}>
      <table aria-label={label}>
        <thead>
          <tr>
            {columns.map((column) => (
              <th
                key={column.header}
                scope="col"
                class={classOf(column)}
                aria-sort={column.header === sort.header ? direction : undefined}
              >
                {column.sortBy ? (
                  <button type="button" onClick={() => toggle(column.header)}>
                    {column.header}
                  </button>
                ) : (
                  column.header
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {sorted.map((row) => (
            <tr key={rowKey(row)}>
              {columns.map((column) => (
                <td key={column.header} class={classOf(column)}>
                  {column.cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </div>
  );
}
