/**
 * Stores the node identity in two files. Each holds a complete copy, and they are written in turn.
 *
 *     copy      7            8             9 (torn)      8             9            10
 *     files     identity-1   identity-0    identity-1    identity-0    identity-1   identity-0
 *               └── one state, twice ──┘   a crash: 8 is current       └── the next state ───┘
 *
 * The older copy is overwritten first, so an intact copy is on disk at all times. A write completes
 * only when both files hold the identity. If one file is then corrupted or deleted, the other has
 * the same state. With a single copy, its loss would restore the previous state, and the epochs
 * issued since would be reused. Unreadable files load as `damaged` rather than `nothing`, although
 * a boot takes a new actor in both cases.
 *
 * A copy without an intact partner may be an old one that a misdirected write restored (seed
 * 2005555 of `sim --elastic`). Its lease is assumed to extend far beyond the stored `leaseEnd`.
 *
 * One write runs at a time. Writes requested in the meantime are coalesced: the last one wins, and
 * every caller receives its result. This is safe because each identity subsumes the previous one.
 */
import { assert } from "../../base/assert.ts";
import { LEASE_BLOCK } from "../../model/causality/epoch-lease.ts";
import { type AppendResult, type Disk, UNREADABLE } from "../../storage/disk.ts";
import type { IdentityCopy } from "./identity-codec.ts";
import { decodeIdentity, encodeIdentity, IDENTITY_BYTES_MAX } from "./identity-codec.ts";
import type { NodeIdentity } from "./identity.ts";

export type StoredIdentity =
  | { readonly kind: "found"; readonly identity: NodeIdentity }
  | { readonly kind: "nothing" }
  /** At least one file exists, but none holds a valid copy. */
  | { readonly kind: "damaged" }
  /** Written by a later release in a format that this one cannot read. */
  | { readonly kind: "newer"; readonly version: number };

/** A copy is stored in the file whose index is the lowest bit of the copy number. */
export const IDENTITY_FILES: readonly [string, string] = ["identity-0", "identity-1"];

/** Epochs have 48 bits, so this many can be skipped more than two million times. */
export const LONE_COPY_EPOCH_SKIP: number = 1_024 * LEASE_BLOCK;

type WriteCallback = (result: AppendResult) => void;

export class IdentityFile {
  /** The state found when the files were opened. Later writes do not update it. */
  readonly stored: StoredIdentity;
  readonly #disk: Disk;
  /** The number of the last copy written. */
  #copy = 0;
  #isWriting = false;
  #waiting: NodeIdentity | undefined;
  #callbacks: WriteCallback[] = [];
  #hasFailed = false;

  constructor(disk: Disk) {
    this.#disk = disk;
    this.stored = this.#load();
  }

  /**
   * Calls back asynchronously, with `done` once both copies are durable. After `full` the identity
   * may be on disk, but the caller must not rely on it. After a disk error the node stops, and no
   * further write is allowed.
   */
  write(identity: NodeIdentity, callback: WriteCallback): void {
    assert(!this.#hasFailed, "cannot write the identity to a disk that failed");
    assert(this.stored.kind !== "newer", "cannot overwrite an identity of a later version");
    this.#waiting = identity;
    this.#callbacks.push(callback);
    if (!this.#isWriting) this.#writeWaiting();
  }

  #load(): StoredIdentity {
    let found: IdentityCopy | undefined;
    let newer = 0;
    let isLoneCopy = false;
    const present = new Set(this.#disk.list().map(({ name }) => name));
    for (const [index, file] of IDENTITY_FILES.entries()) {
      const bytes = this.#disk.read(file, 0, IDENTITY_BYTES_MAX + 1);
      const copy = bytes === UNREADABLE ? undefined : decodeIdentity(bytes);
      if (typeof copy === "number") newer = Math.max(newer, copy);
      else if (copy === undefined || copy.copy % 2 !== index) isLoneCopy = true;
      else if (found === undefined || copy.copy > found.copy) found = copy;
    }
    if (newer > 0) return { kind: "newer", version: newer };
    if (found === undefined) {
      const anyFileExists = IDENTITY_FILES.some((file) => present.has(file));
      return { kind: anyFileExists ? "damaged" : "nothing" };
    }
    this.#copy = found.copy;
    return {
      kind: "found",
      identity: isLoneCopy ? withSkippedEpochs(found.identity) : found.identity,
    };
  }

  #writeWaiting(): void {
    const identity = this.#waiting;
    if (identity === undefined) return;
    const callbacks = this.#callbacks;
    this.#waiting = undefined;
    this.#callbacks = [];
    this.#isWriting = true;
    this.#writeCopy(identity, (first) => {
      if (first !== "done") this.#finish(callbacks, first);
      else this.#writeCopy(identity, (second) => this.#finish(callbacks, second));
    });
  }

  #finish(callbacks: readonly WriteCallback[], outcome: AppendResult): void {
    this.#isWriting = false;
    this.#hasFailed = typeof outcome === "object";
    const notified = this.#hasFailed ? [...callbacks, ...this.#callbacks] : callbacks;
    if (this.#hasFailed) this.#waiting = undefined;
    for (const callback of notified) callback(outcome);
    if (!this.#isWriting) this.#writeWaiting();
  }

  #writeCopy(identity: NodeIdentity, callback: WriteCallback): void {
    const copy = this.#copy + 1;
    const file = IDENTITY_FILES[copy % 2 === 0 ? 0 : 1];
    this.#disk.remove(file, 0, (removed) => {
      if (removed !== "done") return callback(removed);
      this.#disk.append(file, [encodeIdentity({ copy, identity })], (appended) => {
        if (appended !== "done") return callback(appended);
        this.#disk.sync(file, (synced) => {
          // A rejected append leaves the number unchanged, so the retry uses the same file and does
          // not touch the intact copy.
          this.#copy = copy;
          callback(synced);
        });
      });
    });
  }
}

function withSkippedEpochs(identity: NodeIdentity): NodeIdentity {
  return { ...identity, isClean: false, leaseEnd: identity.leaseEnd + LONE_COPY_EPOCH_SKIP };
}
