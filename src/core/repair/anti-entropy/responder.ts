/**
 * The responding side of anti-entropy rounds. It serves requests from its tree and rows, and keeps
 * little state per round: the keys of the requested leaves, found by one scan, and the keys that it
 * has yet to return.
 *
 * A session lasts from a `root-request` with a different hash until `round-done` or an idle
 * timeout. There is at most one session per peer, and `respondersMax` in total. Further initiators
 * are rejected as `busy` and retry later. Equal roots need no session.
 */
import { assert, unreachable } from "../../base/assert.ts";
import { EMPTY_BYTES } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import { digestOf, type RecordDigest } from "../../model/causality/record-codec.ts";
import type { Key } from "../../model/keys/key.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { BlockRow } from "../../stream/block.ts";
import type { Push } from "../../stream/push.ts";
import type { PushSink } from "../../stream/pushes.ts";
import type { AntiEntropyEvent } from "./events.ts";
import type { AntiEntropyEnv } from "./env.ts";
import { LeafListing } from "./leaf-listing.ts";
import {
  type AntiEntropyResponse,
  type AntiEntropyRequest,
  type RoundRejectReason,
  type LeafKeysRequest,
  type KeyState,
  type ListedKey,
  type RootRequest,
  PAGE_KEYS_MAX,
} from "./messages.ts";
import { isSameDigest, mergeInto, rowToSend } from "./store.ts";

export interface ResponderDeps extends AntiEntropyEnv {
  /** The epoch of the current layout. `epochOf` returns the epoch of one partition. */
  epoch(): number;
  epochOf(partition: number): number;
  /** Whether messages from this GC epoch are no longer accepted. If so, the sender is notified. */
  isGcEpochExpired(from: NodeId, gcEpoch: number): boolean;
  /** Whether both this node and the peer own the partition. */
  areReplicas(partition: number, peer: NodeId): boolean;
  /** Whether this node has initiated a round for the same pair, and that round takes precedence. */
  hasPriority(partition: number, peer: NodeId): boolean;
  send(to: NodeId, response: AntiEntropyResponse): void;
  emit(event: AntiEntropyEvent): void;
  /** Called when the partition's root hash equals the peer's. */
  onInSync(now: Instant, partition: number, peer: NodeId): void;
}

interface ResponderSession {
  readonly peer: NodeId;
  readonly id: number;
  readonly epoch: number;
  readonly partition: number;
  lastRequestAt: Instant;
  listing: LeafListing | undefined;
  /** The request to respond to once the listing is complete. */
  waiting: LeafKeysRequest | undefined;
  /** The listed keys in scan order, once the listing is complete. */
  keys: readonly Key[];
  returns: Push<MergedOffer> | undefined;
}

interface MergedOffer {
  readonly key: Key;
  /** Undefined if the initiator had no readable record. */
  readonly digest: RecordDigest | undefined;
}

/** The encoded size of a listed key's state and length prefix. */
const KEY_OVERHEAD_BYTES = 11;

const NO_LISTINGS: readonly LeafListing[] = [];

export class AntiEntropyResponder {
  readonly #deps: ResponderDeps;
  readonly #sessions: Map<NodeId, ResponderSession> = new Map();

  constructor(deps: ResponderDeps) {
    this.#deps = deps;
  }

  get openCount(): number {
    return this.#sessions.size;
  }

  isOpen(partition: number, peer: NodeId): boolean {
    return this.#sessions.get(peer)?.partition === partition;
  }

