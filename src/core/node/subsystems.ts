/**
 * Constructs the subsystems of a node and connects them, because they do not import each other.
 *
 * The constructor lists them in order, and passes each one the earlier subsystems that it holds.
 * The functions below it follow the same order. They add the calls to other subsystems as closures,
 * because these may lead to a subsystem that is constructed later.
 */
import { BackgroundScheduler } from "../base/background-scheduler.ts";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { WallTime } from "../base/wall-time.ts";
import { ClockAgreement } from "../cluster/clocks/clock-agreement.ts";
import { Membership } from "../cluster/membership/membership.ts";
import { membershipEnvelope } from "../cluster/membership/messages.ts";
import { Reachability } from "../cluster/membership/reachability.ts";
import { ClusterLayout } from "../cluster/rebalance/cluster-layout.ts";
import type { ReplacementEnv } from "../cluster/rebalance/replacement/replacer.ts";
import { BARRIER_WRITE } from "../cluster/rebalance/system-rows.ts";
import { callOf } from "../commands/command.ts";
import { CHECK_MARKER } from "../commands/keys.ts";
import { OrphanedIntents } from "../cross-partition/orphaned-intents.ts";
import { isReserved } from "../model/buckets/catalogue.ts";
import { CommitLogs } from "../commit-log/commit-logs.ts";
import { partitionRoot } from "../commit-log/agreement.ts";
import { PendingRows } from "../commit-log/pending-rows.ts";
import { ReplyStore } from "../commit-log/reply-store.ts";
import { Handoff } from "../dynamo/handoff/handoff.ts";
import { JournalSubsystem } from "../journal/subsystem.ts";
import { isLocalLevel } from "../model/buckets/level.ts";
import type { CausalContext } from "../model/causality/context.ts";
import type { NodeId } from "../model/node-id.ts";
import type { Layout } from "../model/ring/layout.ts";
import { Completions } from "../protocol/completions.ts";
import { conflictAck, rejected, writeAck } from "../protocol/messages.ts";
import { clientRequest } from "../protocol/requests.ts";
import type { Subsystem } from "../protocol/subsystem.ts";
import { AntiEntropy } from "../repair/anti-entropy/anti-entropy.ts";
import { antiEntropyEnvelope } from "../repair/anti-entropy/messages.ts";
import { TombstoneGc } from "../repair/tombstone-gc/tombstone-gc.ts";
import type { CollectionsEnv } from "../replica/collections/env.ts";
import { Collections } from "../replica/collections/collections.ts";
import {
  type CollectionsConfig,
  DEFAULT_COLLECTIONS_CONFIG,
} from "../replica/collections/config.ts";
import { KeyWatches } from "../replica/key-watch/key-watches.ts";
import { Replica } from "../replica/replica.ts";
import { indexBytesOf, LocalIndexes } from "../replica/secondary-index/local-indexes.ts";
import { SizeLimits } from "../replica/size-limit/size-limits.ts";
import { Coordinator } from "../routing/coordinator.ts";
import { LoadMonitor } from "../routing/load/load-monitor.ts";
import { SlowNodes } from "../routing/load/slow-nodes.ts";
import { DAMAGED, type DiskWriteResult, type RowAddress, type RowRead } from "../storage/engine.ts";
import { hasOtherRecord } from "../storage/row-index.ts";
import { isDeadRow, rowDeadFromMs } from "../storage/row.ts";
import { Pushes } from "../stream/pushes.ts";
import { Streams } from "../stream/streams.ts";
import { dropsExpiredValue } from "./dropped-keys.ts";
import { type HeldInput, HeldInputs } from "./held-inputs.ts";
import { LostKeys } from "./lost-keys.ts";
import type { Message } from "./messages.ts";
import type { NodeDeps } from "./node-deps.ts";
import { Outbox } from "./outbox.ts";
import { PeerEventDispatcher } from "./peer-events.ts";
import { preferredCoordinator } from "./preferred-coordinator.ts";
import { partitionsWhere } from "./quorums.ts";
import { ReplicaHandler } from "./replica-handler.ts";
import { RowLoader } from "./row-loader.ts";
import {
  antiEntropyStore,
  canExpireWithout,
  canMoveWithout,
  collectionStore,
  expiryCutoffMs,
  mergeCopy,
  onCollectionRow,
  tombstoneGcStore,
  transferStore,
} from "./row-stores.ts";

