/** Runs the atomic batch of an HTTP or gRPC request. */
import {
  type AtomicBatchResult,
  readAtomicResults,
  sendAtomicBatch,
} from "../../client/api/atomic-batch.ts";
import { type BatchOfBuckets, toBatchOfBuckets } from "../../client/api/batch-of-buckets.ts";
import { type BatchOptions, checkOptions } from "../../client/request/call-options.ts";
import type { CallScope } from "../../client/request/call.ts";

export function runAtomicBatch(
  scope: CallScope,
  batch: BatchOfBuckets,
  options: BatchOptions,
): Promise<AtomicBatchResult[]> {
  const checked = checkOptions("atomicBatch", options);
  const types = batch.items.map(({ type }) => type);
  return sendAtomicBatch({ scope }, toBatchOfBuckets(batch), checked, (done) =>
    readAtomicResults(types, done),
  );
}
