/**
 * Decides what the journal entries of a Dynamo bucket mean for a consumer. Each replica has an
 * entry for each write, and a replica that was behind has entries with old states. The feed
 * promises no order, so two rules are enough:
 *
 * 1. The first entry of a write is passed on, however old it is. No write is ever missed.
 * 2. If the consumer may then have another state than the store, the feed reads the key. Such a
 *    read can miss a write, but its replicas journal that write later, which causes another read.
 *
 * The filter remembers the rows of the last few seconds, its window, so that the writes of a
 * healthy cluster cause neither repeats nor reads. See docs/internals/journal.md.
 */
import { bytesEqual, retainable } from "../base/bytes.ts";
import { digestOf } from "../model/causality/record-codec.ts";
import { EXPIRING, MARKER, REGISTER } from "../model/causality/record.ts";
import { headerKeyOf, type Key, kindOf } from "../model/keys/key.ts";
import { US_PER_MS } from "../journal/cluster-clock.ts";
import { type JournalEntry, type JournalRow, NO_STAMP } from "../journal/entry.ts";
import { decodeFeedRow, type FeedRow } from "./key-changes.ts";

export interface Verdict {
  readonly rows: readonly FeedRow[];
  /** Whether the consumer gets the rows as a write. */
  readonly isPassed: boolean;
  /** Whether the feed reads what the rows name. `if-news` skips what the consumer has already. */
  readonly read: "never" | "if-news" | "always";
}

/** A row of an entry in the window. */
interface SeenRow extends FeedRow {
  readonly time: number;
  readonly round: number;
  readonly bytes: Uint8Array;
  /** Names the write of the row on all replicas. */
  readonly name: string;
}

interface RowState {
  /** The states in the window that no later entry has included. */
  heads: readonly SeenRow[];
  /** The last round in which the feed may have read the key. */
  readIn: number;
}

/** The window is longer than a write usually needs to reach its replicas. */
const WINDOW = { us: 5_000 * US_PER_MS, rowsMax: 65_536, bytesMax: 2 ** 25 };
/** The window moves in steps. A jump of the clock counts as only one, so it is harmless. */
const STEP_US = 1_000 * US_PER_MS;

export class DynamoFilter {
  /** The filter does not know the entries up to this time. */
  #horizon: number;
  /** The size of the records in the window. */
  bytes = 0;
  /** The times at which the steps within the window began. */
  readonly #steps: number[] = [];
  /** The writes that have been passed on, by name. */
  readonly #passed: Map<string, SeenRow> = new Map();
  readonly #states: Map<Key, RowState> = new Map();
  #window: SeenRow[] = [];
  #oldest = 0;
  #round = 1;

  constructor(horizon: number) {
    this.#horizon = horizon;
  }