/** Keeps the pings to a peer going. Its owner polls for the verdict. */
const PROBING = { isRelayed: false, largeWriteMs: () => 0, onSilent: (): void => {} };

/** The entries of `Node` for inputs that continue after a wait. */
export interface LateInputs {
  /** Continues with a message that has waited for its layout. */
  readonly admit: (now: Instant, from: NodeId, message: Message) => void;
  /** Continues with inputs that have waited for their rows. */
  readonly runLoaded: (now: Instant, inputs: readonly HeldInput[]) => void;
}

/**
 * The dependencies that most subsystems have. Each one declares those that it uses. The random
 * generator is not among them, because each subsystem needs a fork of its own.
 */
interface SharedDeps extends Omit<NodeDeps, "layout" | "random"> {
  readonly self: NodeId;
  readonly deadlines: DeadlineWheel;
  readonly completions: Completions;
  readonly wall: WallTime;
  readonly now: () => Instant;
  readonly wallMs: () => number;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly isConnected: (peer: NodeId) => boolean;
  readonly isRefilling: (partition: number) => boolean;
  readonly hasLostKeys: (partition: number) => boolean;
  readonly onPeerEpoch: (now: Instant, peer: NodeId, epoch: number) => void;
  readonly gcEpoch: () => number;
  readonly isGcEpochExpired: (from: NodeId, gcEpoch: number) => boolean;
}

export class Subsystems {
  /** The time of the input that is being processed. */
  now: Instant = 0;
  /** See `TimerEnv.inputSource`. */
  inputSource: NodeId | undefined = undefined;
  readonly id: NodeId;
  readonly deps: NodeDeps & { readonly collections: CollectionsConfig };
  readonly shared: SharedDeps;
  readonly deadlines: DeadlineWheel = new DeadlineWheel();
  readonly completions: Completions = new Completions();
  readonly wall: WallTime = new WallTime();
  readonly held: HeldInputs = new HeldInputs(this.deadlines, () => this.coordinator);
  readonly outbox: Outbox;
  /** Schedules all background work, including that of the host. */
  readonly background: BackgroundScheduler;
  readonly lostKeys: LostKeys;
  readonly loader: RowLoader;
  readonly streams: Streams;
  readonly layouts: ClusterLayout;
  readonly membership: Membership;
  readonly clocks: ClockAgreement;
  readonly slowNodes: SlowNodes;
  readonly peers: Reachability;
  readonly keyWatches: KeyWatches;
  readonly journals: JournalSubsystem;
  readonly indexes: LocalIndexes;
  readonly replica: Replica;
  readonly tombstoneGc: TombstoneGc;
  readonly antiEntropy: AntiEntropy;
  readonly sizeLimits: SizeLimits;
  readonly collections: Collections;
  /** Orders the commits of linearizable buckets. */
  readonly logs: CommitLogs;
  readonly handoff: Handoff;
  readonly replicaHandler: ReplicaHandler;
  readonly coordinator: Coordinator;
  readonly orphanedIntents: OrphanedIntents;
  readonly load: LoadMonitor;
  /** The subsystems that have hooks, in the order in which those are called. */
  readonly hooks: readonly Subsystem[];
  readonly peerEvents: PeerEventDispatcher;

