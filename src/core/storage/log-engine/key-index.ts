/**
 * The in-memory index of the log engine, which maps each key to its current record. A startup
 * rebuilds it from the log, or loads a saved copy that describes exactly that log, so it is never
 * ahead of the recovered log.
 *
 *     key ID → segment · offset · record length (0 if the row is damaged) · summary
 *
 * An entry takes about 60 bytes in addition to the key, all outside the garbage-collected heap.
 * Removed keys take no memory: a key that is not found is absent. The exception is a log that has
 * lost records with unknown keys. A missing key may have been among them, so the index then tracks
 * the keys removed after the loss.
 */
import { PagedUint32Array } from "../../base/paged-array.ts";
import type { HashSecret } from "../../base/hashes/half-siphash.ts";
import type { Key } from "../../model/keys/key.ts";
import { NO_POSITION } from "../hash-table.ts";
import { FIRST_POSITION, KeyTable, NO_KEY_ID } from "../key-table.ts";
import { PartitionTable } from "../partition-table.ts";
import { RECORD_HEADER_BYTES, recordLength } from "./record.ts";
import type { Segments } from "./segments.ts";
import { DAMAGED_ROWS_MAX, type RowAddress } from "../engine.ts";
import { DAMAGED_SUMMARY, NO_SUMMARY, RowIndex, type RowSummary, summaryOf } from "../row-index.ts";
import { loadNumbers, type SavedArrays, saveNumbers } from "../saved-arrays.ts";

/** The length that marks a damaged row. */
export const DAMAGED_LENGTH = 0;
/** The length that marks a removal in segment indexes and in recovery. No record is this short. */
export const REMOVED_LENGTH = 1;

const SEGMENT = 0;
const OFFSET = 1;
const LENGTH = 2;
const DIGEST_HIGH = 3;
const DIGEST_LOW = 4;
const DUE_SECOND = 5;
const FIELDS = 6;
const WALK_KEYS = 1024;

export class KeyIndex {
  readonly keys: KeyTable;
  /** The length of the longest record that each partition has had. */
  readonly longest: PartitionTable<number> = new PartitionTable();
  readonly rows: RowIndex<number> = new RowIndex();
  readonly #segments: Segments;
  readonly #deadEntriesMin: number | undefined;
  /** The fields of a key are adjacent, so that reading them takes one cache miss. */
  readonly #entries: PagedUint32Array = new PagedUint32Array();
  /** The keys removed after the last loss, by partition. Empty if nothing was lost. */
  readonly #removed: Map<number, Set<Key>> = new Map();
  /** The first rows that were marked as damaged. The engine empties this list. */
  readonly damaged: RowAddress[] = [];
  #rowBytes = 0;
  #hasFoundDamage = false;

  constructor(secret: HashSecret, segments: Segments, deadEntriesMin?: number) {
    this.#deadEntriesMin = deadEntriesMin;
    this.keys = new KeyTable(secret);
    this.#segments = segments;
  }

  /** The total size of undamaged rows and their keys. */
  get bytes(): number {
    return this.#rowBytes;
  }

  /** The total size of the current records. */
  get recordBytes(): number {
    return this.#rowBytes + this.keys.count * RECORD_HEADER_BYTES;
  }

  /**
   * False if the next startup should rebuild the index. A rebuild reports damage, reads a row again
   * whose read error was transient, and drops the space of removed keys.
   */
  get isSavable(): boolean {
    return !this.#hasFoundDamage && this.#segments.loss === undefined && !this.keys.isFragmented;
  }

  segmentOf(keyId: number): number {
    return this.#entries.get(keyId * FIELDS + SEGMENT);
  }

  offsetOf(keyId: number): number {
    return this.#entries.get(keyId * FIELDS + OFFSET);
  }

  lengthOf(keyId: number): number {
    return this.#entries.get(keyId * FIELDS + LENGTH);
  }

  summaryAt(keyId: number): RowSummary {
    const at = keyId * FIELDS;
    return {
      high: this.#entries.get(at + DIGEST_HIGH),
      low: this.#entries.get(at + DIGEST_LOW),
      dueSecond: this.#entries.get(at + DUE_SECOND),
    };
  }

