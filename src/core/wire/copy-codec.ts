/**
 * What a backup, a restore and a scan ask of a node over a client's connection. The core never sees
 * these: the host answers. What a watch asks goes the same way: `news-codec.ts`.
 *
 *     rows-ask            │ id u64 │ epoch │ partition u16 │ bytesMax │ position bytes │
 *     keys-ask            │ id u64 │ epoch │ partition u16 │ kept u8 │ position, under bytes │
 *     rows-told           │ id u64 │ next bytes │ count │ count × key │ key, record bytes │ …
 *     join-ask            │ id u64 │ epoch │ key, record bytes │ …
 *     join-told           │ id u64 │ count │ count × result u8 │
 *     register-keys-ask   │ id u64 │ epoch │ partition u16 │ list │ page │
 *     register-keys-told  │ id u64 │ flags u8 │ count │ count × key │
 *                         flags: 1 last page, 2 registers are in use, 4 no votes are lost,
 *                         8 there is no register in any partition
 *     copy-refused        │ id u64 │ reason u8 │ epoch │
 *
 * A frame does not look inside a record, nor inside a position, which only the node that made it
 * can read. Bytes in what is decoded are views of the frame.
 */
import { unreachable } from "../base/assert.ts";
import type { ByteWriter } from "../base/bytes.ts";
import { ByteReader } from "../base/bytes.ts";
import type { RegistersTold } from "../consensus/cas/messages.ts";
import type { Key } from "../model/ring/key.ts";
import { BUCKET_LENGTH_MAX, USER_KEY_BYTES_MAX } from "../model/ring/key.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { readBytes } from "../protocol/field-codec.ts";
import { FRAME_KIND } from "./frame-kind.ts";
import { beginFrame, endFrame } from "./frame.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";
import type { NewsAsk, NewsTold } from "./news-codec.ts";
import { decodeNewsAsk, decodeNewsTold, encodeNewsAsk, encodeNewsTold } from "./news-codec.ts";

/** A key and its encoded record. */
export interface KeyRecord {
  readonly key: Key;
  readonly record: Uint8Array;
}

export interface RowsAsk {
  readonly kind: "rows-ask";
  readonly id: number;
  readonly epoch: number;
  readonly partition: number;
  /** About so many bytes of keys and records. */
  readonly bytesMax: number;
  /** Where to go on, as told; no bytes for the beginning. */
  readonly position: Uint8Array;
}

/** As rows-ask, but told are outlines, and only of keys that begin so. */
export interface KeysAsk {
  readonly kind: "keys-ask";
  readonly id: number;
  readonly epoch: number;
  readonly partition: number;
  /** Not what it stores as an owner, but what it keeps for owners that cannot be reached. */
  readonly isKept: boolean;
  readonly position: Uint8Array;
  /** A bucket, a slash, and how its keys begin. */
  readonly under: string;
}

export interface RowsTold {
  readonly kind: "rows-told";
  readonly id: number;
  /** No bytes when this was the last slice. */
  readonly next: Uint8Array;
  /** Their rows cannot be read. */
  readonly damaged: readonly Key[];
  readonly records: readonly KeyRecord[];
}

export interface JoinAsk {
  readonly kind: "join-ask";
  readonly id: number;
  readonly epoch: number;
  readonly records: readonly KeyRecord[];
}

/** Order is the wire's: append only. */
export const JOIN_RESULTS = [
  "held",
  "not-owner",
  "stale-epoch",
  "damaged",
  "full",
  "epochs-exhausted",
  "malformed",
] as const;
export type JoinResult = (typeof JOIN_RESULTS)[number];

export interface JoinTold {
  readonly kind: "join-told";
  readonly id: number;
  /** One for each record, in their order. */
  readonly results: readonly JoinResult[];
}

