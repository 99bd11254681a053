/**
 * The keys that open writes use, and the state that those writes share for each of them.
 *
 * A full disk rejects the rows that a coordinator has read from other replicas, and its own writes.
 * The next plan must see both, or two writes of one coordinator would not be isolated. They are
 * therefore also kept here until no write uses the key. A later prepare finds them on the replicas.
 */
import { TransientMap } from "../base/transient-map.ts";
import { EMPTY_RECORD, type CausalRecord } from "../model/causality/record.ts";
import { bucketOf, headerKeyOf, type Key, type KeyBounds } from "../model/keys/key.ts";
import type { IndexLookup } from "../protocol/messages.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { KeyHold } from "./key-hold.ts";

/** Records the changes to what one run of a program has seen, so it need not search for them. */
export class RunWatch {
  /** It is also set when the run is over. */
  hasChangedKey = false;
  /** Most changes to the rows of a listed range leave it with the same keys. */
  rangeChanges = 0;
}

/** The bounds of the keys that a running program has listed. */
export interface ListedRange {
  readonly from: string;
  to: string;
  readonly hold: KeyHold;
  readonly watch: RunWatch;
}

export class OpenKey {
  users = 0;
  /** Increases with every change to the key's rows, or to `known`. */
  version = 0;
  /** The part of the key's own row that this node has read or written, but may not have stored. */
  known: CausalRecord = EMPTY_RECORD;
  /** Whether a replica has chunks of the key, although `known` may have no marker. */
  hasChunks = false;
  /**
   * The number of commits of several keys in `known` that this node could not store, and that have
   * no quorum. A write that builds on one could make its change permanent for this key alone.
   */
  unstoredCommits = 0;
  hold: KeyHold | undefined = undefined;
  #watch: RunWatch | undefined = undefined;
  #readers: readonly Pick<ListedRange, "hold" | "watch">[] | undefined = undefined;

  /** Whether several open writes use the key. */
  get isShared(): boolean {
    return this.users > 1;
  }

  /**
   * The programs that may write a key run one after the other (`plan-queues.ts`), so they need one
   * watch. The run that loses it would miss further changes, and must therefore not commit.
   */
  watchFor(watch: RunWatch): void {
    if (this.#watch !== undefined) this.#watch.hasChangedKey = true;
    this.#watch = watch;
  }

  /** Adds a run whose caller may not write the key. Any number of them use the key at a time. */
  addReader(hold: KeyHold, watch: RunWatch): void {
    const current = this.#readers?.filter((each) => !each.watch.hasChangedKey) ?? [];
    this.#readers = [...current, { hold, watch }];
  }

  /** Returns the hold of a reader whose run a write of the key would make useless. */
  readerHold(): KeyHold | undefined {
    return this.#readers?.find(({ hold, watch }) => hold.isActive && !watch.hasChangedKey)?.hold;
  }

  onChanged(): void {
    this.version++;
    if (this.#readers !== undefined) {
      for (const { watch } of this.#readers) watch.hasChangedKey = true;
    }
    if (this.#watch !== undefined) this.#watch.hasChangedKey = true;
  }
}

/** A range of keys that an open write reads. */
export class OpenRange {
  /** Like `OpenKey.known`, for each key of the range. */
  readonly known: Map<Key, CausalRecord> = new Map();
  readonly #bounds: KeyBounds;

  constructor(bounds: KeyBounds) {
    this.#bounds = bounds;
  }

  has(key: Key): boolean {
    return key >= this.#bounds.from && key < this.#bounds.to;
  }

  /** Ignores a key outside the range. */
  merge(key: Key, record: CausalRecord): void {
    if (!this.has(key)) return;
    this.known.set(key, this.known.get(key)?.join(record) ?? record);
  }
}

/** An entry of a unique index that open writes check. */
export class OpenEntry {
  users = 0;
  /** The keys that a replica has named for the entry, or to which this node has committed it. */
  readonly holders: Set<Key> = new Set();
}

/** Identifies a lookup among those of all indexes. */
export function entryId({ key, paths, entry }: IndexLookup): string {
  const selected = typeof entry === "string" ? entry : JSON.stringify(entry);
  return `${bucketOf(key)}/${paths.join()}\x00${selected}`;
}

export class OpenKeys {
  readonly #entries: Map<string, OpenEntry> = new Map();
  readonly #keys: TransientMap<Key, OpenKey> = new TransientMap();
  readonly #ranges: Set<OpenRange> = new Set();
  readonly listed: Set<ListedRange> = new Set();
  #arrivals = 0;

  /** Returns the position of a new write. See `KeyHold.arrival`. */
  arrive(): number {
    return this.#arrivals++;
  }

  acquire(key: Key): OpenKey {
    let open = this.#keys.get(key);
    if (open === undefined) this.#keys.set(key, (open = new OpenKey()));
    open.users++;
    return open;
  }

  release(key: Key, open: OpenKey): void {
    if (--open.users === 0) this.#keys.delete(key);
  }

  acquireEntry(id: string): OpenEntry {
    let open = this.#entries.get(id);
    if (open === undefined) this.#entries.set(id, (open = new OpenEntry()));
    open.users++;
    return open;
  }

  releaseEntry(id: string): void {
    if (--this.#entries.get(id)!.users === 0) this.#entries.delete(id);
  }

  acquireRange(range: OpenRange): void {
    this.#ranges.add(range);
    for (const [key, { known }] of this.#keys.entries) range.merge(key, known);
  }

  releaseRange(range: OpenRange): void {
    this.#ranges.delete(range);
  }

  /** Whether a write of the key may have to wait for an open one, and so needs its prepare. */
  has(key: Key): boolean {
    return (this.#keys.size > 0 && this.#keys.has(key)) || !!this.rangeHoldOf(key, Infinity);
  }

  /** Whether the open writes know a value of the key, which its row may no longer have. */
  hasValueOf(key: Key): boolean {
    return this.#keys.get(key)?.known.isTombstone === false;
  }

  /**
   * Returns the hold of a listed range that has the key. A write waits only for the programs that
   * arrived before it, or a series of overlapping ones could keep it waiting forever.
   */
  rangeHoldOf(key: Key, arrival: number): KeyHold | undefined {
    if (this.listed.size === 0) return undefined;
    for (const { from, to, hold } of this.listed) {
      if (hold.isActive && hold.arrival < arrival && key >= from && key < to) return hold;
    }
    return undefined;
  }

  /** Adds the deltas that this node has committed to what it knows of the open keys. */
  onCommitted(changes: readonly RowChange[]): void {
    for (const { key, delta } of changes) {
      const open = this.#keys.get(key);
      if (open !== undefined) open.known = open.known.join(delta);
      if (this.#ranges.size > 0) for (const range of this.#ranges) range.merge(key, delta);
      this.#onListedRow(key);
    }
  }

  /** Reports that a local row is about to change. Every write calls this. */
  onRow(key: Key): void {
    const open = this.#keys.size === 0 ? undefined : this.#keys.get(headerKeyOf(key));
    open?.onChanged();
    this.#onListedRow(key);
  }

  #onListedRow(key: Key): void {
    if (this.listed.size === 0) return;
    for (const { from, to, watch } of this.listed) {
      if (key >= from && key < to) watch.rangeChanges++;
    }
  }
}
