/**
 * The changes that this node has proposed, and that are not in its rows yet. The next plan sees
 * each row joined with them, so it need not wait for them.
 */
import { assert } from "../base/assert.ts";
import { TransientMap } from "../base/transient-map.ts";
import { type CausalRecord, EMPTY_RECORD } from "../model/causality/record.ts";
import { headerKeyOf, type Key } from "../model/keys/key.ts";
import type { RowChange } from "../protocol/row-change.ts";

interface PendingRow {
  /** Oldest first, which is also the usual order of their removal. */
  readonly changes: RowChange[];
  /** The join of their deltas, unless one has been removed since it was computed. */
  joined: CausalRecord | undefined;
}

const NO_CHANGES: readonly RowChange[] = [];

export class PendingRows {
  /** Set while chosen changes move from here into the rows, which changes nothing for a plan. */
  isMerging = false;
  readonly #rows: TransientMap<Key, PendingRow> = new TransientMap();
  /** The keys of the chunks among them, by the key of their header. */
  readonly #chunks: Map<Key, Set<Key>> = new Map();
  readonly #onChanged: (key: Key, added: RowChange | undefined) => void;

  /** `onChanged` is called for each row after a change has been added to it, or dropped. */
  constructor(onChanged: (key: Key, added: RowChange | undefined) => void) {
    this.#onChanged = onChanged;
  }

  /** Whether the key or one of its chunks has pending changes. */
  has(key: Key): boolean {
    return this.#rows.size > 0 && (this.#rows.has(key) || this.hasChunks(key));
  }

  hasChunks(key: Key): boolean {
    return this.#chunks.size > 0 && this.#chunks.has(key);
  }

  /** Returns the keys for which `has` is true. */
  keys(): Iterable<Key> {
    return new Set([...this.#rows.entries.keys()].map(headerKeyOf));
  }

  /** Returns the keys of the changed rows of a key. */
  rowsOf(key: Key): Iterable<Key> {
    return [...(this.#rows.has(key) ? [key] : []), ...(this.#chunks.get(key) ?? [])];
  }

  /** Returns the stored record of a row, joined with its pending changes. */
  joinedWith(key: Key, stored: CausalRecord): CausalRecord {
    const row = this.#rows.size === 0 ? undefined : this.#rows.get(key);
    // Rule L17: A plan comes after the pending changes in the log, so it must build on them.
    if (row === undefined) return stored;
    row.joined ??= row.changes.reduce((all, { delta }) => all.join(delta), EMPTY_RECORD);
    return stored.join(row.joined);
  }

  /** Returns the pending changes of a row, oldest first. */
  changesOf(key: Key): readonly RowChange[] {
    return (this.#rows.size > 0 && this.#rows.get(key)?.changes) || NO_CHANGES;
  }

  add(changes: readonly RowChange[]): void {
    for (const change of changes) {
      const { key } = change;
      const row = this.#rows.get(key);
      if (row === undefined) this.#rows.set(key, { changes: [change], joined: undefined });
      else {
        row.changes.push(change);
        row.joined = row.joined?.join(change.delta);
      }
      const header = headerKeyOf(key);
      if (header !== key) {
        this.#chunks.set(header, (this.#chunks.get(header) ?? new Set()).add(key));
      }
      this.#onChanged(key, change);
    }
  }

  /** Removes changes that have been merged into the rows. */
  remove(changes: readonly RowChange[]): void {
    for (const change of changes) {
      const { key } = change;
      const row = this.#rows.get(key)!;
      const at = row.changes.indexOf(change);
      assert(at >= 0, "a change that is not pending would remove another one");
      row.joined = undefined;
      if (row.changes.length > 1) row.changes.splice(at, 1);
      else this.#delete(key);
    }
  }

  #delete(key: Key): void {
    this.#rows.delete(key);
    const header = headerKeyOf(key);
    const chunks = header === key ? undefined : this.#chunks.get(header)!;
    chunks?.delete(key);
    if (chunks?.size === 0) this.#chunks.delete(header);
  }

  /** Removes changes that may never reach the rows. */
  drop(changes: readonly RowChange[]): void {
    this.remove(changes);
    for (const key of new Set(changes.map((change) => change.key))) this.#onChanged(key, undefined);
  }
}
