/**
 * The `gramme/rich-json` entry point: a JSON codec that keeps the types that JSON lacks. superjson
 * converts the values, and its annotations are stored in the field `$types`:
 *
 *     { status: "open", at: new Date(0) }
 *     {"status":"open","at":"1970-01-01T00:00:00.000Z","$types":{"values":{"at":["Date"]},"v":1}}
 *
 * Every field therefore has the path that it has with `json()`, and a value without such types is
 * plain JSON. An annotated value that is not an object is stored in the field `$value`.
 */
import { isDeepStrictEqual } from "node:util";
import { SuperJSON, type SuperJSONResult } from "superjson";
import { type Codec, CodecRejection } from "../client/request/codec.ts";
import {
  type InputOf,
  jsonCodec,
  type JsonFormat,
  type JsonOptions,
  type OutputOf,
  type StandardSchema,
} from "../client/request/json-codec.ts";
import { without } from "../client/request/unknown-fields.ts";

/**
 * Returns a codec like `json()` that also keeps `Date`, `Map`, `Set`, `bigint`, `Uint8Array`,
 * `undefined`, `NaN` and `Infinity`. The type `V` is not checked at run time.
 *
 * @example
 * ```ts
 * const events = db.bucket("events", richJson<{ at: Date; tags: Set<string> }>());
 * ```
 */
export function richJson<V = unknown>(options?: JsonOptions<V>): Codec<V>;
/**
 * Returns a codec like `json(schema)` that also keeps the types that JSON lacks.
 *
 * @example
 * ```ts
 * const events = db.bucket("events", richJson(z.object({ at: z.date() })));
 * ```
 */
export function richJson<Schema extends StandardSchema>(
  schema: Schema,
  options?: JsonOptions,
): Codec<OutputOf<Schema>, InputOf<Schema>>;
export function richJson(
  first?: StandardSchema | JsonOptions,
  options?: JsonOptions,
): Codec<unknown> {
  return jsonCodec(FORMAT, first, options);
}

const FORMAT: JsonFormat = {
  name: "richJson",
  toJson: (value) => {
    if (value === undefined) throw new CodecRejection("undefined stands for a missing value");
    const { json, meta } = converter.serialize(value);
    const isPlain = isRecord(json) && !("$types" in json) && !("$value" in json);
    if (meta === undefined && (isPlain || !isRecord(json))) return json;
    return isPlain ? { ...json, $types: meta } : { $value: json, $types: meta ?? {} };
  },
  fromJson: (stored) => {
    if (!isRecord(stored) || !("$types" in stored)) return stored;
    const { $types: meta, ...fields } = stored;
    const json = "$value" in fields ? fields["$value"] : fields;
    return converter.deserialize({ json, meta } as SuperJSONResult, { inPlace: true });
  },
  checkReadBack: (value, read) => {
    if (isDeepStrictEqual(read, value)) return;
    // The elements of an array that a transaction has read may have a symbol property.
    const plain = without(value, () => false);
    if (isDeepStrictEqual(read, plain)) return;
    throw new CodecRejection(
      "it would be read back as another value",
      "Replace class instances and functions with plain data, and make sure that a schema or an " +
        "upgrade function leaves its own output unchanged",
    );
  },
};

/** A private instance, because an application may register other types with the shared one. */
const converter = new SuperJSON();
// By default, superjson stores bytes as an array of numbers, which is three times as large.
for (const [name, type] of [
  ["bytes", Uint8Array],
  ["Buffer", Buffer],
] as const) {
  converter.registerCustom<Uint8Array, string>(
    {
      isApplicable: (value): value is Uint8Array =>
        value instanceof Uint8Array && value.constructor === type,
      serialize: (value) => Buffer.from(value).toString("base64"),
      deserialize: (text) => {
        // Buffer.from would allocate whatever length a stored object claims.
        if (typeof text !== "string") throw new TypeError("bytes must be stored as base64");
        const bytes = Buffer.from(text, "base64");
        return type === Buffer ? bytes : new Uint8Array(bytes);
      },
    },
    name,
  );
}

function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}
