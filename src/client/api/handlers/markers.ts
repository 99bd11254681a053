/**
 * The markers with which the writes of a handler take effect once. A marker is a key of
 * `_consumers` that the handler's transaction reads and writes, so it is in the partition that the
 * handler writes.
 *
 * Two runs for one change can write different partitions: a key may be random, or one run may store
 * a dead letter. The marker in the change's own partition therefore names the only partition in
 * which a run may commit:
 *
 *     read the marker in the written partition, as part of the transaction
 *       ─▶ rewrite the marker in the partition that was named before, which fails runs there
 *       ─▶ name the written partition, with a conditional write ─▶ commit
 */
import type { Key } from "../../../core/model/ring/key.ts";
import { type Partitioner, slotOf } from "../../../core/model/ring/slot.ts";
import { GrammeError } from "../../request/gramme-error.ts";
import { toFullKey } from "../../request/user-key.ts";
import type { SnapshotRead } from "../change.ts";
import type { ConsumerRecords } from "../consumer-records.ts";
import type { Transaction } from "../transaction.ts";
import { CONSUMERS_BUCKET } from "../../../core/model/ring/catalogue.ts";

/** Identifies a change among those that share a marker. */
export interface MarkedChange {
  readonly name: string;
  /** The partition of the position, or else `Markers.partitionOf` the key. */
  readonly partition: number;
  /** It is absent if the change has a marker of its own. */
  readonly position?: readonly [sequence: number, index: number] | undefined;
  /** For a key of a snapshot, the reads that the handler has got, ending with this one. */
  readonly reads?: readonly SnapshotRead[] | undefined;
}

/** All changes before `position` are done. So is the one at it, unless `commitsIn` is set. */
export interface Marker extends Pick<MarkedChange, "position" | "reads"> {
  /** The partition whose marker tells whether the change is done. */
  readonly commitsIn?: number;
}

/** Ends a transaction without its writes, because another run has changed a marker. */
export class MarkerConflict extends Error {}

export class Markers {
  readonly #bucket: ConsumerRecords<Marker>;
  readonly #prefix: string;
  readonly #partitioner: Partitioner;
  /** A hash tag for each partition. Every process finds the same ones. */
  readonly #tags: Map<number, number> = new Map();
  #nextTag = 0;

  constructor(bucket: ConsumerRecords<Marker>, prefix: string, partitioner: Partitioner) {
    this.#bucket = bucket;
    this.#prefix = prefix;
    this.#partitioner = partitioner;
  }

  /** Returns the partition of a key's slot, which stays the same if its bucket moves. */
  partitionOf(key: Key): number {
    return Math.floor(slotOf(key) / this.#partitioner.slotsPerPartition);
  }

  /** Returns the marker that shows that the change is done, if it is. */
  async find(change: MarkedChange): Promise<Marker | undefined> {
    let marker = await this.#bucket.get(this.#key(change, change.partition));
    const named = namedPartition(marker, change);
    if (named !== undefined) marker = await this.#bucket.get(this.#key(change, named));
    return isDone(marker, change) ? marker : undefined;
  }

  /** Returns the reads of a snapshot that have been committed under this marker. */
  async readsOf(change: MarkedChange): Promise<readonly SnapshotRead[]> {
    const own = await this.#bucket.get(this.#key(change, change.partition));
    if (own?.commitsIn === undefined) return own?.reads ?? [];
    const named = await this.#bucket.get(this.#key(change, own.commitsIn));
    const isCommitted = isDone(named, { ...change, position: own.position });
    return (isCommitted ? named!.reads : undefined) ?? own.reads ?? [];
  }

  /** Adds the marker to a transaction that writes this partition, or throws `MarkerConflict`. */
  async add(
    tx: Pick<Transaction<unknown>, "in" | "outside">,
    change: MarkedChange,
    partition: number,
  ): Promise<void> {
    const { position, reads } = change;
    const [markers, key] = [tx.in(this.#bucket), this.#key(change, partition)];
    const marker = await markers.get(key);
    if (isDone(marker, change)) throw new MarkerConflict();
    await tx.outside(async () => {
      if (partition === change.partition) return this.#fence(marker, change, partition);
      await this.#rewrite(change, change.partition, async (own) => {
        await this.#fence(own, change, partition);
        return { position, reads: reads?.slice(0, -1), commitsIn: partition };
      });
    });
    markers.put(key, { position, reads });
  }

  /** Keeps earlier runs from committing in any partition but `written`. */
  async #fence(own: Marker | undefined, change: MarkedChange, written: number): Promise<void> {
    const named = namedPartition(own, change);
    if (named === undefined || named === written) return;
    await this.#rewrite(change, named, () => ({ position: change.position, commitsIn: written }));
  }

  async #rewrite(
    change: MarkedChange,
    partition: number,
    next: (marker: Marker | undefined) => Marker | Promise<Marker>,
  ): Promise<void> {
    const key = this.#key(change, partition);
    const { value, version } = await this.#bucket.getVersioned(key);
    if (isDone(value, change)) throw new MarkerConflict();
    try {
      await this.#bucket.put(key, await next(value), { ifVersion: version });
    } catch (error) {
      throw GrammeError.is(error, "CONFLICT") ? new MarkerConflict() : error;
    }
  }

  #key({ name }: MarkedChange, partition: number): string {
    for (; !this.#tags.has(partition); this.#nextTag++) {
      const at = this.partitionOf(toFullKey(CONSUMERS_BUCKET, `${this.#nextTag}`));
      if (!this.#tags.has(at)) this.#tags.set(at, this.#nextTag);
    }
    return `${markerPrefix(this.#prefix, name)}/{${this.#tags.get(partition)}}`;
  }
}

/** Returns the start of the keys of a consumer's markers whose names start with `name`. */
export function markerPrefix(prefix: string, name: string): string {
  return `${prefix}markers/${name}`;
}

function isDone(marker: Marker | undefined, change: MarkedChange): boolean {
  if (marker === undefined) return false;
  const order = compare(marker, change);
  return order > 0 || (order === 0 && marker.commitsIn === undefined);
}

function namedPartition(marker: Marker | undefined, change: MarkedChange): number | undefined {
  return marker !== undefined && compare(marker, change) === 0 ? marker.commitsIn : undefined;
}

function compare({ position: left }: Marker, { position: right }: MarkedChange): number {
  return left && right ? left[0] - right[0] || left[1] - right[1] : 0;
}
