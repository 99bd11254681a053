/**
 * One cluster member as a deterministic state machine without I/O. It has seven kinds of input, and
 * its only outputs are the calls in `protocol/effects.ts`.
 *
 *     request, abandon   client requests start or are canceled ┐
 *     receive            a peer message arrives                ├─▶ subsystems ─▶ effects
 *     call, endProgram   the program of a transaction runs     │
 *     completed          disk writes finish                    │
 *     loaded             rows have been read from the disk     │
 *     advance            time passes                           │
 *     endTick            the inputs of one tick are complete   ┘
 *
 * This file wires the subsystems together and routes inputs to them. It makes no protocol
 * decisions. Each input runs to completion. Time is an argument, the random generator is seeded,
 * and wall-clock time arrives with an input, so the same inputs always produce the same outputs.
 */
import { unreachable } from "../base/assert.ts";
import { DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { WallTime } from "../base/wall-time.ts";
import { ClockAgreement } from "../cluster/clocks/clock-agreement.ts";
import { Membership } from "../cluster/membership/membership.ts";
import { membershipEnvelope } from "../cluster/membership/messages.ts";
import { Reachability } from "../cluster/membership/reachability.ts";
import { type ChangeReport, ClusterLayout } from "../cluster/rebalance/cluster-layout.ts";
import type { LayoutAgreement } from "../cluster/rebalance/layout-register.ts";
import { layoutResponse } from "../cluster/rebalance/messages.ts";
import type { RefillReport } from "../cluster/rebalance/transfers/refill.ts";
import { BARRIER_WRITE } from "../cluster/rebalance/system-rows.ts";
import type { CommandCall } from "../commands/command.ts";
import { bucketOf, type Key } from "../model/ring/key.ts";
import { copysetsOf, neededMembers } from "../model/ring/copysets.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/ring/node-id.ts";
import { Completions } from "../protocol/completions.ts";
import type { Effects } from "../protocol/effects.ts";
import type { DropReason } from "../protocol/events.ts";
import {
  type ReadResponse,
  type RequestBatch,
  rejected,
  requestBatch,
  writeAck,
  type WriteRelay,
  writeRelay,
  type ProposalMessage,
  type AckBatch,
  type Forwarded,
  forwarded,
} from "../protocol/messages.ts";
import type { AntiEntropyMessage } from "../replication/anti-entropy/messages.ts";
import { type PartitionRoot, partitionRoot } from "../protocol/partition-root.ts";
import { PendingRows } from "../protocol/pending-rows.ts";
import { SloppyBuckets } from "../protocol/sloppy-buckets.ts";
import type { Subsystem } from "../protocol/subsystem.ts";
import type { ListedKeys, ListQuery, ProgramEnd, ProgramReply } from "../protocol/transaction.ts";
import type { Failed, LocalValue } from "../protocol/outcomes.ts";
import {
  type BucketMode,
  canResend,
  type ClientRequest,
  isOrderedMode,
} from "../protocol/requests.ts";
import { BackgroundScheduler } from "../base/background-scheduler.ts";
import { type LoadReport, LoadMonitor } from "../replication/admission/load-monitor.ts";
import { SlowNodes } from "../replication/admission/slow-nodes.ts";
import type { RepairCommand, RepairReport } from "../replication/anti-entropy/admin.ts";
import { hasOtherRecord } from "../storage/row-index.ts";
import type { AntiEntropy } from "../replication/anti-entropy/anti-entropy.ts";
import type { Collections } from "../replication/collections/collections.ts";
import { ReplyStore } from "../protocol/reply-store.ts";
import { Votes } from "../replication/coordinator/writes/votes.ts";
import { Coordinator } from "../replication/coordinator/coordinator.ts";
import type { HintCommand, HintReport } from "../replication/handoff/admin.ts";
import { Handoff } from "../replication/handoff/handoff.ts";
import { Handover } from "../replication/handover/handover.ts";
import { Journals } from "../replication/journal/journals.ts";
import type { JournalQuery, JournalReport, JournalResult } from "../replication/journal/reads.ts";
import { KeyWatches, type WatchAction } from "../replication/key-watch/key-watches.ts";
import { Replica } from "../replication/replica/replica.ts";
import { LocalIndexes } from "../replication/secondary-index/local-indexes.ts";
import type { IndexQuery, IndexResult } from "../protocol/index-page.ts";
import type { SizeLimits } from "../replication/size-limit/size-limits.ts";
import type { TombstoneGc, TombstoneGcReport } from "../replication/tombstone-gc/tombstone-gc.ts";
import { DAMAGED, type DiskWriteResult, type RowAddress } from "../storage/engine.ts";
import { createCollections, isCollectionRow, onCollectionRow } from "./collection-wiring.ts";
import {
  createTombstoneGc,
  createAntiEntropy,
  createSizeLimits,
  type BackgroundDeps,
  type RowAccess,
  transferStore,
} from "./subsystems.ts";
import { timeoutMsOf } from "../replication/coordinator/request-timeout.ts";
import { PeerEventDispatcher } from "./peer-events.ts";
import { dropsExpiredValue } from "./dropped-keys.ts";
import type { CoreEvent } from "./events.ts";
import type { Message } from "./messages.ts";
import { LostKeys } from "./lost-keys.ts";
import {
  type CollectionsConfig,
  DEFAULT_COLLECTIONS_CONFIG,
} from "../replication/collections/config.ts";
import type { CoreSettings, NodeDeps } from "./node-deps.ts";
import { preferredCoordinator } from "./preferred-coordinator.ts";
import { Outbox } from "./outbox.ts";
import { type RegionLag, regionLag } from "./reports/region-lag.ts";
import type { HeldInput } from "./held-input.ts";
import { LayoutGate } from "./layout-gate.ts";
import { RowLoader, unloadedFailure } from "./row-loader.ts";
import { ReplicaHandler } from "./replica-handler.ts";
import type { BucketUsageReport } from "../replication/size-limit/admin.ts";
import { CommitLogs } from "../consensus/commit-log/commit-logs.ts";
import type { LogEnvelope } from "../consensus/commit-log/messages.ts";
import type { AddressedRecord } from "../stream/block.ts";
import type { OnBlockStored } from "../stream/stream-receiver.ts";
import { Pushes } from "../stream/pushes.ts";
import { Streams } from "../stream/streams.ts";
import type { Standby } from "../cluster/rebalance/admin.ts";
import type { ReplacementEnv } from "../cluster/rebalance/replacement/replacer.ts";
import { checkSpace } from "./reports/check-space.ts";
import {
  type CoreCondition,
  describeGcDelay,
  isBacklog,
  keyHashOf,
  type Shortage,
} from "./condition.ts";
import { partitionsWhere } from "./quorums.ts";

export class Node {
  readonly id: NodeId;
  readonly sloppyBuckets: SloppyBuckets;
  generation: number;
  /** Schedules all background work, including that of the host. */
  readonly background: BackgroundScheduler;
  readonly #effects: Effects<Message, CoreEvent>;
  readonly #outbox: Outbox;
  readonly #deadlines: DeadlineWheel = new DeadlineWheel();
  readonly #completions: Completions = new Completions();
  readonly #membership: Membership;
  readonly #peers: Reachability;
  readonly #antiEntropy: AntiEntropy;
  readonly #tombstoneGc: TombstoneGc;
  readonly #sizeLimits: SizeLimits;
  readonly #collections: Collections;
  readonly #keyWatches: KeyWatches;
  readonly #lostKeys: LostKeys;
  readonly #deps: Pick<NodeDeps, "config" | "rows" | "epochs">;
  readonly #gate: LayoutGate;
  readonly #loader: RowLoader;
  readonly #journals: Journals;
  readonly #indexes: LocalIndexes;
  readonly #replica: Replica;
  readonly #handoff: Handoff;
  readonly #handover: Handover;
  /** Orders the commits of linearizable buckets. */
  readonly logs: CommitLogs;
  readonly #votes: Votes;
  readonly #handler: ReplicaHandler;
  readonly #coordinator: Coordinator;
  readonly #load: LoadMonitor;
  readonly #slowNodes: SlowNodes;
  readonly #peerEvents: PeerEventDispatcher;
  readonly #wall: WallTime = new WallTime();
  readonly #clocks: ClockAgreement;
  readonly #streams: Streams;
  readonly #pushes: Pushes;
  readonly #layouts: ClusterLayout;
  readonly #subsystems: readonly Subsystem[];
  readonly #pending: PendingRows = new PendingRows((key, added) => {
    this.#coordinator.openKeys.onRow(key);
    this.#collections.onPending(key, added);
  });
  readonly #rowAccess: RowAccess = {
    replica: () => this.#replica,
    persist: (write, onCompleted) => {
      this.#effects.persist([write], this.#completions.tokenFor({ onCompleted }));
    },
    loadScan: (partition, from, limit) => this.#loader.loadScan(partition, from, limit),
    load: (keys) => this.#loader.load(keys),
    canExpireWithout: (key, absent) => this.#canExpireWithout(key, absent),
    completeLog: (now, partition) => this.logs.complete(now, partition),
    hasHint: (partition, key, ignored) =>
      this.#handoff.hasHint(partition, key, ignored) ||
      this.logs.holds(partition, key) ||
      this.mayHaveMisplacedRows(bucketOf(key)),
    mergeCopy: (partition, key, record, isTransfer) => {
      if (this.layout.partitioner.isMisplaced(partition, key)) {
        return this.#layouts.mover.store(partition, key, record) ? "merged" : "rejected";
      }
      if (this.logs.hasLogs && this.#replica.recordBytes(partition, key) === DAMAGED) {
        this.logs.recovery.onRowLost(this.#now, partition);
      }
      return this.#handler.repair(partition, key, record, isTransfer);
    },
    storeBlock: (rows, isTransfer, done) => this.#storeBlock(rows, isTransfer, done),
    hasHintsFor: (peer) => this.#handoff.hasHintsFor(peer),
    onVisit: (partition, key, row) => {
      if (isCollectionRow(key, row)) this.#collections.checkMarker(this.#now, partition, key);
    },
    hasCommitFeed: (key) => this.#journals.hasCommitFeed(key),
    coordinator: () => this.#coordinator,
    wallMs: () => this.#wall.ms,
    confirmedWallMs: () => this.#wall.confirmedMs,
  };
  readonly #settings: CoreSettings & { readonly collections: CollectionsConfig };
  #isStarted = false;
  /** The time of the input that is being processed. */
  #now: Instant = 0;
  /** See `TimerEnv.inputSource`. */
  #inputSource: NodeId | undefined = undefined;

  constructor(given: NodeDeps) {
    // Nodes may share the objects that they are given, and `reconfigure` changes these.
    this.#settings = {
      config: { ...given.config },
      membership: { ...given.membership },
      antiEntropy: { ...given.antiEntropy },
      tombstoneGc: { ...given.tombstoneGc },
      collections: { ...DEFAULT_COLLECTIONS_CONFIG, ...given.collections },
    };
    const deps = { ...given, ...this.#settings };
    this.id = deps.id;
    this.generation = deps.generation;
    this.#outbox = new Outbox(deps.effects);
    this.#effects = this.#outbox.effects;
    this.background = new BackgroundScheduler(deps.config.backgroundPercentMax / 100);
    this.#streams = this.#createStreams(deps);
    this.#pushes = this.#createPushes(deps);
    this.sloppyBuckets = new SloppyBuckets(deps.config, () => this.layout);
    this.#layouts = this.#createLayouts(deps);
    this.background.setMemberCount(this.layout.nodes.length);
    this.#membership = this.#createMembership(deps);
    this.#clocks = this.#createClocks();
    this.#slowNodes = this.#createSlowNodes(deps);
    this.#peers = new Reachability(this.#membership, (id) => {
      return this.#slowNodes.isDegraded(this.#now, id) || this.#load.disk.isDegraded(this.#now, id);
    });
    this.#keyWatches = this.#createKeyWatches(deps);
    this.#lostKeys = new LostKeys(deps, () => this.layout);
    this.#deps = deps;
    this.#gate = this.#createGate(deps);
    this.#loader = this.#createLoader(deps);
    this.#journals = this.#createJournals(deps);
    this.#indexes = this.#createIndexes(deps);
    this.#replica = this.#createReplica(deps);
    this.#tombstoneGc = createTombstoneGc(deps, this.#backgroundDeps(), (now, peer) => {
      this.#antiEntropy.onWriteMissed(now, peer);
    });
    this.#antiEntropy = this.#createAntiEntropy(deps);
    this.#sizeLimits = createSizeLimits(deps, this.#backgroundDeps());
    this.#collections = this.#createCollections(deps);
    const replies = new ReplyStore(deps.replyBytesMax);
    this.logs = this.#createLogs(deps, replies);
    this.#votes = this.#createVotes(deps, replies);
    this.#handoff = this.#createHandoff(deps);
    this.#handover = this.#createHandover(deps);
    this.#handler = this.#createHandler(deps);
    this.#coordinator = this.#createCoordinator(deps);
    this.#load = this.#createLoadMonitor(deps);
    // The order matters twice. The recovery of the commit logs needs the refill, which starts with
    // the layouts. The coordinator retries operations when a layout or a peer changes, so the
    // members, journals, indexes, logs and roles that they use must have handled that change.
    this.#subsystems = [
      this.#membership,
      this.#clocks,
      this.#slowNodes,
      this.#journals,
      this.#indexes,
      this.#layouts,
      this.logs,
      this.#votes,
      this.#handover,
      this.#coordinator,
      this.#handoff,
      this.#antiEntropy,
      this.#tombstoneGc,
      this.#sizeLimits,
      this.#collections,
      this.#keyWatches,
      this.#pushes,
      this.#streams,
    ];
    this.#peerEvents = new PeerEventDispatcher({
      effects: deps.effects,
      membership: this.#membership,
      peers: this.#peers,
      subsystems: this.#subsystems,
    });
  }

  /** Starts failure detection, hint delivery and the other background work. */
  start(now: Instant): void {
    this.#isStarted = true;
    this.#now = now;
    this.sloppyBuckets.load(this.#layouts.systemRows.get("sloppy"));
    for (const subsystem of this.#subsystems) subsystem.start?.(now);
  }

  /**
   * Replaces the settings. They may differ only in values that are declared as reloadable, which
   * the subsystems either read on each use or receive here.
   */
  reconfigure(now: Instant, next: CoreSettings): void {
    const { config, membership, antiEntropy, tombstoneGc, collections } = this.#settings;
    const isRepairSooner = next.antiEntropy.intervalMs < antiEntropy.intervalMs;
    Object.assign(config, next.config);
    Object.assign(membership, next.membership);
    Object.assign(antiEntropy, next.antiEntropy);
    Object.assign(tombstoneGc, next.tombstoneGc);
    Object.assign(collections, next.collections);
    this.background.shareMax = config.backgroundPercentMax / 100;
    this.#coordinator.onReconfigured();
    if (isRepairSooner) this.#antiEntropy.onIntervalShortened(now);
  }

  /** A node that is asked to stop should not call `leave` before this time. It can grow. */
  get mayLeaveAt(): Instant {
    return this.#votes.neededUntil;
  }

  /** Announces a graceful shutdown, so that peers do not have to detect it as a failure. */
  leave(now: Instant): void {
    this.#peerEvents.leave(now);
  }

  /** Only for a node that stores no generation, and has no data yet. */
  raiseGeneration(now: Instant, generation: number): void {
    this.generation = generation;
    this.#membership.raiseGeneration(now, generation);
  }

  /**
   * Takes a reading of the machine's wall clock, and returns the wall time. The host stamps that on
   * requests. It also calls this before a message for which `comparesClocks` is true.
   */
  readClock(now: Instant, clockMs: number): number {
    this.#now = now;
    return this.#clocks.read(now, clockMs);
  }

  /** Lets the host supply the sources of the streams that clients open. */
  get streams(): Pick<Streams, "register"> {
    return this.#streams;
  }

  get wall(): Pick<WallTime, "ms" | "confirmedMs" | "timeAt" | "offsetMs" | "reading"> {
    return this.#wall;
  }

  /** Starts the requests that arrived in one turn of the event loop, in order. */
  request(now: Instant, requests: readonly ClientRequest[]): void {
    this.#now = now;
    if (this.#gate.isOpen) this.#startRequests(now, this.#loader.admitRequests(now, requests));
    else for (const request of requests) this.#gate.hold(now, { kind: "request", request });
  }

  #startRequests(now: Instant, requests: readonly ClientRequest[]): void {
    if (requests.length === 0) return;
    this.background.onClientOperation(now, requests.length);
    for (const request of requests) {
      this.#sizeLimits.onRequest(now, request);
      if (this.sloppyBuckets.onRequest(request)) this.#journals.onSloppyBucket();
    }
    // A single request has nothing to share.
    if (requests.length === 1) this.#coordinator.request(now, requests[0]!, undefined);
    else {
      this.#outbox.open();
      this.#coordinator.requestBatch(now, requests);
    }
    this.#endInput(now);
  }

  /** Starts requests that peers have forwarded, and that arrived together. */
  receiveForwarded(now: Instant, batch: readonly Forwarded[]): void {
    this.#now = now;
    if (this.#gate.isOpen) this.#startForwarded(now, this.#loader.admitForwarded(now, batch));
    else for (const each of batch) this.#gate.hold(now, { kind: "forwarded", forwarded: each });
  }

  #startForwarded(now: Instant, batch: readonly Forwarded[]): void {
    const timely = batch.filter(({ from, request }) => {
      const { timeoutMs, mode } = request;
      if (this.sloppyBuckets.onRequest(request)) this.#journals.onSloppyBucket();
      // A forwarder sends no such request to a silent node, so it is probably new.
      if (mode === "linearizable" || (isOrderedMode(mode) && canResend(request))) return true;
      // A timeout of 0 selects the default. It does not mean that the request has expired.
      const isLate = timeoutMs > 0 && this.#load.hasExpired(now, timeoutMs);
      if (isLate) this.#drop(from, "expired");
      return !isLate;
    });
    if (timely.length === 0) return;
    this.background.onClientOperation(now, timely.length);
    this.#outbox.open();
    this.#coordinator.forwardedBatch(now, timely);
    this.#endInput(now);
  }

  /** See `CoordinatorFastPath.readLocal`. */
  readLocal(now: Instant, row: RowAddress, mode: BucketMode): LocalValue {
    this.#now = now;
    if (this.#loader.isActive || !this.#gate.isOpen) return undefined;
    const value = this.#coordinator.readLocal(now, row, mode);
    if (value !== undefined) this.background.onClientOperation(now);
    return value;
  }

  /** Runs one command of a transaction's program. The first one sets the wall time of the run. */
  call(
    now: Instant,
    run: number,
    wallMs: number,
    key: Key,
    call: CommandCall,
  ): ProgramReply | Failed {
    this.#now = now;
    this.background.onClientOperation(now);
    return this.#coordinator.call(now, run, wallMs, key, call);
  }

  /** Like `call`, for a page of the keys of the program's bucket. A failure ends the run. */
  listKeys(now: Instant, run: number, wallMs: number, query: ListQuery): ListedKeys | Failed {
    this.#now = now;
    this.background.onClientOperation(now);
    return this.#coordinator.listKeys(run, wallMs, query);
  }

  /** Ends the run of a program. After a failure, nothing is written. */
  endProgram(now: Instant, run: number, end: ProgramEnd | Failed): void {
    this.#now = now;
    this.#outbox.open();
    this.#coordinator.endProgram(now, run, end);
    this.#endInput(now);
  }

  /** Cancels requests whose client has disconnected. Work that is no longer needed is skipped. */
  abandon(now: Instant, requests: ReadonlySet<number>): void {
    this.#now = now;
    this.#coordinator.abandon(now, requests);
  }

  /** Starts or ends a watch, which emits `watched-key-changed` after each write of the key. */
  watchKey(now: Instant, key: Key, action: WatchAction): void {
    this.#now = now;
    this.#keyWatches.execute(now, key, action);
  }

  receive(now: Instant, from: NodeId, message: Message): void {
    this.#now = now;
    this.#inputSource = from;
    this.#admit(now, from, message);
    this.#endInput(now);
  }

  /** Whether `endTick` has work to do. */
  get isTickOpen(): boolean {
    return this.#coordinator.groups.needsFlush || this.logs.needsFlush || this.#journals.needsFlush;
  }

  /**
   * Does the work that the inputs of one tick share: it starts the command groups and the next
   * entry of each commit log, sends one frame of log messages to each peer, and stores the journal
   * entries. The host must call this before it flushes or closes the engine.
   */
  endTick(now: Instant): void {
    this.#now = now;
    const { groups } = this.#coordinator;
    while (groups.needsFlush || this.logs.needsFlush) {
      this.#outbox.open();
      groups.flush(now);
      this.logs.flush(now);
      this.#endInput(now);
    }
    this.#journals.endTick(now);
  }

  #endInput(now: Instant): void {
    this.#outbox.close();
    this.#inputSource = undefined;
    this.#gate.update(now);
  }

  /** Handles the loads that finished in one turn of the event loop. */
  loaded(now: Instant, clockMs: number, tokens: readonly number[]): void {
    this.readClock(now, clockMs);
    this.#loader.onLoaded(now, tokens);
  }

  #runLoaded(now: Instant, inputs: readonly HeldInput[]): void {
    const requests: ClientRequest[] = [];
    const batch: Forwarded[] = [];
    this.#outbox.open();
    for (const input of inputs) {
      if (input.kind === "request") requests.push(input.request);
      else if (input.kind === "forwarded") batch.push(input.forwarded);
      else this.#handle(now, input.from, input.message);
    }
    this.#endInput(now);
    this.#startForwarded(now, batch);
    this.#startRequests(now, requests);
  }

  #admit(now: Instant, from: NodeId, message: Message): void {
    const ready = this.#loader.admitMessage(now, from, message);
    if (ready !== undefined) this.#handle(now, from, ready);
  }

  #handle(now: Instant, from: NodeId, message: Message): void {
    if (this.#peerEvents.accepts(from, message)) this.#dispatch(now, from, message);
    else this.#drop(from, "removed");
  }

  #dispatch(now: Instant, from: NodeId, message: Message): void {
    switch (message.kind) {
      case "write":
        this.background.onClientOperation(now);
        return this.#handler.onWrite(from, message);
      case "write-ack":
        return this.#coordinator.onWriteAck(now, from, message.id);
      case "proposal-refused":
      case "settle-request":
      case "settle-response":
        return this.#onProposalMessage(now, from, message);
      case "read":
        this.background.onClientOperation(now);
        return this.#handler.onRead(from, message);
      case "request-batch":
        return this.#onRequestBatch(now, from, message);
      case "write-relay":
        return this.#onWriteRelay(now, message);
      case "ack-batch":
        return this.#onAckBatch(now, from, message);
      case "range-read":
        this.background.onClientOperation(now);
        return this.#handler.onRangeRead(from, message);
      case "root-read":
        this.background.onClientOperation(now);
        return this.#handler.onRootRead(from, message);
      case "index-read":
        return this.#handler.onIndexRead(from, message);
      case "digest-match":
        return this.#coordinator.onDigestMatch(now, from, message.id);
      case "read-response":
        return this.#onReadResponse(now, from, message);
      case "rejected":
        this.#layouts.onPeerEpoch(now, from, message.epoch);
        // A request with a stale epoch does not fail, but is sent again under the newer layout.
        if (message.reason === "stale-epoch") return;
        return this.#coordinator.onRejected(now, from, message.id, message.reason);
      case "read-repair":
        return this.#handler.onReadRepair(from, message);
      case "hint":
        return this.#handler.onHint(now, from, message);
      case "hint-read":
        return this.#handler.onHintRead(from, message);
      case "ping":
        return this.#peerEvents.onPing(from, message.id);
      case "pong":
        if (this.#slowNodes.onPong(now, from, message.id)) return undefined;
        this.#peerEvents.onPong(from, message.id);
        return this.#coordinator.onPong(now, from, message.id);
      case "forward-request":
        return this.receiveForwarded(now, [forwarded(from, message)]);
      case "forward-response":
        return this.#coordinator.onForwardResponse(now, from, message);
      case "hello":
        this.#clocks.onHandshake(now, from, message.clock);
        if (!this.#peerEvents.onHello(now, from, message)) this.#drop(from, "old-generation");
        return undefined;
      case "goodbye":
        return this.#peerEvents.onGoodbye(now, from);
      case "located":
        return this.#membership.onAddress(from, message.generation, message.address);
      case "slow-node":
        return this.#slowNodes.receive(now, from, message);
      case "disk-health":
        return this.#load.disk.onPeerReport(now, from, message);
      case "condition":
        return undefined;
      case "commit-log":
        return this.#onLogEnvelope(now, from, message);
      case "clock":
      case "journal-part":
      case "journal-part-ack":
        return this.#journals.receive(now, from, message);
      case "layout-request":
        return this.#effects.send(from, layoutResponse(this.layout));
      case "layout-response":
        return this.#layouts.onLayoutReceived(now, message.layout);
      default:
        return this.#dispatchEnvelope(now, from, message);
    }
  }

  #dispatchEnvelope(
    now: Instant,
    from: NodeId,
    message: Extract<Message, { payload: unknown }>,
  ): void {
    switch (message.kind) {
      case "membership":
        return this.#membership.receive(now, from, message.payload);
      case "anti-entropy":
        return this.#onAntiEntropy(now, from, message.payload);
      case "tombstone-gc":
        return this.#tombstoneGc.receive(now, from, message.payload);
      case "size-limit":
        return this.#sizeLimits.receive(now, from, message.payload);
      case "collection":
        return this.#collections.receive(now, from, message.payload);
      case "handover":
        this.#peers.onLateResponse(from);
        return this.#handover.receive(now, from, message.payload);
      case "key-watch":
        return this.#keyWatches.receive(now, from, message.payload);
      case "stream":
        return this.#streams.receive(now, from, message.payload);
      case "rebalance":
        return this.#layouts.receive(now, from, message.payload);
      default:
        return unreachable(message);
    }
  }

  /** Handles the disk writes that finished in one turn of the event loop, in order. */
  completed(now: Instant, tokens: readonly number[], results: readonly DiskWriteResult[]): void {
    this.#now = now;
    this.#inputSource = this.id;
    if (tokens.length > 1) this.#outbox.open();
    for (let i = 0; i < tokens.length; i++) this.#onCompleted(now, tokens[i]!, results[i]!);
    this.#endInput(now);
  }

  #onCompleted(now: Instant, token: number, answer: DiskWriteResult): void {
    this.#journals.completed(token);
    this.#load.disk.onDurable(now, token);
    this.#completions.deliver(now, token, answer);
  }

  /**
   * Runs the timers that are due. `clockMs` is a reading of the wall clock, which lets values
   * expire on an idle node.
   */
  advance(now: Instant, clockMs: number): void {
    this.readClock(now, clockMs);
    if (this.#isStarted) this.#load.onEventLoopLag(now, this.#deadlines.lateMs(now));
    this.#membership.detectStall(now);
    this.#deadlines.advance(now);
    this.#endInput(now);
  }

  /** Returns what this node can do right now. */
  condition(now: Instant): CoreCondition {
    const { id, layout } = this;
    const { recovery } = this.logs;
    const { disk, shares } = this.load(now);
    const { remaining, waitsFor, damagedAt } = this.refillReport();
    const backlogs = this.#handoff.execute(now, { kind: "list" }).targets.filter(isBacklog);
    const disconnected = this.#disconnected();
    return {
      id,
      r: this.#deps.config.r,
      w: this.#deps.config.w,
      sloppyQuorums: this.#deps.config.sloppyQuorums,
      sloppyBuckets: this.sloppyBuckets.seen,
      disconnected,
      full: this.#deps.rows.isFull === true ? "disk" : null,
      isSlow: this.#slowNodes.isSlow(now, id),
      isDiskSlow: disk.isDegraded,
      stalledBy: shares.flatMap(({ kind, writeStall }) => (writeStall > 0 ? [kind] : [])),
      refilling: remaining === 0 ? [] : partitionsWhere(layout, (each) => this.isRefilling(each)),
      refillBlockers: [...new Set([...waitsFor, ...damagedAt])],
      damaged: this.damagedRows().map(({ partition, key }) => [partition, keyHashOf(key)]),
      hasVote: this.layoutReport().hasVote,
      usesLogs: recovery.usesLogs,
      recoveringLogs: recovery.lost(),
      hasLostLogs: recovery.needsForce,
      hintBacklogs: backlogs.map(({ target, keys }) => [target, keys]),
      replacements: this.#isStarted ? this.#layouts.replacements(now) : [],
      journals: disconnected.length === 0 ? [] : this.#journals.inUse(),
      clockProblem: this.#clocks.problem,
      gcDelay: describeGcDelay(this.#tombstoneGc.report(now)),
    };
  }

  #disconnected(): readonly NodeId[] {
    return this.layout.nodes.flatMap(({ id }) =>
      id === this.id || this.isConnected(id) ? [] : id,
    );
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
    const sets = copysetsOf(layout, bucket, this.#deps.config.w, partition);
    return neededMembers(sets, absent, this.sloppyBuckets.has(bucket)).length === 0;
  }

  /** A member that has lost data cannot tell which writes it has shared with the absent ones. */
  #canMoveWithout(bucket: string, absent: readonly NodeId[]): boolean {
    const { layout } = this;
    const { recovery } = this.logs;
    const unsafe = partitionsWhere(layout, (each) => {
      const owners = layout.owners(each);
      const { length } = owners.filter((id) => absent.includes(id));
      return 2 * length >= owners.length || this.isRefilling(each);
    });
    if (unsafe.length > 0 || (recovery.usesLogs && recovery.lost().length > 0)) return false;
    const sets = copysetsOf(layout, bucket, this.#deps.config.w);
    // Only the absent members may know of a sloppy write to a bucket that seems empty.
    return neededMembers(sets, absent, true).length === 0;
  }

  /** Takes the field `sloppyBuckets` of a peer's condition. */
  onSloppyBuckets(now: Instant, seen: readonly number[]): void {
    const row = this.#isStarted ? this.sloppyBuckets.merge(seen) : undefined;
    if (row === undefined) return;
    this.#now = now;
    this.#layouts.systemRows.putVital("sloppy", row, () => {});
    this.#journals.onSloppyBucket();
    this.#endInput(now);
  }

  /** Returns some of the unreadable rows that this node has found and not yet repaired. */
  damagedRows(): readonly RowAddress[] {
    const { layout, id } = this;
    return this.#replica.damagedRows.list(
      (partition) => partition < layout.partitionCount && layout.isHolder(id, partition),
    );
  }

  /** Removes a damaged row, so that its key is absent. Returns whether there was such a row. */
  discardDamaged(now: Instant, partition: number, keyHash: number): boolean {
    this.#now = now;
    const row = this.damagedRows().find((each) => {
      return each.partition === partition && keyHashOf(each.key) === keyHash;
    });
    if (row !== undefined) this.#replica.erase(row);
    this.#endInput(now);
    return row !== undefined;
  }

  /** Returns a failure if too few replicas have space for a write. See `checkSpace`. */
  checkSpace(request: ClientRequest, full: ReadonlyMap<NodeId, Shortage>): Failed | undefined {
    const resolver = { config: this.#deps.config, self: this.id, liveness: this.#peers };
    return checkSpace(this.layout, request, resolver, full);
  }

  /** Runs an admin command on the hints stored for other replicas. */
  hints(now: Instant, command: HintCommand): HintReport {
    this.#now = now;
    return this.#handoff.execute(now, command);
  }

  /** Reads this member's journal, or one that it has inherited. */
  readJournal(now: Instant, clockMs: number, query: JournalQuery): JournalResult {
    this.readClock(now, clockMs);
    return this.#journals.read(query);
  }

  /** Reads this member's part of a secondary index. */
  readIndex(now: Instant, query: IndexQuery): IndexResult {
    this.#now = now;
    this.background.onClientOperation(now);
    return this.#indexes.read(query);
  }

  journalReport(now: Instant): readonly JournalReport[] {
    this.#now = now;
    return this.#journals.report();
  }

  /** See `Journals.shed`. */
  shedJournals(now: Instant, bytesKept: number): void {
    this.#now = now;
    this.#journals.shed(bytesKept);
  }

  /** Whether all journal entries up to this cluster time are durable. */
  isJournalDurable(time: number): boolean {
    return time < this.#journals.unsyncedFrom;
  }

  /** See `Journals.version`. */
  get journalVersion(): number {
    return this.#journals.version;
  }

  /** The host must send this in a `clock` message before the node's next message to a peer. */
  get clusterTime(): number {
    return this.#journals.clock.latest;
  }

  /** The current GC epoch. New operations are stamped with it. */
  get gcEpoch(): number {
    return this.#tombstoneGc.gcEpoch;
  }

  /** Returns the progress of tombstone GC. */
  tombstones(): TombstoneGcReport {
    return this.#tombstoneGc.report(this.#now);
  }

  /** Returns the size of each bucket that has a limit. */
  bucketUsage(): readonly BucketUsageReport[] {
    return this.#sizeLimits.report();
  }

  /** The memory of the indexes that the core keeps in addition to those of the engine. */
  get indexBytes(): number {
    return this.#sizeLimits.memoryBytes + this.#collections.memoryBytes;
  }

  /** The part of `indexBytes` that is on the JavaScript heap. */
  get indexHeapBytes(): number {
    return this.#collections.memoryBytes;
  }

  /** Runs an admin command that reports on or triggers anti-entropy. */
  repair(now: Instant, command: RepairCommand): RepairReport {
    this.#now = now;
    return this.#antiEntropy.execute(now, this.generation, command);
  }

  /**
   * Proposes a new layout, planned from the current one, to the layout voters. `done` is called
   * when the proposal is accepted or fails. Data moves afterwards, while requests continue.
   */
  changeLayout(
    now: Instant,
    next: Layout,
    done: (now: Instant, agreement: LayoutAgreement) => void,
  ): void {
    this.#now = now;
    this.#layouts.change(now, next, done);
  }

  /** Records the offer of a standby, which must repeat it every few seconds. */
  offerStandby(now: Instant, standby: Standby): void {
    this.#layouts.onStandby(now, standby);
  }

  /** Returns the progress of the current layout change. */
  layoutReport(): ChangeReport {
    return this.#layouts.report();
  }

  /** Says why the node serves no requests yet, or is undefined once it knows the layout. */
  get layoutWaitReason(): string | undefined {
    const { freshness } = this.#layouts;
    return freshness.isKnown ? undefined : freshness.waitReason;
  }

  /** The same for a node whose clock its peers contradict. */
  get clockWaitReason(): string | undefined {
    return this.#clocks.waitReason;
  }

  get isLayoutBehind(): boolean {
    return this.#layouts.isBehind;
  }

  isConnected(peer: NodeId): boolean {
    return this.#peers.isConnected(peer);
  }

  /** Whether this node owns the partition, but may lack writes that it once acknowledged. */
  isRefilling(partition: number): boolean {
    return this.#layouts.isRefilling(partition);
  }

  mayHaveMisplacedRows(bucket: string): boolean {
    return this.#layouts.misplaced.mayHave(bucket);
  }

  incomingBytesPerSecond(now: Instant): number {
    return this.#streams.storedBytes.perSecond(now);
  }

  get sentTransferBytes(): number {
    return this.#layouts.sentBytes;
  }

  /** See `BucketMover.shareOf`. */
  movedShare(bucket: string): number {
    return this.#layouts.mover.shareOf(bucket);
  }

  /** See `ClusterLayout.isStaleDataHandedOver`. */
  get isStaleDataHandedOver(): boolean {
    return this.#layouts.isStaleDataHandedOver;
  }

  /** Returns the partitions that were verified with all other replicas, and the time since. */
  verifiedPartitions(now: Instant): readonly (readonly [partition: number, ageMs: number])[] {
    const layout = this.layout;
    const verified: [number, number][] = [];
    for (let partition = 0; partition < layout.partitionCount; partition++) {
      if (!layout.isOwner(this.id, partition)) continue;
      let oldestAt = now;
      for (const peer of layout.owners(partition)) {
        if (peer === this.id) continue;
        oldestAt = Math.min(oldestAt, this.#antiEntropy.verifiedAt(partition, peer) ?? -Infinity);
      }
      if (oldestAt > -Infinity) verified.push([partition, Math.round(now - oldestAt)]);
    }
    return verified;
  }

  /** Returns how far each other region is behind this node's writes. */
  regionLag(now: Instant): readonly RegionLag[] {
    const waiting = this.#coordinator.unacknowledgedSince();
    return regionLag(now, this.layout, this.id, (peer) => {
      return Math.min(waiting.get(peer) ?? now, this.#handoff.behindSince(now, peer));
    });
  }

  refillReport(): RefillReport {
    return this.#layouts.refillReport();
  }

  /** The time at which the host must call `advance` next. An earlier call is harmless. */
  get nextDeadline(): Instant | undefined {
    return this.#deadlines.earliest;
  }

  get layout(): Layout {
    return this.#layouts.current;
  }

  /** Returns the current load and how much background work is throttled by it. */
  load(now: Instant): LoadReport {
    return this.#load.report(now);
  }

  /**
   * The number of requests and shutdown pings that still await a response. It is 0 on an idle node.
   */
  get openRequests(): number {
    return this.#coordinator.openCount + this.#heldRequests + this.#peerEvents.leaveUnackedCount;
  }

  /** Whether only other replicas may have some dots of this node. A shutdown is not clean then. */
  get hasUnstoredDots(): boolean {
    return this.#deps.epochs.hasRetired || !this.#coordinator.proposals.isEmpty;
  }

  /** When the coordinator last refused a request for lack of capacity. */
  get refusedAt(): Instant {
    return this.#coordinator.refusedAt;
  }

  /** The number of further requests that fit the coordinator's limit of requests in flight. */
  get freeCapacity(): number {
    return this.#coordinator.freeCapacity;
  }

  /**
   * Acknowledges or rejects a replica write after the disk has stored it or reported that it is
   * full.
   */
  onStored(now: Instant, to: NodeId, id: number, answer: DiskWriteResult): void {
    const isOwn = to === this.id;
    if (answer === "full") {
      if (isOwn) this.#coordinator.onRejected(now, this.id, id, "full");
      else this.#effects.send(to, rejected(id, "full", this.layout.epoch));
    } else if (isOwn) this.#coordinator.onWriteAck(now, this.id, id);
    else this.#effects.send(to, writeAck(id));
  }

  #storeBlock(rows: readonly AddressedRecord[], isTransfer: boolean, done: OnBlockStored): void {
    const { partitioner } = this.layout;
    this.#replica.storeBlock(rows, {
      needsMerge: ({ partition, key }) =>
        partitioner.isMisplaced(partition, key) || (!isTransfer && this.#journals.covers(key)),
      // A malformed record counts as merged, because its source has no usable copy of it either.
      merge: ({ partition, key, record }) =>
        this.#rowAccess.mergeCopy(partition, key, record, isTransfer) !== "rejected",
      barrier: BARRIER_WRITE,
      done,
    });
  }

  #createPushes(deps: NodeDeps): Pushes {
    return new Pushes({
      streams: this.#streams,
      deadlines: this.#deadlines,
      firstId: deps.random.fork("pushes").integer(2 ** 48),
      repeatMs: deps.rebalance.repeatMs,
      load: this.#rowAccess.load,
      // A member that is shutting down no longer counts as up, but still delivers its hints.
      hasConnection: (node) => node === deps.id || this.#peers.hasConnection(node),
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
      streams: this.#streams,
      random: deps.random.fork("layout"),
      rows: transferStore(deps, this.#rowAccess),
      isUp: (peer) => this.#peers.isConnected(peer),
      job: this.background.job("transfers"),
      deadlines: this.#deadlines,
      hasLogs: () => this.logs.hasLogs,
      antiEntropy: {
        verifiedAt: (peer) => this.#antiEntropy.peerVerifiedAt(peer),
        compareSoon: (now, peer) => this.#antiEntropy.onWriteMissed(now, peer),
      },
      replacement: this.#replacementEnv(deps),
      onRefilled: (now, partitions, result) => {
        for (const partition of partitions) this.#antiEntropy.onRefilled(now, partition);
        if (result.isEmpty) this.#votes.onEmptyCluster();
        this.logs.recovery.onRefilled(now, partitions, result);
      },
      onPeerRefilling: (now, peer) => this.#antiEntropy.onPeerRefilling(now, peer),
      moveLog: (now, partition, done) => this.logs.recovery.move(now, partition, done),
      handoffCount: () => this.#handoff.hintCount + this.#journals.handover.pendingCount,
      pushes: this.#pushes,
      writes: {
        hasHints: (bucket) => this.#handoff.hasHintsOf(bucket),
        hasOpenWrites: (bucket) =>
          this.#coordinator.hasWritesOf(bucket) || this.logs.holdsBucket(bucket),
        hasLostKeys: () =>
          deps.rows.hasLostKeys === true &&
          this.layout.ownersEach > 1 &&
          partitionsWhere(
            this.layout,
            (each) => this.layout.isOwner(this.id, each) && this.#lostKeys.affects(each),
          ).length > 0,
        canMoveWithout: (bucket, absent) => this.#canMoveWithout(bucket, absent),
        completeLog: this.#rowAccess.completeLog,
        callFences: () => ({
          voteFenceMs: this.#votes.latestCallMs,
          logFenceMs: this.logs.latestMs,
        }),
      },
      onErased: (now) => this.#tombstoneGc.searchAgain(now),
      onAdopted: (now, layout, before) => this.#onLayout(now, layout, before),
    });
  }

  #replacementEnv({ config, rows, freeBytes }: NodeDeps): ReplacementEnv {
    return {
      afterMs: () => config.replaceAfterMs,
      freeBytes: () => (rows.isFull === true ? 0 : (freeBytes?.() ?? Infinity)),
      hasSloppyBuckets: () => this.sloppyBuckets.hasAny,
      undamaged: () => {
        const { recovery } = this.logs;
        const damaged = new Set(recovery.usesLogs ? recovery.lost() : []);
        for (const { partition } of this.damagedRows()) damaged.add(partition);
        return (each) =>
          !damaged.has(each) && !rows.hasDamagedRows(each) && !this.#lostKeys.affects(each);
      },
    };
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
      (partition, asOf) => this.#sizeLimits.onRepaired(partition, asOf),
    );
  }

  #createClocks(): ClockAgreement {
    return new ClockAgreement({
      self: this.id,
      wall: this.#wall,
      layout: () => this.layout,
      probe: (now, peer) => this.#membership.probeClock(now, peer),
      onAgreed: () => this.#journals.onTimeAgreed(),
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
        reading: () => this.#wall.reading(this.#now),
        onProbed: (now, peer, reading, askedAt) => {
          this.#clocks.onProbed(now, peer, reading, askedAt);
          this.#slowNodes.onProbed(now, peer, now - askedAt);
        },
      },
      deadlines: this.#deadlines,
      effects: {
        send: (to, payload) => deps.effects.send(to, membershipEnvelope(payload)),
        contact: (address, member) => deps.effects.contact(address, member),
        emit: (event) => this.#peerEvents.onMemberEvent(this.#now, event),
      },
    });
  }

  get #heldRequests(): number {
    return this.#gate.heldRequests + this.#loader.heldRequests;
  }

  #createGate({ config }: NodeDeps): LayoutGate {
    return new LayoutGate({
      config,
      deadlines: this.#deadlines,
      layouts: this.#layouts.freshness,
      clocks: this.#clocks,
      isGcEpochBehind: () => this.#tombstoneGc.isGcEpochBehind,
      hasCapacity: (now, timeoutMs) => this.#coordinator.hasCapacity(now, timeoutMs),
      makeRoom: (now) => this.#coordinator.makeRoom(now),
      wallMs: () => this.#wall.ms,
      reject: (request, from, failure) => this.#coordinator.rejectHeld(request, from, failure),
      run: (now, input) =>
        input.kind === "request"
          ? this.#startRequests(now, this.#loader.admitRequests(now, [input.request]))
          : this.#startForwarded(now, this.#loader.admitForwarded(now, [input.forwarded])),
    });
  }

  #createLoader(deps: NodeDeps): RowLoader {
    return new RowLoader({
      self: deps.id,
      rows: deps.rows,
      deadlines: this.#deadlines,
      layout: () => this.layout,
      hasCapacity: (now, timeoutMs) => this.#coordinator.hasCapacity(now, timeoutMs),
      makeRoom: (now) => this.#coordinator.makeRoom(now),
      wallMs: () => this.#wall.ms,
      timeoutMsOf: (request) => timeoutMsOf(request, this.#coordinator.config),
      reject: (input) => {
        if (input.kind === "message") return this.#drop(input.from, "expired");
        const { request, from } =
          input.kind === "request" ? { ...input, from: undefined } : input.forwarded;
        this.#coordinator.rejectHeld(request, from, unloadedFailure(this.id));
      },
      run: (now, inputs) => this.#runLoaded(now, inputs),
    });
  }

  #createJournals(deps: NodeDeps): Journals {
    return new Journals({
      ...deps,
      ...this.#backgroundDeps(),
      self: deps.id,
      completions: this.#completions,
      random: deps.random.fork("journals"),
      logsOf: (bucket) => {
        const { recovery } = this.logs;
        const hasLostLogs = recovery.usesLogs && recovery.lost().length > 0;
        return { logs: this.logs.progress(bucket), hasLostLogs };
      },
      sloppyBuckets: this.sloppyBuckets,
      isClockDisputed: () => this.#clocks.waitReason !== undefined,
      now: () => this.#now,
      wall: this.#wall,
    });
  }

  #createIndexes(deps: NodeDeps): LocalIndexes {
    return new LocalIndexes({
      ...deps,
      self: deps.id,
      deadlines: this.#deadlines,
      job: this.background.job("scans"),
      layout: () => this.layout,
      isRefilling: (partition) => this.isRefilling(partition),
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
      deadlines: this.#deadlines,
      random: deps.random.fork("key-watches"),
      coordinatorOf: (key) => preferredCoordinator(this.layout, key, this.id, this.#peers),
    });
  }

  #rootOf({ rows }: NodeDeps, partition: number): PartitionRoot {
    if (this.isRefilling(partition) || this.#lostKeys.affects(partition)) return undefined;
    return partitionRoot(rows, partition, this.layout.epoch);
  }

  #createHandler(deps: NodeDeps): ReplicaHandler {
    return new ReplicaHandler({
      generation: deps.generation,
      self: deps.id,
      effects: this.#effects,
      replica: this.#replica,
      votes: this.#votes,
      roles: this.#handover,
      hasProposal: (key) => this.#coordinator.proposals.has(key),
      hasProposalIn: (partition) => this.#coordinator.proposals.hasIn(partition),
      rootOf: (partition) => this.#rootOf(deps, partition),
      handoff: this.#handoff,
      indexes: this.#indexes,
      layout: () => this.layout,
      now: () => this.#now,
      isRefilling: (partition) => this.isRefilling(partition),
      hasUnmarkedChunks: (partition, key) => this.#collections.hasUnmarkedChunks(partition, key),
      onNewerEpoch: (peer, epoch) => this.#layouts.onPeerEpoch(this.#now, peer, epoch),
      hasExpired: (remainingMs) => this.#load.hasExpired(this.#now, remainingMs),
      isGcEpochExpired: (from, gcEpoch) => this.#isGcEpochExpired(from, gcEpoch),
    });
  }

  #createReplica(deps: NodeDeps): Replica {
    return new Replica({
      identity: deps.actor,
      epochs: deps.epochs,
      rows: deps.rows,
      effects: {
        emit: (event) => deps.effects.emit(event),
        persist: (writes, token) =>
          deps.effects.persist(this.#indexes.withIndexRows(writes), token),
      },
      completions: this.#completions,
      onAwaited: (token) => this.#load.disk.onSubmitted(this.#now, token),
      onRejected: (now) => {
        this.#coordinator.agreements.rowsLostAt = now;
        for (const subsystem of this.#subsystems) subsystem.onWriteRejected?.(now);
      },
      journals: this.#journals,
      acknowledger: this,
      proposed: (key) => this.#coordinator.proposals.changesOf(key),
      recordBytesMax: deps.config.recordBytesMax,
      hasLostKeys: (partition) => this.#lostKeys.affects(partition),
      onDamaged: (partition, key) => {
        if (this.layout.partitioner.isMisplaced(partition, key)) return;
        if (this.#collections.isTracked(key)) {
          this.#collections.onRow(this.#now, partition, key, DAMAGED, DAMAGED);
        }
      },
      onRowLost: (partition) => this.logs.recovery.onRowLost(this.#now, partition),
      onRow: (rowId, before, row, delta) => {
        const { partition, key } = rowId;
        if (this.layout.partitioner.isMisplaced(partition, key)) return;
        this.#layouts.mover.onWritten(this.#now, rowId);
        if (!this.#pending.isMerging) this.#coordinator.openKeys.onRow(key);
        if (before === DAMAGED) {
          this.logs.onRowRepaired(this.#now, partition);
          this.#coordinator.agreements.rowsLostAt = this.#now;
          this.#votes.onRowLost(partition);
          this.#layouts.onRowReplaced(this.#now, partition);
        }
        onCollectionRow(this.#collections, this.#now, rowId, before, row, delta);
        this.#tombstoneGc.onRow(this.#now, partition, key, before, row);
        this.#sizeLimits.of(key)?.onRow(this.#now, partition, key, row);
      },
      onWritten: ({ partition, key }, before, after) => {
        const { layout } = this;
        if (after === undefined && layout.partitioner.isMisplaced(partition, key)) return;
        if (layout.ownersEach > 1 && hasOtherRecord(before, after)) {
          this.#antiEntropy.onChanged(this.#now, partition, key);
        }
        if (after !== before) this.#keyWatches.onWritten(key);
      },
      onOwnWrite: (key, before, after) => {
        if (!this.layout.catalogue.notifies("x")) return;
        if (!dropsExpiredValue(before, after, this.#wall.ms)) return;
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
      deadlines: this.#deadlines,
      layout: () => this.layout,
      pushes: this.#pushes,
      isConnected: (node) => this.#peers.isConnected(node),
      repairedAt: (peer) => this.#antiEntropy.peerVerifiedAt(peer),
      onWriteMissed: (now, peer) => this.#antiEntropy.onWriteMissed(now, peer),
      onHintStored: (key) => this.#tombstoneGc.onHeld(this.layout.partitioner.of(key), key),
      completions: this.#completions,
      job: this.background.job("hints"),
      journals: this.#journals,
      onStored: (now, to, id, answer) => this.onStored(now, to, id, answer),
      reconcileLayouts: (now, peer) => this.#layouts.reconcile(now, peer),
      receiveBlock: (rows, done) => this.#replica.receiveBlock(rows, BARRIER_WRITE, done),
    });
  }

  #createSlowNodes(deps: NodeDeps): SlowNodes {
    return new SlowNodes({
      self: deps.id,
      effects: deps.effects,
      deadlines: this.#deadlines,
      layout: () => this.layout,
      isConnected: (node) => this.#peers.isConnected(node),
      nextId: () => this.#coordinator.nextId(),
      isBusy: () => deps.isBusy?.() === true,
      hasCrashed: deps.epochs.followsCrash,
    });
  }

  #createLoadMonitor(deps: NodeDeps): LoadMonitor {
    return new LoadMonitor(this.#coordinator, this.background, {
      self: deps.id,
      effects: deps.effects,
      deadlines: this.#deadlines,
      members: () => this.layout.nodes.map(({ id }) => id),
      isConnected: (node) => this.#peers.isConnected(node),
    });
  }

  #createHandover(deps: NodeDeps): Handover {
    return new Handover({
      self: deps.id,
      config: deps.config,
      effects: deps.effects,
      deadlines: this.#deadlines,
      random: deps.random.fork("handover"),
      layout: () => this.layout,
      latencyMs: (peer) => this.#peers.latencyMs(peer),
      busyRoles: (peer) => this.#coordinator.busyRoles(peer),
    });
  }

  #backgroundDeps(): BackgroundDeps {
    return {
      keepers: this.#rowAccess,
      layout: () => this.layout,
      isUp: (peer) => this.#peers.isConnected(peer),
      scheduler: this.background,
      isRefilling: (partition) => this.isRefilling(partition),
      deadlines: this.#deadlines,
      gcEpoch: () => this.#tombstoneGc.gcEpoch,
      isGcEpochExpired: (from, gcEpoch) => this.#isGcEpochExpired(from, gcEpoch),
      onGcEpoch: (now, oldest) => {
        this.#coordinator.abortBefore(now, oldest);
        this.logs.abortBefore(now, oldest);
      },
    };
  }

  #createCollections(deps: NodeDeps): Collections {
    return createCollections(deps, this.#settings.collections, {
      ...this.#backgroundDeps(),
      coordinator: () => this.#coordinator,
      pending: this.#pending,
      hasLostKeys: (partition) => this.#lostKeys.affects(partition),
      onPeerEpoch: (now, peer, epoch) => this.#layouts.onPeerEpoch(now, peer, epoch),
    });
  }

  #createVotes(deps: NodeDeps, replies: ReplyStore): Votes {
    return new Votes({
      self: deps.id,
      config: deps.config,
      replies,
      wall: this.#wall,
      layout: () => this.layout,
      recordBytes: (partition, key) => this.#replica.recordBytes(partition, key),
      journals: this.#journals,
      gcEpoch: () => this.#tombstoneGc.gcEpoch,
    });
  }

  #createLogs(deps: NodeDeps, replyStore: ReplyStore): CommitLogs {
    return new CommitLogs({
      ...deps,
      replyStore,
      ...this.#backgroundDeps(),
      self: deps.id,
      replica: this.#replica,
      pending: this.#pending,
      completions: this.#completions,
      random: deps.random.fork("commit-logs"),
      refill: this.#layouts,
      rootOf: (partition) => this.#rootOf(deps, partition),
      onPeerEpoch: (now, peer, epoch) => this.#layouts.onPeerEpoch(now, peer, epoch),
      wallMs: () => this.#wall.ms,
      stamp: (now) => this.#journals.stampOf(now, now),
      storeHint: (now, rows, target) => this.#handoff.storeLocalHint(now, rows, target, now),
      onLogged: (partition, key) => this.#tombstoneGc.onHeld(partition, key),
    });
  }

  #createCoordinator(deps: NodeDeps): Coordinator {
    return new Coordinator({
      self: deps.id,
      identity: deps.actor,
      config: deps.config,
      secret: deps.secret,
      random: deps.random,
      effects: this.#effects,
      liveness: this.#peers,
      localReplica: this.#replica,
      rootOf: (partition) => this.#rootOf(deps, partition),
      hints: this.#handoff,
      journals: this.#journals,
      indexes: this.#indexes,
      sizeLimits: this.#sizeLimits,
      collections: this.#collections,
      logs: this.logs,
      pending: this.#pending,
      roles: this.#handover,
      votes: this.#votes,
      deadlines: this.#deadlines,
      layout: () => this.layout,
      wall: this.#wall,
      gcEpoch: () => this.#tombstoneGc.gcEpoch,
      oldestGcEpoch: () => this.#tombstoneGc.oldestGcEpoch,
      scheduler: this.background,
      repairSoon: (now, peer) => this.#antiEntropy.onWriteMissed(now, peer),
      onSlowPong: (now, peer, ms) => this.#slowNodes.onProbed(now, peer, ms),
      checkSpace: deps.checkSpace,
      mayRepair: (now) => this.#load.pressure.mayRepair(now),
      isRefilling: (partition) => this.isRefilling(partition),
      mayBeBehind: () => this.#layouts.mayBeBehind(),
      heldRequests: () => this.#heldRequests,
      reconcileLayouts: (now, peer) => this.#layouts.reconcile(now, peer),
      inputSource: () => this.#inputSource,
    });
  }

  #onRequestBatch(now: Instant, from: NodeId, { requests }: RequestBatch): void {
    this.#outbox.open();
    this.background.onClientOperation(now, requests.length);
    this.#handler.onBatch(from, requests);
    this.#outbox.close();
  }

  #onProposalMessage(now: Instant, from: NodeId, message: ProposalMessage): void {
    this.#layouts.onPeerEpoch(now, from, message.epoch);
    if (message.kind !== "settle-request") this.#coordinator.onProposalMessage(now, from, message);
    else this.#effects.send(from, this.#votes.settle(now, message));
  }

  #onLogEnvelope(now: Instant, from: NodeId, envelope: LogEnvelope): void {
    if (this.#isGcEpochExpired(from, envelope.gcEpoch)) return this.#drop(from, "late");
    // A node that serves only linearizable buckets may get no other response from a replica.
    this.#peers.onLateResponse(from);
    this.#outbox.open();
    this.logs.receive(now, from, envelope);
  }

  #onWriteRelay(now: Instant, { origin, targets, writes }: WriteRelay): void {
    const passedOn = writeRelay(origin, [], writes);
    for (const target of targets) this.#effects.send(target, passedOn);
    this.#admit(now, origin, requestBatch(writes));
  }

  /** A Merkle root lets all waiting plans of its partition commit. */
  #onReadResponse(now: Instant, from: NodeId, response: ReadResponse): void {
    this.#outbox.open();
    this.#coordinator.onReadResponse(now, from, response);
  }

  #onAckBatch(now: Instant, from: NodeId, batch: AckBatch): void {
    this.#outbox.open();
    for (const id of batch.written) this.#coordinator.onWriteAck(now, from, id);
    for (const id of batch.matched) this.#coordinator.onDigestMatch(now, from, id);
  }

  /** Notifies every subsystem of a new layout, then replays messages that were waiting for it. */
  #onLayout(now: Instant, layout: Layout, before: Layout): void {
    this.background.setMemberCount(layout.nodes.length);
    for (const subsystem of this.#subsystems) subsystem.onLayout?.(now, layout, before);
    for (const { from, message } of this.#handler.onLayout()) this.#admit(now, from, message);
  }

  /**
   * Whether a message from `from` must be rejected because of its GC epoch. A member that has not
   * completed a handshake is always rejected: the cluster may be in a later GC epoch, and the
   * message may come from the member's previous boot. This does not apply to a sender that is not a
   * member, such as the host when it restores a backup.
   */
  #isGcEpochExpired(from: NodeId, gcEpoch: number): boolean {
    if (this.#tombstoneGc.isGcEpochExpired(this.#now, from, gcEpoch)) return true;
    return !this.#peers.hasConnection(from) && this.layout.node(from) !== undefined;
  }

  /** An idle node that has missed a layout gets no other message with a newer epoch. */
  #onAntiEntropy(now: Instant, from: NodeId, message: AntiEntropyMessage): void {
    if (message.kind === "round-rejected") this.#layouts.onPeerEpoch(now, from, message.epoch);
    this.#antiEntropy.receive(now, from, message);
  }

  #drop(from: NodeId, reason: DropReason): void {
    this.#effects.emit({ kind: "message-dropped", from, reason });
  }
}
