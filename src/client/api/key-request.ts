/** Builds and sends a request for one key. */
import type { Key } from "../../core/model/ring/key.ts";
import {
  type BucketMode,
  type ClientRequest,
  clientRequest,
  type OperationKind,
} from "../../core/protocol/requests.ts";
import {
  type AnyOptions,
  readLevel,
  requestTimeoutMs,
  writeLevel,
} from "../request/call-options.ts";
import { Call, type CallScope, type SuccessOutcome } from "../request/call.ts";
import { contextBytes } from "../request/context.ts";

export interface BucketRef {
  readonly scope: CallScope;
  readonly mode: BucketMode;
}

export interface KeyRef extends BucketRef {
  readonly key: Key;
}

export function keyRequest(
  mode: BucketMode,
  operation: OperationKind,
  key: Key,
  value: Uint8Array,
  options: AnyOptions,
): ClientRequest {
  return clientRequest({
    operation,
    key,
    value,
    mode,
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

export function sendRequest<T>(
  { scope, mode, key }: KeyRef,
  request: { readonly operation: OperationKind; readonly value: Uint8Array },
  options: AnyOptions,
  read: (done: SuccessOutcome) => T,
  readConflict?: (context: Uint8Array) => T,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const built = keyRequest(mode, request.operation, key, request.value, options);
    new Call(scope, built, options, { read, readConflict, resolve, reject }).start();
  });
}
