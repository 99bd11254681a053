/**
 * The hints that this node keeps for others: rows of its engine like any other, in partitions
 * behind those of the ring.
 *
 *     a key of partition p  ──▶  its hint lies in HINT_PARTITIONS + p
 *
 * A hint that counts towards W must be as durable as data, so it takes the same way to the disk. In
 * memory is only how much there is for whom, found out after a start, a slice at a time. Until that
 * is done the caps know only what was counted so far.
 *
 * What does not fit is refused: the write that needed it fails then, the write that did not is
 * mended by anti-entropy.
 */
import { IdTable } from "../../base/id-table.ts";
import type { Instant } from "../../base/instant.ts";
import { decodeRecord, encodeRecord } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { PARTITION_COUNT_MAX } from "../../model/ring/slot.ts";
import type { Effects } from "../../protocol/effects.ts";
import {
  type DiskWriteResult,
  type Engine,
  type RowEntry,
  type RowScanner,
  DAMAGED,
} from "../../storage/engine.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";
import { type HintRow, decodeHintRow, encodeHintRow, TARGETS_MAX } from "./hint-row.ts";

/** The ring has no more partitions than this: hints lie behind. */
export const HINT_PARTITIONS: number = PARTITION_COUNT_MAX;

export type HintRows = Pick<Engine, "get" | "scan">;

export interface HintStoreDeps {
  readonly rows: HintRows;
  readonly partitions: number;
  readonly limits: HintLimits;
  readonly effects: Effects;
}

type OnStored = (now: Instant, answer: DiskWriteResult) => void;

/** A change on its way to the disk. */
interface Pending {
  readonly partition: number;
  readonly key: Key;
  readonly before: HintRow | undefined;
  readonly after: HintRow | undefined;
  /** Or the count after a start will come to it, and see what the disk has made of it. */
  readonly isCounted: boolean;
  readonly stored: OnStored;
}

/** Why a hint is not taken. */
export type HintRejectReason = "full" | "malformed" | "not-owner";

const SLICE_ROWS_MAX = 64;
/** Rows of a slice are in memory together. */
const SLICE_BYTES: number = 1024 * 1024;

export class HintStore {
  readonly #deps: HintStoreDeps;
  readonly #usage: HintUsage;
  /** Scans the whole store once after a start, to count the hints of earlier boots. */
  readonly #countCursor: PartitionCursor;
  /** The keys already counted in the partition that `#countCursor` is scanning. */
  readonly #countedKeys: Set<Key> = new Set();
  /** Replicas number their writes upwards, hints downwards. */
  readonly #pending: IdTable<Pending> = new IdTable();
  /** Some row could not be read: it may become readable, and nobody knows whom it is for. */
  #hasUnreadable = false;

  constructor(deps: HintStoreDeps) {
    this.#deps = deps;
    this.#usage = new HintUsage(deps.limits);
    this.#countCursor = this.createCursor();
  }

  get targets(): readonly NodeId[] {
    return this.#usage.targets;
  }

  /** Whether a walk may meet something for this target. */
  mayHaveHintsFor(target: NodeId): boolean {
    return this.#hasUnreadable || this.countFor(target).keys !== 0;
  }

  /** Exact once `isCounted`, but for rows that could not be read. */
  countFor(target: NodeId): HintCount {
    return this.#usage.of(target);
  }

  /** Whether what a start has found is counted. */
  get isCounted(): boolean {
    return this.#countCursor.isDone;
  }

