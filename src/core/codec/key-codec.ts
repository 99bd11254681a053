/**
 * The wire encoding of a key: its length, then one byte for each character of the binary string.
 *
 *     0c 63 61 72 74 73 2f 75 73 65 72 3a 37        "carts/user:7"
 *
 * The reader validates a plain key in one pass, before it allocates a string.
 */
import { ByteReader, ByteWriter, decodeBinaryString } from "../base/bytes.ts";
import type { Key } from "../model/keys/key.ts";
import {
  BUCKET_LENGTH_MAX,
  bucketOf,
  checkKey,
  isKeyspace,
  kindOf,
  isOrderedMark,
  KEY_BYTES_MAX,
  USER_KEY_BYTES_MAX,
} from "../model/keys/key.ts";
import { isValidKey } from "../model/keys/tuple.ts";
import { isBucketName } from "./field-codec.ts";

const SLASH = 0x2f;
const NO_KEY = "" as Key;

export function writeKey(writer: ByteWriter, key: Key): void {
  writer.binary(key);
}

/** Reads a key of any kind. Invalid bytes fail the reader. */
export function readKey(reader: ByteReader): Key {
  return readKeyOrPrefix(reader, false);
}

/** Like `readKey`. The prefix of a range may also be the keyspace of plain keys or tuple keys. */
export function readKeyOrPrefix(reader: ByteReader, isPrefix: boolean): Key {
  const length = reader.varint();
  const start = reader.offset;
  const end = start + length;
  const key =
    end > reader.end ? undefined : (isPrefix ? decodePrefix : decodeKey)(reader.bytes, start, end);
  if (key === undefined) {
    reader.fail();
    return NO_KEY;
  }
  reader.offset = end;
  return key;
}

function decodePrefix(bytes: Uint8Array, start: number, end: number): Key | undefined {
  const key = decodeKey(bytes, start, end);
  if (key !== undefined || end - start > KEY_BYTES_MAX) return key;
  const name = decodeBinaryString(bytes, start, end);
  if (!isKeyspace(name) || kindOf(name) === "chunk") return undefined;
  return checkKey(bucketOf(name), "any") === undefined ? (name as Key) : undefined;
}

function decodeKey(bytes: Uint8Array, start: number, end: number): Key | undefined {
  const keyspaceEndMax = Math.min(end, start + BUCKET_LENGTH_MAX + 2);
  let slash = start;
  while (slash < keyspaceEndMax && bytes[slash] !== SLASH) slash++;
  if (slash === keyspaceEndMax || slash === start) return undefined;
  if (isOrderedMark(bytes[slash - 1]!)) {
    if (end - start > KEY_BYTES_MAX) return undefined;
    const key = decodeBinaryString(bytes, start, end);
    return isValidKey(key) ? key : undefined;
  }
  const userKeyBytes = end - slash - 1;
  if (slash - start > BUCKET_LENGTH_MAX || !isBucketName(bytes, start, slash)) return undefined;
  if (userKeyBytes < 1 || userKeyBytes > USER_KEY_BYTES_MAX) return undefined;
  return decodeBinaryString(bytes, start, end) as Key;
}

export function encodeKeys(keys: readonly Key[]): Uint8Array {
  const writer = new ByteWriter();
  for (const key of keys) writeKey(writer, key);
  return writer.finish();
}

export function decodeKeys(bytes: Uint8Array): Key[] | undefined {
  const reader = new ByteReader(bytes);
  const keys: Key[] = [];
  while (reader.remaining > 0 && !reader.failed) keys.push(readKey(reader));
  return reader.failed ? undefined : keys;
}
