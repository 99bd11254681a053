/**
 * The results of a client request. A missing key, a missed quorum and an unknown outcome are
 * distinct results.
 *
 *     found      the live values, newest first, and the context that covers them
 *     not-found  R replicas responded and none has a live value
 *     stored     W distinct nodes have stored the write, as durably as their sync policy requires
 *     deleted    W distinct nodes have stored the tombstone; `existed` is true if there was a value
 *     reply      the reply of a command, and its keyspace events
 *     result     the encoded result of a range, an atomic batch or a transaction
 *     failed     an error code; only OUTCOME_UNKNOWN means that the request may have taken effect
 */
import { assert } from "../base/assert.ts";
import type { CommandCall, ReplySignature } from "../commands/command.ts";
import type { NodeId } from "../model/node-id.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import type { Sibling } from "../model/causality/register.ts";
import type { KeyVersion } from "../model/crdt/key-version.ts";

/**
 * The replicas that took part in a request. In each bit mask, bit i is the i-th replica of the
 * key's preference list.
 */
export interface CoreReceipt {
  readonly coordinator: NodeId;
  /** The epoch of the layout that determined the replicas. */
  readonly epoch: number;
  readonly needed: number;
  /** The replicas that responded in time. */
  readonly answered: number;
  /**
   * For a write, the replicas that stored it durably. For a read, those that have exactly the
   * returned record.
   */
  readonly stored: number;
  /** The unavailable replicas for which a fallback stores a hint. */
  readonly hinted: number;
  readonly siblings: number;
  /**
   * In a linearizable bucket, the position among the partition's commits at which the request took
   * effect. It is the fencing token: every later write of the key has a higher one.
   */
  readonly sequence?: number;
}

/** More siblings than any configuration allows, but few enough to decode safely. */
export const SIBLINGS_MAX = 65_535;

interface Succeeded {
  readonly receipt: CoreReceipt;
  /**
   * The outcomes of the later commands of the request's run (`run.ts`). They have no receipts of
   * their own, because `receipt` covers the whole run.
   */
  readonly later?: readonly Outcome[];
}

export interface FoundOutcome extends Succeeded {
  readonly kind: "found";
  readonly siblings: readonly Sibling[];
  /** Absent if the request ignores its context. */
  readonly version?: KeyVersion;
  readonly context: Uint8Array;
}

export interface NotFoundOutcome extends Succeeded {
  readonly kind: "not-found";
  readonly context: Uint8Array;
}

export interface StoredOutcome extends Succeeded {
  readonly kind: "stored";
  /** The version that the key has while this is its only value. It may be absent, as for a get. */
  readonly version?: KeyVersion;
  readonly context: Uint8Array;
}

export interface DeletedOutcome extends Succeeded {
  readonly kind: "deleted";
  readonly existed: boolean;
  readonly context: Uint8Array;
}

export interface ReplyOutcome extends Succeeded {
  readonly kind: "reply";
  readonly command: ReplySignature;
  /** `replyOf` returns it with its type. */
  readonly reply: unknown;
  /** The names of the command's keyspace events, as far as their classes are enabled. */
  readonly events: readonly string[];
  /** Whether the key existed before the command. */
  readonly existed: boolean;
  /** Empty unless the command reads the whole key and the key is a single row. */
  readonly context: Uint8Array;
}

export interface ResultOutcome extends Succeeded {
  readonly kind: "result";
  /**
   * The encoding depends on the request: see `range.ts`, `atomic-batch.ts` and `transaction.ts`.
   */
  readonly result: Uint8Array;
  readonly context: Uint8Array;
}

/** The index of an entry is its wire encoding, so only append to this list. */
export const FAILURE_CODES = [
  "INVALID_REQUEST",
  "CONTEXT_INVALID",
  "VALUE_TOO_LARGE",
  "TOO_MANY_SIBLINGS",
  "QUORUM_NOT_MET",
  "OUTCOME_UNKNOWN",
  "OVERLOADED",
  "NOT_OWNER",
  "STALE_CALL",
  "DAMAGED",
  "CONFLICT",
  "UNAVAILABLE",
  "WRONG_TYPE",
  "NOT_A_NUMBER",
  "FORBIDDEN",
  "OUT_OF_MEMORY",
  "KIND_MISMATCH",
  "BUCKET_FULL",
  "CROSS_PARTITION",
  "DISK_FULL",
  "UNIQUE_VIOLATION",
] as const;

export type FailureCode = (typeof FAILURE_CODES)[number];

const FAILURES: ReadonlySet<string> = new Set(FAILURE_CODES);

export function isFailureCode(text: string): text is FailureCode {
  return FAILURES.has(text);
}

/** The result of a local read. It is null without a row, and undefined if it needs a request. */
export type LocalValue =
  | { readonly value: Uint8Array; readonly version: KeyVersion }
  | null
  | undefined;

export interface Failed {
  readonly kind: "failed";
  readonly code: FailureCode;
  readonly needed: number;
  readonly got: number;
  readonly retryAfterMs: number;
  /** A human-readable explanation that names the field, limit or replica at fault. */
  readonly detail: string;
  /**
   * The key's current context if a write with it can resolve the failure, or the failed checks of
   * an atomic batch. Otherwise it is empty.
   */
  readonly context: Uint8Array;
  /** Set if this is the stored reply of a resent call, so that none of its requests can act. */
  readonly isSettled?: true;
}

export type Outcome =
  | FoundOutcome
  | NotFoundOutcome
  | StoredOutcome
  | DeletedOutcome
  | ReplyOutcome
  | ResultOutcome
  | Failed;

/** Part of the detail of OVERLOADED for a busy collection. The retry policy matches on it. */
export const COLLECTION_BUSY_DETAIL = "is loading or clearing this large collection";
/** Marks the OVERLOADED of a closed bucket, which says nothing about the load. */
export const BUCKET_CLOSED_DETAIL = "is closed for a moment, at the end of its move";
/** These mark the other kinds of OVERLOADED that concern only some keys or one bucket. */
export const KEYS_BUSY_DETAIL = "is busy with other transactions or large writes of these keys";
export const EVICTION_BEHIND_DETAIL = "the eviction in this bucket";
export const INDEX_UNUSABLE_DETAIL = "cannot check an index of bucket";
/** Marks the QUORUM_NOT_MET of a coordinator that lacks connections. Another one may have them. */
export const CUT_OFF_DETAIL = "is connected to too few replicas";

/** Returns the reply from the successful outcome of a call. */
export function replyOf<Reply>({ command }: CommandCall<Reply>, outcome: Outcome): Reply {
  assert(
    outcome.kind === "reply" && outcome.command.name === command.name,
    "the outcome is not a reply of the command {}",
    command.name,
  );
  return outcome.reply as Reply;
}

export function failed(
  code: FailureCode,
  detail: string,
  fields: { needed?: number; got?: number; retryAfterMs?: number; context?: Uint8Array } = {},
): Failed {
  return {
    kind: "failed",
    code,
    needed: fields.needed ?? 0,
    got: fields.got ?? 0,
    retryAfterMs: fields.retryAfterMs ?? 0,
    detail,
    context: fields.context ?? EMPTY_BYTES,
  };
}
