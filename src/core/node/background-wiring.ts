/**
 * Builds the background subsystems (anti-entropy, tombstone GC and size limits) and the narrow
 * storage interfaces through which they and partition transfers access rows. The subsystems do not
 * depend on each other.
 */
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { RowStore } from "../cluster/rebalance/row-store.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import { type Key, kindOf as keyKindOf } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import { isLocalLevel } from "../model/buckets/level.ts";
import type { NodeId } from "../model/node-id.ts";
import { type BackgroundScheduler } from "../base/background-scheduler.ts";
import type { OnCompleted } from "../protocol/completions.ts";
import { clientRequest } from "../protocol/requests.ts";
import { antiEntropyEnvelope } from "../repair/anti-entropy/messages.ts";
import type { AntiEntropyStore } from "../repair/anti-entropy/store.ts";
import { AntiEntropy, type AntiEntropyDeps } from "../repair/anti-entropy/anti-entropy.ts";
import type { Coordinator } from "../routing/coordinator.ts";
import type { Replica } from "../replica/replica.ts";
import type { Collectable } from "../model/causality/collectable.ts";
import { collectableFromMs, collectableKind, rowDeadFromMs, rowDigest } from "../storage/row.ts";
import { indexBytesOf } from "../replica/secondary-index/local-indexes.ts";
import { SizeLimits } from "../replica/size-limit/size-limits.ts";
import type { TombstoneGcStore } from "../repair/tombstone-gc/store.ts";
import { TombstoneGc } from "../repair/tombstone-gc/tombstone-gc.ts";
import { DAMAGED, type RowWrite } from "../storage/engine.ts";
import type { KeyLoader } from "../storage/row-cache.ts";
import type { AddressedRecord } from "../stream/block.ts";
import type { OnBlockStored } from "../stream/stream-receiver.ts";
import type { LostKeys } from "./lost-keys.ts";
import type { NodeDeps } from "./node-deps.ts";
import type { ReplicaHandler } from "./replica-handler.ts";

/** The dependencies are getters, because some of them are constructed after the subsystem. */
export interface BackgroundDeps {
  readonly keepers: RowAccess;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly scheduler: BackgroundScheduler;
  readonly deadlines: DeadlineWheel;
  readonly isRefilling: (partition: number) => boolean;
  readonly gcEpoch: () => number;
  readonly isGcEpochExpired: (from: NodeId, gcEpoch: number) => boolean;
  readonly onGcEpoch: (now: Instant, oldest: number) => void;
}

export function createAntiEntropy(
  deps: NodeDeps,
  background: BackgroundDeps & Pick<Required<AntiEntropyDeps>, "pushes" | "isUrgent">,
  lostKeys: LostKeys,
  onRepaired: (partition: number, asOf: Instant) => void,
): AntiEntropy {
  const { keepers, layout, isUp, scheduler, gcEpoch, isGcEpochExpired } = background;
  return new AntiEntropy({
    self: deps.id,
    isRefilling: background.isRefilling,
    onCompared: (partition, peer, differing) => lostKeys.onCompared(partition, peer, differing),
    onRepaired,
    isUrgent: background.isUrgent,
    pushes: background.pushes,
    config: deps.antiEntropy,
    random: deps.random.fork("repair"),
    store: antiEntropyStore(deps, keepers, layout),
    effects: {
      send: (to, payload) => deps.effects.send(to, antiEntropyEnvelope(payload)),
      emit: (event) => deps.effects.emit(event),
    },
    isUp,
    job: scheduler.job("anti-entropy"),
    deadlines: background.deadlines,
    layout,
    gcEpoch,
    isGcEpochExpired,
  });
}

export function createTombstoneGc(
  deps: NodeDeps,
  background: BackgroundDeps,
  onCollectMissed: (now: Instant, peer: NodeId) => void,
): TombstoneGc {
  const { keepers, layout, isUp, scheduler, onGcEpoch } = background;
  return new TombstoneGc({
    self: deps.id,
    config: deps.tombstoneGc,
    random: deps.random.fork("purge"),
    store: tombstoneGcStore(deps, keepers, layout),
    effects: deps.effects,
    layout,
    isUp,
    job: scheduler.job("tombstone-gc"),
    deadlines: background.deadlines,
    wallMs: keepers.wallMs,
    onGcEpoch,
    onCollectMissed,
  });
}

