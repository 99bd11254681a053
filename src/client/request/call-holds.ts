/**
 * The calls of a store that wait before they start: for the declaration of their bucket, or for a
 * change feed that takes its first position and must not miss their writes.
 */

export class CallHolds {
  /** The number of times that a call has had to wait for a feed. */
  heldCount = 0;
  /** The end of the last wait of each held bucket, and of each call that waits by itself. */
  readonly pending: Map<string | object, Promise<void>> = new Map();

  /** Makes the later calls of a bucket wait for `until` too, which must not reject. */
  add(owner: string | object, until: Promise<void>): void {
    const last = Promise.all([this.pending.get(owner), until]).then(() => {
      if (this.pending.get(owner) === last) this.pending.delete(owner);
    });
    this.pending.set(owner, last);
  }
}
