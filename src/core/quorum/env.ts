/**
 * The environment that all operations of a coordinator share, and the narrow interfaces through
 * which they use other components. Plans, each kind of bucket and routing extend it with their own
 * members. The coordinator imports neither the replica nor membership; `node/subsystems.ts`
 * connects them.
 */
import type { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { RatioBudget } from "../base/ratio-budget.ts";
import type { SipKey } from "../base/hashes/siphash.ts";
import type { WallTime } from "../base/wall-time.ts";
import type { CausalContext } from "../model/causality/context.ts";
import type { CausalRecord } from "../model/causality/record.ts";
import type { Collection, RowLimits } from "../model/crdt/collection.ts";
import type { Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Fallbacks } from "../model/ring/fallbacks.ts";
import type { NodeConfig } from "../protocol/config.ts";
import type { Effects } from "../protocol/effects.ts";
import type { ReplicationMessage, RejectReason, RowDelta } from "../protocol/messages.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { LocalPage } from "../protocol/range-page.ts";
import type { RangeQuery } from "../protocol/range.ts";
import type { Failed } from "../protocol/outcomes.ts";
import type { IndexLookup } from "../protocol/messages.ts";
import type { RequestTiming } from "../protocol/request-timing.ts";
import type { ClientRequest } from "../protocol/requests.ts";
import type { DAMAGED } from "../storage/engine.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import type { Overwrite, ValueWrite } from "../model/causality/simple-overwrite.ts";
import type { TimerEnv } from "./request-timer.ts";

/** This node's view of its peers' availability and latency, used to choose replicas. */
export interface Liveness {
  isConnected(node: NodeId): boolean;
  /** The generation of the last connection, or 0 if there has been none since this node's start. */
  generationOf(node: NodeId): number;
  /**
   * Whether the node or its disk is slow. It then coordinates or acts as a fallback only as a last
   * resort.
   */
  isDegraded(node: NodeId): boolean;
  /** Whether the node has responded since it last missed a forwarded request, a hint or a ping. */
  isResponsive(node: NodeId): boolean;
  /** Whether the cluster has declared the node dead, or the node has left. */
  isDown(node: NodeId): boolean;
  /** See `silence.ts`. A silent node is unresponsive, even if its own messages still arrive. */
  isSilent(node: NodeId): boolean;
  setSilent(node: NodeId, isSilent: boolean): void;
  /** Whether the node is responsive and not degraded. */
  isHealthy(node: NodeId): boolean;
  /** The expected response time. Nodes with a lower cost are queried first. */
  cost(node: NodeId): number;
  /** The recent mean response time. */
  latencyMs(node: NodeId): number;
  /** The time of the last response, or Infinity. The mean lags after a start or a fault. */
  lastLatencyMs(node: NodeId): number;
  onRequestSent(node: NodeId): void;
  onResponse(node: NodeId, elapsedMs: number): void;
  /**
   * Records that the node was alive at or after `at`, because it responded to a message sent then.
   */
  onConfirmed(node: NodeId, at: Instant): void;
  /** Whether the node is known to have been alive at or after `at`. */
  isConfirmedSince(node: NodeId, at: Instant): boolean;
  /** Records that the coordinator stopped waiting for the node's response. */
  onAbandoned(node: NodeId, elapsedMs: number): void;
  /** Records a response that is not timed, such as one that arrived after its operation ended. */
  onLateResponse(node: NodeId): void;
  /** Records that the node did not respond to a fallback request or a ping. */
  onUnresponsive(node: NodeId): void;
  /** Like `onAbandoned`, for a request that used up its whole timeout. */
  onTimeout(node: NodeId, elapsedMs: number): void;
  /** Like `onResponse`, for a replica read. */
  onRead(node: NodeId, elapsedMs: number): void;
  /** The 95th percentile of the node's read latency, or Infinity if unknown. */
  p95Ms(node: NodeId): number;
}

/** As implemented by `ReplicaLatencies`. */
export interface Latencies {
  costOf(now: Instant, peer: NodeId): number;
  onResponse(now: Instant, peer: NodeId, phase: "read" | "write", elapsedMs: number): void;
}

/** The size limit of a bucket, as implemented by `LimitedBucket`. */
export interface BucketLimit {
  /** Returns the failure of a write that the limit does not allow. */
  check(
    request: ClientRequest,
    partition: number,
    uncommittedKeys?: number,
    uncommittedBytes?: number,
  ): Failed | undefined;
  /**
   * Like `check`, for a write that reaches the rows later. It counts for further reservations until
   * the returned function is called, once.
   */
  reserve(request: ClientRequest, partition: number): Failed | (() => void) | undefined;
  /** Whether this write must wait for eviction. */
  mustWait(request: ClientRequest): boolean;
  /** Calls `resume` when the write may run. Returns a function that cancels the wait. */
  wait(now: Instant, request: ClientRequest, resume: (now: Instant) => void): () => void;
}

export interface LocalJournals {
  /** Whether any journal records the writes of the key. */
  covers(key: Key): boolean;
  /** Whether the journal of the key's bucket is on. */
  hasFeed(key: Key): boolean;
  /** Returns the stamp for the messages of a write. See `JournalEntry.stamp`. */
  stampOf(now: Instant, startedAt: Instant | undefined): number;
}

export interface LocalUniqueIndexes {
  /** Returns the keys that may match the lookup, or undefined if this node cannot tell. */
  holdersOf(partition: number, lookup: IndexLookup): readonly Key[] | undefined;
}

export interface LocalSizeLimits {
  of(key: Key): BucketLimit | undefined;
  /** Like `of`, for all buckets that a request writes. */
  ofWrite(request: ClientRequest): BucketLimit | undefined;
  /** Records that a client has read the key. */
  onUse(now: Instant, key: Key): void;
}

export interface LocalRow {
  readonly reservedEpoch: number;
  readonly record: CausalRecord;
}

export interface RowId {
  readonly partition: number;
  readonly key: Key;
}

/**
 * A record and its encoding, which is computed once and used for the row, the digest and the wire.
 */
export interface EncodedRecord {
  readonly record: CausalRecord;
  readonly bytes: Uint8Array;
}

/** The node and the request that get the result of a write, or the write of a direct commit. */
export type StoreWaiter =
  | { readonly to: NodeId; readonly id: number; readonly stamp?: number }
  | { onDurable(now: Instant): void };

/** This node's replica role, as implemented by `Replica`. */
export interface LocalReplica {
  prefetch(rows: readonly RowId[]): void;
  load(partition: number, key: Key, known?: CausalRecord): LocalRow | typeof DAMAGED;
  recordBytes(partition: number, key: Key): Uint8Array | undefined | typeof DAMAGED;
  digest(partition: number, key: Key): RecordDigest | typeof DAMAGED;
  page(prefix: RowId, query: RangeQuery, wallMs: number): LocalPage | typeof DAMAGED;
  nextDot(
    key: Key,
    row: LocalRow,
    context: CausalContext | undefined,
  ): { readonly epoch: number; readonly n: number } | undefined;
  isBlockedByFullDisk(key: Key): boolean;
  planOverwrite(rowId: RowId, put: ValueWrite, pending?: Overwrite): Overwrite | undefined;
  storeOverwrite(rowId: RowId, overwrite: Overwrite, waiter: StoreWaiter): boolean;
  /** Whether a full disk has rejected the last write. Its waiter learns that only later. */
  readonly wasRejected: boolean;
  storeRows(
    partition: number,
    changes: readonly RowChange[],
    waiter: StoreWaiter,
  ): readonly RowDelta[] | RejectReason;
  receiveRows(
    partition: number,
    rows: readonly RowDelta[],
    waiter: StoreWaiter,
  ): RejectReason | "malformed" | undefined;
  repair(rowId: RowId, incoming: EncodedRecord): boolean;
}

/** This node's state of one large collection, as implemented by `LoadedCollection`. */
export interface LocalCollection {
  readonly isDamaged: boolean;
  readonly rollbacks: number;
  readonly clearings: number;
  unconfirmed: readonly RowChange[];
  syncedIn: { readonly term: object; readonly generation: number } | undefined;
  enqueue(now: Instant, request: (now: Instant, index: Collection) => void): void;
  index(now: Instant): Collection | undefined;
  digest(): RecordDigest | undefined;
  lock(until: Instant): void;
  unlock(now: Instant): void;
  indexSlice(): boolean;
  verify(row: number): boolean;
  resetDamagedRows(): void;
}

/** The large collections of this node, as implemented by `Collections`. */
export interface LocalCollections {
  readonly rowLimits: RowLimits;
  /** See `CollectionsConfig.sliceRows`. */
  readonly sliceRows: number;
  hasChunks(now: Instant, partition: number, key: Key): boolean;
  hasUnmarkedChunks(partition: number, key: Key): boolean;
  use(now: Instant, partition: number, key: Key): LocalCollection;
  loaded(key: Key): LocalCollection | undefined;
  sync(
    now: Instant,
    collection: LocalCollection,
    peer: NodeId,
    waiter: (now: Instant, isSynced: boolean) => void,
  ): void;
  isSyncSlow(collection: LocalCollection, peer: NodeId): boolean;
}

/** The start time, deadline and size of an admitted request. */
export interface RequestSpan {
  readonly request: ClientRequest;
  readonly runsAt: Instant;
  readonly deadlineAt: Instant;
  readonly bytes: number;
  /** The number of later commands of a run for which the node had room. */
  readonly laterCount?: number;
}

/** The fields of an admitted request that a restart can change. */
export interface RequestChanges {
  readonly needsIndex?: true;
  readonly runsHere?: boolean;
  readonly needsLeader?: true;
  readonly isInDoubt?: true;
  readonly skipsStall?: boolean;
  readonly runsAlone?: true;
  readonly startedAt?: Instant;
  readonly runsAt?: Instant;
  readonly deadlineAt?: Instant;
}

/** The keys of which an operation may hold old records. Without `keys`, it is any key. */
export interface HeldKeys {
  readonly partition: number;
  readonly keys: readonly Key[] | undefined;
}

export interface CoordinatorEnv extends TimerEnv {
  /** This node's part of an actor. The other part is the actor epoch of the dot. */
  readonly identity: { readonly high: number; readonly low: number };
  readonly config: NodeConfig;
  readonly secret: SipKey;
  readonly effects: Effects<ReplicationMessage>;
  readonly liveness: Liveness;
  readonly latencies: Latencies;
  readonly localReplica: LocalReplica;
  readonly journals: LocalJournals;
  readonly indexes: LocalUniqueIndexes;
  readonly sizeLimits: LocalSizeLimits;
  readonly collections: LocalCollections;
  readonly fallbacks: Fallbacks;
  readonly deadlines: DeadlineWheel;
  /** The budget for hedged reads. */
  readonly hedges: RatioBudget;
  /** Whether the node is too busy to hedge reads. */
  readonly isBusy: boolean;
  layout(): Layout;
  /** The wall clock that determines which values have expired on this node. */
  readonly wall: WallTime;
  /** Whether too many operations are open. If so, operations close as soon as they respond. */
  readonly hasTooManyOpen: boolean;
  readonly openCount: number;
  gcEpoch(): number;
  nextId(): number;
  /**
   * Starts an operation that does part of another's work. It receives responses under its own ID,
   * but is not a request, so it must end with `retire`.
   */
  startPart(now: Instant, part: { start(now: Instant): void }): void;
  /**
   * Routes the request again under the current layout and a new ID, with these changes. A write
   * that has sent rows goes on from there.
   */
  restart(now: Instant, id: number, changes?: RequestChanges): void;
  /** Removes an operation that waits for no more responses. */
  close(id: number): void;
  /** Records that the operation has responded and no longer counts as in flight. */
  onResponded(now: Instant, request: RequestSpan, timing: RequestTiming): void;
  /** Whether the load allows a read repair now. */
  mayRepair(now: Instant): boolean;
  /** Whether other nodes may have a newer layout than this node. */
  mayBeBehind(): boolean;
  /** Whether the key's bucket refuses new writes, because its move is about to end. */
  refusesWrites(key: Key): boolean;
  /** Whether this node may lack acknowledged writes of the partition, after losing its disk. */
  isRefilling(partition: number): boolean;
}
