/**
 * The narrow interfaces through which anti-entropy, tombstone GC, transfers and large collections
 * access the rows of a node. They also decide what is safe while some members are absent.
 */
import type { Instant } from "../base/instant.ts";
import type { WallTime } from "../base/wall-time.ts";
import type { ClusterLayout } from "../cluster/rebalance/cluster-layout.ts";
import { replacedMembers } from "../cluster/rebalance/replacement/replacement-decision.ts";
import type { RowStore } from "../cluster/rebalance/row-store.ts";
import { BARRIER_WRITE } from "../cluster/rebalance/system-rows.ts";
import type { CommitLogs } from "../commit-log/commit-logs.ts";
import type { Handoff } from "../dynamo/handoff/handoff.ts";
import type { JournalSubsystem } from "../journal/subsystem.ts";
import type { Collectable } from "../model/causality/collectable.ts";
import { decodeRecord } from "../model/causality/record-codec.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import { bucketOf, type Key, kindOf as keyKindOf } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import { copysetsOf, neededMembers } from "../model/ring/copysets.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { Completions, OnCompleted } from "../protocol/completions.ts";
import { clientRequest } from "../protocol/requests.ts";
import type { AntiEntropyStore } from "../repair/anti-entropy/store.ts";
import type { TombstoneGcStore } from "../repair/tombstone-gc/store.ts";
import type { Collections } from "../replica/collections/collections.ts";
import type { CollectionStore } from "../replica/collections/env.ts";
import type { Replica } from "../replica/replica.ts";
import type { Coordinator } from "../routing/coordinator.ts";
import { DAMAGED, type RowRead, type RowWrite } from "../storage/engine.ts";
import { keyOrderScanner } from "../storage/key-order-scanner.ts";
import {
  collectableFromMs,
  collectableKind,
  isMarkedRow,
  recordBytesOf,
  rowDigest,
} from "../storage/row.ts";
import type { AddressedRecord } from "../stream/block.ts";
import type { OnBlockStored } from "../stream/stream-receiver.ts";
import type { LostKeys } from "./lost-keys.ts";
import type { NodeDeps } from "./node-deps.ts";
import { partitionsWhere } from "./quorums.ts";
import type { ReplicaHandler } from "./replica-handler.ts";
import type { RowLoader } from "./row-loader.ts";

/** The members of `Subsystems` that the stores use. A store is built before most of them exist. */
export interface StoreDeps {
  readonly now: Instant;
  readonly deps: NodeDeps;
  readonly completions: Completions;
  readonly wall: WallTime;
  readonly lostKeys: LostKeys;
  readonly loader: RowLoader;
  readonly layouts: ClusterLayout;
  readonly layout: Layout;
  readonly journals: JournalSubsystem;
  readonly replica: Replica;
  readonly collections: Collections;
  readonly logs: CommitLogs;
  readonly handoff: Handoff;
  readonly replicaHandler: ReplicaHandler;
  readonly coordinator: Coordinator;
}

export function antiEntropyStore(node: StoreDeps): AntiEntropyStore {
  const { rows } = node.deps;
  return {
    load: node.loader.load,
    keyCount: (partition) =>
      [...rows.keyspaces(partition).values()].reduce((sum, { keys }) => sum + keys, 0),
    digest: (partition, key) => node.replica.digest(partition, key),
    record: (partition, key) => node.replica.recordBytes(partition, key),
    storeBlock: (block, done) => {
      const others = block.filter((row) => !repairByRead(node, row));
      storeBlock(node, others, false, done);
    },
    tree: (partition) => rows.tree(partition),
    hasDamagedRows: (partition) => rows.hasDamagedRows(partition),
    scanLeaves: (partition, leaves, from, limit) => {
      const { entries, next } = rows.scanLeaves(partition, leaves, from, limit);
      const { partitioner } = node.layout;
      return {
        entries: entries.filter(({ key }) => !partitioner.isMisplaced(partition, key)),
        next,
      };
    },
  };
}

/**
 * Starts a read that repairs a damaged row of a Dynamo bucket, and returns whether it has done so.
 * While a replica is down, the copy of a single peer is better than none, as in a refill.
 */
function repairByRead(node: StoreDeps, { partition, key }: AddressedRecord): boolean {
  const { layout, coordinator } = node;
  if (!node.deps.rows.hasDamagedRows(partition) || keyKindOf(key) === "chunk") return false;
  if (node.replica.recordBytes(partition, key) !== DAMAGED) return false;
  if (layout.catalogue.rulesOf(key).isLinearizable) return false;
  const isReached = (id: NodeId): boolean =>
    id === coordinator.self || coordinator.liveness.isConnected(id);
  if (!layout.owners(partition).every(isReached)) return false;
  // Rule A20: The peer may have missed an acknowledged write, and the row would count again.
  const request = clientRequest({ operation: "get", key, r: "all", wallMs: node.wall.ms });
  coordinator.requestInternal(node.now, request, { context: undefined, onOutcome: () => {} });
  return true;
}