  constructor(given: NodeDeps, inputs: LateInputs) {
    // Nodes may share the settings that they are given, and `reconfigure` changes these copies.
    this.deps = {
      ...given,
      config: { ...given.config },
      membership: { ...given.membership },
      antiEntropy: { ...given.antiEntropy },
      tombstoneGc: { ...given.tombstoneGc },
      collections: { ...DEFAULT_COLLECTIONS_CONFIG, ...given.collections },
    };
    this.id = given.id;
    this.shared = sharedDepsOf(this);
    this.outbox = new Outbox(given.effects);
    this.background = new BackgroundScheduler(given.config.backgroundPercentMax / 100);
    this.lostKeys = new LostKeys(given, this.shared.layout);
    this.loader = new RowLoader({ ...this.shared, inputs: this.held, run: inputs.runLoaded });

    // The cluster: its layout, its members, and the transfer of rows between them.
    this.streams = createStreams(this);
    const pushes = createPushes(this, this.streams, this.loader);
    this.layouts = createLayouts(this, this.streams, pushes, inputs);
    this.background.setMemberCount(this.layout.nodes.length);
    this.membership = createMembership(this, this.layouts.current);
    this.clocks = createClocks(this);
    this.slowNodes = createSlowNodes(this);
    this.peers = new Reachability(this.membership, (id) => {
      return this.slowNodes.isDegraded(this.now, id) || this.load.disk.isDegraded(this.now, id);
    });

    // The local rows, and the data that follows their changes.
    this.keyWatches = createKeyWatches(this);
    this.journals = createJournals(this);
    this.indexes = createIndexes(this);
    const pending = new PendingRows((key, added) => {
      this.coordinator.openKeys.onRow(key);
      this.collections.onPending(this.now, key, added);
    });
    this.replica = createReplica(this, this.journals, pending);

    // The background work on those rows.
    this.tombstoneGc = createTombstoneGc(this);
    this.antiEntropy = createAntiEntropy(this, pushes);
    this.sizeLimits = createSizeLimits(this);
    this.collections = createCollections(this, pending);

    // The two protocols, and the requests that use them.
    this.logs = createLogs(this, this.replica, this.layouts, pending);
    this.handoff = createHandoff(this, this.journals, pushes);
    this.replicaHandler = createReplicaHandler(this, this.replica, this.handoff, this.indexes);
    this.coordinator = createCoordinator(this, pending);
    const { steps } = this.coordinator.crossPartition;
    this.orphanedIntents = new OrphanedIntents(this.coordinator, steps, given.rows);
    this.load = createLoadMonitor(this, this.coordinator);

    // The order matters twice. The recovery of the commit logs needs the refill, which starts with
    // the layouts. The coordinator retries operations when a layout or a peer changes, so the
    // members, journals, indexes and logs that they use must have handled that change.
    this.hooks = [
      this.membership,
      this.clocks,
      this.slowNodes,
      this.journals,
      this.indexes,
      this.layouts,
      this.logs,
      this.coordinator,
      this.orphanedIntents,
      this.handoff,
      this.antiEntropy,
      this.tombstoneGc,
      this.sizeLimits,
      this.collections,
      this.keyWatches,
      pushes,
      this.streams,
    ];
    const { membership, peers, hooks: subsystems } = this;
    this.peerEvents = new PeerEventDispatcher({ ...this.shared, membership, peers, subsystems });
  }

  get layout(): Layout {
    return this.layouts.current;
  }

  /** Returns some of the unreadable rows that this node has found and not yet repaired. */
  damagedRows(): readonly RowAddress[] {
    const { layout, id } = this;
    return this.replica.damagedRows.list(
      (partition) => partition < layout.partitionCount && layout.isHolder(id, partition),
    );
  }

  /**
   * Acknowledges or rejects a replica write after the disk has stored it or reported that it is
   * full.
   */
  onStored(
    now: Instant,
    to: NodeId,
    id: number,
    answer: DiskWriteResult,
    conflict?: CausalContext,
  ): void {
    const { effects } = this.outbox;
    const isOwn = to === this.id;
    if (answer === "full") {
      if (isOwn) this.coordinator.onRejected(now, this.id, id, "full");
      else effects.send(to, rejected(id, "full", this.layout.epoch));
    } else if (isOwn) this.coordinator.onWriteAck(now, this.id, id);
    else effects.send(to, conflict ? conflictAck(id, conflict) : writeAck(id));
  }

