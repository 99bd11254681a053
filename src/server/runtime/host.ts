/**
 * The runtime around one core node. The host feeds the node time, messages, requests and disk
 * completions, and turns the node's effects into I/O and callbacks.
 *
 *     chunk ─▶ frames ─▶ node ─▶ send      into the peer's buffer
 *                                persist   to the engine, immediately
 *                                reply     into the client's buffer, or the callback queue
 *     end of tick ─▶ all requests ─▶ all completions ─▶ one timer ─▶ callbacks ─▶ socket writes
 *
 * The node is never re-entered. Completions that the engine reports inside `write`, and callbacks
 * that might submit another request, are deferred to the end of the tick. If the node throws, its
 * state is unknown: the host stops everything, reports the error, and gives the node no further
 * input (fail stop).
 */
import type { IndexQuery, IndexResult } from "../../core/protocol/index-query.ts";
import { assert } from "../../core/base/assert.ts";
import { type LayoutReport, emptyReport } from "../../core/cluster/rebalance/admin.ts";
import { statsWithoutSystemRows } from "../../core/cluster/rebalance/system-rows.ts";
import type { Key } from "../../core/model/keys/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import { comparesClocks, type Message } from "../../core/node/messages.ts";
import type { CoreSettings } from "../../core/node/node-deps.ts";
import { Node } from "../../core/node/node.ts";
import type { Effects } from "../../core/protocol/effects.ts";
import { located, forwarded } from "../../core/protocol/messages.ts";
import { type LocalValue, type Outcome } from "../../core/protocol/outcomes.ts";
import { LOCAL_CLIENT, type RequestClient } from "../../core/protocol/request-client.ts";
import type { RequestTiming } from "../../core/protocol/request-timing.ts";
import { type ClientRequest, commandRequest } from "../../core/protocol/requests.ts";
import {
  type RepairCommand,
  type RepairReport,
  emptyRepairReport,
} from "../../core/repair/anti-entropy/admin.ts";
import type { HintCommand, HintReport } from "../../core/dynamo/handoff/admin.ts";
import {
  type DiskWriteResult,
  type Engine,
  type EngineEvents,
  type EngineReader,
  type EngineStats,
  LOG_PARTITION,
  type RowRead,
  type RowWrite,
  SMALL_ROW_BYTES,
} from "../../core/storage/engine.ts";
import { FORMAT_INITIAL } from "../../core/wire/format-version.ts";
import type { AdminHandlers } from "../../net/admin-methods.ts";
import { type CallFailure, unavailable } from "../../core/retry/call-outcome.ts";
import { BusyMeter } from "./busy-meter.ts";
import { DeadlineTimer } from "../../net/tcp/deadline-timer.ts";
import { reservationLeftMs } from "../../core/journal/read-handler.ts";
import type { JournalQuery, JournalResult } from "../../core/journal/reads.ts";
import { Drain } from "../../net/tcp/drain.ts";
import { throwLater } from "../../net/tcp/throw-later.ts";
import type { Tick, TickTask } from "../../net/tcp/tick.ts";
import { recordSpan } from "../../net/telemetry.ts";
import type { NodeEvent } from "./events.ts";
import { GroupUses } from "../../core/node/reports/group-uses.ts";
import { HotKeys } from "./hot-keys.ts";
import { KeySurveys } from "./key-survey.ts";
import type { NodeLog } from "./node-log.ts";
import { ReadingHistory, takeReading } from "./reading-history.ts";
import { SlowRequests } from "./slow-requests.ts";
import type { OverlayService } from "./overlay-service.ts";
import { SubscriberCounts } from "./subscriber-counts.ts";
import { RequestStats } from "./request-stats.ts";
import { MemoryBudget } from "./memory-budget.ts";
import type { GatedRequest } from "./request-gate.ts";
import { HEALTHY, type NodeCondition, type Shortage } from "../../core/node/condition.ts";
import { HealthMonitor } from "./health-monitor.ts";
import { checkSafeToStop, type StopVerdict } from "../../core/node/reports/safe-to-stop.ts";
import { pageBytes } from "../../core/protocol/request-memory.ts";
import type { ClockReading } from "../../core/base/clock-reading.ts";
import { FreeSpace } from "./free-space.ts";
import type { HostDeps, IdentityStore, Transport } from "./host-deps.ts";
import type { NodeQueries, SubsystemQueries } from "./node-queries.ts";
import {
  HostRequests,
  type OutcomeHandler,
  type Requester,
  stoppedOutcome,
} from "./host-requests.ts";
import { ProgramRuns } from "./program-runs.ts";

