/**
 * Whom a node knows: many near itself, few far away, k for each halving of the distance.
 *
 *     self 0110…        bucket 0   1…        half of all nodes, of whom it knows k
 *                       bucket 1   00…       a quarter, and k of them
 *                       bucket 2   010…      an eighth
 *                       …                    until it knows everybody
 *
 * So of n nodes it knows about k · log2(n / k), and of any half in which a target lies it knows
 * somebody: each step of a look-up halves the distance at least.
 *
 * The closest to a target need no sorting of the whole table. Let c be the bits that target and
 * self share: whoever is in bucket c shares more with the target than anybody else; all deeper
 * buckets share exactly c bits, and those before it fewer the nearer they are to bucket 0.
 */
import type { Instant } from "../base/instant.ts";
import { type RoutingEntry, KBucket, isStale } from "./k-bucket.ts";
import { compareDistance, sharedBits } from "./distance.ts";
import type { Contact } from "./messages.ts";
import type { OverlayConfig } from "./overlay-config.ts";
import { type OverlayId, OVERLAY_ID_BITS } from "./overlay-id.ts";

export class RoutingTable {
  readonly #self: OverlayId;
  readonly #config: OverlayConfig;
  readonly #buckets: KBucket[] = [];

  constructor(self: OverlayId, config: OverlayConfig) {
    this.#self = self;
    this.#config = config;
  }

  /** Contacts that are not silent. */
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

  /** Somebody answered; true when it is new here, and is known from now on. */
  admit(now: Instant, contact: Contact): boolean {
    return this.bucketOf(contact.id).admit(now, contact);
  }

  /** Of any place but this node's own. */
  bucketOf(id: OverlayId): KBucket {
    const index = Math.min(sharedBits(this.#self, id), OVERLAY_ID_BITS - 1);
    const { bucketSize, subnetContactsMax } = this.#config;
    while (this.#buckets.length <= index) {
      this.#buckets.push(new KBucket(bucketSize, subnetContactsMax));
    }
    return this.#buckets[index]!;
  }

  /** The closest to a target who are not silent, closest first, without one of them. */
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

  /** Everybody of buckets [from, end), sorted behind who was found before. */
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
