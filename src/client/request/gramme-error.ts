/**
 * `GrammeError`, the error type of the public API, and the default remedy for each code.
 *
 * Messages name options, limits, nodes, buckets and resolvers. They never contain a value or a key,
 * because messages end up in logs.
 */
import { bytesToBinary } from "../../core/base/utf8.ts";
import type { CallFailure, ThrottleReason } from "../../core/retry/call-outcome.ts";
import type { FailureCode } from "../../core/protocol/outcomes.ts";
import { isRetryable } from "../../core/retry/retries.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { needsLinearizable } from "../../core/model/buckets/catalogue.ts";
import { bucketOf, kindOf } from "../../core/model/keys/key.ts";
import { formatUserKey, isValidKey, type Tuple } from "../../core/model/keys/tuple.ts";
import { formatVersion } from "../../core/model/crdt/key-version.ts";
import { batchKeysOf, decodeConflict } from "../../core/protocol/atomic-batch.ts";
import { brand } from "./brand.ts";

/**
 * Identifies the cause of a {@link GrammeError}. See docs/reference/errors.md for all codes. In
 * addition to the failures of nodes and connections, the client library reports these:
 *
 * - `ABORTED`: the call's signal was aborted.
 * - `TIMED_OUT`: the call ran out of time before its next request was sent.
 * - `CLOSED`: the store is closed.
 * - `OPEN_FAILED`: the store could not be opened. See `cause`.
 * - `CODEC_FAILED`: a codec could not encode or decode a value.
 * - `RESOLVER_FAILED`: a merge resolver threw.
 * - `INDEX_NOT_READY`: a secondary index is still being built.
 * - `INVALID_ARGUMENT`: a key, option or setting is invalid.
 */
export type ErrorCode =
  | FailureCode
  | "ABORTED"
  | "TIMED_OUT"
  | "CLOSED"
  | "OPEN_FAILED"
  | "CODEC_FAILED"
  | "RESOLVER_FAILED"
  | "INDEX_NOT_READY"
  | "INVALID_ARGUMENT";

/** One validation problem reported by a {@link StandardSchema}. */
export interface SchemaIssue {
  /** The schema's description. It is left out of error messages, because it may quote the value. */
  readonly message: string;
  /** The location of the problem within the value. */
  readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
}

/** Stored keys that have the same values in an index, which therefore cannot be unique. */
export interface IndexDuplicate {
  /** The value of each path of the index. */
  readonly values: readonly unknown[];
  /** The keys that have these values. There are at least two. */
  readonly keys: readonly (string | Uint8Array | Tuple)[];
}

export interface ErrorDetails {
  /** Overrides the default remedy for the code. */
  readonly remedy?: string;
  readonly retryable?: boolean;
  readonly needed?: number;
  readonly got?: number;
  readonly retryAfterMs?: number;
  readonly throttleReason?: ThrottleReason;
  readonly key?: string;
  readonly version?: string;
  readonly issues?: readonly SchemaIssue[] | undefined;
  readonly duplicates?: readonly IndexDuplicate[];
  readonly cause?: unknown;
}

/**
 * The error that the API throws or rejects with. Branch on `code` and `retryable`. The message is
 * for people, and never contains a key or a value.
 *
 * @example
 * ```ts
 * try {
 *   await locks.put("job:7", "host-1", { ifAbsent: true });
 * } catch (error) {
 *   if (!GrammeError.is(error, "CONFLICT")) throw error;
 *   console.log("another host holds the lock");
 * }
 * ```
 */
export class GrammeError extends Error {
  static {
    brand(this, "GrammeError");
  }

  /** Always "GrammeError". */
  override readonly name = "GrammeError";
  /** Identifies the cause of the error. */
  readonly code: ErrorCode;
  /** Whether the failure may be temporary and repeating the same request is safe. */
  readonly retryable: boolean;
  /** The suggested next step, which ends the message. It is empty if the problem implies it. */
  readonly remedy: string;
  /**
   * For a quorum, the number of replicas required. For a limit, the limit or the amount requested.
   */
  declare readonly needed?: number;
  /** The number that fell short of or exceeded `needed`, such as the replicas that responded. */
  declare readonly got?: number;
  /** The time in milliseconds to wait before retrying. */
  declare readonly retryAfterMs?: number;
  /**
   * Set if the client limited its own traffic. `retry-budget` means that it skipped a retry,
   * because retries are limited to 10% of requests. `throttle` means that it did not send the
   * request, because the nodes are rejecting most requests.
   */
  declare readonly throttleReason?: ThrottleReason;
  /** For `CONFLICT`, the key's current version. */
  declare readonly version?: string;
  /**
   * The affected key, such as `users/ada` or `orders/["ada",17]`. A plain key has one character
   * (0 to 255) per byte.
   */
  declare readonly key?: string;
  /**
   * For `CODEC_FAILED`, the issues that a schema has found. They may quote the value, so a printed
   * or serialized error does not show them.
   */
  declare readonly issues?: readonly SchemaIssue[];
  /**
   * For `UNIQUE_VIOLATION` from the declaration of an index, the stored duplicates. A printed or
   * serialized error does not show them.
   */
  declare readonly duplicates?: readonly IndexDuplicate[];

