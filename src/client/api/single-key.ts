/**
 * The calls on one key, which a batch and an update are made of, and what they answer. They need no
 * more of a bucket than this.
 */
import type { DeleteOptions, GetOptions, PutOptions } from "../request/call-options.ts";
import type { Context } from "../request/context.ts";
import type { Receipt } from "../request/receipt.ts";
import type { UserKey } from "../request/user-key.ts";

/** Everything there is under a key, newest first, and the context that covers it. */
export interface Siblings<V> {
  readonly values: readonly V[];
  readonly context: Context;
  readonly receipt: Receipt;
}

/** A put that is held by as many owners as it asked for. */
export interface PutResult {
  /** Covers the new value and all that it replaced: the context for a next put. */
  readonly context: Context;
  readonly receipt: Receipt;
  /** In a `cas` bucket: names the new value. */
  readonly version?: string;
}

/** A value of a `cas` bucket, and what names it. Also an absent one has a version. */
export interface Versioned<V> {
  readonly value: V | undefined;
  readonly version: string;
}

export interface SingleKeyOps<V> {
  getSiblings(key: UserKey, options?: GetOptions): Promise<Siblings<V>>;
  put(key: UserKey, value: V, options?: PutOptions): Promise<PutResult>;
  delete(key: UserKey, options?: DeleteOptions): Promise<boolean>;
  fullKey(key: UserKey): string;
}
