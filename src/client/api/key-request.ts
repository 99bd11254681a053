/** Builds and sends a request for one key. */
import type { Key } from "../../core/model/ring/key.ts";
import {
  type BucketMode,
  type ClientRequest,
  clientRequest,
  type ClientRequestInit,
  operationOf,
} from "../../core/protocol/requests.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { CommandCall } from "../../core/commands/command.ts";
import { replyOf } from "../../core/protocol/outcomes.ts";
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

type RequestContent = Pick<ClientRequestInit, "operation" | "value" | "body">;

export function keyRequest(
  mode: BucketMode,
  key: Key,
  { operation, value = EMPTY_BYTES, body }: RequestContent,
  options: AnyOptions,
): ClientRequest {
  return clientRequest({
    operation,
    key,
    value,
    body,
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
  content: RequestContent,
  options: AnyOptions,
  read: (done: SuccessOutcome) => T,
  readConflict?: (context: Uint8Array) => T,
): Promise<T> {
  return new Promise((resolve, reject) => {
    const built = keyRequest(mode, key, content, options);
    new Call(scope, built, options, { read, readConflict, resolve, reject }).start();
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
