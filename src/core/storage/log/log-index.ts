/**
 * Where the current record of every key lies. It is in memory only and made anew at every start, so
 * it is never ahead of the log.
 *
 *     number of the key → segment · offset · length of the record, 0 when its row is damaged
 *
 * Some forty bytes for a key beside the key itself, all of them outside the heap of the garbage
 * collector. Of a key that was removed nothing is kept: what is not found is absent. Only when
 * records of unknown keys were lost, what is not found may have been among them; then the keys are
 * kept that were removed since.
 */
import { PagedUint32Array } from "../../base/paged-array.ts";
import type { HashSecret } from "../../base/half-siphash.ts";
import type { Key } from "../../model/ring/key.ts";
import { KeyTable, NO_KEY_ID } from "../key-table.ts";
import { RECORD_HEADER_BYTES, recordLength } from "./log-record.ts";
import type { Segments } from "./segments.ts";

/** Instead of a length: the row is damaged. */
export const DAMAGED_LENGTH = 0;
/** In hint files and while a log is read: there is no row. No record is so short. */
export const REMOVED_LENGTH = 1;

export class LogIndex {
  readonly keys: KeyTable;
  readonly #segments: Segments;
  readonly #segmentNumbers: PagedUint32Array = new PagedUint32Array();
  readonly #offsets: PagedUint32Array = new PagedUint32Array();
  readonly #lengths: PagedUint32Array = new PagedUint32Array();
  /** By partition, behind the place of the last loss; empty where nothing was lost. */
  readonly #removed: Map<number, Set<Key>> = new Map();
  #rowBytes = 0;

  constructor(secret: HashSecret, segments: Segments) {
    this.keys = new KeyTable(secret);
    this.#segments = segments;
  }

  /** Bytes of keys and rows that are not damaged. */
  get bytes(): number {
    return this.#rowBytes;
  }

  segmentOf(keyId: number): number {
    return this.#segmentNumbers.get(keyId);
  }

  offsetOf(keyId: number): number {
    return this.#offsets.get(keyId);
  }

  lengthOf(keyId: number): number {
    return this.#lengths.get(keyId);
  }

  /** Whether the current record of this key is the one at this place. */
  isAt(keyId: number, segment: number, offset: number): boolean {
    return (
      keyId !== NO_KEY_ID &&
      this.#segmentNumbers.get(keyId) === segment &&
      this.#offsets.get(keyId) === offset
    );
  }

  /** From now on this is the current record of the key. */
  set(partition: number, key: Key, segment: number, offset: number, length: number): void {
    let keyId = this.keys.find(partition, key);
    if (keyId === NO_KEY_ID) keyId = this.#add(partition, key);
    else this.#release(keyId, key);
    this.#segmentNumbers.set(keyId, segment);
    this.#offsets.set(keyId, offset);
    this.#lengths.set(keyId, length);
    this.#segments.get(segment).liveBytes += liveBytesOf(length, key);
    if (length !== DAMAGED_LENGTH) this.#rowBytes += length - RECORD_HEADER_BYTES;
  }

  /** The record at this place says that the key has no row from now on. */
  remove(partition: number, key: Key, segment: number, offset: number): void {
    const keyId = this.keys.remove(partition, key);
    if (keyId !== NO_KEY_ID) this.#release(keyId, key);
    const segments = this.#segments;
    segments.get(segment).removalBytes += recordLength(key, 0);
    if (segments.loss === undefined || segments.isBeforeLoss(segment, offset)) return;
    const removed = this.#removed.get(partition);
    if (removed === undefined) this.#removed.set(partition, new Set([key]));
    else removed.add(key);
  }

  /** Whether a key that is not found has no row, for certain. */
  isAbsent(partition: number, key: Key): boolean {
    return this.#segments.loss === undefined || this.#removed.get(partition)?.has(key) === true;
  }

  /** Records of unknown keys were lost behind all that was placed and removed until now. */
  clearKnownRemovals(): void {
    this.#removed.clear();
  }

  /** The record is where it was, and nobody can read its row. */
  markDamaged(keyId: number): void {
    const key = this.keys.keyOf(keyId);
    this.#release(keyId, key);
    this.#lengths.set(keyId, DAMAGED_LENGTH);
    this.#segments.get(this.segmentOf(keyId)).liveBytes += liveBytesOf(DAMAGED_LENGTH, key);
  }

  #add(partition: number, key: Key): number {
    if (this.#removed.size > 0) this.#removed.get(partition)?.delete(key);
    return this.keys.add(partition, key);
  }

  #release(keyId: number, key: Key): void {
    const length = this.#lengths.get(keyId);
    this.#segments.get(this.#segmentNumbers.get(keyId)).liveBytes -= liveBytesOf(length, key);
    if (length !== DAMAGED_LENGTH) this.#rowBytes -= length - RECORD_HEADER_BYTES;
  }
}

/**
 * What compaction would keep of a record: of a damaged one the word that it is. Would that count as
 * nothing, a store of many damaged keys would be compacted without end.
 */
function liveBytesOf(length: number, key: Key): number {
  return length === DAMAGED_LENGTH ? recordLength(key, 0) : length;
}
