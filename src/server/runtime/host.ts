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
import type { IndexQuery, IndexResult } from "../../core/protocol/index-page.ts";
import type { BackgroundJob } from "../../core/base/background-scheduler.ts";
import { assert } from "../../core/base/assert.ts";
import { IdTable } from "../../core/base/id-table.ts";
import { type LayoutReport, emptyReport } from "../../core/cluster/rebalance/admin.ts";
import { statsWithoutSystemRows } from "../../core/cluster/rebalance/system-rows.ts";
import type { Key } from "../../core/model/ring/key.ts";
import { asLocal, type CallId, withCaller } from "../../core/protocol/call-id.ts";
import { callerOf } from "../../net/auth/token.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import { type NodeId, nodeOf } from "../../core/model/ring/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import { comparesClocks, type Message } from "../../core/node/messages.ts";
import type { CoreSettings, NodeDeps } from "../../core/node/node-deps.ts";
import { Node } from "../../core/node/node.ts";
import type { Effects } from "../../core/protocol/effects.ts";
import {
  BATCHED_BYTES_MAX,
  located,
  type Forwarded,
  forwarded,
  forwardResponse,
} from "../../core/protocol/messages.ts";
import {
  type Failed,
  type LocalValue,
  type Outcome,
  failed,
} from "../../core/protocol/outcomes.ts";
import { LOCAL_CLIENT, type RequestClient } from "../../core/protocol/request-client.ts";
import { NO_WAITS, type RequestTiming } from "../../core/protocol/request-timing.ts";
import {
  canResend,
  type ClientRequest,
  commandRequest,
  isReadOnly,
  withEnvelope,
  type OperationKind,
} from "../../core/protocol/requests.ts";
import {
  type RepairCommand,
  type RepairReport,
  emptyRepairReport,
} from "../../core/replication/anti-entropy/admin.ts";
import type { HintCommand, HintReport } from "../../core/replication/handoff/admin.ts";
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
import { KeepAlive } from "../../net/tcp/keep-alive.ts";
import { DeadlineTimer } from "../../net/tcp/deadline-timer.ts";
import { CallbackQueue } from "../../net/tcp/callback-queue.ts";
import type { JournalQuery, JournalResult } from "../../core/replication/journal/reads.ts";
import { Drain } from "../../net/tcp/drain.ts";
import { throwLater } from "../../net/tcp/throw-later.ts";
import type { Tick, TickTask } from "../../net/tcp/tick.ts";
import { recordSpan } from "../../net/telemetry.ts";
import type { NodeEvent } from "./events.ts";
import { HotKeys } from "./hot-keys.ts";
import { KeySurveys } from "./key-survey.ts";
import type { NodeLog } from "./node-log.ts";
import { ReadingHistory, takeReading } from "./reading-history.ts";
import { SlowRequests } from "./slow-requests.ts";
import type { OverlayService } from "./overlay-service.ts";
import { SubscriberCounts } from "./subscriber-counts.ts";
import { RecentRequests } from "./recent-requests.ts";
import { timeoutMsOf } from "../../core/replication/coordinator/request-timeout.ts";
import { RequestStats } from "./request-stats.ts";
import { MemoryBudget } from "./memory-budget.ts";
import { type GatedRequest, RequestGate, LARGE_BYTES_MIN } from "./request-gate.ts";
import { HEALTHY, type NodeCondition, type Shortage } from "../../core/node/condition.ts";
import type { DiskSpace } from "../../core/node/reports/status.ts";
import { HealthMonitor } from "./health-monitor.ts";
import { checkSafeToStop, type StopVerdict } from "../../core/node/reports/safe-to-stop.ts";
import { addsData } from "../../core/protocol/adds-data.ts";
import { heldBytes, pageBytes } from "../../core/protocol/request-memory.ts";
import { payloadBytes } from "../../core/protocol/request-size.ts";
import { writtenItemsOf } from "../../core/protocol/atomic-batch.ts";
import type { ClockReading } from "../../core/base/clock-reading.ts";
import { ProgramRuns } from "./program-runs.ts";

/** Receives the outcome of a request that was submitted from this process. */
export type OutcomeHandler = (outcome: Outcome) => void;

/**
 * Receives the outcomes of requests from a connection, under the connection's own request ids. It
 * is called while the node is running, so it must not call back into the host.
 */
