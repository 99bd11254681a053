/**
 * The atomic batch of a gateway or the CLI, in which each item and check can name its bucket. A
 * program uses a transaction for that, which knows the codec of each bucket.
 */
import type { AtomicBatch } from "../../core/protocol/atomic-batch.ts";
import { bytes } from "../request/codec.ts";
import { type AtomicBatchCheck, type AtomicBatchItem, toAtomicBatch } from "./atomic-batch.ts";

type InBucket<Entry> = Entry & { readonly bucket?: string | undefined };

export interface BatchOfBuckets {
  /** The bucket of the items and checks that name none. */
  readonly bucket: string;
  readonly items: readonly InBucket<AtomicBatchItem<Uint8Array>>[];
  readonly checks: readonly InBucket<AtomicBatchCheck>[];
}

export function toBatchOfBuckets({ bucket: name, items, checks }: BatchOfBuckets): AtomicBatch {
  const names = [...items, ...checks].map(({ bucket = name }) => bucket);
  return toAtomicBatch({ name, names, codec: bytes }, items.map(withoutBucket), {
    checks: checks.map(withoutBucket),
  });
}

function withoutBucket<Entry>(named: InBucket<Entry>): Entry {
  const { bucket: _, ...entry } = named;
  return entry as Entry;
}
