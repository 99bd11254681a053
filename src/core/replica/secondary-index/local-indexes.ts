/**
 * The secondary indexes of a member. It derives their rows from its own rows, in the same engine
 * write, and builds a new index in the background. See docs/internals/secondary-indexes.md.
 *
 * An index is maintained from the write of its state until the removal of its state, whatever the
 * layout says in between. An engine keeps its writes in order, so a stored state is never wrong.
 * Without an index, a write costs one comparison more.
 */
import { type BackgroundJob, SLICE_BYTES, SLICE_ROWS } from "../../base/background-scheduler.ts";
import { Deadline, type DeadlineTarget, type DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import { decodeRecord } from "../../model/causality/record-codec.ts";
import { onlyValueOf } from "../../model/causality/simple-overwrite.ts";
import { targetOf } from "../../model/ring/changes/bucket-move.ts";
import { type IndexDefinitions, ENTRY_BYTES_MAX } from "../../model/buckets/index-definition.ts";
import { objectOf } from "../../base/json-fields.ts";
import {
  AFTER_ALL,
  choicesOf,
  entriesOf,
  keyAt,
  objectsOf,
  positionBounds,
} from "../../model/buckets/index-entry.ts";
import { bucketOf, type Key, keyspace, kindOf, prefixBounds } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import { PARTITION_COUNT_MAX } from "../../model/ring/slot.ts";
import type { NodeConfig } from "../../protocol/config.ts";
import { NO_TOKEN } from "../../protocol/completions.ts";
import type { Effects } from "../../protocol/effects.ts";
import { COMPLETE, type IndexQuery, type IndexResult } from "../../protocol/index-query.ts";
import type { IndexLookup, RowDelta } from "../../protocol/messages.ts";
import type { Subsystem } from "../../protocol/subsystem.ts";
import {
  DAMAGED,
  type EngineReader,
  INDEX_PARTITION,
  type RowRead,
  type RowWrite,
} from "../../storage/engine.ts";
import { keyOrderScanner } from "../../storage/key-order-scanner.ts";
import { recordBytesOf, rowDeadFromMs } from "../../storage/row.ts";
import { indexWrite, LocalIndex, type RowObjects, STATES } from "./local-index.ts";

export interface LocalIndexesDeps {
  readonly self: NodeId;
  readonly actor: ActorId;
  readonly config: Pick<NodeConfig, "r">;
  readonly rows: EngineReader;
  readonly effects: Pick<Effects, "persist">;
  readonly deadlines: DeadlineWheel;
  readonly job: BackgroundJob;
  readonly layout: () => Layout;
  readonly isRefilling: (partition: number) => boolean;
  readonly hasLostKeys: (partition: number) => boolean;
  /** Whether the bucket's rows may lack a commit log entry that this member has accepted. */
  readonly hasLostVotes: (partition: number, bucket: string) => boolean;
  /** The deltas of a bucket that may be chosen in a commit log, but are not in the rows yet. */
  readonly loggedRows: (bucket: string) => readonly RowDelta[];
  readonly msSinceSkip: () => number;
}

/** The cost of a step of background work in rows, or the reason why nothing was done. */
type Work = number | "full" | "idle";

/** Every query reads all unindexed keys. With more than this, a member counts for no quorum. */
const UNINDEXED_KEYS_MAX = 256;
/** The coordinator reads each possible holder of a unique entry. */
const HOLDERS_MAX = 256;
/** A transaction checks each page by itself, so this allows for much growth since its read. */
const CHECKED_POSITIONS_MAX = 8_192;
const RETRY_MS = 1_000;
const NO_OBJECTS: RowObjects = [];

/** Few rows, because a scan reads them in full however large they are. */
const BUILD_ROWS = 8;
/** A build stores its place after this many rows, so that a restart repeats no more. */
const SAVED_ROWS: number = 128 * BUILD_ROWS;

export class LocalIndexes implements Subsystem, DeadlineTarget {
  readonly #deps: LocalIndexesDeps;
  readonly #deadline: Deadline = new Deadline(this);
  #byBucket: ReadonlyMap<string, readonly LocalIndex[]> = new Map();
  #all: readonly LocalIndex[] = [];
  /** The states that were found at startup, and cannot be trusted. */
  #invalidStates: Key[] = [];
  #lastNumber = 0;
  /** Set while a full disk keeps the states from following the catalogue. */
  #isOutdated = false;

  constructor(deps: LocalIndexesDeps) {
    const { rows, actor } = (this.#deps = deps);
    const { from, to } = prefixBounds(STATES);
    const loaded: LocalIndex[] = [];
    for (const state of rows.range(INDEX_PARTITION, from, to, false, 2 ** 20)) {
      // Rows with unknown keys may have been those of any index.
      const index = rows.hasLostKeys === true ? undefined : LocalIndex.decode(state, actor);
      if (index === undefined) this.#invalidStates.push(state.key);
      else loaded.push(index);
      this.#lastNumber = Math.max(this.#lastNumber, Number(state.key.slice(STATES.length)));
    }
    this.#lastNumber = Math.max(this.#lastNumber, ...this.#storedNumbers());
    this.#setAll(loaded);
  }

  start(now: Instant): void {
    this.onLayout(now);
  }

  onLayout(now: Instant): void {
    if (this.#lastNumber === 0 && !this.#deps.layout().catalogue.hasIndexes) return;
    this.#isOutdated = !this.#applyCatalogue();
    // Indexes are built in this order, so that a new queue does not wait for a large bucket.
    const sizes = new Map(this.#all.map((each) => [each, this.#rowsToBuild(each)]));
    this.#all = this.#all.toSorted((one, other) => sizes.get(one)! - sizes.get(other)!);
    this.#deps.deadlines.set(this.#deadline, now);
  }

  /** Returns the writes, followed by those that update the indexes of their rows. */
  withIndexRows(writes: readonly RowWrite[]): readonly RowWrite[] {
    if (this.#all.length === 0) return writes;
    let all: RowWrite[] | undefined;
    for (const { partition, key, row, canUseReserve = false } of writes) {
      if (partition >= PARTITION_COUNT_MAX) continue;
      const indexes = this.#byBucket.get(bucketOf(key));
      if (indexes === undefined || kindOf(key) === "chunk") continue;
      const objects = [objectsIn(this.#deps.rows.get(partition, key)), objectsIn(row)] as const;
      const kept = this.#objectsElsewhere(partition, key);
      for (const index of indexes) {
        const hasOld = partition < index.place.partition && kept === undefined;
        index.addWrites(key, objects, { hasOld, canUseReserve, kept }, (all ??= writes.slice()));
      }
    }
    return all ?? writes;
  }

  /** Around a bucket move, a key has rows in two partitions, which share their index rows. */
  #objectsElsewhere(partition: number, key: Key): RowObjects | undefined {
    const layout = this.#deps.layout();
    const { partitioner } = layout;
    const other = partitioner.isMisplaced(partition, key)
      ? partitioner.of(key)
      : (targetOf(layout, key) ?? partition);
    return other === partition ? undefined : objectsIn(this.#deps.rows.get(other, key));
  }

  read(query: IndexQuery): IndexResult {
    const { rows, config, layout, loggedRows } = this.#deps;
    const { bucket, paths, from, to, reverse, limit } = query;
    const index = this.#find(bucket, paths);
    const unindexed = index === undefined ? [] : this.#unindexedKeys(index);
    const isUsable = index !== undefined && unindexed.length <= UNINDEXED_KEYS_MAX;
    const found = new Set(index?.positions(rows, query, reverse, limit + 1));
    for (const { key, delta } of isUsable && query.isLinearizable ? loggedRows(bucket) : []) {
      const objects = objectsInRecord(delta);
      const positions = objects === DAMAGED ? [] : index!.positionsOf(key, objects);
      if (positions === undefined) unindexed.push(key);
      for (const each of positions ?? []) if (each >= from && each < to) found.add(each);
    }
    const positions = [...found].sort();
    if (reverse) positions.reverse();
    return {
      epoch: layout().epoch,
      r: config.r,
      progress: index === undefined ? 0 : this.#progressOf(index),
      lacking: this.lackingPartitions(isUsable ? index : undefined, query),
      msSinceSkip: this.#deps.msSinceSkip(),
      unindexed: isUsable ? unindexed : [],
      positions: positions.slice(0, limit),
      hasMore: positions.length > limit,
    };
  }

  /** Returns the partitions for which a result must not count. */
  lackingPartitions(index: LocalIndex | undefined, query: IndexQuery): readonly number[] {
    const { self, isRefilling, hasLostKeys, hasLostVotes } = this.#deps;
    const { bucket, epoch, isLinearizable } = query;
    const layout = this.#deps.layout();
    const mayLackWrites = (partition: number): boolean =>
      layout.catalogue.isFenced(bucket) ||
      isRefilling(partition) ||
      hasLostKeys(partition) ||
      (isLinearizable && hasLostVotes(partition, bucket));
    const lacking: number[] = [];
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      const isLacking = layout.isOwner(self, partition) && mayLackWrites(partition);
      const isBuilt = index !== undefined && partition < index.place.partition;
      if (isLacking || !isBuilt || layout.epochOf(partition) > epoch) lacking.push(partition);
    }
    return lacking;
  }

  /** Returns the keys that may match a lookup, or undefined if this member cannot tell. */
  holdersOf(partition: number, lookup: IndexLookup): Key[] | undefined {
    const { paths, entry } = lookup;
    const bucket = bucketOf(lookup.key);
    const { rows, layout, hasLostKeys } = this.#deps;
    const index = this.#find(bucket, paths);
    if (index === undefined || partition >= index.place.partition) return undefined;
    const isUnique = typeof entry === "string";
    const bounds = isUnique ? positionBounds({ from: entry, to: entry + AFTER_ALL }) : entry;
    const limit = isUnique ? 2 ** 20 : CHECKED_POSITIONS_MAX;
    const positions = index.positions(rows, bounds, false, limit);
    if (!isUnique && positions.length >= limit) return undefined;
    const unindexed = this.#unindexedKeys(index);
    if (unindexed.length > UNINDEXED_KEYS_MAX || hasLostKeys(partition)) return undefined;
    const isLocal = (key: Key): boolean => layout().partitioner.of(key) === partition;
    const keys = positions.map((position) => keyAt(bucket, position)).filter(isLocal);
    const holders =
      isUnique && keys.length > HOLDERS_MAX
        ? this.#latestHolders(partition, keys, paths, entry)
        : keys;
    return holders && [...holders, ...unindexed.filter(isLocal)];
  }

  /**
   * Chooses among keys whose entries are equal only once cut, or whose rows have expired and wait
   * for tombstone GC. If a key that is left out has not expired, then none of the chosen ones has.
   */
  #latestHolders(
    partition: number,
    keys: Key[],
    paths: readonly string[],
    entry: string,
  ): Key[] | undefined {
    const holders: { readonly key: Key; readonly untilMs: number }[] = [];
    for (const key of keys) {
      const row = this.#deps.rows.get(partition, key);
      const objects = objectsIn(row);
      if (row === DAMAGED || objects === DAMAGED) return undefined;
      const entries = objects.flatMap((object) => entriesOf(choicesOf(key, object, paths)) ?? []);
      const untilMs = row === undefined ? 0 : Math.min(rowDeadFromMs(row), Number.MAX_VALUE);
      if (entries.includes(entry)) holders.push({ key, untilMs });
    }
    holders.sort((one, other) => other.untilMs - one.untilMs);
    return holders.slice(0, HOLDERS_MAX).map(({ key }) => key);
  }

  onDeadline(now: Instant): void {
    const { job, deadlines } = this.#deps;
    this.#isOutdated &&= !this.#applyCatalogue();
    let work: Work = this.#isOutdated ? "full" : 0;
    for (let rows = 0; typeof work === "number" && rows < SLICE_ROWS && now >= job.readyAt;) {
      const building = this.#all.find(({ isComplete }) => !isComplete);
      // A new index may need the space of a removed one.
      work = this.#sweep();
      if (work === "idle" && building !== undefined) work = this.#build(building);
      if (typeof work !== "number") break;
      job.charge(now, work);
      rows += work;
    }
    if (work === "idle") return;
    deadlines.set(this.#deadline, work === "full" ? now + RETRY_MS : Math.max(now, job.readyAt));
  }

  /** Stores and removes states, as the catalogue requires. Returns false on a full disk. */
  #applyCatalogue(): boolean {
    const { actor, layout } = this.#deps;
    const wanted: LocalIndex[] = [];
    const added: LocalIndex[] = [];
    for (const [bucket, { indexes = {} }] of layout().catalogue.entries) {
      for (const { paths } of Object.values(indexes)) {
        if (wanted.some((each) => each.bucket === bucket && each.hasPaths(paths))) continue;
        const known = this.#find(bucket, paths);
        const index = known ?? new LocalIndex(++this.#lastNumber, bucket, paths);
        wanted.push(index);
        if (known === undefined) added.push(index);
      }
    }
    const dropped = this.#all.filter((index) => !wanted.includes(index));
    const removed = [...this.#invalidStates, ...dropped.map(({ stateKey }) => stateKey)];
    const writes = removed.map((key) => indexWrite(key, undefined));
    for (const index of added) writes.push(index.stateWrite(actor, index.place));
    if (writes.length === 0) return true;
    if (!this.#write(writes)) return false;
    this.#invalidStates = [];
    this.#setAll(wanted);
    return true;
  }

  /** Adds the next rows of a bucket to an index. */
  #build(index: LocalIndex): Work {
    const { rows, actor } = this.#deps;
    const { bucket, place } = index;
    const keyspaces = [keyspace(bucket, "plain"), keyspace(bucket, "tuple")];
    const slice = keyOrderScanner(rows, place.partition, keyspaces)(place.from, BUILD_ROWS);
    // The engine has failed, and the node is stopping.
    if (slice.hasGap) return "full";
    const writes: RowWrite[] = [];
    const add = (key: Key, objects: RowObjects): void => {
      index.addWrites(key, [NO_OBJECTS, objects], { hasOld: false, canUseReserve: false }, writes);
    };
    for (const { key, row } of slice.entries) add(key, objectsIn(row));
    for (const key of slice.damaged ?? []) add(key, DAMAGED);
    const next =
      slice.next === undefined
        ? { partition: this.#partitionAfter(place.partition, bucket), from: "", rows: 0 }
        : { ...place, from: String(slice.next), rows: place.rows + BUILD_ROWS };
    if (next.rows % SAVED_ROWS === 0) writes.push(index.stateWrite(actor, next));
    if (writes.length > 0 && !this.#write(writes)) return "full";
    index.place = next;
    const bytes = slice.entries.reduce((sum, { row }) => sum + row.length, 0);
    return 1 + slice.entries.length + (bytes * SLICE_ROWS) / SLICE_BYTES;
  }

  /** Returns the next partition that has rows of the bucket. Later rows are indexed at once. */
  #partitionAfter(partition: number, bucket: string): number {
    const { partitionCount } = this.#deps.layout();
    for (let next = partition + 1; next < partitionCount; next++) {
      if (this.#rowCount(next, bucket) > 0) return next;
    }
    return PARTITION_COUNT_MAX;
  }

  /** Removes some rows of an index that has no state. */
  #sweep(): Work {
    const live = new Set([0, ...this.#all.map(({ number }) => number)]);
    for (const number of this.#storedNumbers()) {
      if (live.has(number)) continue;
      const { from, to } = prefixBounds(keyspace(String(number), "tuple"));
      const found = this.#deps.rows.range(INDEX_PARTITION, from, to, false, SLICE_ROWS);
      if (found.length === 0) continue;
      return this.#write(found.map(({ key }) => indexWrite(key, undefined)))
        ? found.length
        : "full";
    }
    return "idle";
  }

  /** Returns up to one more than the limit. A row that has become readable again is indexed. */
  #unindexedKeys(index: LocalIndex): Key[] {
    const { rows, layout } = this.#deps;
    const keys = index.unindexedKeys(rows, UNINDEXED_KEYS_MAX + 1);
    const writes: RowWrite[] = [];
    for (const key of keys) {
      const partition = layout().partitioner.of(key);
      const kept = this.#objectsElsewhere(partition, key);
      const objects = [DAMAGED, objectsIn(rows.get(partition, key))] as const;
      index.addWrites(key, objects, { hasOld: true, canUseReserve: false, kept }, writes);
    }
    if (writes.length > 0) this.#write(writes);
    return keys;
  }

  #progressOf(index: LocalIndex): number {
    if (index.isComplete) return COMPLETE;
    let [done, all] = [index.place.rows, 1];
    for (let partition = 0; partition < this.#deps.layout().partitionCount; partition++) {
      const count = this.#rowCount(partition, index.bucket);
      all += count;
      if (partition < index.place.partition) done += count;
    }
    return Math.min(COMPLETE - 1, Math.floor((COMPLETE * done) / all));
  }

  #rowsToBuild({ bucket, place }: LocalIndex): number {
    const { partitionCount } = this.#deps.layout();
    let count = 0;
    for (let at = place.partition; at < partitionCount; at++) count += this.#rowCount(at, bucket);
    return count;
  }

  #rowCount(partition: number, bucket: string): number {
    const totals = this.#deps.rows.keyspaces(partition);
    const countOf = (kind: "plain" | "tuple"): number =>
      totals.get(keyspace(bucket, kind))?.keys ?? 0;
    return countOf("plain") + countOf("tuple");
  }

  #storedNumbers(): readonly number[] {
    return [...this.#deps.rows.keyspaces(INDEX_PARTITION).keys()].map((name) => {
      return Number(bucketOf(name));
    });
  }

  #find(bucket: string, paths: readonly string[]): LocalIndex | undefined {
    return this.#byBucket.get(bucket)?.find((index) => index.hasPaths(paths));
  }

  #setAll(indexes: readonly LocalIndex[]): void {
    const ofBucket = (name: string): readonly LocalIndex[] =>
      indexes.filter(({ bucket }) => bucket === name);
    this.#all = indexes;
    this.#byBucket = new Map(indexes.map(({ bucket }) => [bucket, ofBucket(bucket)]));
  }

  #write(writes: readonly RowWrite[]): boolean {
    return this.#deps.effects.persist(writes, NO_TOKEN);
  }
}

/** Estimates the size of the index rows of a key, for the size limit of its bucket. */
export function indexBytesOf(indexes: IndexDefinitions, key: Key, row: Uint8Array): number {
  const objects = kindOf(key) === "chunk" ? NO_OBJECTS : objectsIn(row);
  let bytes = 0;
  for (const object of objects === DAMAGED ? [] : objects) {
    for (const { paths } of Object.values(indexes)) {
      for (const entry of entriesOf(choicesOf(key, object, paths)) ?? []) {
        bytes += Math.min(entry.length, ENTRY_BYTES_MAX) + key.length;
      }
    }
  }
  return bytes;
}

function objectsIn(row: RowRead): RowObjects {
  if (row === undefined) return NO_OBJECTS;
  return row === DAMAGED ? DAMAGED : objectsInRecord(recordBytesOf(row));
}

function objectsInRecord(bytes: Uint8Array): RowObjects {
  const only = onlyValueOf(bytes);
  if (only !== undefined) {
    const object = objectOf(only.value);
    return object === undefined ? NO_OBJECTS : [object];
  }
  const record = decodeRecord(bytes);
  return record === undefined ? DAMAGED : objectsOf(record);
}
