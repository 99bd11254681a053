/**
 * The number of pub/sub subscribers of every channel and pattern in the cluster. Each Redis
 * listener reports its changes to all members (`gateway/redis/session/subscriber-reports.ts`), so
 * `PUBLISH` and `PUBSUB` need no round trip.
 */
import type { NodeId } from "../../core/model/node-id.ts";
import type { AdminParams } from "../../net/admin-methods.ts";

/** The first character of a reported name: a channel, a pattern or a shard channel. */
export type SubscriptionTag = "c" | "p" | "s";

interface Listener {
  readonly node: NodeId;
  readonly counts: Map<string, number>;
  readonly lease: NodeJS.Timeout;
  sequence: number;
}

const LEASE_MS = 10_000;

export class SubscriberCounts {
  readonly totals: Readonly<Record<SubscriptionTag, Map<string, { count: number }>>> = {
    c: new Map(),
    p: new Map(),
    s: new Map(),
  };
  readonly #listeners: Map<string, Listener> = new Map();

  /** Returns false if an earlier report is missing. The listener then starts again from 0. */
  apply({ node, listener: id, sequence, counts }: AdminParams<"subscribers.report">): boolean {
    if (sequence === 0) {
      this.#remove(id);
      const lease = setTimeout(() => this.#remove(id), LEASE_MS).unref();
      this.#listeners.set(id, { node, counts: new Map(), lease, sequence });
    }
    const listener = this.#listeners.get(id);
    if (listener?.sequence !== sequence) return false;
    listener.sequence++;
    listener.lease.refresh();
    for (const [name, count] of counts) this.#set(listener, name, count);
    return true;
  }

  onPeerLost(peer: NodeId): void {
    for (const [id, { node }] of this.#listeners) if (node === peer) this.#remove(id);
  }

  #remove(id: string): void {
    const listener = this.#listeners.get(id);
    if (listener === undefined) return;
    this.#listeners.delete(id);
    clearTimeout(listener.lease);
    for (const name of listener.counts.keys()) this.#set(listener, name, 0);
  }

  #set({ counts }: Listener, tagged: string, count: number): void {
    const [totals, name] = [this.totals[tagged[0] as SubscriptionTag], tagged.slice(1)];
    const total = totals.get(name) ?? { count: 0 };
    total.count += count - (counts.get(tagged) ?? 0);
    if (count > 0) counts.set(tagged, count);
    else counts.delete(tagged);
    if (total.count > 0) totals.set(name, total);
    else totals.delete(name);
  }
}
