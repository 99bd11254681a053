/**
 * Constructs the subsystems of a node and connects them, because they do not import each other.
 * `Node` adds the inputs. A host reads reports directly from the public subsystems.
 */
import { DeadlineWheel } from "../base/deadlines.ts";
import type { CausalContext } from "../model/causality/context.ts";
import type { Instant } from "../base/instant.ts";
import { WallTime } from "../base/wall-time.ts";
import { ClockAgreement } from "../cluster/clocks/clock-agreement.ts";
import { Membership } from "../cluster/membership/membership.ts";
import { membershipEnvelope } from "../cluster/membership/messages.ts";
import { Reachability } from "../cluster/membership/reachability.ts";
import { ClusterLayout } from "../cluster/rebalance/cluster-layout.ts";
import { BARRIER_WRITE } from "../cluster/rebalance/system-rows.ts";
import { bucketOf, type Key } from "../model/keys/key.ts";
import { replacedMembers } from "../cluster/rebalance/replacement/replacement-decision.ts";
import { copysetsOf, neededMembers } from "../model/ring/copysets.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import { Completions } from "../protocol/completions.ts";
import type { Effects } from "../protocol/effects.ts";
import type { DropReason } from "../protocol/events.ts";
import { conflictAck, rejected, writeAck } from "../protocol/messages.ts";
import { type PartitionRoot, partitionRoot } from "../commit-log/partition-root.ts";
import { PendingRows } from "../commit-log/pending-rows.ts";
import type { Subsystem } from "../protocol/subsystem.ts";
import { BackgroundScheduler } from "../base/background-scheduler.ts";
import { LoadMonitor } from "../routing/load/load-monitor.ts";
import { SlowNodes } from "../routing/load/slow-nodes.ts";
import { hasOtherRecord } from "../storage/row-index.ts";
import type { AntiEntropy } from "../repair/anti-entropy/anti-entropy.ts";
import type { Collections } from "../replica/collections/collections.ts";
import { ReplyStore } from "../commit-log/reply-store.ts";
import { Coordinator } from "../routing/coordinator.ts";
import { Handoff } from "../dynamo/handoff/handoff.ts";
import { JournalSubsystem } from "../journal/subsystem.ts";
import { KeyWatches } from "../replica/key-watch/key-watches.ts";
import { Replica } from "../replica/replica.ts";
import { LocalIndexes } from "../replica/secondary-index/local-indexes.ts";
import type { SizeLimits } from "../replica/size-limit/size-limits.ts";
import type { TombstoneGc } from "../repair/tombstone-gc/tombstone-gc.ts";
import { DAMAGED, type DiskWriteResult, type RowAddress } from "../storage/engine.ts";
import { createCollections, isCollectionRow, onCollectionRow } from "./collection-wiring.ts";
import {
  createTombstoneGc,
  createAntiEntropy,
  createSizeLimits,
  type BackgroundDeps,
  type RowAccess,
  transferStore,
} from "./background-wiring.ts";
import { PeerEventDispatcher } from "./peer-events.ts";
import { dropsExpiredValue } from "./dropped-keys.ts";
import type { CoreEvent } from "./events.ts";
import type { Message } from "./messages.ts";
import { LostKeys } from "./lost-keys.ts";
import {
  type CollectionsConfig,
  DEFAULT_COLLECTIONS_CONFIG,
} from "../replica/collections/config.ts";
import type { CoreSettings, NodeDeps } from "./node-deps.ts";
import { preferredCoordinator } from "./preferred-coordinator.ts";
import { Outbox } from "./outbox.ts";
import { type HeldInput, HeldInputs, type HeldRequest } from "./held-inputs.ts";
import { AdmissionGate } from "./admission-gate.ts";
import { RowLoader } from "./row-loader.ts";
import { ReplicaHandler } from "./replica-handler.ts";
import { CommitLogs } from "../commit-log/commit-logs.ts";
import type { AddressedRecord } from "../stream/block.ts";
import type { OnBlockStored } from "../stream/stream-receiver.ts";
import { Pushes } from "../stream/pushes.ts";
import { Streams } from "../stream/streams.ts";
import type { ReplacementEnv } from "../cluster/rebalance/replacement/replacer.ts";
import { partitionsWhere } from "./quorums.ts";

