/**
 * Lists and counts the keys of a bucket page by page, for the client API and the gateways.
 *
 * Keys are listed by partition and then in key order, so a page can start at any key. Each replica
 * reads about as many rows as the page has keys, and nothing is kept between pages.
 *
 * A bucket therefore has one order while it is sharded, and another one while it is not. A scan
 * keeps its last key in each order. After a bucket move, it continues in the new order, and skips
 * the keys that it has passed in the other one.
 */
import type { KeyType } from "../../core/model/crdt/data-type.ts";
import { boundAfter, isOrdered, type Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { Level } from "../../core/protocol/requests.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import {
  LISTED_PARTITIONS_MAX,
  LISTED_ROWS_MAX,
  listingPosition,
  parseListingPosition,
} from "../../core/storage/key-listing.ts";
import type { KeyUnion } from "./key-union.ts";
import { PartitionKeys } from "./partition-keys.ts";
import { isLocalLevel } from "../../core/model/buckets/level.ts";
import type { RowBackend } from "./row-backend.ts";

export type PartitionFilter = (layout: Layout, partition: number) => boolean;

type ListingOrder = "sharded" | "grouped";
/** The last key that a scan has passed in each order. */
export type LastKeys = { readonly [Order in ListingOrder]?: Key | undefined };

export interface KeyQuery {
  readonly bucket: string;
  /** Selects keys of the bucket, as for `isSelected`. The default selects all of them. */
  readonly prefix?: string;
  /** The number of replicas that suffices. The default is as many as needed to miss no key. */
  readonly r?: Level;
  /** Restricts the query to some partitions. */
  readonly includes?: PartitionFilter;
  /** Without this, only plain keys are listed. */
  readonly withTuples?: boolean;
  /** Asks for the values that need no get. See `ListedRecord.value`. */
  readonly withValues?: boolean;
  /** Stops further requests. The listing then fails with `ABORTED`. */
  readonly signal?: AbortSignal | undefined;
}

export interface KeyPageQuery extends KeyQuery {
  /** The key at which the page starts, in the bucket's present order. It need not exist. */
  readonly start?: Key | undefined;
  /** Omits these keys, and those before them. */
  readonly after?: LastKeys | undefined;
  /** The page size. Only the last page has fewer keys. */
  readonly count: number;
  /** Also returns the types of the keys, which requires decoding their metadata. */
  readonly withTypes?: boolean;
}

export interface KeyPage {
  readonly keys: readonly Key[];
  readonly order: ListingOrder;
  /** If requested, the type of each key. It is unknown for damaged keys. */
  readonly types?: readonly (KeyType | undefined)[];
  /** If requested, the value of each key, or undefined if the key needs a get. */
  readonly values?: readonly (Uint8Array | undefined)[];
  /** The first key of the next page, or undefined after the last page. */
  readonly next: Key | undefined;
}

/** A sample of this size estimates the count to about 1%. */
const SAMPLE_KEYS_MIN = 20_000;
const SAMPLE_PARTITIONS_MIN = 8;
const SAMPLE_MS_MAX = 5_000;

export class KeyPages {
  readonly #backend: RowBackend;
  readonly #partitions: PartitionKeys;

  constructor(backend: RowBackend) {
    this.#backend = backend;
    this.#partitions = new PartitionKeys(backend);
  }

  /** Rejects with a ScanFailure if too few nodes are reachable. */
  page(query: KeyPageQuery): Promise<KeyPage> {
    return this.#repeatIfMoved(query, () => this.#page(query));
  }

  /** Extrapolates from some partitions if they have many keys. Rejects like `page`. */
  count(query: KeyQuery): Promise<number> {
    return this.#repeatIfMoved(query, () => this.#count(query));
  }

  async #repeatIfMoved<T>({ bucket }: KeyQuery, read: () => Promise<T>): Promise<T> {
    for (;;) {
      const { epoch } = this.#backend.layout();
      const result = await read();
      if (this.#backend.layout().catalogue.movedAt(bucket) <= epoch) return result;
    }
  }

