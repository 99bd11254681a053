/**
 * A fast path that recognizes the most common delta from its encoding: one new dot that replaces
 * everything in the stored record.
 *
 *     record   seen a1..7 b1..3      live a7
 *     delta    seen a1..7 b1..4      live b4      the join is the delta, stored as the new row
 *
 * Without concurrent writers, nearly every delta that a replica receives has this form. Decoding
 * and joining two records only to get one of them back costs as much as the rest of the write. This
 * code instead compares the two encodings without allocating. For any other case (gaps in a
 * context, several dots, malformed bytes) it returns false, and the caller does the full join.
 *
 * The coordinator creates such a delta from the stored bytes, and a get finds its value in them.
 */
import { assert } from "../../base/assert.ts";
import {
  allocTransient,
  ByteReader,
  ByteWriter,
  EMPTY_BYTES,
  varintBytes,
} from "../../base/bytes.ts";
import { type Actor, type ActorId, compareActors, EPOCH_MAX, sameIdentity } from "./actor.ts";
import { RECORD_VERSION } from "./record-codec.ts";
import { timeAfter } from "./hybrid-time.ts";
import { EXPIRING, KEY_TTL, MARKER, REGISTER } from "./record.ts";
import {
  expiryAt,
  liveValueAt,
  payloadBytes,
  registerTime,
  type Sibling,
  writePayload,
} from "./register.ts";

const PLAIN_ENTRIES_MAX = 32;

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
  if (!findOnlyDot(delta, 0)) return false;
  if (row === undefined) STORED.count = 0;
  else if (!STORED.read(row, start)) return false;
  let storedAt = 0;
  for (let index = 0; index < CONTEXT.count; index++) {
    const entry = CONTEXT.entries[index]!;
    const stored = STORED.entries[storedAt]!;
    const isShared = storedAt < STORED.count && compareActors(stored, entry) === 0;
    const storedCounter = isShared ? stored.n : 0;
    if (entry.n < storedCounter) return false;
    if (entry.n > storedCounter && sameIdentity(entry, own)) return false;
    if (index === DOT.entry && DOT.n <= storedCounter) return false;
    if (isShared) storedAt++;
  }
  return storedAt === STORED.count;
}

/**
 * Returns the value of a record that has one live value and nothing else, as `siblingsOf` would.
 * Returns undefined for any other input, and without `wallMs` for a value with a TTL.
 */
export function onlyValueOf(record: Uint8Array, wallMs: number = Infinity): Sibling | undefined {
  return hasOnlyValue(record) ? liveValueAt(record, DOT.payloadAt, DOT.kind, wallMs) : undefined;
}

/** Like `onlyValueOf`, for the record at offset `start`, and with the dot of the value. */
export function onlyDotOf(
  bytes: Uint8Array,
  start: number,
): (Actor & { readonly n: number; readonly value: Uint8Array }) | undefined {
  if (!hasOnlyValue(bytes, start)) return undefined;
  const { high, low, epoch } = CONTEXT.entries[DOT.entry]!;
  const value = liveValueAt(bytes, DOT.payloadAt, DOT.kind, Infinity)?.value;
  return value && { high, low, epoch, n: DOT.n, value };
}

/** Returns the dot and the encoded context of a record that has one dot and no gaps. */
export function identityOf(record: Uint8Array): {
  readonly dot: Actor & { readonly n: number };
  readonly context: Uint8Array;
} {
  assert(findOnlyDot(record, 0), "the record has gaps, or not exactly one dot");
  const { high, low, epoch } = CONTEXT.entries[DOT.entry]!;
  const context = record.subarray(CONTEXT.entriesStart, CONTEXT.entriesEnd);
  return { dot: { high, low, epoch, n: DOT.n }, context };
}

/** Returns true if the record has one dot, and that is at the path of a plain value. */
export function hasOnlyValue(bytes: Uint8Array, start = 0): boolean {
  return findOnlyDot(bytes, start) && DOT.pathBytes === 0;
}

export interface ValueWrite {
  readonly value: Uint8Array;
  readonly ttlMs: number;
  readonly wallMs: number;
}

/** An encoded record with one dot, and the epoch and number of that dot. */
export interface Overwrite {
  /** The new row, and the record within it, which is also the delta. */
  readonly row: Uint8Array;
  readonly record: Uint8Array;
  readonly epoch: number;
  readonly n: number;
  /** The time at which the replaced value expires, or Infinity. */
  readonly replacedExpiryMs: number;
}

/**
 * Returns the record that replaces the value of the record at offset `start` of `row`, under the
 * next dot of the latest epoch of `own`. It follows `start` zeros. Returns undefined unless the
 * stored record has one value, no gaps, and an entry of `own`.
 */
