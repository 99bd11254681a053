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
 * This file routes inputs to the subsystems, which `subsystems.ts` connects. It makes no protocol
 * decisions. Each input runs to completion. Time is an argument, the random generator is seeded,
 * and wall-clock time arrives with an input, so the same inputs always produce the same outputs.
 */
import type { Instant } from "../base/instant.ts";
import type { LayoutAgreement } from "../cluster/rebalance/layout-agreement.ts";
import type { CommandCall } from "../commands/command.ts";
import type { Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import {
  type RequestBatch,
  requestBatch,
  type WriteRelay,
  writeRelay,
  type AckBatch,
  type Forwarded,
  forwarded,
} from "../protocol/messages.ts";
import type { AntiEntropyMessage } from "../repair/anti-entropy/messages.ts";
import type { ListedKeys, ListQuery, ProgramEnd, CallProgress } from "../protocol/transaction.ts";
import type { Failed, LocalValue } from "../protocol/outcomes.ts";
import { canResend, type ClientRequest } from "../protocol/requests.ts";
import type { RepairCommand, RepairReport } from "../repair/anti-entropy/admin.ts";
import type { HintCommand, HintReport } from "../dynamo/handoff/admin.ts";
import type { JournalQuery, JournalReport, JournalResult } from "../journal/reads.ts";
import type { WatchAction } from "../replica/key-watch/key-watches.ts";
import type { IndexQuery, IndexResult } from "../protocol/index-query.ts";
import type { TombstoneGcReport } from "../repair/tombstone-gc/tombstone-gc.ts";
import type { DiskWriteResult, RowAddress } from "../storage/engine.ts";
import type { Message, FrequentMessage } from "./messages.ts";
import type { CoreSettings, NodeDeps } from "./node-deps.ts";
import { type RegionLag, regionLag } from "./reports/region-lag.ts";
import type { HeldInput, HeldRequest } from "./held-inputs.ts";
import type { LogEnvelope } from "../commit-log/messages.ts";
import { checkSpace } from "./reports/check-space.ts";
import { type CoreCondition, type RowDamage, keyHashOf, type Shortage } from "./condition.ts";
import { conditionOf, keysReadAlone, verifiedPartitionsOf } from "./own-health.ts";
import type { MessageHandler, MessageHandlers } from "../protocol/subsystem.ts";
import type { DropReason } from "../protocol/events.ts";
import type { Coordinator } from "../routing/coordinator.ts";
import { AdmissionGate } from "./admission-gate.ts";
import type { Outbox } from "./outbox.ts";
import type { RowLoader } from "./row-loader.ts";
import { Subsystems } from "./subsystems.ts";

type RareHandlers = MessageHandlers<Exclude<Message, FrequentMessage>>;

export class Node {
  readonly id: NodeId;
  generation: number;
  /** A host reads reports directly from these. */
  readonly subsystems: Subsystems;
  readonly #coordinator: Coordinator;
  readonly #outbox: Outbox;
  readonly #loader: RowLoader;
  readonly #gate: AdmissionGate;
  readonly #handlers: RareHandlers;
  #isStarted = false;

  constructor(deps: NodeDeps) {
    this.id = deps.id;
    this.generation = deps.generation;
    const subsystems = new Subsystems(deps, {
      admit: (now, from, message) => this.#admit(now, from, message),
      runLoaded: (now, inputs) => this.#runLoaded(now, inputs),
    });
    this.subsystems = subsystems;
    this.#coordinator = subsystems.coordinator;
    this.#outbox = subsystems.outbox;
    this.#loader = subsystems.loader;
    this.#gate = new AdmissionGate({
      ...subsystems.shared,
      layouts: subsystems.layouts.freshness,
      clocks: subsystems.clocks,
      isGcEpochBehind: () => subsystems.tombstoneGc.isGcEpochBehind,
      inputs: subsystems.held,
      run: (now, input) => this.#runHeld(now, input),
    });
    this.#handlers = this.#joinHandlers(subsystems);
  }

  #joinHandlers(node: Subsystems): RareHandlers {
    return {
      ...node.membership.handlers,
      ...node.peerEvents.handlers,
      ...node.slowNodes.handlers,
      ...node.load.disk.handlers,
      ...node.replicaHandler.handlers,
      ...node.journals.handlers,
      ...node.layouts.handlers,
      ...node.tombstoneGc.handlers,
      ...node.sizeLimits.handlers,
      ...node.collections.handlers,
      ...node.keyWatches.handlers,
      ...node.streams.handlers,
      // The host handles this one.
      condition: () => {},
      // Each of the following messages concerns several subsystems.
      hello: (now, from, hello) => {
        node.clocks.onHandshake(now, from, hello.clock);
        if (!node.peerEvents.onHello(now, from, hello)) this.#drop(from, "old-generation");
      },
      pong: (now, from, { id }) => {
        if (node.slowNodes.onPong(now, from, id)) return;
        node.peerEvents.onPong(from, id);
        node.coordinator.onPong(now, from, id);
      },
      rejected: (now, from, { id, reason, epoch }) => {
        node.layouts.onPeerEpoch(now, from, epoch);
        // A request with a stale epoch does not fail, but is sent again under the newer layout.
        if (reason !== "stale-epoch") node.coordinator.onRejected(now, from, id, reason);
      },
      "anti-entropy": (now, from, { payload }) => this.#onAntiEntropy(now, from, payload),
      "commit-log": (now, from, envelope) => this.#onLogEnvelope(now, from, envelope),
      "conflict-ack": (now, from, { id, seen }) =>
        node.coordinator.onConflictAck(now, from, id, seen),
    };
  }

  get layout(): Layout {
    return this.subsystems.layout;
  }

  /** Starts failure detection, hint delivery and the other background work. */
  start(now: Instant): void {
    this.#isStarted = true;
    this.subsystems.now = now;
    for (const subsystem of this.subsystems.hooks) subsystem.start?.(now);
  }

  /**
   * Replaces the settings. They may differ only in values that are declared as reloadable, which
   * the subsystems either read on each use or receive here.
   */
  reconfigure(now: Instant, next: CoreSettings): void {
    const { config, membership, antiEntropy, tombstoneGc, collections } = this.subsystems.deps;
    const isRepairSooner = next.antiEntropy.intervalMs < antiEntropy.intervalMs;
    Object.assign(config, next.config);
    Object.assign(membership, next.membership);
    Object.assign(antiEntropy, next.antiEntropy);
    Object.assign(tombstoneGc, next.tombstoneGc);
    Object.assign(collections, next.collections);
    this.subsystems.background.shareMax = config.backgroundPercentMax / 100;
    this.#coordinator.onReconfigured();
    if (isRepairSooner) this.subsystems.antiEntropy.onIntervalShortened(now);
  }

  /** Announces a graceful shutdown, so that peers do not have to detect it as a failure. */
  leave(now: Instant): void {
    this.subsystems.peerEvents.leave(now);
  }

  /** Only for a node that stores no generation, and that no later boot has replaced. */
  raiseGeneration(now: Instant, generation: number): void {
    this.generation = generation;
    this.subsystems.membership.raiseGeneration(now, generation);
  }

  /**
   * Takes a reading of the machine's wall clock, and returns the wall time. The host stamps that on
   * requests. It also calls this before a message for which `comparesClocks` is true.
   */
  readClock(now: Instant, clockMs: number): number {
    this.subsystems.now = now;
    return this.subsystems.clocks.read(now, clockMs);
  }

  /** Starts the requests that arrived in one turn of the event loop, in order. */
  request(now: Instant, requests: readonly ClientRequest[]): void {
    this.subsystems.now = now;
    if (this.#gate.isOpen) this.#startRequests(now, this.#loader.admitRequests(now, requests));
    else for (const request of requests) this.#gate.hold(now, { kind: "request", request });
  }

  #startRequests(now: Instant, requests: readonly ClientRequest[]): void {
    if (requests.length === 0) return;
    this.subsystems.background.onClientOperation(now, requests.length);
    for (const request of requests) this.subsystems.sizeLimits.onRequest(now, request);
    this.#outbox.open();
    this.#coordinator.requestBatch(now, requests);
    this.#endInput(now);
  }

  /** Starts requests that peers have forwarded, and that arrived together. */
  receiveForwarded(now: Instant, batch: readonly Forwarded[]): void {
    this.subsystems.now = now;
    if (this.#gate.isOpen) this.#startForwarded(now, this.#loader.admitForwarded(now, batch));
    else for (const each of batch) this.#gate.hold(now, { kind: "forwarded", forwarded: each });
  }

  #startForwarded(now: Instant, batch: readonly Forwarded[]): void {
    const timely = batch.filter(({ from, request }) => {
      const { timeoutMs, key } = request;
      // A forwarder sends no such request to a silent node, so it is probably new.
      if (canResend(request) || this.layout.catalogue.rulesOf(key).isLinearizable) return true;
      // A timeout of 0 selects the default. It does not mean that the request has expired.
      const isLate = timeoutMs > 0 && this.subsystems.load.hasExpired(now, timeoutMs);
      if (isLate) this.#drop(from, "expired");
      return !isLate;
    });
    if (timely.length === 0) return;
    this.subsystems.background.onClientOperation(now, timely.length);
    this.#outbox.open();
    this.#coordinator.forwardedBatch(now, timely);
    this.#endInput(now);
  }

  /** See `Coordinator.isReadLocally`. A get must not overtake a request that the node holds. */
  isReadLocally(row: RowAddress): boolean {
    return !this.#loader.isActive && this.#gate.isOpen && this.#coordinator.isReadLocally(row);
  }

  /** See `Coordinator.readLocal`. */
  readLocal(now: Instant, clockMs: number, row: RowAddress): LocalValue {
    this.readClock(now, clockMs);
    if (!this.isReadLocally(row)) return undefined;
    const value = this.#coordinator.readLocal(now, row);
    if (value !== undefined) this.subsystems.background.onClientOperation(now);
    return value;
  }

  /**
   * Runs one command of a transaction's program. The first one sets the wall time of the run.
   * `mayWrite` is whether its caller may write the key. Otherwise the key is held only briefly.
   */
  call(
    now: Instant,
    run: number,
    wallMs: number,
    key: Key,
    call: CommandCall,
    mayWrite: boolean,
  ): CallProgress {
    this.subsystems.now = now;
    this.subsystems.background.onClientOperation(now);
    return this.#coordinator.call(now, run, wallMs, key, call, mayWrite);
  }

  /** Like `call`, for a page of the keys of the program's bucket. A failure ends the run. */
  listKeys(
    now: Instant,
    run: number,
    wallMs: number,
    query: ListQuery,
    mayWrite: boolean,
  ): ListedKeys | Failed {
    this.subsystems.now = now;
    this.subsystems.background.onClientOperation(now);
    return this.#coordinator.listKeys(run, wallMs, query, mayWrite);
  }

  /** Ends the run of a program. After a failure, nothing is written. */
  endProgram(now: Instant, run: number, end: ProgramEnd | Failed): void {
    this.subsystems.now = now;
    this.#outbox.open();
    this.#coordinator.endProgram(now, run, end);
    this.#endInput(now);
  }

  /** Cancels requests whose client has disconnected. Work that is no longer needed is skipped. */
  abandon(now: Instant, requests: ReadonlySet<number>): void {
    this.subsystems.now = now;
    this.#coordinator.abandon(now, requests);
  }

  /** Starts or ends a watch, which emits `watched-key-changed` after each write of the key. */
  watchKey(now: Instant, key: Key, action: WatchAction): void {
    this.subsystems.now = now;
    this.subsystems.keyWatches.execute(now, key, action);
  }

  receive(now: Instant, from: NodeId, message: Message): void {
    this.subsystems.now = now;
    this.subsystems.inputSource = from;
    this.#admit(now, from, message);
    this.#endInput(now);
  }

  /** Whether `endTick` has work to do. */
  get isTickOpen(): boolean {
    return this.subsystems.logs.needsFlush || this.subsystems.journals.needsFlush;
  }

  /**
   * Does the work that the inputs of one tick share: it starts the next entry of each commit log,
   * sends one frame of log messages to each peer, and stores the journal entries. The host must
   * call this before it flushes or closes the engine.
   */
  endTick(now: Instant): void {
    this.subsystems.now = now;
    while (this.subsystems.logs.needsFlush) {
      this.#outbox.open();
      this.subsystems.logs.flush(now);
      this.#endInput(now);
    }
    this.subsystems.journals.endTick(now);
  }

  #endInput(now: Instant): void {
    this.#outbox.close();
    this.subsystems.inputSource = undefined;
    this.#gate.update(now);
  }

  /** Handles the loads that finished in one turn of the event loop. */
  loaded(now: Instant, clockMs: number, tokens: readonly number[]): void {
    this.readClock(now, clockMs);
    this.#loader.onLoaded(now, tokens);
  }

  #runHeld(now: Instant, input: HeldRequest): void {
    if (input.kind === "request") {
      this.#startRequests(now, this.#loader.admitRequests(now, [input.request]));
    } else {
      this.#startForwarded(now, this.#loader.admitForwarded(now, [input.forwarded]));
    }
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
    if (this.subsystems.peerEvents.accepts(from, message)) this.#dispatch(now, from, message);
    else this.#drop(from, "removed");
  }

  #dispatch(now: Instant, from: NodeId, message: Message): void {
    switch (message.kind) {
      case "write":
        this.subsystems.background.onClientOperation(now);
        return this.subsystems.replicaHandler.onWrite(from, message);
      case "write-ack":
        return this.#coordinator.onWriteAck(now, from, message.id);
      case "read":
        this.subsystems.background.onClientOperation(now);
        return this.subsystems.replicaHandler.onRead(from, message);
      case "request-batch":
        return this.#onRequestBatch(now, from, message);
      case "write-relay":
        return this.#onWriteRelay(now, message);
      case "ack-batch":
        return this.#onAckBatch(now, from, message);
      case "digest-match":
        return this.#coordinator.onDigestMatch(now, from, message.id);
      case "read-response":
        return this.#coordinator.onReadResponse(now, from, message);
      case "forward-request":
        return this.receiveForwarded(now, [forwarded(from, message)]);
      case "forward-response":
        return this.#coordinator.onForwardResponse(now, from, message);
      default:
        return (this.#handlers[message.kind] as MessageHandler<Message>)(now, from, message);
    }
  }

  /** Handles the disk writes that finished in one turn of the event loop, in order. */
  completed(now: Instant, tokens: readonly number[], results: readonly DiskWriteResult[]): void {
    this.subsystems.now = now;
    this.subsystems.inputSource = this.id;
    if (tokens.length > 1) this.#outbox.open();
    for (let i = 0; i < tokens.length; i++) this.#onCompleted(now, tokens[i]!, results[i]!);
    this.#endInput(now);
  }

  #onCompleted(now: Instant, token: number, answer: DiskWriteResult): void {
    this.subsystems.journals.appender.completed(token);
    this.subsystems.load.disk.onDurable(now, token);
    this.subsystems.completions.deliver(now, token, answer);
  }

  /**
   * Runs the timers that are due. `clockMs` is a reading of the wall clock, which lets values
   * expire on an idle node.
   */
  advance(now: Instant, clockMs: number): void {
    this.readClock(now, clockMs);
    if (this.#isStarted) {
      this.subsystems.load.onEventLoopLag(now, this.subsystems.deadlines.lateMs(now));
    }
    this.subsystems.membership.detectStall(now);
    this.subsystems.deadlines.advance(now);
    this.#endInput(now);
  }

  /** Returns what this node can do right now. */
  condition(now: Instant): CoreCondition {
    this.subsystems.now = now;
    return conditionOf(this.subsystems, now, this.#isStarted);
  }

  /** See `keysReadAlone`. */
  readsAlone(rows: readonly RowDamage[]): readonly number[] {
    return keysReadAlone(this.subsystems, rows);
  }

  /** Removes a damaged row, so that its key is absent. Returns whether there was such a row. */
  discardDamaged(now: Instant, partition: number, keyHash: number): boolean {
    this.subsystems.now = now;
    const row = this.subsystems.damagedRows().find((each) => {
      return each.partition === partition && keyHashOf(each.key) === keyHash;
    });
    if (row !== undefined) this.subsystems.replica.erase(row);
    this.#endInput(now);
    return row !== undefined;
  }

  /** Returns a failure if too few replicas have space for a write. See `checkSpace`. */
  checkSpace(request: ClientRequest, full: ReadonlyMap<NodeId, Shortage>): Failed | undefined {
    const resolver = {
      config: this.subsystems.deps.config,
      self: this.id,
      liveness: this.subsystems.peers,
    };
    return checkSpace(this.layout, request, resolver, full);
  }

  /** Runs an admin command on the hints stored for other replicas. */
  hints(now: Instant, command: HintCommand): HintReport {
    this.subsystems.now = now;
    return this.subsystems.handoff.execute(now, command);
  }

  /** Reads this member's journal, or one that it has inherited. */
  readJournal(now: Instant, clockMs: number, query: JournalQuery): JournalResult {
    this.readClock(now, clockMs);
    return this.subsystems.journals.reads.read(query);
  }

  /** Reads this member's part of a secondary index. */
  readIndex(now: Instant, query: IndexQuery): IndexResult {
    this.subsystems.now = now;
    this.subsystems.background.onClientOperation(now);
    return this.subsystems.indexes.read(query);
  }

  journalReport(now: Instant): readonly JournalReport[] {
    this.subsystems.now = now;
    return this.subsystems.journals.reads.report();
  }

  /** See `JournalSubsystem.shed`. */
  shedJournals(now: Instant, bytesKept: number): void {
    this.subsystems.now = now;
    this.subsystems.journals.shed(bytesKept);
  }

  /** Returns the progress of tombstone GC. */
  tombstones(): TombstoneGcReport {
    return this.subsystems.tombstoneGc.report(this.subsystems.now);
  }

  /** The memory of the indexes that the core keeps in addition to those of the engine. */
  get indexBytes(): number {
    return this.subsystems.sizeLimits.memoryBytes + this.subsystems.collections.memoryBytes;
  }

  /** The part of `indexBytes` that is on the JavaScript heap. */
  get indexHeapBytes(): number {
    return this.subsystems.collections.memoryBytes;
  }

  /** Runs an admin command that reports on or triggers anti-entropy. */
  repair(now: Instant, command: RepairCommand): RepairReport {
    this.subsystems.now = now;
    return this.subsystems.antiEntropy.execute(now, this.generation, command);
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
    this.subsystems.now = now;
    this.subsystems.layouts.change(now, next, done);
  }

  /** Says why the node serves no requests yet, or is undefined once it knows the layout. */
  get layoutWaitReason(): string | undefined {
    const { freshness } = this.subsystems.layouts;
    return freshness.isKnown ? undefined : freshness.waitReason;
  }

  /** See `verifiedPartitionsOf`. */
  verifiedPartitions(now: Instant): ReturnType<typeof verifiedPartitionsOf> {
    return verifiedPartitionsOf(this.subsystems, now);
  }

  /** Returns how far each other region is behind this node's writes. */
  regionLag(now: Instant): readonly RegionLag[] {
    const waiting = this.#coordinator.unacknowledgedSince();
    return regionLag(now, this.layout, this.id, (peer) => {
      return Math.min(waiting.get(peer) ?? now, this.subsystems.handoff.behindSince(now, peer));
    });
  }

  /** The time at which the host must call `advance` next. An earlier call is harmless. */
  get nextDeadline(): Instant | undefined {
    return this.subsystems.deadlines.earliest;
  }

  /**
   * The number of requests and shutdown pings that still await a response. It is 0 on an idle node.
   */
  get openRequests(): number {
    const { held, peerEvents } = this.subsystems;
    return this.#coordinator.openCount + held.requestCount + peerEvents.leaveUnackedCount;
  }

  #drop(from: NodeId, reason: DropReason): void {
    this.#outbox.effects.emit({ kind: "message-dropped", from, reason });
  }

  #onRequestBatch(now: Instant, from: NodeId, { requests }: RequestBatch): void {
    this.#outbox.open();
    this.subsystems.background.onClientOperation(now, requests.length);
    this.subsystems.replicaHandler.onBatch(from, requests);
    this.#outbox.close();
  }

  #onLogEnvelope(now: Instant, from: NodeId, envelope: LogEnvelope): void {
    // Rule L36: An entry in these messages may have a delta whose tombstone is collected.
    if (this.subsystems.isGcEpochExpired(from, envelope.gcEpoch)) return this.#drop(from, "late");
    // A node that serves only linearizable buckets may get no other response from a replica.
    this.subsystems.peers.onLateResponse(from);
    this.#outbox.open();
    this.subsystems.logs.receive(now, from, envelope);
  }

  #onWriteRelay(now: Instant, { origin, targets, writes }: WriteRelay): void {
    const passedOn = writeRelay(origin, [], writes);
    for (const target of targets) this.#outbox.effects.send(target, passedOn);
    this.#admit(now, origin, requestBatch(writes));
  }

  #onAckBatch(now: Instant, from: NodeId, batch: AckBatch): void {
    this.#outbox.open();
    for (const id of batch.written) this.#coordinator.onWriteAck(now, from, id);
    for (const id of batch.matched) this.#coordinator.onDigestMatch(now, from, id);
  }

  /** An idle node that has missed a layout gets no other message with a newer epoch. */
  #onAntiEntropy(now: Instant, from: NodeId, message: AntiEntropyMessage): void {
    if (message.kind === "round-rejected") {
      this.subsystems.layouts.onPeerEpoch(now, from, message.epoch);
    }
    this.subsystems.antiEntropy.receive(now, from, message);
  }
}