  /** Creates an error with the message "CODE: problem. Remedy." */
  constructor(code: ErrorCode, problem: string, details: ErrorDetails = {}) {
    const {
      remedy = REMEDIES[code],
      retryable = false,
      needed,
      got,
      retryAfterMs,
      throttleReason,
      key,
      version,
    } = details;
    const message = remedy === "" ? `${code}: ${problem}.` : `${code}: ${problem}. ${remedy}.`;
    super(message, "cause" in details ? { cause: details.cause } : {});
    this.code = code;
    this.retryable = retryable;
    this.remedy = remedy;
    // Unset fields are omitted, so that a printed error shows only the relevant ones.
    if (needed !== undefined) this.needed = needed;
    if (got !== undefined) this.got = got;
    if (retryAfterMs !== undefined) this.retryAfterMs = retryAfterMs;
    if (throttleReason !== undefined) this.throttleReason = throttleReason;
    if (key !== undefined) this.key = readableKey(key);
    if (version !== undefined) this.version = version;
    for (const name of ["issues", "duplicates"] as const) {
      if (details[name]) Object.defineProperty(this, name, { value: details[name] });
    }
  }

  /** A type guard for caught errors. If you pass `code`, the error must also have that code. */
  static is<Code extends ErrorCode = ErrorCode>(
    error: unknown,
    code?: Code,
  ): error is GrammeError & { readonly code: Code } {
    return error instanceof GrammeError && (code === undefined || error.code === code);
  }
}

export function readableKey(key: string): string {
  if (kindOf(key) === "plain" || !isValidKey(key)) return key;
  return `${bucketOf(key)}/${formatUserKey(key)}`;
}

/** Some codes have no general remedy, because their problem states what is expected. */
const REMEDIES: { readonly [Code in ErrorCode]: string } = {
  INVALID_REQUEST: "",
  CONTEXT_INVALID: "Read the key again and use the context of that read",
  VALUE_TOO_LARGE:
    "Store less data, or raise the limit named in the message (a node setting on every node)",
  TOO_MANY_SIBLINGS: "Merge the siblings with a resolver and update, or with getSiblings and put",
  QUORUM_NOT_MET:
    "Retry, and run gramme status for the cause. In a Dynamo bucket, you can also " +
    "lower the consistency level",
  OUTCOME_UNKNOWN:
    "Read the key before retrying: the write may have been stored, or may appear later",
  OVERLOADED: "Retry after retryAfterMs, with fewer concurrent requests",
  NOT_OWNER: "The layout has just changed, so retry the request",
  STALE_CALL: "Retry, and see gramme status for nodes that are slow or have a wrong clock",
  CONFLICT: "Read the key again and retry with its current version, or use transaction or update",
  DAMAGED:
    "A read repairs the key if any copy is readable. If gramme locate shows none, run " +
    "gramme repair --discard-damaged, and write the key again",
  UNAVAILABLE: "Check the addresses and that the nodes are running, then retry",
  WRONG_TYPE: "Use the operations for the key's type, or delete the key first",
  OUT_OF_MEMORY:
    "Delete keys, raise --max-memory, or add nodes. On the log engine, you can also run " +
    "gramme convert --engine rocksdb",
  DISK_FULL:
    "Enlarge the volumes. Unless the engine is lmdb, you can also delete keys or add nodes",
  KIND_MISMATCH: "",
  BUCKET_FULL: "Delete keys, or raise the limit with gramme bucket set",
  CROSS_PARTITION:
    'Split it, give its keys the same first part, such as ["ada",1] and ["ada",2], or the same ' +
    'hash tag, such as {ada}:cart and {ada}:total, or use db.group("main").bucket(…)',
  UNIQUE_VIOLATION: "Use other values, or query the index for the key that has them",
  INDEX_NOT_READY: "Wait for the index's ready(), or see gramme index list",
  NOT_A_NUMBER: "Add only to a key or field that is missing or holds a number",
  FORBIDDEN: "Use a token that permits this operation (see gramme tokens)",
  ABORTED: "A write that was already sent may still be stored, so read the key to check",
  TIMED_OUT: "Increase timeoutMs",
  CLOSED: "Open a new store",
  OPEN_FAILED: "See the error's cause",
  CODEC_FAILED: "Use the same codec for reads and writes, and see the error's cause",
  RESOLVER_FAILED: "Make the resolver handle any list of siblings, and see the error's cause",
  INVALID_ARGUMENT: "",
};