  /** The incomplete scans. `AntiEntropy` advances them in paced slices. */
  listings(): readonly LeafListing[] {
    if (this.#sessions.size === 0) return NO_LISTINGS;
    const open: LeafListing[] = [];
    for (const { listing } of this.#sessions.values()) {
      if (listing !== undefined && !listing.isComplete) open.push(listing);
    }
    return open;
  }

  get nextDeadline(): Instant {
    let earliest = Number.POSITIVE_INFINITY;
    for (const { lastRequestAt } of this.#sessions.values()) {
      earliest = Math.min(earliest, lastRequestAt);
    }
    return earliest + this.#idleMs;
  }

  onRequest(now: Instant, from: NodeId, request: AntiEntropyRequest): void {
    if (request.kind === "root-request") {
      const isLate = this.#deps.isGcEpochExpired(from, request.gcEpoch);
      // Rule A7: the root of such a request may be arbitrarily old.
      return isLate ? this.#reject(from, request.id, "ended") : this.#onRoots(now, from, request);
    }
    const session = this.#continueSession(now, from, request.id);
    if (session === undefined) return;
    switch (request.kind) {
      case "leaves-request": {
        const { id, pass, branches } = request;
        const hashes = this.#deps.tree(session.partition)?.leafHashes(branches);
        if (hashes === undefined) return this.#reject(from, id, "no-tree");
        return this.#deps.send(from, { kind: "leaves-response", id, pass, branches, hashes });
      }
      case "leaf-keys-request":
        return this.#onKeys(now, session, request);
      default:
        return unreachable(request);
    }
  }

  /** Returns the sink for the initiator's records. It skips those that change nothing. */
  sinkFor(now: Instant, from: NodeId, id: number): PushSink | undefined {
    const { pushes, store, job } = this.#deps;
    const session = this.#continueSession(now, from, id);
    if (session === undefined) return undefined;
    const { partition } = session;
    const address = { to: from, subjectKind: "leaves", tag: id } as const;
    const returns = (session.returns ??= pushes.open<MergedOffer>(now, address, {
      job,
      read: (_now, offer) => this.#rowToReturn(partition, offer),
      onStored: (at) => void (session.lastRequestAt = at),
    }));
    return {
      job,
      store: (at, rows, done) => {
        if (rows.some(({ key }) => this.#deps.partitionOf(key) !== partition)) {
          this.onDone(at, from, id);
        }
        if (this.#continueSession(at, from, id) !== session) return done(at, false);
        const changed: ReadonlySet<Key> = mergeInto(store, partition, rows, (doneAt) => {
          const skipped = rows.flatMap(({ key }, index) => (changed.has(key) ? [] : index));
          done(doneAt, true, skipped);
        });
        for (const { key, record } of rows) {
          returns.add(at, { key, digest: record.length > 0 ? digestOf(record) : undefined });
        }
      },
    };
  }

  /** Responds to the waiting requests whose listings are now complete. */
  onListed(now: Instant): void {
    for (const session of this.#sessions.values()) {
      const { waiting, listing } = session;
      if (waiting !== undefined && listing?.isComplete === true) {
        this.#onKeys(now, session, waiting);
      }
    }
  }

  onDone(now: Instant, from: NodeId, id: number): void {
    if (this.#sessions.get(from)?.id === id) this.#endSession(now, from);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    this.#endSession(now, peer);
  }

  advance(now: Instant): void {
    for (const { peer, lastRequestAt } of this.#sessions.values()) {
      if (now >= lastRequestAt + this.#idleMs) this.#endSession(now, peer);
    }
  }

  /** The idle timeout of a session. By then, an initiator that is waiting has given up. */
  get #idleMs(): number {
    const { resendMs, responseTimeoutMs } = this.#deps.config;
    return responseTimeoutMs + resendMs;
  }

  #onRoots(now: Instant, from: NodeId, request: RootRequest): void {
    const { id, epoch, partition, rootHigh, rootLow } = request;
    const tree = this.#deps.tree(partition);
    const problem = this.#rejectReason(from, epoch, partition);
    if (problem !== undefined || tree === undefined) {
      return this.#decline(from, request, problem ?? "no-tree");
    }
    const { hi, lo } = tree.root;
    // Rule A1: only equal roots verify a pair.
    if (hi === rootHigh && lo === rootLow) {
      this.#deps.send(from, { kind: "root-match", id });
      return this.#deps.onInSync(now, partition, from);
    }
    const open = this.#sessions.get(from);
    // Ignore a request that is older than the open session. A peer's round IDs increase.
    if (open !== undefined && open.id > id) return;
    if (this.#deps.hasPriority(partition, from)) return this.#decline(from, request, "busy");
    const isFull = this.#sessions.size >= this.#deps.config.respondersMax;
    if (open === undefined && isFull) return this.#decline(from, request, "busy");
    if (open?.id !== id) {
      this.#endSession(now, from);
      this.#sessions.set(from, newSession(now, from, request));
    }
    this.#deps.send(from, { kind: "branches-response", id, hashes: tree.branchHashes() });
  }

  #rejectReason(peer: NodeId, epoch: number, partition: number): RoundRejectReason | undefined {
    // Rule A5: only two owners in the same epoch compare a partition.
    if (!this.#deps.areReplicas(partition, peer)) return "not-owner";
    return epoch === this.#deps.epochOf(partition) ? undefined : "stale-epoch";
  }

  #onKeys(now: Instant, session: ResponderSession, request: LeafKeysRequest): void {
    const { id, from, leaves } = request;
    const { store, config } = this.#deps;
    if (session.listing?.hasLeaves(leaves) !== true) {
      const max = config.listingKeysMax;
      session.listing = new LeafListing(session.partition, leaves, id, store, max);
      session.keys = [];
    }
    const { peer, listing } = session;
    session.waiting = listing.isComplete ? undefined : request;
    if (!listing.isComplete) {
      const keys: readonly ListedKey[] = [];
      const none = { from, covered: 0, isLast: false, keys };
      return this.#deps.send(peer, { kind: "leaf-keys-response", id, ...none });
    }
    if (session.keys.length === 0) session.keys = [...listing.states.keys()];
    const keys = this.#page(now, session.keys, from, listing);
    const isLast = from + keys.length >= session.keys.length;
    const { covered } = listing;
    this.#deps.send(peer, { kind: "leaf-keys-response", id, from, covered, isLast, keys });
  }

  #page(
    now: Instant,
    all: readonly Key[],
    from: number,
    listing: LeafListing,
  ): readonly ListedKey[] {
    assert(listing.isComplete, "the initiator takes a key that is not listed for absent");
    const page: ListedKey[] = [];
    let bytes = 0;
    for (let at = from; at < all.length && page.length < PAGE_KEYS_MAX; at++) {
      const key = all[at]!;
      bytes += key.length + KEY_OVERHEAD_BYTES;
      if (page.length > 0 && bytes > this.#deps.config.messageBytesMax) break;
      const isRecent = this.#deps.isRecent(now, key);
      const state: KeyState = isRecent ? "recent" : listing.states.get(key)!;
      page.push({ key, state });
    }
    return page;
  }

  /** The record is empty unless the local one differs from the offer. */
  #rowToReturn(partition: number, { key, digest }: MergedOffer): BlockRow {
    const { store } = this.#deps;
    const isSame = digest !== undefined && isSameDigest(store.digest(partition, key), digest);
    // Rule A8: the initiator gets the merged record, unless its offer already had everything.
    return isSame ? { key, record: EMPTY_BYTES } : rowToSend(store, partition, key);
  }

  /** Rejects the round unless it is open, and its partition is unchanged. */
  #continueSession(now: Instant, from: NodeId, id: number): ResponderSession | undefined {
    const session = this.#sessions.get(from);
    const isOpen = session?.id === id;
    // Rule A5: a new epoch ends the session, because this node may be giving up the partition.
    if (isOpen && session.epoch === this.#deps.epochOf(session.partition)) {
      session.lastRequestAt = now;
      return session;
    }
    if (isOpen) this.#endSession(now, from);
    this.#reject(from, id, isOpen ? "stale-epoch" : "ended");
    return undefined;
  }

  #endSession(now: Instant, peer: NodeId): void {
    this.#sessions.get(peer)?.returns?.close(now);
    this.#sessions.delete(peer);
  }

  #decline(to: NodeId, { id, partition }: RootRequest, reason: RoundRejectReason): void {
    this.#deps.emit({ kind: "anti-entropy-declined", peer: to, partition, reason });
    this.#reject(to, id, reason);
  }

  #reject(to: NodeId, id: number, reason: RoundRejectReason): void {
    const epoch = this.#deps.epoch();
    this.#deps.send(to, { kind: "round-rejected", id, reason, epoch });
  }
}

function newSession(now: Instant, peer: NodeId, request: RootRequest): ResponderSession {
  const { id, epoch, partition } = request;
  return {
    peer,
    id,
    epoch,
    partition,
    lastRequestAt: now,
    listing: undefined,
    waiting: undefined,
    keys: [],
    returns: undefined,
  };
}
