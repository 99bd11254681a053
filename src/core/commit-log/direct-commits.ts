/**
 * Lets the only member of a cluster write a commit straight to its rows, without a log entry. Such
 * a commit is direct. See docs/internals/commit-log.md#one-voter.
 *
 * An entry would do four things, and each has a cheaper substitute here:
 *
 *     It is atomic.                      The rows and their journal entry are one engine write.
 *     It hides a commit until chosen.    A response waits until the rows that it shows are durable.
 *     It stores the fencing token.       Every entry reserves the `DIRECT_TOKENS` after its own.
 *     It stores the reply of the call.   The caller is in this process, so it never resends.
 *
 * Any other commit takes an entry as usual. The engine completes its writes in order, so the two
 * sorts of commit can follow each other freely.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import { headerKeyOf, type Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { CallId } from "../protocol/call-id.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { CommitId } from "../journal/entry.ts";
import type { LogRow } from "../journal/written-row.ts";

/** A new term skips these, so its tokens can be 10 ms ahead of the clock. */
export const DIRECT_TOKENS = 10_000;

/** Whether the commit of this call needs no stored reply. */
export function mayBeDirect(call: CallId | undefined): boolean {
  // Rule L40: Any other caller may resend its call.
  return call === undefined || (call.isLocal === true && !call.isResent);
}

type Callback = (now: Instant) => void;

/** A write is refused before it has any effect. A full disk rejects it after its dots are used. */
export type DirectResult = "stored" | "refused" | "full";

/** The write of a direct commit. */
export class DirectWrite {
  readonly rows: readonly { readonly key: Key }[];
  readonly done: Callback;
  /** The requests that have seen its rows. */
  readers: Callback[] | undefined = undefined;
  /** The following write. */
  next: DirectWrite | undefined = undefined;
  readonly #owner: DirectCommits;

  constructor(owner: DirectCommits, rows: DirectWrite["rows"], done: Callback) {
    this.#owner = owner;
    this.rows = rows;
    this.done = done;
  }

  onDurable(now: Instant): void {
    this.#owner.onDurable(now, this);
  }
}

export interface DirectDeps {
  readonly layout: () => Layout;
  /** Whether this node knows of a later layout, which it may be storing. */
  readonly hasLaterLayout: () => boolean;
  /** Whether the disk has just had no space. */
  readonly isFull: (now: Instant) => boolean;
  /** Stores the rows and their journal entry with one atomic write. */
  readonly store: (
    commit: CommitId,
    changes: readonly RowChange[],
    rows: readonly LogRow[],
    stamp: number,
    waiter: DirectWrite,
  ) => DirectResult;
}

export class DirectCommits {
  readonly store: DirectDeps["store"];
  readonly #deps: DirectDeps;
  /** The latest write that is not durable yet, of each key and of all keys. */
  readonly #unsynced: Map<Key, DirectWrite> = new Map();
  #last: DirectWrite | undefined = undefined;
  /** This write and the following ones enter `#unsynced` only when a read needs them. */
  #firstUnlisted: DirectWrite | undefined = undefined;

  constructor(deps: DirectDeps) {
    this.#deps = deps;
    this.store = deps.store;
  }

  /** On a full disk, only an entry can use the reserve. */
  isAllowed(now: Instant): boolean {
    const { layout, hasLaterLayout, isFull } = this.#deps;
    // Rule L37: Another member could copy a row that a crash then undoes. No direct commit follows
    // the write of the next layout, so all of them are durable when this node adopts it.
    return layout().nodes.length === 1 && !hasLaterLayout() && !isFull(now);
  }

  onStored(write: DirectWrite): void {
    if (this.#last !== undefined) this.#last.next = write;
    this.#last = write;
    this.#firstUnlisted ??= write;
  }

  onDurable(now: Instant, write: DirectWrite): void {
    assert(this.#last !== undefined, "a direct commit is durable before it is stored");
    if (this.#last === write) this.#last = undefined;
    if (this.#firstUnlisted === write) this.#firstUnlisted = write.next;
    else {
      for (const key of write.rows.map((row) => headerKeyOf(row.key))) {
        if (this.#unsynced.get(key) === write) this.#unsynced.delete(key);
      }
    }
    write.done(now);
    for (const resume of write.readers ?? []) resume(now);
  }

  isDurable(key: Key): boolean {
    return this.#last === undefined || this.#latestOf(key) === undefined;
  }

  /**
   * Returns true if a crash could still undo a direct commit of the key, or of any key if none is
   * given. `resume` is then called once that commit is durable.
   */
  awaitDurable(key: Key | undefined, resume: Callback): boolean {
    const write = key === undefined ? this.#last : this.#latestOf(key);
    if (write !== undefined) (write.readers ??= []).push(resume);
    return write !== undefined;
  }

  #latestOf(key: Key): DirectWrite | undefined {
    for (let write = this.#firstUnlisted; write !== undefined; write = write.next) {
      for (const row of write.rows) this.#unsynced.set(headerKeyOf(row.key), write);
    }
    this.#firstUnlisted = undefined;
    return this.#unsynced.get(key);
  }
}