type ProcessCondition = Pick<
  NodeCondition,
  "waitsFor" | "isWaitingToStop" | "startsAlone" | "certificate"
>;

/** An alarm that is this late follows a pause, and waits up to `GRACE_MS` for embedded writes. */
const PAUSE_MS = 400;
const GRACE_MS = 1_000;
/** After this time in one tick, gets are queued, so that a loop of them lets timers and I/O run. */
const LOCAL_READS_MS_MAX = 1;

/** A start is slow from 30 s on. It stays slow down to 27 s, so small changes do not count. */
const SLOW_START_MS = { from: 30_000, until: 27_000 };
const NO_WRITES: readonly RowWrite[] = [];

/**
 * Matches the client's `Backend` interface, so code in this process can `submit` requests. There is
 * no `implements` clause because the server may not import the client.
 */
export class Host implements Effects<Message, CoreEvent>, EngineEvents, TickTask {
  readonly takesRuns: boolean = true;
  readonly id: NodeId;
  readonly startedAt: number = performance.now();
  readonly log: NodeLog;
  readonly history: ReadingHistory = new ReadingHistory(() => takeReading(this));
  readonly requests: RequestStats = new RequestStats();
  readonly hotKeys: HotKeys = new HotKeys();
  readonly groupUses: GroupUses = new GroupUses(() => this.layout());
  readonly slowRequests: SlowRequests;
  readonly keySurveys: KeySurveys = new KeySurveys(this);
  readonly actor: HostDeps["actor"];
  readonly memory: MemoryBudget;
  readonly health: HealthMonitor;
  /** Returns the parts of the condition that only the code around the host knows. */
  processCondition: () => Partial<ProcessCondition> = () => ({});
  /** Set for a node that listens. An application's own store writes nothing while it is idle. */
  probesIdleDisk = false;
  readonly subscribers: SubscriberCounts = new SubscriberCounts();
  /** Runs `CLIENT` commands on the standalone Redis listener, if there is one. */
  redisClients: AdminHandlers["clients.command"] | undefined = undefined;
  /** Set if the node has the setting `kademlia`. The host closes it. */
  overlay: OverlayService | undefined = undefined;
  /** Grows with each admin command, so that cached reports can be discarded. */
  adminCommandCount = 0;
  readonly programs: ProgramRuns;
  /** Called at the end of a tick in which journal entries have become readable. */
  onJournaled: (() => void) | undefined = undefined;
  /** Called once, when the node closes or crashes. */
  onStopped: (() => void) | undefined = undefined;
  /** The timeout of requests that do not set their own. */
  requestTimeoutMs: number;
  requestTimeoutMsMax: number;
  readonly space: FreeSpace;
  readonly #open: HostRequests;
  readonly #busyMeter: BusyMeter = new BusyMeter();
  readonly #node: Node;
  readonly #engine: Engine;
  #isStartSlow = false;
  readonly #identityStore: IdentityStore | undefined;
  readonly #tick: Tick;
  #drainMs: number;
  readonly #alarm: DeadlineTimer;
  /** The writes for which the alarm waits after a pause of this process. */
  #grace: { readonly writes: readonly GatedRequest[]; readonly endsAt: number } | undefined;
  readonly #eventListeners: Set<(event: NodeEvent) => void> = new Set();
  readonly #requestListeners: Set<(event: NodeEvent) => void> = new Set();
  readonly #fatalListeners: Set<(error: unknown) => void> = new Set();
  #completedTokens: number[] = [];
  #completedResults: DiskWriteResult[] = [];
  #loadedTokens: number[] = [];
  readonly #drain: Drain = new Drain();
  /**
   * Set once the disk has rejected a write. The dots of that write exist only in memory, so the
   * shutdown is not clean.
   */
  #hadRejectedWrite = false;
  #transport: Transport | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;
  #isSuspended = false;
  #isStarted = false;
  #journalVersion = 0;
  #lastShortage: Shortage | null = null;
  #localReadsEndAt: number | undefined = undefined;
  /** The time of the node's current or last input. */
  #inputAt = 0;
  /** The callbacks of `awaitDirectCommits` that have not been called yet. */
  readonly #waitingReads: Set<(isDurable: boolean) => void> = new Set();
  #stopped: { readonly reason: string } | undefined = undefined;
  #layout: Layout;
  #formatVersion: number;