  /** Counts what a start has found, a slice of it. Answers how many bytes of rows that were. */
  countNextSlice(): number {
    const { partition } = this.#countCursor;
    let bytes = 0;
    for (const { key, row } of this.#readSlice(this.#countCursor)) {
      bytes += row.length;
      const hint = this.#decode(row);
      if (hint !== undefined && this.#markCounted(key)) this.#usage.add(key, hint);
    }
    if (this.#countCursor.partition !== partition) this.#countedKeys.clear();
    return bytes;
  }

  /**
   * A walk through everything has met nothing for this target. While a full disk may still refuse
   * what is counted already, and what was made nothing here would be taken off once more, it is
   * left as it is: another walk will come to the same.
   */
  resetCount(target: NodeId): void {
    // A full disk undoes what it refuses: that must still be counted then.
    if (!this.#isPendingFor(target)) this.#usage.clear(target);
  }

  /**
   * Keeps the record for a target, joined with what is kept already, and tells when it is durable,
   * or that there was no room.
   */
  store(
    partition: number,
    key: Key,
    target: NodeId,
    record: Uint8Array,
    stored: OnStored,
  ): HintRejectReason | undefined {
    const before = this.#read(partition, key);
    const joined = joinedWith(before, record);
    if (joined === undefined) return "malformed";
    const hint = { targets: targetsWith(before?.targets ?? [], target), record: joined };
    if (hint.targets.length > TARGETS_MAX || !this.#usage.fits(key, before, hint)) return "full";
    this.#replace(partition, key, before, hint, stored);
    return undefined;
  }

  /** What is kept of a key for this target. */
  recordFor(partition: number, key: Key, target: NodeId): Uint8Array | undefined {
    const hint = this.#read(partition, key);
    return hint?.targets.includes(target) === true ? hint.record : undefined;
  }

  /**
   * Whether something is kept of this key, for whomever. What cannot be read is kept too, since it
   * may become readable; so it is removed, and is gone when this is asked again.
   */
  hasHint(partition: number, key: Key): boolean {
    const row = this.#deps.rows.get(HINT_PARTITIONS + partition, key);
    const isUnreadable = row !== undefined && this.#decode(row) === undefined;
    if (isUnreadable) this.#replace(partition, key, undefined, undefined, () => {});
    return row !== undefined;
  }

  /** Returns a cursor over the hints of all partitions, numbered as on the ring. */
  createCursor(): PartitionCursor {
    const { rows, partitions } = this.#deps;
    const hintRows: RowScanner = {
      scan: (partition, from, limit) => rows.scan(HINT_PARTITIONS + partition, from, limit),
    };
    return new PartitionCursor(hintRows, 0, partitions);
  }

  /** Reads the cursor's next slice and returns the keys that have a hint for the target. */
  readKeys(cursor: PartitionCursor, target: NodeId): readonly Key[] {
    return this.#readSlice(cursor)
      .filter(({ row }) => this.#decode(row)?.targets.includes(target) === true)
      .map(({ key }) => key);
  }

  /**
   * The target has it, or nobody will tell it: it is taken off the hint. `isStillAt` looks at the
   * record that is kept now, since more may have been joined to it meanwhile. False when there is
   * nothing to take off.
   */
  removeTarget(
    partition: number,
    key: Key,
    target: NodeId,
    isUnchanged: (record: Uint8Array) => boolean,
    stored: OnStored,
  ): boolean {
    const before = this.#read(partition, key);
    if (before === undefined || !before.targets.includes(target)) return false;
    if (!isUnchanged(before.record)) return false;
    const targets = before.targets.filter((node) => node !== target);
    const after = targets.length === 0 ? undefined : { targets, record: before.record };
    this.#replace(partition, key, before, after, stored);
    return true;
  }

  completed(now: Instant, token: number, answer: DiskWriteResult): void {
    const pending = this.#pending.take(-token)!;
    const { partition, key, before, after, isCounted, stored } = pending;
    if (answer === "full" && isCounted) this.#recount(partition, key, after, before);
    stored(now, answer);
  }

  #isPendingFor(target: NodeId): boolean {
    return this.#pending.ids().some((number) => {
      const { before, after } = this.#pending.get(number)!;
      return [before, after].some((hint) => hint?.targets.includes(target) === true);
    });
  }

  #readSlice(cursor: PartitionCursor): readonly RowEntry[] {
    const { entries, damaged } = cursor.read(this.#sliceRows());
    if (damaged.length > 0) this.#hasUnreadable = true;
    return entries;
  }

  /** A hint that cannot be read is none: what it held is mended by anti-entropy. */
  #read(partition: number, key: Key): HintRow | undefined {
    const row = this.#deps.rows.get(HINT_PARTITIONS + partition, key);
    return row === undefined ? undefined : this.#decode(row);
  }

  #decode(row: Uint8Array | typeof DAMAGED): HintRow | undefined {
    const hint = row === DAMAGED ? undefined : decodeHintRow(row);
    if (hint === undefined) this.#hasUnreadable = true;
    return hint;
  }

