/**
 * The binary encoding of a record, which is used on disk, on the wire and for digests.
 *
 *     version    u8       1, or 2 if the record has counter resets, a key TTL or a marker
 *     identity   varint   length in bytes of the bracketed section
 *     ┌ entries  varint   count, then each: high u32, low u32, epoch varint, n varint,
 *     │                   ranges varint, then each: gap from the previous varint, length - 1 varint
 *     │ dots     varint   count, then each: entry index varint, n varint, kind u8,
 *     │                   path (varint length, bytes)
 *     │ resets   varint   version 2 only: count, then each: entry index varint, since varint,
 *     │                   n varint, sum decimal, path (varint length, bytes)
 *     └ flags    u8       version 2 only: bit 0 if any dot is KEY_TTL or EXPIRING, bit 1 if MARKER
 *     payloads            per dot: varint length, bytes
 *
 * The encoding is canonical, so the identity section decides whether two copies are equal. The
 * digest is a hash of that section and needs no decoding. It excludes payloads: a dot already
 * identifies its payload, and a payload that expires earlier on one replica must not make the
 * copies differ. The context alone would not be enough, because two copies can have seen the same
 * dots but kept different ones.
 *
 * Example: actor 00000001 00000002 in epoch 3, with one dot numbered 1 and the payload "hi":
 *
 *     01 | 11 | 01 00000001 00000002 03 01 00 | 01 00 01 01 00 | 02 6869
 *     version, 17 bytes of identity, one entry, one dot, its payload
 *
 * The decoder treats its input as untrusted. It checks order, ranges, indexes and counts, and
 * returns `undefined` for a malformed record.
 */
import { ByteReader, ByteWriter, allocTransient, varintBytes } from "../../base/bytes.ts";
import { readDecimal, writeDecimal } from "../../base/decimal.ts";
import { hash64 } from "../../base/hashes/hash.ts";
import { EPOCH_MAX, compareActors } from "./actor.ts";
import { type CausalContext, type ContextEntry, contains, createEntry } from "./context.ts";
import {
  type Dot,
  type CounterReset,
  compareDots,
  compareResets,
  EXPIRING,
  KEY_TTL,
  MARKER,
  NO_RESETS,
  CausalRecord,
} from "./record.ts";

/** The version of a record without resets, key TTL or marker. Others use `EXTENDED_VERSION`. */
export const RECORD_VERSION = 1;
export const EXTENDED_VERSION = 2;
const EXPIRES_FLAG = 1;
const MARKER_FLAG = 2;
/** Far above the context size of any real record. A larger count is rejected before allocating. */
export const ENTRIES_MAX = 65_536;
/**
 * Minimum encoded sizes, used to check counts against the remaining bytes. There is no fixed limit
 * on dots: a join of two records that were each within the write limits must stay decodable.
 */
const DOT_BYTES_MIN = 5;
const RESET_BYTES_MIN = 12;

export interface RecordDigest {
  readonly high: number;
  readonly low: number;
}

/**
 * The digest of a missing key, and of the equivalent empty record. Any other record has this digest
 * with probability 2^-64.
 */
export const ABSENT_DIGEST: RecordDigest = { high: 0, low: 0 };

/**
 * The size of the identity section of a record with no entries and no dots. This section identifies
 * a version of the record and is unrelated to a node's identity.
 */
const EMPTY_IDENTITY_BYTES = 2;
const DIGEST_SEEDS: RecordDigest = { high: 0x6772616d, low: 0x6d652d31 };

export function encodeRecord(record: CausalRecord): Uint8Array {
  const writer = new ByteWriter(allocTransient(recordBytes(record)));
  writeRecord(writer, record);
  return writer.finishExact();
}

export function writeRecord(writer: ByteWriter, record: CausalRecord): void {
  const isExtended = needsExtension(record);
  writer.u8(isExtended ? EXTENDED_VERSION : RECORD_VERSION);
  writer.varint(identitySize(record));
  writeEntries(writer, record.context);
  writeDots(writer, record);
  if (isExtended) writeExtension(writer, record);
  for (const dot of record.dots) writer.blob(dot.payload);
}

