/**
 * Runs the registers of `cas` buckets: one per key, with the owners of its partition as acceptors.
 * This is the entry point of the CAS module. See docs/internals/cas-buckets.md.
 *
 *     submit ──▶ per-key queue ──▶ Proposal ──requests──▶ owners: decide, persist, respond
 *                                     └──▶ report
 *
 * It implements the duties that docs/internals/caspaxos.md leaves to the caller. A request carries
 * the partition's epoch, and an owner votes only in its own epoch, which is durable. While a
 * partition moves, a majority of both the old and the new owners is required. A node runs one
 * operation per key at a time, and admission control bounds the number that are queued.
 */
import type { DeadlineWheel } from "../../base/deadlines.ts";
import { IdTable } from "../../base/id-table.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { ActorId } from "../../model/causality/actor.ts";
import type { Key } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { PROPOSER_ID_LIMIT } from "../../protocol/ballot.ts";
import { CAS_OPERATION_ID_LIMIT } from "../../protocol/cas-options.ts";
import type { Effects } from "../../protocol/effects.ts";
import { type DiskWriteResult, type Engine, DAMAGED } from "../../storage/engine.ts";
import { Acceptor, rejection } from "../paxos/acceptor.ts";
import type { PaxosResponse, PaxosRequest, VoteRejectionReason } from "../paxos/messages.ts";
import type { ExpiryCheck } from "../paxos/operation.ts";
import { Proposal, DEFAULT_REGISTER_CONFIG } from "../paxos/proposal.ts";
import { Proposer } from "../paxos/proposer.ts";
import type { AcceptorSet } from "../paxos/round.ts";
import type { CasRecoveryCommand, CasRecoveryReport } from "./admin.ts";
import { casValueExpiry, garbageFromMs } from "./cas-value.ts";
import { ReadSpares } from "./read-spares.ts";
import { RegisterMigration } from "./register-migration.ts";
import type { BackgroundScheduler } from "../../base/background-scheduler.ts";
import { RegisterGc, type RegisterGcConfig } from "./register-gc.ts";
import { RegisterLister } from "./register-lister.ts";
import { type Fence, AcceptorRecovery } from "./acceptor-recovery.ts";
import {
  type CasEnvelope,
  casEnvelope,
  type CasMessage,
  type ListRegistersRequest,
} from "./messages.ts";
import { AcceptorStateCleanup } from "./acceptor-state-cleanup.ts";
import { VoterRegistry } from "./voter-registry.ts";
import { VoterState } from "./voter-state.ts";
import { RegisterSweep } from "./register-sweep.ts";
import { type RegisterTask, RunningTask } from "./task.ts";
import { AcceptorStore } from "./acceptor-store.ts";

export interface RegistersDeps {
  readonly id: NodeId;
  readonly actor: ActorId;
  readonly rows: Pick<Engine, "get" | "scan">;
  readonly effects: Effects<CasEnvelope>;
  readonly deadlines: DeadlineWheel;
  readonly random: Random;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  readonly layouts: CasLayoutDelegate;
  readonly requests: () => ForwardedRequests;
  /** The wall-clock time by which values expire. */
  readonly wallMs: () => number;
  readonly registerGc: RegisterGcConfig;
  readonly scheduler: BackgroundScheduler;
}

export interface CasLayoutDelegate {
  /** Reports the epoch in a peer's message, which may reveal a later layout. */
  onPeerEpoch(now: Instant, peer: NodeId, epoch: number): void;
  /** Reports that a full disk rejected a write, which may have been part of a transfer. */
  onWriteRejected(now: Instant): void;
  readonly fence: Fence;
}

/** Access to the requests that were forwarded to or from this node. */
export interface ForwardedRequests {
  isForwardedTo(peer: NodeId, request: number): boolean;
  onPendingCheck(now: Instant, from: NodeId, id: number, isPending: boolean): void;
}

const ID_MAX: number = 2 ** 48;
/** Prepared ballots are recorded for this many recent changes, in 4 MiB. */
const PREPARED_MAX: number = 1024 * 1024;

