/** Builds and sends a request for one key. */
import { bucketOf, type Key } from "../../core/model/keys/key.ts";
import {
  type ClientRequest,
  clientRequest,
  type ClientRequestInit,
  operationOf,
} from "../../core/protocol/requests.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { CommandCall } from "../../core/commands/command.ts";
import { type LocalValue, replyOf } from "../../core/protocol/outcomes.ts";
import { activeTraceparent } from "../../net/telemetry.ts";
import {
  type AnyOptions,
  readLevel,
  requestTimeoutMs,
  writeLevel,
} from "../request/call-options.ts";
import {
  Call,
  type CallScope,
  clockOf,
  type ResultHandler,
  type SuccessOutcome,
} from "../request/call.ts";
import { contextBytes } from "../request/context.ts";
import { type Declaration, waitToStart } from "./buckets/declaration.ts";

export interface BucketRef {
  readonly scope: CallScope;
  /** Set for a handle that states the bucket's kind. Its requests wait for the check of that. */
  readonly declaration?: Declaration | undefined;
  /** See `Call.goesAlone`. */
  readonly goesAlone?: boolean;
}

export interface KeyRef extends BucketRef {
  readonly key: Key;
}

type RequestContent = Pick<
  ClientRequestInit,
  "operation" | "value" | "body" | "ignoresContext" | "isUnconfirmed"
>;

export function keyRequest(
  key: Key,
  {
    operation,
    value = EMPTY_BYTES,
    body,
    ignoresContext = false,
    isUnconfirmed = false,
  }: RequestContent,
  options: AnyOptions,
): ClientRequest {
  return clientRequest({
    operation,
    key,
    value,
    body,
    ignoresContext,
    isUnconfirmed,
    context: contextBytes(options.context),
    r: readLevel(options),
    w: writeLevel(options),
    pr: options.pr ?? "default",
    pw: options.pw ?? "default",
    session: options.session ?? false,
    timeoutMs: requestTimeoutMs(options),
    ttlMs: options.ttlMs ?? 0,
  });
}

/** Returns what a call must wait for: the starting feeds of its bucket, and its declaration. */
export function readyFor(
  { scope, declaration }: BucketRef,
  held: Promise<void> | undefined,
  options: AnyOptions,
): Promise<void> | undefined {
  if (held === undefined) return declaration?.ready(options);
  return waitToStart(() => Promise.all([held, declaration?.ready({})]), options, clockOf(scope));
}

function heldFor({ holds }: CallScope, key: Key, hasOneKey = true): Promise<void> | undefined {
  return holds?.pending.size ? holds.waitOf(bucketOf(key), hasOneKey ? key : undefined) : undefined;
}

/** `hasWaited` is for a call that holds its key, and whose read has waited for everything else. */
export function startCall<T>(
  ref: BucketRef,
  request: ClientRequest,
  options: AnyOptions,
  caller: ResultHandler<T>,
  hasWaited = false,
): void {
  const { scope } = ref;
  const call = new Call(scope, request, options, caller);
  call.kindCheck = ref.declaration;
  call.goesAlone = ref.goesAlone === true;
  if (hasWaited) return call.start(true);
  const { key, operation } = request;
  const held = heldFor(scope, key, operation !== "batch" && operation !== "range");
  const ready = scope.isClosed ? undefined : readyFor(ref, held, options);
  if (ready === undefined) return call.start();
  const started = ready.then(() => call.start(true)).catch(caller.reject);
  // The bucket stays held until this call has started, so that no later call overtakes it.
  scope.holds?.add(held ? bucketOf(key) : call, started);
}

/** Runs a get at once, if a node in this process can. Returns undefined if it needs a request. */
export function readLocally({ scope, declaration, key }: KeyRef, options: AnyOptions): LocalValue {
  const { r, consistency, pr, traceparent = activeTraceparent(), session, signal } = options;
  if ((r ?? consistency ?? pr ?? traceparent) !== undefined || session === true) return undefined;
  if (scope.isClosed || signal?.aborted === true || declaration?.holds === false) return undefined;
  // The get must not overtake a write that the store has not sent yet.
  if (scope.queue?.hasWaiting === true || scope.runs?.hasUnsent === true) return undefined;
  if (heldFor(scope, key)) return undefined;
  const found = scope.backend.readLocal?.(key);
  if (found !== undefined) declaration?.verify();
  return found;
}

export function sendRequest<T>(
  ref: KeyRef,
  content: RequestContent,
  options: AnyOptions,
  read: (done: SuccessOutcome) => T,
  readConflict?: (context: Uint8Array) => T,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const built = keyRequest(ref.key, content, options);
    startCall(ref, built, options, { read, readConflict, resolve, reject });
  });
}

export function sendCommand<Reply>(
  ref: KeyRef,
  body: CommandCall<Reply>,
  options: AnyOptions,
): Promise<Reply> {
  return sendRequest(ref, { operation: operationOf(body), body }, options, (done) =>
    replyOf(body, done),
  );
}
