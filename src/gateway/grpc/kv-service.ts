/** The `gramme.v1.KV` service. Each call maps to a `Bucket` method of the client library. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type {
  AtomicBatchCheck,
  AtomicBatchItem,
  AtomicBatchResult,
} from "../../client/api/atomic-batch.ts";
import type { BatchItem } from "../../client/api/batch.ts";
import type { ScanOptions } from "../../client/api/scan.ts";
import type { AnyBucket } from "../../client/api/buckets/any-bucket.ts";
import type { WatchOptions } from "../../client/api/feed-contract.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { Scan } from "../../client/api/scan.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import { TUPLE_BYTES_MAX } from "../../core/model/keys/tuple.ts";
import { DEFAULT_BUCKET } from "../../core/model/buckets/catalogue.ts";
import { runAtomicBatch } from "../backend/atomic-batch.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import { siblingsOfListed } from "../backend/listed-siblings.ts";
import {
  allowManyListeners,
  bucketFor,
  listedBucketFor,
  type GrpcCallContext,
  contextOption,
  toCallOptions,
  ttlOption,
} from "./request-options.ts";
import { guardOf } from "./call-auth.ts";
import { type FeedMessage, feedMessages } from "./feed-messages.ts";
import { toFailure } from "./error-status.ts";
import type {
  BatchItem as ProtoBatchItem,
  BatchResultSchema,
  ChangesRequest,
  Check,
  KV,
  RangeRequest,
  ScanRequest,
  WatchRequest,
} from "./generated/gramme/v1/kv_pb.ts";
import { keyFields, type ProtoKey, keyFrom, prefixFrom, tupleFrom } from "./keys.ts";
import type { Handlers } from "./unary-calls.ts";

interface ScanEntry extends ProtoKey {
  readonly value?: Uint8Array;
  readonly version?: string;
  readonly siblings?: Uint8Array[];
}

/** A scan message is sent once it reaches either of these limits. A value is never split. */
const PAGE_ENTRIES = 256;
const PAGE_BYTES = 256 * 1024;

export class KvService {
  readonly #backend: GatewayBackend;

  constructor(backend: GatewayBackend) {
    this.#backend = backend;
  }