/** Expired values are collected only after this time, so that writes in flight arrive first. */
const EXPIRY_MARGIN_MS = 1_000;

export function expiryCutoffMs(wall: WallTime): number {
  return Math.max(0, wall.confirmedMs - EXPIRY_MARGIN_MS);
}

export function tombstoneGcStore(node: StoreDeps): TombstoneGcStore {
  const { rows } = node.deps;
  const { deadEntriesMin } = node.deps.tombstoneGc;
  const cutoffMs = (): number => expiryCutoffMs(node.wall);
  const kindOf = (row: Uint8Array | undefined): Collectable | undefined =>
    row === undefined ? undefined : collectableKind(row, cutoffMs(), deadEntriesMin);
  return {
    // Requests read a collection from its index, so they would not find a damaged chunk.
    get: (partition, key) =>
      keyKindOf(key) === "chunk"
        ? node.replica.storedRow(partition, key)
        : rows.get(partition, key),
    load: node.loader.load,
    scanDue: (after, limit) => rows.scanDue(after, limit),
    cutoffMs,
    collectableInMs: (row) => Math.max(0, collectableFromMs(row, deadEntriesMin) - cutoffMs()),
    kindOf,
    digestOf: rowDigest,
    onVisit: (partition, key, row) => {
      const isOfCollection = keyKindOf(key) === "chunk" || isMarkedRow(row);
      if (isOfCollection) node.collections.checkMarker(node.now, partition, key);
    },
    expiryOf: (now, partition, key, absent) => {
      if (!canExpireWithout(node, key, absent)) return "needs-members";
      const isChunk = keyKindOf(key) === "chunk";
      if (!isChunk && node.journals.appender.hasCommitFeed(key)) return "log";
      if (!absent.some((id) => node.layout.isHolder(id, partition))) return "round";
      // The absent replica may have a log entry of the key that can still be chosen.
      if (!node.layout.catalogue.rulesOf(key).isLinearizable) return "round";
      if (!isChunk) return "log";
      return node.logs.complete(now, partition) ? "round" : "later";
    },
    expireInLog: (now, key, onOutcome) => {
      // Any linearizable request first deletes the expired keys that it finds.
      const request = clientRequest({ operation: "get", key, wallMs: node.wall.ms });
      node.coordinator.requestInternal(now, request, { context: undefined, onOutcome });
    },
    match: (partition, key, digest) =>
      kindOf(node.replica.rowWithDigest({ partition, key }, digest)),
    hasHint: (partition, key, ignored) =>
      node.handoff.hasHint(partition, key, ignored) ||
      node.logs.holds(partition, key) ||
      node.layouts.misplaced.mayHave(bucketOf(key)),
    hasOpenValue: (key) => node.coordinator.openKeys.hasValueOf(key),
    collect: (partition, key, digest, kind, isConfirmed, isLeader) => {
      // Rule L35: A repeated delete may have entered the log since the confirmation. It leaves the
      // same row, so the digest does not show it.
      if (kind !== "expired" && node.logs.holds(partition, key)) return;
      node.replica.collect({ partition, key }, digest, kind, isConfirmed, isLeader);
    },
    persist: (write, onCompleted) => persist(node, write, onCompleted),
  };
}

export function transferStore(node: StoreDeps): RowStore {
  const { rows } = node.deps;
  return {
    get: (partition, key) => rows.get(partition, key),
    scan: (partition, from, limit, keyspace) => rows.scan(partition, from, limit, keyspace),
    keyspaces: (partition) => rows.keyspaces(partition),
    storeCopies: (records, done) => node.replica.storeCopies(records, BARRIER_WRITE, done),
    storeBlock: (records, done) => storeBlock(node, records, true, done),
    scanner: (partition) => keyOrderScanner(rows, partition),
    loadScan: (partition, from, limit) => node.loader.loadScan(partition, from, limit),
    tree: (partition) => rows.tree(partition),
    hasDamagedRows: (partition) => rows.hasDamagedRows(partition),
    scanLeaves: (...range) => {
      const slice = rows.scanLeaves(...range);
      return rows.hasRangeFailed === true ? undefined : slice;
    },
    dominates: (partition, key, metadata) => {
      const [row, theirs] = [node.replica.load(partition, key), decodeRecord(metadata)];
      return row !== DAMAGED && theirs !== undefined && row.record.absorbs(theirs);
    },
    erase: (partition, key) => node.replica.erase({ partition, key }),
    persist: (write, onCompleted) => persist(node, write, onCompleted),
  };
}

