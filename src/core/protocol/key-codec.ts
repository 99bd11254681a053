/**
 * The wire encoding of a key: its length, then one byte for each character of the binary string.
 *
 *     0c 63 61 72 74 73 2f 75 73 65 72 3a 37        "carts/user:7"
 *
 * The reader validates the bytes in one pass and allocates a string only for a valid key.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { decodeBinaryString } from "../base/bytes.ts";
import type { Key } from "../model/ring/key.ts";
import { BUCKET_LENGTH_MAX, USER_KEY_BYTES_MAX } from "../model/ring/key.ts";
import { isBucketName } from "./field-codec.ts";

const SLASH = 0x2f;
const NO_KEY = "" as Key;

export function writeKey(writer: ByteWriter, key: Key): void {
  writer.binary(key);
}

/** Reads a key. Invalid bytes fail the reader. */
export function readKey(reader: ByteReader): Key {
  const length = reader.varint();
  const start = reader.offset;
  const end = start + length;
  if (end > reader.end || !isKey(reader.bytes, start, end)) {
    reader.fail();
    return NO_KEY;
  }
  reader.offset = end;
  return decodeBinaryString(reader.bytes, start, end) as Key;
}

function isKey(bytes: Uint8Array, start: number, end: number): boolean {
  const bucketEndMax = Math.min(end, start + BUCKET_LENGTH_MAX + 1);
  let slash = start;
  while (slash < bucketEndMax && bytes[slash] !== SLASH) slash++;
  if (slash === bucketEndMax || !isBucketName(bytes, start, slash)) return false;
  const userKeyBytes = end - slash - 1;
  return userKeyBytes >= 1 && userKeyBytes <= USER_KEY_BYTES_MAX;
}
