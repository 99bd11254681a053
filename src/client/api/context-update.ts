/**
 * The read and the write of `update` where atomic batches are unavailable: a get, and a put or
 * delete with its context. A `cas` bucket treats the context as a condition. An overlay creates
 * siblings instead.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { ReadWriteOptions } from "../request/call-options.ts";
import type { SuccessOutcome } from "../request/call.ts";
import { Context } from "../request/context.ts";
import { type BucketRef, type KeyRef, sendRequest } from "./key-request.ts";
import type { MutationStep } from "../../core/model/crdt/mutation.ts";

export function hasPlainValuesOnly({ mode, scope }: BucketRef): boolean {
  return mode === "cas" || scope.backend.isOverlay === true;
}

export function readPlainValue(ref: KeyRef, options: ReadWriteOptions): Promise<SuccessOutcome> {
  return sendRequest(ref, { operation: "get", value: EMPTY_BYTES }, options, (done) => done);
}

/** Returns false after a conflict. */
export async function writeWithContext(
  ref: KeyRef,
  context: Uint8Array,
  step: Extract<MutationStep, { kind: "replace" | "clear" }>,
  options: ReadWriteOptions,
): Promise<boolean> {
  const isPut = step.kind === "replace";
  const request = {
    operation: isPut ? "put" : "delete",
    value: isPut ? step.value : EMPTY_BYTES,
  } as const;
  const all = {
    ...options,
    context: new Context(context),
    ...(isPut && expiryOptions(step.ttlMs)),
  };
  return sendRequest(
    ref,
    request,
    all,
    () => true,
    () => false,
  );
}

function expiryOptions(ttlMs: number | undefined): {
  readonly ttlMs?: number;
  readonly keepsTtl?: true;
} {
  if (ttlMs === undefined) return { keepsTtl: true };
  return ttlMs === Infinity ? {} : { ttlMs };
}