/** Keeps the pings to a peer going. Its owner polls for the verdict. */
const PROBING = { isRelayed: false, largeWriteMs: () => 0, onSilent: (): void => {} };

export abstract class Subsystems {
  readonly id: NodeId;
  generation: number;
  /** Schedules all background work, including that of the host. */
  readonly background: BackgroundScheduler;
  protected readonly effects: Effects<Message, CoreEvent>;
  protected readonly outbox: Outbox;
  protected readonly deadlines: DeadlineWheel = new DeadlineWheel();
  protected readonly completions: Completions = new Completions();
  readonly membership: Membership;
  readonly peers: Reachability;
  readonly antiEntropy: AntiEntropy;
  readonly tombstoneGc: TombstoneGc;
  readonly sizeLimits: SizeLimits;
  readonly collections: Collections;
  protected readonly keyWatches: KeyWatches;
  readonly #lostKeys: LostKeys;
  readonly deps: Pick<NodeDeps, "config" | "rows" | "epochs">;
  protected readonly held: HeldInputs = new HeldInputs(this.deadlines, () => this.coordinator);
  protected readonly gate: AdmissionGate;
  protected readonly loader: RowLoader;
  readonly journals: JournalSubsystem;
  protected readonly indexes: LocalIndexes;
  protected readonly replica: Replica;
  readonly handoff: Handoff;
  /** Orders the commits of linearizable buckets. */
  readonly logs: CommitLogs;
  protected readonly replicaHandler: ReplicaHandler;
  readonly coordinator: Coordinator;
  readonly load: LoadMonitor;
  readonly slowNodes: SlowNodes;
  protected readonly peerEvents: PeerEventDispatcher;
  readonly wall: WallTime = new WallTime();
  readonly clocks: ClockAgreement;
  readonly streams: Streams;
  readonly #pushes: Pushes;
  readonly layouts: ClusterLayout;
  protected readonly subsystems: readonly Subsystem[];
  readonly #pending: PendingRows = new PendingRows((key, added) => {
    this.coordinator.openKeys.onRow(key);
    this.collections.onPending(this.now, key, added);
  });
  readonly #rowAccess: RowAccess = {
    replica: () => this.replica,
    persist: (write, onCompleted) => {
      this.effects.persist([write], this.completions.tokenFor({ onCompleted }));
    },
    loadScan: (partition, from, limit) => this.loader.loadScan(partition, from, limit),
    load: (keys) => this.loader.load(keys),
    canExpireWithout: (key, absent) => this.#canExpireWithout(key, absent),
    completeLog: (now, partition) => this.logs.complete(now, partition),
    hasHint: (partition, key, ignored) =>
      this.handoff.hasHint(partition, key, ignored) ||
      this.logs.holds(partition, key) ||
      this.layouts.misplaced.mayHave(bucketOf(key)),
    mergeCopy: (partition, key, record, isTransfer) => {
      if (this.layout.partitioner.isMisplaced(partition, key)) {
        return this.layouts.mover.store(partition, key, record) ? "merged" : "rejected";
      }
      if (this.logs.hasLogs && this.replica.recordBytes(partition, key) === DAMAGED) {
        this.logs.recovery.onRowLost(this.now, partition);
      }
      return this.replicaHandler.repair(partition, key, record, isTransfer);
    },
    storeBlock: (rows, isTransfer, done) => this.#storeBlock(rows, isTransfer, done),
    hasHintsFor: (peer) => this.handoff.hasHintsFor(peer),
    onVisit: (partition, key, row) => {
      if (isCollectionRow(key, row)) this.collections.checkMarker(this.now, partition, key);
    },
    hasCommitFeed: (key) => this.journals.appender.hasCommitFeed(key),
    coordinator: () => this.coordinator,
    wallMs: () => this.wall.ms,
    confirmedWallMs: () => this.wall.confirmedMs,
  };
  protected readonly settings: CoreSettings & { readonly collections: CollectionsConfig };
  /** The time of the input that is being processed. */
  protected now: Instant = 0;
  /** See `TimerEnv.inputSource`. */
  protected inputSource: NodeId | undefined = undefined;

  constructor(given: NodeDeps) {
    // Nodes may share the objects that they are given, and `reconfigure` changes these.
    this.settings = {
      config: { ...given.config },
      membership: { ...given.membership },
      antiEntropy: { ...given.antiEntropy },
      tombstoneGc: { ...given.tombstoneGc },
      collections: { ...DEFAULT_COLLECTIONS_CONFIG, ...given.collections },
    };
    const deps = { ...given, ...this.settings };
    this.id = deps.id;
    this.generation = deps.generation;
    this.outbox = new Outbox(deps.effects);
    this.effects = this.outbox.effects;
    this.background = new BackgroundScheduler(deps.config.backgroundPercentMax / 100);
    this.streams = this.#createStreams(deps);
    this.#pushes = this.#createPushes(deps);
    this.layouts = this.#createLayouts(deps);
    this.background.setMemberCount(this.layout.nodes.length);
    this.membership = this.#createMembership(deps);
    this.clocks = this.#createClocks();
    this.slowNodes = this.#createSlowNodes(deps);
    this.peers = new Reachability(this.membership, (id) => {
      return this.slowNodes.isDegraded(this.now, id) || this.load.disk.isDegraded(this.now, id);
    });
    this.keyWatches = this.#createKeyWatches(deps);
    this.#lostKeys = new LostKeys(deps, () => this.layout);
    this.deps = deps;
    this.gate = this.#createGate(deps);
    this.loader = this.#createLoader(deps);
    this.journals = this.#createJournals(deps);
    this.indexes = this.#createIndexes(deps);
    this.replica = this.#createReplica(deps);
    this.tombstoneGc = createTombstoneGc(deps, this.#backgroundDeps(), (now, peer) => {
      this.antiEntropy.onWriteMissed(now, peer);
    });
    this.antiEntropy = this.#createAntiEntropy(deps);
    this.sizeLimits = createSizeLimits(deps, this.#backgroundDeps());
    this.collections = this.#createCollections(deps);
    this.logs = this.#createLogs(deps);
    this.handoff = this.#createHandoff(deps);
    this.replicaHandler = this.#createHandler(deps);
    this.coordinator = this.#createCoordinator(deps);
    this.load = this.#createLoadMonitor(deps);
    // The order matters twice. The recovery of the commit logs needs the refill, which starts with
    // the layouts. The coordinator retries operations when a layout or a peer changes, so the
    // members, journals, indexes and logs that they use must have handled that change.
    this.subsystems = [
      this.membership,
      this.clocks,
      this.slowNodes,
      this.journals,
      this.indexes,
      this.layouts,
      this.logs,
      this.coordinator,
      this.handoff,
      this.antiEntropy,
      this.tombstoneGc,
      this.sizeLimits,
      this.collections,
      this.keyWatches,
      this.#pushes,
      this.streams,
    ];
    this.peerEvents = new PeerEventDispatcher({
      effects: deps.effects,
      membership: this.membership,
      peers: this.peers,
      subsystems: this.subsystems,
    });
  }

  /** Handles a message as soon as its rows are in memory. */
  protected abstract admit(now: Instant, from: NodeId, message: Message): void;
  /** Continues with a request that has waited at the gate. */
  protected abstract runHeld(now: Instant, input: HeldRequest): void;
  /** Continues with inputs that have waited for their rows. */
  protected abstract runLoaded(now: Instant, inputs: readonly HeldInput[]): void;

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
    const isOwn = to === this.id;
    if (answer === "full") {
      if (isOwn) this.coordinator.onRejected(now, this.id, id, "full");
      else this.effects.send(to, rejected(id, "full", this.layout.epoch));
    } else if (isOwn) this.coordinator.onWriteAck(now, this.id, id);
    else this.effects.send(to, conflict ? conflictAck(id, conflict) : writeAck(id));
  }

  /**
   * Whether a message from `from` must be rejected because of its GC epoch. A member that has not
   * completed a handshake is always rejected: the cluster may be in a later GC epoch, and the
   * message may come from the member's previous boot. This does not apply to a sender that is not a
   * member, such as the host when it restores a backup.
   */
  protected isGcEpochExpired(from: NodeId, gcEpoch: number): boolean {
    if (this.tombstoneGc.isGcEpochExpired(this.now, from, gcEpoch)) return true;
    return !this.peers.hasConnection(from) && this.layout.node(from) !== undefined;
  }

  protected drop(from: NodeId, reason: DropReason): void {
    this.effects.emit({ kind: "message-dropped", from, reason });
  }

  /** Notifies every subsystem of a new layout, then replays messages that were waiting for it. */
  #onLayout(now: Instant, layout: Layout, before: Layout): void {
    this.background.setMemberCount(layout.nodes.length);
    for (const subsystem of this.subsystems) subsystem.onLayout?.(now, layout, before);
    for (const { from, message } of this.replicaHandler.onLayout()) this.admit(now, from, message);
  }

  /**
   * Whether an expired value can be removed without these members. They must not be the only ones
   * that know of a longer TTL.
   */
  #canExpireWithout(key: Key, absent: readonly NodeId[]): boolean {
    if (absent.length === 0) return true;
    const { layout } = this;
    const [bucket, partition] = [bucketOf(key), layout.partitioner.of(key)];
    const owners = layout.owners(partition);
    if (2 * owners.filter((id) => absent.includes(id)).length >= owners.length) return false;
    const sets = copysetsOf(layout, bucket, this.deps.config.w, partition);
    return neededMembers(sets, absent, replacedMembers(layout)).length === 0;
  }

  /** A member that has lost data cannot tell which writes it has shared with the absent ones. */
  #canMoveWithout(bucket: string, absent: readonly NodeId[]): boolean {
    const { layout } = this;
    const { recovery } = this.logs;
    const unsafe = partitionsWhere(layout, (each) => {
      const owners = layout.owners(each);
      const { length } = owners.filter((id) => absent.includes(id));
      return 2 * length >= owners.length || this.layouts.isRefilling(each);
    });
    if (unsafe.length > 0 || (recovery.usesLogs && recovery.lost().length > 0)) return false;
    const sets = copysetsOf(layout, bucket, this.deps.config.w);
    return neededMembers(sets, absent, replacedMembers(layout)).length === 0;
  }

  #storeBlock(rows: readonly AddressedRecord[], isTransfer: boolean, done: OnBlockStored): void {
    const { partitioner } = this.layout;
    this.replica.storeBlock(rows, {
      needsMerge: ({ partition, key }) =>
        partitioner.isMisplaced(partition, key) ||
        (!isTransfer && this.journals.appender.covers(key)),
      // A malformed record counts as merged, because its source has no usable copy of it either.
      merge: ({ partition, key, record }) =>
        this.#rowAccess.mergeCopy(partition, key, record, isTransfer) !== "rejected",
      barrier: BARRIER_WRITE,
      done,
    });
  }

  #rootOf({ rows }: NodeDeps, partition: number): PartitionRoot {
    if (this.layouts.isRefilling(partition) || this.#lostKeys.affects(partition)) return undefined;
    return partitionRoot(rows, partition, this.layout.epoch);
  }

  #replacementEnv({ config, rows, freeBytes }: NodeDeps): ReplacementEnv {
    return {
      afterMs: () => config.replaceAfterMs,
      freeBytes: () => (rows.isFull === true ? 0 : (freeBytes?.() ?? Infinity)),
      undamaged: () => {
        const { recovery } = this.logs;
        const damaged = new Set(recovery.usesLogs ? recovery.lost() : []);
        for (const { partition } of this.damagedRows()) damaged.add(partition);
        return (each) =>
          !damaged.has(each) && !rows.hasDamagedRows(each) && !this.#lostKeys.affects(each);
      },
    };
  }

  #backgroundDeps(): BackgroundDeps {
    return {
      keepers: this.#rowAccess,
      layout: () => this.layout,
      isUp: (peer) => this.peers.isConnected(peer),
      scheduler: this.background,
      isRefilling: (partition) => this.layouts.isRefilling(partition),
      deadlines: this.deadlines,
      gcEpoch: () => this.tombstoneGc.gcEpoch,
      isGcEpochExpired: (from, gcEpoch) => this.isGcEpochExpired(from, gcEpoch),
      onGcEpoch: (now, oldest) => {
        this.coordinator.abortBefore(now, oldest);
        this.logs.abortBefore(now, oldest);
      },
    };
  }

  #createPushes(deps: NodeDeps): Pushes {
    return new Pushes({
      streams: this.streams,
      deadlines: this.deadlines,
      firstId: deps.random.fork("pushes").integer(2 ** 48),
      repeatMs: deps.rebalance.repeatMs,
      load: this.#rowAccess.load,
      // A member that is shutting down no longer counts as up, but still delivers its hints.
      hasConnection: (node) => node === deps.id || this.peers.hasConnection(node),
    });
  }

  #createStreams(deps: NodeDeps): Streams {
    return new Streams({
      ...this.#backgroundDeps(),
      self: deps.id,
      config: deps.rebalance,
      firstId: deps.random.fork("streams").integer(2 ** 48),
      effects: deps.effects,
      hasClients: (now) => this.background.share(now, "transfers") < 1,
    });
  }

  #createLayouts(deps: NodeDeps): ClusterLayout {
    return new ClusterLayout({
      ...deps,
      self: deps.id,
      config: deps.rebalance,
      streams: this.streams,
      random: deps.random.fork("layout"),
      rows: transferStore(deps, this.#rowAccess),
      isUp: (peer) => this.peers.isConnected(peer),
      job: this.background.job("transfers"),
      deadlines: this.deadlines,
      hasLogs: () => this.logs.hasLogs,
      antiEntropy: {
        verifiedAt: (peer) => this.antiEntropy.peerVerifiedAt(peer),
        compareSoon: (now, peer) => this.antiEntropy.onWriteMissed(now, peer),
      },
      replacement: this.#replacementEnv(deps),
      onRefilled: (now, partitions, result) => {
        for (const partition of partitions) this.antiEntropy.onRefilled(now, partition);
        this.logs.recovery.onRefilled(now, partitions, result);
      },
      onPeerRefilling: (now, peer) => this.antiEntropy.onPeerRefilling(now, peer),
      moveLog: (now, partition, done) => this.logs.recovery.move(now, partition, done),
      handoffCount: () => this.handoff.hintCount + this.journals.handover.pendingCount,
      pushes: this.#pushes,
      wallMs: () => this.wall.ms,
      writes: {
        hasHints: (bucket) => this.handoff.hasHintsOf(bucket),
        hasOpenWrites: (bucket) =>
          this.coordinator.hasWritesOf(bucket) || this.logs.holdsBucket(bucket),
        hasLostKeys: () =>
          deps.rows.hasLostKeys === true &&
          this.layout.ownersEach > 1 &&
          partitionsWhere(
            this.layout,
            (each) => this.layout.isOwner(this.id, each) && this.#lostKeys.affects(each),
          ).length > 0,
        canMoveWithout: (bucket, absent) => this.#canMoveWithout(bucket, absent),
        merge: (...row) => {
          const { rejectedCount } = this.replica;
          if (this.#rowAccess.mergeCopy(...row, false) === "rejected") return "later";
          return this.replica.rejectedCount === rejectedCount ? "stored" : "full";
        },
        probe: (now, peer) => {
          this.coordinator.silence.watch(now, peer, PROBING);
          return this.peers.isSilent(peer);
        },
        endProbe: (peer) => this.coordinator.silence.unwatch(peer, PROBING),
        completeLog: this.#rowAccess.completeLog,
        callFences: ({ newKind }) => {
          // A Dynamo bucket can settle only the resent calls before its fence, so that fence also
          // covers those that have never reached a log.
          const wallMs = newKind?.kind === "dynamo" ? Math.ceil(this.coordinator.wall.ms) : 0;
          return { logFenceMs: Math.max(this.logs.latestMs, wallMs) };
        },
      },
      onErased: (now) => this.tombstoneGc.searchAgain(now),
      onAdopted: (now, layout, before) => this.#onLayout(now, layout, before),
    });
  }

  #createAntiEntropy(deps: NodeDeps): AntiEntropy {
    return createAntiEntropy(
      deps,
      {
        ...this.#backgroundDeps(),
        pushes: this.#pushes,
        isUrgent: (partition) => this.logs.needsRepair(partition),
      },
      this.#lostKeys,
      (partition, asOf) => this.sizeLimits.onRepaired(partition, asOf),
    );
  }

  #createClocks(): ClockAgreement {
    return new ClockAgreement({
      self: this.id,
      wall: this.wall,
      layout: () => this.layout,
      probe: (now, peer) => this.membership.probeClock(now, peer),
      onAgreed: () => this.journals.activation.onTimeAgreed(),
    });
  }

  #createMembership(deps: NodeDeps): Membership {
    return new Membership({
      self: deps.id,
      clusterId: deps.layout.clusterId,
      generation: deps.generation,
      address: deps.address,
      config: deps.membership,
      random: deps.random.fork("membership"),
      members: this.layout.nodes,
      removed: this.layout.removed,
      seeds: deps.seeds,
      clocks: {
        reading: () => this.wall.reading(this.now),
        onProbed: (now, peer, reading, askedAt) => {
          this.clocks.onProbed(now, peer, reading, askedAt);
          this.slowNodes.onProbed(now, peer, now - askedAt);
        },
      },
      deadlines: this.deadlines,
      effects: {
        send: (to, payload) => deps.effects.send(to, membershipEnvelope(payload)),
        contact: (address, member) => deps.effects.contact(address, member),
        emit: (event) => this.peerEvents.onMemberEvent(this.now, event),
      },
    });
  }

  #createGate({ config }: NodeDeps): AdmissionGate {
    return new AdmissionGate({
      config,
      deadlines: this.deadlines,
      layouts: this.layouts.freshness,
      clocks: this.clocks,
      isGcEpochBehind: () => this.tombstoneGc.isGcEpochBehind,
      inputs: this.held,
      run: (now, input) => this.runHeld(now, input),
    });
  }

  #createLoader(deps: NodeDeps): RowLoader {
    return new RowLoader({
      self: deps.id,
      rows: deps.rows,
      config: deps.config,
      layout: () => this.layout,
      inputs: this.held,
      run: (now, inputs) => this.runLoaded(now, inputs),
    });
  }

  #createJournals(deps: NodeDeps): JournalSubsystem {
    return new JournalSubsystem({
      ...deps,
      ...this.#backgroundDeps(),
      self: deps.id,
      completions: this.completions,
      random: deps.random.fork("journals"),
      logsOf: (bucket) => {
        const { recovery } = this.logs;
        const hasLostLogs = recovery.usesLogs && recovery.lost().length > 0;
        return { logs: this.logs.progress(bucket), hasLostLogs };
      },
      isClockDisputed: () => this.clocks.waitReason !== undefined,
      now: () => this.now,
      wall: this.wall,
    });
  }

  #createIndexes(deps: NodeDeps): LocalIndexes {
    return new LocalIndexes({
      ...deps,
      self: deps.id,
      deadlines: this.deadlines,
      job: this.background.job("scans"),
      layout: () => this.layout,
      isRefilling: (partition) => this.layouts.isRefilling(partition),
      hasLostKeys: (partition) => this.#lostKeys.affects(partition),
      hasLostVotes: (partition) => {
        const { recovery } = this.logs;
        // A damaged row has not taken the entries that the log has chosen since.
        const isDamaged = deps.rows.hasDamagedRows(partition);
        return recovery.usesLogs && (isDamaged || !recovery.isIntact(partition));
      },
      loggedRows: (bucket) => this.logs.unmergedRows(bucket),
    });
  }

  #createKeyWatches(deps: NodeDeps): KeyWatches {
    return new KeyWatches({
      self: deps.id,
      effects: deps.effects,
      deadlines: this.deadlines,
      random: deps.random.fork("key-watches"),
      coordinatorOf: (key) => preferredCoordinator(this.layout, key, this.id, this.peers),
    });
  }

  #createHandler(deps: NodeDeps): ReplicaHandler {
    return new ReplicaHandler({
      self: deps.id,
      effects: this.effects,
      replica: this.replica,
      background: this.background,
      handoff: this.handoff,
      indexes: this.indexes,
      layout: () => this.layout,
      now: () => this.now,
      isRefilling: (partition) => this.layouts.isRefilling(partition),
      hasUnmarkedChunks: (partition, key) => this.collections.hasUnmarkedChunks(partition, key),
      onNewerEpoch: (peer, epoch) => this.layouts.onPeerEpoch(this.now, peer, epoch),
      hasExpired: (remainingMs) => this.load.hasExpired(this.now, remainingMs),
      isGcEpochExpired: (from, gcEpoch) => this.isGcEpochExpired(from, gcEpoch),
    });
  }

  #createReplica(deps: NodeDeps): Replica {
    return new Replica({
      identity: deps.actor,
      epochs: deps.epochs,
      rows: deps.rows,
      effects: {
        emit: (event) => deps.effects.emit(event),
        persist: (writes, token) => deps.effects.persist(this.indexes.withIndexRows(writes), token),
      },
      completions: this.completions,
      onAwaited: (token) => this.load.disk.onSubmitted(this.now, token),
      onRejected: (now) => {
        for (const subsystem of this.subsystems) subsystem.onWriteRejected?.(now);
      },
      journals: this.journals.appender,
      acknowledger: this,
      recordBytesMax: deps.config.recordBytesMax,
      hasLostKeys: (partition) => this.#lostKeys.affects(partition),
      onDamaged: (partition, key) => {
        if (this.layout.partitioner.isMisplaced(partition, key)) return;
        if (this.collections.isTracked(key)) {
          this.collections.onRow(this.now, partition, key, DAMAGED, DAMAGED);
        }
      },
      onRowLost: (partition) => this.logs.recovery.onRowLost(this.now, partition),
      onRow: (rowId, before, row, delta) => {
        const { partition, key } = rowId;
        if (this.layout.partitioner.isMisplaced(partition, key)) return;
        this.layouts.mover.onWritten(this.now, rowId);
        if (!this.#pending.isMerging) this.coordinator.openKeys.onRow(key);
        if (before === DAMAGED) {
          this.logs.onRowRepaired(this.now, partition);
          this.layouts.onRowReplaced(this.now, partition);
        }
        onCollectionRow(this.collections, this.now, rowId, before, row, delta);
        this.sizeLimits.of(key)?.onRow(this.now, partition, key, row);
      },
      onWritten: ({ partition, key }, before, after) => {
        const { layout } = this;
        const isMisplaced = layout.partitioner.isMisplaced(partition, key);
        if (after === undefined && isMisplaced) return;
        if (!isMisplaced) this.tombstoneGc.onRow(this.now, partition, key, before, after);
        if (layout.ownersEach > 1 && hasOtherRecord(before, after)) {
          this.antiEntropy.onChanged(this.now, partition, key);
        }
        if (after !== before) this.keyWatches.onWritten(key);
      },
      onOwnWrite: (key, before, after) => {
        if (!this.layout.catalogue.notifies("x")) return;
        if (!dropsExpiredValue(before, after, this.wall.ms)) return;
        deps.effects.emit({ kind: "key-dropped", key, cause: "expired" });
      },
    });
  }

  #createHandoff(deps: NodeDeps): Handoff {
    return new Handoff({
      self: deps.id,
      config: deps.config,
      rows: deps.rows,
      random: deps.random.fork("handoff"),
      effects: deps.effects,
      deadlines: this.deadlines,
      layout: () => this.layout,
      pushes: this.#pushes,
      isConnected: (node) => this.peers.isConnected(node),
      repairedAt: (peer) => this.antiEntropy.peerVerifiedAt(peer),
      onWriteMissed: (now, peer) => this.antiEntropy.onWriteMissed(now, peer),
      onHintStored: (key) => this.tombstoneGc.onHeld(this.layout.partitioner.of(key), key),
      completions: this.completions,
      job: this.background.job("hints"),
      journals: this.journals.appender,
      onStored: (now, to, id, answer) => this.onStored(now, to, id, answer),
      reconcileLayouts: (now, peer) => this.layouts.reconcile(now, peer),
      receiveBlock: (rows, done) => this.replica.receiveBlock(rows, BARRIER_WRITE, done),
    });
  }

  #createSlowNodes(deps: NodeDeps): SlowNodes {
    return new SlowNodes({
      self: deps.id,
      effects: deps.effects,
      deadlines: this.deadlines,
      layout: () => this.layout,
      isConnected: (node) => this.peers.isConnected(node),
      nextId: () => this.coordinator.nextId(),
      isBusy: () => deps.isBusy?.() === true,
      hasCrashed: deps.epochs.followsCrash,
    });
  }

  #createLoadMonitor(deps: NodeDeps): LoadMonitor {
    return new LoadMonitor(this.coordinator.capacity, this.background, {
      self: deps.id,
      effects: deps.effects,
      deadlines: this.deadlines,
      completions: this.completions,
      config: deps.config,
      probeWrite: BARRIER_WRITE,
      isFull: () => deps.rows.isFull === true,
      replicas: () => this.layout.ownersEach,
      members: () => this.layout.nodes.map(({ id }) => id),
      isConnected: (node) => this.peers.isConnected(node),
    });
  }

  #createCollections(deps: NodeDeps): Collections {
    return createCollections(deps, this.settings.collections, {
      ...this.#backgroundDeps(),
      coordinator: () => this.coordinator,
      pending: this.#pending,
      hasLostKeys: (partition) => this.#lostKeys.affects(partition),
      onPeerEpoch: (now, peer, epoch) => this.layouts.onPeerEpoch(now, peer, epoch),
    });
  }

  #createLogs(deps: NodeDeps): CommitLogs {
    return new CommitLogs({
      ...deps,
      replyStore: new ReplyStore(this.deadlines, deps.replyBytesMax),
      ...this.#backgroundDeps(),
      self: deps.id,
      sliceRows: this.settings.collections.sliceRows,
      isGcEpochExpired: (from, gcEpoch) => this.isGcEpochExpired(from, gcEpoch),
      replica: this.replica,
      hasLaterLayout: () => this.layouts.isBehind,
      storeDirect: (...commit) => this.replica.storeDirect(...commit),
      pending: this.#pending,
      completions: this.completions,
      random: deps.random.fork("commit-logs"),
      refill: this.layouts,
      rootOf: (partition) => this.#rootOf(deps, partition),
      onResponse: (node) => this.coordinator.silence.onResponse(node),
      onPeerEpoch: (now, peer, epoch) => this.layouts.onPeerEpoch(now, peer, epoch),
      wallMs: () => this.wall.ms,
      stamp: (now) => this.journals.appender.stampOf(now, now),
      storeHint: (now, rows, target) => this.handoff.storeLocalHint(now, rows, target, now),
      onLogged: (partition, key) => this.tombstoneGc.onHeld(partition, key),
    });
  }

  #createCoordinator(deps: NodeDeps): Coordinator {
    return new Coordinator({
      self: deps.id,
      identity: deps.actor,
      config: deps.config,
      secret: deps.secret,
      random: deps.random,
      effects: this.effects,
      liveness: this.peers,
      localReplica: this.replica,
      hints: this.handoff,
      journals: this.journals.appender,
      indexes: this.indexes,
      sizeLimits: this.sizeLimits,
      collections: this.collections,
      logs: this.logs,
      pending: this.#pending,
      deadlines: this.deadlines,
      layout: () => this.layout,
      wall: this.wall,
      gcEpoch: () => this.tombstoneGc.gcEpoch,
      scheduler: this.background,
      onSlowPong: (now, peer, ms) => this.slowNodes.onProbed(now, peer, ms),
      checkSpace: deps.checkSpace,
      mayRepair: (now) => this.load.pressure.mayRepair(now),
      isRefilling: (partition) => this.layouts.isRefilling(partition),
      mayBeBehind: () => this.layouts.mayBeBehind(),
      heldRequests: () => this.held.requestCount,
      inputSource: () => this.inputSource,
    });
  }
}
