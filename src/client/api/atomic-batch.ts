/** Implements `Bucket.atomicBatch`: one request that checks and writes several keys, or none. */
import { assert } from "../../core/base/assert.ts";
import { EMPTY_BYTES } from "../../core/base/bytes.ts";
import { ABSENT_VERSION, addVersions, formatVersion } from "../../core/model/crdt/key-version.ts";
import type { Key } from "../../core/model/keys/key.ts";
import {
  type AtomicBatch,
  type AtomicItem,
  ATOMIC_ITEMS_MAX,
  type AtomicCheck,
  batchKeysOf,
  decodeAtomicResults,
  writtenItemsOf,
  commandItem,
} from "../../core/protocol/atomic-batch.ts";
import { homeKeyOf } from "../../core/protocol/batch-parts.ts";
import { PART_BYTES_MAX } from "../../core/protocol/cross-partition.ts";
import type { ResultOutcome } from "../../core/protocol/outcomes.ts";
import { callOf, type CommandCall } from "../../core/commands/command.ts";
import { type BatchOptions, checkNames, invalidOption } from "../request/call-options.ts";
import type { SuccessOutcome } from "../request/call.ts";
import { type Codec, encodeWith } from "../request/codec.ts";
import { Context, contextBytes } from "../request/context.ts";
import { partitionerOf } from "../request/declared-settings.ts";
import { GrammeError, readableKey } from "../request/gramme-error.ts";
import { parseVersion } from "../request/key-version.ts";
import { fencingTokenOf, receiptOf } from "../request/receipt.ts";
import { toFullKey, type UserKey } from "../request/user-key.ts";
import { type BatchItem, type BatchResult, type BatchTarget, checkItems } from "./batch.ts";
import { type BucketRef, sendRequest } from "./key-request.ts";
import { rangeBoundsOf, type RangeOptions } from "./range.ts";
import { ADD_SIGNATURE } from "../../core/commands/signatures.ts";

/** One write in a {@link Bucket.atomicBatch}. `add` adds to a counter. */
export type AtomicBatchItem<V, K extends UserKey = UserKey> =
  | BatchItem<V, K>
  | { readonly type: "add"; readonly key: K; readonly amount: number };

/**
 * A condition of a {@link Bucket.atomicBatch}: a key has a version, a key does not exist, or the
 * keys of a range have exactly these versions, which {@link Bucket.range} returns with `versions:
 * true`.
 */
export type AtomicBatchCheck<K extends UserKey = UserKey> =
  | { readonly key: K; readonly ifVersion: string }
  | { readonly key: K; readonly ifAbsent: true }
  | (Pick<RangeOptions<K>, "prefix" | "start" | "end"> & {
      readonly ifVersions: readonly string[];
    });

/** Options for {@link Bucket.atomicBatch}. */
export interface AtomicBatchOptions<K extends UserKey = UserKey> extends BatchOptions {
  /** The batch fails with `CONFLICT`, and writes nothing, unless all of these hold. */
  readonly checks?: readonly AtomicBatchCheck<K>[] | undefined;
}

/** The result of one item of an atomic batch. All items have succeeded. */
export type AtomicBatchResult = BatchResult | { readonly type: "add" };

const ADD_FIELDS = new Set(["type", "key", "amount"]);
const KEY_CHECK_FIELDS = new Set(["key", "ifVersion", "ifAbsent"]);
const RANGE_CHECK_FIELDS = new Set(["prefix", "start", "end", "ifVersions"]);

/** Validates and encodes the items and checks. */
export function toAtomicBatch<V>(
  target: BatchTarget & { readonly codec: Codec<V> },
  items: readonly AtomicBatchItem<V>[],
  options: AtomicBatchOptions = {},
): AtomicBatch {
  const { name, names, codec } = target;
  const bucketAt = (index: number): string => names?.[index] ?? name;
  const { checks = [] } = options;
  if (!Array.isArray(items)) throw invalidOption("items", "an array", items);
  if (!Array.isArray(checks)) throw invalidOption("checks", "an array", checks);
  // For the search for duplicate keys, a delete stands for each addition.
  const plain = items.map((item) =>
    item?.type === "add" ? { type: "delete" as const, key: item.key } : item,
  );
  checkItems(target, plain, options);
  return {
    checks: checks.map((check, index) =>
      toBatchCheck(bucketAt(items.length + index), check, `check ${index}`),
    ),
    items: items.map((item, index): AtomicItem => {
      const common = { key: toFullKey(bucketAt(index), item.key), context: EMPTY_BYTES, ttlMs: 0 };
      if (item.type === "add") return commandItem(common.key, additionOf(item, index));
      const context = contextBytes(item.context);
      if (item.type === "delete") {
        return { ...common, operation: "delete", context, value: EMPTY_BYTES };
      }
      const value = encodeWith(codec, item.value, common.key).slice();
      return { ...common, operation: "put", context, ttlMs: item.ttlMs ?? 0, value };
    }),
  };
}

