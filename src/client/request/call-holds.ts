/**
 * The calls of a store that wait before they start: for the declaration of their bucket, for a
 * change feed that takes its first position and must not miss their writes, or for an earlier put
 * of their key that reads unknown fields first.
 */

export class CallHolds {
  /** The number of times that a call of each bucket has had to wait for a feed. */
  readonly heldCounts: Map<string, number> = new Map();
  /** The end of the last wait of each held bucket or key, and of each call that waits alone. */
  readonly pending: Map<string | object, Promise<void>> = new Map();

  /** Returns what a call of this bucket must wait for, if anything, and counts that wait. */
  waitOf(bucket: string): Promise<void> | undefined {
    const held = this.pending.get(bucket);
    if (held) this.heldCounts.set(bucket, (this.heldCounts.get(bucket) ?? 0) + 1);
    return held;
  }

  /** Makes the later calls of a bucket or key wait for `until` too, which must not reject. */
  add(owner: string | object, until: Promise<void>): void {
    const last = Promise.all([this.pending.get(owner), until]).then(() => {
      if (this.pending.get(owner) === last) this.pending.delete(owner);
    });
    this.pending.set(owner, last);
  }
}
