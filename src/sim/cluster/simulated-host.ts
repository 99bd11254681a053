/**
 * The simulated process around one node. It boots the node, feeds it one input at a time and
 * executes its effects.
 *
 *     down ──boot──▶ running ──pause──▶ paused: inputs queue, disk and clocks continue (SIGSTOP)
 *              │       │  ◀─resume── all queued inputs run at once
 *              │       ├──slow──▶ each input takes time, and later ones queue behind it
 *              │       └──crash, stop──▶ down: the node and its queue are discarded
 *              └──▶ startup: no node runs until the startup state machine says so
 *
 * Each boot has a different monotonic clock origin, which exposes code that compares the instants
 * of two nodes. Any exception from a node is a bug: it is reported and the host goes down (fail
 * stop).
 */
import type { IndexQuery, IndexResult } from "../../core/protocol/index-query.ts";
import type { Instant } from "../../core/base/instant.ts";
import type { Random } from "../../core/base/random.ts";
import type { SipKey } from "../../core/base/hashes/siphash.ts";
import { layoutResponse } from "../../core/cluster/rebalance/messages.ts";
import type { BootstrapReport, MemberReport, PollResult } from "../../core/cluster/startup/poll.ts";
import type { StartupSettings } from "../../core/cluster/startup/startup.ts";
import { LAN_MEMBERSHIP } from "../../core/cluster/membership/membership-config.ts";
import type { ChangeReport } from "../../core/cluster/rebalance/cluster-layout.ts";
import type { LayoutConfig } from "../../core/cluster/rebalance/layout-config.ts";
import type { LayoutAgreement } from "../../core/cluster/rebalance/layout-agreement.ts";
import type { RefillReport } from "../../core/cluster/rebalance/transfers/refill.ts";
import type { LogRecoveryCommand, LogRecoveryReport } from "../../core/commit-log/admin.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { RegionLag } from "../../core/node/reports/region-lag.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import { comparesClocks, type Message } from "../../core/node/messages.ts";
import type { CoreSettings } from "../../core/node/node-deps.ts";
import { Node } from "../../core/node/node.ts";
import type { NodeConfig } from "../../core/protocol/config.ts";
import type { Effects } from "../../core/protocol/effects.ts";
import { forwardRequest, hello, type Hello } from "../../core/protocol/messages.ts";
import { failed, type LocalValue, type Outcome } from "../../core/protocol/outcomes.ts";
import { type ClientRequest, withEnvelope } from "../../core/protocol/requests.ts";
import { DEFAULT_ANTI_ENTROPY_CONFIG } from "../../core/repair/anti-entropy/config.ts";
import type { CollectionsConfig } from "../../core/replica/collections/config.ts";
import { HINT_PARTITIONS } from "../../core/dynamo/handoff/hint-store.ts";
import type { JournalQuery, JournalResult } from "../../core/journal/reads.ts";
import type { WatchAction } from "../../core/replica/key-watch/key-watches.ts";
import type { TombstoneGcConfig } from "../../core/repair/tombstone-gc/config.ts";
import type { TombstoneGcReport } from "../../core/repair/tombstone-gc/tombstone-gc.ts";
import {
  GC_EPOCH_PARTITION,
  type DiskWriteResult,
  JOURNAL_PARTITION,
  type RowWrite,
  type RowAddress,
} from "../../core/storage/engine.ts";
import type { LogEngineSizes } from "../../core/storage/log-engine/options.ts";
import { type LogEngineProcess, LogEngineStorage } from "../storage/log-engine-storage.ts";
import { type ModelQueue, ModelStorage } from "../storage/model-storage.ts";
import type { DiskOptions } from "../storage/simulated-engine.ts";
import type {
  StorageKind,
  SimulatedStorage,
  BootMode,
  CrashScope,
  OpenedStorage,
} from "../storage/simulated-storage.ts";
import type { Recorder } from "./recorder.ts";
import {
  type JoinRequest,
  SimulatedStartup,
  type StandbyOffer,
  type StartupFlags,
} from "./startup-driver.ts";
import {
  type Scheduler,
  COMPLETE,
  type ScheduledEvent,
  DELIVER,
  onGrid,
  WAKE,
} from "./scheduler.ts";
import { runScript, type ScriptRun } from "./script.ts";
import type { NodeClocks, WallClock } from "./wall-clock.ts";
import { frameOf, messageOf, roundTripOutcome, roundTrip } from "./wire.ts";
import { type CoreCondition, keyHashOf } from "../../core/node/condition.ts";
import { WallTime } from "../../core/base/wall-time.ts";

