/**
 * The calls of a store that wait before they start: for the declaration of their bucket, for a
 * change feed that takes its first position and must not miss their writes, or for an earlier put
 * that reads the unknown fields of one of their keys first.
 */

export class CallHolds {
  /** The number of times that a call of each bucket has had to wait for a feed. */
  readonly heldCounts: Map<string, number> = new Map();
  /**
   * The end of the last wait of each held bucket or key, and of each call that waits alone.
   * `BUCKET/` stands for all held keys of a bucket.
   */
  readonly pending: Map<string | object, Promise<void>> = new Map();

  /**
   * Returns what a call of this bucket must wait for, and counts a wait for the whole bucket.
   * Without `key`, the call may use any key of the bucket.
   */
  waitOf(bucket: string, key?: string): Promise<void> | undefined {
    if (this.pending.size === 0) return undefined;
    const [ofBucket, ofKey] = [this.pending.get(bucket), this.pending.get(key ?? `${bucket}/`)];
    if (ofBucket) this.heldCounts.set(bucket, (this.heldCounts.get(bucket) ?? 0) + 1);
    return ofBucket && ofKey ? ofBucket.then(() => ofKey) : (ofBucket ?? ofKey);
  }

  /** Makes the later calls of a bucket or key wait for `until` too, which must not reject. */
  add(owner: string | object, until: Promise<void>): void {
    const last = Promise.all([this.pending.get(owner), until]).then(() => {
      if (this.pending.get(owner) === last) this.pending.delete(owner);
    });
    this.pending.set(owner, last);
  }
}