  /**
   * Whether a message from `from` must be rejected because of its GC epoch. A member that has not
   * completed a handshake is always rejected: the cluster may be in a later GC epoch, and the
   * message may come from the member's previous boot. This does not apply to a sender that is not a
   * member, such as the host when it restores a backup.
   */
  isGcEpochExpired(from: NodeId, gcEpoch: number): boolean {
    if (this.tombstoneGc.isGcEpochExpired(this.now, from, gcEpoch)) return true;
    // Rule G11: A node with a new disk learns the GC epoch only from the handshake.
    return !this.peers.hasConnection(from) && this.layout.node(from) !== undefined;
  }
}

function sharedDepsOf(node: Subsystems): SharedDeps {
  const { id: self, deadlines, completions, wall } = node;
  const isConnected = (peer: NodeId): boolean => node.peers.isConnected(peer);
  return {
    ...node.deps,
    self,
    deadlines,
    completions,
    wall,
    now: () => node.now,
    wallMs: () => wall.ms,
    layout: () => node.layout,
    isUp: isConnected,
    isConnected,
    isRefilling: (partition) => node.layouts.isRefilling(partition),
    hasLostKeys: (partition) => node.lostKeys.affects(partition),
    onPeerEpoch: (now, peer, epoch) => node.layouts.onPeerEpoch(now, peer, epoch),
    gcEpoch: () => node.tombstoneGc.gcEpoch,
    isGcEpochExpired: (from, gcEpoch) => node.isGcEpochExpired(from, gcEpoch),
  };
}

function createStreams(node: Subsystems): Streams {
  return new Streams({
    ...node.shared,
    config: node.deps.rebalance,
    firstId: node.deps.random.fork("streams").integer(2 ** 48),
    hasClients: (now) => node.background.share(now, "transfers") < 1,
  });
}

function createPushes(node: Subsystems, streams: Streams, loader: RowLoader): Pushes {
  return new Pushes({
    ...node.shared,
    streams,
    firstId: node.deps.random.fork("pushes").integer(2 ** 48),
    repeatMs: node.deps.rebalance.repeatMs,
    load: loader.load,
    // A member that is shutting down no longer counts as up, but still delivers its hints.
    hasConnection: (peer) => peer === node.id || node.peers.hasConnection(peer),
  });
}

function createLayouts(
  node: Subsystems,
  streams: Streams,
  pushes: Pushes,
  inputs: LateInputs,
): ClusterLayout {
  return new ClusterLayout({
    ...node.shared,
    // The other subsystems get the current layout from this one, which starts with the given one.
    layout: node.deps.layout,
    generation: () => node.membership.generation,
    config: node.deps.rebalance,
    streams,
    random: node.deps.random.fork("layout"),
    rows: transferStore(node),
    job: node.background.job("transfers"),
    hasLogs: () => node.logs.hasLogs,
    antiEntropy: {
      verifiedAt: (peer) => node.antiEntropy.peerVerifiedAt(peer),
      compareSoon: (now, peer) => node.antiEntropy.onWriteMissed(now, peer),
    },
    replacement: replacementEnv(node),
    onRefilled: (now, partitions, result) => {
      for (const partition of partitions) node.antiEntropy.onRefilled(now, partition);
      node.logs.recovery.onRefilled(now, partitions, result);
    },
    onPeerRefilling: (now, peer) => node.antiEntropy.onPeerRefilling(now, peer),
    moveLog: (now, partition, done) => node.logs.recovery.move(now, partition, done),
    handoffCount: () => node.handoff.hintCount + node.journals.handover.pendingCount,
    pushes,
    writes: {
      hasHints: (bucket) => node.handoff.hasHintsOf(bucket),
      hasOpenWrites: (bucket) =>
        node.coordinator.hasWritesOf(bucket) || node.logs.holdsBucket(bucket),
      hasLostKeys: () =>
        node.deps.rows.hasLostKeys === true &&
        node.layout.ownersEach > 1 &&
        partitionsWhere(
          node.layout,
          (each) => node.layout.isOwner(node.id, each) && node.lostKeys.affects(each),
        ).length > 0,
      isRecovering: () =>
        node.logs.recovery.lost().length > 0 ||
        node.layout.epochs.some((_, each) => node.layouts.isRefilling(each)),
      hasFeed: (key) => node.journals.appender.hasFeed(key),
      canMoveWithout: (bucket, absent) => canMoveWithout(node, bucket, absent),
      merge: (...row) => {
        const { rejectedCount } = node.replica;
        if (mergeCopy(node, ...row, false) === "rejected") return "later";
        return node.replica.rejectedCount === rejectedCount ? "stored" : "full";
      },
      probe: (now, peer) => {
        node.coordinator.silence.watch(now, peer, PROBING);
        return node.peers.isSilent(peer);
      },
      endProbe: (peer) => node.coordinator.silence.unwatch(peer, PROBING),
      completeLog: (now, partition) => node.logs.complete(now, partition),
      ensureTail: (now, partition, since) => node.logs.ensureTail(now, partition, since),
      callFences: ({ newKind }) => {
        // A Dynamo bucket can settle only the resent calls before its fence, so that fence also
        // covers those that have never reached a log.
        const wallMs = newKind?.kind === "dynamo" ? Math.ceil(node.wall.ms) : 0;
        return { logFenceMs: Math.max(node.logs.latestMs, wallMs) };
      },
    },
    onErased: (now) => node.tombstoneGc.searchAgain(now),
    onAdopted: (now, layout, before) => {
      node.background.setMemberCount(layout.nodes.length);
      for (const subsystem of node.hooks) subsystem.onLayout?.(now, layout, before);
      // The messages that were waiting for this layout run once every subsystem has it.
      for (const { from, message } of node.replicaHandler.onLayout()) {
        inputs.admit(now, from, message);
      }
    },
  });
}