  async #page(query: KeyPageQuery): Promise<KeyPage> {
    const { bucket, start, after = {}, count, withTypes = false, withValues = false } = query;
    const layout = this.#backend.layout();
    const { partitioner } = layout;
    const order: ListingOrder = layout.catalogue.isSharded(bucket) ? "sharded" : "grouped";
    const isPassed = passedInOtherOrder(layout, order, after);
    const first = start ?? after[order];
    const from =
      first === undefined ? "" : listingPosition(partitioner.of(first), start ?? boundAfter(first));
    const keys: Key[] = [];
    const types: (KeyType | undefined)[] = [];
    const values: (Uint8Array | undefined)[] = [];
    const page = { keys, order, ...(withTypes && { types }), ...(withValues && { values }) };
    for await (const union of this.#unions(query, from, () => count + 1 - keys.length)) {
      for (const key of union.present()) {
        if (isPassed(key)) continue;
        if (keys.length === count) return { ...page, next: key };
        keys.push(key);
        if (withTypes) types.push(union.typeOf(key));
        if (withValues) values.push(union.listedValueOf(key));
      }
    }
    return { ...page, next: undefined };
  }

  async #count(query: KeyQuery): Promise<number> {
    const { partitioner } = this.#backend.layout();
    const partitions = this.#partitionsOf(query);
    const endsAt = performance.now() + SAMPLE_MS_MAX;
    let count = 0;
    let completeBefore = 0;
    for await (const union of this.#unions(query, "", () => LISTED_ROWS_MAX)) {
      const keys = union.present();
      const open = parseListingPosition(union.end).partition;
      const complete = partitions.filter((partition) => partition < open).length;
      if (complete > completeBefore) {
        const sample = count + keys.filter((key) => partitioner.of(key) < open).length;
        const isLarge = sample >= SAMPLE_KEYS_MIN || performance.now() > endsAt;
        if (isLarge && complete >= SAMPLE_PARTITIONS_MIN) {
          return Math.round((sample * partitions.length) / complete);
        }
      }
      count += keys.length;
      completeBefore = complete;
    }
    return count;
  }

  /**
   * Yields consecutive listings. The first one asks as few nodes and rows as may suffice. Each
   * further one may ask twice as many, to get past empty partitions and deleted keys.
   */
  async *#unions(
    query: KeyQuery,
    start: string,
    wanted: () => number,
  ): AsyncGenerator<KeyUnion, void> {
    const { withTuples = false, withValues = false, bucket, signal } = query;
    const { isSloppy } = this.#backend.layout().catalogue.rules(bucket);
    const [prefix, r] = [keyPrefixOf(query), this.#levelOf(query)];
    const listing = { prefix, withTuples, withValues, r, isSloppy, signal };
    const all = this.#partitionsOf(query);
    for (let from = start, growth = 1; ; growth = Math.min(2 * growth, LISTED_ROWS_MAX)) {
      const { partition } = parseListingPosition(from);
      const rest = all.filter((each) => each >= partition);
      if (rest.length === 0) return;
      const partitions = firstPartitions(this.#backend.layout(), rest, growth);
      const limit = Math.min(Math.max(wanted(), growth), LISTED_ROWS_MAX);
      const union = await this.#partitions.list({ ...listing, partitions, from, limit });
      yield union;
      from = union.end;
    }
  }

  /** A grouped bucket has one partition, and so has the first part of a tuple prefix. */
  #partitionsOf(query: KeyQuery): readonly number[] {
    const [layout, prefix] = [this.#backend.layout(), keyPrefixOf(query)];
    const only = isOrdered(prefix)
      ? layout.partitioner.of(prefix as Key)
      : layout.partitioner.groupPartitionOf(prefix);
    const all = only === undefined ? [...Array(layout.partitionCount).keys()] : [only];
    return all.filter((partition) => query.includes?.(layout, partition) !== false);
  }

  #levelOf({ bucket, r = "default" }: KeyQuery): Level {
    const { catalogue, regions } = this.#backend.layout();
    const isLocalBucket = regions.length > 1 && isLocalLevel(catalogue.get(bucket)?.r);
    return r === "default" && isLocalBucket ? "local-quorum" : r;
  }
}

function passedInOtherOrder(
  { partitioner }: Layout,
  order: ListingOrder,
  { sharded, grouped }: LastKeys,
): (key: Key) => boolean {
  if (order === "sharded") return (key) => grouped !== undefined && key <= grouped;
  if (sharded === undefined) return () => false;
  const last = listingPosition(partitioner.shardedPartitionOf(sharded), sharded);
  return (key) => listingPosition(partitioner.shardedPartitionOf(key), key) <= last;
}

/** Returns as many partitions as are on the nodes of this number of replica sets. */
function firstPartitions(
  layout: Layout,
  partitions: readonly number[],
  replicaSets: number,
): readonly number[] {
  const nodesMax = layout.owners(partitions[0]!).length * replicaSets;
  const nodes = new Set<NodeId>();
  const candidates = partitions.slice(0, LISTED_PARTITIONS_MAX);
  const end = candidates.findIndex((partition) => {
    for (const owner of layout.owners(partition)) nodes.add(owner);
    return nodes.size > nodesMax;
  });
  return end < 0 ? candidates : candidates.slice(0, end);
}

function keyPrefixOf({ bucket, prefix }: KeyQuery): string {
  return prefix ?? `${bucket}/`;
}
