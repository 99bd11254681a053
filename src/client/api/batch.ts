/**
 * Implements `Bucket.batch`: independent writes with bounded concurrency and one result per item.
 *
 * A key may appear only once in a batch. Items are unordered, so two writes to the same key would
 * have no defined winner.
 */
import type { BatchOptions } from "../request/call-options.ts";
import { checkNames, checkOptions, checkTtl, invalidOption } from "../request/call-options.ts";
import { type CallScope, clockOf } from "../request/call.ts";
import type { Context } from "../request/context.ts";
import { GrammeError } from "../request/gramme-error.ts";
import { mapConcurrent } from "../request/map-concurrent.ts";
import type { SingleKeyOps, PutResult } from "./single-key.ts";
import { TimeBudget } from "../request/time-budget.ts";
import { toFullKey, type UserKey } from "../request/user-key.ts";

/** One write in a {@link Bucket.batch}. `context` has the same meaning as in `put` and `delete`. */
export type BatchItem<V, K extends UserKey = UserKey> =
  | {
      readonly type: "put";
      readonly key: K;
      readonly value: V;
      /** Overrides the `ttlMs` of the batch. */
      readonly ttlMs?: number | undefined;
      readonly context?: Context | undefined;
    }
  | {
      readonly type: "delete";
      readonly key: K;
      readonly context?: Context | undefined;
    };

/** The result of one item of a batch. */
export type BatchResult =
  | ({ readonly type: "put" } & PutResult)
  | { readonly type: "delete"; readonly existed: boolean };

/** The bucket of a batch. See `BucketAccess.checkPut`. */
export interface BatchTarget {
  readonly name: string;
  /** Set if the batch has several buckets: the bucket of each item, and then of each check. */
  readonly names?: readonly string[];
  checkPut?(context: Context | undefined, asSibling: boolean | undefined): void;
}

const ITEM_FIELDS = {
  put: new Set(["type", "key", "value", "context", "ttlMs"]),
  delete: new Set(["type", "key", "context"]),
};

/** The result of an item that has failed is its error. */
export async function runBatch<V>(
  bucket: SingleKeyOps<V>,
  access: BatchTarget & { readonly scope: CallScope },
  items: readonly BatchItem<V>[],
  given: BatchOptions | undefined,
): Promise<(BatchResult | GrammeError)[]> {
  const options = checkOptions("batch", given);
  checkItems(access, items, options);
  const budget = new TimeBudget(options.timeoutMs, clockOf(access.scope));
  return mapConcurrent(items, async (item) => {
    try {
      return await runItem(bucket, item, budget.withRemaining(options));
    } catch (error) {
      if (GrammeError.is(error)) return error;
      throw error;
    }
  });
}

async function runItem<V>(
  bucket: SingleKeyOps<V>,
  item: BatchItem<V>,
  options: BatchOptions,
): Promise<BatchResult> {
  const { key, context } = item;
  const { r, pr, ttlMs, asSibling, ...shared } = options;
  if (item.type === "delete") {
    const existed = await bucket.delete(key, {
      ...shared,
      ...(context === undefined ? { r, pr } : { context }),
    });
    return { type: "delete", existed };
  }
  const stored = await bucket.put(key, item.value, {
    ...shared,
    context,
    asSibling,
    ttlMs: item.ttlMs ?? ttlMs,
  });
  return { type: "put", ...stored };
}

/** Validates every item before the first is sent, so that an invalid batch has no effect. */
export function checkItems<V>(
  bucket: BatchTarget,
  items: readonly BatchItem<V>[],
  { asSibling }: BatchOptions,
): void {
  const isArray: boolean = Array.isArray(items);
  if (!isArray) throw invalidOption("items", "an array", items);
  const keys = new Set<string>();
  for (const [index, item] of items.entries()) {
    const type = (item as BatchItem<V> | undefined)?.type;
    if (type !== "put" && type !== "delete") {
      const problem = `batch item ${index} has the unknown type ${JSON.stringify(type)}`;
      throw new GrammeError("INVALID_ARGUMENT", problem, { remedy: "Use the type put or delete" });
    }
    checkNames(`batch item ${index}`, item, ITEM_FIELDS[type]);
    if (item.type === "put" && item.ttlMs !== undefined) checkTtl(item.ttlMs);
    if (item.type === "put") bucket.checkPut?.(item.context, asSibling);
    keys.add(toFullKey(bucket.names?.[index] ?? bucket.name, item.key));
    if (keys.size > index) continue;
    const remedy = "Use one item per key, because a batch is unordered";
    const problem = `batch item ${index} has the same key as an earlier item`;
    throw new GrammeError("INVALID_ARGUMENT", problem, { remedy });
  }
}
