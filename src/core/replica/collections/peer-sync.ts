/**
 * Synchronizes one collection with one replica. After a round, each side has everything that the
 * other had when the round started. `messages.ts` shows the steps.
 *
 * A round takes one round trip if the replicas agree. Requests that arrive during a round share the
 * next one, because the running round may predate a write that they must see. A round does not
 * depend on the deadline of any request, so a long repair ends even if its requests time out.
 */
import { Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import { ABSENT_DIGEST, digestOf } from "../../model/causality/record-codec.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { CollectionsEnv } from "./env.ts";
import type { LoadedCollection } from "./loaded-collection.ts";
import type { RowsResponse, CollectionRequest, CollectionResponse } from "./messages.ts";
import { differingNumbers, sameDigest } from "./row-digests.ts";

/** `isSynced` is false if the replica was lost, rejected a request or has a damaged row. */
export type SyncWaiter = (now: Instant, isSynced: boolean) => void;

/** Routes the responses to a sync. */
export interface SyncRegistry {
  /** Returns a new request ID. */
  register(sync: PeerSync): number;
  unregister(id: number): void;
  onIdle(sync: PeerSync): void;
}

const RESEND_MS = 200;
const SENDS_MAX = 5;

export class PeerSync {
  readonly peer: NodeId;
  readonly collection: LoadedCollection;
  readonly #env: CollectionsEnv;
  readonly #registry: SyncRegistry;
  readonly #deadline: Deadline = new Deadline({ onDeadline: (now) => this.#send(now) });
  #current: SyncWaiter[] = [];
  #next: SyncWaiter[] = [];
  #request: CollectionRequest | undefined = undefined;
  #sends = 0;
  #epoch = 0;
  #hasFailed = false;
  /** The set from the start of the round, because later damage needs another round. */
  #unsynced: Set<NodeId> | undefined = undefined;
  /** The groups that differ, last first, and the next row of the first one. */
  #groups: number[] = [];
  #from = 0;
  #rowsToPush: number[] = [];

  constructor(
    env: CollectionsEnv,
    registry: SyncRegistry,
    collection: LoadedCollection,
    peer: NodeId,
  ) {
    this.#env = env;
    this.#registry = registry;
    this.collection = collection;
    this.peer = peer;
  }

  /** Whether the running round has found a difference, or has had to repeat a request. */
  get isSlow(): boolean {
    return this.#request?.kind !== "collection-compare" || this.#sends > 1;
  }

  join(now: Instant, waiter: SyncWaiter): void {
    this.#next.push(waiter);
    if (this.#current.length === 0) this.#startRound(now);
  }

  onResponse(now: Instant, response: CollectionResponse): void {
    this.#endRequest();
    switch (response.kind) {
      case "collection-rejected":
        this.#env.onPeerEpoch(now, this.peer, response.epoch);
        return this.fail(now);
      case "collection-summary":
        this.#hasFailed = response.isDamaged;
        if (response.isMatch) break;
        this.#groups = differingNumbers(this.collection.digests.groups(), response.groups);
        this.#groups.reverse();
        break;
      case "collection-rows":
        if (!this.#merge(response)) return this.fail(now);
        break;
      case "collection-merged":
        break;
    }
    this.#proceed(now);
  }

  fail(now: Instant): void {
    this.#hasFailed = true;
    this.#endRound(now);
  }

  #startRound(now: Instant): void {
    const { partition, key, digests } = this.collection;
    this.#current = this.#next;
    this.#next = [];
    this.#hasFailed = false;
    this.#unsynced = this.collection.unsynced;
    this.#groups = [];
    this.#from = 0;
    this.#rowsToPush = [];
    const epoch = (this.#epoch = this.#env.layout().epochOf(partition));
    const id = this.#registry.register(this);
    this.#start(now, { kind: "collection-compare", id, epoch, key, ...digests.total });
  }

  #proceed(now: Instant): void {
    const { partition, key, digests } = this.collection;
    const epoch = this.#epoch;
    const group = this.#groups.at(-1);
    if (this.#rowsToPush.length > 0) {
      const rows = this.collection.readPage(this.#rowsToPush);
      this.#rowsToPush.splice(0, rows.length);
      const gcEpoch = this.#env.gcEpoch();
      const id = this.#registry.register(this);
      this.#start(now, { kind: "collection-push", id, epoch, gcEpoch, key, rows });
    } else if (group !== undefined) {
      const page = { group, from: this.#from, digests: digests.rowsOf(group) };
      const id = this.#registry.register(this);
      this.#start(now, { kind: "collection-pull", id, epoch, key, ...page });
    } else if (epoch === this.#env.layout().epochOf(partition)) {
      // A damaged peer counts too, or two damaged replicas would wait for each other.
      this.#unsynced?.delete(this.peer);
      this.#endRound(now);
    } else this.fail(now);
  }

  #merge({ gcEpoch, rows, hasMore }: RowsResponse): boolean {
    const { collection } = this;
    if (this.#epoch !== this.#env.layout().epochOf(collection.partition)) return false;
    if (this.#env.isGcEpochExpired(this.peer, gcEpoch) || !collection.merge(rows)) return false;
    for (const { number, record } of rows) {
      const theirs = record.length === 0 ? ABSENT_DIGEST : digestOf(record);
      if (!sameDigest(collection.digests.get(number), theirs)) this.#rowsToPush.push(number);
    }
    this.#from = hasMore && rows.length > 0 ? rows.at(-1)!.number + 1 : 0;
    if (this.#from === 0) this.#groups.pop();
    return true;
  }

  #start(now: Instant, request: CollectionRequest): void {
    this.#request = request;
    this.#sends = 0;
    this.#send(now);
  }

  #send(now: Instant): void {
    const { deadlines, send, isConnected } = this.#env;
    if (this.#sends === SENDS_MAX || !isConnected(this.peer)) return this.fail(now);
    deadlines.set(this.#deadline, now + RESEND_MS * ++this.#sends);
    send(this.peer, this.#request!);
  }

  #endRequest(): void {
    this.#env.deadlines.cancel(this.#deadline);
    if (this.#request !== undefined) this.#registry.unregister(this.#request.id);
    this.#request = undefined;
  }

  #endRound(now: Instant): void {
    this.#endRequest();
    // A waiter may join again. `#current` is not empty meanwhile, so it waits for the next round.
    for (const waiter of this.#current) waiter(now, !this.#hasFailed);
    this.#current = [];
    if (this.#next.length > 0) this.#startRound(now);
    else this.#registry.onIdle(this);
  }
}