interface SimulatedHostDeps {
  readonly index: number;
  readonly nodes: readonly NodeId[];
  readonly scheduler: Scheduler;
  readonly recorder: Recorder;
  readonly random: Random;
  readonly config: NodeConfig;
  readonly tombstoneGc: TombstoneGcConfig;
  readonly collections: Partial<CollectionsConfig>;
  readonly rebalance: LayoutConfig;
  readonly layout: Layout;
  readonly secret: SipKey;
  readonly storage: StorageKind;
  readonly disk: DiskOptions;
  /** Used only by log storage. */
  readonly log: LogEngineSizes;
  readonly leaseBlock: number;
  readonly wall: WallClock;
  /** Passes messages and outcomes as bytes, and overwrites each frame after it is read. */
  readonly wire: boolean;
  /** See `SimulationSettings.turnMsMax`. */
  readonly turnMsMax: number;
  readonly region: string | undefined;
  /** The cluster time that the transport sends ahead of each message. All hosts share it. */
  readonly sentTimes: WeakMap<Message, number>;
  readonly delegate: SimulatedHostDelegate;
}

/** Receives the node's effects and the host's lifecycle events. */
interface SimulatedHostDelegate {
  send(target: number, message: Message): void;
  reply(request: number, outcome: Outcome): void;
  /** The node has booted and can accept connections. */
  onUp(): void;
  /** The node has adopted a new layout. */
  onLayout(layout: Layout): void;
  /** Polls the other nodes during startup. The responses arrive shortly afterwards. */
  poll(laterThanEpoch: number, done: (result: PollResult) => void): void;
  requestJoin(request: JoinRequest): void;
  offerStandby(offer: StandbyOffer): void;
  /** The restore check is inconclusive and needs an operator. */
  onOperatorNeeded(): void;
  /** The current boot of `peer` was rejected because the newer `generation` is already known. */
  onRejected(peer: NodeId, generation: number): void;
  /** The host is down because of a disk failure. */
  onFailed(): void;
  /** The host is down because its node threw an exception. */
  onBug(input: string, error: unknown): void;
}

/** The base cost of one input, which is multiplied by the slowdown factor of a slow node. */
const INPUT_MS = 0.05;
/** The byte that overwrites a frame after use. */
const POISON_BYTE = 0xdb;
const GRID_STEP_MS = 1 / 1024;
const SCRIPT_STEP_MS_MEAN = 0.3;
const ORIGIN_MS_MAX = 1_000_000;
export class SimulatedHost implements Effects<Message, CoreEvent> {
  /** They take effect at the next boot. */
  flags: StartupFlags = {};
  /** Lets the refill skip damaged rows, as `--trust-restored-data` does, from the next boot on. */
  trustsRestoredData = false;
  /** Whether the node runs as one without a data directory. */
  isVolatile = false;
  readonly index: number;
  readonly id: NodeId;
  readonly storage: SimulatedStorage;
  readonly wall: WallClock;
  /** Set from the opening of the disk until the node starts. */
  #startup: SimulatedStartup | undefined = undefined;
  readonly #deps: SimulatedHostDeps;
  readonly #scheduler: Scheduler;
  readonly #recorder: Recorder;
  readonly #delegate: SimulatedHostDelegate;
  readonly #indexes: ReadonlyMap<NodeId, number>;
  #node: Node | undefined = undefined;
  #config: NodeConfig;
  /** The newest generation of each peer seen during this boot. */
  readonly #generations: Map<NodeId, number> = new Map();
  /** The tokens of the pending writes of replica rows, which the checkers observe. */
  readonly #rowTokens: Set<number> = new Set();
  /** Incremented when the process ends, so that events from an earlier boot are ignored. */
  #bootId = 0;
  #originMs = 0;
  /** The wall time of the current or last boot. */
  #wall: WallTime = new WallTime();
  #latestWallMs = 0;
  #wakeAt: Instant = Infinity;
  #inbox: Input[] = [];
  /** The index of the next input. `shift` would copy the long queue of an overloaded node. */
  #inboxHead = 0;
  /** The requests and disk completions that the node receives when the current turn ends. */
  #turn: Turn | undefined = undefined;
  readonly #turnRandom: Random;
  #isPaused = false;
  #isLeaving = false;
  #slowdown = 1;
  #busyUntil: Instant = 0;
  #isWorkDue = false;
  /** True if a full disk has rejected a row during this boot. */
  #hadRejectedWrite = false;