export interface Requester {
  readonly client: RequestClient;
  onOutcome(requestId: number, outcome: Outcome, operation: OperationKind): void;
  /**
   * Reports the size of a request's value and of the row that it loads. The call is repeated with
   * negative numbers just before the outcome.
   */
  onHeld?(valueBytes: number, rowBytes: number): void;
}

/** The requests of a batch share this object, which saves each a clock reading and a number. */
interface Arrival {
  readonly at: number;
}

/** A request that the node has not responded to yet. It has either a requester or a callback. */
interface OpenRequest extends GatedRequest {
  readonly requester: Requester | undefined;
  readonly requestId: number;
  readonly callback: OutcomeHandler | undefined;
  readonly client: RequestClient;
  readonly arrival: Arrival;
  /** The part of `bytes` that the value or the body takes. */
  readonly valueBytes: number;
}

/** The host's own copy of a request, which gets its timestamp when its batch starts. */
type UnstampedRequest = ClientRequest & { wallMs: number };

/** The part of `NodeStorage` that the host needs in order to persist the node's identity. */
interface IdentityStore {
  /** The format version at the start of this boot. */
  readonly formatVersion: number;
  /** Blocks until the version is durable, and throws if it cannot be stored. */
  storeFormatVersion(version: number): void;
  /** Returns undefined if the file system does not report its size. */
  measureSpace(): DiskSpace | undefined;
  /** Reserves more actor epochs on disk if few remain. Called at the end of every tick. */
  renewLease(): void;
  /** Reports a failure of the engine if its files are no longer in the data directory. */
  checkDirectory(): void;
  /** Stores the address of a member for the next start. */
  storeAddress(member: NodeId, address: string, endpoint?: string): void;
  /**
   * Called after the engine has closed, or after a crash. `isClean` means that no state exists only
   * in this process.
   */
  close(isClean: boolean): Promise<void>;
}

/** The members of `Node` that have no effects and set no deadline. They also work after a stop. */
export interface NodeQueries extends Pick<
  Node,
  | "background"
  | "layoutWaitReason"
  | "openRequests"
  | "regionLag"
  | "tombstones"
  | "verifiedPartitions"
> {
  readonly clocks: Pick<Node["clocks"], "waitReason">;
  readonly journals: Pick<Node["journals"], "clusterTime"> & {
    readonly appender: Pick<Node["journals"]["appender"], "unsyncedFrom">;
  };
  readonly layouts: Pick<
    Node["layouts"],
    "isBehind" | "isRefilling" | "isStaleDataHandedOver" | "refillReport" | "report" | "sentBytes"
  > & {
    readonly misplaced: Pick<Node["layouts"]["misplaced"], "mayHave">;
    readonly settings: Pick<Node["layouts"]["settings"], "changedAt">;
    readonly mover: Pick<Node["layouts"]["mover"], "shareOf">;
  };
  readonly load: Pick<Node["load"], "report">;
  readonly logs: Pick<Node["logs"], "unmergedSequence" | "largeEntryMs"> & {
    readonly recovery: Pick<Node["logs"]["recovery"], "hasAllVotes">;
  };
  readonly sizeLimits: Pick<Node["sizeLimits"], "report">;
  readonly streams: Pick<Node["streams"], "register" | "storedBytes">;
  readonly tombstoneGc: Pick<Node["tombstoneGc"], "gcEpoch">;
  readonly wall: Pick<Node["wall"], "ms" | "confirmedMs" | "timeAt" | "offsetMs" | "reading">;
}

type ProcessCondition = Pick<
  NodeCondition,
  "waitsFor" | "isWaitingToStop" | "startsAlone" | "certificate"
>;

/** With less free space than this, the next few writes would fill the disk. */
const DEVICE_FULL_BYTES = 64 * 1024;
/** A longer batch would leave the CPU's cache before it starts. Its frames still share a write. */
const BATCH_REQUESTS_MAX = 64;
/** An alarm that is this late follows a pause, and waits up to `GRACE_MS` for embedded writes. */
const PAUSE_MS = 400;
const GRACE_MS = 1_000;
/** A node reports an overload for this long after it has refused a request. */
const OVERLOAD_REPORT_MS = 5_000;
/** More requests in flight would only add latency. */
const PIPELINED_REQUESTS_MAX = 1_024;
/** After this time in one tick, gets are queued, so that a loop of them lets timers and I/O run. */
const LOCAL_READS_MS_MAX = 1;
/** Keeps request ids in the range of small integers, which V8 does not box. */
const REQUEST_ID_END = 2 ** 30;

