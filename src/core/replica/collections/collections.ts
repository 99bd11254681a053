/**
 * Large collections on one node: the loaded digests and indexes, their syncs with other replicas,
 * and the checks of their markers. The coordinator's side is in `collection-read.ts`
 * and `plans/prepare.ts`. See docs/internals/large-collections.md.
 */
import type { RowChange } from "../../protocol/row-change.ts";
import { Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { isMarkedRecord } from "../../model/causality/record-codec.ts";
import type { CausalRecord } from "../../model/causality/record.ts";
import { HEADER_ROW, type RowLimits } from "../../model/crdt/collection.ts";
import { chunkNumberOf } from "../../model/keys/collection-row.ts";
import { type Key, kindOf, headerKeyOf } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Subsystem, MessageHandlers } from "../../protocol/subsystem.ts";
import type { RowRead } from "../../storage/engine.ts";
import type { CollectionsEnv } from "./env.ts";
import { LiveChunks } from "./live-chunks.ts";
import { LoadedCollection } from "./loaded-collection.ts";
import { MarkerChecks } from "./marker-checks.ts";
import type { CollectionMessage, CollectionEnvelope } from "./messages.ts";
import { PeerSync, type SyncRegistry, type SyncWaiter } from "./peer-sync.ts";
import { SyncResponder } from "./sync-responder.ts";

/**
 * Above the memory limit, a collection is kept after its last use for a time that grows with its
 * size. If small ones were kept for as long as large ones, they could exceed the limit by far.
 */
const IN_USE = { msMin: 100, msMax: 1_000, bytesPerMs: 8 * 1024 };
const DROPS_PER_SLICE = 256;
/** Without a pause, the syncs of two damaged replicas would keep starting each other. */
const RESET_INTERVAL_MS = 2_000;
const ID_START_MAX: number = 2 ** 48;

export class Collections implements Subsystem, SyncRegistry {
  readonly handlers: MessageHandlers<CollectionEnvelope> = {
    collection: (now, from, { payload }) => this.receive(now, from, payload),
  };
  readonly #env: CollectionsEnv;
  readonly #responder: SyncResponder;
  readonly #liveChunks: LiveChunks;
  readonly #markers: MarkerChecks;
  readonly #deadline: Deadline = new Deadline({ onDeadline: (now) => this.#dropUnused(now) });
  /** Least recently used first. */
  readonly #loaded: Map<Key, LoadedCollection> = new Map();
  readonly #syncs: Map<LoadedCollection, Map<NodeId, PeerSync>> = new Map();
  readonly #requests: Map<number, PeerSync> = new Map();
  #lastId: number;
  #memoryBytes = 0;

