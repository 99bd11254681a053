/**
 * The single-key operations and their results. `batch` depends on this interface
 * instead of on `Bucket`.
 */
import type { DeleteOptions, PutOptions } from "../request/call-options.ts";
import type { Context } from "../request/context.ts";
import type { Receipt } from "../request/receipt.ts";
import type { UserKey } from "../request/user-key.ts";

/** The result of {@link DynamoBucket.getSiblings}. */
export interface Siblings<V> {
  /** All concurrent values, newest first. It is empty if the key has no value. */
  readonly values: readonly V[];
  /** Pass this to `put` or `delete` to replace these values. */
  readonly context: Context;
  /** The version of the key, for `ifVersion`. */
  readonly version: string;
  /** See {@link Versioned.fencingToken}. */
  readonly fencingToken?: number;
  /** How the replicas responded to the read. */
  readonly receipt: Receipt;
}

/** The result of a put that reached its write quorum. */
export interface PutResult {
  /** Covers the new value and the values that it replaced. Pass it to the next put of this key. */
  readonly context: Context;
  /** How the replicas responded to the write. */
  readonly receipt: Receipt;
  /** The version that the key has while this is its only value. */
  readonly version?: string;
  /**
   * A number that is higher than that of every earlier write of the key, even after a delete or an
   * expiry. It is set only in a linearizable bucket.
   */
  readonly fencingToken?: number;
}

/** The result of {@link LinearizableBucket.getVersioned}. */
export interface Versioned<V> {
  /** The value, or undefined if the key has none. */
  readonly value: V | undefined;
  /** An opaque token for `ifVersion`. A key without a value also has a version. */
  readonly version: string;
  /**
   * In a linearizable bucket, a number that is at least the fencing token of the value's write, and
   * lower than that of every later write. A key without a value has none.
   */
  readonly fencingToken: number | undefined;
}

export interface SingleKeyOps<V> {
  put(key: UserKey, value: V, options?: PutOptions): Promise<PutResult>;
  delete(key: UserKey, options?: DeleteOptions): Promise<boolean>;
}