/** Which registers of `cas` buckets the node knows of a partition. */
export interface RegisterKeysAsk {
  readonly kind: "register-keys-ask";
  readonly id: number;
  readonly epoch: number;
  readonly partition: number;
  /** Drawn by who asks, and the same for all pages. */
  readonly list: number;
  readonly page: number;
}

/** What is said of them means the same as between owners: see `cas-messages.ts`. */
export interface RegisterKeysTold extends Pick<
  RegistersTold,
  "isLast" | "isUsed" | "isWhole" | "keys"
> {
  readonly kind: "register-keys-told";
  readonly id: number;
  /** It has nothing of a register in any partition, and has not heard of one. */
  readonly isNone: boolean;
}

/** Order is the wire's: append only. */
export const COPY_REFUSALS = ["not-owner", "stale-epoch", "unknown-position", "busy"] as const;
export type CopyRefusal = (typeof COPY_REFUSALS)[number];

/** Nothing was done. */
export interface CopyRefused {
  readonly kind: "copy-refused";
  readonly id: number;
  readonly reason: CopyRefusal;
  /** Of the refuser's layout. */
  readonly epoch: number;
}

export type CopyAsk = RowsAsk | KeysAsk | JoinAsk | RegisterKeysAsk | NewsAsk;
export type CopyAnswer = RowsTold | JoinTold | RegisterKeysTold | NewsTold | CopyRefused;

/** A question without its number. */
export type CopyQuestion =
  | Omit<RowsAsk, "id">
  | Omit<KeysAsk, "id">
  | Omit<JoinAsk, "id">
  | Omit<RegisterKeysAsk, "id">
  | Omit<NewsAsk, "id">;

/** As long as a key may be. */
const UNDER_BYTES_MAX: number = BUCKET_LENGTH_MAX + 1 + USER_KEY_BYTES_MAX;
export const POSITION_BYTES_MAX: number = 8 * 1024;
export const JOIN_RECORDS_MAX = 1024;
export const DAMAGED_KEYS_MAX = 4096;
/** Numbers of lists are drawn below this. */
export const LISTS: number = 2 ** 48;

const LAST = 1;
const USED = 2;
const WHOLE = 4;
const NONE = 8;

export function encodeCopy(writer: ByteWriter, frame: CopyAsk | CopyAnswer): void {
  switch (frame.kind) {
    case "rows-ask":
      return encodeRowsAsk(writer, frame);
    case "keys-ask":
      return encodeKeysAsk(writer, frame);
    case "rows-told":
      return encodeRowsTold(writer, frame);
    case "join-ask":
      return encodeJoinAsk(writer, frame);
    case "join-told":
      return encodeJoinTold(writer, frame);
    case "register-keys-ask":
      return encodeRegisterKeysAsk(writer, frame);
    case "register-keys-told":
      return encodeRegisterKeysTold(writer, frame);
    case "news-ask":
      return encodeNewsAsk(writer, frame);
    case "news-told":
      return encodeNewsTold(writer, frame);
    case "copy-refused":
      return encodeCopyRefused(writer, frame);
    default:
      unreachable(frame);
  }
}

/** Undefined when the body is malformed, or no question of these. */
export function decodeCopyAsk(
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): CopyAsk | undefined {
  const reader = new ByteReader(bytes, start, end);
  if (kind === FRAME_KIND.rowsAsk) return decodeRowsAsk(reader);
  if (kind === FRAME_KIND.keysAsk) return decodeKeysAsk(reader);
  if (kind === FRAME_KIND.registerKeysAsk) return decodeRegisterKeysAsk(reader);
  if (kind === FRAME_KIND.newsAsk) return decodeNewsAsk(reader);
  return kind === FRAME_KIND.joinAsk ? decodeJoinAsk(reader) : undefined;
}

