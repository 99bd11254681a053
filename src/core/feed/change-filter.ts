/**
 * Turns merged journal entries into the row changes that a consumer needs: every write once, and
 * never an old state after a newer one. See docs/internals/journal.md.
 *
 * The copies of a commit are equal, and the first ones arrive in the order of their log. A commit
 * is therefore passed on if its sequence is the highest of its partition. The rest of this comment
 * is about all other entries.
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
 * These rules see one row at a time, but a part of a large collection can be in several. Its
 * entries show its parts only while it is in sequence: each entry is the next write, or an exact
 * copy of one. For one window after any other entry, a read follows each part that is named.
 */
import { bytesEqual, retainable } from "../base/bytes.ts";
import { compareActors } from "../model/causality/actor.ts";
import { contains, joinContexts } from "../model/causality/context.ts";
import { decodeRecord, digestOf, type RecordDigest } from "../model/causality/record-codec.ts";
import {
  CausalRecord,
  compareDots,
  type Dot,
  EMPTY_RECORD,
  EXPIRING,
  MARKER,
  REGISTER,
} from "../model/causality/record.ts";
import { hasOnlyValue } from "../model/causality/simple-overwrite.ts";
import { dataTypeOfPath, hasMarker, isPartPath } from "../model/crdt/data-type.ts";
import { headerKeyOf, type Key, kindOf } from "../model/ring/key.ts";
import { US_PER_MS } from "../replication/journal/cluster-clock.ts";
import type { CommitId, JournalEntry, JournalRow } from "../replication/journal/entry.ts";
import { changedPaths } from "../replication/journal/written-row.ts";
import { CommitSequences } from "./commit-sequences.ts";
import type { FilterState } from "./cursor.ts";

/** The new state of a row, or of some of its paths. */
export interface FeedRow extends Pick<JournalRow, "isExpiry"> {
  readonly key: Key;
  readonly id: RecordDigest;
  readonly record: CausalRecord;
  /** The paths that have changed. */
  readonly paths: readonly string[];
  /** False if the record is valid only at `paths`. */
  readonly isWhole: boolean;
  /** Set if the caller must read the parts at `paths`, because other rows may have them too. */
  readonly needsRead: boolean;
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
  /** When each large collection last had an entry out of sequence, with the earliest first. */
  readonly #outOfSequence: Map<Key, number> = new Map();
  #window: SeenWrite[] = [];
  #oldest = 0;
  #bytes = 0;
  readonly #startedAt: number;
  readonly #commits: CommitSequences;

  constructor({ horizon, startedAt, sequences }: FilterState) {
    this.horizon = horizon;
    this.#startedAt = startedAt;
    this.#commits = new CommitSequences(sequences);
  }

  get state(): FilterState {
    return this.snapshot()();
  }

  /** Returns a function that builds the present state, however much is filtered until then. */
  snapshot(): () => FilterState {
    const [horizon, startedAt] = [this.horizon, this.#startedAt];
    const sequences = this.#commits.snapshot();
    return () => ({ horizon, startedAt, sequences: sequences() });
  }

  /** The size of the records in the window. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Adds an entry that an earlier reader has passed on to the window. */
  replay(entry: JournalEntry): void {
    if (entry.commit !== undefined) return this.#replayCommit(entry, entry.commit);
    this.#checkSequence(entry);
    for (const row of entry.rows) {
      if (!this.isFresh(entry, row)) this.#replayRepair(entry, row);
      else if (!this.#isCopy(row)) this.#onFresh(entry, row, []);
    }
    this.advance(entry.time);
  }

  #replayCommit(entry: JournalEntry, commit: CommitId): void {
    if (!this.#precedesStart(entry, commit)) {
      if (!this.#commits.has(commit)) this.#commits.add(commit);
      this.#rememberCommit({ ...entry, rows: entry.rows.filter((row) => !this.#isCopy(row)) });
    }
    this.advance(entry.time);
  }

  /** A partition without a sequence had no commit in flight when the feed started. */
  #precedesStart({ stamp }: JournalEntry, { partition }: CommitId): boolean {
    return stamp <= this.#startedAt && !this.#commits.knows(partition);
  }

  #filterCommit(entry: JournalEntry, commit: CommitId): readonly FeedRow[] {
    if (this.#commits.has(commit) || this.#precedesStart(entry, commit)) return [];
    const passed = this.#rememberCommit(entry);
    this.#commits.add(commit);
    this.advance(entry.time);
    // A leader also commits a row that it has not changed, if the replicas differ in it.
    return passed.filter(({ paths, record }) => paths.length > 0 || record.isTombstone);
  }

  /** Restored records bypass the log, so the window must know what has replaced them. */
  #rememberCommit({ time, rows }: JournalEntry): FeedRow[] {
    const writes = rows.flatMap((row) => decodeWrite(time, row, true) ?? []);
    for (const write of writes) {
      this.#remember(write);
      this.#byKey.set(write.key, write);
    }
    return writes;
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
    this.#keep(repair);
    this.#byKey.set(row.key, repair);
  }