/** Returns the exact encoded size, so that the buffer is allocated only once. */
export function recordBytes(record: CausalRecord): number {
  const identity = identitySize(record);
  let bytes = 1 + varintBytes(identity) + identity;
  for (const { payload } of record.dots) bytes += varintBytes(payload.length) + payload.length;
  return bytes;
}

/** Returns true if the record needs version 2 of the encoding. */
function needsExtension({ dots, resets }: CausalRecord): boolean {
  return resets.length > 0 || hasKeyDot(dots);
}

/** Whether a dot applies to the whole key. */
function hasKeyDot(dots: readonly Dot[]): boolean {
  for (let i = 0; i < dots.length; i++) {
    const { kind } = dots[i]!;
    if (kind === KEY_TTL || kind === MARKER) return true;
  }
  return false;
}

function flagsOf(dots: readonly Dot[]): number {
  let flags = 0;
  for (const { kind } of dots) flags |= flagOf(kind);
  return flags;
}

export function flagOf(kind: number): number {
  return kind === KEY_TTL || kind === EXPIRING ? EXPIRES_FLAG : kind === MARKER ? MARKER_FLAG : 0;
}

function identitySize(record: CausalRecord): number {
  const { context, dots } = record;
  let bytes = entriesBytes(context) + varintBytes(dots.length);
  let index = 0;
  for (const dot of dots) {
    while (compareActors(context[index]!, dot) !== 0) index++;
    const { path } = dot;
    bytes += varintBytes(index) + varintBytes(dot.n) + 1 + varintBytes(path.length) + path.length;
  }
  return needsExtension(record) ? bytes + extensionSize(record) : bytes;
}

function extensionSize({ context, resets }: CausalRecord): number {
  let bytes = varintBytes(resets.length) + 1;
  let index = 0;
  for (const reset of resets) {
    while (compareActors(context[index]!, reset) !== 0) index++;
    const { since, n, sum, path } = reset;
    if (typeof sum === "string") bytes += varintBytes(sum.length) + sum.length;
    bytes += varintBytes(index) + varintBytes(since) + varintBytes(n) + 8;
    bytes += varintBytes(path.length) + path.length;
  }
  return bytes;
}

export function entriesBytes(context: CausalContext): number {
  let bytes = varintBytes(context.length);
  for (const { epoch, n, ahead } of context) {
    bytes += 8 + varintBytes(epoch) + varintBytes(n) + varintBytes(ahead.length >> 1);
    let before = n;
    for (let i = 0; i < ahead.length; i += 2) {
      bytes += varintBytes(ahead[i]! - before) + varintBytes(ahead[i + 1]! - ahead[i]!);
      before = ahead[i + 1]!;
    }
  }
  return bytes;
}

export function decodeRecord(
  bytes: Uint8Array,
  start = 0,
  end: number = bytes.length,
): CausalRecord | undefined {
  const reader = new ByteReader(bytes, start, end);
  const version = reader.u8();
  if (version !== RECORD_VERSION && version !== EXTENDED_VERSION) return undefined;
  const identityBytes = reader.varint();
  const identityEnd = reader.offset + identityBytes;
  if (reader.failed || identityEnd > end) return undefined;
  const context = readContext(reader, ENTRIES_MAX);
  if (context === undefined) return undefined;
  const payloads = new ByteReader(bytes, identityEnd, end);
  const dots = readDots(reader, context, payloads);
  if (dots === undefined) return undefined;
  const isPlain = version === RECORD_VERSION;
  if (isPlain && hasKeyDot(dots)) return undefined;
  const resets = isPlain ? NO_RESETS : readExtension(reader, context, dots);
  if (resets === undefined || reader.offset !== identityEnd) return undefined;
  return payloads.finished ? new CausalRecord(context, dots, resets) : undefined;
}

/** Counts the ranges, dots and resets of an untrusted record, without allocating them. */
export function countItems(bytes: Uint8Array): number {
  const reader = new ByteReader(bytes);
  const isExtended = reader.u8() === EXTENDED_VERSION;
  reader.varint();
  let count = 0;
  for (let entries = reader.varint(); entries > 0 && !reader.failed; entries--) {
    // The actor's eight bytes and epoch come first, and then `n`.
    reader.skip(8);
    reader.varint();
    reader.varint();
    const ranges = reader.varint();
    for (let left = 2 * ranges; left > 0 && !reader.failed; left--) reader.varint();
    count += ranges;
  }
  const dots = reader.varint();
  for (let left = dots; left > 0 && !reader.failed; left--) {
    reader.varint();
    reader.varint();
    reader.u8();
    reader.skip(reader.varint());
  }
  return count + dots + (isExtended ? reader.varint() : 0);
}

