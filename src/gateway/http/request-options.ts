/**
 * Converts query parameters and headers to client library options, which the library validates.
 *
 *     ?consistency=all&timeoutMs=500      the same names as in the library
 *     Gramme-Context: …                   the causal context from an earlier response
 *     If-Match: "…", If-None-Match: *     conditions on the key, whose version is an entity tag
 */
import type { CallOptions, PutOptions } from "../../client/request/call-options.ts";
import { Context } from "../../client/request/context.ts";
import { parsePrefix, parseTuple } from "../../client/request/tuple-json.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import { bytesToBinary, utf8Decode } from "../../core/base/utf8.ts";
import { isTraceparent } from "../../core/protocol/trace-context.ts";
import { HttpError } from "./http-error.ts";
import type { RouteRequest, RouteParameter } from "./route.ts";
import { NAMED_LEVELS } from "../../core/model/buckets/level.ts";
import type { PutResult } from "../../client/api/single-key.ts";

const CONTEXT_HEADER = "gramme-context";
const FENCING_TOKEN_HEADER = "gramme-fencing-token";
const RECEIPT_HEADER = "gramme-receipt";

export const RESPONSE_HEADERS: Readonly<Record<string, string>> = {
  ETag: "The version of the key, for If-Match in a linearizable bucket",
  "Gramme-Context": "The context to send with the next write to a Dynamo bucket",
  "Gramme-Receipt": "The coordinator, and the number of replicas that took part",
  "Gramme-Fencing-Token": "The fencing token of a value in a linearizable bucket",
};

export function query(
  name: string,
  valueType: RouteParameter["valueType"],
  description: string,
): RouteParameter {
  return { name, in: "query", valueType, description };
}

export const COMMON_PARAMETERS: readonly RouteParameter[] = [
  {
    ...query("consistency", "text", "Sets r and w, which only a Dynamo bucket has"),
    allowedValues: NAMED_LEVELS,
  },
  query(
    "session",
    "flag",
    "Makes later session reads reflect the data that this request reads or writes",
  ),
  query("timeoutMs", "number", "Timeout for the whole request, in milliseconds"),
  {
    name: "Gramme-Consistency",
    in: "header",
    valueType: "text",
    description: "Sets r and w, unless the query sets them",
    allowedValues: NAMED_LEVELS,
  },
  {
    name: "traceparent",
    in: "header",
    valueType: "text",
    description: "The W3C trace context",
  },
];
export const READ_QUORUM: readonly RouteParameter[] = [
  query("r", "count", "Replicas that must respond"),
  query("pr", "count", "Primary replicas (not fallbacks) that must respond"),
];
export const WRITE_QUORUM: readonly RouteParameter[] = [
  query("w", "count", "Replicas that must store the write"),
  query("pw", "count", "Primary replicas (not fallbacks) that must store the write"),
];
export const TTL: RouteParameter = query("ttlMs", "number", "Time to live, in milliseconds");
export const PREFIX: RouteParameter = query(
  "prefix",
  "text",
  "Selects the plain keys that start with this text, or the tuple keys that start with the parts " +
    'of a JSON array: ["ada"]',
);

const PRECONDITIONS: readonly RouteParameter[] = [
  {
    name: "Gramme-Context",
    in: "header",
    valueType: "text",
    description:
      "In a Dynamo bucket, replace only the values that this context of an earlier response covers",
  },
  {
    name: "If-Match",
    in: "header",
    valueType: "text",
    description: "In a linearizable bucket, write only if this is the current version",
  },
];
export const IF_NONE_MATCH: RouteParameter = {
  name: "If-None-Match",
  in: "header",
  valueType: "text",
  description: "In a linearizable bucket, `*` writes only if the key has no value",
};

export const READ_PARAMETERS: readonly RouteParameter[] = [...COMMON_PARAMETERS, ...READ_QUORUM];
export const WRITE_PARAMETERS: readonly RouteParameter[] = [
  ...COMMON_PARAMETERS,
  ...WRITE_QUORUM,
  ...PRECONDITIONS,
];

