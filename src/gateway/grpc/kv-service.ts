/** Values under keys: the calls of a bucket of the client library, one by one. */
import type { MessageInitShape } from "@bufbuild/protobuf";
import type { ServiceImpl } from "@connectrpc/connect";
import { setMaxListeners } from "node:events";
import type { BatchItem, BatchResult } from "../../client/api/batch.ts";
import type { Bucket } from "../../client/api/bucket.ts";
import { GrammeError } from "../../client/request/gramme-error.ts";
import type { Scan } from "../../client/api/scan.ts";
import type { UserKey } from "../../client/request/user-key.ts";
import type { Backstage } from "../backend/backstage.ts";
import { bucketFor, type CallScope, contextIn, optionsIn, ttlIn } from "./call-terms.ts";
import { failureOf } from "./failure-status.ts";
import type {
  BatchItem as ToldItem,
  BatchResultSchema,
  DeleteRequest,
  GetRequest,
  KV,
  PutRequest,
  ScanRequest,
  ScanResponseSchema,
  WatchRequest,
  WatchResponseSchema,
} from "./generated/gramme/v1/kv_pb.ts";
import type { DeleteAnswer, GetAnswer, PutAnswer } from "./hot-answers.ts";

interface ToldEntry {
  readonly key: Uint8Array;
  readonly value?: Uint8Array;
}

/** Of one message of a scan; a value that is longer is one by itself. */
const PAGE_ENTRIES = 256;
const PAGE_BYTES = 256 * 1024;

export class KvService {
  readonly #backstage: Backstage;

  constructor(backstage: Backstage) {
    this.#backstage = backstage;
  }

  readonly get = async (
    { bucket, key, terms }: GetRequest,
    scope: CallScope,
  ): Promise<GetAnswer> => {
    const from = bucketFor(this.#backstage, { bucket, terms }, scope);
    const { values, context, receipt } = await from.getSiblings(key, optionsIn(terms, scope));
    return { values: [...values], context: context.bytes, receipt };
  };

  readonly put = async (
    { bucket, key, value, context: seen, ifAbsent, ttlMs, terms }: PutRequest,
    scope: CallScope,
  ): Promise<PutAnswer> => {
    const into = bucketFor(this.#backstage, { bucket, terms }, scope);
    const options = Object.assign(
      optionsIn(terms, scope),
      contextIn(seen),
      ttlIn(ttlMs),
      ifAbsent ? { ifAbsent } : {},
    );
    const { context, receipt } = await into.put(key, value, options);
    return { context: context.bytes, receipt };
  };

  readonly delete = async (
    { bucket, key, context, terms }: DeleteRequest,
    scope: CallScope,
  ): Promise<DeleteAnswer> => {
    const from = bucketFor(this.#backstage, { bucket, terms }, scope);
    const options = { ...optionsIn(terms, scope), ...contextIn(context) };
    return { existed: await from.delete(key, options) };
  };

  readonly batch: ServiceImpl<typeof KV>["batch"] = async (
    { bucket, items, ttlMs, terms },
    scope,
  ) => {
    const into = bucketFor(this.#backstage, { bucket, terms }, scope);
    const options = { ...optionsIn(terms, forMany(scope)), ...ttlIn(ttlMs) };
    return { results: (await into.batch(items.map(itemIn), options)).map(toldResult) };
  };

  /** The last message has no cursor, also when there is nothing more to say in it. */
  async *scan(
    request: ScanRequest,
    scope: CallScope,
  ): AsyncGenerator<MessageInitShape<typeof ScanResponseSchema>> {
    const from = bucketFor(this.#backstage, request, scope);
    const scan = scanOf(from, request, forMany(scope));
    let entries: ToldEntry[] = [];
    let bytes = 0;
    for await (const item of scan) {
      const entry = toldEntry(item);
      entries.push(entry);
      bytes += entry.key.length + (entry.value?.length ?? 0);
      if (entries.length < PAGE_ENTRIES && bytes < PAGE_BYTES) continue;
      yield { entries, cursor: scan.cursor ?? "" };
      entries = [];
      bytes = 0;
    }
    yield { entries, cursor: scan.cursor ?? "" };
  }

  async *watch(
    request: WatchRequest,
    scope: CallScope,
  ): AsyncGenerator<MessageInitShape<typeof WatchResponseSchema>> {
    const { prefix, terms } = request;
    // The deadline ends it by the signal, and is none for each read.
    const options = optionsIn(terms, { ...scope, timeoutMs: () => undefined });
    const watch = await bucketFor(this.#backstage, request, scope).watch({ prefix, ...options });
    yield {};
    for await (const event of watch) {
      if (event.type === "gap") yield { isGap: true };
      else yield toldEntry(event.value ? { key: event.key, value: event.value } : event.key);
    }
  }
}

type Listed = UserKey | { readonly key: UserKey; readonly value: Uint8Array };

function scanOf(from: Bucket<Uint8Array>, asked: ScanRequest, scope: CallScope): Scan<Listed> {
  const places = placesIn(asked);
  const options = optionsIn(asked.terms, scope);
  if (!asked.keysOnly) return from.scan({ ...places, ...options });
  // The deadline ends it by the signal; what else a list cannot use is refused.
  const { timeoutMs: _, traceparent: __, ...listing } = options;
  return from.keys({ ...places, ...listing });
}

/** Many requests listen at once for the end of the call, which is no leak. */
function forMany(scope: CallScope): CallScope {
  setMaxListeners(0, scope.signal);
  return scope;
}

function placesIn({ prefix, limit, cursor }: ScanRequest): Parameters<Bucket<never>["keys"]>[0] {
  return {
    prefix,
    ...(limit === 0 ? {} : { limit }),
    ...(cursor === "" ? {} : { cursor }),
  };
}

function toldEntry(listed: Listed): ToldEntry {
  if (typeof listed === "string") return { key: Buffer.from(listed) };
  if (listed instanceof Uint8Array) return { key: listed };
  const { key, value } = listed;
  return { key: typeof key === "string" ? Buffer.from(key) : key, value };
}

function itemIn({ key, context, change }: ToldItem, index: number): BatchItem<Uint8Array> {
  const seen = contextIn(context);
  if (change.case === "put") return { type: "put", key, value: change.value, ...seen };
  if (change.case === "delete") return { type: "delete", key, ...seen };
  throw new GrammeError("INVALID_ARGUMENT", `item ${index} neither puts nor deletes`);
}

function toldResult(result: BatchResult): MessageInitShape<typeof BatchResultSchema> {
  if (!result.ok) return { result: { case: "failure", value: failureOf(result.error) } };
  if (result.type === "delete") {
    return { result: { case: "delete", value: { existed: result.existed } } };
  }
  const { context, receipt } = result;
  return { result: { case: "put", value: { context: context.bytes, receipt } } };
}
