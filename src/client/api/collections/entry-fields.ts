/** Decodes the entries of a stream for applications and for tools. */
import { bytesToBinary, fromBinary, utf8Encode } from "../../../core/base/utf8.ts";
import type { Part } from "../../../core/model/crdt/part.ts";
import { decodeId, ENTRIES, fieldsOf, formatId } from "../../../core/model/crdt/stream-entries.ts";
import { type Codec, decodeWith } from "../../request/codec.ts";

/** Returns the ID in the name of an entry's part. */
export function entryIdOf(name: string): string {
  return formatId(decodeId(name.slice(ENTRIES.length)));
}

/** If a Redis client has repeated a field, its last value counts. */
export function decodeFields<V>(codec: Codec<V, never>, value: Uint8Array): Record<string, V> {
  const items = fieldsOf(value);
  const fields: [string, V][] = [];
  for (let at = 1; at < items.length; at += 2) {
    const field = fromBinary(bytesToBinary(items[at - 1]!));
    fields.push([field, decodeWith(codec, items[at]!, field)]);
  }
  return Object.fromEntries(fields);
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
      return [entryIdOf(name), utf8Encode(JSON.stringify(fields))];
    });
}
