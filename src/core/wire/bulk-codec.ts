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
import { type ByteWriter, ByteReader } from "../base/bytes.ts";
import type { ListRegistersResponse } from "../consensus/cas/messages.ts";
import { type Key, BUCKET_LENGTH_MAX, USER_KEY_BYTES_MAX } from "../model/ring/key.ts";
import { PARTITION_COUNT_MAX } from "../model/ring/slot.ts";
import { readBytes } from "../protocol/field-codec.ts";
import { readKey, writeKey } from "../protocol/key-codec.ts";
import {
  type ChangeFeedRequest,
  type ChangeFeedResponse,
  decodeChangeFeedRequest,
  decodeChangeFeedResponse,
  encodeChangeFeedRequest,
  encodeChangeFeedResponse,
} from "./change-feed-codec.ts";
import { FRAME_KIND, beginFrame, endFrame } from "./frame.ts";

/** A key and its encoded record. */
export interface KeyRecord {
  readonly key: Key;
  readonly record: Uint8Array;
}

export interface BulkRowsRequest {
  readonly kind: "rows-request";
  readonly id: number;
  readonly epoch: number;
  readonly partition: number;
  /** About so many bytes of keys and records. */
  readonly bytesMax: number;
  /** Where to go on, as told; no bytes for the beginning. */
  readonly position: Uint8Array;
}

/** As rows-ask, but told are outlines, and only of keys that begin so. */
export interface BulkKeysRequest {
  readonly kind: "keys-request";
  readonly id: number;
  readonly epoch: number;
  readonly partition: number;
  /** Not what it stores as an owner, but what it keeps for owners that cannot be reached. */
  readonly isHinted: boolean;
  readonly position: Uint8Array;
  /** A bucket, a slash, and how its keys begin. */
  readonly prefix: string;
}

export interface BulkRowsResponse {
  readonly kind: "rows-response";
  readonly id: number;
  /** No bytes when this was the last slice. */
  readonly next: Uint8Array;
  /** Their rows cannot be read. */
  readonly damaged: readonly Key[];
  readonly records: readonly KeyRecord[];
}

export interface BulkMergeRequest {
  readonly kind: "merge-request";
  readonly id: number;
  readonly epoch: number;
  readonly records: readonly KeyRecord[];
}

/** Order is the wire's: append only. */
export const MERGE_RESULTS = [
  "held",
  "not-owner",
  "stale-epoch",
  "damaged",
  "full",
  "epochs-exhausted",
  "malformed",
] as const;
export type BulkMergeResult = (typeof MERGE_RESULTS)[number];

export interface BulkMergeResponse {
  readonly kind: "merge-response";
  readonly id: number;
  /** One for each record, in their order. */
  readonly results: readonly BulkMergeResult[];
}

/** Which registers of `cas` buckets the node knows of a partition. */
export interface RegisterKeysRequest {
  readonly kind: "register-keys-request";
  readonly id: number;
  readonly epoch: number;
  readonly partition: number;
  /** Drawn by who asks, and the same for all pages. */
  readonly list: number;
  readonly page: number;
}

/** What is said of them means the same as between owners: see `cas-messages.ts`. */
export interface RegisterKeysResponse extends Pick<
  ListRegistersResponse,
  "isLast" | "isUsed" | "isIntact" | "keys"
> {
  readonly kind: "register-keys-response";
  readonly id: number;
  /** It has nothing of a register in any partition, and has not heard of one. */
  readonly hasNoRegisters: boolean;
}

/** Order is the wire's: append only. */
export const BULK_REJECTIONS = ["not-owner", "stale-epoch", "unknown-position", "busy"] as const;
export type BulkRejectionReason = (typeof BULK_REJECTIONS)[number];

/** Nothing was done. */
export interface BulkRejected {
  readonly kind: "bulk-rejected";
  readonly id: number;
  readonly reason: BulkRejectionReason;
  /** Of the refuser's layout. */
  readonly epoch: number;
}

export type BulkRequest =
  | BulkRowsRequest
  | BulkKeysRequest
  | BulkMergeRequest
  | RegisterKeysRequest
  | ChangeFeedRequest;
export type BulkResponse =
  | BulkRowsResponse
  | BulkMergeResponse
  | RegisterKeysResponse
  | ChangeFeedResponse
  | BulkRejected;

/** A question without its number. */
export type BulkRequestBody =
  | Omit<BulkRowsRequest, "id">
  | Omit<BulkKeysRequest, "id">
  | Omit<BulkMergeRequest, "id">
  | Omit<RegisterKeysRequest, "id">
  | Omit<ChangeFeedRequest, "id">;

/** As long as a key may be. */
const PREFIX_BYTES_MAX: number = BUCKET_LENGTH_MAX + 1 + USER_KEY_BYTES_MAX;
export const POSITION_BYTES_MAX: number = 8 * 1024;
export const MERGE_RECORDS_MAX = 1024;
export const DAMAGED_KEYS_MAX = 4096;
/** Numbers of lists are drawn below this. */
export const LIST_ID_LIMIT: number = 2 ** 48;

