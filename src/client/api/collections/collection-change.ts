/** The changes to a collection as plain data, which the HTTP API and the CLI both accept. */
import type { ChangeOptions } from "../../request/call-options.ts";
import type { UserKey } from "../../request/user-key.ts";
import type { AnyBucket } from "../buckets/any-bucket.ts";

/** `op` names the collection and the method of the TypeScript API. */
export type CollectionChange =
  | { readonly op: "counter.add"; readonly amount: number; readonly ttlMs?: number | undefined }
  | { readonly op: "set.add"; readonly members: readonly string[] }
  | { readonly op: "set.delete"; readonly members: readonly string[] }
  | { readonly op: "map.set"; readonly field: string; readonly value: Uint8Array }
  | { readonly op: "map.add"; readonly field: string; readonly amount: number }
  | { readonly op: "map.delete"; readonly field: string }
  | { readonly op: "sorted-set.set"; readonly member: string; readonly score: number }
  | { readonly op: "sorted-set.add"; readonly member: string; readonly amount: number }
  | { readonly op: "sorted-set.delete"; readonly member: string }
  | { readonly op: "list.push"; readonly values: readonly Uint8Array[] }
  | { readonly op: "list.unshift"; readonly value: Uint8Array }
  | { readonly op: "list.pop" }
  | { readonly op: "list.shift" }
  | { readonly op: "list.trim"; readonly start: number; readonly end?: number | undefined };

/** Applies a change and returns the result of its method. */
export function changeCollection(
  bucket: AnyBucket,
  key: UserKey,
  change: CollectionChange,
  options: ChangeOptions,
): Promise<number | boolean | Uint8Array | void> {
  switch (change.op) {
    case "counter.add":
      return bucket.counter(key).add(change.amount, { ...options, ttlMs: change.ttlMs });
    case "set.add":
      return bucket.memberSet(key).add(change.members, options);
    case "set.delete":
      return bucket.memberSet(key).delete(change.members, options);
    case "map.set":
      return bucket.fieldMap(key).set(change.field, change.value, options);
    case "map.add":
      return bucket.fieldMap(key).add(change.field, change.amount, options);
    case "map.delete":
      return bucket.fieldMap(key).delete(change.field, options);
    case "sorted-set.set":
      return bucket.sortedSet(key).set(change.member, change.score, options);
    case "sorted-set.add":
      return bucket.sortedSet(key).add(change.member, change.amount, options);
    case "sorted-set.delete":
      return bucket.sortedSet(key).delete(change.member, options);
    case "list.push":
      return bucket.valueList(key).pushAll(change.values, options);
    case "list.unshift":
      return bucket.valueList(key).unshift(change.value, options);
    case "list.pop":
      return bucket.valueList(key).pop(options);
    case "list.shift":
      return bucket.valueList(key).shift(options);
    case "list.trim":
      return bucket.valueList(key).trim(change.start, change.end, options);
  }
}
