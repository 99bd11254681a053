/**
 * The contacts that nodes of an old overlay have: up to k at random out of every bucket.
 *
 *     sorted ids    0001  0010  0110  0111  1010  1100
 *                               self
 *     bucket 0      └─────────────────────┘ ●     ●        the half without self
 *     bucket 1      ●     ●     └─────────┘                the quarter without self
 *     bucket 2                              …
 *
 * To get there by joining takes ten thousand nodes millions of questions.
 */
import type { Random } from "../../../core/base/random.ts";
import type { Contact } from "../../../core/kademlia/messages.ts";
import type { OverlayId } from "../../../core/kademlia/overlay-id.ts";
import { OVERLAY_ID_BITS } from "../../../core/kademlia/overlay-id.ts";

export class WarmTables {
  readonly #sorted: readonly Contact[];
  readonly #random: Random;

  constructor(contacts: readonly Contact[], random: Random) {
    this.#sorted = contacts.toSorted((left, right) => (left.id < right.id ? -1 : 1));
    this.#random = random;
  }

  of(self: OverlayId, bucketSize: number): Contact[] {
    const known: Contact[] = [];
    let from = 0;
    let end = this.#sorted.length;
    for (let bit = 0; bit < OVERLAY_ID_BITS && end - from > 1; bit++) {
      const middle = this.#firstWithBit(bit, from, end);
      const isHigh = bitOf(self, bit) === 1;
      const [otherFrom, otherEnd] = isHigh ? [from, middle] : [middle, end];
      this.#pick(known, otherFrom, otherEnd, bucketSize);
      if (isHigh) from = middle;
      else end = middle;
    }
    return known;
  }

  #firstWithBit(bit: number, from: number, end: number): number {
    let low = from;
    let high = end;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (bitOf(this.#sorted[middle]!.id, bit) === 1) high = middle;
      else low = middle + 1;
    }
    return low;
  }

  #pick(known: Contact[], from: number, end: number, count: number): void {
    if (end - from <= count) {
      known.push(...this.#sorted.slice(from, end));
      return;
    }
    const picked = new Set<number>();
    while (picked.size < count) picked.add(this.#random.between(from, end - 1));
    for (const index of picked) known.push(this.#sorted[index]!);
  }
}

function bitOf(id: OverlayId, bit: number): number {
  return (id.charCodeAt(bit >> 3) >> (7 - (bit & 7))) & 1;
}