/** Throws unless a node can decode the batch. Only the node counts its scopes. */
export function checkAtomicBatchSize(batch: AtomicBatch): void {
  const { checks, items } = batch;
  if (batchKeysOf(batch).length === 0) {
    throw new GrammeError("INVALID_ARGUMENT", "an atomic batch needs an item or a check");
  }
  const got = Math.max(checks.length, items.length);
  if (got <= ATOMIC_ITEMS_MAX) return;
  const problem =
    `a transaction or atomic batch may have ${ATOMIC_ITEMS_MAX} writes and ${ATOMIC_ITEMS_MAX} ` +
    `reads or checks, got ${items.length} and ${checks.length}`;
  const remedy = "Split it, or read many keys as a range";
  throw new GrammeError("INVALID_ARGUMENT", problem, { remedy, needed: ATOMIC_ITEMS_MAX, got });
}

/** With `readConflict`, a failed check is a result and not an error. */
export async function sendAtomicBatch<T>(
  bucket: BucketRef,
  batch: AtomicBatch,
  options: BatchOptions,
  read: (done: ResultOutcome) => T,
  readConflict?: (encoded: Uint8Array) => T,
  home: Key = homeKeyOf(partitionerOf(bucket.scope.backend), batch),
): Promise<T> {
  checkAtomicBatchSize(batch);
  const request = { operation: "batch", body: batch } as const;
  const readResult = (done: SuccessOutcome): T => {
    assert(done.kind === "result", "unexpected outcome {} for an atomic batch", done.kind);
    return read(done);
  };
  const send = (key: Key): Promise<T> =>
    sendRequest({ ...bucket, key }, request, options, readResult, readConflict);
  try {
    return await send(home);
  } catch (error) {
    const large = largeKeyOf(batch, error);
    // Only a node knows the size of a change, such as a new TTL of a large value.
    if (large !== undefined && large !== home) return send(large);
    if (!GrammeError.is(error, "OUTCOME_UNKNOWN") || writtenItemsOf(batch).length > 0) throw error;
    const problem = "the reads or checks of an atomic batch got no response; nothing was written";
    throw new GrammeError("UNAVAILABLE", problem, { retryable: true, key: home, cause: error });
  }
}

/** Returns a key of the part that was refused, because only the home of a batch may be so large. */
function largeKeyOf({ items }: AtomicBatch, error: unknown): Key | undefined {
  const isOfPart = GrammeError.is(error, "VALUE_TOO_LARGE") && error.needed === PART_BYTES_MAX;
  return isOfPart ? items.find(({ key }) => readableKey(key) === error.key)?.key : undefined;
}

export function readAtomicResults(
  types: readonly AtomicBatchResult["type"][],
  done: SuccessOutcome,
): AtomicBatchResult[] {
  const results = done.kind === "result" ? decodeAtomicResults(done.result.slice()) : undefined;
  assert(results?.length === types.length, "the response to an atomic batch cannot be decoded");
  const receipt = receiptOf(done.receipt);
  const ofBatch = fencingTokenOf(done);
  return results.map(({ existed, context, version, token: fencingToken = ofBatch }, index) => {
    const type = types[index]!;
    if (type !== "put") return type === "add" ? { type } : { type, existed };
    return {
      type,
      context: new Context(context),
      receipt,
      version: formatVersion(version!),
      ...(fencingToken !== undefined && { fencingToken }),
    };
  });
}

function additionOf(item: { readonly amount: number }, index: number): CommandCall {
  checkNames(`batch item ${index}`, item, ADD_FIELDS);
  const { amount } = item;
  if (!Number.isFinite(amount)) throw invalidOption("amount", "a finite number", amount);
  return callOf(ADD_SIGNATURE, { dataType: "text", name: "", amount });
}

function toBatchCheck(bucket: string, check: AtomicBatchCheck, name: string): AtomicCheck {
  const isRange = typeof check === "object" && check !== null && "ifVersions" in check;
  checkNames(name, check, isRange ? RANGE_CHECK_FIELDS : KEY_CHECK_FIELDS);
  if (isRange) {
    const { ifVersions } = check;
    if (!Array.isArray(ifVersions)) {
      throw invalidOption("ifVersions", "an array", ifVersions);
    }
    const version = ifVersions.reduce(
      (sum, each) => addVersions(sum, parseVersion(each)),
      ABSENT_VERSION,
    );
    return { ...rangeBoundsOf(bucket, check), version };
  }
  const key = toFullKey(bucket, check.key);
  const { ifVersion, ifAbsent } = check as { ifVersion?: string; ifAbsent?: unknown };
  if (ifVersion !== undefined && ifAbsent === undefined) {
    return { key, version: parseVersion(ifVersion) };
  }
  if (ifVersion === undefined && ifAbsent === true) return { key, version: ABSENT_VERSION };
  throw new GrammeError("INVALID_ARGUMENT", `${name} must have either ifVersion or ifAbsent: true`);
}
