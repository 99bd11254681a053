/** Implements `has`, `ttl` and `touch`, for plain values and collections. */
import { encodeMutation } from "../../core/model/crdt/mutation.ts";
import { encodeQuery } from "../../core/model/crdt/query.ts";
import type { GetOptions, ReadWriteOptions } from "../request/call-options.ts";
import { expiryStep, answerOf } from "./collections/collection-handle.ts";
import { type KeyRef, sendRequest } from "./key-request.ts";

export async function hasKey(ref: KeyRef, options: GetOptions): Promise<boolean> {
  return (await readExpiry(ref, options)) !== undefined;
}

/**
 * The node has decided that the key is alive, so the result is positive even if this clock is
 * ahead.
 */
export async function readTtl(ref: KeyRef, options: GetOptions): Promise<number | undefined> {
  const expiresAtMs = await readExpiry(ref, options);
  return expiresAtMs === undefined
    ? undefined
    : Math.max(1, expiresAtMs - (ref.scope.backend.wallMs?.() ?? Date.now()));
}

export async function touchKey(
  ref: KeyRef,
  ttlMs: number,
  options: ReadWriteOptions,
): Promise<boolean> {
  const step = expiryStep(ttlMs);
  const mutation = encodeMutation({ dataType: undefined, steps: [step] });
  const before = await sendRequest(
    ref,
    { operation: "mutate", value: mutation },
    options,
    answerOf,
  );
  return before.summary.dataType !== undefined;
}

async function readExpiry(ref: KeyRef, options: GetOptions): Promise<number | undefined> {
  const value = encodeQuery({ dataType: undefined, select: { kind: "summary" } });
  const { summary } = await sendRequest(ref, { operation: "query", value }, options, answerOf);
  return summary.dataType === undefined ? undefined : summary.expiresAtMs;
}
