/**
 * The entries of a stream, which are some of its parts. The Redis gateway defines the others.
 *
 *     name     "e" │ milliseconds u64 │ sequence u64 │ 6 random bytes
 *     value    the fields and their values, each after its length
 *
 * In memory, the ID `ms-seq` is one 128-bit integer, with the milliseconds in its upper half.
 */
import { ByteReader } from "../../../core/base/bytes.ts";
import { utf8Encode } from "../../../core/base/utf8.ts";
import type { Part } from "../../../core/model/crdt/answer.ts";
import type { PartRange } from "../../../core/model/crdt/selection.ts";

export type NameRange = Extract<PartRange, { by: "name" }>;

export const ENTRIES = "e";
export const SEQUENCES: bigint = 2n ** 64n;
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
  return Buffer.from(id.toString(16).padStart(2 * ID_BYTES, "0"), "hex").toString("latin1");
}

/** Reads the ID at the start of a binary string. */
export function decodeId(name: string): bigint {
  return BigInt(`0x0${Buffer.from(name, "latin1").toString("hex", 0, ID_BYTES)}`);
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

export function fieldsOf(value: Uint8Array): readonly Uint8Array[] {
  const reader = new ByteReader(value);
  const fields: Uint8Array[] = [];
  while (reader.remaining > 0 && !reader.failed) fields.push(reader.blob());
  return fields;
}

/**
 * Returns the entries among the parts as tools show them: the ID, and the fields and values as a
 * JSON array. Bytes that are not UTF-8 appear as `{"base64": …}`.
 */
export function readableEntries(parts: readonly Part[]): readonly Part[] {
  return parts
    .filter(([name]) => name.startsWith(ENTRIES))
    .map(([name, value]) => {
      const fields = fieldsOf(value).map((field) => {
        const bytes = Buffer.from(field);
        const text = bytes.toString();
        return bytes.equals(Buffer.from(text)) ? text : { base64: bytes.toString("base64") };
      });
      return [formatId(decodeId(name.slice(ENTRIES.length))), utf8Encode(JSON.stringify(fields))];
    });
}