export interface HostDeps extends Omit<
  NodeDeps,
  "isVolatile" | "rows" | "combinedWrites" | "effects"
> {
  /**
   * Creates the storage engine, which may report completions inside `write` or at any later time.
   * `job` returns the job that schedules the engine's background work.
   */
  readonly engine: (events: EngineEvents, job: () => BackgroundJob) => Engine;
  /** Persists the node's identity. Without it, the identity ends with the process. */
  readonly identityStore: IdentityStore | undefined;
  readonly tick: Tick;
  readonly log: NodeLog;
  /** How long `close` waits for open requests. */
  readonly drainMs: number;
  /** The node's memory budget in bytes. */
  readonly maxMemory: number;
}

/** Carries messages to other nodes on a best-effort basis (see `Effects.send`). */
export interface Transport {
  /** See `Effects.send`. */
  send(to: NodeId, message: Message, isLowPriority?: boolean): void;
  /** Probes an address, or connects to `member` at that address. See `Effects.contact`. */
  contact(address: string, member: NodeId | undefined): void;
  /** Updates the connections to match the members of a new layout. */
  updateLayout(layout: Layout): void;
  /** Sends a new format version to the connected peers, ahead of all later messages. */
  announceFormat(version: number): void;
  /** Returns the highest format version of a peer, or undefined if it is not connected. */
  formatMaxOf(peer: NodeId): number | undefined;
  /** Stops accepting connections. Existing connections stay open. */
  stopAccepting(): void;
  /** Flushes pending messages, then closes all connections. */
  close(): Promise<void>;
  /** Closes all connections immediately. */
  abort(): void;
}

/**
 * Matches the client's `Backend` interface, so code in this process can `submit` requests. There is
 * no `implements` clause because the server may not import the client.
 */
const NO_WRITES: readonly RowWrite[] = [];

export class Host implements Effects<Message, CoreEvent>, EngineEvents, TickTask {
  readonly takesRuns: boolean = true;
  readonly id: NodeId;
  readonly startedAt: number = performance.now();
  readonly log: NodeLog;
  readonly history: ReadingHistory = new ReadingHistory(() => takeReading(this));
  readonly requests: RequestStats = new RequestStats();
  readonly hotKeys: HotKeys = new HotKeys();
  readonly slowRequests: SlowRequests;
  readonly keySurveys: KeySurveys = new KeySurveys(this);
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
  readonly #recentReads: RecentRequests = new RecentRequests();
  readonly #recentWrites: RecentRequests = new RecentRequests();
  readonly #gate: RequestGate;
  readonly #node: Node;
  readonly #engine: Engine;
  readonly #identityStore: IdentityStore | undefined;
  readonly #tick: Tick;
  #drainMs: number;
  readonly #alarm: DeadlineTimer;
  readonly #keepAlive: KeepAlive = new KeepAlive();
  /** The writes for which the alarm waits after a pause of this process. */
  #grace: { readonly writes: readonly OpenRequest[]; readonly endsAt: number } | undefined;
  #refusedAt = Number.NEGATIVE_INFINITY;
  readonly #open: IdTable<OpenRequest> = new IdTable(0, REQUEST_ID_END);
  /** The `CallId.caller` of each token that has written, by its name. */
  readonly #callers: Map<string, number> = new Map();
  /** The requests that the node still runs although their clients have left. They may be slow. */
  readonly #abandoned: Map<number, OpenRequest> = new Map();
  readonly #eventListeners: Set<(event: NodeEvent) => void> = new Set();
  readonly #requestListeners: Set<(event: NodeEvent) => void> = new Set();
  readonly #fatalListeners: Set<(error: unknown) => void> = new Set();
  /** The requests that the node receives at the end of this tick. */
  #batch: UnstampedRequest[] = [];
  /** The later commands of the runs in `#batch`, and of those in `#open`. */
  #laterInBatch = 0;
  #laterOpen = 0;
  /** Like `#batch`, for the requests that peers have forwarded. */
  #forwarded: Forwarded[] = [];
  #completedTokens: number[] = [];
  #completedResults: DiskWriteResult[] = [];
  #loadedTokens: number[] = [];
  readonly #callbacks: CallbackQueue<Outcome> = new CallbackQueue();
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
  /** Whether the file system had no space at the last check. The engine learns that by a write. */
  #isDeviceFull = false;
  #lastShortage: Shortage | null = null;
  #localReadsEndAt: number | undefined = undefined;
  #arrival: Arrival | undefined = undefined;
  /** The time of the node's current or last input. */
  #inputAt = 0;
  /** The callbacks of `awaitDirectCommits` that have not been called yet. */
  readonly #waitingReads: Set<(isDurable: boolean) => void> = new Set();
  #stopped: { readonly reason: string } | undefined = undefined;
  #layout: Layout;
  #formatVersion: number;

