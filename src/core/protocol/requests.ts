/**
 * What a client may ask of a node, after the door has turned its words into bytes.
 *
 * Every request has every field, in one order, whatever its operation: one hidden class on the hot
 * path. `wallMs` is the one place where wall time enters the core: the host that runs the request
 * stamps it.
 */
import type { Key } from "../model/ring/key.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";

/**
 * Beside what everybody knows: `look` shows parts of a key as they are kept, `change` changes some
 * of them (`crdt/`). Which parts, and how, says the value.
 */
export type OperationKind = "get" | "put" | "delete" | "query" | "mutate";

/** Whatever becomes of it, nothing was changed: anybody may be asked again. */
export function isReadOnly(operation: OperationKind): boolean {
  return operation === "get" || operation === "query";
}

/**
 * How many owners must answer: a number, a word that means one for this bucket's N, or the node's
 * default. It is never lowered silently (law 1): more than N is refused.
 */
export type Level = number | "default" | "one" | "quorum" | "all";

/**
 * What a put does to values that it has not seen.
 *
 * - `overwrite`: without a context it replaces what the coordinator sees; with one, exactly what
 *   that covers
 * - `siblings`: without a context it is concurrent with everything
 * - `lww`: it replaces what the coordinator sees; of concurrent values the newest is shown alone
 * - `merge`: as `siblings`; the bucket's named resolver folds what a read returns
 * - `cas`: there is one value and one order of changes, and a put may demand what it replaces;
 *   `context` carries `cas-terms.ts`
 */
export type BucketMode = "overwrite" | "siblings" | "lww" | "merge" | "cas";

export interface ClientRequest {
  /** The asker's number for the answer. */
  readonly id: number;
  readonly operation: OperationKind;
  readonly key: Key;
  /** The value of a put; empty for the others. An empty value is a value. */
  readonly value: Uint8Array;
  /** A sealed causal context, or no bytes at all for none. */
  readonly context: Uint8Array;
  readonly mode: BucketMode;
  readonly r: Level;
  readonly w: Level;
  readonly pr: Level;
  readonly pw: Level;
  /**
   * What this client or another has read or written so it goes on seeing: only owners count, a
   * majority of them at least, and a read answers when a majority holds what it returns.
   */
  readonly session: boolean;
  /** Time left, counted from when the node receives the request; 0 means the node's default. */
  readonly timeoutMs: number;
  readonly wallMs: number;
  /** For how long the value of a put lives; 0 for ever. */
  readonly ttlMs: number;
  /** Sent on by a node that does not own the key. It is never sent on again. */
  readonly forwarded: boolean;
  /** See `trace-context.ts`; empty for none. */
  readonly traceparent: string;
}

/** A century: what lives longer need not expire. */
export const TTL_MS_MAX: number = 36_525 * 24 * 60 * 60 * 1000;

type ClientRequestInit = Pick<ClientRequest, "operation" | "key"> & Partial<ClientRequest>;

export function clientRequest(init: ClientRequestInit): ClientRequest {
  return {
    id: init.id ?? 0,
    operation: init.operation,
    key: init.key,
    value: init.value ?? EMPTY_BYTES,
    context: init.context ?? EMPTY_BYTES,
    mode: init.mode ?? "overwrite",
    r: init.r ?? "default",
    w: init.w ?? "default",
    pr: init.pr ?? "default",
    pw: init.pw ?? "default",
    session: init.session ?? false,
    timeoutMs: init.timeoutMs ?? 0,
    wallMs: init.wallMs ?? 0,
    ttlMs: init.ttlMs ?? 0,
    forwarded: init.forwarded ?? false,
    traceparent: init.traceparent ?? "",
  };
}

/** The same request under the number, wall time and time left of whoever runs or forwards it. */
export function withEnvelope(
  request: ClientRequest,
  envelope: Pick<ClientRequest, "id" | "timeoutMs" | "wallMs" | "forwarded">,
): ClientRequest {
  return {
    id: envelope.id,
    operation: request.operation,
    key: request.key,
    value: request.value,
    context: request.context,
    mode: request.mode,
    r: request.r,
    w: request.w,
    pr: request.pr,
    pw: request.pw,
    session: request.session,
    timeoutMs: envelope.timeoutMs,
    wallMs: envelope.wallMs,
    ttlMs: request.ttlMs,
    forwarded: envelope.forwarded,
    traceparent: request.traceparent,
  };
}