export const BUCKET: RouteParameter = {
  name: "bucket",
  in: "path",
  valueType: "text",
  description: "The bucket name: 1 to 64 characters from A-Z a-z 0-9 . _ -",
};

export const PATH_ENCODING: RouteParameter = {
  ...query("path", "text", "Set it if the bucket and key in the path are encoded as base64url"),
  allowedValues: ["base64url"],
};

export const KEY_PARAMETERS: readonly RouteParameter[] = [
  BUCKET,
  {
    name: "key",
    in: "path",
    valueType: "text",
    description: "The key: 1 to 4096 bytes, percent-encoded (write / as %2F)",
  },
  query("tuple", "flag", 'Set it if the key is a tuple, written as a JSON array: ["ada",17]'),
  PATH_ENCODING,
];

/** Returns the bucket name as a binary string, so that any invalid bytes fail name validation. */
export function bucketParam({ pathParams }: RouteRequest): string {
  return bytesToBinary(pathParams["bucket"]!);
}

export function keyParam(request: RouteRequest): UserKey {
  const key = request.pathParams["key"]!;
  return request.query["tuple"] === true ? parseTuple(utf8Decode(key) ?? "") : key;
}

/** An empty parameter selects all keys, like an empty field in gRPC. */
export function prefixParam(request: Pick<RouteRequest, "query">): UserKey | undefined {
  const text = request.query["prefix"] as string | undefined;
  return text ? parsePrefix(text) : undefined;
}

export function parseCallOptions(request: Pick<RouteRequest, "query" | "header">): CallOptions {
  const options: Record<string, unknown> = {};
  for (const name in request.query) {
    if (name === "siblings" || name === "path" || name === "tuple") continue;
    options[name] = request.query[name];
  }
  const [consistency, traceparent] = [
    request.header("gramme-consistency"),
    request.header("traceparent"),
  ];
  if (consistency !== undefined) options["consistency"] ??= consistency;
  if (isTraceparent(traceparent)) options["traceparent"] = traceparent;
  return options;
}

/** Returns the context and the conditions of a write from its headers. */
export function parsePreconditions(
  request: RouteRequest,
): Pick<PutOptions, "context" | "ifVersion" | "ifAbsent"> {
  const context = request.header(CONTEXT_HEADER);
  const version = request.header("if-match");
  const absent = request.header("if-none-match");
  if (absent !== undefined && absent !== "*") {
    throw new HttpError(
      "MALFORMED",
      "If-None-Match supports only *",
      "Remove the header, or set it to *",
    );
  }
  return {
    ...(context === undefined ? {} : { context: Context.parse(context) }),
    ...(version === undefined ? {} : { ifVersion: parseEntityTag(version) }),
    ...(absent === undefined ? {} : { ifAbsent: true }),
  };
}

/** Returns the receipt header, and the context and ETag to send with the next write. */
export function responseHeaders({
  context,
  receipt,
  version,
  fencingToken,
}: PutResult): Record<string, string> {
  const { coordinator, epoch, needed, answered, stored, hinted, siblings } = receipt;
  const receiptHeader =
    `coordinator="${coordinator}", epoch=${epoch}, needed=${needed}, answered=${answered}, ` +
    `stored=${stored}, hinted=${hinted}, siblings=${siblings}`;
  return {
    ...(version !== undefined && { etag: `"${version}"` }),
    ...(fencingToken !== undefined && { [FENCING_TOKEN_HEADER]: `${fencingToken}` }),
    [CONTEXT_HEADER]: context.toString(),
    [RECEIPT_HEADER]: receiptHeader,
  };
}

function parseEntityTag(tag: string): string {
  const match = /^"([A-Za-z0-9_-]+)"$/.exec(tag);
  if (match !== null) return match[1]!;
  const remedy = "Send the ETag of an earlier response unchanged, including the quotes";
  throw new HttpError("MALFORMED", "If-Match must contain exactly one strong entity tag", remedy);
}