function replacementEnv(node: Subsystems): ReplacementEnv {
  const { config, rows, freeBytes } = node.deps;
  return {
    afterMs: () => config.replaceAfterMs,
    freeBytes: () => (rows.isFull === true ? 0 : (freeBytes?.() ?? Infinity)),
    undamaged: () => {
      const { recovery } = node.logs;
      const damaged = new Set(recovery.usesLogs ? recovery.lost() : []);
      for (const { partition } of node.damagedRows()) damaged.add(partition);
      return (each) =>
        !damaged.has(each) && !rows.hasDamagedRows(each) && !node.lostKeys.affects(each);
    },
  };
}

function createMembership(node: Subsystems, layout: Layout): Membership {
  const { deps } = node;
  return new Membership({
    ...node.shared,
    clusterId: deps.layout.clusterId,
    config: deps.membership,
    random: deps.random.fork("membership"),
    members: layout.nodes,
    removed: layout.removed,
    clocks: {
      reading: () => node.wall.reading(node.now),
      onProbed: (now, peer, reading, askedAt) => {
        node.clocks.onProbed(now, peer, reading, askedAt);
        node.slowNodes.onProbed(now, peer, now - askedAt);
      },
    },
    effects: {
      send: (to, payload) => deps.effects.send(to, membershipEnvelope(payload)),
      contact: (address, member) => deps.effects.contact(address, member),
      emit: (event) => node.peerEvents.onMemberEvent(node.now, event),
    },
  });
}

function createClocks(node: Subsystems): ClockAgreement {
  return new ClockAgreement({
    ...node.shared,
    probe: (now, peer) => node.membership.probeClock(now, peer),
    onAgreed: () => node.journals.activation.onTimeAgreed(),
  });
}

function createSlowNodes(node: Subsystems): SlowNodes {
  return new SlowNodes({
    ...node.shared,
    nextId: () => node.coordinator.nextId(),
    isBusy: () => node.deps.isBusy?.() === true,
    hasCrashed: node.deps.epochs.followsCrash,
  });
}

function createKeyWatches(node: Subsystems): KeyWatches {
  return new KeyWatches({
    ...node.shared,
    random: node.deps.random.fork("key-watches"),
    coordinatorOf: (key) => preferredCoordinator(node.layout, key, node.id, node.peers),
  });
}

function createJournals(node: Subsystems): JournalSubsystem {
  return new JournalSubsystem({
    ...node.shared,
    random: node.deps.random.fork("journals"),
    logsOf: (bucket) => {
      const { recovery } = node.logs;
      const hasLostLogs = recovery.usesLogs && recovery.lost().length > 0;
      return { logs: node.logs.progress(bucket), hasLostLogs };
    },
    isClockDisputed: () => node.clocks.waitReason !== undefined,
  });
}

