/**
 * The queue of outgoing gossip updates. Each update is sent a limited number of times.
 *
 *     sent 0 times │ n7 dead │ n3 alive │       least sent first, then longest waiting
 *     sent 1 time  │ n9 suspect │
 *     …                                         sent up to the limit: dropped
 *
 * The queue holds one update per member, so a newer update replaces an older one and the queue
 * cannot outgrow the member list. A packet takes updates in this order until one does not fit.
 */
import type { GossipUpdate } from "./messages.ts";
import { NO_UPDATES, updateBytes } from "./messages.ts";
import type { NodeId } from "../../model/node-id.ts";

interface Entry {
  readonly update: GossipUpdate;
  readonly bytes: number;
  transmits: number;
}

export class BroadcastQueue {
  readonly #byId: Map<NodeId, Entry> = new Map();
  /** Entries indexed by transmit count, each tier in insertion order. */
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

  /** Returns the updates for a packet with `bytesMax` free bytes, and counts them as sent. */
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
