/**
 * Holds a node's current layout and runs its part of a layout change. This is the entry point of
 * the rebalance module. See docs/internals/rebalancing.md.
 *
 *     layout-response ─▶ PersistedLayout ──durable──▶ adopted by the whole node
 *                                  ├─▶ TransferReceiver   fetches the partitions it will own
 *                                  ├─▶ Refill             plans transfers after a lost disk
 *       streams ───────────────────┼─▶ TransferSender     serves its partitions to new owners
 *                                  ├─▶ PartitionCleanup   erases partitions that it no longer owns
 *                                  ├─▶ BucketMover        copies the rows of moving buckets
 *                                  ├─▶ MisplacedRows      erases what those moves leave behind
 *                                  ├─▶ Replacer           surveys the members about dead nodes
 *       progress reports ──────────┴─▶ RebalanceLeader    decides when to take the next step
 */
import { BACKLOG_URGENT, type BackgroundJob } from "../../base/background-scheduler.ts";
import type { DeadlineWheel } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { WorkTimer } from "../../base/work-timer.ts";
import { allVoters } from "../register/joint-quorum.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import { bucketOf } from "../../model/keys/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { Effects } from "../../protocol/effects.ts";
import type { Hello } from "../../protocol/messages.ts";
import type { Subsystem, MessageHandlers } from "../../protocol/subsystem.ts";
import type { Pushes } from "../../stream/pushes.ts";
import type { BlockSource } from "../../stream/stream-sender.ts";
import type { Streams } from "../../stream/streams.ts";
import { BucketMover, type BucketWrites } from "./bucket-moves/bucket-mover.ts";
import { MisplacedRows } from "./bucket-moves/misplaced-rows.ts";
import { DowntimeTracker } from "./replacement/downtime-tracker.ts";
import type { LayoutEvent } from "./events.ts";
import { TransferReceiver, type TransferReport } from "./transfers/transfer-receiver.ts";
import { TransferSender } from "./transfers/transfer-sender.ts";
import { LayoutFreshness } from "./layout-freshness.ts";
import { PersistedLayout } from "./persisted-layout.ts";
import type { LayoutConfig } from "./layout-config.ts";
import type { LayoutAgreement } from "./layout-agreement.ts";
import { LayoutRegister } from "./layout-register.ts";
import { PartitionCleanup } from "./transfers/partition-cleanup.ts";
import {
  type RebalanceEnvelope,
  type LayoutRequest,
  type LayoutResponse,
  LAYOUT_REQUEST,
  rebalanceEnvelope,
  layoutResponse,
  type FenceRequest,
  type LayoutMessage,
  type StaleRowsAck,
  type StaleRowsOffer,
  type ProgressMessage,
} from "./messages.ts";
import type { RebalanceWait } from "./next-step.ts";
import { SettingsHistory } from "./settings-history.ts";
import { SystemRows } from "./system-rows.ts";
import { decodeSubject } from "./transfers/partition-subject.ts";
import type { RowStore } from "./row-store.ts";
import type { CreateTimer, RebalanceDeps } from "./rebalance-deps.ts";
import { RebalanceLeader } from "./rebalance-leader.ts";
import { Refill, type RefillDeps, type RefillReport } from "./transfers/refill.ts";
import { ProgressReporter } from "./progress-reporter.ts";
import { type ReplacementEnv, Replacer } from "./replacement/replacer.ts";
import type { Standby } from "./admin.ts";