  summaryOf(partition: number, row: Uint8Array): RowSummary {
    return summaryOf(partition, row, this.#deadEntriesMin);
  }

  /** Returns whether the current record of the key is at this position. */
  isAt(keyId: number, segment: number, offset: number): boolean {
    return (
      keyId !== NO_KEY_ID && this.segmentOf(keyId) === segment && this.offsetOf(keyId) === offset
    );
  }

  /** Makes the record at this position the current record of the key. */
  set(
    partition: number,
    key: Key,
    segment: number,
    offset: number,
    length: number,
    summary: RowSummary,
  ): void {
    let keyId = this.keys.find(partition, key);
    if (length > (this.longest.get(partition) ?? 0)) this.longest.set(partition, length);
    let before = 0;
    const summaryBefore = keyId === NO_KEY_ID ? NO_SUMMARY : this.summaryAt(keyId);
    if (keyId === NO_KEY_ID) keyId = this.#add(partition, key);
    else before = this.#release(keyId, key);
    this.#entries.set(keyId * FIELDS + SEGMENT, segment);
    this.#entries.set(keyId * FIELDS + OFFSET, offset);
    this.#entries.set(keyId * FIELDS + LENGTH, length);
    this.#setSummary(partition, key, keyId, summaryBefore, summary);
    this.#segments.get(segment).liveBytes += liveBytesOf(length, key);
    this.#addBytes(partition, key, rowBytesOf(length) - before);
    if (length === DAMAGED_LENGTH) this.#onDamaged(partition, key);
  }

  /** Applies the removal record at this position. */
  remove(partition: number, key: Key, segment: number, offset: number): void {
    const keyId = this.keys.find(partition, key);
    if (keyId !== NO_KEY_ID) {
      this.#addBytes(partition, key, -this.#release(keyId, key));
      this.rows.update(partition, key, this.summaryAt(keyId), NO_SUMMARY, keyId);
      this.keys.remove(partition, key);
    }
    const segments = this.#segments;
    segments.get(segment).removalBytes += recordLength(key, 0);
    if (segments.loss === undefined || segments.isBeforeLoss(segment, offset)) return;
    const removed = this.#removed.get(partition);
    if (removed === undefined) this.#removed.set(partition, new Set([key]));
    else removed.add(key);
  }

  /** Returns whether a key that is not in the index is certain to have no row. */
  isAbsent(partition: number, key: Key): boolean {
    return this.#segments.loss === undefined || this.#removed.get(partition)?.has(key) === true;
  }

  /** Called on a new loss, because a lost record may have rewritten any key removed before it. */
  clearKnownRemovals(): void {
    this.#removed.clear();
  }

  /** Marks the row as unreadable and keeps its position. */
  markDamaged(partition: number, keyId: number): void {
    const key = this.keys.keyOf(keyId);
    this.#addBytes(partition, key, -this.#release(keyId, key));
    this.#entries.set(keyId * FIELDS + LENGTH, DAMAGED_LENGTH);
    this.#segments.get(this.segmentOf(keyId)).liveBytes += liveBytesOf(DAMAGED_LENGTH, key);
    this.#setSummary(partition, key, keyId, this.summaryAt(keyId), DAMAGED_SUMMARY);
    this.#onDamaged(partition, key);
  }

  /**
   * Run this at the end of recovery. A lost record may have replaced any row before it. It yields
   * the cost of each key.
   */
  *summarizeLoss(): Generator<number, void, unknown> {
    if (this.#segments.loss === undefined) return;
    for (let partition = 0; partition < this.keys.partitions; partition++) {
      for (let position = FIRST_POSITION; position !== NO_POSITION;) {
        const keyIds: number[] = [];
        position = this.keys.walk(partition, position, WALK_KEYS, keyIds);
        for (const keyId of keyIds) {
          yield RECORD_HEADER_BYTES;
          if (!this.#segments.isBeforeLoss(this.segmentOf(keyId), this.offsetOf(keyId))) continue;
          const key = this.keys.keyOf(keyId);
          this.#setSummary(partition, key, keyId, this.summaryAt(keyId), DAMAGED_SUMMARY);
        }
      }
    }
  }

  *save(): SavedArrays {
    yield saveNumbers(this.#rowBytes);
    yield* this.keys.save();
    yield* this.#entries.views(this.keys.end * FIELDS);
    yield* this.rows.save();
    yield* this.longest.save(function* (length) {
      yield saveNumbers(length);
    });
  }

  *load(): SavedArrays {
    this.#rowBytes = (yield* loadNumbers("rowBytes")).rowBytes;
    yield* this.keys.load();
    yield* this.#entries.views(this.keys.end * FIELDS);
    yield* this.rows.load();
    yield* this.longest.load(function* () {
      return (yield* loadNumbers("length")).length;
    });
  }

  #setSummary(
    partition: number,
    key: Key,
    keyId: number,
    before: RowSummary,
    after: RowSummary,
  ): void {
    this.rows.update(partition, key, before, after, keyId);
    this.#entries.set(keyId * FIELDS + DIGEST_HIGH, after.high);
    this.#entries.set(keyId * FIELDS + DIGEST_LOW, after.low);
    this.#entries.set(keyId * FIELDS + DUE_SECOND, after.dueSecond);
  }

  #onDamaged(partition: number, key: Key): void {
    this.#hasFoundDamage = true;
    if (this.damaged.length < DAMAGED_ROWS_MAX) this.damaged.push({ partition, key });
  }

  #add(partition: number, key: Key): number {
    if (this.#removed.size > 0) this.#removed.get(partition)?.delete(key);
    return this.keys.add(partition, key);
  }

  /** Returns the bytes of the row and its key. */
  #release(keyId: number, key: Key): number {
    const length = this.lengthOf(keyId);
    this.#segments.get(this.segmentOf(keyId)).liveBytes -= liveBytesOf(length, key);
    return rowBytesOf(length);
  }

  #addBytes(partition: number, key: Key, bytes: number): void {
    this.#rowBytes += bytes;
    this.keys.keyspaces.resize(partition, key, bytes);
  }
}

function rowBytesOf(length: number): number {
  return length === DAMAGED_LENGTH ? 0 : length - RECORD_HEADER_BYTES;
}

/**
 * Returns the bytes that compaction would keep of a record. A damaged row keeps a marker record. If
 * markers counted as dead, a store with many damaged keys would be compacted endlessly.
 */
function liveBytesOf(length: number, key: Key): number {
  return length === DAMAGED_LENGTH ? recordLength(key, 0) : length;
}
