/**
 * The JSON Schemas of the data routes, as components of the OpenAPI document. They allow
 * further fields, so that a release can add some. `test/long/gateways/openapi.test.ts` fails if a
 * response has a field that is not listed here.
 */
import type { JsonSchema } from "@valibot/to-json-schema";
import { BUCKET_SETTINGS_CHANGE } from "../../net/admin-rules.ts";
import { STATUS_OF } from "./http-error.ts";
import { bodySchemaOf } from "./json-body.ts";
import { JSON_TYPE } from "./response.ts";
import type { BodySpec } from "./route.ts";

type Fields = Readonly<Record<string, JsonSchema>>;

export const STRING: JsonSchema = { type: "string" };
export const INTEGER: JsonSchema = { type: "integer" };
export const BOOLEAN: JsonSchema = { type: "boolean" };
export const NUMBER: JsonSchema = { type: "number" };
const NULL: JsonSchema = { type: "null" };
const BASE64: JsonSchema = { type: "string", contentEncoding: "base64" };
export const STRINGS: JsonSchema = list(STRING);

export function component(name: string): JsonSchema {
  return { $ref: `#/components/schemas/${name}` };
}

export function object(required: Fields, optional: Fields = {}): JsonSchema {
  const properties = { ...required, ...optional };
  return { type: "object", required: Object.keys(required), properties };
}

export function list(items: JsonSchema): JsonSchema {
  return { type: "array", items };
}

export function anyOf(...schemas: JsonSchema[]): JsonSchema {
  return { anyOf: schemas };
}

function nullable(schema: JsonSchema): JsonSchema {
  return anyOf(schema, NULL);
}

export function oneOf(...values: readonly string[]): JsonSchema {
  return { type: "string", enum: [...values] };
}

/** Returns fields that have the same schema. */
function all(schema: JsonSchema, ...names: readonly string[]): Fields {
  return Object.fromEntries(names.map((name) => [name, schema]));
}

function described(schema: JsonSchema, description: string): JsonSchema {
  return { ...schema, description };
}

const NAME = component("TextOrBytes");
export const KEY: Fields = { key: NAME, tuple: list(anyOf(NAME, NUMBER)) };
const VALUE = {
  value: { description: "The value, if it is JSON" },
  text: described(STRING, "The value, if it is other UTF-8 text"),
  base64: described(BASE64, "The value, if it is not UTF-8"),
};
const COLLECTION_TYPES = ["map", "set", "sorted-set", "list", "stream"];
const KEY_TYPE = oneOf("value", "counter", ...COLLECTION_TYPES);
const CONTENTS = {
  type: nullable(KEY_TYPE),
  siblings: list(object({ bytes: INTEGER }, { ...VALUE, version: STRING, writtenMs: NUMBER })),
  members: list(object({}, all(component("InspectedValue"), "name", "value"))),
  memberCount: INTEGER,
  ttlMs: nullable(NUMBER),
};

export const RESPONSE_SCHEMAS: Fields = {
  Error: object(
    {
      code: oneOf(...Object.keys(STATUS_OF)),
      message: described(STRING, "A human-readable description of the error"),
      remedy: described(STRING, "The suggested next step"),
      retryable: described(BOOLEAN, "Whether it is safe to send the same request again"),
    },
    {
      needed: described(INTEGER, "The number of replicas required, or the limit"),
      got: described(INTEGER, "The number of replicas that succeeded, or the requested amount"),
      retryAfterMs: NUMBER,
      version: described(STRING, "For a conflict: the current version"),
    },
  ),
  Failure: object({ error: component("Error") }),
  TextFailure: object({ error: described(STRING, "A message that starts with its code") }),
  TextOrBytes: anyOf(STRING, object({ base64: BASE64 })),
  Value: described(object({}, VALUE), "It has exactly one of value, text and base64"),
  Entry: described(
    object(
      {},
      { ...KEY, ...VALUE, type: KEY_TYPE, version: STRING, siblings: list(component("Value")) },
    ),
    "It has key or tuple, and at most one of value, text and base64",
  ),
  ListingEnd: object({ next: nullable(STRING) }, { error: component("Error") }),
  Member: object(
    {},
    { name: NAME, ...VALUE, score: anyOf(NUMBER, oneOf("Infinity", "-Infinity")) },
  ),
  MemberPage: object(
    {
      type: nullable(oneOf(...COLLECTION_TYPES)),
      size: INTEGER,
      members: list(component("Member")),
      next: nullable(STRING),
    },
    { rank: INTEGER },
  ),
  CollectionResult: object({ result: anyOf(NUMBER, BOOLEAN, STRING, component("Value"), NULL) }),
  BatchResult: object(
    { ok: BOOLEAN },
    {
      existed: described(BOOLEAN, "For a delete: whether the key had a value"),
      context: described(STRING, "For a put: the context to send with the next write"),
      version: described(STRING, "For a put: the version that it has written"),
      error: component("Error"),
    },
  ),
  Change: object(
    { type: oneOf("put", "delete", "expire", "collection", "gap"), cursor: STRING },
    {
      ...KEY,
      ...VALUE,
      id: STRING,
      ...all(BOOLEAN, "endsWrite", "isSnapshot"),
      position: object(all(NUMBER, "partition", "sequence", "index")),
      siblings: list(component("Value")),
      expiresAt: nullable(NUMBER),
      collection: oneOf(...COLLECTION_TYPES),
      members: list(component("Member")),
      removed: list(NAME),
    },
  ),
  FeedEvent: anyOf(
    component("Change"),
    described(object({ cursor: STRING }, { waitsFor: STRINGS }), "The events ready and heartbeat"),
    object({ lease: nullable(STRING) }),
    component("Failure"),
  ),
  InspectedValue: object({ bytes: INTEGER }, VALUE),
  InspectedKey: object({ ...CONTENTS, context: STRING }, all(STRING, "version", "next")),
  ReplicaCopy: object(
    {
      node: STRING,
      state: oneOf("live", "tombstone", "expired", "absent", "damaged", "unavailable"),
      ...all(BOOLEAN, "isPending", "isCurrent"),
    },
    {
      contents: object(CONTENTS, { hasChunks: BOOLEAN }),
      chunks: object({ compared: INTEGER, behind: INTEGER, isPartial: BOOLEAN }),
      problem: STRING,
    },
  ),
  BucketSettings: object({}, bodySchemaOf(BUCKET_SETTINGS_CHANGE).properties as Fields),
};

export function jsonBody(description: string, schema: JsonSchema): BodySpec {
  return { type: JSON_TYPE, description, schema };
}