  readonly get: Handlers<typeof KV>["get"] = async (
    { bucket, key, tuple, allSiblings, options },
    scope,
  ) => {
    const from = bucketFor(this.#backend, { bucket }, scope);
    const {
      values,
      context,
      receipt,
      fencingToken = 0,
      version,
    } = await from.getSiblings(keyFrom(key, tuple), toCallOptions(options, scope));
    const showsAll = allSiblings || this.#backend.rules(from.name).keepsSiblings;
    return {
      values: showsAll ? [...values] : values.slice(0, 1),
      context: context.bytes,
      receipt,
      fencingToken: BigInt(fencingToken),
      version,
    };
  };

  readonly put: Handlers<typeof KV>["put"] = async (
    { bucket, key, tuple, value, context: seen, ifAbsent, ifVersion, ttlMs, options },
    scope,
  ) => {
    const into = bucketFor(this.#backend, { bucket }, scope);
    const callOptions = Object.assign(
      toCallOptions(options, scope),
      contextOption(seen),
      ttlOption(ttlMs),
      { ...(ifAbsent && { ifAbsent }), ...(ifVersion !== undefined && { ifVersion }) },
    );
    const {
      context,
      receipt,
      fencingToken = 0,
      version = "",
    } = await into.put(keyFrom(key, tuple), value, callOptions);
    return { context: context.bytes, receipt, fencingToken: BigInt(fencingToken), version };
  };

  readonly delete: Handlers<typeof KV>["delete"] = async (
    { bucket, key, tuple, context, ifVersion, options },
    scope,
  ) => {
    const from = bucketFor(this.#backend, { bucket }, scope);
    const callOptions = {
      ...toCallOptions(options, scope),
      ...contextOption(context),
      ...(ifVersion !== undefined && { ifVersion }),
    };
    return { existed: await from.delete(keyFrom(key, tuple), callOptions) };
  };

  readonly batch: Handlers<typeof KV>["batch"] = async (
    { bucket, items, ttlMs, options },
    scope,
  ) => {
    const into = bucketFor(this.#backend, { bucket }, scope);
    const callOptions = {
      ...toCallOptions(options, allowManyListeners(scope)),
      ...ttlOption(ttlMs),
    };
    return {
      results: (await into.batchSettled(items.map(toPlainItem), callOptions)).map(toBatchResult),
    };
  };

  readonly atomicBatch: Handlers<typeof KV>["atomicBatch"] = async (
    { bucket, checks, items, ttlMs, options },
    scope,
  ) => {
    this.#backend.assertLayoutKnown();
    const batch = {
      bucket: bucket || DEFAULT_BUCKET,
      items: items.map((item, at) => ({ ...toAtomicItem(item, at), bucket: item.bucket })),
      checks: checks.map((check, at) => ({ ...toCheck(check, at), bucket: check.bucket })),
    };
    const callOptions = { ...toCallOptions(options, scope), ...ttlOption(ttlMs) };
    const results = await runAtomicBatch(this.#backend.scope(guardOf(scope)), batch, callOptions);
    return { results: results.map(toBatchResult) };
  };

  async *scan(request: ScanRequest, scope: GrpcCallContext): AsyncGenerator<EntryPage> {
    const from = listedBucketFor(this.#backend, request, scope);
    yield* pagesOf(scanOf(from, request, allowManyListeners(scope)));
  }

  async *range(request: RangeRequest, scope: GrpcCallContext): AsyncGenerator<EntryPage> {
    const { prefix, start, end, reverse, limit, pageToken, versions, options } = request;
    const range = listedBucketFor(this.#backend, request, scope).range({
      prefix: tupleFrom(prefix),
      start: tupleFrom(start),
      end: tupleFrom(end),
      reverse,
      versions,
      limit: limit === 0 ? undefined : limit,
      cursor: pageToken === "" ? undefined : pageToken,
      ...toCallOptions(options, scope),
    });
    yield* pagesOf(range);
  }

  async *changes(request: ChangesRequest, scope: GrpcCallContext): AsyncGenerator<FeedMessage> {
    const { snapshot, consumer } = request;
    // A message that was sent may not have been processed, so only the client can commit.
    const named = consumer === "" ? {} : { consumer, autoCommit: false };
    const options = { ...feedOptions(request, scope), snapshot, ...named };
    yield* feedMessages(bucketFor(this.#backend, request, scope).changes(options));
  }

  readonly commitCursor: Handlers<typeof KV>["commitCursor"] = async (request, scope) => {
    const { consumer, lease, cursor } = request;
    await bucketFor(this.#backend, request, scope).commitCursor(consumer, lease, cursor);
    return {};
  };

  readonly removeConsumer: Handlers<typeof KV>["removeConsumer"] = async (request, scope) => {
    const from = bucketFor(this.#backend, request, scope);
    return { existed: await from.removeConsumer(request.consumer) };
  };

  async *watch(request: WatchRequest, scope: GrpcCallContext): AsyncGenerator<FeedMessage> {
    yield* feedMessages(
      await bucketFor(this.#backend, request, scope).watch(feedOptions(request, scope)),
    );
  }
}

/** The call's deadline ends the feed through the signal. */
function feedOptions(
  request: ChangesRequest | WatchRequest,
  { signal }: GrpcCallContext,
): WatchOptions {
  return { prefix: prefixFrom(request), cursor: request.cursor || undefined, signal };
}

type ScanItem =
  | UserKey
  | { readonly key: UserKey; readonly value: Uint8Array; readonly version?: string };

interface EntryPage {
  readonly entries: ScanEntry[];
  readonly nextPageToken: string;
}

/**
 * Always ends with a final message, even one without entries. Its token is empty if the listing is
 * complete.
 */
export async function* pagesOf(
  listing: AsyncIterable<ScanItem> & Pick<Scan<ScanItem>, "cursor">,
): AsyncGenerator<EntryPage> {
  let entries: ScanEntry[] = [];
  let bytes = 0;
  for await (const item of listing) {
    const entry = toEntry(item);
    entries.push(entry);
    bytes += (entry.key?.length ?? TUPLE_BYTES_MAX) + (entry.value?.length ?? 0);
    for (const sibling of entry.siblings ?? []) bytes += sibling.length;
    const isFull = entries.length >= PAGE_ENTRIES || bytes >= PAGE_BYTES;
    if (!isFull || listing.cursor === undefined) continue;
    yield { entries, nextPageToken: listing.cursor };
    entries = [];
    bytes = 0;
  }
  yield { entries, nextPageToken: listing.cursor ?? "" };
}

function scanOf(from: AnyBucket, request: ScanRequest, scope: GrpcCallContext): Scan<ScanItem> {
  const range = scanRange(request);
  const callOptions = toCallOptions(request.options, scope);
  if (!request.keysOnly) return from.scan({ ...range, ...callOptions });
  // The deadline ends the listing through the signal. `keys` rejects other unsupported options.
  const { timeoutMs: _, traceparent: __, ...listing } = callOptions;
  if ((request.options?.timeoutMs ?? 0) !== 0) {
    const remedy = "Set a deadline on the call instead";
    throw new GrammeError("INVALID_ARGUMENT", "timeout_ms does not apply to keys_only", { remedy });
  }
  return from.keys({ ...range, ...listing });
}

function scanRange(request: ScanRequest): ScanOptions {
  const { limit, pageToken } = request;
  return {
    prefix: prefixFrom(request),
    ...(limit === 0 ? {} : { limit }),
    ...(pageToken === "" ? {} : { cursor: pageToken }),
  };
}

function toEntry(listed: ScanItem): ScanEntry {
  if (typeof listed === "string" || !("value" in listed)) return keyFields(listed);
  const { key, value, version = "" } = listed;
  return { ...keyFields(key), value, version, siblings: [...(siblingsOfListed(value) ?? [])] };
}

function toBatchItem(
  { key: plain, tuple, context, operation }: ProtoBatchItem,
  index: number,
): BatchItem<Uint8Array> {
  const key = keyFrom(plain, tuple);
  const seen = contextOption(context);
  if (operation.case === "put") return { type: "put", key, value: operation.value, ...seen };
  if (operation.case === "delete") return { type: "delete", key, ...seen };
  throw new GrammeError("INVALID_ARGUMENT", `items[${index}] must set put or delete`);
}

function toPlainItem(item: ProtoBatchItem, index: number): BatchItem<Uint8Array> {
  if (item.bucket === undefined) return toBatchItem(item, index);
  const problem = `items[${index}] has a bucket, which only an atomic batch accepts`;
  throw new GrammeError("INVALID_ARGUMENT", problem);
}

function toAtomicItem(item: ProtoBatchItem, index: number): AtomicBatchItem<Uint8Array> {
  const { key, tuple, context, operation } = item;
  if (operation.case !== "add") return toBatchItem(item, index);
  // The client library rejects a context here.
  return {
    type: "add",
    key: keyFrom(key, tuple),
    amount: operation.value,
    ...contextOption(context),
  };
}

function toCheck({ key, tuple, condition }: Check, index: number): AtomicBatchCheck {
  if (condition.case === "ifVersion") {
    return { key: keyFrom(key, tuple), ifVersion: condition.value };
  }
  if (condition.value === true) return { key: keyFrom(key, tuple), ifAbsent: true };
  if (condition.case === "ifRange" && key.length + tuple.length === 0) {
    const { prefix, start, end, versions: ifVersions } = condition.value;
    return { prefix: tupleFrom(prefix), start: tupleFrom(start), end: tupleFrom(end), ifVersions };
  }
  const problem = `checks[${index}] must set a key with if_version or if_absent, or only if_range`;
  throw new GrammeError("INVALID_ARGUMENT", problem);
}

function toBatchResult(
  result: AtomicBatchResult | GrammeError,
): MessageInitShape<typeof BatchResultSchema> {
  if (result instanceof GrammeError) {
    return { result: { case: "failure", value: toFailure(result) } };
  }
  if (result.type === "delete") {
    return { result: { case: "delete", value: { existed: result.existed } } };
  }
  if (result.type === "add") return { result: { case: "add", value: {} } };
  const { context, receipt, version = "" } = result;
  return { result: { case: "put", value: { context: context.bytes, receipt, version } } };
}
