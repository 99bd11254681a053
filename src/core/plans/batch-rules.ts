/** Validates the atomic batch of a request, before any of its keys is read. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { CONTEXT_ENTRIES_MAX, openContext } from "../model/causality/sealed-context.ts";
import type { CommandCall } from "../commands/command.ts";
import {
  isReserved,
  needsLinearizable,
  RESERVED_BUCKET_PROBLEM,
  TTL_MS_MAX,
} from "../model/buckets/catalogue.ts";
import { ENTRY_BYTES_MAX, PARTITION_KEY_PATH } from "../model/buckets/index-definition.ts";
import { AFTER_ALL, encodeEntry, type IndexSpan } from "../model/buckets/index-entry.ts";
import { bucketOf, type Key, KEY_BYTES_MAX, kindOf } from "../model/keys/key.ts";
import { isOneScope } from "../model/ring/scope.ts";
import { formatUserKey, isValidKey, tupleOf } from "../model/keys/tuple.ts";
import { type AtomicBatch, type AtomicItem, batchKeysOf } from "../protocol/atomic-batch.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { checkRangePrefix, RANGE_BOUND_BYTES_MAX } from "../protocol/range.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { callOfWrite } from "./command-plan.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { closedBucket } from "../quorum/replica-set.ts";
import type { ValueItem } from "./value-plan.ts";

const DIFFERENT_KEYS =
  "its keys have different first parts or hash tags, which only a linearizable bucket allows; " +
  "nothing was written";

export interface OpenedItem extends ValueItem {
  /** The command of the item, for the case that it runs on a view of its key. */
  readonly call: CommandCall;
}

export interface OpenedBatch extends Omit<AtomicBatch, "items"> {
  readonly items: readonly OpenedItem[];
  /** The keys for whose turns a claim waits. One that only ends its turn waits for none. */
  readonly claimed?: readonly Key[] | undefined;
}

export function openBatch(env: CoordinatorEnv, admitted: AdmittedRequest): OpenedBatch | Failed {
  const { request } = admitted;
  const batch = request.body as AtomicBatch;
  const claimed = batch.claim && claimedKeysOf(env, request, batch.claim);
  const keys = batchKeysOf(claimed ? { ...batch, claim: claimed } : batch);
  if (!keys.includes(request.key) || request.context.length > 0) {
    return invalid("the request of an atomic batch must have one of its keys, and no context");
  }
  // A bucket has moved since the client chose these keys. The transaction goes on without a turn.
  if (claimed && !isOneScope(env.layout().partitioner, keys)) {
    return { ...batch, checks: [], items: [], claimed: [] };
  }
  const problem = checkRanges(env, batch) ?? checkKeys(env, admitted, keys);
  if (problem !== undefined) return problem;
  if (claimed) return { ...batch, items: [], claimed: batch.turn!.turnMs > 0 ? claimed : [] };
  const operations = new Map<Key, AtomicItem["operation"]>();
  const items: OpenedItem[] = [];
  for (const item of batch.items) {
    const { key, operation } = item;
    const earlier = operations.get(key);
    if (earlier !== undefined && (earlier !== "mutate" || operation !== "mutate")) {
      return naming(key, invalid("a put or delete must be the only item of its key"));
    }
    operations.set(key, operation);
    const opened = openItem(env, admitted, item);
    if ("kind" in opened) return naming(key, opened);
    items.push(opened);
  }
  return { ...batch, items };
}

/** The failure's context is dropped, because the caller could not tell to which key it belongs. */
export function naming(key: Key, failure: Failed): Failed {
  const detail = `at key ${formatUserKey(key)}, ${failure.detail}`;
  return { ...failure, detail, context: EMPTY_BYTES };
}