function createIndexes(node: Subsystems): LocalIndexes {
  return new LocalIndexes({
    ...node.shared,
    job: node.background.job("scans"),
    hasLostVotes: (partition, bucket) => {
      const { recovery } = node.logs;
      if (node.logs.lacksIntent(partition, bucket)) return true;
      // A damaged row has not taken the entries that the log has chosen since.
      const isDamaged = node.deps.rows.hasDamagedRows(partition, bucket);
      return recovery.usesLogs && (isDamaged || !recovery.isIntact(partition));
    },
    msSinceSkip: () => node.logs.msSinceSkip(node.now),
    loggedRows: (bucket) => node.logs.unmergedRows(bucket),
  });
}

function createReplica(
  node: Subsystems,
  journals: JournalSubsystem,
  pending: PendingRows,
): Replica {
  const { deps } = node;
  return new Replica({
    ...node.shared,
    identity: deps.actor,
    effects: {
      emit: (event) => deps.effects.emit(event),
      persist: (writes, token) => deps.effects.persist(node.indexes.withIndexRows(writes), token),
    },
    onAwaited: (token) => node.load.disk.onSubmitted(node.now, token),
    onRejected: (now) => {
      for (const subsystem of node.hooks) subsystem.onWriteRejected?.(now);
    },
    journals: journals.appender,
    acknowledger: node,
    recordBytesMax: deps.config.recordBytesMax,
    onDamaged: (partition, key) => {
      if (node.layout.partitioner.isMisplaced(partition, key)) return;
      // Rule M5: A damaged row misses the entries of its log, and its earlier copy lacks them too.
      node.layouts.mover.onWritten(node.now, { partition, key });
      if (node.collections.isTracked(key)) {
        node.collections.onRow(node.now, partition, key, DAMAGED, DAMAGED);
      }
    },
    onRowLost: (partition) => node.logs.recovery.onRowLost(node.now, partition),
    onRow: (rowId, before, row, delta) => {
      const { partition, key } = rowId;
      if (node.layout.partitioner.isMisplaced(partition, key)) return;
      node.layouts.mover.onWritten(node.now, rowId);
      // The collection of a tombstone changes nothing that a plan has seen, so none starts again.
      if (!pending.isMerging && !removesTombstone(before, row)) {
        node.coordinator.openKeys.onRow(key);
      }
      if (before === DAMAGED) {
        node.logs.onRowRepaired(node.now, partition);
        node.layouts.onRowReplaced(node.now, partition);
      }
      onCollectionRow(node.collections, node.now, rowId, before, row, delta);
      node.sizeLimits.of(key)?.onRow(node.now, partition, key, row);
    },
    onWritten: ({ partition, key }, before, after) => {
      const { layout } = node;
      if (layout.partitioner.isMisplaced(partition, key)) return;
      node.tombstoneGc.onRow(node.now, partition, key, before, after);
      if (layout.ownersEach > 1 && hasOtherRecord(before, after)) {
        node.antiEntropy.onChanged(node.now, partition, key);
        if (!removesTombstone(before, after)) node.logs.onRowChanged(partition, key);
      }
      if (after !== before) node.keyWatches.onWritten(key);
      if (isReserved(key)) node.orphanedIntents.schedule(node.now, partition);
    },
    onOwnWrite: (key, before, after) => {
      if (!node.layout.catalogue.notifies("x")) return;
      if (!dropsExpiredValue(before, after, node.wall.ms)) return;
      deps.effects.emit({ kind: "key-dropped", key, cause: "expired" });
    },
  });
}

function createTombstoneGc(node: Subsystems): TombstoneGc {
  return new TombstoneGc({
    ...node.shared,
    config: node.deps.tombstoneGc,
    random: node.deps.random.fork("purge"),
    store: tombstoneGcStore(node),
    job: node.background.job("tombstone-gc"),
    onGcEpoch: (now, oldest) => node.logs.abortBefore(now, oldest),
    renewRequests: (gcEpoch) => node.coordinator.renewBefore(gcEpoch),
    onCollectMissed: (now, peer) => node.antiEntropy.onWriteMissed(now, peer),
  });
}