  constructor(env: CollectionsEnv, random: Random) {
    this.#env = env;
    this.#responder = new SyncResponder(env, (now, partition, key) =>
      this.use(now, partition, key),
    );
    this.#liveChunks = new LiveChunks(env);
    this.#markers = new MarkerChecks(env, this.#liveChunks);
    this.#lastId = random.integer(ID_START_MAX);
  }

  /** The approximate memory of all digests and indexes. */
  get memoryBytes(): number {
    return this.#memoryBytes;
  }

  get rowLimits(): RowLimits {
    return this.#env.config.rowLimits;
  }

  get sliceRows(): number {
    return this.#env.config.sliceRows;
  }

  /** Whether this node may have a live chunk of the key, or has requests that wait for one. */
  hasChunks(now: Instant, partition: number, key: Key): boolean {
    if (this.#loaded.get(key)?.isBusy(now) === true) return true;
    return this.#liveChunks.find(partition, key) !== "none";
  }

  /**
   * Whether this node may have a live chunk of a key whose header has no marker. Until the
   * marker is restored, reads and overwrites of the header must report this, or they miss parts.
   */
  hasUnmarkedChunks(partition: number, key: Key): boolean {
    if (kindOf(key) === "chunk" || this.#liveChunks.find(partition, key) === "none") {
      return false;
    }
    const header = this.#env.store.record(partition, key);
    return typeof header !== "object" || !isMarkedRecord(header);
  }

  /** Returns the state of a collection. It must be requested again in a later input. */
  use(now: Instant, partition: number, key: Key): LoadedCollection {
    const { config, deadlines } = this.#env;
    const loaded = this.#loaded.get(key);
    const collection =
      loaded ??
      new LoadedCollection(this.#env, partition, key, (bytes) => {
        // A load may go on after `onLayout` has dropped its collection.
        if (!this.#env.layout().partitioner.isMisplaced(partition, key)) this.#memoryBytes += bytes;
      });
    if (loaded?.usedAt !== now) {
      const keptMs = Math.min(collection.memoryBytes / IN_USE.bytesPerMs, IN_USE.msMax);
      collection.keptUntil = Math.max(collection.keptUntil, now + keptMs);
      collection.usedAt = now;
      this.#loaded.delete(key);
      this.#loaded.set(key, collection);
    }
    const checkAt = now + (this.#memoryBytes > config.bytesMax ? IN_USE.msMin : config.idleMs);
    if (!this.#deadline.isSet || checkAt < this.#deadline.dueMs - 1) {
      deadlines.set(this.#deadline, checkAt);
    }
    this.#repair(now, collection);
    return collection;
  }

  /** Returns the state of a collection if it is in memory. This does not count as a use. */
  loaded(key: Key): LoadedCollection | undefined {
    return this.#loaded.get(key);
  }

  /** Returns the collections that this node has read from a quorum in a term of a commit log. */
  syncedIn(term: object): readonly Key[] {
    return [...this.#loaded].flatMap(([key, { syncedIn }]) => (syncedIn?.term === term ? key : []));
  }

  /** Synchronizes a collection, whose digests must be loaded, with a replica. */
  sync(now: Instant, collection: LoadedCollection, peer: NodeId, waiter: SyncWaiter): void {
    const syncs = this.#syncs.get(collection) ?? new Map<NodeId, PeerSync>();
    const sync = syncs.get(peer) ?? new PeerSync(this.#env, this, collection, peer);
    this.#syncs.set(collection, syncs.set(peer, sync));
    sync.join(now, waiter);
  }

  /** Whether a sync with this replica would have to wait for a repair or a slow response. */
  isSyncSlow(collection: LoadedCollection, peer: NodeId): boolean {
    return this.#syncs.get(collection)?.get(peer)?.isSlow === true;
  }

  /** Whether `onRow` must see a write of this key. It is cheap, because every write calls it. */
  isTracked(key: Key): boolean {
    return kindOf(key) === "chunk" || (this.#loaded.size > 0 && this.#loaded.has(key));
  }

  onRow(
    now: Instant,
    partition: number,
    key: Key,
    before: RowRead,
    record: RowRead,
    delta?: CausalRecord,
  ): void {
    const header = headerKeyOf(key);
    const row = header === key ? HEADER_ROW : chunkNumberOf(key);
    if (row === undefined) return;
    if (row !== HEADER_ROW) this.#liveChunks.onChunk(header, record);
    this.#loaded.get(header)?.onWrite(now, row, before, record, delta);
    this.#markers.schedule(now, partition, header);
  }

  /** See `PendingRows`. */
  onPending(now: Instant, key: Key, added: RowChange | undefined): void {
    if (this.#loaded.size === 0) return;
    this.#loaded.get(headerKeyOf(key))?.onPending(now, key, added?.delta);
  }

  /** Schedules a check of the marker. `key` is that of the header or of a chunk. */
  checkMarker(now: Instant, partition: number, key: Key): void {
    this.#markers.schedule(now, partition, headerKeyOf(key));
  }

  start(now: Instant): void {
    this.#markers.onLayout(now, true);
  }

  /** After a bucket move, a collection has other rows than those that were loaded. */
  onLayout(now: Instant, { catalogue, partitioner }: Layout, before: Layout): void {
    const hasMoved = [...catalogue.placements.values()].some((each) => each.movedAt > before.epoch);
    this.#markers.onLayout(now, hasMoved);
    if (!hasMoved) return;
    this.#liveChunks.reset();
    for (const { partition, key, memoryBytes } of this.#loaded.values()) {
      if (!partitioner.isMisplaced(partition, key)) continue;
      this.#loaded.delete(key);
      this.#memoryBytes -= memoryBytes;
    }
  }

  onWriteRejected(): void {
    this.#liveChunks.reset();
    for (const collection of this.#loaded.values()) collection.invalidate();
  }

  receive(now: Instant, from: NodeId, message: CollectionMessage): void {
    if (message.kind === "collection-clock-request") {
      return this.#env.send(from, {
        kind: "collection-clock",
        cutoffMs: this.#env.expiryCutoffMs(),
      });
    }
    if (message.kind === "collection-clock") {
      return this.#markers.onClock(now, from, message.cutoffMs);
    }
    if (message.kind === "collection-compare") this.#resetLoneDamage(now, message.key);
    if ("key" in message) return this.#responder.onRequest(now, from, message);
    const sync = this.#requests.get(message.id);
    if (sync?.peer === from) sync.onResponse(now, message);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    const lost = [...this.#requests].filter(([, sync]) => sync.peer === peer);
    for (const [id, sync] of lost) if (this.#requests.has(id)) sync.fail(now);
  }

  register(sync: PeerSync): number {
    this.#requests.set(++this.#lastId, sync);
    return this.#lastId;
  }

  unregister(id: number): void {
    this.#requests.delete(id);
  }

  onIdle({ collection, peer }: PeerSync): void {
    const syncs = this.#syncs.get(collection)!;
    syncs.delete(peer);
    if (syncs.size === 0) this.#syncs.delete(collection);
  }

  /** Starts the syncs that a damaged row needs in the background. Returns true if any remain. */
  #repair(now: Instant, collection: LoadedCollection): boolean {
    const { unsynced, partition, hasDigests } = collection;
    if (unsynced === undefined) return false;
    const { layout, isConnected, self } = this.#env;
    for (const peer of unsynced) {
      if (!layout().isOwner(peer, partition) || !layout().isHolder(self, partition)) {
        unsynced.delete(peer);
      } else if (hasDigests && isConnected(peer) && !this.#syncs.get(collection)?.has(peer)) {
        this.sync(now, collection, peer, () => {});
      }
    }
    return unsynced.size > 0;
  }

  /** A coordinator cannot repair a damaged row of this node that no other replica has. */
  #resetLoneDamage(now: Instant, key: Key): void {
    const collection = this.#loaded.get(key);
    if (!collection?.hasDigests || collection.digests.damaged.size === 0) return;
    if (now < collection.resetsFrom) return;
    collection.resetsFrom = now + RESET_INTERVAL_MS;
    const { layout, self } = this.#env;
    const { partition, rollbacks } = collection;
    const peers = layout()
      .owners(partition)
      .filter((id) => id !== self);
    let missing = peers.length;
    const onSynced = (_at: Instant, isSynced: boolean): void => {
      if (!isSynced || --missing > 0) return;
      if (collection.rollbacks === rollbacks) collection.resetDamagedRows();
    };
    for (const peer of peers) this.sync(now, collection, peer, onSynced);
  }

  #dropUnused(now: Instant): void {
    const { config, deadlines } = this.#env;
    let visited = 0;
    for (const collection of this.#loaded.values()) {
      const isOverBudget = this.#memoryBytes > config.bytesMax;
      const dropAt = collection.usedAt + (isOverBudget ? IN_USE.msMin : config.idleMs);
      if (dropAt > now || visited++ === DROPS_PER_SLICE) {
        return deadlines.set(this.#deadline, dropAt);
      }
      this.#loaded.delete(collection.key);
      const isSyncing = this.#repair(now, collection) || this.#syncs.has(collection);
      if (collection.isBusy(now) || isSyncing || now < collection.keptUntil) {
        collection.usedAt = now;
        this.#loaded.set(collection.key, collection);
      } else this.#memoryBytes -= collection.memoryBytes;
    }
  }
}