/**
 * Returns the digest of an encoded record by hashing its identity section. Malformed input yields
 * an arbitrary digest and never throws.
 */
export function digestOf(
  bytes: Uint8Array,
  start = 0,
  end: number = bytes.length,
  reused?: { high: number; low: number },
): RecordDigest {
  let identityBytes = bytes[start + 1] ?? 0;
  let identityStart = Math.min(start + 2, end);
  if (identityBytes >= 0x80) {
    const reader = new ByteReader(bytes, start + 1, end);
    identityBytes = reader.varint();
    identityStart = reader.offset;
  }
  if (identityBytes === EMPTY_IDENTITY_BYTES) return ABSENT_DIGEST;
  const identityEnd = Math.min(identityStart + identityBytes, end);
  return hash64(bytes, identityStart, identityEnd, DIGEST_SEEDS, reused);
}

/**
 * Returns true if an encoded record may be dead (a tombstone or fully expired), now or in the
 * future. That is the case if its context is not empty and it has no payloads, or its last dot is
 * `EXPIRING`, or its `expires` flag is set. Path bytes can cause a false positive, so decode the
 * record to be sure. This runs for every stored row and therefore allocates no reader.
 */
export function mayBeDead(bytes: Uint8Array, start = 0): boolean {
  let identityBytes = 0;
  let factor = 1;
  for (let at = start + 1; at < bytes.length && factor < 2 ** 35; factor *= 128) {
    const byte = bytes[at++]!;
    identityBytes += (byte & 0x7f) * factor;
    if (byte >= 0x80) continue;
    const end = at + identityBytes;
    if (identityBytes <= EMPTY_IDENTITY_BYTES || end > bytes.length) return false;
    if (end === bytes.length) return true;
    if (bytes[start] === RECORD_VERSION) return bytes[end - 2] === EXPIRING;
    return (bytes[end - 1]! & EXPIRES_FLAG) !== 0;
  }
  return false;
}

/** Returns true if an encoded record has a marker, which makes it the header of a collection. */
export function isMarkedRecord(bytes: Uint8Array, start = 0): boolean {
  if (bytes[start] !== EXTENDED_VERSION) return false;
  return ((bytes[identityEndOf(bytes, start) - 1] ?? 0) & MARKER_FLAG) !== 0;
}

/** Returns true if an encoded record has no live dots. */
export function isTombstoneRecord(bytes: Uint8Array): boolean {
  return identityEndOf(bytes, 0) === bytes.length;
}

export function identityEndOf(bytes: Uint8Array, start: number): number {
  const shortBytes = bytes[start + 1];
  if (shortBytes !== undefined && shortBytes < 0x80) return start + 2 + shortBytes;
  const reader = new ByteReader(bytes, start + 1);
  const identityBytes = reader.varint();
  return reader.offset + identityBytes;
}

/**
 * Returns the number of context entries in an encoded record, or 128 or more if there are that
 * many. This runs for every stored row and therefore allocates no reader.
 */
export function peekEntryCount(bytes: Uint8Array, start = 0): number {
  let at = start + 1;
  while (at < bytes.length && bytes[at]! >= 0x80) at++;
  return bytes[at + 1] ?? 0;
}

export function writeEntries(writer: ByteWriter, context: CausalContext): void {
  writer.varint(context.length);
  for (const entry of context) {
    writer.u32(entry.high);
    writer.u32(entry.low);
    writer.varint(entry.epoch);
    writer.varint(entry.n);
    writer.varint(entry.ahead.length >> 1);
    let before = entry.n;
    for (let i = 0; i < entry.ahead.length; i += 2) {
      const from = entry.ahead[i]!;
      const to = entry.ahead[i + 1]!;
      writer.varint(from - before);
      writer.varint(to - from);
      before = to;
    }
  }
}

