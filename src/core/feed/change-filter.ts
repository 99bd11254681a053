/**
 * Turns merged journal entries into the row changes that a consumer needs: every write once, and
 * never an old state after a newer one. See docs/internals/journal.md.
 *
 * The filter remembers the writes of a recent period, its window. An entry is fresh if its stamp is
 * within the window, because the filter then knows every later write that it has passed on.
 *
 *     a write in the window, with the same record   dropped
 *     a fresh, new write                            passed on
 *     a fresh merge with a concurrent write         passed on
 *     anything else: a repair, a hint, a late copy  passed on where the store still has that state
 *
 * An entry that the store has replaced can be dropped, because the replacement has entries too.
 */
import { bytesEqual } from "../base/bytes.ts";
import { compareActors } from "../model/causality/actor.ts";
import { decodeRecord, digestOf, type RecordDigest } from "../model/causality/record-codec.ts";
import {
  type CausalRecord,
  compareDots,
  type Dot,
  EXPIRING,
  REGISTER,
} from "../model/causality/record.ts";
import { dataTypeOfPath, isPartPath } from "../model/crdt/data-type.ts";
import { type Key, kindOf } from "../model/ring/key.ts";
import { US_PER_MS } from "../replication/journal/cluster-clock.ts";
import type { JournalEntry, JournalRow } from "../replication/journal/entry.ts";
import { changedPaths } from "../replication/journal/written-row.ts";

/** The new state of a row, or of some of its paths. */
export interface FeedRow {
  readonly key: Key;
  readonly id: RecordDigest;
  readonly record: CausalRecord;
  /** The paths of a collection that have changed. */
  readonly paths: readonly string[];
  /** False if the record is valid only at `paths`. */
  readonly isWhole: boolean;
}

/** The merged metadata of rows, read from a majority of their replicas after the entries. */
export type StoredVersions = ReadonlyMap<Key, CausalRecord>;

/** A write in the window. */
interface SeenWrite extends FeedRow {
  readonly time: number;
  readonly bytes: Uint8Array;
}

/**
 * The window is shorter than two GC epochs, after which a record may no longer cover the values
 * that it has replaced. It keeps a few writes for longer, so that a jump of the clock is harmless.
 */
const WINDOW = { us: 5_000 * US_PER_MS, writesMin: 256, writesMax: 65_536, bytesMax: 2 ** 25 };

export class ChangeFilter {
  /** The filter has forgotten the writes up to this time. */
  horizon: number;
  readonly #writesMin: number;
  readonly #byId: Map<number, SeenWrite> = new Map();
  /** The latest state that was passed on for each row. */
  readonly #byKey: Map<Key, SeenWrite> = new Map();
  #window: SeenWrite[] = [];
  #oldest = 0;
  #bytes = 0;

  /** Only the simulator sets `writesMin`, because its runs have few writes. */
  constructor(horizon: number, writesMin: number = WINDOW.writesMin) {
    this.horizon = horizon;
    this.#writesMin = writesMin;
  }

