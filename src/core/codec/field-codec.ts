/**
 * Encodings of the non-integer fields of wire frames.
 *
 *     name    03 6e 6f 64     a node or cluster ID: 1 to 64 characters of A-Z a-z 0-9 . _ - ~
 *     text    03 6e c3 a9     human-readable UTF-8, with a size limit for each field
 *     bytes   02 00 ff        a length followed by that many bytes
 *     rest    00 ff           all bytes up to the end of the frame
 *
 * Byte fields are returned as views into the frame. A name is validated before it is converted to a
 * string. It has the same alphabet as node IDs, so it is safe to log without
 * escaping even if it comes from an untrusted sender. A malformed field fails the reader and is
 * returned as empty.
 */
import type { ByteReader, ByteWriter } from "../base/bytes.ts";
import { decodeBinaryString, EMPTY_BYTES } from "../base/bytes.ts";
import { utf8Decode, utf8Encode } from "../base/utf8.ts";

const NAME_BYTES_MAX = 64;

const BUCKET_CHARACTERS = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-";
/** Lookup tables with 1 for each byte that is allowed. */
const BUCKET_ALPHABET: Uint8Array = alphabetOf(BUCKET_CHARACTERS);
const NAME_ALPHABET: Uint8Array = alphabetOf(`${BUCKET_CHARACTERS}~`);

export function isBucketName(bytes: Uint8Array, start: number, end: number): boolean {
  return isName(BUCKET_ALPHABET, bytes, start, end);
}

function isName(alphabet: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  if (end === start || end - start > NAME_BYTES_MAX) return false;
  for (let at = start; at < end; at++) if (alphabet[bytes[at]!] === 0) return false;
  return true;
}

export function readName(reader: ByteReader): string {
  const length = reader.varint();
  const start = reader.offset;
  const end = start + length;
  if (end > reader.end || !isName(NAME_ALPHABET, reader.bytes, start, end)) {
    reader.fail();
    return "";
  }
  reader.offset = end;
  return decodeBinaryString(reader.bytes, start, end);
}

/** Reads an optional name. A length of 0 means that it is absent. */
export function readNameOrNone(reader: ByteReader): string {
  if (reader.remaining > 0 && reader.bytes[reader.offset] === 0) {
    reader.offset++;
    return "";
  }
  return readName(reader);
}

/** Writes the text, truncated at a character boundary to at most `bytesMax` bytes. */
export function writeText(writer: ByteWriter, text: string, bytesMax: number): void {
  const bytes = utf8Encode(text);
  let end = Math.min(bytes.length, bytesMax);
  while (end < bytes.length && (bytes[end]! & 0xc0) === 0x80) end--;
  writer.blob(end === bytes.length ? bytes : bytes.subarray(0, end));
}

export function readText(reader: ByteReader, bytesMax: number): string {
  const length = reader.varint();
  const start = reader.offset;
  const end = start + length;
  const fits = length <= bytesMax && end <= reader.end;
  const text = fits ? utf8Decode(reader.bytes, start, end) : undefined;
  if (text === undefined) {
    reader.fail();
    return "";
  }
  reader.offset = end;
  return text;
}

/**
 * Returns a shared array for empty fields, because most requests have no context and creating a
 * view is slow.
 */
export function readBytes(reader: ByteReader): Uint8Array {
  const length = reader.varint();
  return length === 0 ? EMPTY_BYTES : reader.raw(length);
}

export function readRest(reader: ByteReader): Uint8Array {
  const length = reader.remaining;
  return length === 0 ? EMPTY_BYTES : reader.raw(length);
}

function alphabetOf(characters: string): Uint8Array {
  const table = new Uint8Array(256);
  for (let i = 0; i < characters.length; i++) table[characters.charCodeAt(i)] = 1;
  return table;
}