export interface ClusterLayoutDeps {
  readonly self: NodeId;
  readonly actor: ActorId;
  /** See `Hello.generation`. */
  readonly generation: () => number;
  /** The layout from the configuration. */
  readonly layout: Layout;
  /** The operator accepts the stored data as current. */
  readonly trustRestoredData?: boolean;
  readonly epochs: { readonly isNewActor: boolean };
  readonly config: LayoutConfig;
  readonly streams: Streams;
  readonly random: Random;
  readonly rows: RowStore;
  readonly effects: Pick<
    Effects<RebalanceEnvelope | LayoutRequest | LayoutResponse, LayoutEvent>,
    "send" | "emit"
  >;
  readonly isUp: (peer: NodeId) => boolean;
  /** Schedules transfers and partition cleanup. */
  readonly job: BackgroundJob;
  readonly deadlines: DeadlineWheel;
  /** See `RefillDeps`. */
  readonly onRefilled: RefillDeps["onRefilled"];
  readonly hasLogs: RefillDeps["hasLogs"];
  readonly antiEntropy: Pick<RefillDeps, "verifiedAt" | "compareSoon">;
  readonly replacement: ReplacementEnv;
  /** Called when a peer turns out to be refilling its partitions. */
  readonly onPeerRefilling: (now: Instant, peer: NodeId) => void;
  /** See `TransferReceiverDeps`. */
  readonly moveLog: (now: Instant, partition: number, done: (now: Instant) => void) => void;
  /** The number of hints and journals that this node must hand over before it can leave. */
  readonly handoffCount: () => number;
  readonly writes: BucketWrites;
  readonly wallMs: () => number;
  readonly pushes: Pushes;
  /** See `MisplacedRowsDeps`. */
  readonly onErased: (now: Instant) => void;
  /** Called when a new layout is durable and takes effect. */
  readonly onAdopted: (now: Instant, layout: Layout, before: Layout) => void;
}

export interface ChangeReport {
  readonly epoch: number;
  readonly isChanging: boolean;
  /** The number of partitions in each stage: waiting, transferring, draining and moved. */
  readonly stages: readonly number[];
  readonly waits: readonly RebalanceWait[];
  readonly transfers: readonly TransferReport[];
  /** False if this node is a layout voter whose acceptor state is or may be lost. */
  readonly hasVote: boolean;
}

const ID_START_MAX: number = 2 ** 48;
const PROPOSAL_TIMEOUT_MS = 5_000;
/** The maximum number of buffered fence requests. Senders retry those that are dropped. */
const FENCES_MAX = 1_024;

export class ClusterLayout implements Subsystem {
  readonly handlers: MessageHandlers<RebalanceEnvelope | LayoutRequest | LayoutResponse> = {
    rebalance: (now, from, { payload }) => this.receive(now, from, payload),
    "layout-request": (_now, from) => this.#deps.effects.send(from, layoutResponse(this.current)),
    "layout-response": (now, _from, { layout }) => this.onLayoutReceived(now, layout),
  };
  readonly settings: SettingsHistory;
  readonly mover: BucketMover;
  readonly misplaced: MisplacedRows;
  readonly #deps: ClusterLayoutDeps;
  readonly #systemRows: SystemRows;
  readonly #downtime: DowntimeTracker;
  readonly #persisted: PersistedLayout;
  readonly #freshness: LayoutFreshness;
  readonly #sender: TransferSender;
  readonly #receiver: TransferReceiver;
  readonly #refill: Refill;
  readonly #cleanup: PartitionCleanup;
  readonly #register: LayoutRegister;
  readonly #leader: RebalanceLeader;
  readonly #replacer: Replacer;
  readonly #progressReporter: ProgressReporter;
  readonly #createTimer: CreateTimer = (part) => {
    const run = (now: Instant): void => {
      part.advance(now);
      this.#endInput(now);
    };
    return new WorkTimer(this.#deps.deadlines, { dueAt: () => part.nextDeadline, run });
  };
  #adoptedAt: Instant = Number.NEGATIVE_INFINITY;
  /** Fence requests for a later layout. They get a response once that layout is adopted. */
  #earlyFences: { readonly from: NodeId; readonly request: FenceRequest }[] = [];
  /** Messages to this node itself, handled after the current input. */
  readonly #loopback: LayoutMessage[] = [];