export function overwriteOf(
  row: Uint8Array,
  start: number,
  own: ActorId,
  { value, ttlMs, wallMs }: ValueWrite,
): Overwrite | undefined {
  if (!findOnlyDot(row, start) || DOT.pathBytes !== 0) return undefined;
  if (DOT.kind !== REGISTER && DOT.kind !== EXPIRING) return undefined;
  const { count, entries, entriesStart, entriesEnd } = CONTEXT;
  let entry = count - 1;
  while (entry >= 0 && !sameIdentity(entries[entry]!, own)) entry--;
  if (entry < 0) return undefined;
  const { epoch, n: before, nAt } = entries[entry]!;
  const n = before + 1;
  const restAt = nAt + varintBytes(before);
  const kind = ttlMs === 0 ? REGISTER : EXPIRING;
  const entriesBytes = nAt - entriesStart + varintBytes(n) + entriesEnd - restAt;
  const identityBytes = entriesBytes + 1 + varintBytes(entry) + varintBytes(n) + 2;
  const length = payloadBytes(kind, value);
  const headBytes = start + 1 + varintBytes(identityBytes) + identityBytes + varintBytes(length);
  const bytes = allocTransient(headBytes + length);
  const writer = new ByteWriter(bytes);
  writer.length = start;
  writer.u8(RECORD_VERSION);
  writer.varint(identityBytes);
  for (let at = entriesStart; at < nAt; at++) bytes[writer.length++] = row[at]!;
  writer.varint(n);
  for (let at = restAt; at < entriesEnd; at++) bytes[writer.length++] = row[at]!;
  writer.varint(1);
  writer.varint(entry);
  writer.varint(n);
  writer.u8(kind);
  writer.varint(0);
  writer.varint(length);
  const time = timeAfter(wallMs, registerTime(row, DOT.payloadAt));
  const expiresMs = ttlMs === 0 ? undefined : wallMs + ttlMs;
  writePayload(bytes, headBytes, time, expiresMs, value, expiresMs !== undefined);
  const replacedExpiryMs = DOT.kind === REGISTER ? Infinity : expiryAt(row, DOT.payloadAt);
  return { row: bytes, record: bytes.subarray(start), epoch, n, replacedExpiryMs };
}

/**
 * Reads a gap-free record into `CONTEXT`, and its only dot into `DOT`. Returns false for any other
 * input.
 */
function findOnlyDot(bytes: Uint8Array, start: number): boolean {
  if (!CONTEXT.read(bytes, start)) return false;
  const { reader, count, entries, identityEnd } = CONTEXT;
  if (reader.varint() !== 1) return false;
  DOT.entry = reader.varint();
  DOT.n = reader.varint();
  DOT.kind = reader.u8();
  // These kinds need a record of version 2.
  if (DOT.kind === KEY_TTL || DOT.kind === MARKER) return false;
  DOT.pathBytes = reader.varint();
  reader.skip(DOT.pathBytes);
  if (reader.offset !== identityEnd || DOT.n === 0 || DOT.entry >= count) return false;
  const length = reader.varint();
  DOT.payloadAt = reader.offset;
  reader.skip(length);
  return reader.finished && DOT.n <= entries[DOT.entry]!.n;
}

class PlainEntry implements Actor {
  high = 0;
  low = 0;
  epoch = 0;
  n = 0;
  /** The offset of `n` in the encoding. */
  nAt = 0;
}

/** The context of an encoded record. Each call of `read` overwrites all fields. */
class PlainContext {
  readonly reader: ByteReader = new ByteReader(EMPTY_BYTES);
  readonly entries: readonly PlainEntry[] = Array.from(
    { length: PLAIN_ENTRIES_MAX + 1 },
    () => new PlainEntry(),
  );
  count = 0;
  entriesStart = 0;
  entriesEnd = 0;
  identityEnd = 0;

  /** Returns false if the record is not version 1, is malformed, or has gaps or many entries. */
  read(bytes: Uint8Array, start: number): boolean {
    const { reader, entries } = this;
    reader.reset(bytes, start);
    if (reader.u8() !== RECORD_VERSION) return false;
    const identityBytes = reader.varint();
    this.entriesStart = reader.offset;
    this.identityEnd = reader.offset + identityBytes;
    const count = reader.varint();
    if (count > PLAIN_ENTRIES_MAX) return false;
    for (let i = 0; i < count; i++) {
      const entry = entries[i]!;
      entry.high = reader.i32();
      entry.low = reader.i32();
      entry.epoch = reader.varint();
      entry.nAt = reader.offset;
      entry.n = reader.varint();
      if (reader.u8() !== 0 || entry.n === 0 || entry.epoch > EPOCH_MAX) return false;
      if (i > 0 && compareActors(entries[i - 1]!, entry) >= 0) return false;
    }
    this.count = count;
    this.entriesEnd = reader.offset;
    return !reader.failed;
  }
}

// All calls share these, because they run for every request on every replica and must not allocate.
const CONTEXT = new PlainContext();
const STORED = new PlainContext();
/** `entry` is the index of the context entry for the dot's actor. */
const DOT = { entry: 0, n: 0, kind: 0, pathBytes: 0, payloadAt: 0 };
