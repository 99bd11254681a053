/**
 * The rows that a replica has at the start of a range, including tombstones, and the merge of such
 * pages.
 *
 * A page that is full gives no information about the keys after its last row. A merge therefore
 * ends with the full page that ends first. This is short read protection:
 *
 *     replica 1, limit 2    a  b         full, and has missed the deletes of a and b
 *     replica 2, limit 2    a† b† c  d   has missed the delete of c
 *     merged                a† b†        returning c would resurrect it
 *
 *     encoding   │ isFull u8 │ rows: suffix · record, which is empty if the row is damaged │
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { decodeRecord, encodeRecord, type RecordDigest } from "../model/causality/record-codec.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { RANGE_ROWS_MAX, type RangeResultEntry } from "./range.ts";

export interface PageRow {
  readonly suffix: string;
  readonly record: CausalRecord;
  /** A replica could not read this row, so `record` may lack acknowledged writes. */
  readonly isDamaged: boolean;
  /** The entry of a local row with one plain value. Its `record` is decoded only on demand. */
  readonly plain?: RangeResultEntry | undefined;
}

/** A page of the local replica. Equal pages have equal digests. */
export interface LocalPage {
  readonly page: RangePage;
  readonly digest: () => RecordDigest;
}

export class RangePage {
  readonly reverse: boolean;
  /** In the direction of the range. */
  readonly rows: readonly PageRow[];
  /** Whether the range may continue after the last row. A full page has at least one row. */
  readonly isFull: boolean;

  constructor(reverse: boolean, rows: readonly PageRow[], isFull: boolean) {
    this.reverse = reverse;
    this.rows = rows;
    this.isFull = isFull;
  }

  /** Returns undefined if the bytes are malformed. The records are views of `bytes`. */
  static decode(bytes: Uint8Array, reverse: boolean): RangePage | undefined {
    const reader = new ByteReader(bytes);
    const rows: PageRow[] = [];
    const page = new RangePage(reverse, rows, reader.u8() === 1);
    while (reader.remaining > 0 && !reader.failed && rows.length < RANGE_ROWS_MAX) {
      const suffix = reader.binary();
      const encoded = reader.blob();
      const isDamaged = encoded.length === 0;
      const record = isDamaged ? EMPTY_RECORD : decodeRecord(encoded);
      const last = rows.at(-1);
      if (record === undefined || (last && !page.#precedes(last.suffix, suffix))) return undefined;
      rows.push({ suffix, record, isDamaged });
    }
    return reader.finished && (rows.length > 0 || !page.isFull) ? page : undefined;
  }

  get hasDamagedRows(): boolean {
    return this.rows.some(({ isDamaged }) => isDamaged);
  }

  encode(): Uint8Array {
    const writer = new ByteWriter();
    writer.u8(this.isFull ? 1 : 0);
    for (const { suffix, record, isDamaged } of this.rows) {
      writer.binary(suffix);
      writer.blob(isDamaged ? EMPTY_BYTES : encodeRecord(record));
    }
    return writer.finish();
  }

  /** Whether the page would contain this key if the replica had it. */
  covers(suffix: string): boolean {
    return !this.isFull || !this.#precedes(this.rows.at(-1)!.suffix, suffix);
  }

  /** Returns `this` if the other page changes nothing. */
  join(other: RangePage): RangePage {
    if (other === this) return this;
    const rows: PageRow[] = [];
    for (const [ours, theirs] of this.#pairs(other)) {
      rows.push(ours && theirs ? joinRows(ours, theirs) : (ours ?? theirs)!);
    }
    const isFull = this.isFull || other.isFull;
    const isSame =
      rows.length === this.rows.length && rows.every((row, at) => row === this.rows[at]);
    return isSame && isFull === this.isFull ? this : new RangePage(this.reverse, rows, isFull);
  }

  absorbs(other: RangePage): boolean {
    return this.missingFrom(other).length === 0;
  }

  /** Returns the rows of the other page that would change a readable or absent row of this one. */
  missingFrom(other: RangePage): readonly PageRow[] {
    if (other === this) return [];
    const missing: PageRow[] = [];
    for (const [ours, theirs] of this.#pairs(other)) {
      if (theirs === undefined || ours?.isDamaged === true) continue;
      if (!(ours?.record ?? EMPTY_RECORD).absorbs(theirs.record)) missing.push(theirs);
    }
    return missing;
  }

  /** Yields the rows of each key that both pages cover, in order. */
  *#pairs(other: RangePage): Generator<readonly [PageRow | undefined, PageRow | undefined]> {
    for (let left = 0, right = 0; left < this.rows.length || right < other.rows.length;) {
      let ours = this.rows[left];
      let theirs = other.rows[right];
      if (ours && theirs && ours.suffix !== theirs.suffix) {
        if (this.#precedes(ours.suffix, theirs.suffix)) theirs = undefined;
        else ours = undefined;
      }
      const { suffix } = (ours ?? theirs)!;
      if (!this.covers(suffix) || !other.covers(suffix)) return;
      if (ours) left++;
      if (theirs) right++;
      yield [ours, theirs];
    }
  }

  #precedes(first: string, second: string): boolean {
    return this.reverse ? first > second : first < second;
  }
}

function joinRows(ours: PageRow, theirs: PageRow): PageRow {
  const record = ours.record.join(theirs.record);
  const isDamaged = ours.isDamaged || theirs.isDamaged;
  if (record === ours.record && isDamaged === ours.isDamaged) return ours;
  return { suffix: ours.suffix, record, isDamaged };
}