  constructor(deps: ClusterLayoutDeps) {
    const { self, config, rows, effects, random, streams, job, moveLog, onRefilled } = deps;
    const isUp = (node: NodeId): boolean => node === self || deps.isUp(node);
    this.#deps = deps;
    const createTimer = this.#createTimer;
    this.#progressReporter = new ProgressReporter(config.repeatMs, createTimer, () =>
      this.#reportProgress(),
    );
    this.#systemRows = this.#createSystemRows();
    const downtime = (this.#downtime = new DowntimeTracker(config.downTimeoutMs, isUp));
    this.#persisted = new PersistedLayout(deps.layout, this.#systemRows, (now, before) => {
      this.settings.onAdopted(this.current, before);
      this.#onAdopted(now, before);
    });
    this.settings = new SettingsHistory(this.current);
    const layout = (): Layout => this.current;
    const send = (to: NodeId, message: LayoutMessage): void => this.#send(to, message);
    const shared = {
      self,
      config,
      rows,
      systemRows: this.#systemRows,
      effects,
      send,
      isUp,
      createTimer,
    };
    this.#freshness = this.#createFreshness();
    const firstId = random.integer(ID_START_MAX);
    const isRefilling = (partition: number): boolean => this.isRefilling(partition);
    this.#sender = new TransferSender({
      ...shared,
      boot: firstId,
      layout,
      job,
      isRefilling,
      onDamagedRow: (now) => this.#refill.skipReplaced(now),
      onBacklog: () => this.#reportBacklog(),
    });
    streams.register("partition", { openSource: (...request) => this.#openSource(...request) });
    // Transfers that end at about the same time share a report.
    const onTransferred = (now: Instant): void =>
      this.#progressReporter.scheduleNow(now, config.stepEveryMs / 4);
    const refill = (this.#refill = new Refill({
      ...shared,
      downtime,
      layout,
      onRefilled,
      onPlanned: (now) => this.#receiver.startRefills(now),
      hasLogs: deps.hasLogs,
      ...deps.antiEntropy,
      isBehind: () => this.#freshness.isBehind,
      isTrusted: deps.trustRestoredData === true,
      isNewActor: deps.epochs.isNewActor,
      requestId: firstId,
    }));
    this.#receiver = new TransferReceiver(
      { ...shared, downtime, streams, job, refill, moveLog, onTransferred },
      this.current,
      firstId,
    );
    const hasSent = (partition: number, epoch: number): boolean =>
      this.#sender.hasSent(partition, epoch);
    this.#cleanup = new PartitionCleanup({ ...shared, downtime, hasSent, job }, this.current);
    this.misplaced = new MisplacedRows({ ...deps, ...shared, layout });
    this.mover = this.#createMover();
    this.#register = this.#createRegister(isUp);
    this.#replacer = this.#createReplacer({ ...shared, downtime }, firstId);
    this.#leader = this.#createLeader({ ...shared, downtime });
  }

  get current(): Layout {
    return this.#persisted.current;
  }

  get systemRows(): Pick<SystemRows, "get" | "putVital"> {
    return this.#systemRows;
  }

  get freshness(): Pick<LayoutFreshness, "isKnown" | "mayServe" | "waitReason"> {
    return this.#freshness;
  }

  /** Whether a later layout may exist: a peer reported one, or too few have been seen yet. */
  mayBeBehind(): boolean {
    return !this.#freshness.isKnown || this.#freshness.isBehind;
  }

  /** Exchanges layouts with a peer that has other bucket settings. Either one may be behind. */
  reconcile(now: Instant, peer: NodeId): void {
    if (!this.#persisted.shouldRequest(now, this.current.epoch + 1)) return;
    this.#deps.effects.send(peer, layoutResponse(this.current));
    this.#deps.effects.send(peer, LAYOUT_REQUEST);
  }

  /** Whether this node's rows of the partition must not count toward a read quorum yet. */
  isRefilling(partition: number): boolean {
    return this.#refill.isRefilling(partition);
  }

  /** See `Refill.repeat`. */
  refillAgain(now: Instant, partition: number): void {
    this.#refill.repeat(now, partition);
  }

  /** Whether this node knows of a later layout than the one that it has adopted. */
  get isBehind(): boolean {
    return this.#freshness.isBehind || this.#persisted.latest.epoch > this.current.epoch;
  }

  /** Whether there are no hints, and the owners have verified all stale partitions. */
  get isStaleDataHandedOver(): boolean {
    return this.#cleanup.isAllVerified && this.#deps.handoffCount() === 0;
  }

  get sentBytes(): number {
    return this.#sender.sentBytes;
  }

  refillReport(): RefillReport {
    return this.#refill.report(this.#receiver.refillCounts);
  }

  /** See `RebalanceLeader.replacements`. Only the leader knows. */
  replacements(now: Instant): ReturnType<Replacer["describe"]> {
    return this.#leader.replacements(now);
  }

  onStandby(now: Instant, standby: Standby): void {
    this.#replacer.onStandby(now, standby);
  }

  /** See `Refill.onRowReplaced`. */
  onRowReplaced(now: Instant, partition: number): void {
    this.#refill.onRowReplaced(now, partition);
  }

  start(now: Instant): void {
    this.#leader.watchSilentNodes(now);
    this.#refill.start(now);
    this.#freshness.start(now);
    this.#register.start(now);
    this.#cleanup.start(now);
    this.#receiver.start(now);
    this.mover.start(now);
    this.misplaced.start(now);
    this.#leader.start(now);
    this.#progressReporter.start(now);
  }

  /**
   * Proposes `next`, which must be planned from the current layout. Calls `done` with the result of
   * the vote. Data moves afterwards.
   */
  change(
    now: Instant,
    next: Layout,
    done: (now: Instant, agreement: LayoutAgreement) => void,
  ): void {
    this.#register.propose(now, next, PROPOSAL_TIMEOUT_MS, (at, agreement) => {
      if (agreement.kind === "agreed") this.#onAgreed(agreement.layout);
      done(at, agreement);
    });
    this.#endInput(now);
  }

  /** Called with the layout or partition epoch seen in a peer's message. */
  onPeerEpoch(now: Instant, peer: NodeId, epoch: number): void {
    // A voter also sends progress reports to itself.
    if (peer === this.#deps.self) return;
    if (this.#freshness.observeEpoch(peer, epoch)) this.#progressReporter.scheduleNow(now);
    if (this.#persisted.shouldRequest(now, epoch)) this.#deps.effects.send(peer, LAYOUT_REQUEST);
  }

  /**
   * Called when a peer connects with its layout epoch. The peer may have lost its disk, and the
   * voters their agreed layout. If the local disk is slow, this node may be the only one that knows
   * that layout without having adopted it yet, so it sends the layout to the peer.
   */
  onConnected(now: Instant, peer: NodeId, { layoutEpoch: epoch, generation }: Hello): void {
    this.onPeerEpoch(now, peer, epoch);
    this.#freshness.onConnected(now, peer, epoch);
    this.#register.onPeerConnected(now, peer);
    this.#refill.onConnected(now, peer, generation);
    this.mover.onConnected(now, peer, generation);
    this.#endInput(now);
    const { latest } = this.#persisted;
    if (latest === this.current || epoch >= latest.epoch) return;
    this.#deps.effects.send(peer, layoutResponse(latest));
  }

  onPeerUp(now: Instant, peer: NodeId): void {
    if (!this.#deps.isUp(peer)) return;
    this.#replacer.onPeerUp(now, peer);
    this.#downtime.onUp(peer);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    this.#downtime.onLost(now, peer);
    this.#leader.watchSilentNodes(now);
    this.#freshness.onPeerLost(now, peer);
    this.#refill.onPeerLost(now, peer);
    this.#receiver.onPeerLost(peer);
    this.#cleanup.onPeerLost(peer);
    this.#register.onPeerLost(now, peer);
    this.#endInput(now);
  }

  onLayoutReceived(now: Instant, layout: Layout): void {
    if (layout.epoch === this.current.epoch) this.#progressReporter.scheduleRepeat(now);
    else this.#persisted.offer(layout);
  }

  receive(now: Instant, from: NodeId, message: LayoutMessage): void {
    this.#handle(now, from, message);
    this.#endInput(now);
  }

  /** Called when a full disk rejected a write, so that transferred rows may be missing. */
  onWriteRejected(now: Instant): void {
    this.#receiver.onWriteRejected(now);
    this.mover.onWriteRejected();
  }

  /** Returns the progress of the current change. Only the leader knows the nodes it waits for. */
  report(): ChangeReport {
    const { epoch, change } = this.current;
    const stages = [0, 0, 0, 0];
    for (const stage of change?.stages ?? []) stages[stage]! += 1;
    const { waits } = this.#leader;
    const { hasVote } = this.#register;
    const transfers = this.#receiver.report();
    return { epoch, isChanging: change !== undefined, stages, waits, transfers, hasVote };
  }

  #createRegister(isUp: (node: NodeId) => boolean): LayoutRegister {
    return new LayoutRegister({
      self: this.#deps.self,
      systemRows: this.#systemRows,
      random: this.#deps.random,
      createTimer: this.#createTimer,
      layout: () => this.current,
      isUp,
      isBehind: () => this.isBehind,
      onFound: (agreed) => this.#onAgreed(agreed),
      onVotingChanged: (now) => this.#progressReporter.scheduleNow(now),
      send: (to, message) => this.#send(to, message),
    });
  }

  #createLeader(shared: RebalanceDeps): RebalanceLeader {
    return new RebalanceLeader({
      ...shared,
      isSilent: (member, forMs) => this.mover.isSilent(member, forMs),
      replacer: this.#replacer,
      register: this.#register,
      layout: () => this.current,
      resendLayout: (member) => this.#deps.effects.send(member, layoutResponse(this.current)),
      onAgreed: (_now, agreed) => this.#onAgreed(agreed),
    });
  }

  #createMover(): BucketMover {
    return new BucketMover({
      ...this.#deps,
      layout: () => this.current,
      createTimer: this.#createTimer,
      send: (to, message) => this.#send(to, message),
      hasStaleRows: (bucket) => {
        const { isScanned, partitions } = this.#cleanup;
        const names = partitions.flatMap((each) => [...this.#deps.rows.keyspaces(each).keys()]);
        return !isScanned || names.some((name) => bucketOf(name) === bucket);
      },
    });
  }

  #createReplacer(shared: RebalanceDeps, firstId: number): Replacer {
    return new Replacer({
      ...shared,
      ...this.#deps.replacement,
      layout: () => this.current,
      isRefilling: (partition) => this.isRefilling(partition),
      skipped: () => this.#refill.skipped,
      firstId,
    });
  }

  #createFreshness(): LayoutFreshness {
    const { self, effects, trustRestoredData } = this.#deps;
    return new LayoutFreshness({
      self,
      systemRows: this.#systemRows,
      layout: () => this.current,
      isTrusted: trustRestoredData === true,
      createTimer: this.#createTimer,
      onKnown: () => effects.emit({ kind: "layout-known", epoch: this.current.epoch }),
    });
  }

  #createSystemRows(): SystemRows {
    const { rows, actor } = this.#deps;
    const persist: RowStore["persist"] = (write, onCompleted) => {
      rows.persist(write, (now, result) => {
        onCompleted(now, result);
        this.#endInput(now);
      });
    };
    return new SystemRows({ ...rows, persist }, actor);
  }

  /** Each input and each timer of a part ends here. */
  #endInput(now: Instant): void {
    const { self } = this.#deps;
    for (let next = this.#loopback.shift(); next !== undefined; next = this.#loopback.shift()) {
      this.#handle(now, self, next);
    }
    this.#reportBacklog();
  }

  #handle(now: Instant, from: NodeId, message: LayoutMessage): void {
    switch (message.kind) {
      case "fence-request":
        return this.#onFenceRequest(now, from, message);
      case "fence-response":
        return this.#receiver.onFenced(now, from, message);
      case "refill-request":
        this.#deps.onPeerRefilling(now, from);
        return this.#refill.onRequest(from, message);
      case "refill-response":
        this.onPeerEpoch(now, from, message.epoch);
        if (!message.isNewCluster) this.#freshness.onExistingCluster(now);
        return this.#refill.onResponse(now, from, message);
      case "restart-seen":
        return this.#refill.onRestartSeen(now);
      case "progress-report":
        return this.#onProgress(now, from, message);
      case "stale-rows-offer":
        return this.#onStaleRowsOffer(now, from, message);
      case "stale-rows-ack":
        return this.#onStaleRowsAck(now, from, message);
      case "move-report":
        return this.#leader.onMoveReport(now, from, message);
      case "survey-request":
        return this.#send(from, this.#replacer.report(now, message));
      case "survey-report":
        return this.#leader.onSurveyReport(now, from, message);
      case "vote-rejected":
        // The leader resends layouts to lagging members, but no node does that for the leader.
        if (message.epoch > this.current.epoch) this.onPeerEpoch(now, from, message.epoch);
        return this.#register.receive(now, from, message);
      default:
        return this.#register.receive(now, from, message);
    }
  }

  #onFenceRequest(now: Instant, from: NodeId, request: FenceRequest): void {
    const { id, partition, epoch } = request;
    this.onPeerEpoch(now, from, epoch);
    const localEpoch = this.current.epochOf(partition);
    if (localEpoch === epoch) return this.#send(from, { kind: "fence-response", id });
    if (localEpoch < epoch && this.#earlyFences.length < FENCES_MAX) {
      this.#earlyFences.push({ from, request });
    }
  }

  #openSource(
    now: Instant,
    to: NodeId,
    bytes: Uint8Array,
    cursor: string,
  ): BlockSource | undefined {
    const subject = decodeSubject(bytes);
    if (subject === undefined || subject.partition >= this.current.partitionCount) return undefined;
    this.onPeerEpoch(now, to, subject.epoch);
    if (this.current.epochOf(subject.partition) !== subject.epoch) return undefined;
    return this.#sender.open(subject, cursor);
  }

  /** A bucket move must be faster than the writers. The senders set the pace of a transfer. */
  #reportBacklog(): void {
    const isUrgent = this.#receiver.isReceiving || this.current.catalogue.moves.size > 0;
    this.#deps.job.setBacklog(Math.max(this.#sender.backlog, isUrgent ? BACKLOG_URGENT : 0));
  }

  #onProgress(now: Instant, from: NodeId, progress: ProgressMessage): void {
    this.onPeerEpoch(now, from, progress.epoch);
    this.#leader.onProgress(now, from, progress);
    // A layout that was only just adopted is already on its way to every member.
    const isNew = now < this.#adoptedAt + this.#deps.config.stepEveryMs;
    if (progress.epoch >= this.current.epoch || isNew) return;
    this.#deps.effects.send(from, layoutResponse(this.current));
  }

  #onStaleRowsOffer(now: Instant, from: NodeId, { partition, epoch }: StaleRowsOffer): void {
    this.onPeerEpoch(now, from, epoch);
    if (this.current.epochOf(partition) !== epoch) return;
    if (!this.current.isHolder(this.#deps.self, partition)) return;
    this.#receiver.pullStaleRows(now, from, partition, () => {
      this.#send(from, { kind: "stale-rows-ack", partition, epoch });
    });
  }

  #onStaleRowsAck(now: Instant, from: NodeId, ack: StaleRowsAck): void {
    const wasPending = this.#cleanup.pendingCount > 0;
    this.#cleanup.onAck(now, from, ack);
    if (wasPending && this.#cleanup.pendingCount === 0) this.#progressReporter.scheduleNow(now);
  }

  #onAgreed(layout: Layout): void {
    this.#persisted.offer(layout);
    const { effects, self, isUp } = this.#deps;
    for (const { id } of layout.nodes) {
      if (id !== self && isUp(id)) effects.send(id, layoutResponse(layout));
    }
  }

  #onAdopted(now: Instant, before: Layout): void {
    const layout = this.current;
    this.#adoptedAt = now;
    this.#deps.effects.emit({ kind: "layout-adopted", epoch: layout.epoch });
    this.#freshness.advance(now);
    this.#register.onLayout(now);
    this.#leader.watchSilentNodes(now);
    const fences = this.#earlyFences;
    this.#earlyFences = [];
    for (const { from, request } of fences) this.#onFenceRequest(now, from, request);
    this.#cleanup.onLayout(now, before, layout);
    this.#receiver.onLayout(now, layout);
    this.#deps.streams.update(now);
    this.misplaced.onLayout(now);
    this.#deps.onAdopted(now, layout, before);
    this.mover.onLayout(now);
    this.#refill.plan(now);
    if (!layout.catalogue.equals(before.catalogue)) this.#leader.onCatalogueChanged(now);
    this.#progressReporter.scheduleNow(now);
  }

  /** Sends this node's progress to the voters, and returns whether the report must be repeated. */
  #reportProgress(): boolean {
    const { handoffCount } = this.#deps;
    const { epoch, voters, change } = this.current;
    // A voter that receives a report with an older epoch responds with the current layout.
    const { isBehind } = this.#freshness;
    const needsElection = !this.#register.hasVote && !this.#register.isVoting;
    const shouldRepeat = change !== undefined || isBehind || needsElection || voters.length > 1;
    // Stale partitions from an earlier boot are not known yet, so a report would be unsafe.
    if (!this.#cleanup.isScanned) return shouldRepeat;
    const progress: ProgressMessage = {
      kind: "progress-report",
      epoch,
      transferred: this.#receiver.transferred,
      stalePartitions: this.#cleanup.partitions,
      pendingHandoffs: this.#cleanup.pendingCount + handoffCount(),
      skipped: this.#refill.skipped,
      isVoting: this.#register.isVoting,
    };
    for (const voter of allVoters(voters)) this.#send(voter, progress);
    return shouldRepeat;
  }

  #send(to: NodeId, message: LayoutMessage): void {
    const { self, effects } = this.#deps;
    if (to === self) this.#loopback.push(message);
    else effects.send(to, rebalanceEnvelope(message));
  }
}
