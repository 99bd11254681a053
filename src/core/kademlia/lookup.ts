/**
 * The iterative Kademlia lookup, which finds the nodes closest to a target id.
 *
 *     query the closest known candidates, alpha at a time ◀───────┐
 *     each returns its k closest contacts ── update the shortlist ┘
 *     until the closest candidates have all responded
 *
 * A lookup terminates even with malicious peers, because it has a query limit and a deadline. It
 * takes at most k contacts from a reply, and its result includes only nodes that responded
 * themselves.
 *
 * With several disjoint paths, the initial contacts are divided among the paths and no node is
 * queried by two of them. A malicious node can then mislead only one path (S/Kademlia, Baumgart and
 * Mies 2007). The result merges the responders of all paths.
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { RpcHandler, RpcTable } from "./rpc-table.ts";
import { compareDistance } from "./distance.ts";
import type { Contact, KademliaReply, FindNodeRequest, FindValueRequest } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { OverlayDestination, KademliaEnv } from "./env.ts";

export interface LookupParams {
  readonly request: FindNodeRequest | FindValueRequest;
  /** How many of the closest nodes must respond. */
  readonly resultCount: number;
  readonly paths: number;
}

export interface LookupResult {
  /** All nodes that responded, closest first. The first `resultCount` are the result. */
  readonly responders: readonly LookupCandidate[];
  readonly hops: number;
  readonly queries: number;
}

/** The length of one path's shortlist, as a multiple of the bucket size. */
const SHORTLIST_BUCKETS = 5;

export class Lookup implements RpcHandler, DeadlineTarget {
  readonly #env: KademliaEnv;
  readonly #rpcs: RpcTable;
  readonly #params: LookupParams;
  readonly #target: OverlayId;
  readonly #onDone: (now: Instant, result: LookupResult) => void;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #paths: LookupPath[] = [];
  #queries = 0;
  /** The path that queried each node. */
  readonly #queriedBy: Map<OverlayId, LookupPath> = new Map();
  #startedAt: Instant = 0;
  #timeouts = 0;
  #isDone = false;

  constructor(
    env: KademliaEnv,
    rpcs: RpcTable,
    params: LookupParams,
    onDone: (now: Instant, result: LookupResult) => void,
  ) {
    this.#env = env;
    this.#rpcs = rpcs;
    this.#params = params;
    this.#target = params.request.target;
    this.#onDone = onDone;
  }

