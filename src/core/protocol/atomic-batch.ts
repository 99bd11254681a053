/**
 * The request and the response of an atomic batch: checks, and writes that take effect together if
 * all checks hold. Transactions, `update` and conditional writes are sent as such batches.
 *
 *     request value   count × check │ count × item │ optional preview or turn
 *       check           kind u8 · key · version u64, and for a range (1) bounds, and for an
 *                       index (2) count u8 · paths · reverse u8 · entries · positions (both bounds)
 *       item            operation u8 · key · context blob · ttlMs · value blob
 *       preview         0 u8 · key · query blob
 *       turn            1 u8 · id · isRerun u8 · waitedMs · turnMs
 *     result          per item: existed u8 · context blob · hasVersion u8 · version u64 if set
 *       of a preview    version u64 · answer (`model/crdt/answer.ts`)
 *     conflict        per failed check: index · version u64 · value count + 1, or 0 · value blobs
 *
 * The request's key is the first one of `batchKeysOf`. A conflict is the context of a CONFLICT.
 * It is empty if the batch is still waiting for its turn.
 */
import { ByteReader, ByteWriter } from "../base/bytes.ts";
import { toBinary, utf8Decode } from "../base/utf8.ts";
import { type Answer, readAnswer, writeAnswer } from "../model/crdt/answer.ts";
import {
  type KeyVersion,
  readOptionalVersion,
  readVersion,
  writeOptionalVersion,
  writeVersion,
} from "../model/crdt/key-version.ts";
import type { IndexSpan } from "../model/ring/index-entry.ts";
import type { Key, KeyBounds } from "../model/ring/key.ts";
import { readBytes } from "./field-codec.ts";
import { readKey, readKeyOrPrefix, writeKey } from "./key-codec.ts";
import { readBounds, writeBounds } from "./range.ts";

/** The limit on the items of a batch, and separately on its checks. */
export const ATOMIC_ITEMS_MAX = 1_000;

/** The longest time for which one run of a transaction can delay the others. */
export const TURN_MS_MAX = 1_000;

/** The index is the wire code. */
const OPERATIONS = ["put", "delete", "mutate"] as const;
const CHECK = { key: 0, range: 1, index: 2 } as const;

export interface AtomicBatch {
  readonly checks: readonly AtomicCheck[];
  /** They run in order. Only mutations may share a key. */
  readonly items: readonly AtomicItem[];
  /** If set, nothing is written. The result answers this query as if the items had been. */
  readonly preview?: { readonly key: Key; readonly query: Uint8Array } | undefined;
  /** If set, the batch takes turns with others that have one. A preview has none. */
  readonly turn?: TurnRequest | undefined;
}

export interface TurnRequest {
  /** A random number that all batches of one transaction share. */
  readonly id: number;
  /** Whether an earlier batch of the transaction has had a conflict. */
  readonly isRerun: boolean;
  /** The time since the client first sent this batch, which decides its place in the queues. */
  readonly waitedMs: number;
  /** How long the others should wait for the transaction's next batch, if a check fails. */
  readonly turnMs: number;
}

/** Requires a key, a range of tuple keys, or the matches of an index to have a version. */
export interface AtomicCheck {
  /** The key, the prefix of the range, or any key of the index's bucket and partition. */
  readonly key: Key;
  /** The bounds of a range, as suffixes of `key`. */
  readonly bounds?: KeyBounds | undefined;
  readonly index?: IndexSpan | undefined;
  readonly version: KeyVersion;
}

/** The fields have the same meaning as in a request with this operation. */
export interface AtomicItem {
  readonly operation: (typeof OPERATIONS)[number];
  readonly key: Key;
  /** A sealed causal context, or an empty array for none. */
  readonly context: Uint8Array;
  /** 0 selects the `ttlMs` of the request. */
  readonly ttlMs: number;
  readonly value: Uint8Array;
}

export interface AtomicItemResult {
  /** For a delete, whether the key had a value. */
  readonly existed: boolean;
  /** The sealed context, as a put or delete of the key returns it. */
  readonly context: Uint8Array;
  /** The version that the batch has written. Undefined if the key is a collection. */
  readonly version: KeyVersion | undefined;
}

export interface PreviewResult {
  /** The version of the key without the items of the batch. */
  readonly version: KeyVersion;
  readonly answer: Answer;
}

export interface FailedCheck {
  /** The position of the check in its batch. */
  readonly index: number;
  /** The version that the coordinator has found instead. */
  readonly version: KeyVersion;
  /** The siblings, newest first. Undefined for a range, a collection, or values that do not fit. */
  readonly values: readonly Uint8Array[] | undefined;
}

/** Returns all keys and range prefixes that the batch names, with repetitions. */
export function batchKeysOf({ checks, items, preview }: AtomicBatch): Key[] {
  return [...items, ...(preview ? [preview] : []), ...checks].map(({ key }) => key);
}

/** Returns the items that take effect if the batch succeeds. */
export function writtenItemsOf(batch: AtomicBatch | undefined): readonly AtomicItem[] {
  return batch === undefined || batch.preview !== undefined ? [] : batch.items;
}

/** Returns the error message for a bucket whose mode does not allow a transaction's scope. */
export function needsLinearizable(bucket: string): string {
  return (
    "a transaction can use several buckets, or an index, only if they are linearizable: declare " +
    `bucket ${bucket} with configure({ mode: "linearizable" }), and add sharded: false and the ` +
    "group if the other buckets have one"
  );
}

