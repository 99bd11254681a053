/**
 * Stores the totals of each keyspace and partition in an LMDB, LevelDB or custom store.
 *
 * A row per total would double the writes of a commit whose keys are in different partitions.
 * Instead, a commit adds one journal row with the totals that it changed:
 *
 *     row 0         all totals
 *     rows 1 to n   the totals that changed in each later commit
 *     row           [CRC-32C u32 | (partition u16 | keyspace | keys varint | bytes varint) …]
 *
 * When the later rows outgrow row 0, one commit replaces them all with a new row 0.
 */
import { ByteReader, ByteWriter } from "../../../core/base/bytes.ts";
import { PARTITION_COUNT_MAX } from "../../../core/model/ring/slot.ts";
import { DAMAGED, type RowRead } from "../../../core/storage/engine.ts";
import { type KeyspaceTotal, KeyspaceTotals } from "../../../core/storage/keyspace-totals.ts";
import { partitionPrefix } from "./partition-prefix.ts";
import { verifyChecksum, withChecksum } from "./row-checksum.ts";

/** No rows are stored in this partition, and no key starts with byte 1. */
export const JOURNAL_PREFIX: string = `${partitionPrefix(3 * PARTITION_COUNT_MAX - 1)}\x01`;

/** The cost of a journal row, as a number of totals, in addition to those that it holds. */
const ROW_COST = 16;
const COST_MIN = 4096;

/** Collects the changes of a commit. `undefined` removes a row. */
type SetRow = (dbKey: string, stored: Uint8Array | undefined) => void;

export class KeyspaceJournal {
  readonly totals: KeyspaceTotals<KeyspaceTotal> = new KeyspaceTotals((partition, name) => {
    return { partition, name, keys: 0, bytes: 0 };
  });
  /** In order of first change, so a dropped total precedes the one that replaces it. */
  readonly #changed: Set<KeyspaceTotal> = new Set();
  #rows = 0;
  /** The cost of the rows after row 0. It is infinite if row 0 must be rewritten. */
  #cost = Infinity;

  /**
   * Reads the journal of a store that holds `keys` keys. If it is missing or damaged, returns
   * false, and the caller must `add` every row of the store.
   */
  load(read: (dbKey: string) => RowRead, keys: number | undefined): boolean {
    let isIntact = true;
    let cost = 0;
    for (; ; this.#rows++) {
      const row = verifyChecksum(read(JOURNAL_PREFIX + this.#rows));
      if (row === undefined) break;
      if (row === DAMAGED) isIntact = false;
      else if (isIntact) cost += this.#replay(row) + ROW_COST;
    }
    const totals = [...this.totals];
    if (isIntact && totals.reduce((sum, total) => sum + total.keys, 0) === keys) {
      this.#cost = cost;
      return true;
    }
    for (const total of totals) this.totals.add(total.partition, total.name, -total.keys, 0);
    return false;
  }

  add(partition: number, key: string, keys: number, bytes: number): void {
    if (keys !== 0 || bytes !== 0) this.#changed.add(this.totals.add(partition, key, keys, bytes));
  }

  /** Adds the journal's rows to a commit. */
  commit(setRow: SetRow): void {
    if (this.#changed.size === 0) return;
    this.#cost += this.#changed.size + ROW_COST;
    if (this.#cost <= COST_MIN + 4 * this.totals.size) {
      setRow(JOURNAL_PREFIX + this.#rows++, encode(this.#changed));
    } else {
      while (this.#rows > 1) setRow(JOURNAL_PREFIX + --this.#rows, undefined);
      setRow(JOURNAL_PREFIX + 0, encode(this.totals));
      this.#rows = 1;
      this.#cost = 0;
    }
    this.#changed.clear();
  }

  /** Returns the number of totals in the row. */
  #replay(row: Uint8Array): number {
    const reader = new ByteReader(row);
    let count = 0;
    for (; !reader.finished && !reader.failed; count++) {
      const [partition, name] = [reader.u16(), reader.binary()];
      const { keys = 0, bytes = 0 } = this.totals.get(partition, name) ?? {};
      this.totals.add(partition, name, reader.varint() - keys, reader.varint() - bytes);
    }
    return count;
  }
}

function encode(totals: Iterable<KeyspaceTotal>): Uint8Array {
  const writer = new ByteWriter();
  for (const { partition, name, keys, bytes } of totals) {
    writer.u16(partition);
    writer.binary(name);
    // Rows that the database could not read have made these estimates, which may be negative.
    writer.varint(Math.max(0, keys));
    writer.varint(Math.max(0, bytes));
  }
  return withChecksum(writer.finish());
}
