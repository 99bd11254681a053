/**
 * Keeps a running node's lease ahead of its epochs, and says at the end that it stopped in order.
 *
 *     run       ├──── block ────┤──── block ────┤
 *     epochs    ──────────▶ runs low
 *     disk                  └ write leaseEnd ┘ extend      first durable, then handed out
 *
 * A disk without room refuses the next block: the node goes on to the end of its lease, then stops
 * minting, and every later `tend` tries again. After a problem nothing is tried any more, since the
 * node has to stop (law 9).
 */
import { assert } from "../../base/assert.ts";
import { EPOCH_MAX } from "../../model/causality/actor.ts";
import type { EpochLease } from "../../model/causality/epoch-lease.ts";
import { LEASE_BLOCK } from "../../model/causality/epoch-lease.ts";
import type { AppendResult, DiskError } from "../../storage/disk.ts";
import type { StoreMark } from "../../storage/store-mark.ts";
import type { IdentityFile } from "./identity-file.ts";
import type { NodeIdentity } from "./identity.ts";

export interface LeaseRenewerDeps {
  /** As it was made durable at boot. */
  readonly identity: NodeIdentity;
  readonly lease: EpochLease;
  readonly file: IdentityFile;
  /** The next block could not be made durable. */
  readonly onFault: (fault: "full" | DiskError) => void;
}

export class LeaseRenewer {
  readonly #lease: EpochLease;
  readonly #file: IdentityFile;
  readonly #onFault: (fault: "full" | DiskError) => void;
  /** The last one that was asked to be written: it never goes down, whatever became of it. */
  #identity: NodeIdentity;
  #isExtending = false;
  #isStopped = false;

  constructor({ identity, lease, file, onFault }: LeaseRenewerDeps) {
    assert(identity.leaseEnd === lease.end, "lease {}, stored {}", lease.end, identity.leaseEnd);
    this.#identity = identity;
    this.#lease = lease;
    this.#file = file;
    this.#onFault = onFault;
  }

  /** Call it now and then, at the latest within the last fifth of a block. */
  extendIfLow(): void {
    if (!this.#lease.runsLow || this.#isExtending || this.#isStopped) return;
    const leaseEnd = Math.min(this.#lease.end + LEASE_BLOCK, EPOCH_MAX);
    if (leaseEnd === this.#lease.end) return;
    this.#isExtending = true;
    this.#identity = { ...this.#identity, leaseEnd };
    this.#file.write(this.#identity, (result) => this.#onWritten(leaseEnd, result));
  }

  /** What its rows are worth is found out: for good, when that is answered. */
  markVerified(callback: (callback: AppendResult) => void): void {
    this.#identity = { ...this.#identity, isVerified: true };
    this.#file.write(this.#identity, callback);
  }

  /**
   * The last call, after the engine was closed and has said that everything is durable, up to this
   * mark.
   */
  stopClean(rows: StoreMark, callback: (callback: AppendResult) => void): void {
    assert(!this.#isStopped, "a node stops clean once, and not after a problem");
    this.#isStopped = true;
    this.#identity = { ...this.#identity, isClean: true, rows };
    this.#file.write(this.#identity, callback);
  }

  #onWritten(leaseEnd: number, result: AppendResult): void {
    this.#isExtending = false;
    if (this.#isStopped) return;
    if (result === "done") return this.#lease.extend(leaseEnd);
    if (result !== "full") this.#isStopped = true;
    this.#onFault(result);
  }
}