const LAST = 1;
const USED = 2;
const INTACT = 4;
const NONE = 8;

export function encodeBulk(writer: ByteWriter, frame: BulkRequest | BulkResponse): void {
  switch (frame.kind) {
    case "rows-request":
      return encodeRowsRequest(writer, frame);
    case "keys-request":
      return encodeKeysRequest(writer, frame);
    case "rows-response":
      return encodeRowsResponse(writer, frame);
    case "merge-request":
      return encodeMergeRequest(writer, frame);
    case "merge-response":
      return encodeMergeResponse(writer, frame);
    case "register-keys-request":
      return encodeRegisterKeysRequest(writer, frame);
    case "register-keys-response":
      return encodeRegisterKeysResponse(writer, frame);
    case "change-feed-request":
      return encodeChangeFeedRequest(writer, frame);
    case "change-feed-response":
      return encodeChangeFeedResponse(writer, frame);
    case "bulk-rejected":
      return encodeBulkRejected(writer, frame);
    default:
      unreachable(frame);
  }
}

/** Undefined when the body is malformed, or no question of these. */
export function decodeBulkRequest(
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): BulkRequest | undefined {
  const reader = new ByteReader(bytes, start, end);
  if (kind === FRAME_KIND.rowsRequest) return decodeRowsRequest(reader);
  if (kind === FRAME_KIND.keysRequest) return decodeKeysRequest(reader);
  if (kind === FRAME_KIND.registerKeysRequest) return decodeRegisterKeysRequest(reader);
  if (kind === FRAME_KIND.changeFeedRequest) return decodeChangeFeedRequest(reader);
  return kind === FRAME_KIND.mergeRequest ? decodeMergeRequest(reader) : undefined;
}

/** Undefined when the body is malformed, or no answer of these. */
export function decodeBulkResponse(
  kind: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): BulkResponse | undefined {
  const reader = new ByteReader(bytes, start, end);
  if (kind === FRAME_KIND.rowsResponse) return decodeRowsResponse(reader);
  if (kind === FRAME_KIND.mergeResponse) return decodeMergeResponse(reader);
  if (kind === FRAME_KIND.registerKeysResponse) return decodeRegisterKeysResponse(reader);
  if (kind === FRAME_KIND.changeFeedResponse) return decodeChangeFeedResponse(reader);
  return kind === FRAME_KIND.bulkRejected ? decodeBulkRejected(reader) : undefined;
}

function encodeRowsRequest(writer: ByteWriter, request: BulkRowsRequest): void {
  const frame = beginFrame(writer, FRAME_KIND.rowsRequest);
  writer.u64(request.id);
  writer.varint(request.epoch);
  writer.u16(request.partition);
  writer.varint(request.bytesMax);
  writer.blob(request.position);
  endFrame(writer, frame);
}

function decodeRowsRequest(reader: ByteReader): BulkRowsRequest | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const partition = reader.u16();
  const bytesMax = reader.varint();
  const position = readBytes(reader);
  if (!reader.finished || partition >= PARTITION_COUNT_MAX) return undefined;
  if (position.length > POSITION_BYTES_MAX) return undefined;
  return { kind: "rows-request", id, epoch, partition, bytesMax, position };
}

function encodeKeysRequest(writer: ByteWriter, request: BulkKeysRequest): void {
  const frame = beginFrame(writer, FRAME_KIND.keysRequest);
  writer.u64(request.id);
  writer.varint(request.epoch);
  writer.u16(request.partition);
  writer.u8(request.isHinted ? 1 : 0);
  writer.blob(request.position);
  writer.binary(request.prefix);
  endFrame(writer, frame);
}

function decodeKeysRequest(reader: ByteReader): BulkKeysRequest | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const partition = reader.u16();
  const hinted = reader.u8();
  const position = readBytes(reader);
  const prefix = reader.binary();
  if (!reader.finished || partition >= PARTITION_COUNT_MAX || hinted > 1) return undefined;
  if (position.length > POSITION_BYTES_MAX || prefix.length > PREFIX_BYTES_MAX) return undefined;
  return { kind: "keys-request", id, epoch, partition, isHinted: hinted === 1, position, prefix };
}

function encodeRowsResponse(writer: ByteWriter, response: BulkRowsResponse): void {
  const frame = beginFrame(writer, FRAME_KIND.rowsResponse);
  writer.u64(response.id);
  writer.blob(response.next);
  writer.varint(response.damaged.length);
  for (const key of response.damaged) writeKey(writer, key);
  writeRecords(writer, response.records);
  endFrame(writer, frame);
}

