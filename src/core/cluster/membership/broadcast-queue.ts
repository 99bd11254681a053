/**
 * News on its way out: the latest that is to be told of each member, told a limited number of
 * times.
 *
 *     told 0 times │ n7 dead │ n3 alive │       first what was told least, then what waits longest
 *     told 1 time  │ n9 suspect │
 *     …                                        told to the limit: dropped
 *
 * There is one rumour a member, so newer news replaces older and the queue cannot outgrow the
 * members. A packet takes them in this order until one does not fit.
 */
import type { GossipUpdate } from "./messages.ts";
import { NO_UPDATES, updateBytes } from "./messages.ts";
import type { NodeId } from "../../model/ring/node-id.ts";

interface Entry {
  readonly update: GossipUpdate;
  readonly bytes: number;
  transmits: number;
}

export class BroadcastQueue {
  readonly #byId: Map<NodeId, Entry> = new Map();
  /** By how often they were told; each in the order in which they came to be. */
  readonly #tiers: Map<NodeId, Entry>[] = [];

  get size(): number {
    return this.#byId.size;
  }

  add(update: GossipUpdate): void {
    this.drop(update.id);
    const entry: Entry = { update, bytes: updateBytes(update), transmits: 0 };
    this.#byId.set(update.id, entry);
    this.#tier(0).set(update.id, entry);
  }

  drop(id: NodeId): void {
    const entry = this.#byId.get(id);
    if (entry === undefined) return;
    this.#byId.delete(id);
    this.#tiers[entry.transmits]!.delete(id);
  }

  /** What to tell in a packet with so much room; counts as told. */
  take(bytesMax: number, limit: number): readonly GossipUpdate[] {
    if (this.#byId.size === 0) return NO_UPDATES;
    const taken: Entry[] = [];
    let bytesLeft = bytesMax;
    filling: for (const tier of this.#tiers) {
      for (const entry of tier.values()) {
        bytesLeft -= entry.bytes;
        if (bytesLeft < 0) break filling;
        taken.push(entry);
      }
    }
    for (const entry of taken) this.#onTransmitted(entry, limit);
    return taken.map(({ update }) => update);
  }

  #onTransmitted(entry: Entry, limit: number): void {
    const { id } = entry.update;
    this.#tiers[entry.transmits]!.delete(id);
    entry.transmits++;
    if (entry.transmits >= limit) this.#byId.delete(id);
    else this.#tier(entry.transmits).set(id, entry);
  }

  #tier(transmits: number): Map<NodeId, Entry> {
    while (this.#tiers.length <= transmits) this.#tiers.push(new Map());
    return this.#tiers[transmits]!;
  }
}