  constructor(deps: SimulatedHostDeps) {
    this.#deps = deps;
    this.#config = deps.config;
    this.index = deps.index;
    this.id = deps.nodes[deps.index]!;
    this.wall = deps.wall;
    this.#turnRandom = deps.random.fork("turns");
    this.#scheduler = deps.scheduler;
    this.#recorder = deps.recorder;
    this.#delegate = deps.delegate;
    this.#indexes = new Map(deps.nodes.map((id, index) => [id, index]));
    this.storage = hostStorage(deps, this.#process(), () => this.#bootId);
  }

  get isWaitingToStart(): boolean {
    return this.#startup !== undefined;
  }

  get isUp(): boolean {
    return this.#node !== undefined;
  }

  /** True if the node is neither running nor starting. */
  get isDown(): boolean {
    return this.#node === undefined && !this.isWaitingToStart && !this.storage.isStarting;
  }

  /** Identifies the current boot of the process. */
  get bootId(): number {
    return this.#bootId;
  }

  /** This host's response to the poll of a node that is starting. */
  get startupReport(): MemberReport | BootstrapReport | undefined {
    if (this.#isPaused) return undefined;
    if (this.#node === undefined) return this.#startup?.report;
    const { id, layout } = this.#node;
    const { gcEpoch } = this.#node.subsystems.tombstoneGc;
    return { id, layout, layoutEpoch: layout.epoch, gcEpoch, isVerified: true };
  }

  get tombstoneGc(): TombstoneGcReport | undefined {
    return this.#node?.tombstones();
  }

  get writeStall(): number {
    const shares =
      this.#node?.subsystems.background.report(this.#scheduler.now + this.#originMs) ?? [];
    return Math.max(0, ...shares.map(({ writeStall }) => writeStall));
  }

  get condition(): CoreCondition | undefined {
    return this.#node?.condition(this.#scheduler.now + this.#originMs);
  }

  readsAlone(damaged: CoreCondition["damaged"]): readonly number[] {
    return this.#node?.readsAlone(damaged) ?? [];
  }

  get refillReport(): RefillReport | undefined {
    return this.#node?.subsystems.layouts.refillReport();
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  /** The latest wall time that the node has seen since it booted. */
  get wallMs(): number {
    return this.#wall.ms;
  }

  get latestWallMs(): number {
    return Math.max(this.#latestWallMs, this.wallMs);
  }

  /** True if the node has all of its acceptor state, for both commit logs and layouts. */
  get hasAcceptorState(): boolean {
    const node = this.#node;
    return (
      node?.subsystems.logs.recovery.hasAllVotes === true &&
      node.subsystems.layouts.report().hasVote
    );
  }

  get awaitsLayout(): boolean {
    return this.#node?.layoutWaitReason !== undefined;
  }

  get awaitsTime(): boolean {
    return this.#node?.subsystems.clocks.waitReason !== undefined;
  }

  get hasLayoutVote(): boolean {
    return this.#node?.subsystems.layouts.report().hasVote === true;
  }

  isRefilling(partition: number): boolean {
    return this.#node?.subsystems.layouts.isRefilling(partition) === true;
  }

  logRecovery(command: LogRecoveryCommand): LogRecoveryReport | undefined {
    const node = this.#node;
    if (node === undefined) return undefined;
    const { recovery } = node.subsystems.logs;
    const report = recovery.execute(this.#scheduler.now + this.#originMs, command);
    this.#afterInput(node);
    return report;
  }

  takeBallot(partition: number): void {
    this.#command((node, now) => {
      node.subsystems.logs.awaitTerm(now, partition, now + this.#config.requestTimeoutMs, () => {});
    });
  }

  discardDamaged(partition: number, key: Key): void {
    this.#command((node, now) => node.discardDamaged(now, partition, keyHashOf(key)));
  }

  /** Runs a scenario's command as one input of the node, if that is running. */
  #command(run: (node: Node, now: number) => void): void {
    this.#storageInput(() => {
      const node = this.#node;
      if (node === undefined) return;
      run(node, this.#scheduler.now + this.#originMs);
      this.#afterInput(node);
    });
  }

  /** The node's current layout, or the initial one if it is down. */
  get layout(): Layout {
    return this.#node?.layout ?? this.#deps.layout;
  }

  get regionLag(): readonly RegionLag[] {
    return this.#node?.regionLag(this.#scheduler.now + this.#originMs) ?? [];
  }

  get layoutReport(): ChangeReport | undefined {
    return this.#node?.subsystems.layouts.report();
  }

  /** Plans a successor to the node's current layout and proposes it to the voters. */
  change(
    plan: (layout: Layout) => Layout | undefined,
    done: (agreement: LayoutAgreement) => void,
  ): void {
    this.#storageInput(() => {
      const node = this.#node;
      if (node === undefined) return;
      const next = plan(node.layout);
      if (next === undefined) return;
      const now = this.#scheduler.now + this.#originMs;
      node.changeLayout(now, next, (_at, agreement) => done(agreement));
      this.#afterInput(node);
    });
  }

  reconfigure(changes: Partial<NodeConfig>): void {
    this.#config = { ...this.#config, ...changes };
    if (this.#node === undefined) return;
    this.#node.reconfigure(this.#scheduler.now + this.#originMs, this.#coreSettings);
    this.#afterInput(this.#node);
  }

  onStandby({ node }: StandbyOffer): void {
    this.#node?.subsystems.layouts.onStandby(this.#scheduler.now + this.#originMs, {
      node,
      freeBytes: Infinity,
    });
  }