  constructor(deps: HostDeps) {
    this.id = deps.id;
    this.actor = deps.actor;
    this.log = deps.log;
    this.slowRequests = new SlowRequests(deps.id);
    this.#tick = deps.tick;
    this.#tick.first = this;
    this.#drainMs = deps.drainMs;
    this.#layout = deps.layout;
    this.#alarm = new DeadlineTimer(() => this.#onAlarm());
    this.#identityStore = deps.identityStore;
    this.#formatVersion = deps.identityStore?.formatVersion ?? FORMAT_INITIAL;
    this.#engine = deps.engine(this, () => this.#node.subsystems.background.job("storage"));
    this.memory = new MemoryBudget(
      deps.maxMemory,
      deps.config.valueBytesMax,
      this.#engine,
      () => this.#node,
    );
    this.space = new FreeSpace({
      engine: this.#engine,
      identityStore: deps.identityStore,
      memory: this.memory,
      node: () => this.#node,
      fullPeers: () => this.health.fullPeers,
      isStopped: () => this.#stopped !== undefined,
    });
    this.requestTimeoutMs = deps.config.requestTimeoutMs;
    this.requestTimeoutMsMax = deps.config.requestTimeoutMsMax;
    this.programs = new ProgramRuns(this, {
      valueBytesMax: deps.config.valueBytesMax,
      onCall: (key, isWrite) => this.hotKeys.count(this.#inputAt, key, isWrite),
      onSeveralSlots: (key) => this.groupUses.count(this.#inputAt, key, "script"),
      checkSpace: (key, call) =>
        this.space.isAnyNodeFull ? this.space.check(commandRequest(key, call)) : undefined,
      rejection: () => this.#rejection(),
    });
    this.#open = new HostRequests(this, {
      tick: deps.tick,
      node: () => this.#node,
      inputAt: () => this.#inputAt,
      inputInTick: (call) => this.#inputInTick(call),
      rejection: () => this.#rejection(),
    });
    const isVolatile = deps.identityStore === undefined;
    const isBusy = (): boolean => this.#busyMeter.isBusy();
    this.#node = new Node({
      ...deps,
      checkSpace: (request) => this.space.check(request),
      isBusy,
      isVolatile,
      freeBytes: () => this.space.freeBytes(),
      rows: this.#engine,
      combinedWrites: this.#engine,
      effects: this,
    });
    this.health = new HealthMonitor({
      self: this.id,
      layout: () => this.layout(),
      condition: () => this.condition(),
      storage: () => ({
        full: this.space.shortage,
        stalledWriteMs: this.#node.subsystems.load.disk.stalledWriteMs(performance.now()),
      }),
      probeDisk: () => this.probeDisk(),
      isConnected: (peer) => this.isConnected(peer),
      send: (to, message) => this.send(to, message),
      emit: (event) => this.emit(event),
    });
  }

  /** Call this once, before the first input. Without a transport, outgoing messages are dropped. */
  attach(transport: Transport): void {
    assert(this.#transport === undefined, "the host already has a transport");
    this.#transport = transport;
  }

  /**
   * Suspends the node's timers until `start`, so that it only reports its state. This is used
   * during the restore check.
   */
  suspend(): void {
    this.#isSuspended = true;
  }

  /** Await this before `start`. See `reservationLeftMs`. */
  async awaitReservedTime(): Promise<void> {
    const leftMs = reservationLeftMs(this.#engine, Date.now());
    if (leftMs > 0) await new Promise((resolve) => setTimeout(resolve, leftMs));
  }

  /** Starts membership and background work. Call it once the node is reachable. */
  start(): void {
    this.#isSuspended = false;
    this.#isStarted = true;
    this.#node.start(performance.now());
    this.history.start();
    this.health.start();
    this.#tick.schedule();
  }

  /** See `Node.reconfigure`. */
  reconfigure(next: CoreSettings & Pick<HostDeps, "drainMs" | "maxMemory">): void {
    this.requestTimeoutMs = next.config.requestTimeoutMs;
    this.requestTimeoutMsMax = next.config.requestTimeoutMsMax;
    this.#drainMs = next.drainMs;
    this.memory.setLimit(next.maxMemory);
    this.#node.reconfigure(performance.now(), next);
    this.#tick.schedule();
  }

  /**
   * Adds an event listener and returns a function that removes it. The listener is called while the
   * node is running, so it must not call the host and must not throw.
   */
  onEvent(listener: (event: NodeEvent) => void): () => void {
    this.#eventListeners.add(listener);
    return () => this.#eventListeners.delete(listener);
  }

  /** Like `onEvent`, and includes `request-finished`, which most listeners would only discard. */
  onEveryEvent(listener: (event: NodeEvent) => void): () => void {
    this.#requestListeners.add(listener);
    const remove = this.onEvent(listener);
    return () => {
      this.#requestListeners.delete(listener);
      remove();
    };
  }

  /**
   * Adds a listener for fatal errors and returns a function that removes it. It is called after the
   * host has stopped. Without a listener, the error becomes an uncaught exception.
   */
  onFatal(listener: (error: unknown) => void): () => void {
    this.#fatalListeners.add(listener);
    return () => this.#fatalListeners.delete(listener);
  }

  /** The node's reports. Their clock is `performance.now()`. Use `input` for everything else. */
  get node(): NodeQueries {
    return this.#node;
  }

  get subsystems(): SubsystemQueries {
    return this.#node.subsystems;
  }

  get generation(): number {
    return this.#node.generation;
  }

  /** Returns the node's wall time. Use it in place of `Date.now()` for anything that is stored. */
  wallMs(): number {
    if (this.#stopped !== undefined) return this.#node.subsystems.wall.ms;
    return this.#node.readClock(performance.now(), Date.now());
  }

  clockReading(): ClockReading {
    this.wallMs();
    return this.#node.subsystems.wall.reading(performance.now());
  }

  layout(): Layout {
    return this.#node.layout;
  }

  /** Returns undefined unless the node is running. */
  readJournal(query: JournalQuery): JournalResult | undefined {
    if (!this.#isStarted) return undefined;
    return this.input((node, now) => node.readJournal(now, Date.now(), query));
  }

  /** Returns undefined unless the node is running. */
  readIndex(query: IndexQuery): IndexResult | undefined {
    if (!this.#isStarted) return undefined;
    return this.input((node, now) => node.readIndex(now, query));
  }

  /**
   * Rule L38: The rows and indexes can show a direct commit that a crash would undo. A reader calls
   * this after its read, and responds in `done`, which receives false if the node stops first.
   * `done` may be called while the node is running, so it must not call back into the host.
   */
  awaitDirectCommits(done: (isDurable: boolean) => void): void {
    if (this.#stopped !== undefined) return done(false);
    const resume = (): void => {
      if (this.#waitingReads.delete(done)) done(true);
    };
    const { direct } = this.#node.subsystems.logs;
    if (direct.awaitDurable(undefined, resume)) this.#waitingReads.add(done);
    else done(true);
  }

  stats(): EngineStats {
    return statsWithoutSystemRows(this.#engine, this.#layout.partitionCount);
  }

  /** The stored rows, for a scan or a backup. Undefined once the node has stopped. */
  get rows(): EngineReader | undefined {
    return this.#stopped === undefined ? this.#engine : undefined;
  }

  /** Reads the local row of a key. Returns undefined once the node has stopped. */
  row(key: Key): RowRead {
    if (this.#stopped !== undefined) return undefined;
    return this.#engine.get(this.#node.layout.partitioner.of(key), key);
  }

  condition(): NodeCondition {
    const { id, state } = this;
    this.space.measure();
    const core = this.input((node, now) => node.condition(now));
    // Only a write can show that a stall has ended.
    if ((this.probesIdleDisk || core?.stalledWriteMs !== 0) && this.#canProbeDisk) {
      this.input((node, now) => node.subsystems.load.disk.probeIfIdle(now));
    }
    const isMemoryLow = this.#stopped === undefined && this.memory.checkLow();
    const isVolatile = this.#identityStore === undefined;
    const hints = isVolatile ? this.hints({ kind: "list" }).targets : [];
    const slowMs = this.#isStartSlow ? SLOW_START_MS.until : SLOW_START_MS.from;
    this.#isStartSlow = (this.#engine.rebuildMs ?? 0) >= slowMs;
    return {
      ...HEALTHY,
      id,
      ...core,
      readsAlone: this.#node.readsAlone(this.health.damagedOnPeers),
      full: this.space.shortage,
      isCpuLow: this.#busyMeter.isStarved(),
      ...this.#open.condition(),
      isStartSlow: this.#isStartSlow,
      isMemoryLow,
      largeGroup: this.space.largeGroup(isMemoryLow),
      state: this.#isSuspended ? "waiting" : state,
      volatileHints: hints.reduce((sum, { keys }) => sum + keys, 0),
      ...this.processCondition(),
    };
  }

  /** Resolves once the condition shows whether the disk is stalled now. See `DiskHealth.probe`. */
  probeDisk(): Promise<void> {
    if (!this.#canProbeDisk) return Promise.resolve();
    return new Promise((done) =>
      this.input((node, now) => node.subsystems.load.disk.probe(now, done)),
    );
  }

  get #canProbeDisk(): boolean {
    const hasSpace = this.#identityStore !== undefined && !this.space.isDeviceFull;
    return hasSpace && this.#isStarted && this.state === "running";
  }

  /** Asks the other members for their conditions, and decides whether this node can stop now. */
  async safeToStop(): Promise<StopVerdict> {
    const conditions = await this.health.poll();
    return checkSafeToStop(this.layout(), this.id, conditions);
  }

  /** Returns about the size of the rows that a command loads, as far as this node can tell. */
  loadedBytesOf(request: ClientRequest): number {
    if (this.#stopped !== undefined) return 0;
    const { key } = request;
    const rowBytes = this.#engine.rowLength?.(this.#node.layout.partitioner.of(key), key) ?? 0;
    return Math.max(rowBytes, pageBytes(request));
  }

  /** Executes a hint command. The report is empty once the node has stopped. */
  hints(command: HintCommand): HintReport {
    const report = this.input((node, now) => node.hints(now, command));
    return report ?? { isCounted: false, targets: [] };
  }

  /** Executes an anti-entropy command. The report is empty once the node has stopped. */
  repair(command: RepairCommand): RepairReport {
    return (
      this.input((node, now) => node.repair(now, command)) ?? emptyRepairReport(this.generation)
    );
  }

  /** Returns the progress of the current layout change, as far as this node knows it. */
  layoutReport(): LayoutReport {
    return this.#stopped === undefined
      ? this.#node.subsystems.layouts.report()
      : emptyReport(this.#layout.epoch);
  }

  isConnected(peer: NodeId): boolean {
    return this.#node.subsystems.peers.isConnected(peer);
  }

  /** The highest format version that this node may write or send. */
  get formatVersion(): number {
    return this.#formatVersion;
  }

  /** See `Transport.formatMaxOf`. */
  formatMaxOf(peer: NodeId): number | undefined {
    return this.#transport?.formatMaxOf(peer);
  }

  /**
   * Adopts a higher format version, or stops the node if it cannot be stored. The call blocks,
   * because the next frame from a peer may already contain data in the new format.
   */
  raiseFormat(version: number): void {
    if (this.#stopped !== undefined || version <= this.#formatVersion) return;
    try {
      this.#identityStore?.storeFormatVersion(version);
    } catch (error) {
      return this.failed(error instanceof Error ? error.message : String(error));
    }
    this.#formatVersion = version;
    this.#transport?.announceFormat(version);
    this.emit({ kind: "format-raised", formatVersion: version });
  }

  get state(): "running" | "stopping" | "stopped" {
    if (this.#stopped !== undefined) return "stopped";
    return this.#closing !== undefined ? "stopping" : "running";
  }

  // Inputs

  /**
   * Gives the node an input. At the end of the tick, its effects are flushed and the timer is set
   * again. An exception is fatal. Returns undefined once the node has stopped.
   */
  input<Result>(call: (node: Node, now: number) => Result): Result | undefined {
    if (this.#stopped === undefined) this.#tick.schedule();
    return this.#inputInTick(call);
  }

  /** Like `input`, for a caller that runs at the end of a tick, or has scheduled one. */
  #inputInTick<Result>(call: (node: Node, now: number) => Result): Result | undefined {
    if (this.#stopped !== undefined) return undefined;
    try {
      return call(this.#node, this.#startInput());
    } catch (error) {
      this.#crash(error);
      return undefined;
    }
  }

  receive(from: NodeId, message: Message): void {
    if (this.#stopped !== undefined) return;
    if (message.kind === "forward-request") {
      return this.#open.addForwarded(forwarded(from, message));
    }
    if (message.kind === "condition") return this.health.receive(from, message);
    this.#tick.schedule();
    if (comparesClocks(message)) this.wallMs();
    try {
      this.#node.receive(this.#startInput(), from, message);
    } catch (error) {
      this.#crash(error);
    }
  }

  /** Records the address that a node advertised in its handshake, and its IP endpoint. */
  onPeerAddress(id: NodeId, generation: number, address: string, endpoint?: string): void {
    this.#identityStore?.storeAddress(id, address, endpoint);
    this.receive(id, located(generation, address));
  }

  /** Handles a request from a client connection. */
  handleRequest(request: ClientRequest, requester: Requester, requestId: number): void {
    this.#open.run(request, requester, requestId, undefined, true, requester.client);
  }

  /** Like `submit`, but the request waits while the node is at its in-flight limit. */
  submitWaiting(
    request: ClientRequest,
    callback: OutcomeHandler,
    client: RequestClient = LOCAL_CLIENT,
  ): number {
    return this.#open.run(request, undefined, 0, callback, true, client);
  }

  /** See `HostRequests.pipelineCapacity`. */
  get pipelineCapacity(): number {
    return this.#open.pipelineCapacity;
  }

  submit(
    request: ClientRequest,
    callback: OutcomeHandler,
    client: RequestClient = LOCAL_CLIENT,
  ): number {
    return this.#open.run(request, undefined, 0, callback, false, client);
  }

  /** See `RequestBackend.readLocal`. */
  readLocal(key: Key): LocalValue {
    if (!this.#mayReadLocally) return undefined;
    const now = performance.now();
    if (now > (this.#localReadsEndAt ??= now + LOCAL_READS_MS_MAX)) return undefined;
    this.#tick.schedule();
    const partition = this.#node.layout.partitioner.of(key);
    if ((this.#engine.rowLength?.(partition, key) ?? 0) >= SMALL_ROW_BYTES) return undefined;
    try {
      const value = this.#node.readLocal(now, Date.now(), { partition, key });
      if (value === undefined) return undefined;
      this.hotKeys.count(now, key, false);
      this.#open.recentReads.onSucceeded();
      return value;
    } catch (error) {
      this.#crash(error);
      return undefined;
    }
  }

  /** Whether this node has the only copy of the key, and a get would return it without any wait. */
  isSoleReplica(key: Key): boolean {
    const { partitioner, ownersEach, change } = this.#node.layout;
    if (ownersEach > 1 || change !== undefined || !this.#mayReadLocally) return false;
    return this.#node.isReadLocally({ partition: partitioner.of(key), key });
  }

  /** A get must not overtake an earlier write. */
  get #mayReadLocally(): boolean {
    return this.state === "running" && this.#open.haveAllStarted;
  }

  cancel(id: number): void {
    this.#open.cancel(id);
  }

  /** See `HostRequests.abandonAll`. */
  abandonRequests(requester: Requester): void {
    this.#open.abandonAll(requester);
  }

  /** Stops accepting requests, waits up to `drainMs` for open ones, then closes everything. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // Engine events

  completed(token: number, answer: DiskWriteResult): void {
    if (answer === "full") this.#hadRejectedWrite = true;
    this.#completedTokens.push(token);
    this.#completedResults.push(answer);
    this.#tick.schedule();
  }

  loaded(token: number): void {
    this.#loadedTokens.push(token);
    this.#tick.schedule();
  }

  failed(problem: string): void {
    this.#crash(new DiskFailureError(problem));
    this.#tick.schedule();
  }

  readFailed(problem: string): void {
    // The node can read while it is being constructed, before there is any listener.
    setImmediate(() => this.emit({ kind: "storage-read-failed", problem }));
  }

  // Effects, which the node calls while it handles an input

  send(to: NodeId, message: Message, isLowPriority?: boolean): void {
    this.#transport?.send(to, message, isLowPriority);
  }

  contact(address: string, member: NodeId | undefined): void {
    this.#transport?.contact(address, member);
  }

  persist(writes: readonly RowWrite[], token: number): boolean {
    if (this.memory.allows(writes, this.#isCopy(writes[0]))) {
      // A node reads the rows of its logs only after a restart, which loses all rows in memory.
      const isUnread = writes[0]?.partition === LOG_PARTITION && this.#identityStore === undefined;
      return this.#engine.write(isUnread ? NO_WRITES : writes, token);
    }
    this.completed(token, "full");
    return false;
  }

  #isCopy(write: RowWrite | undefined): boolean {
    const { catalogue, partitioner } = this.#node.layout;
    if (catalogue.moves.size === 0 || write === undefined) return false;
    return (
      write.partition < partitioner.count && partitioner.isMisplaced(write.partition, write.key)
    );
  }

  reply(id: number, outcome: Outcome, timing: RequestTiming): void {
    this.#open.reply(id, outcome, timing);
  }

  emit(event: NodeEvent): void {
    const { kind } = event;
    // Only the simulator's checkers need this event, which every write emits.
    if (kind === "dot-minted") return;
    if (kind === "program-due") return void setImmediate(() => void this.programs.run(event));
    this.log.onEvent(event);
    if (kind === "request-finished") {
      this.requests.add(event);
      if (event.operation === "transaction") this.programs.writes.onFinished(event.key);
      recordSpan(this.id, event);
      for (const listener of this.#requestListeners) listener(event);
      return;
    }
    if (event.kind === "peer-connected") this.#onPeerConnected(event.peer);
    if (event.kind === "peer-lost") this.subscribers.onPeerLost(event.peer);
    for (const listener of this.#eventListeners) listener(event);
  }

  /** Requests that have failed without this peer, as during a start, may succeed from now on. */
  #onPeerConnected(peer: NodeId): void {
    this.#open.recentReads.reset(this.#inputAt);
    this.#open.recentWrites.reset(this.#inputAt);
    this.health.onPeerConnected(peer);
  }

  // End of the tick

  onTickEnd(): void {
    this.#localReadsEndAt = undefined;
    this.#drainCompletions();
    this.#drainLoads();
    this.#open.startWaiting();
    this.#flushWrites();
    // A write that needs no sync is complete by now, so its caller need not wait another turn.
    if (this.#completedTokens.length > 0) this.#flushWrites();
    this.#identityStore?.renewLease();
    const { shortage } = this.space;
    if (shortage !== this.#lastShortage) this.health.checkSoon();
    this.#lastShortage = shortage;
    if (this.#stopped === undefined) {
      const layout = this.#node.layout;
      if (layout !== this.#layout) {
        this.#layout = layout;
        this.#transport?.updateLayout(layout);
      }
      if (!this.#isSuspended) this.#alarm.schedule(this.#graceEndsAt ?? this.#node.nextDeadline);
    }
    this.#open.runCallbacks();
    if (this.#closing !== undefined && this.isIdle) this.#drain.finish();
  }

  #flushWrites(): void {
    this.#drainCompletions();
    while (this.#endNodeTick()) this.#drainCompletions();
    this.#checkJournals();
    this.#engine.flush();
  }

  /** Returns false if the node had nothing left to do. Unlike `input`, this schedules no tick. */
  #endNodeTick(): boolean {
    if (this.#stopped !== undefined || !this.#node.isTickOpen) return false;
    // Requests that complete here make room for those that wait at the gate.
    if (this.#open.isAnyAtGate) this.#tick.schedule();
    this.#inputInTick((node, now) => node.endTick(now));
    return true;
  }

  /**
   * Synchronous work of an application also pauses its embedded node. The application's writes
   * then get some time to reach the disk, because a timeout would make their outcomes unknown.
   */
  #onAlarm(): void {
    const firedAt = performance.now();
    if (this.#grace === undefined && firedAt - (this.#node.nextDeadline ?? firedAt) > PAUSE_MS) {
      const writes = this.#open.unrepeatableLocalWrites();
      this.#grace = { writes, endsAt: firedAt + GRACE_MS };
    }
    if (firedAt < (this.#graceEndsAt ?? firedAt)) return this.#tick.schedule();
    this.#grace = undefined;
    this.input((node, now) => node.advance(now, Date.now()));
  }

  get #graceEndsAt(): number | undefined {
    const grace = this.#grace;
    return grace?.writes.some(({ state }) => state === "running") ? grace.endsAt : undefined;
  }

  /** A journal must not take the space that writes need. */
  #checkJournals(): void {
    const version = this.#node.subsystems.journals.appender.version;
    if (version === this.#journalVersion && this.#lastShortage === null) return;
    if (this.#lastShortage === "disk" || this.memory.isLowOnRowBytes) {
      // Another tick would come here again, forever.
      this.#inputInTick((node, now) => node.shedJournals(now, this.memory.journalBytesKept));
    }
    if (version !== this.#journalVersion) this.onJournaled?.();
    this.#journalVersion = version;
  }

  get isIdle(): boolean {
    return this.#open.isIdle;
  }

  /** Returns the time for an input. The node's clock stands still until the next one. */
  #startInput(): number {
    return (this.#inputAt = performance.now());
  }

  #rejection(): CallFailure {
    const failure =
      this.#stopped === undefined
        ? unavailable("the node is shutting down")
        : stoppedOutcome(this.#stopped.reason);
    return { ...failure, isFinal: true };
  }

  #drainLoads(): void {
    const tokens = this.#loadedTokens;
    if (tokens.length === 0) return;
    this.#loadedTokens = [];
    this.input((node, now) => node.loaded(now, Date.now(), tokens));
  }

  #drainCompletions(): void {
    // Handling a completion may complete further writes. The loop drains those too.
    while (this.#completedTokens.length > 0) {
      const tokens = this.#completedTokens;
      const results = this.#completedResults;
      this.#completedTokens = [];
      this.#completedResults = [];
      // A program may delete the directory of an idle store, which still writes in the background.
      if (this.#open.size > 0) this.#identityStore?.checkDirectory();
      if (this.#stopped !== undefined) return;
      this.#inputInTick((node, now) => node.completed(now, tokens, results));
    }
  }

  async #close(): Promise<void> {
    this.health.stop();
    this.#open.startBatch();
    const endsAt = performance.now() + this.#drainMs;
    this.#transport?.stopAccepting();
    if (this.#stopped === undefined && !this.#isSuspended) this.#node.leave(performance.now());
    if (this.#stopped === undefined && !this.isIdle) {
      await this.#drain.wait(Math.max(0, endsAt - performance.now()));
    }
    this.#inputInTick((node) => node.subsystems.journals.reads.releaseReservation());
    this.#endNodeTick();
    const isPoisoned = this.#stopped !== undefined;
    this.#stop("the node was closed");
    await this.#transport?.close();
    if (!isPoisoned) await new Promise<void>((closed) => this.#engine.close(closed));
    await this.#identityStore?.close(!isPoisoned && !this.#hadRejectedWrite);
  }

  #crash(error: unknown): void {
    if (this.#stopped !== undefined) return;
    this.#stop(`the node has stopped: ${error instanceof Error ? error.message : String(error)}`);
    this.#transport?.abort();
    this.health.stop();
    if (this.#closing === undefined) void this.#identityStore?.close(false);
    if (this.#fatalListeners.size === 0) throwLater(error);
    for (const listener of this.#fatalListeners) listener(error);
  }

  /** Stops all input and fails the open requests. */
  #stop(reason: string): void {
    if (this.#stopped !== undefined) return;
    this.#stopped = { reason };
    this.onStopped?.();
    this.#alarm.stop();
    this.history.stop();
    this.overlay?.close();
    for (const done of this.#waitingReads) done(false);
    this.#waitingReads.clear();
    this.#open.failAll(reason);
    this.#tick.schedule();
  }
}

/**
 * The disk has failed and its contents are unknown, so the node has stopped (fail stop). The
 * message is meant for the operator.
 */
export class DiskFailureError extends Error {
  override readonly name = "DiskFailureError";
}
