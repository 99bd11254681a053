/**
 * Converts the members of a collection to the JSON of an entry, and back.
 * Bytes are a string, or `{"base64":…}` if they are not UTF-8.
 *
 *     set, list    bytes
 *     map          [field, value]
 *     sorted-set   [member, score], with "inf" and "-inf" for the infinite scores
 *     stream       {id, suffix, fields} for an entry, and [name, value] for any other part
 */
import * as v from "valibot";
import { entryIdOf } from "../../client/api/collections/entry-fields.ts";
import type { CollectionType } from "../../client/api/collections/collection-reader.ts";
import { LONE_SURROGATE } from "../../client/request/codec.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { binaryToBytes, bytesToBinary, utf8Encode } from "../../core/base/utf8.ts";
import type { Part } from "../../core/model/crdt/part.ts";
import type { DataType } from "../../core/model/crdt/data-type.ts";
import { scoreOf } from "../../core/model/crdt/score.ts";
import {
  encodeFields,
  encodeId,
  ENTRIES,
  fieldsOf,
  ID_BYTES,
  matchId,
} from "../../core/model/crdt/stream-entries.ts";
import { textOrBytes } from "../../gateway/http/response.ts";

const BYTES = v.pipe(
  v.union([
    v.pipe(
      v.string(),
      v.check((text) => !LONE_SURROGATE.test(text)),
    ),
    v.strictObject({
      base64: v.pipe(
        v.string(),
        v.check((text) => Buffer.from(text, "base64").toString("base64") === text),
      ),
    }),
  ]),
  v.transform((json) => {
    return typeof json === "string"
      ? utf8Encode(json)
      : new Uint8Array(Buffer.from(json.base64, "base64"));
  }),
);
const NAME = v.pipe(
  BYTES,
  v.transform((bytes) => bytesToBinary(bytes)),
);
const PAIR = v.strictTuple([NAME, BYTES]);
const SCORE = v.pipe(
  v.union([v.pipe(v.number(), v.finite()), v.picklist(["inf", "-inf"])]),
  v.transform((score) => utf8Encode(String(score))),
);
const STREAM_ENTRY = v.pipe(
  v.strictObject({
    id: v.pipe(
      v.string(),
      v.transform((text) => matchId(text)),
      v.bigint(),
    ),
    suffix: v.pipe(v.string(), v.regex(/^[0-9a-f]{12}$/)),
    fields: v.pipe(
      v.array(BYTES),
      v.check(({ length }) => length % 2 === 0),
    ),
  }),
  v.transform(({ id, suffix, fields }): Part => {
    const name = ENTRIES + encodeId(id) + Buffer.from(suffix, "hex").toString("latin1");
    return [name, encodeFields(fields)];
  }),
);
const MEMBERS: Readonly<Record<CollectionType, v.GenericSchema<unknown, Part>>> = {
  set: v.pipe(
    NAME,
    v.transform((name): Part => [name, EMPTY_BYTES]),
  ),
  map: PAIR,
  "sorted-set": v.strictTuple([NAME, SCORE]),
  list: v.pipe(
    BYTES,
    v.transform((value): Part => ["", value]),
  ),
  stream: v.union([STREAM_ENTRY, PAIR]),
};

export function memberJson(type: CollectionType, [binary, value]: Part): string {
  if (type === "list") return JSON.stringify(textOrBytes(value));
  if (type === "stream" && binary.startsWith(ENTRIES)) {
    const suffix = Buffer.from(binary.slice(ENTRIES.length + ID_BYTES), "latin1").toString("hex");
    const fields = fieldsOf(value).map(textOrBytes);
    return JSON.stringify({ id: entryIdOf(binary), suffix, fields });
  }
  const name = textOrBytes(binaryToBytes(binary));
  if (type === "set") return JSON.stringify(name);
  if (type !== "sorted-set") return JSON.stringify([name, textOrBytes(value)]);
  const score = scoreOf(value);
  return JSON.stringify([name, Number.isFinite(score) ? score : score < 0 ? "-inf" : "inf"]);
}

/** Returns the parts for an array of members, or undefined if it is invalid. */
export function memberParts(type: CollectionType, json: unknown): readonly Part[] | undefined {
  const parsed = v.safeParse(v.array(MEMBERS[type]), json);
  return parsed.success ? parsed.output : undefined;
}

export function dataTypeFor(type: CollectionType): DataType {
  return type === "map" ? "hash" : type;
}
