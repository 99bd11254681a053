/**
 * The Kademlia routing table: up to k contacts for each halving of the distance.
 *
 *     self 0110…        bucket 0   1…        k contacts from half of all nodes
 *                       bucket 1   00…       k from a quarter
 *                       bucket 2   010…      k from an eighth
 *                       …                    until a bucket holds every node in its range
 *
 * With n nodes, the table has about k · log2(n / k) contacts. It has a contact in every populated
 * range, so each lookup step at least halves the distance to the target.
 *
 * `closest` does not need to sort the whole table. If the target and the local id share c bits, the
 * contacts in bucket c are closest to the target. Contacts in deeper buckets share exactly c bits
 * with it, and those in a bucket i < c share i bits.
 */
import type { Instant } from "../base/instant.ts";
import { type RoutingEntry, KBucket, isStale } from "./k-bucket.ts";
import { compareDistance, sharedBits } from "./distance.ts";
import type { Contact } from "./messages.ts";
import { type OverlayId, OVERLAY_ID_BITS } from "./overlay-id.ts";

export class RoutingTable {
  readonly #self: OverlayId;
  readonly #bucketSize: number;
  readonly #buckets: KBucket[] = [];

  constructor(self: OverlayId, bucketSize: number) {
    this.#self = self;
    this.#bucketSize = bucketSize;
  }

  /** The number of contacts that are not stale. */
  get size(): number {
    let size = 0;
    for (const contact of this.entries()) if (!isStale(contact)) size++;
    return size;
  }

  get isEmpty(): boolean {
    return !this.#buckets.some(({ entries }) => entries.some((contact) => !isStale(contact)));
  }

  *entries(): IterableIterator<RoutingEntry> {
    for (const bucket of this.#buckets) yield* bucket.entries;
  }

  get(id: OverlayId): RoutingEntry | undefined {
    return this.#buckets[sharedBits(this.#self, id)]?.get(id);
  }

  /** Records a reply from a node. Returns true if the node was newly added. */
  admit(now: Instant, contact: Contact): boolean {
    return this.bucketOf(contact.id).admit(now, contact);
  }

  /** Removes the entry that a node had before it changed its position. */
  removeOldId({ id, node }: Contact): void {
    if (this.get(id) !== undefined) return;
    for (const bucket of this.#buckets) {
      const old = bucket.entries.find(({ contact }) => contact.node === node);
      if (old !== undefined) bucket.remove(old.contact.id);
    }
  }

  /** Returns the bucket for any id other than the local one. */
  bucketOf(id: OverlayId): KBucket {
    const index = Math.min(sharedBits(this.#self, id), OVERLAY_ID_BITS - 1);
    while (this.#buckets.length <= index) this.#buckets.push(new KBucket(this.#bucketSize));
    return this.#buckets[index]!;
  }

  /** Returns up to `count` contacts, closest first, skipping stale contacts and `excluded`. */
  closest(target: OverlayId, count: number, excluded?: OverlayId): Contact[] {
    const found: Contact[] = [];
    const center = sharedBits(this.#self, target);
    const { length } = this.#buckets;
    this.#collect(found, target, center, center + 1, excluded);
    if (found.length < count) this.#collect(found, target, center + 1, length, excluded);
    for (let index = Math.min(center, length) - 1; index >= 0 && found.length < count; index--) {
      this.#collect(found, target, index, index + 1, excluded);
    }
    if (found.length > count) found.length = count;
    return found;
  }

  /** Sorts the contacts of buckets [from, end) by distance and appends them to `found`. */
  #collect(
    found: Contact[],
    target: OverlayId,
    from: number,
    end: number,
    excluded: OverlayId | undefined,
  ): void {
    const group: Contact[] = [];
    for (let index = from; index < Math.min(end, this.#buckets.length); index++) {
      for (const entry of this.#buckets[index]!.entries) {
        const { contact } = entry;
        if (!isStale(entry) && contact.id !== excluded) group.push(contact);
      }
    }
    group.sort((left, right) => compareDistance(target, left.id, right.id));
    found.push(...group);
  }
}