function createAntiEntropy(node: Subsystems, pushes: Pushes): AntiEntropy {
  const { deps } = node;
  return new AntiEntropy({
    ...node.shared,
    pushes,
    config: deps.antiEntropy,
    random: deps.random.fork("repair"),
    store: antiEntropyStore(node),
    job: node.background.job("anti-entropy"),
    effects: {
      send: (to, payload) => deps.effects.send(to, antiEntropyEnvelope(payload)),
      emit: (event) => deps.effects.emit(event),
    },
    isUrgent: (partition) => node.logs.needsRepair(partition),
    onCompared: (...comparison) => node.lostKeys.onCompared(...comparison),
    onRepaired: (partition, asOf) => node.sizeLimits.onRepaired(partition, asOf),
  });
}

function createSizeLimits(node: Subsystems): SizeLimits {
  const { deps } = node;
  return new SizeLimits({
    ...node.shared,
    secret: { high: deps.secret.k0Hi ^ deps.actor.high, low: deps.secret.k1Lo ^ deps.actor.low },
    job: node.background.job("scans"),
    isResponsive: (peer) => node.peers.isResponsive(peer),
    hasHintsFor: (peer) => node.handoff.hasHintsFor(peer),
    hasRows: (partition) => deps.rows.keyspaces(partition).size > 0,
    deadFromMs: rowDeadFromMs,
    indexBytesOf,
    contextOf: (partition, key) => {
      const row = node.replica.load(partition, key);
      return row === DAMAGED || row.record.isTombstone ? undefined : row.record.context;
    },
    hasCapacity: (now) => node.coordinator.capacity.admits(now),
    delete: (now, key, context, isWanted, done) => {
      const settings = node.layout.catalogue.of(key);
      const { isLinearizable } = node.layout.catalogue.rulesOf(key);
      // Writes wait for eviction, so it must not wait for another region if they do not.
      const r = isLocalLevel(settings?.w) ? "local-quorum" : "default";
      // Eviction must keep up with writes at any level, so it needs only the local replica.
      const w = context === undefined || isLinearizable ? r : "one";
      const wallMs = node.wall.ms;
      const request = clientRequest({ operation: "delete", key, r, w, wallMs });
      node.coordinator.requestInternal(now, request, {
        context,
        isWanted,
        onOutcome: (at, outcome) => {
          const isEvicted = outcome.kind === "deleted" && outcome.existed;
          if (isEvicted && node.layout.catalogue.notifies("e")) {
            deps.effects.emit({ kind: "key-dropped", key, cause: "evicted" });
          }
          done(at, outcome.kind === "deleted");
        },
      });
    },
  });
}

function createCollections(node: Subsystems, pending: PendingRows): Collections {
  const env: CollectionsEnv = {
    ...node.shared,
    pending,
    config: node.deps.collections,
    store: collectionStore(node),
    job: node.background.job("scans"),
    canExpireWithout: (key, absent) => canExpireWithout(node, key, absent),
    expiryCutoffMs: () => Math.floor(expiryCutoffMs(node.wall)),
    send: (to, payload) => node.deps.effects.send(to, { kind: "collection", payload }),
    normalize: (now, key, asOfMs, r, done) => {
      const { catalogue } = node.layout;
      const { isLinearizable } = catalogue.rulesOf(key);
      const reading = isLinearizable ? {} : { r, pr: r };
      const request = clientRequest({
        operation: "mutate",
        key,
        body: callOf(CHECK_MARKER, undefined),
        wallMs: asOfMs,
        ...reading,
      });
      node.coordinator.requestInternal(now, request, { context: undefined, onOutcome: done });
    },
  };
  return new Collections(env, node.deps.random.fork("collections"));
}