  /** Returns the keys whose stored versions `filter` needs for the entry, as far as is known. */
  keysToCheck(entry: JournalEntry): readonly Key[] {
    if (entry.commit !== undefined) return [];
    return entry.rows.flatMap((row) => (this.#actionFor(entry, row) === "check" ? row.key : []));
  }

  /** Returns undefined, and changes nothing, if `stored` lacks a key of `keysToCheck`. */
  filter(entry: JournalEntry, stored: StoredVersions): readonly FeedRow[] | undefined {
    if (entry.commit !== undefined) return this.#filterCommit(entry, entry.commit);
    const actions = entry.rows.map((row) => this.#actionFor(entry, row));
    if (entry.rows.some(({ key }, at) => actions[at] === "check" && !stored.has(key))) {
      return undefined;
    }
    this.#checkSequence(entry);
    const passed: FeedRow[] = [];
    const reads: FeedRow[] = [];
    for (const [at, row] of entry.rows.entries()) {
      const isInSequence = !this.#outOfSequence.has(headerKeyOf(row.key));
      const [first, seen] = [passed.length, isInSequence ? undefined : this.#seen(row)];
      if (actions[at] === "pass") this.#onFresh(entry, row, passed);
      else if (actions[at] === "check") this.#onChecked(entry, row, stored.get(row.key)!, passed);
      if (isInSequence) continue;
      const named = [row, seen, ...passed.slice(first)].flatMap((each) => each?.paths ?? []);
      const read = readOf(row, [...new Set(named)]);
      if (read !== undefined) reads.push(read);
    }
    this.advance(entry.time);
    return passed.concat(reads);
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

  /** Returns the row's write as an earlier entry has shown it. */
  #seen({ writeId, record }: JournalRow): SeenWrite | undefined {
    return this.#byId.get(numberOf(writeId ?? digestOf(record)));
  }

  #isCopy(row: JournalRow): boolean {
    const seen = this.#seen(row);
    return seen !== undefined && bytesEqual(seen.bytes, row.record);
  }

  /** Notes the large collections for which the entry is out of sequence. */
  #checkSequence(entry: JournalEntry): void {
    if (!entry.rows.some((row) => this.#isLarge(row))) return;
    const byHeader = new Map<Key, JournalRow[]>();
    for (const row of entry.rows) {
      const key = headerKeyOf(row.key);
      if (!byHeader.get(key)?.push(row)) byHeader.set(key, [row]);
    }
    for (const [key, rows] of byHeader) {
      if (!rows.some((row) => this.#isLarge(row))) continue;
      const isFresh = rows.every((row) => this.isFresh(entry, row));
      const isCopy = (row: JournalRow): boolean => {
        return this.#isCopy(row) && hasSamePaths(row.paths, this.#seen(row)!.paths);
      };
      if (isFresh && (rows.every(isCopy) || rows.every((row) => this.#isNext(row)))) continue;
      this.#outOfSequence.delete(key);
      this.#outOfSequence.set(key, entry.time);
    }
  }

  #isLarge({ key, record }: JournalRow): boolean {
    if (kindOf(key) === "chunk" || this.#outOfSequence.has(key)) return true;
    const last = this.#byKey.get(key);
    if (last !== undefined && hasMarker(knownOf(last))) return true;
    return !hasOnlyValue(record) && hasMarker(decodeRecord(record) ?? EMPTY_RECORD);
  }

  /** Whether the row shows a new write that has seen all earlier ones, and nothing besides it. */
  #isNext(row: JournalRow): boolean {
    const record = decodeRecord(row.record);
    if (record === undefined || this.#seen(row) !== undefined) return false;
    // A write that has seen the whole collection replaces its markers with a new one.
    const markers = record.dots.filter(({ kind }) => kind === MARKER);
    if (markers.length > 1 || markers.some(({ path }) => !row.paths.includes(path))) return false;
    const last = this.#byKey.get(row.key);
    if (last === undefined) return true;
    const isSuccessor = last.conflict === undefined && record.absorbs(last.record);
    return isSuccessor && hasSamePaths(row.paths, changedPaths(last.record, record));
  }

  #actionFor(entry: JournalEntry, row: JournalRow): Action {
    const seen = this.#seen(row);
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
      // A replica omits a part that it had already, and the removal of one that it lacked.
      const known = seen?.paths ?? record.dots.map(({ path }) => path);
      return hasOtherPart(row.paths, known) ? "check" : "drop";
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
      const { paths } = write;
      if (paths.length > 0) passed.push(write, { ...last, record: known, paths });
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
    passed.push({ ...write, paths });
    this.#byKey.set(write.key, write);
  }

  #onChecked(entry: JournalEntry, row: JournalRow, stored: CausalRecord, passed: FeedRow[]): void {
    const write = decodeWrite(entry.time, row, this.isFresh(entry, row));
    if (write === undefined) return;
    if (this.isCurrent(write.record, stored)) {
      // An old entry can have the current values, but lack writes that they have replaced since.
      const last = this.#byKey.get(row.key);
      const isLastStored =
        last !== undefined &&
        knownOf(last).dots.every((dot) => contains(stored.context, dot, dot.n));
      const { context, dots, resets } = write.record;
      const joined = isLastStored ? joinContexts(context, knownOf(last).context) : context;
      const record = new CausalRecord(joined, dots, resets);
      const latest = { ...write, record };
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

  #remember(write: SeenWrite): void {
    this.#byId.set(numberOf(write.id), write);
    this.#keep(write);
  }

  #keep(write: SeenWrite): void {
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
    for (const [key, since] of this.#outOfSequence) {
      if (since > this.horizon) break;
      this.#outOfSequence.delete(key);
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
  { key, writeId, record: view, paths, isExpiry = false }: JournalRow,
  isFresh: boolean,
): SeenWrite | undefined {
  // The window counts only this record, and not the journal page that it arrived in.
  const bytes = retainable(view);
  const record = decodeRecord(bytes);
  if (record === undefined || record.context.length === 0) return undefined;
  const id = writeId ?? digestOf(bytes);
  return {
    key,
    id,
    record,
    paths,
    isExpiry,
    isWhole: true,
    needsRead: false,
    time,
    bytes,
    isFresh,
    conflict: undefined,
  };
}

/** Returns a row that tells the caller to read the parts at `paths`, if any can have moved. */
function readOf(row: JournalRow, paths: readonly string[]): FeedRow | undefined {
  const movable = paths.filter(isMovable);
  const write = movable.length > 0 ? decodeWrite(0, row, false) : undefined;
  return write && { ...write, paths: movable, isWhole: false, needsRead: true };
}

/** Whether the path is a part that can be in several rows. A list never uses a position again. */
function isMovable(path: string): boolean {
  return path !== "" && isPartPath(path) && dataTypeOfPath(path) !== "list";
}

function hasOtherPart(paths: readonly string[], known: readonly string[]): boolean {
  if (paths.every((path, at) => path === "" || path === known[at])) return false;
  const others = new Set(known);
  return paths.some((path) => dataTypeOfPath(path) !== undefined && !others.has(path));
}

function hasSamePaths(left: readonly string[], right: readonly string[]): boolean {
  return left.length === right.length && left.every((path, at) => path === right[at]);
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
export function numberOf({ high, low }: RecordDigest): number {
  return (high >>> 11) * 0x1_0000_0000 + (low >>> 0);
}
