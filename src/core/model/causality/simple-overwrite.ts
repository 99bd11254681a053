/**
 * A fast path that recognizes the most common delta from its encoding: one new dot that replaces
 * everything in the stored record.
 *
 *     record   seen a1..7 b1..3      live a7
 *     delta    seen a1..7 b1..4      live b4      the join is the delta, stored as the new row
 *
 * Without concurrent writers, nearly every delta that a replica receives has this form. Decoding
 * and joining two records only to get one of them back costs as much as the rest of the write. This
 * code instead scans both encodings in step without allocating. For any other case (gaps in a
 * context, several dots, malformed bytes) it returns false, and the caller does the full join.
 *
 * A get of such a record likewise finds its value without decoding it.
 */
import { ByteReader } from "../../base/bytes.ts";
import type { Actor, ActorId } from "./actor.ts";
import { compareActors, EPOCH_MAX, sameIdentity } from "./actor.ts";
import { encodeRecord, ENTRIES_MAX, RECORD_VERSION } from "./record-codec.ts";
import { EMPTY_RECORD, REGISTER } from "./record.ts";
import { plainValueAt, type Sibling } from "./register.ts";

// The encoded empty record. It is a copy, because the encoder returns transient bytes (see
// `allocTransient`).
const EMPTY_RECORD_BYTES = encodeRecord(EMPTY_RECORD).slice();

/**
 * Returns true if `delta` is well formed and joining it with the record at offset `start` of `row`
 * yields exactly `delta`. A missing row counts as the empty record. Returns false if the delta has
 * unseen dots of `own`, the local identity, because the replica handles those separately.
 */
export function isSimpleOverwrite(
  delta: Uint8Array,
  row: Uint8Array | undefined,
  start: number,
  own: ActorId,
): boolean {
  if (!findOnlyDot(delta)) return false;
  DELTA_CURSOR.reset(delta, 0);
  STORED_CURSOR.reset(row ?? EMPTY_RECORD_BYTES, row === undefined ? 0 : start);
  let hasStoredEntry = STORED_CURSOR.next();
  for (let index = 0; DELTA_CURSOR.next(); index++) {
    const isShared = hasStoredEntry && compareActors(STORED_CURSOR, DELTA_CURSOR) === 0;
    const storedCounter = isShared ? STORED_CURSOR.n : 0;
    if (DELTA_CURSOR.n < storedCounter) return false;
    if (DELTA_CURSOR.n > storedCounter && sameIdentity(DELTA_CURSOR, own)) return false;
    if (index === DOT.entry && (DOT.n <= storedCounter || DOT.n > DELTA_CURSOR.n)) return false;
    if (isShared) hasStoredEntry = STORED_CURSOR.next();
  }
  return DELTA_CURSOR.isPlain && STORED_CURSOR.isPlain && !hasStoredEntry;
}

/**
 * Returns the value of a record that has one plain value without an expiry and nothing else, which
 * is what `siblingsOf` would return. Returns undefined for any other input.
 */
export function onlyValueOf(record: Uint8Array): Sibling | undefined {
  if (!findOnlyDot(record) || DOT.kind !== REGISTER || DOT.pathBytes !== 0) return undefined;
  DELTA_CURSOR.reset(record, 0);
  for (let index = 0; index <= DOT.entry; index++) DELTA_CURSOR.next();
  if (DOT.n > DELTA_CURSOR.n) return undefined;
  return plainValueAt(record, DOT.payloadAt);
}

/** Stores the only dot of a gap-free record in `DOT`. Returns false for any other input. */
function findOnlyDot(delta: Uint8Array): boolean {
  DELTA_CURSOR.reset(delta, 0);
  while (DELTA_CURSOR.next());
  if (!DELTA_CURSOR.isPlain) return false;
  const { reader, count, identityEnd } = DELTA_CURSOR;
  if (reader.varint() !== 1) return false;
  DOT.entry = reader.varint();
  DOT.n = reader.varint();
  DOT.kind = reader.u8();
  DOT.pathBytes = reader.varint();
  reader.skip(DOT.pathBytes);
  if (reader.offset !== identityEnd || DOT.n === 0 || DOT.entry >= count) return false;
  const payloadBytes = reader.varint();
  DOT.payloadAt = reader.offset;
  reader.skip(payloadBytes);
  return reader.finished;
}

/**
 * Iterates over the context entries of an encoded record. Each step overwrites the cursor's fields.
 */
class EntryCursor implements Actor {
  readonly reader: ByteReader = new ByteReader(EMPTY_RECORD_BYTES);
  identityEnd = 0;
  count = 0;
  high = 0;
  low = 0;
  epoch = 0;
  n = 0;
  /** Becomes false if the record is not version 1, is malformed, or has an entry with gaps. */
  isPlain = false;
  #remaining = 0;

  reset(bytes: Uint8Array, start: number): void {
    const { reader } = this;
    reader.reset(bytes, start);
    const version = reader.u8();
    const identityBytes = reader.varint();
    this.identityEnd = reader.offset + identityBytes;
    this.count = reader.varint();
    this.isPlain = version === RECORD_VERSION && this.count <= ENTRIES_MAX;
    this.#remaining = this.count;
  }

  next(): boolean {
    if (this.#remaining === 0 || !this.isPlain) return false;
    const isFirst = this.#remaining-- === this.count;
    const { reader, high, low, epoch } = this;
    this.high = reader.i32();
    this.low = reader.i32();
    this.epoch = reader.varint();
    this.n = reader.varint();
    const ranges = reader.varint();
    const isSorted = isFirst || isBefore(high, low, epoch, this);
    this.isPlain =
      isSorted && ranges === 0 && this.n > 0 && this.epoch <= EPOCH_MAX && !reader.failed;
    return this.isPlain;
  }
}

function isBefore(high: number, low: number, epoch: number, actor: Actor): boolean {
  if (high !== actor.high) return high < actor.high;
  return low !== actor.low ? low < actor.low : epoch < actor.epoch;
}

// The cursors are shared by all calls, because `isSimpleOverwrite` runs for every write on every
// replica and must not allocate.
const DELTA_CURSOR = new EntryCursor();
const STORED_CURSOR = new EntryCursor();
/** `entry` is the index of the context entry for the dot's actor. */
const DOT = { entry: 0, n: 0, kind: 0, pathBytes: 0, payloadAt: 0 };
