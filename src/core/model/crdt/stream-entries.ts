/**
 * The entries of a stream, which are some of its parts. `stream-editor.ts` lists the others.
 *
 *     name     "e" │ milliseconds u64 │ sequence u64 │ 6 random bytes
 *     value    the fields and their values, each after its length
 *
 * In memory, the ID `ms-seq` is one 128-bit integer, with the milliseconds in its upper half.
 */
import { ByteReader, ByteWriter } from "../../base/bytes.ts";
import type { PartRange } from "./part-range.ts";

export type NameRange = Extract<PartRange, { by: "name" }>;

export const ENTRIES = "e";
export const SEQUENCES: bigint = 1n << 64n;
export const ID_MAX: bigint = SEQUENCES * SEQUENCES - 1n;
export const ID_BYTES = 16;
const ID_TEXT_MAX = 127;
const ID_TEXT = /^\s*\+?(\d+)(?:-\s*\+?(\d+))?$/;

export function formatId(id: bigint): string {
  return `${id / SEQUENCES}-${id % SEQUENCES}`;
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
  let name = "";
  for (let shift = 96n; shift >= 0n; shift -= 32n) {
    const word = Number(BigInt.asUintN(32, id >> shift));
    name += String.fromCharCode(
      word >>> 24,
      (word >>> 16) & 0xff,
      (word >>> 8) & 0xff,
      word & 0xff,
    );
  }
  return name;
}

/** Reads the ID at the start of a binary string. */
export function decodeId(name: string): bigint {
  let id = 0n;
  for (let at = 0; at < ID_BYTES; at += 4) {
    const byte = (offset: number): number => name.charCodeAt(at + offset);
    id = (id << 32n) | BigInt(((byte(0) << 24) | (byte(1) << 16) | (byte(2) << 8) | byte(3)) >>> 0);
  }
  return id;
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
