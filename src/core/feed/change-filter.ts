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
 *
 * Concurrent writes can put a part of a large collection in two rows, and no single row shows their
 * merge. A copy is therefore checked instead of dropped if it may be where such writes have met.
 */
import { bytesEqual } from "../base/bytes.ts";
import { compareActors } from "../model/causality/actor.ts";
import { joinContexts } from "../model/causality/context.ts";
import { decodeRecord, digestOf, type RecordDigest } from "../model/causality/record-codec.ts";
import {
  CausalRecord,
  compareDots,
  type Dot,
  EXPIRING,
  MARKER,
  REGISTER,
} from "../model/causality/record.ts";
import { hasOnlyValue } from "../model/causality/simple-overwrite.ts";
import { dataTypeOfPath, hasMarker, isPartPath } from "../model/crdt/data-type.ts";
import { headerKeyOf, type Key, kindOf } from "../model/ring/key.ts";
import { US_PER_MS } from "../replication/journal/cluster-clock.ts";
import type { JournalEntry, JournalRow } from "../replication/journal/entry.ts";
import { changedPaths } from "../replication/journal/written-row.ts";

/** The new state of a row, or of some of its paths. */
export interface FeedRow {
  readonly key: Key;
  readonly id: RecordDigest;
  readonly record: CausalRecord;
  /** The paths that have changed. */
  readonly paths: readonly string[];
  /** False if the record is valid only at `paths`. */
  readonly isWhole: boolean;
  /**
   * Set for an old or concurrent entry of a large collection. Its parts may be stored in other rows
   * too, so the caller must read them from the collection.
   */
  readonly mayHaveMoved: boolean;
}

/** The merged metadata of rows, read from a majority of their replicas after the entries. */
export type StoredVersions = ReadonlyMap<Key, CausalRecord>;

/** A write in the window. */
interface SeenWrite extends FeedRow {
  readonly time: number;
  readonly bytes: Uint8Array;
  /** False for a repair or another old entry, which may have had only a part of a transaction. */
  readonly isFresh: boolean;
  /** Set while the consumer has concurrent states of the row, but not their merge. */
  conflict: Conflict | undefined;
}

interface Conflict {
  readonly since: number;
  /** The merge of those states, and the paths that they have changed. */
  readonly known: CausalRecord;
  readonly paths: readonly string[];
}

type Action = "drop" | "pass" | "check";

/** The window is longer than a write needs to reach its replicas. */
const WINDOW = { us: 5_000 * US_PER_MS, writesMax: 65_536, bytesMax: 2 ** 25 };
/** The window moves in steps. A jump of the clock counts as only one, so it is harmless. */
const STEP_US = 1_000 * US_PER_MS;

export class ChangeFilter {
  /** The filter has forgotten the writes up to this time. */
  horizon: number;
  /** The times at which the steps within the window began. */
  readonly #steps: number[] = [];
  readonly #byId: Map<number, SeenWrite> = new Map();
  /** The latest state that was passed on for each row. */
  readonly #byKey: Map<Key, SeenWrite> = new Map();
  #window: SeenWrite[] = [];
  #oldest = 0;
  #bytes = 0;

  constructor(horizon: number) {
    this.horizon = horizon;
  }

  /** The size of the records in the window. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Adds an entry that an earlier reader has passed on to the window. */
  replay(entry: JournalEntry): void {
    for (const row of entry.rows) {
      if (!this.isFresh(entry, row)) this.#replayRepair(entry, row);
      else if (!this.#isCopy(row)) this.#onFresh(entry, row, []);
    }
    this.advance(entry.time);
  }

  /**
   * A repair may be the only entry with the merge of concurrent writes. A late copy of one of those
   * writes must then count as overtaken, or it would be the last state that the consumer gets.
   */
  #replayRepair({ time, origin }: JournalEntry, row: JournalRow): void {
    const last = this.#byKey.get(row.key);
    if (last === undefined || origin !== "rows") return;
    const repair = decodeWrite(time, row, false);
    if (repair === undefined || !isOvertaken(knownOf(last), repair)) return;
    // The earlier reader may have dropped the repair, so its write does not count as seen.
    this.#window.push(repair);
    this.#bytes += repair.bytes.length;
    this.#byKey.set(row.key, repair);
  }

