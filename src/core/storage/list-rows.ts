/** Reads one page of a key listing from the engine. Clients need only `key-listing.ts`. */
import { isReserved } from "../model/buckets/catalogue.ts";
import {
  boundAfter,
  bucketOf,
  type Key,
  type KeyBounds,
  keyspace,
  keyspaceOf,
  kindOf,
  prefixBounds,
} from "../model/keys/key.ts";
import { DAMAGED, type EngineReader, type RangeRow } from "./engine.ts";
import { type KeySelection, listingPosition, parseListingPosition } from "./key-listing.ts";

const LISTED_BYTES_MAX = 1024 * 1024;
const SLICE_ROWS_MAX = 32;

export interface ListingSource {
  readonly rows: Pick<EngineReader, "range" | "keyspaces">;
  /** Returns the partition of the engine to read, or undefined to end the listing before it. */
  readonly open: (partition: number) => number | undefined;
  readonly isMisplaced: (partition: number, key: Key) => boolean;
  readonly isTimeUp: () => boolean;
}

export interface ListedRows {
  readonly rows: readonly RangeRow[];
  /** The position at which the listing continues, or empty at its end. */
  readonly next: string;
}

/** Reads only the rows that it returns, and the misplaced rows among them. */
export function listRows(
  source: ListingSource,
  selection: KeySelection,
  position: string,
): ListedRows {
  const start = parseListingPosition(position);
  const rows: RangeRow[] = [];
  let [bytes, largest, hasRead] = [0, 0, false];
  for (const partition of selection.partitions) {
    if (partition < start.partition) continue;
    const stored = source.open(partition);
    if (stored === undefined) return { rows, next: listingPosition(partition) };
    const keyspaces = source.rows.keyspaces(stored);
    for (const { from: first, to } of boundsOf(selection, keyspaces)) {
      let from = partition === start.partition && start.bound > first ? start.bound : first;
      const hasRows = keyspaces.has(keyspaceOf(from));
      while (from < to) {
        const isFull = rows.length >= selection.limit || bytes >= LISTED_BYTES_MAX;
        if (isFull || (hasRead && hasRows && source.isTimeUp())) {
          return { rows, next: listingPosition(partition, from) };
        }
        // The engine reads whole rows, whose size is not known in advance.
        const fitting = largest === 0 ? 1 : Math.ceil((LISTED_BYTES_MAX - bytes) / largest);
        const count = Math.min(SLICE_ROWS_MAX, fitting, selection.limit - rows.length);
        const slice = source.rows.range(stored, from, to, false, count);
        hasRead ||= hasRows;
        for (const { key, row } of slice) {
          const size = key.length + (row === DAMAGED ? 0 : row.length);
          bytes += size;
          largest = Math.max(largest, size);
        }
        rows.push(...slice.filter(({ key }) => !source.isMisplaced(partition, key)));
        from = slice.length < count ? to : boundAfter(slice.at(-1)!.key);
      }
    }
  }
  return { rows, next: "" };
}

/** Whether a listing with this prefix can have keys of the bucket. */
export function selectsBucket(prefix: string, bucket: string): boolean {
  return prefix.includes("/") ? bucketOf(prefix) === bucket : bucket.startsWith(prefix);
}

/** Returns the selected part of each keyspace that a client may list, in key order. */
function boundsOf(
  { prefix, withTuples }: KeySelection,
  stored: ReadonlyMap<string, unknown>,
): readonly KeyBounds[] {
  if (!prefix.includes("/")) {
    const isWanted = (name: string): boolean =>
      kindOf(name) === "tuple" ? withTuples : name !== "" && kindOf(name) === "plain";
    const names = [...stored.keys()].filter((name) => name.startsWith(prefix) && isWanted(name));
    return names
      .filter((name) => !isReserved(name))
      .sort()
      .map(prefixBounds);
  }
  if (isReserved(prefix)) return [];
  const bucket = bucketOf(prefix);
  const hasTuples = withTuples && prefix === keyspace(bucket, "plain");
  return (hasTuples ? [keyspace(bucket, "tuple"), prefix] : [prefix]).map(prefixBounds);
}