function createLogs(
  node: Subsystems,
  replica: Replica,
  layouts: ClusterLayout,
  pending: PendingRows,
): CommitLogs {
  return new CommitLogs({
    ...node.shared,
    replyStore: new ReplyStore(node.deadlines, node.deps.replyBytesMax),
    sliceRows: node.deps.collections.sliceRows,
    replica,
    hasLaterLayout: () => layouts.isBehind,
    storeDirect: (...commit) => replica.storeDirect(...commit),
    pending,
    random: node.deps.random.fork("commit-logs"),
    refill: layouts,
    rootOf: (partition) => {
      if (layouts.isRefilling(partition) || node.lostKeys.affects(partition)) return undefined;
      return partitionRoot(node.deps.rows, partition, node.layout.epochOf(partition));
    },
    onResponse: (peer) => node.coordinator.silence.onResponse(peer),
    stamp: (now) => node.journals.appender.stampOf(now, now),
    storeHint: (now, rows, target) => node.handoff.storeLocalHint(now, rows, target, now),
    onHeld: (now, held) => node.coordinator.crossPartition.steps.watch(now, held),
    isBackedUp: () => node.journals.appender.isBackedUp,
    onLogged: (partition, key) => node.tombstoneGc.onHeld(partition, key),
  });
}

function removesTombstone(before: RowRead, after: RowRead): boolean {
  return after === undefined && typeof before === "object" && isDeadRow(before, 0);
}

function createHandoff(node: Subsystems, journals: JournalSubsystem, pushes: Pushes): Handoff {
  return new Handoff({
    ...node.shared,
    random: node.deps.random.fork("handoff"),
    pushes,
    repairedAt: (peer) => node.antiEntropy.peerVerifiedAt(peer),
    onWriteMissed: (now, peer) => node.antiEntropy.onWriteMissed(now, peer),
    onHintStored: (key) => node.tombstoneGc.onHeld(node.layout.partitioner.of(key), key),
    job: node.background.job("hints"),
    journals: journals.appender,
    onStored: (now, to, id, answer) => node.onStored(now, to, id, answer),
    reconcileLayouts: (now, peer) => node.layouts.reconcile(now, peer),
    receiveBlock: (rows, done) => node.replica.receiveBlock(rows, BARRIER_WRITE, done),
  });
}

function createReplicaHandler(
  node: Subsystems,
  replica: Replica,
  handoff: Handoff,
  indexes: LocalIndexes,
): ReplicaHandler {
  return new ReplicaHandler({
    ...node.shared,
    effects: node.outbox.effects,
    replica,
    background: node.background,
    handoff,
    indexes,
    hasUnmarkedChunks: (partition, key) => node.collections.hasUnmarkedChunks(partition, key),
    hasExpired: (remainingMs) => node.load.hasExpired(node.now, remainingMs),
  });
}

/** The coordinator holds nearly all of the earlier subsystems. */
function createCoordinator(node: Subsystems, pending: PendingRows): Coordinator {
  return new Coordinator({
    ...node.shared,
    liveness: node.peers,
    localReplica: node.replica,
    hints: node.handoff,
    journals: node.journals.appender,
    indexes: node.indexes,
    sizeLimits: node.sizeLimits,
    collections: node.collections,
    logs: node.logs,
    pending,
    identity: node.deps.actor,
    checkSpace: node.deps.checkSpace,
    random: node.deps.random,
    effects: node.outbox.effects,
    scheduler: node.background,
    onSlowPong: (now, peer, ms) => node.slowNodes.onProbed(now, peer, ms),
    mayRepair: (now) => node.load.pressure.mayRepair(now),
    mayBeBehind: () => node.layouts.mayBeBehind(),
    refusesWrites: (key) => node.layouts.mover.refusesWrites(key),
    heldRequests: () => node.held.requestCount,
    inputSource: () => node.inputSource,
  });
}

function createLoadMonitor(node: Subsystems, coordinator: Coordinator): LoadMonitor {
  return new LoadMonitor(coordinator.capacity, node.background, {
    ...node.shared,
    probeWrite: BARRIER_WRITE,
    isFull: () => node.deps.rows.isFull === true,
    replicas: () => node.layout.ownersEach,
    members: () => node.layout.nodes.map(({ id }) => id),
  });
}
