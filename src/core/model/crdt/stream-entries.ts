/**
 * The entries of a stream, which are some of its parts. `stream-editor.ts` lists the others.
 *
 *     name     "e" │ milliseconds u64 │ sequence u64 │ 6 random bytes
 *     value    the fields and their values, each after its length
 *
 * In memory, the ID `ms-seq` is one 128-bit integer, with the milliseconds in its upper half.
 */
import { ByteReader, ByteWriter, decodeBinaryString } from "../../base/bytes.ts";
import type { PartRange } from "./part-range.ts";

export type NameRange = Extract<PartRange, { by: "name" }>;

export const ENTRIES = "e";
export const SEQUENCES: bigint = 1n << 64n;
export const ID_MAX: bigint = SEQUENCES * SEQUENCES - 1n;
export const ID_BYTES = 16;
const ID_SCRATCH = new Uint8Array(ID_BYTES);
const ID_WORDS = new DataView(ID_SCRATCH.buffer);
const ID_TEXT_MAX = 127;
const ID_TEXT = /^\s*\+?(\d+)(?:-\s*\+?(\d+))?$/;

export function formatId(id: bigint): string {
  return `${id >> 64n}-${BigInt.asUintN(64, id)}`;
}

/** Returns undefined unless the text is `ms` or `ms-seq`. */
export function matchId(text: string, missingSequence = 0n): bigint | undefined {
  const match = text.length > ID_TEXT_MAX ? null : ID_TEXT.exec(text);
  if (match === null) return undefined;
  const [ms, sequence] = [BigInt(match[1]!), BigInt(match[2] ?? missingSequence)];
  return ms < SEQUENCES && sequence < SEQUENCES ? ms * SEQUENCES + sequence : undefined;
}

/** Returns a binary string that sorts like the ID. */
export function encodeId(id: bigint): string {
  ID_WORDS.setBigUint64(0, id >> 64n);
  ID_WORDS.setBigUint64(8, id);
  return decodeBinaryString(ID_SCRATCH, 0, ID_BYTES);
}

/** Reads the ID at the start of a binary string. */
export function decodeId(name: string): bigint {
  for (let at = 0; at < ID_BYTES; at++) ID_SCRATCH[at] = at < name.length ? name.charCodeAt(at) : 0;
  return (ID_WORDS.getBigUint64(0) << 64n) | ID_WORDS.getBigUint64(8);
}

/** Returns the range of all names with a prefix, which must end with an ASCII character. */
export function section(prefix: string): NameRange {
  const end = prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1);
  return { by: "name", min: { name: prefix }, max: { name: end, isOpen: true } };
}

/** Returns the range of the names that consist of the prefix and an ID with `from <= ID <= to`. */
export function idRange(prefix: string, from: bigint, to: bigint): NameRange {
  const all = section(prefix);
  const boundAt = (id: bigint) => (id > ID_MAX ? all.max!.name : prefix + encodeId(id));
  return { ...all, min: { name: boundAt(from) }, max: { name: boundAt(to + 1n), isOpen: true } };
}

/** Returns the value of an entry. Fields and their values alternate. */
export function encodeFields(fields: readonly Uint8Array[]): Uint8Array {
  const writer = new ByteWriter();
  for (const field of fields) writer.blob(field);
  return writer.finish();
}

export function fieldsOf(value: Uint8Array, countMax: number = Infinity): readonly Uint8Array[] {
  const reader = new ByteReader(value);
  const fields: Uint8Array[] = [];
  while (reader.remaining > 0 && !reader.failed && fields.length < countMax) {
    fields.push(reader.blob());
  }
  return fields;
}