  constructor(deps: HostDeps) {
    this.id = deps.id;
    this.log = deps.log;
    this.slowRequests = new SlowRequests(deps.id);
    this.#tick = deps.tick;
    this.#tick.first = this;
    this.#drainMs = deps.drainMs;
    this.#layout = deps.layout;
    this.#alarm = new DeadlineTimer(() => this.#onAlarm());
    this.#identityStore = deps.identityStore;
    this.#formatVersion = deps.identityStore?.formatVersion ?? FORMAT_INITIAL;
    this.#engine = deps.engine(this, () => this.#node.background.job("storage"));
    this.memory = new MemoryBudget(
      deps.maxMemory,
      deps.config.valueBytesMax,
      this.#engine,
      () => this.#node,
    );
    this.requestTimeoutMs = deps.config.requestTimeoutMs;
    this.requestTimeoutMsMax = deps.config.requestTimeoutMsMax;
    this.programs = new ProgramRuns(this, {
      valueBytesMax: deps.config.valueBytesMax,
      onCall: (key, isWrite) => this.hotKeys.count(this.#inputAt, key, isWrite),
      checkSpace: (key, call) =>
        this.#isAnyNodeFull ? this.#checkSpace(commandRequest(key, call)) : undefined,
      rejection: () => this.#rejection(),
    });
    this.#gate = new RequestGate({
      isSaturated: () =>
        this.#batch.length + this.#laterInBatch >= this.#node.coordinator.capacity.free,
      start: (id, request, timeoutMs) => this.#start(id, request, timeoutMs),
      reject: (id, failure) => {
        this.#refusedAt = performance.now();
        const open = this.#take(id);
        if (open !== undefined) this.#reject(open, failure);
      },
    });
    const isVolatile = deps.identityStore === undefined;
    const meter = new BusyMeter();
    const isBusy = (): boolean => meter.isBusy();
    const checkSpace = this.#checkSpace.bind(this);
    this.#node = new Node({
      ...deps,
      checkSpace,
      isBusy,
      isVolatile,
      freeBytes: () => this.#freeBytes(),
      rows: this.#engine,
      combinedWrites: this.#engine,
      effects: this,
    });
    this.health = new HealthMonitor({
      self: this.id,
      layout: () => this.layout(),
      condition: () => this.condition(),
      storage: () => ({
        full: this.shortage,
        stalledWriteMs: this.#node.load.disk.stalledWriteMs(performance.now()),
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

  get generation(): number {
    return this.#node.generation;
  }

  /** Returns the node's wall time. Use it in place of `Date.now()` for anything that is stored. */
  wallMs(): number {
    if (this.#stopped !== undefined) return this.#node.wall.ms;
    return this.#node.readClock(performance.now(), Date.now());
  }

  clockReading(): ClockReading {
    this.wallMs();
    return this.#node.wall.reading(performance.now());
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
    if (this.#node.logs.direct.awaitDurable(undefined, resume)) this.#waitingReads.add(done);
    else done(true);
  }

  stats(): EngineStats {
    return statsWithoutSystemRows(this.#engine);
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

  /** The resource that this node lacks for writes that add data, if any. */
  get shortage(): Shortage | null {
    if (this.#stopped !== undefined) return null;
    if (this.#isDeviceFull || this.#engine.isFull === true) return "disk";
    return this.memory.isFull ? "memory" : null;
  }

  /** The workers of a node share its disk, and each has its own memory budget. */
  #freeBytes(): number {
    const workers = this.layout().workers.get(nodeOf(this.id)) ?? 1;
    const diskBytes = this.#identityStore?.measureSpace()?.freeBytes ?? Infinity;
    return Math.min(diskBytes / workers, this.memory.freeRowBytes);
  }

  condition(): NodeCondition {
    const { id, state } = this;
    const space = this.#identityStore?.measureSpace();
    this.#isDeviceFull = space !== undefined && space.freeBytes < DEVICE_FULL_BYTES;
    const core = this.input((node, now) => node.condition(now));
    // Only a write can show that a stall has ended.
    if ((this.probesIdleDisk || core?.stalledWriteMs !== 0) && this.#canProbeDisk) {
      this.input((node, now) => node.load.disk.probeIfIdle(now));
    }
    const isVolatile = this.#identityStore === undefined;
    const hints = isVolatile ? this.hints({ kind: "list" }).targets : [];
    return {
      ...HEALTHY,
      id,
      ...core,
      agreedLogs: this.health.withDamageOnPeers(core?.agreedLogs ?? []),
      full: this.shortage,
      isOverloaded:
        performance.now() <
        Math.max(this.#refusedAt, this.#node.coordinator.capacity.refusedAt) + OVERLOAD_REPORT_MS,
      ...this.#recentRequests(),
      isMemoryLow: this.#stopped === undefined && this.memory.checkLow(),
      state: this.#isSuspended ? "waiting" : state,
      volatileHints: hints.reduce((sum, { keys }) => sum + keys, 0),
      ...this.processCondition(),
    };
  }

  #recentRequests(): Pick<NodeCondition, "recentReads" | "recentWrites"> {
    const now = performance.now();
    const overdue = { reads: 0, writes: 0 };
    for (const id of this.#open.ids()) {
      const open = this.#open.get(id)!;
      if (!this.#isOverdue(open, now)) continue;
      overdue[isReadOnly(open.request.operation) ? "reads" : "writes"]++;
    }
    return {
      recentReads: { ...this.#recentReads.read(now), overdue: overdue.reads },
      recentWrites: { ...this.#recentWrites.read(now), overdue: overdue.writes },
    };
  }

  /** A longer timeout of the client does not matter, because its request hangs all the same. */
  #isOverdue({ request, arrival }: OpenRequest, now: number): boolean {
    const waitedMs = now - arrival.at;
    if (waitedMs <= this.requestTimeoutMs) return false;
    return waitedMs > timeoutMsOf({ ...request, timeoutMs: 0 }, this.#node.coordinator.config);
  }

  #recentOf({ request }: OpenRequest): RecentRequests {
    return isReadOnly(request.operation) ? this.#recentReads : this.#recentWrites;
  }

  /** Resolves once the condition shows whether the disk is stalled now. See `DiskHealth.probe`. */
  probeDisk(): Promise<void> {
    if (!this.#canProbeDisk) return Promise.resolve();
    return new Promise((done) => this.input((node, now) => node.load.disk.probe(now, done)));
  }

  get #canProbeDisk(): boolean {
    const hasSpace = this.#identityStore !== undefined && !this.#isDeviceFull;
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
      ? this.#node.layouts.report()
      : emptyReport(this.#layout.epoch);
  }

  isConnected(peer: NodeId): boolean {
    return this.#node.peers.isConnected(peer);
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
    if (this.#stopped !== undefined) return undefined;
    try {
      return call(this.#node, this.#startInput());
    } catch (error) {
      this.#crash(error);
      return undefined;
    } finally {
      this.#tick.schedule();
    }
  }

  receive(from: NodeId, message: Message): void {
    if (this.#stopped !== undefined) return;
    if (message.kind === "forward-request") return this.#addForwarded(forwarded(from, message));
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
    this.#run(request, requester, requestId, undefined, true, requester.client);
  }

  /** Like `submit`, but the request waits while the node is at its in-flight limit. */
  submitWaiting(
    request: ClientRequest,
    callback: OutcomeHandler,
    client: RequestClient = LOCAL_CLIENT,
  ): number {
    return this.#run(request, undefined, 0, callback, true, client);
  }

  /**
   * The number of commands that pipelines may still start. They leave half of the node's capacity
   * to other clients and to forwarded requests.
   */
  get pipelineCapacity(): number {
    if (!this.#gate.isEmpty) return 0;
    const open = this.#open.size + this.#laterOpen;
    return Math.min(PIPELINED_REQUESTS_MAX, this.#node.coordinator.capacity.free) - open;
  }

  submit(
    request: ClientRequest,
    callback: OutcomeHandler,
    client: RequestClient = LOCAL_CLIENT,
  ): number {
    return this.#run(request, undefined, 0, callback, false, client);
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
      this.#recentReads.onSucceeded();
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
    return this.state === "running" && this.#batch.length === 0 && this.#gate.isEmpty;
  }

  cancel(id: number): void {
    if (this.#open.get(id)?.callback !== undefined) this.#abandon([id]);
    this.#callbacks.cancel(id);
  }

  /** Abandons the open requests of a closed connection, so that the node skips needless work. */
  abandonRequests(requester: Requester): void {
    const ids = this.#open.ids().filter((id) => this.#open.get(id)?.requester === requester);
    if (ids.length > 0) this.#abandon(ids);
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
    const open = this.#take(id);
    const timed = open ?? this.#abandoned.get(id);
    if (timed !== undefined) this.#checkSlow(timed, outcome, timing);
    if (open === undefined) this.#abandoned.delete(id);
    else this.#deliver(id, open, outcome);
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
    this.#recentReads.reset(this.#inputAt);
    this.#recentWrites.reset(this.#inputAt);
    this.health.onPeerConnected(peer);
  }

  // End of the tick

  onTickEnd(): void {
    this.#localReadsEndAt = undefined;
    this.#arrival = undefined;
    this.#drainCompletions();
    this.#drainLoads();
    if (this.#gate.onTickEnd()) this.#tick.schedule();
    this.#startBatch();
    this.#flushWrites();
    // A write that needs no sync is complete by now, so its caller need not wait another turn.
    if (this.#completedTokens.length > 0) this.#flushWrites();
    this.#identityStore?.renewLease();
    const { shortage } = this;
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
    this.#callbacks.run();
    if (!this.#callbacks.isEmpty) this.#tick.schedule();
    this.#keepAlive.set(this.#open.size > 0);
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
    if (!this.#gate.isEmpty) this.#tick.schedule();
    try {
      this.#node.endTick(this.#startInput());
    } catch (error) {
      this.#crash(error);
    }
    return true;
  }

  /**
   * Synchronous work of an application also pauses its embedded node. The application's writes
   * then get some time to reach the disk, because a timeout would make their outcomes unknown.
   */
  #onAlarm(): void {
    const firedAt = performance.now();
    if (this.#grace === undefined && firedAt - (this.#node.nextDeadline ?? firedAt) > PAUSE_MS) {
      const writes = this.#open
        .ids()
        .map((id) => this.#open.get(id)!)
        .filter(({ client, request }) => client === LOCAL_CLIENT && !canResend(request));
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
    const version = this.#node.journals.appender.version;
    if (version === this.#journalVersion && this.#lastShortage === null) return;
    if (this.#lastShortage === "disk" || this.memory.isLowOnRowBytes) this.#shedJournals();
    if (version !== this.#journalVersion) this.onJournaled?.();
    this.#journalVersion = version;
  }

  /** Unlike `input`, this schedules no tick, because that tick would call it again, forever. */
  #shedJournals(): void {
    if (this.#stopped !== undefined) return;
    try {
      this.#node.shedJournals(this.#startInput(), this.memory.journalBytesKept);
    } catch (error) {
      this.#crash(error);
    }
  }

  /** Whether every request so far has its outcome. */
  get isIdle(): boolean {
    return (
      this.#node.openRequests === 0 &&
      this.#gate.isEmpty &&
      this.#batch.length + this.#forwarded.length === 0
    );
  }

  #run(
    request: ClientRequest,
    requester: Requester | undefined,
    requestId: number,
    callback: OutcomeHandler | undefined,
    waitsForCapacity: boolean,
    client: RequestClient,
  ): number {
    const arrival = (this.#arrival ??= { at: performance.now() });
    this.hotKeys.onRequest(arrival.at, request);
    const id = this.#open.nextId();
    const rowBytes = this.loadedBytesOf(request);
    const valueBytes = heldBytes(request);
    const open: OpenRequest = {
      id,
      request,
      bytes: valueBytes + rowBytes,
      valueBytes,
      waitsForCapacity,
      timeoutMs: request.timeoutMs || (requester !== undefined ? this.requestTimeoutMs : Infinity),
      state: "new",
      requester,
      requestId,
      callback,
      client,
      arrival,
    };
    requester?.onHeld?.(valueBytes, rowBytes);
    const isRunning = this.#stopped === undefined && this.#closing === undefined;
    const rejection = isRunning ? this.#checkNewWrite(request) : this.#rejection();
    if (rejection !== undefined) {
      this.#reject(open, rejection);
    } else {
      this.#open.set(id, open);
      this.#laterOpen += request.later.length;
      this.#gate.submit(open);
    }
    this.#tick.schedule();
    return id;
  }

  /** A resent write may have run already, so its coordinator checks it after settling it. */
  #checkNewWrite(request: ClientRequest): Failed | undefined {
    return request.call?.isResent ? undefined : this.#checkSpace(request);
  }

  get #isAnyNodeFull(): boolean {
    return this.shortage !== null || this.health.fullPeers.size > 0;
  }

  #checkSpace(request: ClientRequest): Failed | undefined {
    if (!this.#isAnyNodeFull || !addsData(request)) return undefined;
    const { shortage, health } = this;
    const full = new Map(health.fullPeers);
    if (shortage !== null) full.set(this.id, shortage);
    if (this.#needsNoMemory(request)) {
      for (const [id, lack] of full) if (lack === "memory") full.delete(id);
    }
    return this.#node.checkSpace(request, full);
  }

  /** If this node lacks a replica of the keys, it leaves the decision to their replicas. */
  #needsNoMemory({ operation, key, body }: ClientRequest): boolean {
    if (this.#engine.keepsOnlyKeys !== true) return false;
    const { layout } = this.#node;
    if (!layout.isHolder(this.id, layout.partitioner.of(key))) return true;
    const written = operation === "batch" ? writtenItemsOf(body) : [{ key }];
    return written.every((item) => this.row(item.key) !== undefined);
  }

  #start(id: number, request: ClientRequest, timeoutMs: number): void {
    const call = request.call && this.#callIdOf(request.call, this.#open.get(id)!);
    const count = this.#batch.push(
      withEnvelope(request, { id, timeoutMs, wallMs: 0, forwarded: false, call }),
    );
    this.#laterInBatch += request.later.length;
    // The memory budget and the gate must see a large row before they admit the next request.
    const isLarge = payloadBytes(request) > BATCHED_BYTES_MAX;
    if (count === BATCH_REQUESTS_MAX || isLarge) this.#startBatch();
  }

  /** Sets `CallId.caller` and `CallId.isLocal`, for the requests of every port. */
  #callIdOf(sent: CallId, open: OpenRequest): CallId {
    const { token } = open.client;
    if (token !== undefined && !this.#callers.has(token)) this.#callers.set(token, callerOf(token));
    const call = token === undefined ? sent : withCaller(sent, this.#callers.get(token)!);
    return this.#isLocalCall(open) ? asLocal(call) : call;
  }

  /** See `CallId.isLocal`. */
  #isLocalCall({ request, requester }: OpenRequest): boolean {
    if (request.call?.isResent !== false || requester !== undefined) return false;
    return this.#node.layout.nodes.length === 1;
  }

  #addForwarded(request: Forwarded): void {
    const rejection = this.#checkNewWrite(request.request);
    if (rejection !== undefined) {
      return this.send(request.from, forwardResponse(request.request.id, rejection));
    }
    const isLarge = payloadBytes(request.request) > BATCHED_BYTES_MAX;
    if (this.#forwarded.push(request) === BATCH_REQUESTS_MAX || isLarge) this.#startForwarded();
    this.#tick.schedule();
  }

  #startForwarded(): void {
    const batch = this.#forwarded;
    if (batch.length === 0) return;
    this.#forwarded = [];
    if (this.#stopped !== undefined) return;
    const wallMs = this.wallMs();
    for (const { request } of batch) (request as UnstampedRequest).wallMs = wallMs;
    try {
      this.#node.receiveForwarded(this.#startInput(), batch);
    } catch (error) {
      this.#crash(error);
    }
  }

  #startBatch(): void {
    this.#startForwarded();
    const batch = this.#batch;
    if (batch.length === 0) return;
    this.#batch = [];
    this.#laterInBatch = 0;
    this.#arrival = undefined;
    if (this.#stopped !== undefined) return;
    // A timestamp from before a request arrived could order it before a write that preceded it.
    const wallMs = this.wallMs();
    for (const request of batch) request.wallMs = wallMs;
    // Requests that complete at once make room for those that wait at the gate.
    if (!this.#gate.isEmpty) this.#tick.schedule();
    try {
      this.#node.request(this.#startInput(), batch);
    } catch (error) {
      this.#crash(error);
    }
  }

  #take(id: number): OpenRequest | undefined {
    const open = this.#open.take(id);
    if (open === undefined) return undefined;
    this.#laterOpen -= open.request.later.length;
    this.#gate.finish(open);
    return open;
  }

  #abandon(ids: readonly number[]): void {
    const abandonedAt = performance.now();
    for (const id of ids) {
      const open = this.#open.get(id);
      if (open && this.#isOverdue(open, abandonedAt)) this.#recentOf(open).onGivenUp();
      if (open?.state === "running") this.#abandoned.set(id, open);
      this.#take(id);
    }
    // A write takes effect even if its client disconnects right after sending it.
    this.#startBatch();
    this.input((node, now) => node.abandon(now, new Set(ids)));
  }

  /** Fails a request that never reached the node, and emits the event that the node would have. */
  #reject(open: OpenRequest, failure: Failed): void {
    const { operation, key, traceparent } = open.request;
    this.emit({
      kind: "request-finished",
      operation,
      key,
      outcome: failure.code,
      elapsedMs: 0,
      needed: 0,
      replicaCount: 0,
      isForwarded: false,
      traceparent,
    });
    this.#checkSlow(open, failure, undefined);
    this.#deliver(open.id, open, failure);
  }

  /** Returns the time for an input. The node's clock stands still until the next one. */
  #startInput(): number {
    return (this.#inputAt = performance.now());
  }

  /** `timing` is undefined if the request never reached the node. */
  #checkSlow(open: OpenRequest, outcome: Outcome, timing: RequestTiming | undefined): void {
    const { request, client } = open;
    // The work for a small get or put cannot make it slow, so the time of the input suffices.
    const isPlain = request.operation === "get" || request.operation === "put";
    const isCheap =
      isPlain && request.later.length === 0 && open.bytes < LARGE_BYTES_MIN && timing !== undefined;
    if (isCheap && this.#inputAt - open.arrival.at < this.log.slowMs) return;
    const now = performance.now();
    const elapsedMs = now - open.arrival.at;
    if (elapsedMs < this.log.slowMs) return;
    const cpuMs = timing === undefined ? 0 : now - Math.max(this.#inputAt, open.arrival.at);
    const slow = { request, client, outcome, elapsedMs, cpuMs, timing: timing ?? NO_WAITS };
    for (const event of this.slowRequests.add(slow)) this.emit(event);
  }

  #rejection(): CallFailure {
    const failure =
      this.#stopped === undefined
        ? unavailable("the node is shutting down")
        : stoppedOutcome(this.#stopped.reason);
    return { ...failure, isFinal: true };
  }

  #deliver(id: number, open: OpenRequest, outcome: Outcome): void {
    const { valueBytes } = open;
    if (outcome.kind === "failed") this.#recentOf(open).onFailed(outcome);
    else this.#recentOf(open).onSucceeded();
    open.requester?.onHeld?.(-valueBytes, valueBytes - open.bytes);
    open.requester?.onOutcome(open.requestId, outcome, open.request.operation);
    if (open.callback !== undefined) this.#callbacks.push(id, open.callback, outcome);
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
      try {
        this.#node.completed(this.#startInput(), tokens, results);
      } catch (error) {
        this.#crash(error);
      }
    }
  }

  async #close(): Promise<void> {
    this.health.stop();
    this.#startBatch();
    const endsAt = performance.now() + this.#drainMs;
    this.#transport?.stopAccepting();
    if (this.#stopped === undefined && !this.#isSuspended) this.#node.leave(performance.now());
    if (this.#stopped === undefined && !this.isIdle) {
      await this.#drain.wait(Math.max(0, endsAt - performance.now()));
    }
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
    for (const id of this.#open.ids()) {
      const open = this.#take(id)!;
      const isRead = isReadOnly(open.request.operation);
      // Remote clients retry an unanswered read on another node.
      if (isRead && open.requester !== undefined) continue;
      const outcome = isRead ? stoppedOutcome(reason) : failed("OUTCOME_UNKNOWN", reason);
      // The next node on this directory would not recognize a resend of a direct commit.
      this.#deliver(id, open, this.#isLocalCall(open) ? { ...outcome, isSettled: true } : outcome);
    }
    this.#tick.schedule();
  }
}

/** Returns the failure for a request that a stopped node did not execute. */
function stoppedOutcome(reason: string): Failed {
  return failed("QUORUM_NOT_MET", reason, { needed: 1, got: 0 });
}

/**
 * The disk has failed and its contents are unknown, so the node has stopped (fail stop). The
 * message is meant for the operator.
 */
export class DiskFailureError extends Error {
  override readonly name = "DiskFailureError";
}
