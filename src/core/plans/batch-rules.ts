/** Validates the atomic batch of a request, before any of its keys is read. */
import { EMPTY_BYTES } from "../base/bytes.ts";
import { CONTEXT_ENTRIES_MAX, openContext } from "../model/causality/sealed-context.ts";
import type { CommandCall } from "../commands/command.ts";
import { needsLinearizable, TTL_MS_MAX } from "../model/buckets/catalogue.ts";
import { ENTRY_BYTES_MAX } from "../model/buckets/index-entry.ts";
import { bucketOf, type Key, KEY_BYTES_MAX, kindOf } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import { formatUserKey } from "../model/keys/tuple.ts";
import { type AtomicBatch, type AtomicItem, batchKeysOf } from "../protocol/atomic-batch.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { checkRangePrefix, RANGE_BOUND_BYTES_MAX } from "../protocol/range.ts";
import type { CoordinatorEnv } from "../quorum/env.ts";
import { callOfWrite } from "./command-plan.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { closedBucket } from "../quorum/replica-set.ts";
import type { ValueItem } from "./value-plan.ts";

const DIFFERENT_KEYS =
  "its keys have different first parts or hash tags, so they do not belong to one partition; " +
  "nothing was written";

export interface OpenedItem extends ValueItem {
  /** The command of the item, for the case that it runs on a view of its key. */
  readonly call: CommandCall;
}

export interface OpenedBatch extends Omit<AtomicBatch, "items"> {
  readonly items: readonly OpenedItem[];
}

export function openBatch(env: CoordinatorEnv, admitted: AdmittedRequest): OpenedBatch | Failed {
  const { request } = admitted;
  const batch = request.body as AtomicBatch;
  if (batchKeysOf(batch)[0] !== request.key || request.context.length > 0) {
    return invalid("the request of an atomic batch must have its first key, and no context");
  }
  const problem = checkRanges(env, batch) ?? checkKeys(env, admitted, batch);
  if (problem !== undefined) return problem;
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

function checkKeys(
  env: CoordinatorEnv,
  { request, rules, rowId: { partition } }: AdmittedRequest,
  batch: AtomicBatch,
): Failed | undefined {
  const layout = env.layout();
  const { partitioner, catalogue } = layout;
  const keys = [...new Set(batchKeysOf(batch))];
  const [first, ...others] = keys;
  const problem = others.map((key) => checkTogether(layout, first!, key)).find(Boolean);
  if (problem !== undefined) return failed("CROSS_PARTITION", problem);
  for (const key of keys) {
    if (kindOf(key) === "chunk") {
      return invalid("an atomic batch can use only plain keys and tuple keys");
    }
    if (partitioner.of(key) !== partition) return failed("CROSS_PARTITION", DIFFERENT_KEYS);
    if (bucketOf(key) === bucketOf(request.key)) continue;
    const last = rules.isLinearizable ? key : request.key;
    if (!catalogue.rulesOf(last).isLinearizable) {
      const detail = needsLinearizable(bucketOf(last), "a write of several buckets");
      return failed("KIND_MISMATCH", detail);
    }
    if (catalogue.isClosed(key)) return closedBucket(key);
  }
  return undefined;
}

/** Keys that share a partition only by chance are refused too, so that a test finds the mistake. */
function checkTogether(
  { partitioner, catalogue }: Layout,
  one: Key,
  other: Key,
): string | undefined {
  if (partitioner.areTogether(one, other)) return undefined;
  const group = catalogue.groupOf(bucketOf(one));
  if (group !== undefined && group === catalogue.groupOf(bucketOf(other))) return undefined;
  const buckets = [bucketOf(one), bucketOf(other)];
  if (buckets[0] === buckets[1]) return DIFFERENT_KEYS;
  const name = catalogue.of(one)?.group || catalogue.of(other)?.group || "main";
  const cause = buckets.every((bucket) => catalogue.isSharded(bucket))
    ? `its keys in buckets ${buckets.join(" and ")} have different first parts or hash tags`
    : `buckets ${buckets.join(" and ")} are not in one group`;
  return (
    `${cause}; nothing was written. To use any of their keys together, open both as in ` +
    `db.group("${name}").bucket("${buckets[1]}")`
  );
}

function checkRanges(env: CoordinatorEnv, { checks }: AtomicBatch): Failed | undefined {
  for (const { key, bounds, index } of checks) {
    const { from = "", to = "" } = index?.positions ?? {};
    if (from > to || Math.max(from.length, to.length) > KEY_BYTES_MAX + ENTRY_BYTES_MAX) {
      return invalid("the bounds of an index check are not positions in ascending order");
    }
    if (bounds === undefined) continue;
    const problem = checkRangePrefix(env.layout().partitioner, key);
    if (problem !== undefined) return invalid(problem);
    if (Math.max(bounds.from.length, bounds.to.length) <= RANGE_BOUND_BYTES_MAX) continue;
    return invalid("a bound of a range is longer than any key");
  }
  return undefined;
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
