/**
 * The bucket handle of the gateways, the CLI and backups, which serve buckets of either kind. It
 * follows the kind in the catalogue and declares nothing. Its type accepts the options of both
 * kinds, and the nodes refuse those that do not apply.
 */
import type { KeyType } from "../../../core/model/crdt/data-type.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { type BatchOptions, checkOptions, type GetOptions } from "../../request/call-options.ts";
import type { Codec } from "../../request/codec.ts";
import type { GrammeError } from "../../request/gramme-error.ts";
import type { Resolver } from "../../request/resolver.ts";
import { toUserKey, type UserKey } from "../../request/user-key.ts";
import { type BatchItem, type BatchResult, runBatch } from "../batch.ts";
import type { Scan, ScanOptions } from "../scan.ts";
import type { Siblings } from "../single-key.ts";
import { Bucket } from "./bucket.ts";
import { BucketAccess } from "./bucket-access.ts";
import type { StoreScope } from "../store-scope.ts";

export class AnyBucket<V = Uint8Array> extends Bucket<V, UserKey, V, unknown> {
  readonly #access: BucketAccess<V>;

  constructor(scope: StoreScope, name: string, codec: Codec<V>, merge?: Resolver<V>) {
    const access = new BucketAccess({ scope, name, codec, merge });
    super(access);
    this.#access = access;
  }

  /** Returns the context for a Dynamo bucket, and the version for a linearizable one. */
  getSiblings(key: UserKey, options?: GetOptions): Promise<Siblings<V>> {
    return this.#access.get(key, options, this.#access.readSiblings);
  }

  /** Like `batch`, but the error of a failed item is its result. */
  batchSettled(
    items: readonly BatchItem<V>[],
    options: BatchOptions,
  ): Promise<(BatchResult | GrammeError)[]> {
    return runBatch(this, this.#access, items, options);
  }

  /** Lists every key with its type. With `values`, it also reads the values and the counters. */
  entries(
    options: ScanOptions & GetOptions & { readonly values: boolean },
  ): Scan<{ readonly key: UserKey; readonly type: KeyType; readonly value?: V | undefined }> {
    const { prefix, limit, cursor, values, ...readOptions } = options;
    const getOptions = checkOptions("get", readOptions);
    const { signal, r = readOptions.consistency } = getOptions;
    const access = this.#access;
    const read = (key: Key, _value: unknown, type: KeyType = "value") => {
      const entry = { key: toUserKey(key), type };
      if (!values || (type !== "value" && type !== "counter")) return entry;
      return access.listed(key, getOptions, (done, request) => {
        return { ...entry, value: access.readValue(done, request) };
      });
    };
    return access.scan({ prefix, limit, cursor, signal, r }, read, { withTypes: true });
  }
}
