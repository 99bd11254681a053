/**
 * What a request over HTTP may say beside its key and value, and how that becomes the options of
 * the client library, which checks them.
 *
 *     ?consistency=all&timeoutMs=500      the names of the library
 *     Gramme-Context: …                   what the client has seen: see client/context.ts
 *     If-Match: "…", If-None-Match: *     in cas buckets, whose versions are entity tags
 */
import type { CallOptions, PutOptions } from "../../client/request/call-options.ts";
import { Context } from "../../client/request/context.ts";
import type { Receipt } from "../../client/request/receipt.ts";
import { bytesToBinary } from "../../core/base/utf8.ts";
import { isTraceparent } from "../../core/base/trace-context.ts";
import type { WireMode } from "../backend/gateway-backend.ts";
import { HttpError } from "./http-error.ts";
import type { RouteRequest, RouteParameter } from "./route.ts";

export const CONTEXT_HEADER = "gramme-context";
export const RECEIPT_HEADER = "gramme-receipt";

const MODES: readonly WireMode[] = ["overwrite", "siblings", "lww", "cas"];
const LEVELS = ["one", "quorum", "all"];

function query(
  name: string,
  valueType: RouteParameter["valueType"],
  description: string,
): RouteParameter {
  return { name, in: "query", valueType, description };
}

export const COMMON_PARAMETERS: readonly RouteParameter[] = [
  { ...query("mode", "text", "The rule of the bucket, else overwrite"), allowedValues: MODES },
  { ...query("consistency", "text", "Sets r and w"), allowedValues: LEVELS },
  query("session", "flag", "Later reads of sessions show what this one shows or writes"),
  query("timeoutMs", "number", "For the whole request, in milliseconds"),
  {
    name: "Gramme-Consistency",
    in: "header",
    valueType: "text",
    description: "Sets r and w, where the query does not",
    allowedValues: LEVELS,
  },
  {
    name: "traceparent",
    in: "header",
    valueType: "text",
    description: "The W3C trace that it is part of",
  },
];
export const READ_QUORUM: readonly RouteParameter[] = [
  query("r", "count", "Owners that must answer"),
  query("pr", "count", "Of those, owners proper: no stand-ins"),
];
export const WRITE_QUORUM: readonly RouteParameter[] = [
  query("w", "count", "Owners that must hold the write"),
  query("pw", "count", "Of those, owners proper: no stand-ins"),
];
export const TTL: RouteParameter = query("ttlMs", "number", "For how long the value lives");
export const PREFIX: RouteParameter = query("prefix", "text", "Only keys that begin so");

const PRECONDITIONS: readonly RouteParameter[] = [
  {
    name: "Gramme-Context",
    in: "header",
    valueType: "text",
    description: "From an earlier answer: replace what that saw, and leave the rest",
  },
  {
    name: "If-Match",
    in: "header",
    valueType: "text",
    description: "In a cas bucket: only if this version is still there, else 412",
  },
];
export const IF_NONE_MATCH: RouteParameter = {
  name: "If-None-Match",
  in: "header",
  valueType: "text",
  description: "In a cas bucket: `*`, only if there is no value, else 412",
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
  description: "1 to 64 of A-Z a-z 0-9 . _ -",
};

/** What is no name is refused as one, whatever bytes it has. */
export function bucketParam({ pathParams }: RouteRequest): string {
  return bytesToBinary(pathParams["bucket"]!);
}

/** The options of the call, and the rule of the bucket. */
export function parseCallOptions(request: RouteRequest): { mode: WireMode; options: CallOptions } {
  const { mode = "overwrite" } = request.query;
  const options: Record<string, unknown> = {};
  for (const name in request.query) {
    if (name !== "mode" && name !== "siblings") options[name] = request.query[name];
  }
  const [consistency, traceparent] = [
    request.header("gramme-consistency"),
    request.header("traceparent"),
  ];
  if (consistency !== undefined) options["consistency"] ??= consistency;
  if (isTraceparent(traceparent)) options["traceparent"] = traceparent;
  return { mode: mode as WireMode, options };
}

/** What the client has seen, for a write. */
export function parsePreconditions(
  request: RouteRequest,
): Pick<PutOptions, "context" | "ifVersion" | "ifAbsent"> {
  const context = request.header(CONTEXT_HEADER);
  const version = request.header("if-match");
  const absent = request.header("if-none-match");
  if (absent !== undefined && absent !== "*") {
    throw new HttpError("MALFORMED", "If-None-Match is * or not there", "Leave it out, or send *");
  }
  return {
    ...(context === undefined ? {} : { context: Context.parse(context) }),
    ...(version === undefined ? {} : { ifVersion: parseEntityTag(version) }),
    ...(absent === undefined ? {} : { ifAbsent: true }),
  };
}

/** What an answer tells of where it comes from, and of what a next write should say. */
export function responseHeaders(
  mode: WireMode,
  { context, receipt }: { readonly context: Context; readonly receipt: Receipt },
): Record<string, string> {
  const { coordinator, epoch, needed, answered, stored, hinted, siblings } = receipt;
  const receiptHeader =
    `coordinator="${coordinator}", epoch=${epoch}, needed=${needed}, answered=${answered}, ` +
    `stored=${stored}, hinted=${hinted}, siblings=${siblings}`;
  const token = context.toString();
  if (mode === "cas") return { etag: `"${token}"`, [RECEIPT_HEADER]: receiptHeader };
  return { [CONTEXT_HEADER]: token, [RECEIPT_HEADER]: receiptHeader };
}

function parseEntityTag(tag: string): string {
  const match = /^"([A-Za-z0-9_-]+)"$/.exec(tag);
  if (match !== null) return match[1]!;
  const hint = "Send the ETag of an earlier answer as it is";
  throw new HttpError("MALFORMED", "If-Match holds one strong entity tag", hint);
}