export function createSizeLimits(
  deps: NodeDeps,
  { keepers, layout, isUp, scheduler, deadlines }: BackgroundDeps,
): SizeLimits {
  const { coordinator } = keepers;
  return new SizeLimits({
    self: deps.id,
    secret: { high: deps.secret.k0Hi ^ deps.actor.high, low: deps.secret.k1Lo ^ deps.actor.low },
    rows: deps.rows,
    job: scheduler.job("scans"),
    deadlines,
    effects: deps.effects,
    layout,
    isUp,
    isResponsive: (peer) => coordinator().liveness.isResponsive(peer),
    hasHintsFor: keepers.hasHintsFor,
    hasRows: (partition) => deps.rows.keyspaces(partition).size > 0,
    wallMs: keepers.wallMs,
    deadFromMs: rowDeadFromMs,
    indexBytesOf,
    contextOf: (partition, key) => {
      const row = keepers.replica().load(partition, key);
      return row === DAMAGED || row.record.isTombstone ? undefined : row.record.context;
    },
    hasCapacity: (now) => coordinator().capacity.admits(now),
    delete: (now, key, context, isWanted, done) => {
      const settings = layout().catalogue.of(key);
      const { isLinearizable } = layout().catalogue.rulesOf(key);
      // Writes wait for eviction, so it must not wait for another region if they do not.
      const r = isLocalLevel(settings?.w) ? "local-quorum" : "default";
      // Eviction must keep up with writes at any level, so it needs only the local replica.
      const w = context === undefined || isLinearizable ? r : "one";
      const wallMs = coordinator().wall.ms;
      const request = clientRequest({ operation: "delete", key, r, w, wallMs });
      coordinator().requestInternal(now, request, {
        context,
        isWanted,
        onOutcome: (at, outcome) => {
          if (outcome.kind === "deleted" && outcome.existed && layout().catalogue.notifies("e")) {
            deps.effects.emit({ kind: "key-dropped", key, cause: "evicted" });
          }
          done(at, outcome.kind === "deleted");
        },
      });
    },
  });
}

/**
 * The components that access rows on behalf of a subsystem. They are getters, because some of them
 * are constructed after the subsystem.
 */
export interface RowAccess extends KeyLoader {
  readonly replica: () => Replica;
  readonly loadScan: RowStore["loadScan"];
  /** Writes a row that has no record. */
  readonly persist: (write: RowWrite, onCompleted: OnCompleted) => void;
  readonly hasHint: (partition: number, key: Key, ignored: readonly NodeId[]) => boolean;
  readonly canExpireWithout: (key: Key, absent: readonly NodeId[]) => boolean;
  /** See `CommitLogs.complete`. */
  readonly completeLog: (now: Instant, partition: number) => boolean;
  readonly hasHintsFor: (peer: NodeId) => boolean;
  /** Merges the record of a single other node. */
  readonly mergeCopy: ReplicaHandler["repair"];
  /** Like `mergeCopy`, for the rows of a block. */
  readonly storeBlock: (
    rows: readonly AddressedRecord[],
    isTransfer: boolean,
    done: OnBlockStored,
  ) => void;
  /** See `TombstoneGcStore.onVisit`. */
  readonly onVisit: (partition: number, key: Key, row: Uint8Array) => void;
  /** See `JournalAppender.hasCommitFeed`. */
  readonly hasCommitFeed: (key: Key) => boolean;
  readonly coordinator: () => Coordinator;
  /** Returns the wall-clock time. */
  readonly wallMs: () => number;
  /** See `WallTime.confirmedMs`. */
  readonly confirmedWallMs: () => number;
}

