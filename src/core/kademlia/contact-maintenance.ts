/**
 * Who gets to know whom: every answer, every silence and every stranger's question ends here.
 *
 *     answer of anybody       known, or in waiting when the bucket is full of the living
 *     question of a stranger  pinged, if there is room: a name in a message is only a claim.
 *                             Else it waits, and who was heard least is pinged
 *     silence                 pinged again; silent again: its place is free, who waits is pinged
 *     nothing to do           the contact left alone for longest is pinged
 *
 * Names that others mention are never contacts. They are asked by look-ups, and who answers is.
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { type RoutingEntry, isStale } from "./k-bucket.ts";
import { type RpcHandler, RpcTable } from "./rpc-table.ts";
import { type Contact, LEAVE_NOTICE, PING } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { OverlayDestination, KademliaEnv } from "./env.ts";

/** Strangers and doubtful contacts pinged at a time. */
const PINGS_MAX = 32;
/** Who left so many questions in a row unanswered is forgotten, when others do answer. */
const FAILURES_MAX = 5;
/** A stranger who finds no room is reason to doubt who was left alone for so many intervals. */
const IDLE_INTERVALS = 30;

export class ContactManager implements RpcHandler, DeadlineTarget {
  /** Told of everybody who is new. */
  onContactAdded: (now: Instant, contact: Contact) => void = () => {};
  readonly rpcs: RpcTable;
  readonly #env: KademliaEnv;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #pendingPings: Set<OverlayId> = new Set();
  #lastReplyAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(env: KademliaEnv) {
    this.#env = env;
    this.rpcs = new RpcTable(env, this);
  }

  start(now: Instant): void {
    const { config, random, deadlines } = this.#env;
    deadlines.set(this.#deadline, now + random.fraction() * config.pingIntervalMs);
  }

  /** Tells its neighbours, who would go on naming it. */
  leave(): void {
    const { deadlines, table, config, self, effects } = this.#env;
    deadlines.cancel(this.#deadline);
    for (const neighbor of table.closest(self.id, config.bucketSize)) {
      effects.send(neighbor, { id: 0, sender: self, body: LEAVE_NOTICE });
    }
  }

  onLeave(id: OverlayId): void {
    this.#env.table.bucketOf(id).remove(id);
  }

  onReply(now: Instant, from: Contact): void {
    const { table, effects, self } = this.#env;
    this.#lastReplyAt = now;
    this.#pendingPings.delete(from.id);
    if (from.address === "" || from.id === self.id || !table.admit(now, from)) return;
    effects.emit({ kind: "contact-added", node: from.node });
    this.onContactAdded(now, from);
  }

  /** Somebody asks this node something. */
  onRequest(now: Instant, from: Contact): void {
    if (from.address === "") return;
    const bucket = this.#env.table.bucketOf(from.id);
    const known = bucket.get(from.id);
    if (known === undefined) {
      if (bucket.hasCapacityFor(from)) return this.#ping(now, from);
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
    const { table, effects } = this.#env;
    const { id } = to;
    this.#pendingPings.delete(id);
    const known = table.get(id);
    if (known === undefined) return;
    const wasStale = isStale(known);
    known.failures++;
    if (!isStale(known)) return this.#ping(now, known.contact, true);
    if (wasStale) return this.#evict(known);
    effects.emit({ kind: "contact-stale", node: to.node });
    const next = table.bucketOf(id).takeReplacement();
    if (next !== undefined) this.#ping(now, next);
  }

  onDeadline(now: Instant): void {
    const { config, deadlines, table } = this.#env;
    deadlines.set(this.#deadline, now + config.pingIntervalMs);
    this.#pingOldest(now, table.entries(), 1);
  }

  /** Whoever was left alone for longest, if that was so many intervals. */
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
    if (this.#pendingPings.size >= PINGS_MAX || this.#pendingPings.has(contact.id)) return;
    this.#pendingPings.add(contact.id);
    this.rpcs.send(now, contact, PING, NO_OP_HANDLER, isRetry);
  }

  /** If nobody else answers either, it is this node that is cut off. */
  #evict({ contact, failures, lastSeenAt }: RoutingEntry): void {
    if (failures < FAILURES_MAX || this.#lastReplyAt <= lastSeenAt) return;
    this.#env.table.bucketOf(contact.id).remove(contact.id);
  }
}

/** The keeper hears of every end anyway. */
const NO_OP_HANDLER: RpcHandler = { onReply: () => {}, onTimeout: () => {} };
