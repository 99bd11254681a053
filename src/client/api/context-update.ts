/**
 * The read and the write of `update` in a Kademlia overlay, which has no atomic batches: a get, and
 * a put or delete with its context. Concurrent updates create siblings.
 */
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { ReadWriteOptions } from "../request/call-options.ts";
import type { SuccessOutcome } from "../request/call.ts";
import { Context } from "../request/context.ts";
import { type BucketRef, type KeyRef, sendRequest } from "./key-request.ts";
import type { MutationStep } from "../../core/model/crdt/mutation.ts";

export function hasPlainValuesOnly({ scope }: BucketRef): boolean {
  return scope.backend.isOverlay === true;
}

export function readPlainValue(ref: KeyRef, options: ReadWriteOptions): Promise<SuccessOutcome> {
  return sendRequest(ref, { operation: "get", value: EMPTY_BYTES }, options, (done) => done);
}

export async function writeWithContext(
  ref: KeyRef,
  context: Uint8Array,
  step: Extract<MutationStep, { kind: "replace" | "clear" }>,
  options: ReadWriteOptions,
): Promise<void> {
  const isPut = step.kind === "replace";
  const request = {
    operation: isPut ? "put" : "delete",
    value: isPut ? step.value : EMPTY_BYTES,
  } as const;
  const ttlMs = isPut && step.ttlMs !== Infinity ? step.ttlMs : undefined;
  await sendRequest(ref, request, { ...options, context: new Context(context), ttlMs }, () => {});
}
