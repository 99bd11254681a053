/**
 * The counters and collections of a transaction. They wrap the ordinary classes, whose methods
 * build their command before they first wait. A write returns nothing, because its result would be
 * a read: two transactions that only add to the same counter do not conflict.
 */
import { checkNames } from "../../request/call-options.ts";
import type { Codec } from "../../request/codec.ts";
import type { ValueReads } from "../../request/unknown-fields.ts";
import type { CollectionHandle } from "./collection-handle.ts";
import { Counter, type CounterAddOptions } from "./counter.ts";
import { FieldMap } from "./field-map.ts";
import { MemberSet } from "./member-set.ts";
import type { OrderOptions, ScoreRange } from "./page-options.ts";
import { SortedSet } from "./sorted-set.ts";
import { type AppendOptions, Stream, type StreamRetention } from "./stream.ts";
import { ValueList } from "./value-list.ts";

/** The reads that all collections have. */
type CommonReads = "size" | "scan" | "page";

/** A {@link Counter} in a transaction. Its writes take effect with the commit. */
export interface TransactionCounter extends Pick<Counter, "value"> {
  /** Adds `amount`, which is 1 by default. `ttlMs` applies if the counter has no expiry. */
  add(amount?: number, options?: Pick<CounterAddOptions, "ttlMs">): void;
  /** Resets the counter to 0. */
  reset(): void;
}

/** A {@link MemberSet} in a transaction. Its writes take effect with the commit. */
export interface TransactionSet extends Pick<MemberSet, CommonReads | "has" | "members"> {
  /** Adds one or more members. */
  add(members: string | readonly string[]): void;
  /** Deletes one or more members. */
  delete(members: string | readonly string[]): void;
}

/** A {@link FieldMap} in a transaction. Its writes take effect with the commit. */
export interface TransactionMap<V, Input = V> extends Pick<
  FieldMap<V>,
  CommonReads | "get" | "entries"
> {
  /** Sets a field. */
  set(field: string, value: Input): void;
  /** Adds `amount`, which is 1 by default, to a numeric field. */
  add(field: string, amount?: number): void;
  /** Deletes a field. */
  delete(field: string): void;
}

/** A {@link SortedSet} in a transaction. Its writes take effect with the commit. */
export interface TransactionSortedSet extends Pick<
  SortedSet,
  CommonReads | "score" | "rank" | "count" | "entries"
> {
  /** Sets a member's score. */
  set(member: string, score: number): void;
  /** Adds to a member's score. */
  add(member: string, amount: number): void;
  /** Deletes a member. */
  delete(member: string): void;
  /** Deletes the members that `entries` would return for a selection. */
  deleteRange(order: OrderOptions & ScoreRange): void;
}

/** A {@link ValueList} in a transaction. Its writes take effect with the commit. */
export interface TransactionList<V, Input = V> extends Pick<
  ValueList<V>,
  CommonReads | "at" | "values"
> {
  /** Appends a value. */
  push(value: Input): void;
  /** Appends several values. */
  pushAll(values: readonly Input[]): void;
  /** Prepends a value. */
  unshift(value: Input): void;
  /** Reads and removes the last value. */
  pop(): Promise<V | undefined>;
  /** Reads and removes the first value. */
  shift(): Promise<V | undefined>;
  /** Keeps only the values that `Array.prototype.slice(start, end)` would return. */
  trim(start: number, end?: number): void;
}

/** A {@link Stream} in a transaction. Its writes take effect with the commit. */
export interface TransactionStream<V, Input = V> extends Pick<
  Stream<V>,
  "size" | "scan" | "entries"
> {
  /** Appends an entry. The commit assigns its ID, which differs from the one that reads show. */
  append(fields: Readonly<Record<string, Input>>, options?: Pick<AppendOptions, "maxSize">): void;
  /** Removes the oldest entries. */
  trim(keep: StreamRetention): void;
}

/** A handle whose writes go to a transaction, and the function that runs a write method. */
export interface DeferredHandle {
  readonly handle: CollectionHandle;
  readonly defer: (write: () => Promise<unknown>) => void;
}

export function deferredCounter({ handle, defer }: DeferredHandle): TransactionCounter {
  const counter = new Counter(handle);
  return {
    ...bound(counter, ["value"]),
    add: (amount, options = {}) => {
      checkNames("an addition in a transaction", options, new Set(["ttlMs"]));
      defer(() => counter.add(amount, options));
    },
    reset: () => defer(() => counter.reset()),
  };
}

export function deferredSet({ handle, defer }: DeferredHandle): TransactionSet {
  const set = new MemberSet(handle);
  return {
    ...bound(set, ["size", "scan", "page", "has", "members"]),
    add: (members) => defer(() => set.add(members)),
    delete: (members) => defer(() => set.delete(members)),
  };
}

export function deferredMap<V, Input>(
  { handle, defer }: DeferredHandle,
  codec: Codec<V, Input>,
  reads: ValueReads,
): TransactionMap<V, Input> {
  const map = new FieldMap(handle, codec, reads);
  return {
    ...bound(map, ["size", "scan", "page", "get", "entries"]),
    set: (field, value) => defer(() => map.set(field, value)),
    add: (field, amount) => defer(() => map.add(field, amount)),
    delete: (field) => defer(() => map.delete(field)),
  };
}

export function deferredSortedSet({ handle, defer }: DeferredHandle): TransactionSortedSet {
  const set = new SortedSet(handle);
  return {
    ...bound(set, ["size", "scan", "page", "score", "rank", "count", "entries"]),
    set: (member, score) => defer(() => set.set(member, score)),
    add: (member, amount) => defer(() => set.add(member, amount)),
    delete: (member) => defer(() => set.delete(member)),
    deleteRange: (order) => defer(() => set.deleteRange(order)),
  };
}

export function deferredList<V, Input>(
  { handle, defer }: DeferredHandle,
  codec: Codec<V, Input>,
): TransactionList<V, Input> {
  const list = new ValueList(handle, codec);
  const take = async (index: number, remove: () => Promise<unknown>): Promise<V | undefined> => {
    // The read is built before the removal is added, and so does not see it.
    const value = list.at(index);
    // The removal throws if the transaction has ended, and nothing awaits the read then.
    value.catch(() => undefined);
    defer(remove);
    return value;
  };
  return {
    ...bound(list, ["size", "scan", "page", "at", "values"]),
    push: (value) => defer(() => list.push(value)),
    pushAll: (values) => defer(() => list.pushAll(values)),
    unshift: (value) => defer(() => list.unshift(value)),
    pop: () => take(-1, () => list.pop()),
    shift: () => take(0, () => list.shift()),
    trim: (start, end) => defer(() => list.trim(start, end)),
  };
}

export function deferredStream<V, Input>(
  { handle, defer }: DeferredHandle,
  codec: Codec<V, Input>,
): TransactionStream<V, Input> {
  const stream = new Stream(handle, codec);
  return {
    ...bound(stream, ["size", "scan", "entries"]),
    append: (fields, options = {}) => {
      checkNames("an append in a transaction", options, new Set(["maxSize"]));
      defer(() => stream.append(fields, options));
    },
    trim: (keep) => defer(() => stream.trim(keep)),
  };
}

/** Returns these methods of an object, bound to it. */
function bound<Target, Name extends keyof Target>(
  target: Target,
  names: readonly Name[],
): Pick<Target, Name> {
  const methods = names.map((name) => [name, (target[name] as () => unknown).bind(target)]);
  return Object.fromEntries(methods) as Pick<Target, Name>;
}