/** Undefined when the body is malformed, or no answer of these. */
export function decodeCopyAnswer(
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): CopyAnswer | undefined {
  const reader = new ByteReader(bytes, start, end);
  if (kind === FRAME_KIND.rowsTold) return decodeRowsTold(reader);
  if (kind === FRAME_KIND.joinTold) return decodeJoinTold(reader);
  if (kind === FRAME_KIND.registerKeysTold) return decodeRegisterKeysTold(reader);
  if (kind === FRAME_KIND.newsTold) return decodeNewsTold(reader);
  return kind === FRAME_KIND.copyRefused ? decodeCopyRefused(reader) : undefined;
}

function encodeRowsAsk(writer: ByteWriter, ask: RowsAsk): void {
  const frame = beginFrame(writer, FRAME_KIND.rowsAsk);
  writer.u64(ask.id);
  writer.varint(ask.epoch);
  writer.u16(ask.partition);
  writer.varint(ask.bytesMax);
  writer.blob(ask.position);
  endFrame(writer, frame);
}

function decodeRowsAsk(reader: ByteReader): RowsAsk | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const partition = reader.u16();
  const bytesMax = reader.varint();
  const position = readBytes(reader);
  if (!reader.finished || partition >= PARTITION_COUNT_MAX) return undefined;
  if (position.length > POSITION_BYTES_MAX) return undefined;
  return { kind: "rows-ask", id, epoch, partition, bytesMax, position };
}

function encodeKeysAsk(writer: ByteWriter, ask: KeysAsk): void {
  const frame = beginFrame(writer, FRAME_KIND.keysAsk);
  writer.u64(ask.id);
  writer.varint(ask.epoch);
  writer.u16(ask.partition);
  writer.u8(ask.isKept ? 1 : 0);
  writer.blob(ask.position);
  writer.binary(ask.under);
  endFrame(writer, frame);
}

function decodeKeysAsk(reader: ByteReader): KeysAsk | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const partition = reader.u16();
  const kept = reader.u8();
  const position = readBytes(reader);
  const under = reader.binary();
  if (!reader.finished || partition >= PARTITION_COUNT_MAX || kept > 1) return undefined;
  if (position.length > POSITION_BYTES_MAX || under.length > UNDER_BYTES_MAX) return undefined;
  return { kind: "keys-ask", id, epoch, partition, isKept: kept === 1, position, under };
}

function encodeRowsTold(writer: ByteWriter, told: RowsTold): void {
  const frame = beginFrame(writer, FRAME_KIND.rowsTold);
  writer.u64(told.id);
  writer.blob(told.next);
  writer.varint(told.damaged.length);
  for (const key of told.damaged) writeKey(writer, key);
  writeRecords(writer, told.records);
  endFrame(writer, frame);
}

function decodeRowsTold(reader: ByteReader): RowsTold | undefined {
  const id = reader.u64();
  const next = readBytes(reader);
  if (next.length > POSITION_BYTES_MAX) return undefined;
  const count = reader.varint();
  if (count > DAMAGED_KEYS_MAX || count > reader.remaining) return undefined;
  const damaged: Key[] = [];
  for (let i = 0; i < count; i++) damaged.push(readKey(reader));
  const records = readRecords(reader, Infinity);
  return reader.finished ? { kind: "rows-told", id, next, damaged, records } : undefined;
}

function encodeJoinAsk(writer: ByteWriter, ask: JoinAsk): void {
  const frame = beginFrame(writer, FRAME_KIND.joinAsk);
  writer.u64(ask.id);
  writer.varint(ask.epoch);
  writeRecords(writer, ask.records);
  endFrame(writer, frame);
}

function decodeJoinAsk(reader: ByteReader): JoinAsk | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const records = readRecords(reader, JOIN_RECORDS_MAX);
  if (!reader.finished || records.length === 0) return undefined;
  return { kind: "join-ask", id, epoch, records };
}

function encodeJoinTold(writer: ByteWriter, told: JoinTold): void {
  const frame = beginFrame(writer, FRAME_KIND.joinTold);
  writer.u64(told.id);
  writer.varint(told.results.length);
  for (const result of told.results) writer.u8(JOIN_RESULTS.indexOf(result));
  endFrame(writer, frame);
}

