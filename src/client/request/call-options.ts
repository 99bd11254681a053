/**
 * The per-call options of the public API, and their validation.
 *
 * Unknown and invalid options are rejected by name, because a silently ignored option is an
 * expensive bug to find.
 */
import { type ClientRequest, type Level, TTL_MS_MAX } from "../../core/protocol/requests.ts";
import type { Context } from "./context.ts";
import { kindOf } from "./codec.ts";
import { GrammeError } from "./gramme-error.ts";
import { isTraceparent } from "../../core/protocol/trace-context.ts";
import {
  isNamedLevel,
  NAMED_LEVELS_TEXT,
  type NamedLevel,
} from "../../core/model/buckets/level.ts";

/**
 * A number of replicas: an integer from 1 to 16, `"one"`, `"quorum"` (a majority) or `"all"`. In a
 * cluster with regions, `"local-one"` and `"local-quorum"` count only the replicas in the region of
 * the node that receives the call, and `"each-quorum"` needs a majority in every region.
 */
export type ConsistencyLevel = number | NamedLevel;

/** Options that every request accepts. They apply to one call only. */
export interface CallOptions {
  /** Aborts the call with `ABORTED`. A write that was already sent may still be stored. */
  readonly signal?: AbortSignal | undefined;
  /**
   * The time limit in milliseconds for the whole call, including its queueing and retries, at most
   * 600,000. By default a call is retried for 10 seconds.
   */
  readonly timeoutMs?: number | undefined;
  /**
   * The maximum number of retries after a failure that is safe to retry, from 0 to 100. By default
   * only time limits them.
   * It also limits how often `transaction` and `update` restart after a conflict, where the
   * default is 100.
   */
  readonly retries?: number | undefined;
  /** Sets both `r` and `w`. An explicit `r` or `w` takes precedence. */
  readonly consistency?: NamedLevel | undefined;
  /**
   * Guarantees that a session read sees every value that an earlier session read returned or an
   * earlier session write stored, from any client. The call needs a majority of the primary
   * replicas, and a read waits until a majority has stored its result.
   */
  readonly session?: boolean | undefined;
  /** The W3C `traceparent` header of the call. The default is the active OpenTelemetry span. */
  readonly traceparent?: string | undefined;
}

/** Options for reads. */
export interface GetOptions extends CallOptions {
  /** The number of replicas that must respond. The default is the node's `request.r`. */
  readonly r?: ConsistencyLevel | undefined;
  /** The number of responses that must come from primary replicas instead of fallbacks. */
  readonly pr?: ConsistencyLevel | undefined;
}

interface WriteOptions extends CallOptions {
  /** The number of nodes that must store the write. The default is the node's `request.w`. */
  readonly w?: ConsistencyLevel | undefined;
  /** The number of those nodes that must be primary replicas instead of fallbacks. */
  readonly pw?: ConsistencyLevel | undefined;
}

interface TtlOptions {
  /** The value's time to live in milliseconds. By default it does not expire. */
  readonly ttlMs?: number | undefined;
}

interface ContextOptions {
  /**
   * The context of an earlier read or write. The write replaces the values that the context covers,
   * and concurrent values remain as siblings.
   */
  readonly context?: Context | undefined;
}

interface SiblingOptions {
  /**
   * Lets a handle with a resolver put a value without a context. The value replaces nothing, and
   * becomes one more sibling of its key until an `update` replaces them.
   */
  readonly asSibling?: boolean | undefined;
}

interface VersionOptions {
  /**
   * Fails with `CONFLICT` unless the key still has this version. Undefined is rejected, because a
   * missing version must not turn into an unconditional write.
   */
  readonly ifVersion?: string;
}

/** Options for {@link Bucket.put}. */
export interface PutOptions
  extends WriteOptions, ContextOptions, SiblingOptions, VersionOptions, TtlOptions {
  /** Fails with `CONFLICT` if the key exists. It excludes `ifVersion`. */
  readonly ifAbsent?: boolean | undefined;
}

/**
 * Options for {@link Bucket.delete}. Without a context, a delete first reads from `r` replicas to
 * find the values to delete.
 */
