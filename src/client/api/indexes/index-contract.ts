/** The options and results of the queries of a secondary index, and their types. */
import type {
  IndexDefinition,
  IndexDefinitions,
} from "../../../core/model/buckets/index-definition.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import type { IndexPage, IndexSelection } from "../../../core/protocol/index-page.ts";
import type { BucketRef } from "../key-request.ts";
import type { GetOptions } from "../../request/call-options.ts";
import type { Codec } from "../../request/codec.ts";
import type { UserKey } from "../../request/user-key.ts";
import type { RowBackend } from "../../scan/row-backend.ts";

/** A value of an indexed field. A `Date` stands for its ISO text, and null for a missing field. */
export type IndexValue = string | number | boolean | null | Date;

/**
 * Selects entries by their first values, in the order of the index's paths. A single bound compares
 * only values of its own type, so `end: [now]` selects no key that lacks the field.
 */
export interface IndexSelector<Values extends readonly unknown[] = readonly IndexValue[]> {
  /**
   * Selects the entries that start with these values. The default for a single bound is that bound
   * without its last value, so `start: ["open", 3]` selects only entries with "open".
   */
  readonly prefix?: FirstValues<Values> | undefined;
  /** The lowest entry to include, in either direction. It must start with the prefix. */
  readonly start?: FirstValues<Values> | undefined;
  /** The lowest entry to exclude, in either direction. It must start with the prefix. */
  readonly end?: FirstValues<Values> | undefined;
}

/** The read options of a query. They apply to each page. */
export type IndexReadOptions = Omit<GetOptions, "session" | "pr">;

/** Options for {@link SecondaryIndex.range}. */
export interface IndexRangeOptions<Values extends readonly unknown[] = readonly IndexValue[]>
  extends IndexSelector<Values>, IndexReadOptions {
  /** Returns the highest entry first. */
  readonly reverse?: boolean | undefined;
  /** The maximum number of keys to return. */
  readonly limit?: number | undefined;
  /** Resumes after the {@link IndexRange.cursor} of an earlier range with the same selection. */
  readonly cursor?: string | undefined;
}

/** A key that matches a query. */
export interface IndexMatch<V, K extends UserKey = UserKey> {
  /** The key. */
  readonly key: K;
  /** The value that `get` returns for the key. */
  readonly value: V;
  /** The version of the key, for `ifVersion`. */
  readonly version: string;
}

/** The definition of an index, and how far it is built. */
export interface IndexStatus extends Required<Pick<IndexDefinition, "paths" | "unique">> {
  /** Whether all reachable members have built the index. */
  readonly isReady: boolean;
  /** The share of the rows that are in the index, from 0 to 1. */
  readonly progress: number;
}

/** Options for {@link SecondaryIndex.ready}. */
export interface IndexReadyOptions extends Pick<GetOptions, "signal"> {
  /** Called a few times per second while an index is being built, with a number from 0 to 1. */
  readonly onProgress?: ((progress: number, index: string) => void) | undefined;
}

/** Options for {@link LinearizableBucket.backfill}. */
export interface BackfillOptions extends Pick<GetOptions, "signal"> {
  /** Called with the counts so far, after every 100 values and after the last one. */
  readonly onProgress?: ((counts: BackfillResult) => void) | undefined;
}

/** The numbers of values that {@link LinearizableBucket.backfill} has handled. */
export interface BackfillResult {
  /** All plain values that it has read. */
  readonly checked: number;
  /** The values that it has written in their current form. */
  readonly rewritten: number;
  /** The values that the codec rejects, which are unchanged. */
  readonly rejected: number;
}

/** The paths into a value of type `V`, up to four fields deep. Any string for bytes. */
export type IndexPath<V, Depth extends readonly unknown[] = []> = Uint8Array extends V
  ? string
  : Depth["length"] extends 4
    ? never
    : V extends readonly (infer Element)[] | ReadonlySet<infer Element>
      ? IndexPath<Element, Depth>
      : V extends IndexValue
        ? never
        : {
            // A big integer is stored as text, and would not sort as a number.
            [Name in keyof V & string]-?: NonNullable<V[Name]> extends bigint
              ? never
              : Name | `${Name}.${IndexPath<NonNullable<V[Name]>, [...Depth, 0]>}`;
          }[keyof V & string];

/** The definitions of indexes whose paths exist in values of type `V`. */
export type IndexDefinitionsOf<V> = Readonly<
  Record<
    string,
    { readonly paths: readonly (IndexPath<V> | "@partitionKey")[]; readonly unique?: boolean }
  >
>;

/** The types of the values at these paths. */
export type IndexValues<V, K, Paths extends readonly unknown[]> = {
  readonly [At in keyof Paths]: Paths[At] extends "@partitionKey"
    ? Exclude<K extends readonly (infer _)[] ? K[0] : K, Uint8Array>
    : ValueAt<V, Paths[At]>;
};

type ValueAt<V, Path> = Uint8Array extends V
  ? IndexValue
  : V extends readonly (infer Element)[] | ReadonlySet<infer Element>
    ? ValueAt<Element, Path>
    : Path extends ""
      ? V extends IndexValue
        ? V
        : null
      : Path extends `${infer Name}.${infer Rest}`
        ? FieldAt<V, Name, Rest>
        : FieldAt<V, Path, "">;

type FieldAt<V, Name, Rest> = Name extends keyof V ? ValueAt<V[Name], Rest> : null;

type FirstValues<Values extends readonly unknown[]> = Values extends readonly [
  ...infer Before,
  unknown,
]
  ? Readonly<Values> | (Before extends [] ? never : FirstValues<Before>)
  : Values;

/** The siblings of a key as they are stored, newest first. */
export interface StoredValues {
  readonly siblings: readonly Uint8Array[];
  readonly version: string;
}

/** The keys of a page whose values match, in the order of the query. */
export interface MatchPage {
  readonly page: IndexPage;
  readonly matches: readonly { position: string; key: Key; stored: StoredValues }[];
  /** The position after which the next page starts, or undefined if this is the last one. */
  readonly next: string | undefined;
}

export interface IndexPageRequest {
  /** The name of the index. */
  readonly name: string;
  readonly selection: IndexSelection;
  /** The number of matches that the query can still return. */
  readonly needed: number;
  readonly options: GetOptions;
  readonly read: (options: GetOptions) => Promise<MatchPage>;
}

/** What the queries of an index need from its bucket. */
export interface IndexSource<V> {
  readonly bucket: string;
  /** The definitions that the types of the handle assume. */
  readonly declared?: IndexDefinitions;
  readonly ref: BucketRef;
  /** Set if the queries belong to a transaction, which checks each page when it commits. */
  readonly attempt?: { indexPage(request: IndexPageRequest): Promise<MatchPage> };
  /** Returns what a query must wait for, such as the declaration of the bucket. */
  readonly ready: (options: GetOptions) => Promise<void> | undefined;
  /** Throws if the store is closed. */
  readonly rows: () => RowBackend;
  /** Returns undefined if the key has no value. */
  readonly read: (key: Key, options: GetOptions) => Promise<StoredValues | undefined>;
  readonly codec: Codec<V, unknown>;
  /** Returns the value that `get` returns for these siblings. */
  readonly decode: (siblings: readonly Uint8Array[], key: Key) => V;
  /** Returns the same value in its stored form. */
  readonly encoded: (siblings: readonly Uint8Array[], key: Key) => Uint8Array;
}
