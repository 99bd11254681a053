/** The methods of `Bucket` with which a named consumer uses its keys in `_consumers`. */
import type { UserKey } from "../request/user-key.ts";
import type { AtomicBatchItem, AtomicBatchOptions, AtomicBatchResult } from "./atomic-batch.ts";
import type { Counter } from "./collections/counter.ts";
import type { MemberSet } from "./collections/member-set.ts";
import type { SingleKeyOps, Versioned } from "./single-key.ts";
import type { TransactionAttempt } from "./transaction-attempt.ts";
import type { Transaction } from "./transaction.ts";

export interface ConsumerRecords<V> extends Pick<SingleKeyOps<V>, "put" | "delete"> {
  readonly name: string;
  get(key: string): Promise<V | undefined>;
  getVersioned(key: string): Promise<Versioned<V>>;
  has(key: string): Promise<boolean>;
  atomicBatch(
    items: readonly AtomicBatchItem<unknown>[],
    options?: AtomicBatchOptions,
  ): Promise<AtomicBatchResult[]>;
  transaction<Result>(body: (tx: Transaction<V>) => Promise<Result>): Promise<Result>;
  "~join"(attempt: TransactionAttempt): Transaction<V>;
  counter(key: string): Counter;
  memberSet(key: string): MemberSet;
  scan(options: { readonly prefix: string }): AsyncIterable<{ readonly value: V }>;
  keys(options: { readonly prefix: string }): AsyncIterable<UserKey>;
  clear(options: { readonly prefix: string }): Promise<number>;
}
