/**
 * Updates the routing table from replies, timeouts and incoming requests.
 *
 *     reply                   add the sender, as a replacement if its bucket is full
 *     request, unknown node   ping it if the bucket has space, since its address is unverified;
 *                             otherwise make it a replacement and ping the longest-idle contact
 *     timeout                 ping again; after a second timeout, mark the contact stale and
 *                             ping a replacement
 *     periodically            ping the longest-idle contact
 *
 * A node that is only listed in another node's reply is never added. It becomes a contact when a
 * lookup queries it and it responds.
 *
 * A bucket here is a k-bucket of the routing table (see `k-bucket.ts`), not a bucket of keys.
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { type RoutingEntry, isStale } from "./k-bucket.ts";
import { type RpcHandler, RpcTable } from "./rpc-table.ts";
import { type Contact, PING } from "./messages.ts";
import type { NodeId } from "../model/node-id.ts";
import type { OverlayDestination, KademliaEnv } from "./env.ts";

/** Limit on concurrent pings. */
const PINGS_MAX = 32;
/** A contact is evicted after this many consecutive timeouts, provided that other nodes respond. */
const FAILURES_MAX = 5;
/** When a new node finds its bucket full, a contact idle for this many ping intervals is pinged. */
const IDLE_INTERVALS = 30;

export class ContactManager implements RpcHandler, DeadlineTarget {
  readonly rpcs: RpcTable;
  readonly #env: KademliaEnv;
  readonly #onAdded: (now: Instant, contact: Contact) => void;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #pendingPings: Set<NodeId> = new Set();
  #lastReplyAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(env: KademliaEnv, onAdded: (now: Instant, contact: Contact) => void) {
    this.#env = env;
    this.#onAdded = onAdded;
    this.rpcs = new RpcTable(env, this);
  }

  start(now: Instant): void {
    const { config, random, deadlines } = this.#env;
    deadlines.set(this.#deadline, now + random.fraction() * config.pingIntervalMs);
  }

  onReply(now: Instant, from: Contact): void {
    const { table, self } = this.#env;
    this.#lastReplyAt = now;
    this.#pendingPings.delete(from.node);
    table.removeOldId(from);
    if (from.node !== self.node && table.admit(now, from)) this.#onAdded(now, from);
  }

  /** Handles the sender of an incoming request. */
  onRequest(now: Instant, from: Contact): void {
    const bucket = this.#env.table.bucketOf(from.id);
    const known = bucket.get(from.id);
    if (known === undefined) {
      if (bucket.hasRoom) return this.#ping(now, from);
      bucket.addReplacement(from);
      this.#pingOldest(now, bucket.entries, IDLE_INTERVALS);
    } else if (known.contact.address !== from.address || known.failures > 0) {
      this.#ping(now, from);
    } else {
      known.lastSeenAt = now;
      known.lastTriedAt = now;
    }
  }

  onTimeout(now: Instant, to: OverlayDestination): void {
    if (to.node === undefined) return;
    const { table } = this.#env;
    const { id } = to;
    this.#pendingPings.delete(to.node);
    const known = table.get(id);
    if (known === undefined) return;
    const wasStale = isStale(known);
    known.failures++;
    if (!isStale(known)) return this.#ping(now, known.contact, true);
    if (wasStale) return this.#evict(known);
    const next = table.bucketOf(id).takeReplacement();
    if (next !== undefined) this.#ping(now, next);
  }

  onDeadline(now: Instant): void {
    const { config, deadlines, table } = this.#env;
    deadlines.set(this.#deadline, now + config.pingIntervalMs);
    this.#pingOldest(now, table.entries(), 1);
  }

  /** Pings the longest-idle contact if it has been idle for at least `intervals` ping intervals. */
  #pingOldest(now: Instant, entries: Iterable<RoutingEntry>, intervals: number): void {
    let oldest: RoutingEntry | undefined;
    for (const entry of entries) {
      if (oldest === undefined || entry.lastTriedAt < oldest.lastTriedAt) oldest = entry;
    }
    if (oldest === undefined) return;
    if (now - oldest.lastTriedAt < intervals * this.#env.config.pingIntervalMs) return;
    oldest.lastTriedAt = now;
    this.#ping(now, oldest.contact);
  }

  #ping(now: Instant, contact: Contact, isRetry = false): void {
    if (this.#pendingPings.size >= PINGS_MAX || this.#pendingPings.has(contact.node)) return;
    this.#pendingPings.add(contact.node);
    this.rpcs.send(now, contact, PING, NO_OP_HANDLER, isRetry);
  }

  /**
   * Keeps the contact if no other node has responded either, because this node may be partitioned.
   */
  #evict({ contact, failures, lastSeenAt }: RoutingEntry): void {
    if (failures < FAILURES_MAX || this.#lastReplyAt <= lastSeenAt) return;
    this.#env.table.bucketOf(contact.id).remove(contact.id);
  }
}

/** Pings need no handler, because `ContactManager` observes every RPC result. */
const NO_OP_HANDLER: RpcHandler = { onReply: () => {}, onTimeout: () => {} };
