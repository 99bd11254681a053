/** The lookups of indexes that one write makes, and the keys that may match each of them. */
import type { Key } from "../model/keys/key.ts";
import type { IndexLookup } from "../protocol/messages.ts";
import { entryId, type OpenEntry } from "./open-keys.ts";
import type { PrepareState } from "./prepared-key.ts";

export interface PreparedEntry {
  readonly entry: IndexLookup;
  readonly open: OpenEntry;
  isRead: boolean;
}

export class PreparedEntries {
  readonly #prepare: PrepareState;
  readonly #entries: Map<string, PreparedEntry> = new Map();

  constructor(prepare: PrepareState) {
    this.#prepare = prepare;
  }

  of(entry: IndexLookup): PreparedEntry {
    const { env, admitted } = this.#prepare;
    // The holders of a span are not shared, because those of a busy one would grow without bound.
    const id = entryId(entry) + (typeof entry.entry === "string" ? "" : admitted.id);
    let prepared = this.#entries.get(id);
    if (prepared === undefined) {
      prepared = { entry, open: env.openKeys.acquireEntry(id), isRead: false };
      this.#entries.set(id, prepared);
    }
    return prepared;
  }

  /** Returns the keys that may match a lookup on any replica. Each needs a read of its own. */
  holders(entry: IndexLookup, local?: readonly Key[]): ReadonlySet<Key> {
    const { env, admitted } = this.#prepare;
    local ??= env.indexes.holdersOf(admitted.rowId.partition, entry) ?? [];
    return new Set([...this.of(entry).open.holders, ...local]);
  }

  /** Tells the other open writes that this one commits the entry to a key. */
  addHolder(entry: IndexLookup, key: Key): void {
    this.of(entry).open.holders.add(key);
  }

  /** Keeps the holders of the entries known after `close`, until the result is called. */
  keep(): () => void {
    const { openKeys } = this.#prepare.env;
    const ids = [...this.#entries.keys()];
    for (const id of ids) openKeys.acquireEntry(id);
    return () => {
      for (const id of ids.splice(0)) openKeys.releaseEntry(id);
    };
  }

  close(): void {
    for (const id of this.#entries.keys()) this.#prepare.env.openKeys.releaseEntry(id);
  }
}
