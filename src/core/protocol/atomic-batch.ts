/**
 * The request and the response of an atomic batch. The request's key is that of its first item.
 *
 *     request value    per item: isPut u8 · key · context blob, and for a put ttlMs · value blob
 *     response result  per item: existed u8 · context blob
 */
import { ByteReader, ByteWriter, EMPTY_BYTES } from "../base/bytes.ts";
import { type Key, kindOf, sortKeyStart } from "../model/ring/key.ts";
import { readBytes } from "./field-codec.ts";
import { readKey, writeKey } from "./key-codec.ts";

/** The encoded items are also limited by `valueBytesMax`. */
export const BATCH_ITEMS_MAX = 100;

export interface AtomicItem {
  readonly operation: "put" | "delete";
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
}

/** Returns why these keys cannot be written atomically, or undefined. */
export function checkBatchKeys(keys: readonly Key[]): string | undefined {
  const [first] = keys;
  if (first === undefined || keys.length > BATCH_ITEMS_MAX) {
    return `an atomic batch must have 1 to ${BATCH_ITEMS_MAX} items, got ${keys.length}`;
  }
  // The sort key starts with the type of the first part.
  const firstPart = first.slice(0, sortKeyStart(first) + 1);
  const seen = new Set<Key>();
  for (const [index, key] of keys.entries()) {
    const item = `item ${index} of the atomic batch`;
    if (kindOf(key) !== "tuple") return `${item} does not have a tuple key`;
    if (!key.startsWith(firstPart)) return `${item} does not have the same first part as item 0`;
    if (seen.has(key)) return `${item} has the same key as an earlier item`;
    seen.add(key);
  }
  return undefined;
}

export function encodeBatch(items: readonly AtomicItem[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { operation, key, context, ttlMs, value } of items) {
    writer.u8(operation === "put" ? 1 : 0);
    writeKey(writer, key);
    writer.blob(context);
    if (operation === "delete") continue;
    writer.varint(ttlMs);
    writer.blob(value);
  }
  return writer.finish();
}

/** Returns undefined if the bytes are malformed or have too many items. The fields are views. */
export function decodeBatch(bytes: Uint8Array): readonly AtomicItem[] | undefined {
  const reader = new ByteReader(bytes);
  const items: AtomicItem[] = [];
  while (reader.remaining > 0 && !reader.failed && items.length < BATCH_ITEMS_MAX) {
    const isPut = readFlag(reader);
    items.push({
      operation: isPut ? "put" : "delete",
      key: readKey(reader),
      context: readBytes(reader),
      ttlMs: isPut ? reader.varint() : 0,
      value: isPut ? readBytes(reader) : EMPTY_BYTES,
    });
  }
  return reader.finished ? items : undefined;
}

export function encodeBatchResults(results: readonly AtomicItemResult[]): Uint8Array {
  const writer = new ByteWriter();
  for (const { existed, context } of results) {
    writer.u8(existed ? 1 : 0);
    writer.blob(context);
  }
  return writer.finish();
}

/** Returns undefined if the bytes are malformed. The contexts are views. */
export function decodeBatchResults(bytes: Uint8Array): readonly AtomicItemResult[] | undefined {
  const reader = new ByteReader(bytes);
  const results: AtomicItemResult[] = [];
  while (reader.remaining > 0 && !reader.failed) {
    results.push({ existed: readFlag(reader), context: readBytes(reader) });
  }
  return reader.finished ? results : undefined;
}

function readFlag(reader: ByteReader): boolean {
  const flag = reader.u8();
  if (flag > 1) reader.fail();
  return flag === 1;
}
