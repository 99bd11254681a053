/**
 * Stores this node's hints as ordinary engine rows, in partitions numbered after those of the ring.
 *
 *     a key of partition p  ──▶  its hint is in partition HINT_PARTITIONS + p
 *
 * A hint that counts toward W must be as durable as data, so it uses the same write path. Only the
 * usage per target is kept in memory. It is counted in slices after a start, and until then the
 * limits apply only to the hints counted so far.
 *
 * A hint that exceeds a limit is rejected. A write that needed it for its quorum fails; otherwise
 * anti-entropy repairs the replica later.
 */
import { SLICE_BYTES, SLICE_ROWS } from "../../base/background-scheduler.ts";
import { bytesEqual } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { decodeRecord, encodeRecord } from "../../model/causality/record-codec.ts";
import { bucketOf, type Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import { PARTITION_COUNT_MAX } from "../../model/ring/slot.ts";
import type { Completions, CompletionTarget, OnCompleted } from "../../protocol/completions.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { RowDelta } from "../../protocol/messages.ts";
import {
  type DiskWriteResult,
  type Engine,
  type RowEntry,
  type RowScanner,
  type RowWrite,
  DAMAGED,
} from "../../storage/engine.ts";
import { PartitionCursor } from "../../storage/partition-cursor.ts";
import { type HintRow, decodeHintRow, encodeHintRow, TARGETS_MAX } from "./hint-row.ts";

/** The first hint partition. Ring partitions always have lower numbers. */
export const HINT_PARTITIONS: number = PARTITION_COUNT_MAX;

export type HintRows = Pick<Engine, "get" | "scan" | "keyspaces">;

export interface HintStoreDeps {
  readonly rows: HintRows;
  readonly partitions: number;
  readonly limits: HintLimits;
  readonly effects: Effects;
  readonly completions: Completions;
}

export interface HintRemoval {
  readonly partition: number;
  readonly key: Key;
  /** The record that was delivered. The hint stays if newer writes have been merged into it. */
  readonly record?: Uint8Array | undefined;
}

interface HintChange {
  readonly key: Key;
  readonly before: HintRow | undefined;
  readonly after: HintRow | undefined;
}

/** An atomic write that is not durable yet. */
interface Pending extends CompletionTarget {
  readonly partition: number;
  readonly changes: readonly HintChange[];
  /**
   * Whether the usage includes the changes. If not, the startup count will find the resulting rows.
   */
  readonly isCounted: boolean;
  readonly stored: OnCompleted;
}

/** Why a hint was rejected. */
export type HintRejectReason = "full" | "malformed" | "not-owner";

const SLICE_ROWS_MAX = 64;
/** The target size of a scan slice, whose rows are all in memory at once. */
const SCAN_BYTES: number = 1024 * 1024;

export class HintStore {
  readonly #deps: HintStoreDeps;
  readonly #usage: HintUsage;
  /** Scans the whole store once after a start, to count the hints of earlier boots. */
  readonly #countCursor: PartitionCursor;
  /** The keys already counted in the partition that `#countCursor` is scanning. */
  readonly #countedKeys: Set<Key> = new Set();
  /** Whether some row was unreadable. It may become readable again, and its targets are unknown. */
  #hasUnreadable = false;
  /** The targets without a count that were found in a row that has become readable again. */
  readonly uncountedTargets: Set<NodeId> = new Set();
  #scanCost = 0;

  constructor(deps: HintStoreDeps) {
    this.#deps = deps;
    this.#usage = new HintUsage(deps.limits);
    this.#countCursor = this.createCursor();
  }

  get targets(): readonly NodeId[] {
    return this.#usage.targets;
  }

  /** Whether a scan might find a hint for this target. */
  mayHaveHintsFor(target: NodeId): boolean {
    return this.#hasUnreadable || this.countFor(target).keys !== 0;
  }

  /** Exact once `isCounted` is true, except for unreadable rows. */
  countFor(target: NodeId): HintCount {
    return this.#usage.of(target);
  }

  /** Whether the startup count has finished. */
  get isCounted(): boolean {
    return this.#countCursor.isDone;
  }

  /** Runs one slice of the startup count. */
  countNextSlice(): void {
    const { partition } = this.#countCursor;
    for (const { key, row } of this.#readSlice(this.#countCursor)) {
      const hint = this.#decode(row);
      if (hint !== undefined && this.#markCounted(key)) this.#usage.add(key, hint);
    }
    if (this.#countCursor.partition !== partition) this.#countedKeys.clear();
  }

  /** Returns the cost of the scans since the last call, in rows (see `BackgroundJob.charge`). */
  takeScanCost(): number {
    const rows = this.#scanCost;
    this.#scanCost = 0;
    return rows;
  }

  /**
   * Resets a target's count after a full scan found no hints for it. If a write for the target is
   * pending, the count is left for a later scan to reset. Returns whether the count is now zero.
   */
  resetCount(target: NodeId): boolean {
    // A full disk may reject the pending write, and undoing it needs the unmodified count.
    if (!this.#isPendingFor(target)) this.#usage.clear(target);
    return this.countFor(target).keys === 0;
  }

  /**
   * Merges each delta into its key's hint and adds the target, for all rows or none. Calls `stored`
   * once the hints are durable or the disk turns out to be full. `effects` can add to the write.
   */
  store(
    partition: number,
    rows: readonly RowDelta[],
    target: NodeId,
    stored: OnCompleted,
    effects?: Pick<Effects, "persist">,
  ): HintRejectReason | undefined {
    const changes: HintChange[] = [];
    for (const { key, delta } of rows) {
      const before = this.#read(partition, key);
      const record = joinedWith(before, delta);
      if (record === undefined) return "malformed";
      const targets = targetsWith(before?.targets ?? [], target);
      if (targets.length > TARGETS_MAX) return "full";
      changes.push({ key, before, after: { targets, record } });
    }
    // Rule H3: a limit rejects all rows of the new write, and never displaces a stored hint.
    if (!this.#usage.fits(changes)) return "full";
    this.#replace(partition, changes, stored, effects);
    return undefined;
  }

  /** Returns the key's hinted record, if the hint includes this target. */
  recordFor(partition: number, key: Key, target: NodeId): Uint8Array | undefined {
    const hint = this.#read(partition, key);
    return hint?.targets.includes(target) === true ? hint.record : undefined;
  }

  /** Like `recordFor`, for any target. */
  recordOf(partition: number, key: Key): Uint8Array | undefined {
    return this.#read(partition, key)?.record;
  }

  /**
   * Whether a hint exists for this key, for any target. An unreadable row counts, because it may
   * become readable. It is also removed, so the next call returns false.
   */
  hasHint(partition: number, key: Key, ignored: readonly NodeId[]): boolean {
    const row = this.#deps.rows.get(HINT_PARTITIONS + partition, key);
    if (row === undefined) return false;
    const hint = this.#decode(row);
    if (hint !== undefined) return hint.targets.some((target) => !ignored.includes(target));
    this.#replace(partition, [{ key, before: undefined, after: undefined }], () => {});
    return true;
  }

  hasHintsOf(bucket: string): boolean {
    const { rows, partitions } = this.#deps;
    for (let partition = 0; partition < partitions; partition++) {
      for (const name of rows.keyspaces(HINT_PARTITIONS + partition).keys()) {
        if (bucketOf(name) === bucket) return true;
      }
    }
    return false;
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

  /** Removes a target from hints after delivery or for a drop, with one write per partition. */
  removeTarget(target: NodeId, hints: readonly HintRemoval[], stored: OnCompleted): void {
    // A scan may have returned a key twice.
    const changes = new Map<number, Map<Key, HintChange>>();
    for (const { partition, key, record } of hints) {
      const before = this.#read(partition, key);
      if (before === undefined || !before.targets.includes(target)) continue;
      // Rule H5: a write that was merged into the hint after it was sent has not been delivered.
      if (record !== undefined && !bytesEqual(record, before.record)) continue;
      const targets = before.targets.filter((node) => node !== target);
      for (const other of this.#hasUnreadable ? targets : []) {
        if (this.countFor(other).keys === 0) this.uncountedTargets.add(other);
      }
      // Rule H2: the other targets still need the whole record.
      const after = targets.length === 0 ? undefined : { targets, record: before.record };
      if (!changes.has(partition)) changes.set(partition, new Map());
      changes.get(partition)!.set(key, { key, before, after });
    }
    for (const [partition, byKey] of changes) this.#replace(partition, [...byKey.values()], stored);
  }

  readonly #onCompleted = (now: Instant, result: DiskWriteResult, pending: Pending): void => {
    const { partition, changes, isCounted, stored } = pending;
    if (result === "full" && isCounted) {
      for (const { key, before, after } of changes) this.#recount(partition, key, after, before);
    }
    stored(now, result);
  };

  #isPendingFor(target: NodeId): boolean {
    return this.#deps.completions.pending().some((write) => {
      if (write.onCompleted !== this.#onCompleted) return false;
      const hints = (write as Pending).changes.flatMap(({ before, after }) => [before, after]);
      return hints.some((hint) => hint?.targets.includes(target) === true);
    });
  }

  #readSlice(cursor: PartitionCursor): readonly RowEntry[] {
    const { entries, damaged } = cursor.read(this.#sliceRows());
    if (damaged.length > 0) this.#hasUnreadable = true;
    this.#scanCost += 1 + damaged.length;
    for (const { row } of entries) this.#scanCost += 1 + (row.length * SLICE_ROWS) / SLICE_BYTES;
    return entries;
  }

  /** Treats an unreadable hint as absent. Anti-entropy repairs the writes that it held. */
  #read(partition: number, key: Key): HintRow | undefined {
    const row = this.#deps.rows.get(HINT_PARTITIONS + partition, key);
    return row === undefined ? undefined : this.#decode(row);
  }

  #decode(row: Uint8Array | typeof DAMAGED): HintRow | undefined {
    const hint = row === DAMAGED ? undefined : decodeHintRow(row);
    if (hint === undefined) this.#hasUnreadable = true;
    return hint;
  }

  /** Sizes a slice from the mean hint size. While that is unknown, it reads one row at a time. */
  #sliceRows(): number {
    const { meanBytes } = this.#usage;
    if (meanBytes === undefined) return 1;
    return Math.max(1, Math.min(SLICE_ROWS_MAX, Math.floor(SCAN_BYTES / meanBytes)));
  }

  #replace(
    partition: number,
    changes: readonly HintChange[],
    stored: OnCompleted,
    effects: Pick<Effects, "persist"> = this.#deps.effects,
  ): void {
    let isCounted = false;
    const writes: RowWrite[] = [];
    for (const { key, before, after } of changes) {
      isCounted = this.#recount(partition, key, before, after);
      const row = after === undefined ? undefined : encodeHintRow(after);
      writes.push({ partition: HINT_PARTITIONS + partition, key, row });
    }
    const pending = { onCompleted: this.#onCompleted, partition, changes, isCounted, stored };
    // Rule H1: only the completion of this write calls `stored`, which acknowledges a hint.
    effects.persist(writes, this.#deps.completions.tokenFor(pending));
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
  // Rule H2: the hint keeps the earlier writes, which the new one need not have seen.
  const existing = before === undefined ? undefined : decodeRecord(before.record);
  if (existing === undefined) return record;
  const joined = existing.join(incoming);
  return joined === existing ? before!.record : encodeRecord(joined);
}

function targetsWith(targets: readonly NodeId[], added: NodeId): readonly NodeId[] {
  return targets.includes(added) ? targets : [...targets, added];
}

/** The size limits that `HintUsage` enforces. */

export interface HintLimits {
  /** The limit per target. `hintBytesMax` is the limit for all targets together. */
  readonly hintBytesPerTargetMax: number;
  readonly hintBytesMax: number;
}

interface HintCount {
  readonly keys: number;
  readonly bytes: number;
}

const ZERO_COUNT: HintCount = { keys: 0, bytes: 0 };

/**
 * Tracks the size of the stored hints per target, and checks it against the limits.
 *
 *     key of 6 bytes, record of 100, for n1 and n3      n1: 1 key, 106 bytes    n3: the same
 *                                                       total: 212 bytes
 *
 * A hint with two targets counts for each of them, and twice in the total, so the remainder is
 * within the limits whichever target is served first. A record grows for all of its targets, so a
 * write for one target is checked against the limits of the others too.
 */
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

  /** The mean size of a hint, or undefined if there are none. */
  get meanBytes(): number | undefined {
    return this.#keys > 0 && this.#bytes > 0 ? this.#bytes / this.#keys : undefined;
  }

  of(target: NodeId): HintCount {
    return this.#counts.get(target) ?? ZERO_COUNT;
  }

  /** Whether the changes stay within the limits. Hints that do not grow always fit. */
  fits(changes: readonly HintChange[]): boolean {
    const { hintBytesPerTargetMax, hintBytesMax } = this.#limits;
    const growth = new Map<NodeId, number>();
    for (const { key, before, after } of changes) {
      for (const target of after!.targets) {
        const had = before?.targets.includes(target) === true ? sizeOf(key, before) : 0;
        growth.set(target, (growth.get(target) ?? 0) + sizeOf(key, after!) - had);
      }
    }
    let added = 0;
    for (const [target, more] of growth) {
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
   * Counts are not clamped at zero. They go negative briefly when a full disk is about to reject
   * the same removal twice, and both removals are then undone.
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