  /** Adds an entry that an earlier reader has passed on to the window. */
  replay(entry: JournalEntry): void {
    for (const row of entry.rows) {
      if (this.isFresh(entry, row) && !this.#isCopy(row)) this.#onFresh(entry, row, []);
    }
    this.#forget(entry.time);
  }

  /** Returns the keys whose stored versions `filter` needs for the entry, as far as is known. */
  keysToCheck(entry: JournalEntry): readonly Key[] {
    return entry.rows.flatMap((row) => (this.#actionFor(entry, row) === "check" ? row.key : []));
  }

  /** Returns undefined, and changes nothing, if `stored` lacks a key of `keysToCheck`. */
  filter(entry: JournalEntry, stored: StoredVersions): readonly FeedRow[] | undefined {
    const actions = entry.rows.map((row) => this.#actionFor(entry, row));
    if (entry.rows.some(({ key }, at) => actions[at] === "check" && !stored.has(key))) {
      return undefined;
    }
    const passed: FeedRow[] = [];
    for (const [at, row] of entry.rows.entries()) {
      if (actions[at] === "pass") this.#onFresh(entry, row, passed);
      else if (actions[at] === "check") this.#onChecked(entry, row, stored.get(row.key)!, passed);
    }
    this.#forget(entry.time);
    return passed;
  }

  /** Without the row that it was merged into, only the delta of a plain value shows a state. */
  isFresh({ stamp, origin }: JournalEntry, { record }: JournalRow): boolean {
    if (stamp <= this.horizon) return false;
    if (origin !== "deltas") return true;
    const [dot, other] = decodeRecord(record)?.dots ?? [];
    return other === undefined && dot?.path === "" && [REGISTER, EXPIRING].includes(dot.kind);
  }

  #isCopy({ writeId, record }: JournalRow): boolean {
    const seen = this.#byId.get(numberOf(writeId ?? digestOf(record)));
    return seen !== undefined && bytesEqual(seen.bytes, record);
  }

  #actionFor(entry: JournalEntry, row: JournalRow): "drop" | "pass" | "check" {
    const seen = this.#byId.get(numberOf(row.writeId ?? digestOf(row.record)));
    const last = this.#byKey.get(row.key);
    const isFresh = this.isFresh(entry, row);
    if (isFresh && seen === undefined) return "pass";
    // A restore can bring back a state after its tombstone is gone.
    const isRecent = last !== undefined && (isFresh || entry.time - last.time < WINDOW.us);
    if (!isRecent) return "check";
    if (seen?.key === row.key && bytesEqual(seen.bytes, row.record)) return "drop";
    const record = decodeRecord(row.record);
    if (record === undefined || last.record.absorbs(record)) return "drop";
    return isFresh && record.absorbs(last.record) ? "pass" : "check";
  }

  #onFresh({ time }: JournalEntry, row: JournalRow, passed: FeedRow[]): void {
    const write = this.#decode(time, row);
    if (write === undefined) return;
    const last = this.#byKey.get(row.key);
    passed.push(write);
    this.#remember(write);
    if (last === undefined || !last.record.absorbs(write.record)) {
      this.#byKey.set(row.key, write);
    } else if (!write.record.absorbs(last.record)) {
      // The write was overtaken, so the consumer needs the newer state again.
      passed.push({ ...last, paths: write.paths });
    }
  }

  #onChecked(
    { time }: JournalEntry,
    row: JournalRow,
    stored: CausalRecord,
    passed: FeedRow[],
  ): void {
    const write = this.#decode(time, row);
    if (write === undefined) return;
    if (this.isCurrent(write.record, stored)) {
      passed.push(write);
      this.#remember(write);
      this.#byKey.set(row.key, write);
      return;
    }
    const types = new Set(stored.dots.map(({ path }) => dataTypeOfPath(path)));
    const paths = write.paths.filter((path) => {
      // A part is hidden while the row also has a value.
      const isVisible = isPartPath(path) && (kindOf(row.key) === "chunk" || !types.has("text"));
      return isVisible && this.isCurrent(write.record, stored, path);
    });
    if (paths.length > 0) passed.push({ ...write, paths, isWhole: false });
  }

  /** Compares live dots, because pruning and tombstone GC change the context of a stored record. */
  isCurrent(record: CausalRecord, stored: CausalRecord, path?: string): boolean {
    const isSelected = (dot: Pick<Dot, "path">): boolean => (path ?? dot.path) === dot.path;
    const [ours, theirs] = [record.dots.filter(isSelected), stored.dots.filter(isSelected)];
    if (ours.length !== theirs.length) return false;
    const resetOf = ({ resets }: CausalRecord, dot: Dot): number | undefined => {
      return resets.find((each) => each.path === dot.path && compareActors(each, dot) === 0)?.n;
    };
    return ours.every((dot, at) => {
      return compareDots(dot, theirs[at]!) === 0 && resetOf(record, dot) === resetOf(stored, dot);
    });
  }

  #decode(time: number, { key, writeId, record: bytes, paths }: JournalRow): SeenWrite | undefined {
    const record = decodeRecord(bytes);
    if (record === undefined || record.context.length === 0) return undefined;
    const last = this.#byKey.get(key)?.record;
    // The member that wrote the entry may have had a change before the consumer.
    const isAhead = last !== undefined && paths.length > 0 && record.absorbs(last);
    const all = isAhead ? [...new Set([...paths, ...changedPaths(last, record)])] : paths;
    return { key, id: writeId ?? digestOf(bytes), record, paths: all, isWhole: true, time, bytes };
  }

  #remember(write: SeenWrite): void {
    this.#byId.set(numberOf(write.id), write);
    this.#window.push(write);
    this.#bytes += write.bytes.length;
  }

  #forget(time: number): void {
    for (; this.#oldest < this.#window.length; this.#oldest++) {
      const write = this.#window[this.#oldest]!;
      const count = this.#window.length - this.#oldest;
      const isOld = count > this.#writesMin && write.time < time - WINDOW.us;
      if (!isOld && count <= WINDOW.writesMax && this.#bytes <= WINDOW.bytesMax) break;
      this.horizon = Math.max(this.horizon, write.time);
      this.#bytes -= write.bytes.length;
      if (this.#byId.get(numberOf(write.id)) === write) this.#byId.delete(numberOf(write.id));
      if (this.#byKey.get(write.key) === write) this.#byKey.delete(write.key);
    }
    if (2 * this.#oldest <= this.#window.length) return;
    this.#window = this.#window.slice(this.#oldest);
    this.#oldest = 0;
  }
}

/** Returns 53 bits of a digest. */
function numberOf({ high, low }: RecordDigest): number {
  return (high >>> 11) * 0x1_0000_0000 + (low >>> 0);
}