export interface DeleteOptions extends GetOptions, WriteOptions, ContextOptions, VersionOptions {}

/** Options for {@link Bucket.touch} and {@link Bucket.clear}, which both read and write. */
export interface ReadWriteOptions extends GetOptions, WriteOptions {}

/** Options for {@link Bucket.batch}. `ttlMs` applies to the puts that do not set their own. */
export interface BatchOptions extends ReadWriteOptions, SiblingOptions, TtlOptions {}

/** Options for {@link LinearizableBucket.transaction}. */
export type TransactionOptions = Omit<CallOptions, "consistency" | "session">;

/** Options for {@link LinearizableBucket.update} and {@link MergingBucket.update}. */
export interface UpdateOptions extends ReadWriteOptions {
  /** A new time to live in milliseconds, or `Infinity` for none. By default the expiry is kept. */
  readonly ttlMs?: number | undefined;
}

/** Options for mutations of counters and collections. */
export interface ChangeOptions extends WriteOptions {}

/** The union of all options, used for validation. */
export type AnyOptions = DeleteOptions & PutOptions;

const RETRIES_MAX = 100;
const TIMEOUT_MS_MAX = 600_000;
const COUNT_MAX = 16;
const NONE: AnyOptions = {};

type CallName =
  | "get"
  | "put"
  | "delete"
  | "update"
  | "transaction"
  | "batch"
  | "atomicBatch"
  | "touch"
  | "clear"
  | "mutate"
  | "add"
  | "append";
type OptionName = keyof AnyOptions;

const CALL: readonly OptionName[] = [
  "signal",
  "timeoutMs",
  "retries",
  "consistency",
  "session",
  "traceparent",
];
const READ: readonly OptionName[] = ["r", "pr"];
const WRITE: readonly OptionName[] = ["w", "pw"];
const GET: ReadonlySet<string> = new Set<OptionName>([...CALL, ...READ]);
const PUT: ReadonlySet<string> = new Set<OptionName>([
  ...CALL,
  ...WRITE,
  "context",
  "asSibling",
  "ifVersion",
  "ifAbsent",
  "ttlMs",
]);
const DELETE: ReadonlySet<string> = new Set<OptionName>([
  ...CALL,
  ...READ,
  ...WRITE,
  "context",
  "ifVersion",
]);
const READ_WRITE: ReadonlySet<string> = new Set<OptionName>([...CALL, ...READ, ...WRITE]);
const CHANGE: ReadonlySet<string> = new Set<OptionName>([...CALL, ...WRITE]);
const KNOWN: { readonly [Name in CallName]: ReadonlySet<string> } = {
  get: GET,
  put: PUT,
  delete: DELETE,
  update: new Set([...READ_WRITE, "ttlMs"]),
  batch: new Set([...READ_WRITE, "ttlMs", "asSibling"]),
  transaction: READ_WRITE,
  atomicBatch: new Set([...READ_WRITE, "ttlMs", "asSibling", "checks"]),
  touch: READ_WRITE,
  clear: new Set([...READ_WRITE, "prefix", "all"]),
  mutate: CHANGE,
  add: new Set([...CHANGE, "ttlMs"]),
  append: new Set([...CHANGE, "maxSize"]),
};