  /** Does what a server does every second or, with `done`, when it is asked about a stop. */
  probeDisk(done?: () => void): void {
    this.#storageInput(() => {
      const node = this.#node;
      if (node === undefined) return;
      const now = this.#scheduler.now + this.#originMs;
      if (done === undefined) node.subsystems.load.disk.probeIfIdle(now);
      else node.subsystems.load.disk.probe(now, done);
      this.#afterInput(node);
    });
  }

  watchKey(key: Key, action: WatchAction): void {
    this.#storageInput(() => {
      const node = this.#node;
      if (node === undefined) return;
      node.watchKey(this.#scheduler.now + this.#originMs, key, action);
      this.#afterInput(node);
    });
  }

  /** The wall time that a request would get now. */
  get clockMs(): number {
    return this.#wall.timeAt(this.#scheduler.now + this.#originMs, this.#ownClockMs);
  }

  get clocks(): NodeClocks {
    return {
      confirmedMs: this.#wall.confirmedMs,
      highestMs: this.wall.highest(this.#scheduler.now),
    };
  }

  get #ownClockMs(): number {
    return this.wall.read(this.#scheduler.now);
  }

  get openRequests(): number {
    return this.#node?.openRequests ?? 0;
  }

  get openSteps(): number {
    return this.#node?.subsystems.coordinator.openSteps ?? 0;
  }

  get requestsInFlight(): number {
    return this.#node?.subsystems.load.report(this.#scheduler.now + this.#originMs).inFlight ?? 0;
  }

  get hello(): Hello {
    const { generation } = this.storage;
    const layout = this.#node?.layout ?? this.#deps.layout;
    const clock = {
      ...this.#wall.reading(this.#scheduler.now + this.#originMs),
      clockMs: this.#ownClockMs,
    };
    return this.#timed(
      hello(generation, layout.epoch, this.#node?.subsystems.tombstoneGc.gcEpoch ?? 0, clock),
    );
  }

  #timed<Sent extends Message>(message: Sent): Sent {
    const time = this.#node?.subsystems.journals.clusterTime ?? 0;
    if (time > 0) this.#deps.sentTimes.set(message, time);
    return message;
  }

  /** Returns undefined if the node is not running. */
  readJournal(query: JournalQuery): JournalResult | undefined {
    const node = this.#node;
    if (node === undefined || this.#isPaused) return undefined;
    let result: JournalResult | undefined;
    this.#runStore(() => {
      result = node.readJournal(this.#scheduler.now + this.#originMs, this.#readWall(), query);
      this.#afterInput(node);
    });
    return result;
  }

  /** Returns undefined if the node is not running. */
  readIndex(query: IndexQuery): IndexResult | undefined {
    const node = this.#node;
    if (node === undefined || this.#isPaused) return undefined;
    let result: IndexResult | undefined;
    this.#runStore(() => (result = node.readIndex(this.#scheduler.now + this.#originMs, query)));
    return result;
  }

  readLocal(row: RowAddress): LocalValue {
    const node = this.#node;
    if (node === undefined || this.#isPaused) return undefined;
    let value: LocalValue;
    this.#runStore(
      () => (value = node.readLocal(this.#scheduler.now + this.#originMs, this.#readWall(), row)),
    );
    return value;
  }

  /** Lets a service read the running node, as `Host` does on a server. `now` is the node's time. */
  inspect<Result>(read: (node: Node, rows: SimulatedStorage, now: Instant) => Result): Result {
    return read(this.#node!, this.storage, this.#scheduler.now + this.#originMs);
  }

  boot(boot: BootMode): void {
    this.storage.open(boot);
  }

  /** Kills the process between two inputs, optionally with a power loss. */
  crash(crashScope: CrashScope = "process"): void {
    this.storage.crash(crashScope);
    this.#resetProcessState();
    this.#recorder.crash(this.id);
  }

  /**
   * Stops the process gracefully, making all writes durable. The stop is not clean if the disk
   * rejected a row: other replicas may hold a dot that this node has only in memory, so the next
   * boot must not continue from the stored row.
   */
  stop(): void {
    const turn = this.#turn;
    if (turn !== undefined) this.#runStore(() => this.#endTurn(turn));
    this.#drainStorageInputs();
    // A queued disk failure may have stopped the node.
    if (!this.isUp) return;
    this.#node!.subsystems.journals.reads.releaseReservation();
    this.#node!.endTick(this.#scheduler.now + this.#originMs);
    const isClean = !this.#hadRejectedWrite;
    this.leave();
    this.#resetProcessState();
    this.storage.close(isClean);
  }

  /** Announces a shutdown. The node refuses new client requests, and goes on with the open ones. */
  leave(): void {
    if (this.#isLeaving) return;
    this.#isLeaving = true;
    this.#node!.leave(this.#scheduler.now + this.#originMs);
  }

  pause(): void {
    this.#isPaused = true;
  }

  resume(): void {
    if (!this.#isPaused) return;
    this.#isPaused = false;
    this.#scheduleWork();
  }

  /** Makes each input take `factor` times as long. Pass 1 for normal speed. */
  slow(factor: number): void {
    this.#slowdown = factor;
    this.#scheduleWork();
  }

  onEvent(event: ScheduledEvent): void {
    const { kind, bootId, token, source, message } = event;
    if (kind === DELIVER) return this.receive(source, message!);
    if (bootId !== this.#bootId && bootId !== ANY_BOOT) return;
    if (kind === COMPLETE) return this.storage.onDue(token);
    if (kind !== WAKE) return this.#work();
    if (this.#scheduler.now !== this.#wakeAt) return;
    this.#wakeAt = Infinity;
    this.#input(WAKE, -1, 0, undefined, undefined);
  }

  /** Handles a peer message, hello or goodbye that has arrived at the host. */
  receive(source: number, message: Message): void {
    this.#input(DELIVER, source, 0, message, undefined);
  }

  request(request: ClientRequest): void {
    this.#recorder.request(this.id, request);
    if (!this.#isLeaving) return this.#input(REQUEST, -1, 0, undefined, request);
    const refusal = failed("UNAVAILABLE", "the node is shutting down");
    const bootId = this.#bootId;
    this.#scheduler.schedule(0, () => {
      if (this.#bootId === bootId) this.#delegate.reply(request.id, refusal);
    });
  }

  // The next five methods implement `Effects`.

  send(to: NodeId, message: Message): void {
    const sent = this.#deps.wire ? roundTrip(message) : message;
    this.#recorder.send(this.id, to, sent);
    this.#delegate.send(this.#indexes.get(to)!, this.#timed(sent));
  }

  persist(writes: readonly RowWrite[], token: number): boolean {
    const isStored = this.storage.write(writes, token);
    const rows = writes.filter(({ partition }) => partition < JOURNAL_PARTITION);
    if (rows.length > 0) this.#recordWrite(rows, token, isStored);
    return isStored;
  }

  #recordWrite(writes: readonly RowWrite[], token: number, isStored: boolean): void {
    const first = writes[0]!;
    // The partitions from here on hold the node's own metadata and its acceptor state.
    if (first.partition >= GC_EPOCH_PARTITION) {
      if (isStored) this.#recorder.metadata(this.id, writes);
      return;
    }
    if (first.partition >= HINT_PARTITIONS) {
      if (isStored) for (const write of writes) this.#recorder.hint(this.id, write);
      return;
    }
    // Checkers follow the row that a key has, and not its copy for a bucket move.
    if (this.layout.partitioner.isMisplaced(first.partition, first.key)) return;
    this.#rowTokens.add(token);
    if (isStored) return this.#recorder.persist(this.id, writes, token);
    this.#hadRejectedWrite = true;
    for (const write of writes) this.#recorder.rejected(this.id, write);
  }

  reply(request: number, outcome: Outcome): void {
    const delivered = this.#deps.wire ? roundTripOutcome(outcome) : outcome;
    this.#recorder.response(this.id, request, delivered);
    this.#delegate.reply(request, delivered);
  }

  /** Does nothing, because simulated nodes never move and the network routes by node id. */
  contact(): void {}

  emit(event: CoreEvent): void {
    this.storage.onEvent(event);
    if (event.kind === "layout-adopted") this.#delegate.onLayout(this.layout);
    this.#recorder.event(this.id, event);
    if (event.kind === "program-due") this.#stepScript(event.run, runScript(event.program));
    if (event.kind === "peer-connected") this.#generations.set(event.peer, event.generation);
    const { generation } = this.storage;
    const isSuperseded = event.kind === "clone-detected" && event.member === this.id;
    if (isSuperseded && event.generation > generation) {
      return this.#delegate.onRejected(this.id, event.generation);
    }
    if (event.kind !== "message-dropped" || event.reason !== "old-generation") return;
    this.#delegate.onRejected(event.from, this.#generations.get(event.from)!);
  }

  /** Each step is an input of its own, so messages and other requests arrive in between. */
  #stepScript(
    run: number,
    script: ScriptRun,
    outcome?: ReturnType<Node["call" | "listKeys"]>,
  ): void {
    const node = this.#node!;
    const step = (): void => {
      if (node !== this.#node) return;
      const now = this.#scheduler.now + this.#originMs;
      if (outcome !== undefined && "resume" in outcome) {
        this.#stepScript(run, script, outcome.resume());
        return this.#afterInput(node);
      }
      const next = script.next(outcome!);
      if (next.done === true) node.endProgram(now, run, next.value);
      else if (next.value.length === 2) {
        this.#stepScript(run, script, node.listKeys(now, run, this.#readClock(), ...next.value));
      } else this.#stepScript(run, script, node.call(now, run, this.#readClock(), ...next.value));
      this.#afterInput(node);
    };
    const delayMs = onGrid(this.#turnRandom.exponential(SCRIPT_STEP_MS_MEAN));
    this.#scheduler.schedule(delayMs, () => this.#storageInput(step));
  }

  #onOpened(opened: OpenedStorage): void {
    const { restart, isVerified } = opened;
    if (restart !== undefined) this.#recorder.fault(`restart-${restart}`, this.id);
    // Observers must learn of restored rows even if the node never starts with them.
    if (restart !== undefined && !isVerified) this.#recorder.restart(this.id, restart);
    const inThisBoot =
      <Args extends unknown[]>(action: (...args: Args) => void) =>
      (...args: Args): void => {
        if (this.#startup === startup) action(...args);
      };
    const startup: SimulatedStartup = new SimulatedStartup({
      settings: this.#startupSettings(),
      storage: this.storage,
      isVerified,
      clockMs: () => this.#ownClockMs,
      later: (delayMs, action) => this.#scheduler.schedule(delayMs, inThisBoot(action)),
      count: (name) => this.#recorder.count(name),
      poll: (epoch, done) => this.#delegate.poll(epoch, inThisBoot(done)),
      requestJoin: (request) => this.#delegate.requestJoin(request),
      offerStandby: (offer) => this.#delegate.offerStandby(offer),
      onSucceeded: () => this.crash(),
      markVerified: (done) => this.storage.markVerified(inThisBoot(done)),
      startNode: (joined) => {
        this.#startup = undefined;
        this.#startNode(isVerified ? opened : { ...opened, restart: undefined });
        if (joined !== undefined) this.receive(this.index, layoutResponse(joined));
      },
      discardData: () => this.#discardData(),
      escalate: () => this.#delegate.onOperatorNeeded(),
    });
    this.#startup = startup;
    startup.start();
  }

  #startupSettings(): StartupSettings {
    const { layout, region } = this.#deps;
    return {
      clusterId: layout.clusterId,
      member: { id: this.id, address: `${this.id}:1`, weight: 1, zone: "", region },
      memberText: this.id,
      configured: layout,
      isJoining: false,
      autoJoin: false,
      joinBlocker: undefined,
      bootstrap: undefined,
      skipMembershipCheck: false,
      trustRestoredData: false,
      discardRestoredData: true,
      ...this.flags,
    };
  }

  /** Discards restored data and restarts the process as if its rows were lost. */
  #discardData(): void {
    this.storage.crash("process");
    this.#resetProcessState();
    this.storage.open("lost");
  }

  get #coreSettings(): CoreSettings {
    const [config, { tombstoneGc, collections }] = [this.#config, this.#deps];
    const membership = { ...LAN_MEMBERSHIP, gossipIntervalMs: config.gossipIntervalMs };
    const antiEntropy = {
      ...DEFAULT_ANTI_ENTROPY_CONFIG,
      intervalMs: config.antiEntropyIntervalMs,
    };
    return { config, tombstoneGc, collections, membership, antiEntropy };
  }

  #startNode({ actor, generation, epochs, restart }: OpenedStorage): void {
    const { random, rebalance, layout, secret } = this.#deps;
    const bootRandom = random.fork(`boot ${generation}`);
    this.#originMs = bootRandom.integer(ORIGIN_MS_MAX);
    this.#latestWallMs = 0;
    this.#rowTokens.clear();
    this.#node = new Node({
      id: this.id,
      address: `${this.id}:1`,
      actor,
      generation,
      rebalance,
      layout,
      secret,
      ...this.#coreSettings,
      seeds: [],
      trustRestoredData: this.trustsRestoredData,
      isVolatile: this.isVolatile,
      epochs,
      random: bootRandom.fork("node"),
      rows: this.storage,
      combinedWrites: this.storage,
      effects: this,
    });
    this.#wall = this.#node.subsystems.wall;
    if (restart !== undefined) this.#recorder.restart(this.id, restart);
    this.#delegate.onUp();
    this.#node.start(this.#scheduler.now + this.#originMs);
    this.#afterInput(this.#node);
  }

  #onCompleted(token: number, answer: DiskWriteResult): void {
    const isDurable = answer === "durable";
    const isRowWrite = this.#rowTokens.delete(token);
    if (isDurable && isRowWrite) this.#recorder.durable(this.id, token);
    this.#input(isDurable ? COMPLETE : DISK_FULL, -1, token, undefined, undefined);
  }

  #onLoaded(token: number): void {
    const node = this.#node;
    if (node === undefined) return;
    this.#recorder.count("row-loaded");
    if (this.#deps.turnMsMax > 0) return void (this.#turn ??= this.#beginTurn()).loads.push(token);
    this.#storageInput(() => {
      if (node !== this.#node) return;
      node.loaded(this.#scheduler.now + this.#originMs, this.#readWall(), [token]);
      this.#afterInput(node);
    });
  }

  #onFailed(problem: string): void {
    this.#recorder.fault(this.isUp ? "fail-stop" : "boot-failed", this.id);
    this.#recorder.failed(this.id, problem);
    this.crash();
    this.#delegate.onFailed();
  }

  /** Runs the input now, or queues it if the node is paused, slow or has earlier inputs waiting. */
  #input(
    kind: InputKind,
    source: number,
    token: number,
    message: Message | undefined,
    request: ClientRequest | undefined,
  ): void {
    if (this.#node === undefined) return;
    if (this.#deps.turnMsMax > 0 && kind !== DELIVER && kind !== WAKE) {
      const turn = (this.#turn ??= this.#beginTurn());
      if (request !== undefined) return void turn.requests.push(request);
      turn.tokens.push(token);
      turn.results.push(kind === COMPLETE ? "durable" : "full");
      return;
    }
    if (!this.#isPaused && this.#slowdown === 1 && this.#inbox.length === 0) {
      this.#run(kind, source, token, message, request);
      return;
    }
    this.#inbox.push({ kind, source, token, message, request, store: undefined });
    this.#scheduleWork();
  }

  #beginTurn(): Turn {
    const turn: Turn = { requests: [], tokens: [], results: [], loads: [] };
    const lengthMs = onGrid((this.#turnRandom.next() / 2 ** 32) * this.#deps.turnMsMax);
    this.#scheduler.schedule(lengthMs, () => this.#storageInput(() => this.#endTurn(turn)));
    return turn;
  }

  #endTurn(turn: Turn): void {
    // The process may have ended during the turn.
    if (turn !== this.#turn) return;
    this.#turn = undefined;
    const node = this.#node!;
    const now = this.#scheduler.now + this.#originMs;
    const requests = turn.requests.map((request) => this.#stamped(request));
    node.completed(now, turn.tokens, turn.results);
    if (turn.loads.length > 0) node.loaded(now, this.#readWall(), turn.loads);
    if (requests.length > 0) node.request(now, requests);
    this.#afterInput(node);
  }

  /** Like `#input`, for storage callbacks. These also run while there is no node. */
  #storageInput(store: () => void): void {
    if (!this.#isPaused && this.#slowdown === 1 && this.#inbox.length === 0) {
      return this.#runStore(store);
    }
    const nothing = { source: -1, token: 0, message: undefined, request: undefined };
    this.#inbox.push({ kind: STORE, ...nothing, store });
    this.#scheduleWork();
  }

  /** Runs the queued storage callbacks before a graceful stop. */
  #drainStorageInputs(): void {
    const inbox = this.#inbox.slice(this.#inboxHead);
    this.#inbox = [];
    this.#inboxHead = 0;
    for (const { store } of inbox) if (store !== undefined) this.#runStore(store);
  }

  #scheduleWork(): void {
    if (this.#isWorkDue || this.#isPaused || this.#inbox.length === 0) return;
    this.#isWorkDue = true;
    const waitMs = Math.max(0, this.#busyUntil - this.#scheduler.now);
    this.#scheduler.work(waitMs, this.index, this.#bootId);
  }

  /** Processes the queue: all of it at normal speed, or one input at a time on a slow node. */
  #work(): void {
    this.#isWorkDue = false;
    while (!this.#isPaused && this.#inbox.length > 0) {
      const { kind, source, token, message, request, store } = this.#inbox[this.#inboxHead++]!;
      if (2 * this.#inboxHead >= this.#inbox.length) {
        this.#inbox = this.#inbox.slice(this.#inboxHead);
        this.#inboxHead = 0;
      }
      if (store !== undefined) this.#runStore(store);
      else this.#run(kind, source, token, message, request);
      if (this.#slowdown === 1) continue;
      this.#busyUntil = this.#scheduler.now + onGrid(INPUT_MS * this.#slowdown);
      return this.#scheduleWork();
    }
  }

  #run(
    kind: InputKind,
    source: number,
    token: number,
    message: Message | undefined,
    request: ClientRequest | undefined,
  ): void {
    const node = this.#node;
    if (node === undefined) return;
    const now = this.#scheduler.now + this.#originMs;
    try {
      if (kind === DELIVER) this.#deliver(node, now, source, message!);
      else if (kind === COMPLETE) node.completed(now, [token], ["durable"]);
      else if (kind === DISK_FULL) node.completed(now, [token], ["full"]);
      else if (kind === REQUEST) node.request(now, [this.#stamped(request!)]);
      else node.advance(now, this.#readWall());
      this.#afterInput(node);
      this.storage.endInput();
    } catch (error) {
      this.#onBug(describeInput(kind, message, request), error);
    }
  }

  #runStore(store: () => void): void {
    try {
      store();
      this.storage.endInput();
    } catch (error) {
      this.#onBug("storage callback", error);
    }
  }

  #onBug(input: string, error: unknown): void {
    this.crash();
    this.#delegate.onBug(input, error);
  }

  #deliver(node: Node, now: Instant, source: number, message: Message): void {
    const from = this.#deps.nodes[source]!;
    this.#recorder.receive(from, this.id, message);
    const frame = this.#deps.wire ? frameOf(message) : undefined;
    const received = frame === undefined ? message : messageOf(frame);
    const stamped =
      received.kind === "forward-request"
        ? forwardRequest(this.#stamped(received.request), received.digest)
        : received;
    const time = this.#deps.sentTimes.get(message);
    if (time !== undefined) node.receive(now, from, { kind: "clock", time });
    if (comparesClocks(message)) this.#readClock();
    node.receive(now, from, stamped);
    // Bytes in a message are views of its frame. Overwriting it exposes code that fails to copy
    // them.
    frame?.fill(POISON_BYTE);
  }

  #stamped(request: ClientRequest): ClientRequest {
    const { id, timeoutMs, forwarded } = request;
    const wallMs = this.#readClock();
    return withEnvelope(request, { id, timeoutMs, wallMs, forwarded });
  }

  #readClock(): number {
    return this.#node!.readClock(this.#scheduler.now + this.#originMs, this.#readWall());
  }

  #readWall(): number {
    this.#latestWallMs = this.latestWallMs;
    return this.#ownClockMs;
  }

  /** An input outside a turn is a tick of its own. */
  #afterInput(node: Node): void {
    if (this.#turn === undefined) node.endTick(this.#scheduler.now + this.#originMs);
    this.#scheduleWake(node);
  }

  #scheduleWake(node: Node): void {
    const deadline = node.nextDeadline;
    if (deadline === undefined) return;
    const { now } = this.#scheduler;
    // An overdue deadline fires one grid step later, so that time always advances.
    const at = Math.max(onGrid(deadline - this.#originMs), now + GRID_STEP_MS);
    if (at >= this.#wakeAt) return;
    this.#wakeAt = at;
    this.#scheduler.wake(at - now, this.index, this.#bootId);
  }

  #resetProcessState(): void {
    this.#node = undefined;
    this.#startup = undefined;
    this.#generations.clear();
    this.#bootId++;
    this.#wakeAt = Infinity;
    this.#inbox = [];
    this.#inboxHead = 0;
    this.#turn = undefined;
    this.#isPaused = this.#isLeaving = false;
    this.#busyUntil = 0;
    this.#isWorkDue = false;
    this.#hadRejectedWrite = false;
  }

  #process(): LogEngineProcess {
    return {
      opened: (storage) => this.#onOpened(storage),
      completed: (token, answer) => this.#onCompleted(token, answer),
      loaded: (token) => this.#onLoaded(token),
      failed: (problem) => this.#onFailed(problem),
      booted: (identity) => this.#recorder.boot(this.id, identity),
      lost: (key) => this.#recorder.fault("row-damaged", this.id, key),
      read: (key, row) => this.#recorder.read(this.id, key, row),
      input: (run) => this.#storageInput(run),
      later: (delayMs, action) => this.#scheduler.schedule(delayMs, action),
      wallMs: () => this.wall.read(this.#scheduler.now),
      count: (name) => this.#recorder.count(name),
    };
  }
}

/** A client request. This and the next two input kinds extend the scheduler's event kinds. */

const REQUEST = 5;
/** The completion of a write that a full disk rejected. */
const DISK_FULL = 6;
/** A storage callback. */
const STORE = 7;

type InputKind = ScheduledEvent["kind"] | typeof REQUEST | typeof DISK_FULL | typeof STORE;

interface Input {
  readonly kind: InputKind;
  readonly source: number;
  readonly token: number;
  readonly message: Message | undefined;
  readonly request: ClientRequest | undefined;
  readonly store: (() => void) | undefined;
}

interface Turn {
  readonly requests: ClientRequest[];
  readonly tokens: number[];
  readonly results: DiskWriteResult[];
  readonly loads: number[];
}

function describeInput(
  kind: InputKind,
  message: Message | undefined,
  request: ClientRequest | undefined,
): string {
  if (message !== undefined) return `message ${message.kind}`;
  if (request !== undefined) return `request ${request.operation} ${request.key}`;
  if (kind === DISK_FULL) return "disk rejection";
  return kind === COMPLETE ? "disk completion" : "deadline";
}

/** The mean latency of an append, which only changes memory, as a fraction of the sync latency. */
const APPEND_RATIO = 0.1;
/** Marks disk events, which are delivered regardless of the current boot. */
const ANY_BOOT = -1;

/**
 * Creates the host's storage and connects it to the scheduler. `bootId` returns the current boot.
 */
function hostStorage(
  deps: SimulatedHostDeps,
  process: LogEngineProcess,
  bootId: () => number,
): SimulatedStorage {
  return deps.storage === "model"
    ? modelStorage(deps, process, bootId)
    : logEngineStorage(deps, process, deps.nodes[deps.index]!);
}

function modelStorage(
  deps: SimulatedHostDeps,
  events: LogEngineProcess,
  bootId: () => number,
): ModelStorage {
  const { random, disk, leaseBlock, scheduler, recorder, index } = deps;
  const queue: ModelQueue = {
    get now(): Instant {
      return scheduler.now;
    },
    complete: (delayMs, write): void => scheduler.complete(delayMs, index, bootId(), write),
    later: (delayMs, action): void => scheduler.schedule(delayMs, action),
    onStall: (): void => recorder.fault("disk-stalled", deps.nodes[index]),
  };
  const { deadEntriesMin } = deps.tombstoneGc;
  return new ModelStorage({ random, disk, leaseBlock, deadEntriesMin, queue, events });
}

function logEngineStorage(
  deps: SimulatedHostDeps,
  process: LogEngineProcess,
  nodeId: NodeId,
): LogEngineStorage {
  const { random, disk, log, leaseBlock, layout, scheduler, recorder, index } = deps;
  return new LogEngineStorage({
    clusterId: layout.clusterId,
    nodeId,
    random,
    latency: { ...disk, appendMs: 0.01, appendMsMean: disk.syncMsMean * APPEND_RATIO },
    sizes: log,
    readMsMean: disk.readMsMean,
    deadEntriesMin: deps.tombstoneGc.deadEntriesMin,
    leaseBlock,
    env: {
      get now(): Instant {
        return scheduler.now;
      },
      complete: (delayMs, ticket): void => scheduler.complete(delayMs, index, ANY_BOOT, ticket),
      onFault: (fault): void => recorder.fault(fault, nodeId),
    },
    process,
  });
}