function decodeRowsResponse(reader: ByteReader): BulkRowsResponse | undefined {
  const id = reader.u64();
  const next = readBytes(reader);
  if (next.length > POSITION_BYTES_MAX) return undefined;
  const count = reader.varint();
  if (count > DAMAGED_KEYS_MAX || count > reader.remaining) return undefined;
  const damaged: Key[] = [];
  for (let i = 0; i < count; i++) damaged.push(readKey(reader));
  const records = readRecords(reader, Infinity);
  return reader.finished ? { kind: "rows-response", id, next, damaged, records } : undefined;
}

function encodeMergeRequest(writer: ByteWriter, request: BulkMergeRequest): void {
  const frame = beginFrame(writer, FRAME_KIND.mergeRequest);
  writer.u64(request.id);
  writer.varint(request.epoch);
  writeRecords(writer, request.records);
  endFrame(writer, frame);
}

function decodeMergeRequest(reader: ByteReader): BulkMergeRequest | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const records = readRecords(reader, MERGE_RECORDS_MAX);
  if (!reader.finished || records.length === 0) return undefined;
  return { kind: "merge-request", id, epoch, records };
}

function encodeMergeResponse(writer: ByteWriter, response: BulkMergeResponse): void {
  const frame = beginFrame(writer, FRAME_KIND.mergeResponse);
  writer.u64(response.id);
  writer.varint(response.results.length);
  for (const result of response.results) writer.u8(MERGE_RESULTS.indexOf(result));
  endFrame(writer, frame);
}

function decodeMergeResponse(reader: ByteReader): BulkMergeResponse | undefined {
  const id = reader.u64();
  const count = reader.varint();
  if (count > MERGE_RECORDS_MAX || count !== reader.remaining) return undefined;
  const results: BulkMergeResult[] = [];
  for (let i = 0; i < count; i++) {
    const result = MERGE_RESULTS[reader.u8()];
    if (result === undefined) return undefined;
    results.push(result);
  }
  return reader.finished ? { kind: "merge-response", id, results } : undefined;
}

function encodeRegisterKeysRequest(writer: ByteWriter, request: RegisterKeysRequest): void {
  const frame = beginFrame(writer, FRAME_KIND.registerKeysRequest);
  writer.u64(request.id);
  writer.varint(request.epoch);
  writer.u16(request.partition);
  writer.varint(request.list);
  writer.varint(request.page);
  endFrame(writer, frame);
}

function decodeRegisterKeysRequest(reader: ByteReader): RegisterKeysRequest | undefined {
  const id = reader.u64();
  const epoch = reader.varint();
  const partition = reader.u16();
  const list = reader.varint();
  const page = reader.varint();
  if (!reader.finished || partition >= PARTITION_COUNT_MAX || list >= LIST_ID_LIMIT) {
    return undefined;
  }
  return { kind: "register-keys-request", id, epoch, partition, list, page };
}

function encodeRegisterKeysResponse(writer: ByteWriter, response: RegisterKeysResponse): void {
  const { id, hasNoRegisters, isLast, isUsed, isIntact, keys } = response;
  const frame = beginFrame(writer, FRAME_KIND.registerKeysResponse);
  writer.u64(id);
  const common = (isLast ? LAST : 0) | (isUsed ? USED : 0) | (isIntact ? INTACT : 0);
  writer.u8(common | (hasNoRegisters ? NONE : 0));
  writer.varint(keys.length);
  for (const key of keys) writeKey(writer, key);
  endFrame(writer, frame);
}

function decodeRegisterKeysResponse(reader: ByteReader): RegisterKeysResponse | undefined {
  const id = reader.u64();
  const flags = reader.u8();
  const count = reader.varint();
  if (flags > (LAST | USED | INTACT | NONE) || count > reader.remaining) return undefined;
  const keys: Key[] = [];
  while (keys.length < count && !reader.failed) keys.push(readKey(reader));
  if (!reader.finished) return undefined;
  const has = (flag: number): boolean => (flags & flag) !== 0;
  const flagValues = {
    hasNoRegisters: has(NONE),
    isLast: has(LAST),
    isUsed: has(USED),
    isIntact: has(INTACT),
  };
  return { kind: "register-keys-response", id, ...flagValues, keys };
}

function encodeBulkRejected(writer: ByteWriter, rejected: BulkRejected): void {
  const frame = beginFrame(writer, FRAME_KIND.bulkRejected);
  writer.u64(rejected.id);
  writer.u8(BULK_REJECTIONS.indexOf(rejected.reason));
  writer.varint(rejected.epoch);
  endFrame(writer, frame);
}

function decodeBulkRejected(reader: ByteReader): BulkRejected | undefined {
  const id = reader.u64();
  const reason = BULK_REJECTIONS[reader.u8()];
  const epoch = reader.varint();
  if (!reader.finished || reason === undefined) return undefined;
  return { kind: "bulk-rejected", id, reason, epoch };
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