  /** Returns the keys whose stored versions `filter` needs for the entry, as far as is known. */
  keysToCheck(entry: JournalEntry): readonly Key[] {
    const actions = this.#actionsFor(entry, this.#concurrentCollections(entry));
    return entry.rows.flatMap(({ key }, at) => (actions[at] === "check" ? key : []));
  }

  /** Returns undefined, and changes nothing, if `stored` lacks a key of `keysToCheck`. */
  filter(entry: JournalEntry, stored: StoredVersions): readonly FeedRow[] | undefined {
    const concurrent = this.#concurrentCollections(entry);
    const actions = this.#actionsFor(entry, concurrent);
    if (entry.rows.some(({ key }, at) => actions[at] === "check" && !stored.has(key))) {
      return undefined;
    }
    const passed: FeedRow[] = [];
    for (const [at, row] of entry.rows.entries()) {
      if (actions[at] === "pass") this.#onFresh(entry, row, passed);
      else if (actions[at] === "check") this.#onChecked(entry, row, stored.get(row.key)!, passed);
    }
    this.advance(entry.time);
    const toRead = [...concurrent];
    if (passed.length > 0 && entry.rows.some(({ key }) => kindOf(key) === "chunk")) {
      // A write can move a part between its rows, so they show its state only together.
      const others = entry.rows.filter((_, at) => actions[at] !== "pass");
      toRead.push(...others.map(({ key }) => headerKeyOf(key)), ...this.#outdatedHeaders(entry));
    }
    return passed.map((row) => {
      return toRead.includes(headerKeyOf(row.key)) ? { ...row, mayHaveMoved: true } : row;
    });
  }

  /** Whether the row shows a state that no write before the window has replaced. */
  isFresh({ stamp, origin }: JournalEntry, { record, writeId, paths }: JournalRow): boolean {
    if (stamp <= this.horizon) return false;
    // A write that has changed nothing does not vouch for the value that the member had before.
    const isIdle = paths.length === 0 && writeId !== undefined;
    if (isIdle && decodeRecord(record)?.dots.some(({ path }) => path === "")) return false;
    if (origin !== "deltas") return true;
    // Without the row that it was merged into, only the delta of a plain value shows a state.
    const [dot, other] = decodeRecord(record)?.dots ?? [];
    return other === undefined && dot?.path === "" && [REGISTER, EXPIRING].includes(dot.kind);
  }

  #isCopy({ writeId, record }: JournalRow): boolean {
    const seen = this.#byId.get(numberOf(writeId ?? digestOf(record)));
    return seen !== undefined && bytesEqual(seen.bytes, record);
  }

