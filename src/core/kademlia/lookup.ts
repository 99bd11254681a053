/**
 * The iterative Kademlia lookup, which finds the nodes closest to a target id.
 *
 *     query the closest known candidates, alpha at a time ◀───────┐
 *     each returns its k closest contacts ── update the shortlist ┘
 *     until the closest candidates have all responded
 *
 * A lookup always terminates, because it has a query limit and a deadline. It takes at most k
 * contacts from a reply, and its result includes only nodes that responded themselves.
 */
import { type DeadlineTarget, Deadline } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { compareDistance } from "./distance.ts";
import type { OverlayDestination, KademliaEnv } from "./env.ts";
import type { Contact, FindRequest, KademliaReply, OverlayRecord } from "./messages.ts";
import type { OverlayId } from "./overlay-id.ts";
import type { RpcHandler, RpcTable } from "./rpc-table.ts";

export interface Candidate {
  readonly contact: Contact;
  /** Hops from the local node. Contacts from the routing table have 1. */
  readonly hop: number;
  state: "new" | "in-flight" | "responded" | "failed";
}

export interface LookupResult {
  /** The closest nodes that responded, closest first. */
  readonly closest: readonly Contact[];
  /** The nodes that were queried, in that order. */
  readonly queried: readonly Readonly<Candidate>[];
  /** The newest record that any of them returned for `find-value`. */
  readonly record: OverlayRecord | undefined;
}

/** The length of the shortlist, as a multiple of the bucket size. */
const SHORTLIST_BUCKETS = 5;

export class Lookup implements RpcHandler, DeadlineTarget {
  readonly #env: KademliaEnv;
  readonly #rpcs: RpcTable;
  readonly #request: FindRequest;
  readonly #resultCount: number;
  readonly #onDone: (now: Instant, result: LookupResult) => void;
  readonly #deadline: Deadline = new Deadline(this);
  /**
   * The candidates, closest first.
   *
   *     n3  responded  ┐
   *     n8  in-flight  │ the `resultCount` closest that have not failed: the lookup has
   *     n1  responded  ┘ converged when all of them have responded
   *     n5  new
   *     n9  failed
   */
  readonly #shortlist: Candidate[] = [];
  readonly #queried: Map<OverlayId, Candidate> = new Map();
  readonly #retried: Set<OverlayId> = new Set();
  #newest: { readonly value: string; readonly expiresAt: Instant } | undefined = undefined;
  #inFlight = 0;
  #isDone = false;

  /** `resultCount` is the number of closest nodes that must respond. */
  constructor(
    env: KademliaEnv,
    rpcs: RpcTable,
    request: FindRequest,
    resultCount: number,
    onDone: (now: Instant, result: LookupResult) => void,
  ) {
    this.#env = env;
    this.#rpcs = rpcs;
    this.#request = request;
    this.#resultCount = resultCount;
    this.#onDone = onDone;
  }

  start(now: Instant): void {
    const { config, table, deadlines } = this.#env;
    for (const contact of table.closest(this.#request.target, config.bucketSize)) {
      this.#add(contact, 1);
    }
    deadlines.set(this.#deadline, now + config.lookupTimeoutMs);
    this.#advance(now);
  }

  onReply(now: Instant, from: Contact, reply: KademliaReply, to: OverlayDestination): void {
    if (this.#isDone || to.node === undefined) return;
    const candidate = this.#queried.get(to.id)!;
    this.#inFlight--;
    // A node that has changed its position becomes a new candidate.
    candidate.state = from.id === to.id ? "responded" : "failed";
    this.#add(from, candidate.hop);
    if (reply.kind === "nodes") {
      for (const contact of reply.contacts.slice(0, this.#env.config.bucketSize)) {
        this.#add(contact, candidate.hop + 1);
      }
      const expiresAt = now + (reply.record?.remainingMs ?? 0);
      if (reply.record !== undefined && expiresAt > (this.#newest?.expiresAt ?? now)) {
        this.#newest = { value: reply.record.value, expiresAt };
      }
    }
    this.#advance(now);
  }

  /** A node is queried twice, because a message may have been lost. */
  onTimeout(now: Instant, to: OverlayDestination): void {
    if (this.#isDone || to.node === undefined) return;
    this.#inFlight--;
    this.#queried.get(to.id)!.state = this.#retried.has(to.id) ? "failed" : "new";
    this.#advance(now);
  }

  /** On timeout, the lookup returns the nodes found so far. */
  onDeadline(now: Instant): void {
    this.#finish(now);
  }

  /** Distinct ids never have equal distances, so the search also detects duplicates. */
  #add(contact: Contact, hop: number): void {
    const { config, self } = this.#env;
    if (contact.node === self.node || this.#queried.has(contact.id)) return;
    const shortlist = this.#shortlist;
    let [at, end] = [0, shortlist.length];
    while (at < end) {
      const middle = (at + end) >> 1;
      const order = compareDistance(
        this.#request.target,
        shortlist[middle]!.contact.id,
        contact.id,
      );
      if (order === 0) return;
      if (order < 0) at = middle + 1;
      else end = middle;
    }
    shortlist.splice(at, 0, { contact, hop, state: "new" });
    if (shortlist.length > config.bucketSize * SHORTLIST_BUCKETS) shortlist.pop();
  }

  #advance(now: Instant): void {
    const { lookupConcurrency, lookupQueriesMax } = this.#env.config;
    const closest = this.#shortlist
      .filter(({ state }) => state !== "failed")
      .slice(0, this.#resultCount);
    for (const candidate of closest) {
      const queries = this.#queried.size + this.#retried.size;
      if (this.#inFlight >= lookupConcurrency || queries >= lookupQueriesMax) break;
      if (candidate.state === "new") this.#query(now, candidate);
    }
    const hasConverged = closest.every(({ state }) => state === "responded");
    if (hasConverged || this.#inFlight === 0) this.#finish(now);
  }

  #query(now: Instant, candidate: Candidate): void {
    const { contact } = candidate;
    const isRetry = this.#queried.has(contact.id);
    if (isRetry) this.#retried.add(contact.id);
    this.#queried.set(contact.id, candidate);
    candidate.state = "in-flight";
    this.#inFlight++;
    this.#rpcs.send(now, contact, this.#request, this, isRetry);
  }

  #finish(now: Instant): void {
    this.#isDone = true;
    this.#env.deadlines.cancel(this.#deadline);
    const responders = this.#shortlist.filter(({ state }) => state === "responded");
    const newest = this.#newest;
    this.#onDone(now, {
      closest: responders.slice(0, this.#resultCount).map(({ contact }) => contact),
      queried: [...this.#queried.values()],
      record: newest && { value: newest.value, remainingMs: Math.max(0, newest.expiresAt - now) },
    });
  }
}