  start(now: Instant): void {
    const { config, table, deadlines } = this.#env;
    const { paths } = this.#params;
    const lengthMax = config.bucketSize * SHORTLIST_BUCKETS;
    for (let i = 0; i < paths; i++) this.#paths.push(new LookupPath(this.#target, lengthMax));
    const first = table.closest(this.#target, config.bucketSize * paths);
    for (const [i, contact] of first.entries()) this.#paths[i % paths]!.shortlist.add(contact, 1);
    this.#startedAt = now;
    deadlines.set(this.#deadline, now + config.lookupTimeoutMs);
    this.#advance(now);
  }

  onReply(now: Instant, from: Contact, reply: KademliaReply): void {
    if (this.#isDone) return;
    const path = this.#queriedBy.get(from.id)!;
    path.inFlight--;
    const candidate = path.shortlist.get(from.id);
    if (candidate !== undefined) {
      candidate.state = "responded";
      candidate.reply = copyReply(reply);
    }
    if (reply.kind === "nodes" || reply.kind === "value") {
      this.#addContacts(path, reply.contacts, (candidate?.hops ?? 1) + 1);
    }
    this.#advance(now);
  }

  onTimeout(now: Instant, to: OverlayDestination): void {
    if (this.#isDone || to.node === undefined) return;
    const { id } = to;
    const path = this.#queriedBy.get(id)!;
    path.inFlight--;
    this.#timeouts++;
    const candidate = path.shortlist.get(id);
    if (candidate !== undefined) {
      // Retry once: the message may have been lost, and skipping a close node could skip a replica.
      candidate.state = candidate.isRetry ? "failed" : "new";
      candidate.isRetry = true;
    }
    this.#advance(now);
  }

  /** On timeout, the lookup returns the nodes found so far. */
  onDeadline(now: Instant): void {
    this.#finish(now);
  }

  #addContacts(path: LookupPath, contacts: readonly Contact[], hops: number): void {
    const { config, self } = this.#env;
    const count = Math.min(contacts.length, config.bucketSize);
    for (let i = 0; i < count; i++) {
      const contact = contacts[i]!;
      const isUseful = contact.id !== self.id && contact.address !== "";
      if (isUseful && !this.#queriedBy.has(contact.id)) path.shortlist.add(contact, hops);
    }
  }

  #advance(now: Instant): void {
    const { lookupConcurrency, lookupQueriesMax } = this.#env.config;
    const { resultCount, paths } = this.#params;
    const widthMax = Math.max(1, Math.floor(lookupConcurrency / paths));
    let inFlight = 0;
    let isConverged = true;
    for (const path of this.#paths) {
      while (path.inFlight < widthMax && this.#queries < lookupQueriesMax) {
        const next = path.shortlist.next(resultCount);
        if (next === undefined) break;
        this.#query(now, path, next);
      }
      inFlight += path.inFlight;
      isConverged &&= path.shortlist.isConverged(resultCount);
    }
    if (isConverged || inFlight === 0) this.#finish(now);
  }

  #query(now: Instant, path: LookupPath, candidate: LookupCandidate): void {
    const { contact } = candidate;
    if (!candidate.isRetry && this.#queriedBy.has(contact.id)) {
      // Another path has queried this node, so this path treats it as failed.
      candidate.state = "failed";
      return;
    }
    candidate.state = "in-flight";
    path.inFlight++;
    this.#queries++;
    this.#queriedBy.set(contact.id, path);
    this.#rpcs.send(now, contact, this.#params.request, this, candidate.isRetry);
  }

  #finish(now: Instant): void {
    this.#isDone = true;
    const { deadlines, effects } = this.#env;
    deadlines.cancel(this.#deadline);
    const target = this.#target;
    const responders = this.#paths.flatMap(({ shortlist }) => shortlist.responders());
    responders.sort((left, right) => compareDistance(target, left.contact.id, right.contact.id));
    const hops = responders[0]?.hops ?? 0;
    const queries = this.#queries;
    const elapsedMs = now - this.#startedAt;
    const timeouts = this.#timeouts;
    effects.emit({ kind: "lookup-finished", target, hops, queries, timeouts, elapsedMs });
    this.#onDone(now, { responders, hops, queries });
  }
}

class LookupPath {
  readonly shortlist: Shortlist;
  inFlight = 0;

  constructor(target: OverlayId, lengthMax: number) {
    this.shortlist = new Shortlist(target, lengthMax);
  }
}

/** Copies the record, which is a view into a frame buffer that will be reused. */
function copyReply(reply: KademliaReply): KademliaReply {
  if (reply.kind !== "value" || reply.record.length === 0) return reply;
  return { ...reply, record: reply.record.slice() };
}

interface LookupCandidate {
  readonly contact: Contact;
  /** Hops from the local node. Contacts from the routing table have 1. */
  readonly hops: number;
  state: "new" | "in-flight" | "responded" | "failed";
  /** True after the first timeout. The candidate is queried once more. */
  isRetry: boolean;
  reply: KademliaReply | undefined;
}

/**
 * The candidates of one lookup path, closest first.
 *
 *     n3  responded  ┐
 *     n8  in-flight  │ the `resultCount` closest that have not failed: the path has
 *     n1  responded  ┘ converged when all of them have responded
 *     n5  new
 *     n9  failed
 *
 * Distinct ids never have equal distances, so the binary search also detects duplicates. The list
 * is bounded and drops its farthest entry.
 */
class Shortlist {
  readonly #target: OverlayId;
  readonly #lengthMax: number;
  readonly #candidates: LookupCandidate[] = [];

  constructor(target: OverlayId, lengthMax: number) {
    this.#target = target;
    this.#lengthMax = lengthMax;
  }

  add(contact: Contact, hops: number): void {
    const candidates = this.#candidates;
    let at = 0;
    let end = candidates.length;
    while (at < end) {
      const middle = (at + end) >> 1;
      const order = compareDistance(this.#target, candidates[middle]!.contact.id, contact.id);
      if (order === 0) return;
      if (order < 0) at = middle + 1;
      else end = middle;
    }
    if (at >= this.#lengthMax) return;
    const candidate = {
      contact,
      hops,
      state: "new",
      isRetry: false,
      reply: undefined,
    } as const;
    candidates.splice(at, 0, { ...candidate });
    if (candidates.length > this.#lengthMax) candidates.pop();
  }

  get(id: OverlayId): LookupCandidate | undefined {
    return this.#candidates.find(({ contact }) => contact.id === id);
  }

  /**
   * Returns the closest unqueried candidate among the `resultCount` closest that have not failed.
   */
  next(resultCount: number): LookupCandidate | undefined {
    let count = 0;
    for (const candidate of this.#candidates) {
      if (candidate.state === "new") return candidate;
      if (candidate.state !== "failed" && ++count === resultCount) return undefined;
    }
    return undefined;
  }

  /** Returns whether no unqueried or in-flight candidate could change the `resultCount` closest. */
  isConverged(resultCount: number): boolean {
    let count = 0;
    for (const { state } of this.#candidates) {
      if (state === "new" || state === "in-flight") return false;
      if (state === "responded" && ++count === resultCount) return true;
    }
    return true;
  }

  responders(): LookupCandidate[] {
    return this.#candidates.filter(({ state }) => state === "responded");
  }
}