export class Registers {
  readonly #deps: RegistersDeps;
  readonly #rows: AcceptorStore;
  readonly #registry: VoterRegistry;
  readonly #lister: RegisterLister;
  readonly #sweep: RegisterSweep;
  readonly #migration: RegisterMigration;
  readonly #recovery: AcceptorRecovery;
  readonly #cleanup: AcceptorStateCleanup;
  readonly #gc: RegisterGc;
  readonly #acceptor: Acceptor = new Acceptor();
  readonly #proposer: Proposer;
  readonly #spares: ReadSpares;
  /** This table also issues the IDs of sweeps, recoveries and removals. */
  readonly #tasks: IdTable<RunningTask>;
  /** For each key, the running task followed by the waiting ones. */
  readonly #queues: Map<Key, RunningTask[]> = new Map();
  /**
   * Tasks that are ready to start. A loop starts them, because each may finish synchronously and
   * release the next.
   */
  readonly #ready: RunningTask[] = [];
  /** Messages to this node itself, handled after the current input. */
  readonly #loopback: CasMessage[] = [];
  #isDraining = false;
  readonly #isExpired: ExpiryCheck = (value) => casValueExpiry(value) <= this.#deps.wallMs();
  readonly #send = (to: NodeId, message: CasMessage): void => {
    const { id: self, effects } = this.#deps;
    if (to === self) this.#loopback.push(message);
    else effects.send(to, casEnvelope(message));
  };

  constructor(deps: RegistersDeps) {
    const { id: self, actor: identity, random, layout, deadlines } = deps;
    const isUp = (peer: NodeId): boolean => peer === self || deps.isUp(peer);
    const send = this.#send;
    this.#deps = { ...deps, isUp };
    this.#rows = new AcceptorStore(deps.rows, (writes, token) =>
      deps.effects.persist(writes, token),
    );
    this.#proposer = new Proposer(random.integer(PROPOSER_ID_LIMIT), PREPARED_MAX);
    this.#tasks = new IdTable(random.integer(ID_MAX));
    this.#spares = new ReadSpares(self);
    this.#cleanup = new AcceptorStateCleanup(self, this.#rows, deadlines, layout);
    const members = (): readonly NodeId[] => layout().nodes.map(({ id }) => id);
    const rows = this.#rows;
    const voterState = new VoterState(rows, identity, random);
    const registry = (this.#registry = new VoterRegistry({
      self,
      voterState,
      rows,
      members,
      isUp,
      send,
    }));
    const nextId = (): number => this.#tasks.nextId();
    const sweep = (this.#sweep = new RegisterSweep({
      deadlines,
      layout,
      isUp,
      send,
      nextId,
      pacing: deps.scheduler.job("transfers"),
      onResumed: (now) => this.#drainLoopback(now),
    }));
    const submit = (now: Instant, task: RegisterTask): void => this.#enqueue(now, task);
    this.#migration = new RegisterMigration({ sweep, rows, layout, submit });
    const acceptorSetOf = (partition: number): AcceptorSet => this.#acceptorSetOf(partition);
    const proposerDeps = { proposer: this.#proposer, acceptorSetOf, isUp, send, nextId };
    const shared = { self, rows, deadlines, layout, ...proposerDeps };
    const fence: Fence = (now, done) => deps.layouts.fence(now, done);
    this.#recovery = new AcceptorRecovery({ ...shared, registry, voterState, sweep, fence });
    this.#gc = new RegisterGc({
      ...shared,
      config: deps.registerGc,
      wallMs: deps.wallMs,
      isExpired: this.#isExpired,
      hasPendingOperation: (key) => this.#queues.has(key),
      job: deps.scheduler.job("register-gc"),
      onSent: (now) => this.#drainLoopback(now),
    });
    this.#lister = new RegisterLister(rows, layout, registry, this.#recovery);
  }

  /** Whether this node has lost acceptor state and does not vote on the affected partitions. */
  get isRecovering(): boolean {
    return this.#recovery.isRecovering;
  }

  /** Whether all acceptor state is present, and every member would detect its loss. */
  get isIntact(): boolean {
    return !this.isRecovering && this.#registry.isKnownByAll;
  }

  /** Reports on the recovery of lost acceptor state, or forces it. */
  executeRecoveryCommand(command: CasRecoveryCommand): CasRecoveryReport {
    return this.#recovery.execute(command);
  }

  /** False as long as this node has no register state at all. */
  get isUsed(): boolean {
    return this.#rows.isUsed || this.#registry.isUsed;
  }

  /** Partitions that this node no longer holds but may still have acceptor state for. */
  get stalePartitions(): readonly number[] {
    return this.#cleanup.partitions;
  }

  /**
   * Resumes the cleanup of an earlier boot, since stale state blocks a layout change. Without a
   * change in progress it erases nothing: the layout may be the configured one, and older than the
   * node's actual ownership.
   */
  start(now: Instant): void {
    if (this.#deps.layout().change !== undefined) this.#cleanup.onLayout(now);
    this.#recovery.schedule(now);
    this.#gc.start(now);
  }

  /** Returns a random ID for an operation that does not have one yet. */
  newOperationId(): number {
    return 1 + this.#deps.random.integer(CAS_OPERATION_ID_LIMIT - 1);
  }

  /**
   * Whether this node holds a value for the key. An unreadable row counts as no value, because
   * after data loss every key that never existed may read as damaged.
   */
  hasValue(partition: number, key: Key): boolean {
    if (!this.#rows.isUsed) return false;
    const stored = this.#rows.read(partition, key);
    if (stored === DAMAGED) return false;
    // An expired value counts until it is replaced, because another node may still serve it.
    return stored.vote !== undefined && garbageFromMs(stored.vote) > 0;
  }

  submit(now: Instant, task: RegisterTask): void {
    this.#enqueue(now, task);
    this.#drainLoopback(now);
  }

  receive(now: Instant, from: NodeId, message: CasMessage): void {
    this.#dispatch(now, from, message);
    this.#drainLoopback(now);
  }

  completed(now: Instant, token: number, result: DiskWriteResult): void {
    this.#rows.completed(now, token, result);
    // A node with a new disk may get all of its registers from recovery, and none from a vote.
    this.#gc.start(now);
    if (result === "full") this.#deps.layouts.onWriteRejected(now);
    this.#drainLoopback(now);
  }

  onLayout(now: Instant): void {
    for (const task of this.#openTasks()) {
      task.proposal?.onAcceptorSet(now, this.#acceptorSetOf(task.spec.partition));
      this.#checkOutcome(now, task);
    }
    this.#sweep.onLayout();
    this.#recovery.schedule(now);
    this.#cleanup.onLayout(now);
    if (this.#registry.isUsed) this.#registry.onLayout(now);
    this.#drainLoopback(now);
  }

  onPeerConnected(peer: NodeId): void {
    this.#registry.enrollWith(peer);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    for (const task of this.#openTasks()) {
      task.proposal?.onDisconnected(now, peer);
      this.#checkOutcome(now, task);
    }
    this.#lister.removePeer(peer);
    this.#sweep.onPeerLost(peer);
    this.#drainLoopback(now);
  }

  /**
   * Copies all registers of a moving partition to its new owners. Calls `done` when a majority of
   * them has each register.
   */
  migrate(now: Instant, partition: number, done: (now: Instant) => void): void {
    this.#migration.migrate(now, partition, done);
    this.#drainLoopback(now);
  }

  /** Returns the running and waiting tasks, oldest first. */
  #openTasks(): readonly RunningTask[] {
    const ids = this.#tasks.ids().sort((one, other) => one - other);
    return ids.map((id) => this.#tasks.get(id)!);
  }

  #enqueue(now: Instant, spec: RegisterTask): void {
    const task = new RunningTask(this.#tasks.nextId(), spec, (at, due) => this.#onDue(at, due));
    this.#tasks.set(task.id, task);
    const queue = this.#queues.get(spec.key);
    if (queue === undefined) {
      this.#queues.set(spec.key, [task]);
      return this.#startTask(now, task);
    }
    queue.push(task);
    this.#deps.deadlines.set(task.deadline, spec.deadlineAt);
  }

  #startTask(now: Instant, task: RunningTask): void {
    const { random, isUp } = this.#deps;
    const { partition, key, deadlineAt, operation } = task.spec;
    const proposal = new Proposal(
      {
        id: task.id,
        key,
        deadlineAt,
        operation,
        config: DEFAULT_REGISTER_CONFIG,
        proposer: this.#proposer,
        random,
        isUp,
        send: this.#send,
        isExpired: this.#isExpired,
        spares: this.#spares,
      },
      this.#acceptorSetOf(partition),
    );
    task.proposal = proposal;
    const local = operation === undefined ? undefined : this.#rows.read(partition, key);
    proposal.start(now, local === DAMAGED ? undefined : local?.vote);
    this.#checkOutcome(now, task);
  }

  #onDue(now: Instant, task: RunningTask): void {
    const { proposal, spec } = task;
    if (proposal !== undefined) {
      proposal.onDeadline(now);
      this.#checkOutcome(now, task);
    } else if (now >= spec.deadlineAt) {
      // The task expired in the queue, so this attempt sent nothing.
      this.#removeTask(task);
      const since = spec.operation?.since;
      if (since !== undefined) task.finish(now, { kind: "unknown", since });
      else task.finish(now, { kind: "unavailable", needed: 1, got: 0 });
    }
    this.#drainLoopback(now);
  }

  #checkOutcome(now: Instant, task: RunningTask): void {
    const { proposal } = task;
    if (proposal === undefined || this.#tasks.get(task.id) === undefined) return;
    const { outcome } = proposal;
    if (outcome === undefined) return this.#deps.deadlines.set(task.deadline, proposal.dueAt);
    this.#removeTask(task);
    task.finish(now, outcome);
  }

  #removeTask(task: RunningTask): void {
    const { key } = task.spec;
    this.#tasks.take(task.id);
    this.#deps.deadlines.cancel(task.deadline);
    const queue = this.#queues.get(key)!;
    const wasFirst = queue[0] === task;
    queue.splice(queue.indexOf(task), 1);
    if (queue.length === 0) this.#queues.delete(key);
    else if (wasFirst) this.#ready.push(queue[0]!);
  }

  #acceptorSetOf(partition: number): AcceptorSet {
    const layout = this.#deps.layout();
    const { owners, coOwners } = layout.holders(partition);
    const voters = coOwners.length === 0 ? [owners] : [owners, coOwners];
    return { epoch: layout.epochOf(partition), voters };
  }

  #drainLoopback(now: Instant): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    const { id: self } = this.#deps;
    while (this.#ready.length + this.#loopback.length > 0) {
      const task = this.#ready.shift();
      if (task !== undefined) this.#startTask(now, task);
      const message = this.#loopback.shift();
      if (message !== undefined) this.#dispatch(now, self, message);
    }
    this.#isDraining = false;
  }

  #dispatch(now: Instant, from: NodeId, message: CasMessage): void {
    switch (message.kind) {
      case "prepare":
      case "accept":
      case "remove":
        return this.#handleRequest(now, from, message);
      case "promised":
      case "accepted":
      case "vote-rejected":
        return this.#onResponse(now, from, message);
      case "enroll-request":
        this.#registry.onEnrollRequest(now, from, message);
        return this.#recovery.schedule(now);
      case "enroll-solicit":
        return this.#registry.enrollWith(from);
      case "enroll-response":
        this.#registry.onEnrollResponse(from, message);
        return this.#recovery.schedule(now);
      case "list-registers-request":
        this.#deps.layouts.onPeerEpoch(now, from, message.epoch);
        return this.#onListRequest(now, from, message);
      case "list-registers-response":
        return this.#sweep.onListResponse(now, from, message);
      case "pending-check-request": {
        const isPending = this.#deps.requests().isForwardedTo(from, message.request);
        return this.#send(from, { kind: "pending-check-response", id: message.id, isPending });
      }
      case "pending-check-response":
        return this.#deps.requests().onPendingCheck(now, from, message.id, message.isPending);
    }
  }

  #onListRequest(now: Instant, from: NodeId, request: ListRegistersRequest): void {
    const response = this.#lister.nextPage(now, from, request);
    if (response !== undefined) this.#send(from, response);
  }

  #onResponse(now: Instant, from: NodeId, response: PaxosResponse): void {
    if (response.kind === "vote-rejected") {
      this.#deps.layouts.onPeerEpoch(now, from, response.epoch);
    }
    if (this.#recovery.onResponse(now, from, response)) return;
    if (this.#gc.onResponse(now, from, response)) return;
    const task = this.#tasks.get(response.id);
    const proposal = task?.proposal;
    if (task === undefined || proposal === undefined) return;
    if (response.kind === "promised") proposal.onPromised(now, from, response);
    else if (response.kind === "accepted") proposal.onAccepted(now, from, response);
    else {
      // The acceptor may vote as soon as its enrollment completes, so a retry is worthwhile.
      const isTransient = response.reason === "not-voting";
      proposal.onRejected(now, from, isTransient ? { ...response, reason: "behind" } : response);
    }
    this.#checkOutcome(now, task);
  }

  #handleRequest(now: Instant, from: NodeId, request: PaxosRequest): void {
    const { layout, layouts, id: self } = this.#deps;
    const { key, epoch } = request;
    const partition = layout().partitioner.of(key);
    const acceptorSet = this.#acceptorSetOf(partition);
    if (epoch !== acceptorSet.epoch) {
      layouts.onPeerEpoch(now, from, epoch);
      return this.#reject(from, request, "stale-epoch", acceptorSet.epoch);
    }
    if (!layout().isHolder(self, partition)) {
      return this.#reject(from, request, "not-owner");
    }
    const current = this.#rows.read(partition, key);
    if (current === DAMAGED) this.#recovery.onDamaged(now, partition);
    const isIntact = current !== DAMAGED && !this.#recovery.hasLost(partition);
    if (!this.#registry.canVote(now, acceptorSet.voters) || !isIntact) {
      return this.#reject(from, request, "not-voting");
    }
    const { stored: next, response } = this.#acceptor.handle(current, request);
    if (next === undefined && response === undefined) return;
    if (next === undefined && !this.#rows.hasPendingWrite(key)) return this.#send(from, response!);
    const stored = next ?? current;
    this.#lister.onWritten(partition, key);
    this.#rows.store(partition, key, stored, () => {
      if (response !== undefined) this.#send(from, response);
    });
    this.#gc.onStored(now, partition, request, stored.vote);
  }

  /** Sends a rejection, except for a `remove`, whose sender expects no response. */
  #reject(to: NodeId, request: PaxosRequest, reason: VoteRejectionReason, epoch?: number): void {
    if (request.kind === "remove") return;
    this.#send(to, rejection(request, reason, epoch === undefined ? {} : { epoch }));
  }
}
