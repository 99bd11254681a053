/**
 * The markers of a consumer's snapshot. Each lists the reads of one key for which the handler has
 * written, so that neither the journal nor a second snapshot repeats what they included. The
 * markers cannot have a TTL, because an unfinished snapshot may start again at any time.
 */
import { partPath } from "../../../core/model/crdt/data-type.ts";
import { US_PER_MS } from "../../../core/replication/journal/cluster-clock.ts";
import type { EncodedChange, SnapshotRead } from "../change.ts";
import { isSnapshotCursor, timeOfCursor } from "../change-reader.ts";
import type { ConsumerRecords } from "../consumer-records.ts";
import type { Lease } from "../named-consumer.ts";
import { markerPrefix } from "./markers.ts";

/** It is stored for as long as the snapshot may have markers. */
interface SnapshotState {
  /** A time after the end of the snapshot, in milliseconds since 1970. */
  readonly endedAt?: number;
}

/** The names of the markers start with this. */
export const IN_SNAPSHOT = "snapshot/";
/** This allows for clocks that differ, and for the last request of an earlier owner. */
const KEPT_MS = 3_600_000;
const DELETES_PER_STEP = 256;

/** Covers the rest of a key once the journal has a change of it, and includes no commit. */
export const LAST_READ: SnapshotRead = { readAt: -1 };

/**
 * Returns the part of a commit that the reads have not included, or undefined if that is nothing.
 * Without a sequence, it returns the part of a later snapshot that no read has covered.
 */
export function withoutIncluded(
  change: EncodedChange,
  all: readonly SnapshotRead[],
  sequence: number = LAST_READ.readAt,
): EncodedChange | undefined {
  const { after: start = "" } = change.read ?? {};
  const reads = all.filter(({ upTo }) => upTo === undefined || upTo > start);
  const isIncluded = (path: string): boolean => {
    const first = reads.find(({ after, upTo = path }) => {
      return (after === undefined || path > after) && path <= upTo;
    });
    return first !== undefined && sequence <= first.readAt;
  };
  // The first page of a collection also shows its expiry, and that the key has no value.
  if (change.kind !== "collection" || change.parts.size === 0) {
    return isIncluded("") ? undefined : change;
  }
  const parts = [...change.parts].filter(([name]) => !isIncluded(partPath(change.dataType, name)));
  if (parts.length === change.parts.size) return change;
  return parts.length === 0 ? undefined : { ...change, parts: new Map(parts) };
}

export class SnapshotMarkers {
  /** Whether a change from the journal may be one that the snapshot includes. */
  areInUse = true;
  readonly #records: ConsumerRecords<SnapshotState>;
  readonly #lease: Lease;
  readonly #bucket: string;
  #state: SnapshotState | undefined = undefined;
  #areRemoved = false;

  constructor(records: ConsumerRecords<SnapshotState>, lease: Lease, bucket: string) {
    this.#records = records;
    this.#lease = lease;
    this.#bucket = bucket;
  }

  /** Call this before the first change of a lease, and regularly after that. */
  async step(): Promise<void> {
    if (this.#areRemoved) return;
    const { cursor } = this.#lease;
    this.#state ??= await this.#records.get(this.#key);
    if (isSnapshotCursor(cursor)) return this.#state === undefined ? this.#store({}) : undefined;
    if (this.#state !== undefined) {
      const doneUpTo = timeOfCursor(cursor, this.#bucket) / US_PER_MS;
      const { endedAt } = this.#state;
      if (endedAt === undefined) return this.#store({ endedAt: Math.max(doneUpTo, Date.now()) });
      if (doneUpTo < endedAt + KEPT_MS) return;
    }
    this.areInUse = false;
    this.#areRemoved = this.#state === undefined || (await this.#removeSome());
  }

  get #key(): string {
    return `${this.#lease.prefix}snapshot`;
  }

  async #store(state: SnapshotState): Promise<void> {
    await this.#records.put(this.#key, state);
    this.#state = state;
  }

  /** Returns true if no marker is left. */
  async #removeSome(): Promise<boolean> {
    const prefix = markerPrefix(this.#lease.prefix, IN_SNAPSHOT);
    const keys = [];
    for await (const key of this.#records.keys({ prefix })) {
      if (keys.push(key) === DELETES_PER_STEP) break;
    }
    await Promise.all(keys.map((key) => this.#records.delete(key)));
    if (keys.length === DELETES_PER_STEP) return false;
    await this.#records.delete(this.#key);
    return true;
  }
}
