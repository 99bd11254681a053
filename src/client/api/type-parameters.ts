/** The types that follow from the key type and the kind of a bucket. They have no run-time form. */
import type { PlainKey, TupleKey, UserKey } from "../request/user-key.ts";

/** The first parts of a tuple key of type `K`, from one part to all of them. */
export type TuplePrefix<K> = K extends TupleKey ? FirstParts<K> & TupleKey : never;

type FirstParts<K> = K extends readonly [infer First, ...infer Rest]
  ? readonly [First] | readonly [First, ...Extract<FirstParts<Rest>, readonly unknown[]>]
  : K extends readonly []
    ? never
    : Readonly<K>;

/**
 * Selects keys of type `K`. A string or bytes select the plain keys that start with them. An array
 * selects the tuple keys that start with these whole parts.
 */
export type KeyPrefix<K = UserKey> = TuplePrefix<K> | (K extends PlainKey ? PlainKey : never);

/** Like {@link KeyPrefix}, for a range. The empty array selects all tuple keys. */
export type RangePrefix<K = UserKey> = KeyPrefix<K> | (K extends TupleKey ? readonly [] : never);

/** The members of the key type `K` that a range with these options can return. */
export type RangeKey<K extends UserKey, Prefix, Start, End> = SelectedKey<
  SelectedKey<SelectedKey<K, Prefix>, SameKind<Start>>,
  SameKind<End>
>;

type SameKind<Bound> = Bound extends TupleKey ? readonly [] : PlainKey;

/** Infers the type of the option `prefix`. An optional property would lose `undefined` from it. */
export type WithPrefix<Prefix> = { readonly prefix: Prefix } | object;

/** The members of the key type `K` that a prefix can select. */
export type SelectedKey<K extends UserKey, Prefix> = K extends TupleKey
  ? true extends MayStartWith<K, Prefix>
    ? K
    : never
  : Prefix extends TupleKey
    ? never
    : K;

type MayStartWith<K, Prefix> = Prefix extends readonly [infer Wanted, ...infer WantedRest]
  ? K extends readonly [infer Part, ...infer Rest]
    ? [Wanted & Part] extends [never]
      ? false
      : MayStartWith<Rest, WantedRest>
    : K extends readonly []
      ? false
      : true
  : Prefix extends PlainKey
    ? false
    : true;

/** A linearizable bucket always uses a majority of the replicas, and has no siblings. */
export interface NoLevels {
  readonly consistency?: undefined;
  readonly r?: undefined;
  readonly w?: undefined;
  readonly pr?: undefined;
  readonly pw?: undefined;
  readonly session?: undefined;
  readonly context?: undefined;
  readonly asSibling?: undefined;
}

/** No write of a Dynamo bucket depends on a condition. */
export interface NoConditions {
  readonly ifVersion?: undefined;
  readonly ifAbsent?: undefined;
  readonly checks?: undefined;
}

/** A unique index is a condition on every put. */
export type IndexLimits<Limits> = "checks" extends keyof Limits
  ? { readonly [name: string]: { readonly paths: unknown; readonly unique?: false } }
  : unknown;

/** Is `never` if the limits are those of a bucket that may be a Dynamo bucket. */
export type IfLinearizable<Limits, Type> = Type & ("checks" extends keyof Limits ? never : unknown);
