/**
 * The JSON Schemas of the responses, which the OpenAPI document lists as its components. They allow
 * further fields, so that a release can add some. `test/long/gateways/openapi.test.ts` fails if a
 * response has a field that is not listed here.
 */
import type { JsonSchema } from "@valibot/to-json-schema";
import { EVENT_LEVELS } from "../../core/node/reports/cluster-view.ts";
import { BUCKET_SETTINGS_CHANGE } from "../../net/admin-methods.ts";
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
const DIAGNOSTICS: JsonSchema = {
  type: "object",
  description: "Diagnostics, which the reference of gramme status describes",
};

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

function oneOf(...values: readonly string[]): JsonSchema {
  return { type: "string", enum: [...values] };
}

function record(values: JsonSchema): JsonSchema {
  return { type: "object", additionalProperties: values };
}

/** Returns fields that have the same schema. */
function all(schema: JsonSchema, ...names: readonly string[]): Fields {
  return Object.fromEntries(names.map((name) => [name, schema]));
}

function described(schema: JsonSchema, description: string): JsonSchema {
  return { ...schema, description };
}

const NAME = component("TextOrBytes");
const KEY = { key: NAME, tuple: list(anyOf(NAME, NUMBER)) };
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

const DATA: Fields = {
  Error: object(
    {
      code: oneOf(...Object.keys(STATUS_OF)),
      message: described(STRING, "A human-readable description of the error"),
      hint: described(STRING, "The suggested next step"),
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
  TextOrBytes: anyOf(STRING, object({ base64: BASE64 })),
  Value: described(object({}, VALUE), "It has exactly one of value, text and base64"),
  Entry: described(
    object({}, { ...KEY, ...VALUE, type: KEY_TYPE, version: STRING }),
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

const PENDING_WORK = { reason: STRING, etaMs: nullable(NUMBER) };
const COPIED = all(object(all(INTEGER, "keys", "bytes")), "copied", "total");
const DISK = nullable(object(all(INTEGER, "sizeBytes", "freeBytes")));
const LOAD = {
  ...all(NUMBER, "readsPerSecond", "writesPerSecond", "failedPerSecond", "cpuShare"),
  ...all(NUMBER, "residentBytes", "bytes", "hints"),
  ...all(nullable(NUMBER), "p50Ms", "p95Ms", "p99Ms"),
};
const HINTS = {
  ...all(INTEGER, "keys", "bytes"),
  target: STRING,
  state: oneOf("waiting", "delivering", "backing-off", "dropping"),
};
const NAMED_KEY = all(STRING, "bucket", "key");

const NODES: Fields = {
  Requests: object({
    ...all(INTEGER, "reads", "writes", "failed"),
    ...all(object({ count: INTEGER, totalMs: NUMBER }), "readLatency", "writeLatency"),
    durations: list(INTEGER),
  }),
  Journal: object({
    name: STRING,
    bytes: INTEGER,
    consumers: list(object({ name: STRING, lagMs: NUMBER })),
  }),
  NodeStatus: object({
    ...all(STRING, "id", "address", "version"),
    ...all(INTEGER, "pid", "bytes", "openRequests"),
    uptimeMs: NUMBER,
    notReady: STRINGS,
    storage: nullable(DIAGNOSTICS),
    clusterId: STRING,
    state: oneOf("waiting", "running", "stopping", "stopped"),
    ...all(INTEGER, "formatVersion", "formatMax", "clockOffsetMs", "generation", "layoutEpoch"),
    ...all(INTEGER, "keys", "hints", "clients", "residentBytes"),
    cpuMs: NUMBER,
    ...all(nullable(STRING), "restoreCheck", "certificateExpiresAt"),
    damagedKeys: STRINGS,
    requests: component("Requests"),
    journals: list(component("Journal")),
    listeners: record(STRING),
    ...all(DIAGNOSTICS, "condition", "refill", "memory", "repair", "load", "tombstones"),
    ...all(list(DIAGNOSTICS), "peers", "regionLag", "buckets", "unsharded"),
    ...all(nullable(DIAGNOSTICS), "lastTransfer", "log"),
  }),
  NodeStats: object({
    version: STRING,
    requests: component("Requests"),
    ...all(NUMBER, "uptimeMs", "pressure", "cpuMs"),
    ...all(INTEGER, "residentBytes", "memoryLimitBytes", "rowBytes", "rowBytesMax"),
    ...all(INTEGER, "openRequests", "keys", "bytes", "hints", "tombstones"),
    disk: DISK,
    refill: nullable(object({ ...PENDING_WORK, ...COPIED })),
  }),
  NodeOverview: object({
    ...all(STRING, "id", "address", "region", "zone"),
    weight: NUMBER,
    state: oneOf("up", "refilling", "waiting", "stopping", "unreachable", "down"),
    lastSeenMs: nullable(NUMBER),
    stats: nullable(component("NodeStats")),
  }),
  Problem: object(
    {
      ...all(STRING, "id", "code", "level", "message", "nextStep", "alert"),
      nodes: STRINGS,
      share: NUMBER,
    },
    { replacement: STRING },
  ),
  Transfer: object({
    ...all(INTEGER, "partition", "rows", "bytes"),
    from: nullable(STRING),
    to: STRING,
  }),
  LayoutChange: object({
    ...PENDING_WORK,
    ...COPIED,
    id: INTEGER,
    isPaused: BOOLEAN,
    ...all(STRINGS, "joining", "leaving"),
    stages: object(all(INTEGER, "waiting", "transferring", "draining", "moved")),
    transfers: list(component("Transfer")),
  }),
  Region: object({
    name: STRING,
    ...all(INTEGER, "replicas", "nodes", "nodesUp", "partitionsWithoutQuorum"),
    lagMs: nullable(NUMBER),
  }),
  Cluster: object({
    ...all(STRING, "clusterId", "servedBy"),
    ...all(INTEGER, "time", "epoch", "replicas", "quorum", "partitionCount"),
    verdict: object({ level: oneOf("healthy", "degraded", "unavailable"), headline: STRING }),
    problems: list(component("Problem")),
    totals: object({
      ...all(NUMBER, "availability", "requests", "failedRequests", "storedBytes"),
      ...all(nullable(NUMBER), "meanReadMs", "meanWriteMs", "cacheHitRate"),
    }),
    unavailablePartitions: list(INTEGER),
    regions: list(component("Region")),
    nodes: list(component("NodeOverview")),
    linksDown: list(STRINGS),
    hints: list(object({ ...PENDING_WORK, ...HINTS, holders: STRINGS })),
    repair: object({
      ...PENDING_WORK,
      ...all(INTEGER, "pairs", "verified", "pending"),
      verifiedMs: list(nullable(NUMBER)),
    }),
    tombstones: object({ ...PENDING_WORK, count: INTEGER }),
    journals: list(component("Journal")),
    backupAgeMs: nullable(NUMBER),
    change: nullable(component("LayoutChange")),
    bucketMoves: list(object({ bucket: STRING, isSharded: BOOLEAN, ...COPIED })),
  }),
  Event: object({
    time: NUMBER,
    level: oneOf(...EVENT_LEVELS),
    ...all(STRING, "node", "kind", "message"),
  }),
  Events: object({ events: list(component("Event")), ...all(STRINGS, "kinds", "unreachable") }),
  History: object({
    samples: list(object({ time: NUMBER, ...LOAD })),
    nodes: list(object({ id: STRING, ...LOAD })),
    unreachable: STRINGS,
  }),
  SlowRequest: object({
    ...NAMED_KEY,
    ...all(STRING, "node", "operation", "outcome"),
    ...all(NUMBER, "time", "elapsedMs"),
    client: object(all(STRING, "protocol", "address"), all(STRING, "token", "name", "command")),
    spent: list(object({ cause: STRING, ms: NUMBER, nodes: STRINGS })),
  }),
  Top: object({
    hotKeys: list(
      object({ ...NAMED_KEY, ...all(NUMBER, "readsPerSecond", "writesPerSecond"), nodes: STRINGS }),
    ),
    largeKeys: list(object({ ...NAMED_KEY, bytes: INTEGER, nodes: STRINGS })),
    slowRequests: list(component("SlowRequest")),
    ...all(NUMBER, "surveyedShare", "surveyAgeMs", "slowRequestCount"),
    unreachable: STRINGS,
  }),
  KeyLocation: object({
    ...all(INTEGER, "slot", "partition"),
    position: NUMBER,
    ...all(STRINGS, "replicas", "pending", "fallbacks"),
  }),
  Hints: object({
    isCounted: BOOLEAN,
    targets: list(object({ ...HINTS, rowsPerSecond: NUMBER }, { downMs: NUMBER })),
  }),
  RemainingWork: object({ remaining: INTEGER }, { unreachable: STRINGS }),
};

const PLACEMENT = {
  strategy: STRING,
  ...all(INTEGER, "virtualNodes", "replicas"),
  owners: list(STRINGS),
};

const LAYOUTS: Fields = {
  LayoutNode: object({
    ...all(STRING, "id", "address", "zone", "region"),
    ...all(INTEGER, "partitions", "preferred"),
    ...all(NUMBER, "weight", "share"),
  }),
  Layout: object({
    ...PLACEMENT,
    ...all(STRING, "clusterId", "fingerprint"),
    ...all(INTEGER, "epoch", "partitionCount"),
    regionReplicas: record(INTEGER),
    nodes: list(component("LayoutNode")),
    maxOverMean: NUMBER,
    change: nullable(
      object({
        ...PLACEMENT,
        ...all(INTEGER, "moved", "partitions"),
        leaving: STRINGS,
        isPaused: BOOLEAN,
      }),
    ),
  }),
  LayoutPlan: object({
    ...all(INTEGER, "epoch", "moved", "movedMin"),
    ...all(NUMBER, "movedBytes", "etaMs"),
    isNoop: BOOLEAN,
    members: list(
      object({
        id: STRING,
        ...all(INTEGER, "before", "after", "gained", "lost"),
        incomingBytes: NUMBER,
      }),
    ),
    risks: STRINGS,
  }),
  CommittedEpoch: object({ epoch: INTEGER }),
};

export const RESPONSE_SCHEMAS: Fields = { ...DATA, ...NODES, ...LAYOUTS };

export function jsonBody(description: string, schema: JsonSchema): BodySpec {
  return { type: JSON_TYPE, description, schema };
}
