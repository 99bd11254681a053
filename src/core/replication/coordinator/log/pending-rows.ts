/**
 * The changes that this node has proposed, and that are not in its rows yet. The next plan sees
 * each row joined with them, so it need not wait for them.
 */
import { assert } from "../../../base/assert.ts";
import { type CausalRecord, EMPTY_RECORD } from "../../../model/causality/record.ts";
import { headerKeyOf, type Key } from "../../../model/ring/key.ts";
import type { RowChange } from "../../../protocol/row-change.ts";

interface PendingRow {
  /** Oldest first, which is also the usual order of their removal. */
  readonly changes: RowChange[];
  /** The join of their deltas, unless one has been removed since it was computed. */
  joined: CausalRecord | undefined;
}

export class PendingRows {
  /** Set while chosen changes move from here into the rows, which changes nothing for a plan. */
  isMerging = false;
  /** By the key of the header, and then by that of the row. */
  readonly #keys: Map<Key, Map<Key, PendingRow>> = new Map();
  readonly #onChanged: (key: Key, added: CausalRecord | undefined) => void;

  /** `onChanged` is called for each row after a delta has been added to it, or dropped. */
  constructor(onChanged: (key: Key, added: CausalRecord | undefined) => void) {
    this.#onChanged = onChanged;
  }

  /** Whether the key or one of its chunks has pending changes. */
  has(key: Key): boolean {
    return this.#keys.size > 0 && this.#keys.has(key);
  }

  keys(): Iterable<Key> {
    return this.#keys.keys();
  }

  /** Returns the keys of the changed rows of a key. */
  rowsOf(key: Key): Iterable<Key> {
    return this.#keys.get(key)?.keys() ?? [];
  }

  /** Returns the stored record of a row, joined with its pending changes. */
  joinedWith(key: Key, stored: CausalRecord): CausalRecord {
    const row = this.#keys.size === 0 ? undefined : this.#keys.get(headerKeyOf(key))?.get(key);
    // Rule L17: A plan comes after the pending changes in the log, so it must build on them.
    if (row === undefined) return stored;
    row.joined ??= row.changes.reduce((all, { delta }) => all.join(delta), EMPTY_RECORD);
    return stored.join(row.joined);
  }

  /** Returns the pending changes of a row, oldest first. */
  changesOf(key: Key): readonly RowChange[] {
    return (this.#keys.size > 0 && this.#keys.get(headerKeyOf(key))?.get(key)?.changes) || [];
  }

  add(changes: readonly RowChange[]): void {
    for (const change of changes) {
      const { key, delta } = change;
      const header = headerKeyOf(key);
      let rows = this.#keys.get(header);
      if (rows === undefined) this.#keys.set(header, (rows = new Map<Key, PendingRow>()));
      const row = rows.get(key);
      if (row === undefined) rows.set(key, { changes: [change], joined: undefined });
      else {
        row.changes.push(change);
        row.joined = row.joined?.join(delta);
      }
      this.#onChanged(key, delta);
    }
  }

  /** Removes changes that have been merged into the rows. */
  remove(changes: readonly RowChange[]): void {
    for (const change of changes) {
      const header = headerKeyOf(change.key);
      const rows = this.#keys.get(header)!;
      const row = rows.get(change.key)!;
      const at = row.changes.indexOf(change);
      assert(at >= 0, "a change that is not pending would remove another one");
      row.joined = undefined;
      if (row.changes.length > 1) row.changes.splice(at, 1);
      else if (rows.size > 1) rows.delete(change.key);
      else this.#keys.delete(header);
    }
  }

  /** Removes changes that may never reach the rows. */
  drop(changes: readonly RowChange[]): void {
    this.remove(changes);
    for (const key of new Set(changes.map((change) => change.key))) this.#onChanged(key, undefined);
  }
}