  /** As many as there is room for, if they are like the others; the first is looked at alone. */
  #sliceRows(): number {
    const { meanBytes } = this.#usage;
    if (meanBytes === undefined) return 1;
    return Math.max(1, Math.min(SLICE_ROWS_MAX, Math.floor(SLICE_BYTES / meanBytes)));
  }

  #replace(
    partition: number,
    key: Key,
    before: HintRow | undefined,
    after: HintRow | undefined,
    stored: OnStored,
  ): void {
    const isCounted = this.#recount(partition, key, before, after);
    const number = this.#pending.nextId();
    this.#pending.set(number, { partition, key, before, after, isCounted, stored });
    const row = after === undefined ? undefined : encodeHintRow(after);
    this.#deps.effects.persist([{ partition: HINT_PARTITIONS + partition, key, row }], -number);
  }

  /**
   * Applies a change to the usage counts, exactly once. Returns false if the startup count has not
   * reached the partition yet, because it will find the changed row itself.
   *
   * In the partition being counted, the scan may return a changed row in either version or twice.
   * The first to reach a key, the scan or a change, counts it; the scan then ignores that key.
   */
  #recount(
    partition: number,
    key: Key,
    before: HintRow | undefined,
    after: HintRow | undefined,
  ): boolean {
    const counting = this.#countCursor.partition;
    if (partition > counting) return false;
    const isFirst = partition === counting && this.#markCounted(key);
    if (before !== undefined && !isFirst) this.#usage.remove(key, before);
    if (after !== undefined) this.#usage.add(key, after);
    return true;
  }

  /** Returns false if the key was already counted. */
  #markCounted(key: Key): boolean {
    if (this.#countedKeys.has(key)) return false;
    this.#countedKeys.add(key);
    return true;
  }
}

function joinedWith(before: HintRow | undefined, record: Uint8Array): Uint8Array | undefined {
  const incoming = decodeRecord(record);
  if (incoming === undefined) return undefined;
  const existing = before === undefined ? undefined : decodeRecord(before.record);
  if (existing === undefined) return record;
  const joined = existing.join(incoming);
  return joined === existing ? before!.record : encodeRecord(joined);
}

function targetsWith(targets: readonly NodeId[], added: NodeId): readonly NodeId[] {
  return targets.includes(added) ? targets : [...targets, added];
}

/**
 * How much is kept for whom, and whether there is room for more.
 *
 *     key of 6 bytes, record of 100, for n1 and n3      n1: 1 key, 106 bytes    n3: the same
 *                                                       together: 212 bytes
 *
 * A hint for two targets counts for both of them, and twice in all: whichever is told first, what
 * is left is still within the caps. When a record grows it grows for all its targets, so the caps
 * of those that nothing was asked for are looked at as well.
 */

export interface HintLimits {
  /** For one target, and for all of them. */
  readonly hintBytesPerTargetMax: number;
  readonly hintBytesMax: number;
}

interface HintCount {
  readonly keys: number;
  readonly bytes: number;
}

const ZERO_COUNT: HintCount = { keys: 0, bytes: 0 };

class HintUsage {
  readonly #limits: HintLimits;
  readonly #counts: Map<NodeId, HintCount> = new Map();
  #keys = 0;
  #bytes = 0;

  constructor(limits: HintLimits) {
    this.#limits = limits;
  }

  get targets(): readonly NodeId[] {
    return [...this.#counts.keys()];
  }

  /** Bytes of a hint as they usually are; nothing when there is none. */
  get meanBytes(): number | undefined {
    return this.#keys > 0 && this.#bytes > 0 ? this.#bytes / this.#keys : undefined;
  }

  of(target: NodeId): HintCount {
    return this.#counts.get(target) ?? ZERO_COUNT;
  }

  /** Whether there is room for one hint in place of the other. What takes no more always fits. */
  fits(key: Key, before: HintRow | undefined, after: HintRow): boolean {
    const { hintBytesPerTargetMax, hintBytesMax } = this.#limits;
    let added = 0;
    for (const target of after.targets) {
      const had = before?.targets.includes(target) === true ? sizeOf(key, before) : 0;
      const more = sizeOf(key, after) - had;
      if (more > 0 && this.of(target).bytes + more > hintBytesPerTargetMax) return false;
      added += more;
    }
    return added <= 0 || this.#bytes + added <= hintBytesMax;
  }

  add(key: Key, hint: HintRow): void {
    for (const target of hint.targets) {
      const { keys, bytes } = this.of(target);
      this.#set(target, keys + 1, bytes + sizeOf(key, hint));
    }
  }

  remove(key: Key, hint: HintRow): void {
    for (const target of hint.targets) {
      const { keys, bytes } = this.of(target);
      this.#set(target, keys - 1, bytes - sizeOf(key, hint));
    }
  }

  clear(target: NodeId): void {
    this.#set(target, 0, 0);
  }

  /**
   * Below nothing for a moment, when a full disk is about to refuse the same removal twice: both
   * are undone then, so it must not be made nothing here.
   */
  #set(target: NodeId, keys: number, bytes: number): void {
    const before = this.of(target);
    this.#keys += keys - before.keys;
    this.#bytes += bytes - before.bytes;
    if (keys === 0 && bytes === 0) this.#counts.delete(target);
    else this.#counts.set(target, { keys, bytes });
  }
}

function sizeOf(key: Key, { record }: HintRow): number {
  return key.length + record.length;
}