/** The keys of a linearizable batch in several scopes arrive here one part at a time. */
function checkKeys(
  env: CoordinatorEnv,
  { request, rules, rowId: { partition } }: AdmittedRequest,
  keys: readonly Key[],
): Failed | undefined {
  const { partitioner, catalogue } = env.layout();
  for (const key of keys) {
    if (kindOf(key) === "chunk") {
      return invalid("an atomic batch can use only plain keys and tuple keys");
    }
    if (bucketOf(key) === bucketOf(request.key)) continue;
    if (isReserved(key)) return invalid(RESERVED_BUCKET_PROBLEM);
    const last = rules.isLinearizable ? key : request.key;
    if (!catalogue.rulesOf(last).isLinearizable) {
      const detail = needsLinearizable(bucketOf(last), "a write of several buckets");
      return failed("KIND_MISMATCH", detail);
    }
    if (env.refusesWrites(key)) return closedBucket(key);
  }
  // Keys that share a partition only by chance are refused too, so that a test finds the mistake.
  const isLocal = isOneScope(partitioner, keys) && partitioner.of(request.key) === partition;
  return isLocal ? undefined : failed("CROSS_PARTITION", DIFFERENT_KEYS);
}

/** Returns the keys of a claim that are in the scope of its request. */
function claimedKeysOf(env: CoordinatorEnv, { key }: ClientRequest, claim: readonly Key[]): Key[] {
  const { partitioner } = env.layout();
  return claim.filter((each) => isOneScope(partitioner, [key, each]));
}

function checkRanges(env: CoordinatorEnv, { checks }: AtomicBatch): Failed | undefined {
  for (const { key, bounds, index } of checks) {
    const { from = "", to = "" } = index?.positions ?? {};
    if (from > to || Math.max(from.length, to.length) > KEY_BYTES_MAX + ENTRY_BYTES_MAX) {
      return invalid("the bounds of an index check are not positions in ascending order");
    }
    // The bucket may have been in a group when the client made its query.
    if (index && env.layout().catalogue.isSharded(bucketOf(key)) && !isInSlotOf(key, index)) {
      const detail =
        `bucket ${bucketOf(key)} is sharded, and an index query of the transaction covers ` +
        "several of its slots; nothing was written";
      return failed("CROSS_PARTITION", detail);
    }
    if (bounds === undefined) continue;
    const problem = checkRangePrefix(env.layout().partitioner, key);
    if (problem !== undefined) return invalid(problem);
    if (Math.max(bounds.from.length, bounds.to.length) <= RANGE_BOUND_BYTES_MAX) continue;
    return invalid("a bound of a range is longer than any key");
  }
  return undefined;
}

/** Whether only keys with the first part of `key` can match. */
export function isInSlotOf(key: Key, { paths, entries }: IndexSpan): boolean {
  if (paths[0] !== PARTITION_KEY_PATH || kindOf(key) !== "tuple" || !isValidKey(key)) return false;
  const first = encodeEntry(tupleOf(key).slice(0, 1));
  return entries.from >= first && entries.to <= first + AFTER_ALL;
}

function openItem(
  env: CoordinatorEnv,
  { request }: AdmittedRequest,
  item: AtomicItem,
): OpenedItem | Failed {
  const { operation, key, value, ttlMs: ownTtlMs, context: sealed } = item;
  if (ownTtlMs > TTL_MS_MAX) return invalid(`ttlMs must be at most ${TTL_MS_MAX}`);
  if (operation !== "put" && ownTtlMs > 0) return invalid("ttlMs applies only to a put");
  if (operation === "mutate" && sealed.length > 0) return invalid("a mutation has no context");
  const context = openContext(env.secret, key, sealed, CONTEXT_ENTRIES_MAX);
  if (context === undefined && sealed.length > 0) {
    const detail = "the context was not issued by this cluster for this key, or is too large";
    return failed("CONTEXT_INVALID", detail);
  }
  const ttlMs = ownTtlMs || request.ttlMs || (env.layout().catalogue.of(key)?.ttlMs ?? 0);
  return { operation, key, value, ttlMs, context, call: callOfWrite({ ...item, ttlMs }) };
}

function invalid(detail: string): Failed {
  return failed("INVALID_REQUEST", detail);
}