export function encodeAtomicBatch({ checks, items, preview, turn }: AtomicBatch): Uint8Array {
  const writer = new ByteWriter();
  writer.varint(checks.length);
  for (const { key, bounds, index, version } of checks) {
    writer.u8(index ? CHECK.index : bounds ? CHECK.range : CHECK.key);
    writeKey(writer, key);
    writeVersion(writer, version);
    if (index !== undefined) writeIndexSpan(writer, index);
    else if (bounds !== undefined) writeBounds(writer, bounds);
  }
  writer.varint(items.length);
  for (const { operation, key, context, ttlMs, value } of items) {
    writer.u8(OPERATIONS.indexOf(operation));
    writeKey(writer, key);
    writer.blob(context);
    writer.varint(ttlMs);
    writer.blob(value);
  }
  if (preview !== undefined) {
    writer.u8(0);
    writeKey(writer, preview.key);
    writer.blob(preview.query);
  } else if (turn !== undefined) {
    writer.u8(1);
    writer.varint(turn.id);
    writer.u8(turn.isRerun ? 1 : 0);
    writer.varint(turn.waitedMs);
    writer.varint(turn.turnMs);
  }
  return writer.finish();
}

/** Returns undefined if the bytes are malformed or exceed the limits. The fields are views. */
export function decodeAtomicBatch(bytes: Uint8Array): AtomicBatch | undefined {
  const reader = new ByteReader(bytes);
  const checks = readList(reader, (): AtomicCheck => {
    const kind = reader.u8();
    const [key, version] = [readKeyOrPrefix(reader, kind === CHECK.range), readVersion(reader)];
    if (kind === CHECK.range) return { key, version, bounds: readBounds(reader) };
    if (kind === CHECK.index) return { key, version, index: readIndexSpan(reader) };
    if (kind !== CHECK.key) reader.fail();
    return { key, version };
  });
  const items = readList(reader, (): AtomicItem => {
    const operation = OPERATIONS[reader.u8()];
    if (operation === undefined) reader.fail();
    return {
      operation: operation!,
      key: readKey(reader),
      context: readBytes(reader),
      ttlMs: reader.varint(),
      value: readBytes(reader),
    };
  });
  if (reader.finished) return { checks, items };
  if (readFlag(reader)) {
    const [id, isRerun] = [reader.varint(), readFlag(reader)];
    const turn = { id, isRerun, waitedMs: reader.varint(), turnMs: reader.varint() };
    return reader.finished ? { checks, items, turn } : undefined;
  }
  const preview = { key: readKey(reader), query: readBytes(reader) };
  return reader.finished ? { checks, items, preview } : undefined;
}

export function encodeAtomicResults(results: readonly AtomicItemResult[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { existed, context, version } of results) {
    writer.u8(existed ? 1 : 0);
    writer.blob(context);
    writeOptionalVersion(writer, version);
  }
  return writer.finish();
}

/** Returns undefined if the bytes are malformed. The contexts are views. */
export function decodeAtomicResults(bytes: Uint8Array): readonly AtomicItemResult[] | undefined {
  const reader = new ByteReader(bytes);
  const results: AtomicItemResult[] = [];
  while (reader.remaining > 0 && !reader.failed) {
    const [existed, context] = [readFlag(reader), readBytes(reader)];
    results.push({ existed, context, version: readOptionalVersion(reader) });
  }
  return reader.finished ? results : undefined;
}

export function encodePreviewResult({ version, answer }: PreviewResult): Uint8Array {
  const writer = new ByteWriter();
  writeVersion(writer, version);
  writeAnswer(writer, answer);
  return writer.finish();
}

/** Returns undefined if the bytes are malformed. The values are views. */
export function decodePreviewResult(bytes: Uint8Array): PreviewResult | undefined {
  const reader = new ByteReader(bytes);
  const result = { version: readVersion(reader), answer: readAnswer(reader) };
  return reader.finished ? result : undefined;
}

export function encodeConflict(failedChecks: readonly FailedCheck[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { index, version, values } of failedChecks) {
    writer.varint(index);
    writeVersion(writer, version);
    writer.varint(values === undefined ? 0 : values.length + 1);
    for (const value of values ?? []) writer.blob(value);
  }
  return writer.finish();
}

/** Returns undefined if the bytes are malformed. The values are views. */
export function decodeConflict(bytes: Uint8Array): readonly FailedCheck[] | undefined {
  const reader = new ByteReader(bytes);
  const failedChecks: FailedCheck[] = [];
  while (reader.remaining > 0 && !reader.failed) {
    const [index, version, count] = [reader.varint(), readVersion(reader), reader.varint() - 1];
    const values: Uint8Array[] = [];
    while (values.length < count && !reader.failed) values.push(reader.blob());
    failedChecks.push({ index, version, values: count < 0 ? undefined : values });
  }
  return reader.finished ? failedChecks : undefined;
}

function writeIndexSpan(writer: ByteWriter, span: IndexSpan): void {
  writer.u8(span.paths.length);
  for (const path of span.paths) writer.binary(toBinary(path));
  writer.u8(span.reverse ? 1 : 0);
  writeBounds(writer, span.entries);
  writeBounds(writer, span.positions);
}

function readIndexSpan(reader: ByteReader): IndexSpan {
  const paths = Array.from({ length: reader.u8() }, () => utf8Decode(reader.blob()) ?? "");
  const reverse = readFlag(reader);
  return { paths, reverse, entries: readBounds(reader), positions: readBounds(reader) };
}

function readList<Entry>(reader: ByteReader, readEntry: () => Entry): Entry[] {
  const count = reader.varint();
  if (count > ATOMIC_ITEMS_MAX) reader.fail();
  const entries: Entry[] = [];
  while (entries.length < count && !reader.failed) entries.push(readEntry());
  return entries;
}

function readFlag(reader: ByteReader): boolean {
  const flag = reader.u8();
  if (flag > 1) reader.fail();
  return flag === 1;
}