/** Refuses a feature that a Dynamo bucket lacks. */
export function kindMismatch(bucket: string, feature: string): GrammeError {
  return new GrammeError("KIND_MISMATCH", needsLinearizable(bucket, feature));
}

/** Refuses the read level of a listing in a linearizable bucket, which no coordinator checks. */
export function levelMismatch(bucket: string): GrammeError {
  const problem = `bucket ${bucket} is linearizable, so it always uses a majority of the replicas`;
  const remedy = `Remove r and consistency, or run gramme bucket set ${bucket} --kind dynamo`;
  return new GrammeError("KIND_MISMATCH", problem, { remedy });
}

/** Converts a backend failure to the error that the API caller receives. */
export function toGrammeError(failure: CallFailure, request: ClientRequest): GrammeError {
  const { code, detail, needed, got, retryAfterMs, throttled: throttleReason } = failure;
  const hasNumbers = needed !== 0 || got !== 0;
  // For other codes the numbers are a limit and an amount, and the detail explains them.
  const isQuorum = code === "QUORUM_NOT_MET" || code === "OUTCOME_UNKNOWN";
  const numbers = hasNumbers && isQuorum ? `needed ${needed}, got ${got}: ` : "";
  const repetition =
    throttleReason === "retry-budget" ? "; not retried because the retry budget is empty" : "";
  return new GrammeError(code, `${nameOf(request)} failed, ${numbers}${detail}${repetition}`, {
    retryable: isRetryable(code, request),
    ...(hasNumbers ? { needed, got } : {}),
    ...(retryAfterMs === 0 ? {} : { retryAfterMs }),
    ...(throttleReason === undefined ? {} : { throttleReason }),
    // The key of a batch's request only names its home, which depends on the layout.
    key: request.operation === "batch" ? batchKeysOf(request.body)[0]! : request.key,
    ...(code === "CONFLICT" ? conflictDetails(failure, request) : {}),
    ...(code === "VALUE_TOO_LARGE" ? largePartDetails(failure, request) : {}),
    ...(code === "OUT_OF_MEMORY" || code === "DISK_FULL" ? fullGroupDetails(failure) : {}),
  });
}

/** A conditional put or delete is sent as a batch of one item, but its caller has sent no batch. */
function nameOf({ operation, body }: ClientRequest): string {
  const items = operation === "batch" ? body.items : undefined;
  return items?.length === 1 ? items[0]!.operation : operation;
}

/** Returns the key and the current version of the first check that has failed. */
function conflictDetails({ context }: CallFailure, request: ClientRequest): ErrorDetails {
  if (request.operation !== "batch") return { version: textOf(context) };
  const [first] = decodeConflict(context) ?? [];
  const check = first && request.body.checks[first.index];
  if (first === undefined || check === undefined) return {};
  return check.bounds
    ? { key: check.key }
    : { key: check.key, version: formatVersion(first.version) };
}

/** A batch across scopes names a key of the part that is too large. No setting limits that. */
function largePartDetails({ context }: CallFailure, { operation }: ClientRequest): ErrorDetails {
  if (operation !== "batch" || context.length === 0) return {};
  const remedy = "Split it, or give its large keys the same first part or hash tag";
  return { key: bytesToBinary(context), remedy };
}

/** The context has the group of the key, if it has one. More nodes alone would then not help. */
function fullGroupDetails({ code, context }: CallFailure): ErrorDetails {
  if (context.length === 0) return {};
  const space = code === "DISK_FULL" ? "enlarge the volumes" : "raise --max-memory";
  const command = `gramme group shard ${bytesToBinary(context)} --dry-run`;
  return {
    remedy: `Delete keys, ${space}, or shard the group: ${command} says how many nodes to add`,
  };
}

/** Duplicates `Context.toString`, because importing `Context` here would create a cycle. */
function textOf(context: Uint8Array): string {
  return Buffer.from(context).toString("base64url");
}