export function collectionStore(node: StoreDeps): CollectionStore {
  const { rows } = node.deps;
  return {
    record: (partition, key) => node.replica.recordBytes(partition, key),
    range: (partition, from, to, limit) =>
      rows.range(partition, from, to, false, limit).map(({ key, row }) => {
        if (row !== DAMAGED) return { key, record: recordBytesOf(row) };
        node.replica.reportDamage(partition, key);
        return { key, record: row };
      }),
    keyspaces: (partition) => rows.keyspaces(partition).keys(),
    hasLostKeys: (partition) => node.lostKeys.affects(partition),
    merge: (partition, key, record) => mergeCopy(node, partition, key, record) === "merged",
  };
}

/** Passes on a write if it may concern a large collection. This runs for every write. */
export function onCollectionRow(
  collections: Collections,
  now: Instant,
  { partition, key }: { readonly partition: number; readonly key: Key },
  before: RowRead,
  row: Uint8Array | undefined,
  delta: CausalRecord | undefined,
): void {
  if (collections.isTracked(key)) {
    const recordBefore = typeof before === "object" ? recordBytesOf(before) : before;
    collections.onRow(now, partition, key, recordBefore, row && recordBytesOf(row), delta);
  } else if (isMarked(before) || isMarked(row) || before === DAMAGED) {
    // The repair of a damaged header may restore a version without the marker.
    collections.checkMarker(now, partition, key);
  }
}

function isMarked(row: RowRead): boolean {
  return typeof row === "object" && isMarkedRow(row);
}

/** Merges the record of a single other node. */
export function mergeCopy(
  node: StoreDeps,
  partition: number,
  key: Key,
  record: Uint8Array,
  isTransfer = false,
): ReturnType<ReplicaHandler["repair"]> {
  // Only a bucket move writes a copy. That of another replica may lack what this one has received.
  if (node.layout.partitioner.isMisplaced(partition, key)) return "merged";
  if (node.logs.hasLogs && node.replica.recordBytes(partition, key) === DAMAGED) {
    node.logs.recovery.onRowLost(node.now, partition);
  }
  return node.replicaHandler.repair(partition, key, record, isTransfer);
}

/** Like `mergeCopy`, for the rows of a block. */
function storeBlock(
  node: StoreDeps,
  rows: readonly AddressedRecord[],
  isTransfer: boolean,
  done: OnBlockStored,
): void {
  const { partitioner } = node.layout;
  node.replica.storeBlock(rows, {
    needsMerge: ({ partition, key }) =>
      partitioner.isMisplaced(partition, key) ||
      (!isTransfer && node.journals.appender.covers(key)),
    // A malformed record counts as merged, because its source has no usable copy of it either.
    merge: ({ partition, key, record }) =>
      mergeCopy(node, partition, key, record, isTransfer) !== "rejected",
    barrier: BARRIER_WRITE,
    done,
  });
}

/** Writes a row that has no record. */
function persist(node: StoreDeps, write: RowWrite, onCompleted: OnCompleted): void {
  node.deps.effects.persist([write], node.completions.tokenFor({ onCompleted }));
}

/**
 * Whether an expired value can be removed without these members. They must not be the only ones
 * that know of a longer TTL.
 */
export function canExpireWithout(node: StoreDeps, key: Key, absent: readonly NodeId[]): boolean {
  if (absent.length === 0) return true;
  const { layout } = node;
  const [bucket, partition] = [bucketOf(key), layout.partitioner.of(key)];
  const owners = layout.owners(partition);
  // Rule G16: An owner that knows of a longer TTL must take part, so that it can block the key.
  if (2 * owners.filter((id) => absent.includes(id)).length >= owners.length) return false;
  const sets = copysetsOf(layout, bucket, node.deps.config.w, partition);
  return neededMembers(sets, absent, replacedMembers(layout)).length === 0;
}

/** A member that has lost data cannot tell which writes it has shared with the absent ones. */
export function canMoveWithout(
  node: StoreDeps,
  bucket: string,
  absent: readonly NodeId[],
): boolean {
  const { layout } = node;
  const { recovery } = node.logs;
  const unsafe = partitionsWhere(layout, (each) => {
    const owners = layout.owners(each);
    const { length } = owners.filter((id) => absent.includes(id));
    return 2 * length >= owners.length || node.layouts.isRefilling(each);
  });
  if (unsafe.length > 0 || (recovery.usesLogs && recovery.lost().length > 0)) return false;
  const sets = copysetsOf(layout, bucket, node.deps.config.w);
  return neededMembers(sets, absent, replacedMembers(layout)).length === 0;
}