/** Reads a context. Returns undefined if it is malformed or has more than `entriesMax` entries. */
export function readContext(reader: ByteReader, entriesMax: number): CausalContext | undefined {
  const count = reader.varint();
  if (reader.failed || count > entriesMax || count > reader.remaining) return undefined;
  // Preallocate the exact length, because a growing array starts with capacity for 17 elements.
  const context = new Array<ContextEntry>(count);
  for (let i = 0; i < count; i++) {
    const entry = readEntry(reader);
    if (entry === undefined) return undefined;
    if (i > 0 && compareActors(context[i - 1]!, entry) >= 0) return undefined;
    context[i] = entry;
  }
  return context;
}

function readEntry(reader: ByteReader): ContextEntry | undefined {
  const high = reader.i32();
  const low = reader.i32();
  const epoch = reader.varint();
  const n = reader.varint();
  const ranges = reader.varint();
  if (reader.failed || epoch > EPOCH_MAX || ranges > reader.remaining) return undefined;
  if (ranges === 0) return n === 0 ? undefined : createEntry({ high, low, epoch }, n);
  const ahead: number[] = [];
  let before = n;
  for (let i = 0; i < ranges; i++) {
    const gap = reader.varint();
    const from = before + gap;
    const to = from + reader.varint();
    if (reader.failed || gap < 2 || to > Number.MAX_SAFE_INTEGER) return undefined;
    ahead.push(from, to);
    before = to;
  }
  return createEntry({ high, low, epoch }, n, ahead);
}

function writeDots(writer: ByteWriter, record: CausalRecord): void {
  writer.varint(record.dots.length);
  let index = 0;
  for (const dot of record.dots) {
    while (compareActors(record.context[index]!, dot) !== 0) index++;
    writer.varint(index);
    writer.varint(dot.n);
    writer.u8(dot.kind);
    writer.binary(dot.path);
  }
}

function writeExtension(writer: ByteWriter, { context, dots, resets }: CausalRecord): void {
  writer.varint(resets.length);
  let index = 0;
  for (const reset of resets) {
    while (compareActors(context[index]!, reset) !== 0) index++;
    writer.varint(index);
    writer.varint(reset.since);
    writer.varint(reset.n);
    writeDecimal(writer, reset.sum);
    writer.binary(reset.path);
  }
  writer.u8(flagsOf(dots));
}

/**
 * Reads the version 2 extension and returns its resets. Returns undefined if it is malformed, or if
 * the record should have been encoded as version 1.
 */
function readExtension(
  reader: ByteReader,
  context: CausalContext,
  dots: readonly Dot[],
): readonly CounterReset[] | undefined {
  const count = reader.varint();
  if (reader.failed || count > reader.remaining / RESET_BYTES_MIN) return undefined;
  const resets = new Array<CounterReset>(count);
  for (let i = 0; i < count; i++) {
    const entry = context[reader.varint()];
    const since = reader.varint();
    const n = reader.varint();
    const sum = readDecimal(reader);
    const path = reader.binary();
    if (reader.failed) return undefined;
    if (entry === undefined || n === 0 || !contains(context, entry, n)) return undefined;
    const { high, low, epoch } = entry;
    resets[i] = { high, low, epoch, path, since, n, sum };
    if (i > 0 && compareResets(resets[i - 1]!, resets[i]!) >= 0) return undefined;
  }
  if (reader.u8() !== flagsOf(dots)) return undefined;
  if (count === 0 && !hasKeyDot(dots)) return undefined;
  return count === 0 ? NO_RESETS : resets;
}

/** Dot metadata and payloads are in separate sections, so two readers advance in step. */
function readDots(
  reader: ByteReader,
  context: CausalContext,
  payloads: ByteReader,
): readonly Dot[] | undefined {
  const count = reader.varint();
  if (reader.failed || count > reader.remaining / DOT_BYTES_MIN) return undefined;
  const dots = new Array<Dot>(count);
  for (let i = 0; i < count; i++) {
    const entry = context[reader.varint()];
    const n = reader.varint();
    const kind = reader.u8();
    const path = reader.binary();
    const payload = payloads.blob();
    if (reader.failed || entry === undefined || n === 0) return undefined;
    if (!contains(context, entry, n)) return undefined;
    const { high, low, epoch } = entry;
    const dot: Dot = { high, low, epoch, n, kind, path, payload };
    if (i > 0 && compareDots(dots[i - 1]!, dot) >= 0) return undefined;
    dots[i] = dot;
  }
  return dots;
}
