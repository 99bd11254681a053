/**
 * The keys that open writes use, and the state that those writes share for each of them.
 *
 * A full disk rejects the rows that a coordinator has read from other replicas, and its own writes.
 * The next plan must see both, or two writes of one coordinator would not be isolated. They are
 * therefore also kept here until no write uses the key. A later prepare finds them on the replicas.
 */
import { EMPTY_RECORD, type CausalRecord } from "../../model/causality/record.ts";
import { kindOf, plainKeyOf, type Key } from "../../model/ring/key.ts";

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
}

export class OpenKeys {
  readonly #keys: Map<Key, OpenKey> = new Map();

  acquire(key: Key): OpenKey {
    let open = this.#keys.get(key);
    if (open === undefined) this.#keys.set(key, (open = new OpenKey()));
    open.users++;
    return open;
  }

  release(key: Key, open: OpenKey): void {
    if (--open.users === 0) this.#keys.delete(key);
  }

  /** Reports that a local row is about to change. Every write calls this. */
  onRow(key: Key): void {
    const open = this.#keys.size === 0 ? undefined : this.#keys.get(plainOrOwnKey(key));
    if (open !== undefined) open.version++;
  }
}

function plainOrOwnKey(key: Key): Key {
  return kindOf(key) === "chunk" ? plainKeyOf(key) : key;
}
