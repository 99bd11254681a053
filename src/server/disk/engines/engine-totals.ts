/**
 * The key count and byte count of an LMDB or LevelDB store. Counting at startup would read every
 * row, so the totals are stored as one small extra row in every commit. That row also holds the
 * store mark: the store ID and the number of commits.
 *
 *     stored   [CRC-32C u32 | keys f64 | bytes f64 | commits f64 | store ID u8 x 8]
 */
import { randomBytes } from "node:crypto";
import { DAMAGED, type EngineStats, type RowRead } from "../../../core/storage/engine.ts";
import { STORE_ID_BYTES, type StoreMark } from "../../../core/storage/store-mark.ts";
import { withChecksum, verifyChecksum } from "./row-checksum.ts";
import { KeyspaceJournal } from "./keyspace-journal.ts";

export interface EngineTotals extends EngineStats {
  readonly mark: StoreMark;
}

/** The totals of a store and of its keyspaces, as found when it is opened. */
export interface OpenedTotals extends EngineTotals {
  readonly keyspaces: KeyspaceJournal;
}

/** Calls `visit` for every row of a store, with the size of the key and the row. */
export type RowCounter = (
  visit: (partition: number, key: string, bytes: number) => void,
) => void | Promise<void>;

/** Sorts before all row keys, which start with a two-byte partition number. */
export const TOTALS_KEY = "\0";

const STATS_BYTES = 16;
const NAME_OFFSET = 24;
const TOTALS_BYTES: number = NAME_OFFSET + STORE_ID_BYTES;

export function encodeTotals({ keys, bytes, mark }: EngineTotals): Uint8Array {
  const totals = new Uint8Array(TOTALS_BYTES);
  const view = new DataView(totals.buffer);
  view.setFloat64(0, keys);
  view.setFloat64(8, bytes);
  view.setFloat64(STATS_BYTES, mark.writes);
  totals.set(mark.store, NAME_OFFSET);
  return withChecksum(totals);
}

/** Returns undefined if the totals were never written. `DAMAGED` totals must be recounted. */
export function decodeTotals(stored: RowRead): EngineTotals | undefined | typeof DAMAGED {
  const totals = verifyChecksum(stored);
  if (totals === undefined || totals === DAMAGED) return totals;
  if (totals.length !== TOTALS_BYTES) return DAMAGED;
  const view = new DataView(totals.buffer, totals.byteOffset, totals.length);
  const stats = { keys: view.getFloat64(0), bytes: view.getFloat64(8) };
  const store = totals.slice(NAME_OFFSET);
  return { ...stats, mark: { store, writes: view.getFloat64(STATS_BYTES) } };
}

/** Reads the totals, and counts all rows only if they are missing or damaged. */
export async function openTotals(
  read: (dbKey: string) => RowRead,
  countRows: RowCounter,
): Promise<OpenedTotals> {
  const decoded = decodeTotals(read(TOTALS_KEY));
  const stored = decoded === DAMAGED ? undefined : decoded;
  const keyspaces = new KeyspaceJournal();
  if (keyspaces.load(read, stored?.keys)) return { ...stored!, keyspaces };
  const stats = { keys: 0, bytes: 0 };
  await countRows((partition, key, bytes) => {
    stats.keys++;
    stats.bytes += bytes;
    keyspaces.add(partition, key, 1, bytes);
  });
  return { ...stats, mark: stored?.mark ?? newMark(), keyspaces };
}

/** Returns the mark of a new store, with a random ID. */
export function newMark(): StoreMark {
  return { store: new Uint8Array(randomBytes(STORE_ID_BYTES)), writes: 0 };
}
