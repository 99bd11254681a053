/**
 * Extends a running node's epoch lease before it runs out, and records a clean shutdown.
 *
 *     lease     ├──── block ────┤──── block ────┤
 *     epochs    ──────────▶ runs low
 *     disk                  └ write leaseEnd ┘ extend      durable first, then issued
 *
 * If the disk is full, the node uses the rest of its lease and then stops issuing epochs. Every
 * later `extendIfLow` call retries. After a disk error there are no retries, because the node must
 * stop (fail stop).
 */
import { assert } from "../../base/assert.ts";
import { EPOCH_MAX } from "../../model/causality/actor.ts";
import { type EpochLease, LEASE_BLOCK } from "../../model/causality/epoch-lease.ts";
import type { AppendResult, DiskError } from "../../storage/disk.ts";
import type { StoreMark } from "../../storage/store-mark.ts";
import type { IdentityFile } from "./identity-file.ts";
import type { NodeIdentity } from "./identity.ts";

export interface LeaseRenewerDeps {
  /** The identity that was persisted at boot. */
  readonly identity: NodeIdentity;
  readonly lease: EpochLease;
  readonly file: IdentityFile;
  /** Called when the next block could not be persisted. */
  readonly onFault: (fault: "full" | DiskError) => void;
}

export class LeaseRenewer {
  readonly #lease: EpochLease;
  readonly #file: IdentityFile;
  readonly #onFault: (fault: "full" | DiskError) => void;
  /** The last identity submitted for writing. It is not rolled back if the write fails. */
  #identity: NodeIdentity;
  #isExtending = false;
  #isStopped = false;

  constructor({ identity, lease, file, onFault }: LeaseRenewerDeps) {
    assert(
      identity.leaseEnd === lease.end,
      "the lease ends at {}, but the stored identity has {}",
      lease.end,
      identity.leaseEnd,
    );
    this.#identity = identity;
    this.#lease = lease;
    this.#file = file;
    this.#onFault = onFault;
  }

  /** Call this periodically, and at least once during the last fifth of a block. */
  extendIfLow(): void {
    if (!this.#lease.runsLow || this.#isExtending || this.#isStopped) return;
    const leaseEnd = Math.min(this.#lease.end + LEASE_BLOCK, EPOCH_MAX);
    if (leaseEnd === this.#lease.end) return;
    this.#isExtending = true;
    this.#identity = { ...this.#identity, leaseEnd };
    this.#file.write(this.#identity, (result) => this.#onWritten(leaseEnd, result));
  }

  /** Records that the restore check is complete. This is durable when the callback gets `done`. */
  markVerified(callback: (result: AppendResult) => void): void {
    this.#identity = { ...this.#identity, isVerified: true, hasLaterGcEpoch: false };
    this.#file.write(this.#identity, callback);
  }

  /**
   * Records a clean shutdown. Call it last, after the engine has closed and confirmed that all rows
   * up to this mark are durable.
   */
  stopClean(rows: StoreMark, callback: (result: AppendResult) => void): void {
    assert(!this.#isStopped, "stopClean must be called only once, and not after a disk error");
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