function antiEntropyStore(
  { rows }: NodeDeps,
  access: RowAccess,
  layout: () => Layout,
): AntiEntropyStore {
  const { replica, storeBlock, load } = access;
  return {
    load,
    digest: (partition, key) => replica().digest(partition, key),
    record: (partition, key) => replica().recordBytes(partition, key),
    storeBlock: (block, done) => storeBlock(block, false, done),
    tree: (partition) => rows.tree(partition),
    hasDamagedRows: (partition) => rows.hasDamagedRows(partition),
    scanLeaves: (partition, leaves, from, limit) => {
      const { entries, next } = rows.scanLeaves(partition, leaves, from, limit);
      const { partitioner } = layout();
      return {
        entries: entries.filter(({ key }) => !partitioner.isMisplaced(partition, key)),
        next,
      };
    },
  };
}

/** Expired values are collected only after this time, so that writes in flight arrive first. */
const EXPIRY_MARGIN_MS = 1_000;

export function expiryCutoffMs(wallMs: number): number {
  return Math.max(0, wallMs - EXPIRY_MARGIN_MS);
}

function tombstoneGcStore(
  deps: NodeDeps,
  access: RowAccess,
  layout: () => Layout,
): TombstoneGcStore {
  const { rows } = deps;
  const { deadEntriesMin } = deps.tombstoneGc;
  const { replica, hasHint, confirmedWallMs } = access;
  const cutoffMs = (): number => expiryCutoffMs(confirmedWallMs());
  const kindOf = (row: Uint8Array | undefined): Collectable | undefined =>
    row === undefined ? undefined : collectableKind(row, cutoffMs(), deadEntriesMin);
  return {
    // Requests read a collection from its index, so they would not find a damaged chunk.
    get: (partition, key) =>
      keyKindOf(key) === "chunk" ? replica().storedRow(partition, key) : rows.get(partition, key),
    load: access.load,
    scanDue: (after, limit) => rows.scanDue(after, limit),
    cutoffMs,
    collectableInMs: (row) => Math.max(0, collectableFromMs(row, deadEntriesMin) - cutoffMs()),
    kindOf,
    digestOf: rowDigest,
    onVisit: access.onVisit,
    expiryOf: (now, partition, key, absent) => {
      if (!access.canExpireWithout(key, absent)) return "needs-members";
      const isChunk = keyKindOf(key) === "chunk";
      if (!isChunk && access.hasCommitFeed(key)) return "log";
      if (!absent.some((id) => layout().isHolder(id, partition))) return "round";
      // The absent replica may have a log entry of the key that can still be chosen.
      if (!layout().catalogue.rulesOf(key).isLinearizable) return "round";
      if (!isChunk) return "log";
      return access.completeLog(now, partition) ? "round" : "later";
    },
    expireInLog: (now, key, onOutcome) => {
      // Any linearizable request first deletes the expired keys that it finds.
      const wallMs = access.wallMs();
      const request = clientRequest({ operation: "get", key, wallMs });
      access.coordinator().requestInternal(now, request, { context: undefined, onOutcome });
    },
    match: (partition, key, digest) => kindOf(replica().rowWithDigest({ partition, key }, digest)),
    hasHint,
    collect: (partition, key, digest, kind, isConfirmed, isLeader) =>
      replica().collect({ partition, key }, digest, kind, isConfirmed, isLeader),
    persist: access.persist,
  };
}

export function transferStore(
  { rows }: NodeDeps,
  { replica, storeBlock, loadScan, persist }: RowAccess,
): RowStore {
  return {
    get: (partition, key) => rows.get(partition, key),
    scan: (partition, from, limit, keyspace) => rows.scan(partition, from, limit, keyspace),
    keyspaces: (partition) => rows.keyspaces(partition),
    storeCopy: (partition, key, record) => replica().storeCopy({ partition, key }, record),
    storeBlock: (records, done) => storeBlock(records, true, done),
    loadScan,
    tree: (partition) => rows.tree(partition),
    hasDamagedRows: (partition) => rows.hasDamagedRows(partition),
    scanLeaves: (...range) => {
      const slice = rows.scanLeaves(...range);
      return rows.hasRangeFailed === true ? undefined : slice;
    },
    dominates: (partition, key, metadata) => {
      const [row, theirs] = [replica().load(partition, key), decodeRecord(metadata)];
      return row !== DAMAGED && theirs !== undefined && row.record.absorbs(theirs);
    },
    erase: (partition, key) => replica().erase({ partition, key }),
    persist,
  };
}