  /** Returns undefined if the entry tells the consumer nothing. */
  judge({ time, stamp, origin, rows: all }: JournalEntry): Verdict | undefined {
    const isWrite = stamp !== NO_STAMP;
    if (isWrite && all.every((row) => this.#isCopy(row))) return undefined;
    let rows = all.flatMap((row) => this.#decode(time, row, origin === "expiry") ?? []);
    if (origin === "deltas") rows = rows.filter(showsValue);
    const isPassed = isWrite && rows.some((row) => this.#isNew(row));
    // A hint changes no replica. Its delivery does, and has an entry of its own.
    if (!isPassed && origin === "deltas") return undefined;
    // A stamp is a time at which nothing had replaced the write. If it is within the window, the
    // filter has seen every earlier entry with a newer state.
    const isTrusted = isPassed && stamp > this.#horizon && rows.every((row) => this.#isLatest(row));
    for (const row of rows) this.#remember(row, isPassed);
    this.#advance(time);
    if (isTrusted && rows.every(hasSeenCollection)) return { rows, isPassed, read: "never" };
    for (const { key } of rows) {
      const state = this.#states.get(headerKeyOf(key));
      if (state !== undefined) state.readIn = this.#round;
    }
    // A member of a large collection can be in several rows, so no row alone shows its value.
    return { rows, isPassed, read: isPassed || rows.some(isLarge) ? "always" : "if-news" };
  }

  /** Call this when the entries up to `time` have been judged, before their keys are read. */
  endRound(time: number): void {
    this.#round++;
    this.#advance(time);
  }

  /** Whether the row includes every state of it in the window. */
  #isLatest({ key, record }: FeedRow): boolean {
    return this.#states.get(key)?.heads.every((head) => record.absorbs(head.record)) ?? true;
  }

  /** After a read, which may have missed the write, even an exact copy must be judged. */
  #isCopy(row: JournalRow): boolean {
    const first = this.#passed.get(nameOf(row));
    if (first === undefined || !bytesEqual(first.bytes, row.record)) return false;
    const readIn = this.#states.get(headerKeyOf(row.key))?.readIn ?? 0;
    return readIn < first.round && !hasOtherPath(row, first);
  }

  #isNew(row: SeenRow): boolean {
    const first = this.#passed.get(row.name);
    // A replica omits a member that it had already, and the removal of one that it lacked.
    if (first !== undefined) return hasOtherPath(row, first);
    return row.paths.length > 0 || row.record.isTombstone;
  }

  #decode(time: number, row: JournalRow, isExpiry: boolean): SeenRow | undefined {
    // The window counts only this record, and not the journal page that it arrived in.
    const bytes = retainable(row.record);
    const decoded = decodeFeedRow({ ...row, record: bytes, isExpiry });
    return decoded && { ...decoded, time, round: this.#round, bytes, name: nameOf(row) };
  }

  #remember(row: SeenRow, isPassed: boolean): void {
    const state = this.#states.get(row.key) ?? { heads: [], readIn: 0 };
    state.heads = [...state.heads.filter((head) => !row.record.absorbs(head.record)), row];
    this.#states.set(row.key, state);
    if (isPassed) this.#passed.set(row.name, row);
    this.#window.push(row);
    this.bytes += row.bytes.length;
  }

  #advance(time: number): void {
    const steps = this.#steps;
    if (time >= (steps.at(-1) ?? 0) + STEP_US) steps.push(time);
    if ((steps.length - 1) * STEP_US > WINDOW.us) {
      this.#horizon = Math.max(this.#horizon, steps.shift()!);
    }
    for (; this.#oldest < this.#window.length; this.#oldest++) {
      const row = this.#window[this.#oldest]!;
      const count = this.#window.length - this.#oldest;
      const fits = count <= WINDOW.rowsMax && this.bytes <= WINDOW.bytesMax;
      if (row.time > this.#horizon && fits) break;
      this.#forget(row);
    }
    if (2 * this.#oldest <= this.#window.length) return;
    this.#window = this.#window.slice(this.#oldest);
    this.#oldest = 0;
  }

  #forget(row: SeenRow): void {
    this.#horizon = Math.max(this.#horizon, row.time);
    this.bytes -= row.bytes.length;
    if (this.#passed.get(row.name) === row) this.#passed.delete(row.name);
    const state = this.#states.get(row.key)!;
    state.heads = state.heads.filter((head) => head !== row);
    if (state.heads.length === 0) this.#states.delete(row.key);
  }
}

function nameOf({ key, writeId, record }: JournalRow): string {
  const { high, low } = writeId ?? digestOf(record);
  return `${high >>> 0} ${low >>> 0} ${key}`;
}

function hasOtherPath({ paths }: Pick<FeedRow, "paths">, first: FeedRow): boolean {
  if (paths.every((path, at) => path === first.paths[at])) return false;
  const known = new Set(first.paths);
  return paths.some((path) => !known.has(path));
}

/** Without the row that it will be merged into, only the delta of a put shows a state. */
function showsValue({ record: { dots } }: FeedRow): boolean {
  return dots.length === 1 && dots[0]!.path === "" && [REGISTER, EXPIRING].includes(dots[0]!.kind);
}

function isLarge({ key, record }: FeedRow): boolean {
  return kindOf(key) === "chunk" || record.dots.some(({ kind }) => kind === MARKER);
}

/** A write that has seen all of a large collection replaces its markers with one new marker. */
function hasSeenCollection({ record, paths }: FeedRow): boolean {
  const markers = record.dots.filter(({ kind }) => kind === MARKER);
  return markers.length < 2 && markers.every(({ path }) => paths.includes(path));
}