function decodeJoinTold(reader: ByteReader): JoinTold | undefined {
  const id = reader.u64();
  const count = reader.varint();
  if (count > JOIN_RECORDS_MAX || count !== reader.remaining) return undefined;
  const results: JoinResult[] = [];
  for (let i = 0; i < count; i++) {
    const result = JOIN_RESULTS[reader.u8()];
    if (result === undefined) return undefined;
    results.push(result);
  }
  return reader.finished ? { kind: "join-told", id, results } : undefined;
}

function encodeRegisterKeysAsk(writer: ByteWriter, ask: RegisterKeysAsk): void {
  const frame = beginFrame(writer, FRAME_KIND.registerKeysAsk);
  writer.u64(ask.id);
  writer.varint(ask.epoch);
  writer.u16(ask.partition);
  writer.varint(ask.list);
  writer.varint(ask.page);
  endFrame(writer, frame);
}

function decodeRegisterKeysAsk(reader: ByteReader): RegisterKeysAsk | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const partition = reader.u16();
  const list = reader.varint();
  const page = reader.varint();
  if (!reader.finished || partition >= PARTITION_COUNT_MAX || list >= LISTS) return undefined;
  return { kind: "register-keys-ask", id, epoch, partition, list, page };
}

function encodeRegisterKeysTold(writer: ByteWriter, told: RegisterKeysTold): void {
  const { id, isNone, isLast, isUsed, isWhole, keys } = told;
  const frame = beginFrame(writer, FRAME_KIND.registerKeysTold);
  writer.u64(id);
  const common = (isLast ? LAST : 0) | (isUsed ? USED : 0) | (isWhole ? WHOLE : 0);
  writer.u8(common | (isNone ? NONE : 0));
  writer.varint(keys.length);
  for (const key of keys) writeKey(writer, key);
  endFrame(writer, frame);
}

function decodeRegisterKeysTold(reader: ByteReader): RegisterKeysTold | undefined {
  const id = reader.u64();
  const flags = reader.u8();
  const count = reader.varint();
  if (flags > (LAST | USED | WHOLE | NONE) || count > reader.remaining) return undefined;
  const keys: Key[] = [];
  while (keys.length < count && !reader.failed) keys.push(readKey(reader));
  if (!reader.finished) return undefined;
  const has = (flag: number): boolean => (flags & flag) !== 0;
  const what = { isNone: has(NONE), isLast: has(LAST), isUsed: has(USED), isWhole: has(WHOLE) };
  return { kind: "register-keys-told", id, ...what, keys };
}

function encodeCopyRefused(writer: ByteWriter, refused: CopyRefused): void {
  const frame = beginFrame(writer, FRAME_KIND.copyRefused);
  writer.u64(refused.id);
  writer.u8(COPY_REFUSALS.indexOf(refused.reason));
  writer.varint(refused.epoch);
  endFrame(writer, frame);
}

function decodeCopyRefused(reader: ByteReader): CopyRefused | undefined {
  const id = reader.u64();
  const reason = COPY_REFUSALS[reader.u8()];
  const epoch = reader.varint();
  if (!reader.finished || reason === undefined) return undefined;
  return { kind: "copy-refused", id, reason, epoch };
}

function writeRecords(writer: ByteWriter, records: readonly KeyRecord[]): void {
  for (const { key, record } of records) {
    writeKey(writer, key);
    writer.blob(record);
  }
}

/** Up to the end of the frame; one too many fails the reader. */
function readRecords(reader: ByteReader, countMax: number): readonly KeyRecord[] {
  const records: KeyRecord[] = [];
  while (reader.remaining > 0) {
    if (records.length === countMax) reader.fail();
    const key = readKey(reader);
    records.push({ key, record: readBytes(reader) });
  }
  return records;
}