/** Returns the options, or an empty object if there are none. Throws for the first invalid one. */
export function checkOptions(call: CallName, options: AnyOptions | undefined): AnyOptions {
  if (options === undefined) return NONE;
  checkNames(call, options, KNOWN[call]);
  const { signal, timeoutMs, retries, consistency, session, r, pr, w, pw } = options;
  // `instanceof` would fail in test environments that provide their own AbortSignal.
  if (signal !== undefined && typeof signal?.addEventListener !== "function") {
    throw invalidOption("signal", "an AbortSignal", signal);
  }
  if (timeoutMs !== undefined && !isTimeout(timeoutMs)) {
    throw invalidOption("timeoutMs", `above 0 and at most ${TIMEOUT_MS_MAX}`, timeoutMs);
  }
  if (retries !== undefined && !isIntegerIn(retries, 0, RETRIES_MAX)) {
    throw invalidOption("retries", `an integer from 0 to ${RETRIES_MAX}`, retries);
  }
  if (consistency !== undefined && !isNamedLevel(consistency)) {
    throw invalidOption("consistency", `one of ${NAMED_LEVELS_TEXT}`, consistency);
  }
  if (session !== undefined && typeof session !== "boolean") {
    throw invalidOption("session", "true or false", session);
  }
  const { ttlMs, ifAbsent, ifVersion, traceparent } = options;
  if (traceparent !== undefined && !isTraceparent(traceparent)) {
    throw invalidOption("traceparent", "a W3C traceparent header", traceparent);
  }
  if (ifAbsent !== undefined && typeof ifAbsent !== "boolean") {
    throw invalidOption("ifAbsent", "true or false", ifAbsent);
  }
  if (ifVersion === undefined && "ifVersion" in options) {
    throw invalidOption("ifVersion", "a version, or omitted", ifVersion);
  }
  if (ifAbsent === true && ifVersion !== undefined) {
    throw invalidOption("ifAbsent", "used without ifVersion", ifAbsent);
  }
  if (options.context !== undefined) checkContextUse(options);
  if (ttlMs !== undefined && !(call === "update" && ttlMs === Infinity)) checkTtl(ttlMs);
  checkCount("r", r);
  checkCount("pr", pr);
  checkCount("w", w);
  checkCount("pw", pw);
  return options;
}

export function checkTtl(ttlMs: number): void {
  if (isIntegerIn(ttlMs, 1, TTL_MS_MAX)) return;
  throw invalidOption("ttlMs", `an integer from 1 to ${TTL_MS_MAX}`, ttlMs);
}

/** Throws unless `options` is an object whose properties are all in `known`. */
export function checkNames(subject: string, options: object, known: ReadonlySet<string>): void {
  if (typeof options !== "object" || options === null) {
    throw invalidOption(`the options for ${subject}`, "an object", options);
  }
  for (const name in options) {
    if (known.has(name)) continue;
    const remedy = `Valid options are ${[...known].join(", ")}`;
    throw new GrammeError("INVALID_ARGUMENT", `unknown option ${name} for ${subject}`, { remedy });
  }
}

export function readLevel(options: AnyOptions): Level {
  return options.r ?? options.consistency ?? "default";
}

export function writeLevel(options: AnyOptions): Level {
  return options.w ?? options.consistency ?? "default";
}

/** Returns the timeout in whole milliseconds, or 0 for the backend's default. */
export function requestTimeoutMs(options: AnyOptions): ClientRequest["timeoutMs"] {
  return options.timeoutMs === undefined ? 0 : Math.ceil(options.timeoutMs);
}

/** A context replaces both the other conditions and the read that precedes a delete. */
function checkContextUse({ ifVersion, ifAbsent, r, pr }: AnyOptions): void {
  if (ifVersion === undefined && ifAbsent !== true && r === undefined && pr === undefined) return;
  const problem = "ifVersion, ifAbsent, r and pr have no effect together with context";
  throw new GrammeError("INVALID_ARGUMENT", problem, { remedy: "Remove them, or remove context" });
}

function checkCount(name: string, count: ConsistencyLevel | undefined): void {
  if (count === undefined || isNamedLevel(count) || isIntegerIn(count, 1, COUNT_MAX)) return;
  throw invalidOption(name, `${NAMED_LEVELS_TEXT} or an integer from 1 to ${COUNT_MAX}`, count);
}

function isTimeout(value: unknown): boolean {
  return typeof value === "number" && value > 0 && value <= TIMEOUT_MS_MAX;
}

function isIntegerIn(value: unknown, min: number, max: number): boolean {
  return Number.isInteger(value) && (value as number) >= min && (value as number) <= max;
}

export function invalidOption(name: string, expected: string, got: unknown): GrammeError {
  const isShown = typeof got === "number" || typeof got === "boolean";
  const shown = typeof got === "string" ? JSON.stringify(got.slice(0, 40)) : kindOf(got);
  return new GrammeError(
    "INVALID_ARGUMENT",
    `${name} must be ${expected}, got ${isShown ? got : shown}`,
  );
}