  /**
   * Returns the large collections whose headers show concurrent writes. Each write replaces the
   * markers that it has seen with a new one.
   */
  #concurrentCollections({ rows }: JournalEntry): readonly Key[] {
    return rows.flatMap(({ key, record, paths }) => {
      if (kindOf(key) === "chunk" || hasOnlyValue(record)) return [];
      const markers = decodeRecord(record)?.dots.filter(({ kind }) => kind === MARKER) ?? [];
      if (markers.length !== 1) return markers.length > 1 ? key : [];
      // A write that has found a small collection has no marker.
      const hasFoundSmall = !paths.includes(markers[0]!.path) && paths.some(isPartPath);
      return hasFoundSmall || this.#byKey.get(key)?.conflict !== undefined ? key : [];
    });
  }

  /**
   * Returns the keys of the entry for which the consumer has a later write. That write may have put
   * a part in another row, which the chunks of the entry do not show.
   */
  #outdatedHeaders({ rows }: JournalEntry): readonly Key[] {
    return rows.flatMap(({ key, record }) => {
      const last = kindOf(key) === "chunk" ? undefined : this.#byKey.get(key);
      if (last === undefined || last.bytes === record) return [];
      return decodeRecord(record)?.absorbs(knownOf(last)) === false ? key : [];
    });
  }

  #actionsFor(entry: JournalEntry, concurrent: readonly Key[]): readonly Action[] {
    return entry.rows.map((row) => {
      const action = this.#actionFor(entry, row);
      if (action !== "drop" || row.paths.length === 0) return action;
      const isRepair = kindOf(row.key) === "chunk" && !this.isFresh(entry, row);
      return isRepair || concurrent.includes(headerKeyOf(row.key)) ? "check" : "drop";
    });
  }

  #actionFor(entry: JournalEntry, row: JournalRow): Action {
    const seen = this.#byId.get(numberOf(row.writeId ?? digestOf(row.record)));
    const last = this.#byKey.get(row.key);
    const isFresh = this.isFresh(entry, row);
    if (isFresh && (seen === undefined || (!seen.isFresh && entry.rows.length > 1))) return "pass";
    // A restore can bring back a state after its tombstone is gone.
    const isRecent = last !== undefined && (isFresh || entry.time - last.time < WINDOW.us);
    if (!isRecent) return "check";
    const isCopy = seen?.key === row.key && bytesEqual(seen.bytes, row.record);
    const record = isCopy ? seen.record : decodeRecord(row.record);
    if (record === undefined) return "drop";
    if (isCopy || (last.conflict === undefined && last.record.absorbs(record))) {
      // A replica that never had a member of a collection does not report its removal.
      return hasOtherRemoval(row.paths, record, seen?.paths ?? []) ? "check" : "drop";
    }
    return isFresh && record.absorbs(knownOf(last)) ? "pass" : "check";
  }

  #onFresh({ time }: JournalEntry, row: JournalRow, passed: FeedRow[]): void {
    const write = decodeWrite(time, row, true);
    if (write === undefined) return;
    const last = this.#byKey.get(row.key);
    // A replica that got the write from a repair has no paths for it, so another entry must tell.
    if (write.paths.length === 0 && last !== undefined && isOvertaken(write.record, last)) return;
    this.#remember(write);
    // A row whose tombstone was collected starts again, and never merges with its earlier states.
    if (last?.conflict !== undefined && last.conflict.since < time - WINDOW.us) {
      last.conflict = undefined;
    }
    if (last === undefined || write.record.absorbs(knownOf(last))) {
      return this.#passLatest(write, passed);
    }
    const known = knownOf(last);
    if (known.absorbs(write.record)) {
      // The write was overtaken, so the consumer needs the newer state again.
      if (write.paths.length > 0) {
        const mayHaveMoved = isLarge(row.key, known);
        passed.push(write, { ...last, record: known, paths: write.paths, mayHaveMoved });
      }
      return;
    }
    const { since = time, paths = last.paths } = last.conflict ?? {};
    write.conflict = { since, known: known.join(write.record), paths: union(paths, write.paths) };
    passed.push(write);
    this.#byKey.set(row.key, write);
  }

  /** The member that wrote the entry may have had some changes before the consumer. */
  #passLatest(write: SeenWrite, passed: FeedRow[]): void {
    const last = this.#byKey.get(write.key);
    const isPlain =
      last === undefined ||
      (hasOnlyValue(write.bytes) && hasOnlyValue(last.bytes) && write.paths.length > 0);
    const missed = isPlain ? [] : changedPaths(last.record, write.record);
    const paths = union(write.paths, union(missed, last?.conflict?.paths ?? []));
    // The write has put its own parts in one row each, but not those that it has found there.
    const hasFoundParts = paths.length > write.paths.length && isLarge(write.key, write.record);
    passed.push({ ...write, paths, mayHaveMoved: write.mayHaveMoved || hasFoundParts });
    this.#byKey.set(write.key, write);
  }

  #onChecked(entry: JournalEntry, row: JournalRow, stored: CausalRecord, passed: FeedRow[]): void {
    const write = decodeWrite(entry.time, row, this.isFresh(entry, row));
    if (write === undefined) return;
    const mayHaveMoved = isLarge(row.key, stored);
    if (this.isCurrent(write.record, stored)) {
      // An old entry can have the current values, but lack writes that they have replaced since.
      const last = this.#byKey.get(row.key);
      const isLastCurrent = last !== undefined && this.isCurrent(knownOf(last), stored);
      const { context, dots, resets } = write.record;
      const joined = isLastCurrent ? joinContexts(context, knownOf(last).context) : context;
      const record = new CausalRecord(joined, dots, resets);
      const latest = { ...write, record, mayHaveMoved };
      this.#remember(latest);
      return this.#passLatest(latest, passed);
    }
    // A new expiry is reported together with the value, so that must be current too.
    const hasValue = write.record.dots.some(({ path }) => path === "");
    const isValueCurrent = !hasValue || this.isCurrent(write.record, stored, "");
    const paths = write.paths.filter((path) => {
      const isReported = isValueCurrent || dataTypeOfPath(path) !== undefined;
      return isReported && this.isCurrent(write.record, stored, path);
    });
    if (paths.length > 0) passed.push({ ...write, paths, isWhole: false, mayHaveMoved });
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

  #remember(write: SeenWrite): void {
    this.#byId.set(numberOf(write.id), write);
    this.#window.push(write);
    this.#bytes += write.bytes.length;
  }

  /** Moves the window, once the entries up to `time` have been filtered. */
  advance(time: number): void {
    const steps = this.#steps;
    if (time >= (steps.at(-1) ?? 0) + STEP_US) steps.push(time);
    if ((steps.length - 1) * STEP_US > WINDOW.us) {
      this.horizon = Math.max(this.horizon, steps.shift()!);
    }
    for (; this.#oldest < this.#window.length; this.#oldest++) {
      const write = this.#window[this.#oldest]!;
      const count = this.#window.length - this.#oldest;
      const isOld = write.time <= this.horizon;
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

function decodeWrite(
  time: number,
  { key, writeId, record: bytes, paths }: JournalRow,
  isFresh: boolean,
): SeenWrite | undefined {
  const record = decodeRecord(bytes);
  if (record === undefined || record.context.length === 0) return undefined;
  const id = writeId ?? digestOf(bytes);
  return {
    key,
    id,
    record,
    paths,
    isWhole: true,
    mayHaveMoved: false,
    time,
    bytes,
    isFresh,
    conflict: undefined,
  };
}

/** Whether the record has lost a part of a collection at one of `paths` that is not `known`. */
function hasOtherRemoval(
  paths: readonly string[],
  { dots }: CausalRecord,
  known: readonly string[],
): boolean {
  if (paths.every((path, at) => path === "" || path === known[at])) return false;
  const others = new Set([...known, ...dots.map(({ path }) => path)]);
  return paths.some((path) => dataTypeOfPath(path) !== undefined && !others.has(path));
}

/** Whether the row is the header or a chunk of a large collection. */
function isLarge(key: Key, record: CausalRecord): boolean {
  return kindOf(key) === "chunk" || hasMarker(record);
}

function isOvertaken(record: CausalRecord, last: SeenWrite): boolean {
  return knownOf(last).absorbs(record) && !record.absorbs(knownOf(last));
}

function knownOf({ conflict, record }: SeenWrite): CausalRecord {
  return conflict?.known ?? record;
}

function union(left: readonly string[], right: readonly string[]): readonly string[] {
  return right.length === 0 ? left : [...new Set([...left, ...right])];
}

/** Returns 53 bits of a digest. */
function numberOf({ high, low }: RecordDigest): number {
  return (high >>> 11) * 0x1_0000_0000 + (low >>> 0);
}
