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
import type { WireMode } from "../backend/backstage.ts";
import { Problem } from "./problem.ts";
import type { Ask, Parameter } from "./route.ts";

export const CONTEXT_HEADER = "gramme-context";
export const RECEIPT_HEADER = "gramme-receipt";

const MODES: readonly WireMode[] = ["overwrite", "siblings", "lww", "cas"];
const LEVELS = ["one", "quorum", "all"];

function query(name: string, reading: Parameter["reading"], meaning: string): Parameter {
  return { name, in: "query", reading, meaning };
}

export const CALL: readonly Parameter[] = [
  { ...query("mode", "text", "The rule of the bucket, else overwrite"), words: MODES },
  { ...query("consistency", "text", "Sets r and w"), words: LEVELS },
  query("session", "flag", "Later reads of sessions show what this one shows or writes"),
  query("timeoutMs", "number", "For the whole request, in milliseconds"),
  {
    name: "Gramme-Consistency",
    in: "header",
    reading: "text",
    meaning: "Sets r and w, where the query does not",
    words: LEVELS,
  },
  {
    name: "traceparent",
    in: "header",
    reading: "text",
    meaning: "The W3C trace that it is part of",
  },
];
export const READ: readonly Parameter[] = [
  query("r", "count", "Owners that must answer"),
  query("pr", "count", "Of those, owners proper: no stand-ins"),
];
export const WRITE: readonly Parameter[] = [
  query("w", "count", "Owners that must hold the write"),
  query("pw", "count", "Of those, owners proper: no stand-ins"),
];
export const TTL: Parameter = query("ttlMs", "number", "For how long the value lives");
export const PREFIX: Parameter = query("prefix", "text", "Only keys that begin so");

const SEEN: readonly Parameter[] = [
  {
    name: "Gramme-Context",
    in: "header",
    reading: "text",
    meaning: "From an earlier answer: replace what that saw, and leave the rest",
  },
  {
    name: "If-Match",
    in: "header",
    reading: "text",
    meaning: "In a cas bucket: only if this version is still there, else 412",
  },
];
export const ABSENT: Parameter = {
  name: "If-None-Match",
  in: "header",
  reading: "text",
  meaning: "In a cas bucket: `*`, only if there is no value, else 412",
};

export const READING: readonly Parameter[] = [...CALL, ...READ];
export const WRITING: readonly Parameter[] = [...CALL, ...WRITE, ...SEEN];

export const BUCKET: Parameter = {
  name: "bucket",
  in: "path",
  reading: "text",
  meaning: "1 to 64 of A-Z a-z 0-9 . _ -",
};

/** What is no name is refused as one, whatever bytes it has. */
export function bucketIn({ parts }: Ask): string {
  return bytesToBinary(parts["bucket"]!);
}

/** The options of the call, and the rule of the bucket. */
export function callTerms(ask: Ask): { mode: WireMode; options: CallOptions } {
  const { mode = "overwrite" } = ask.query;
  const options: Record<string, unknown> = {};
  for (const name in ask.query) {
    if (name !== "mode" && name !== "siblings") options[name] = ask.query[name];
  }
  const [consistency, traceparent] = [ask.header("gramme-consistency"), ask.header("traceparent")];
  if (consistency !== undefined) options["consistency"] ??= consistency;
  if (isTraceparent(traceparent)) options["traceparent"] = traceparent;
  return { mode: mode as WireMode, options };
}

/** What the client has seen, for a write. */
export function seenTerms(ask: Ask): Pick<PutOptions, "context" | "ifVersion" | "ifAbsent"> {
  const context = ask.header(CONTEXT_HEADER);
  const version = ask.header("if-match");
  const absent = ask.header("if-none-match");
  if (absent !== undefined && absent !== "*") {
    throw new Problem("MALFORMED", "If-None-Match is * or not there", "Leave it out, or send *");
  }
  return {
    ...(context === undefined ? {} : { context: Context.parse(context) }),
    ...(version === undefined ? {} : { ifVersion: versionIn(version) }),
    ...(absent === undefined ? {} : { ifAbsent: true }),
  };
}

/** What an answer tells of where it comes from, and of what a next write should say. */
export function toldTerms(
  mode: WireMode,
  { context, receipt }: { readonly context: Context; readonly receipt: Receipt },
): Record<string, string> {
  const { coordinator, epoch, needed, answered, held, hinted, siblings } = receipt;
  const told =
    `coordinator="${coordinator}", epoch=${epoch}, needed=${needed}, answered=${answered}, ` +
    `held=${held}, hinted=${hinted}, siblings=${siblings}`;
  const seen = context.toString();
  if (mode === "cas") return { etag: `"${seen}"`, [RECEIPT_HEADER]: told };
  return { [CONTEXT_HEADER]: seen, [RECEIPT_HEADER]: told };
}

function versionIn(tag: string): string {
  const match = /^"([A-Za-z0-9_-]+)"$/.exec(tag);
  if (match !== null) return match[1]!;
  const hint = "Send the ETag of an earlier answer as it is";
  throw new Problem("MALFORMED", "If-Match holds one strong entity tag", hint);
}
