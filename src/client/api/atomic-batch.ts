/** Implements `Bucket.atomicBatch`: one request that writes several tuple keys, or none. */
import { assert } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import type { Key } from "../../core/model/ring/key.ts";
import {
  type AtomicItem,
  BATCH_ITEMS_MAX,
  decodeBatchResults,
  encodeBatch,
} from "../../core/protocol/atomic-batch.ts";
import type { SuccessOutcome } from "../request/call.ts";
import { type Codec, encodeWith } from "../request/codec.ts";
import { Context, contextBytes } from "../request/context.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { receiptOf } from "../request/receipt.ts";
import { toFullKey, type TupleKey } from "../request/user-key.ts";
import { type BatchItem, type BatchResult, checkItems } from "./batch.ts";

/** One write in a {@link Bucket.atomicBatch}. */
export type AtomicBatchItem<V> = BatchItem<V> & {
  /** A tuple key. All keys of the batch have the same first part. */
  readonly key: TupleKey;
};

/** The result of one item of an atomic batch. All items have succeeded. */
export type AtomicBatchResult = Extract<BatchResult, { readonly ok: true }>;

/** Validates the items, and returns the key and the value of their request. */
export function encodeAtomicBatch<V>(
  bucket: string,
  codec: Codec<V>,
  items: readonly BatchItem<V>[],
): { readonly key: Key; readonly value: Uint8Array } {
  checkItems({ fullKey: (key) => toFullKey(bucket, key) }, items);
  const encoded = items.map((item): AtomicItem => {
    const key = toFullKey(bucket, item.key);
    const common = { operation: item.type, key, context: contextBytes(item.context) };
    if (item.type === "delete") return { ...common, ttlMs: 0, value: EMPTY_BYTES };
    return { ...common, ttlMs: item.ttlMs ?? 0, value: encodeWith(codec, item.value, key) };
  });
  if (encoded.length === 0 || encoded.length > BATCH_ITEMS_MAX) {
    const problem = `an atomic batch must have 1 to ${BATCH_ITEMS_MAX} items, got ${items.length}`;
    throw new GrammeError("INVALID_ARGUMENT", problem);
  }
  return { key: encoded[0]!.key, value: encodeBatch({ checks: [], items: encoded }) };
}

export function readAtomicResults(
  types: readonly AtomicBatchResult["type"][],
  done: SuccessOutcome,
): AtomicBatchResult[] {
  const results = done.kind === "result" ? decodeBatchResults(done.result.slice()) : undefined;
  assert(results?.length === types.length, "the response to an atomic batch cannot be decoded");
  const receipt = receiptOf(done.receipt);
  return results.map(({ existed, context }, index) => {
    if (types[index] === "delete") return { ok: true, type: "delete", existed };
    return { ok: true, type: "put", context: new Context(context), receipt };
  });
}
