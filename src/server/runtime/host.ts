/**
 * The process around one node: it gives the node time, messages, requests and completions, and
 * turns what the node does into bytes and calls, at the pace of the event loop.
 *
 *     chunk ─▶ frames ─▶ node ─▶ send      into the peer's buffer
 *                                persist   the engine, at once
 *                                reply     into the client's buffer, or a queue of callbacks
 *     end of turn ─▶ completions, all of them ─▶ callbacks ─▶ one timer ─▶ one write a socket
 *
 * The node is never entered while it runs: an engine that completes inside `write`, a caller that
 * asks again inside its answer, both wait for the end of the turn. A throw from inside the node
 * means that its state is unknown. The host then stops everything and says why (law 9); it never
 * feeds such a node again.
 */
import { assert } from "../../core/base/assert.ts";
import { IdTable } from "../../core/base/id-table.ts";
import { type LayoutReport, emptyReport } from "../../core/cluster/rebalance/admin.ts";
import type { LayoutAgreement } from "../../core/cluster/rebalance/layout-register.ts";
import { statsWithoutSystemRows } from "../../core/cluster/rebalance/system-rows.ts";
import type { Registers } from "../../core/consensus/cas/registers.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { CoreEvent } from "../../core/node/events.ts";
import type { Message } from "../../core/node/messages.ts";
import type { NodeDeps } from "../../core/node/node-deps.ts";
import { Node } from "../../core/node/node.ts";
import type { Effects } from "../../core/protocol/effects.ts";
import { located } from "../../core/protocol/messages.ts";
import { type Outcome, failed } from "../../core/protocol/outcomes.ts";
import {
  type OperationKind,
  type ClientRequest,
  isReadOnly,
  withEnvelope,
} from "../../core/protocol/requests.ts";
import type { LoadReport } from "../../core/replication/admission/load-monitor.ts";
import {
  type RepairCommand,
  type RepairReport,
  emptyRepairReport,
} from "../../core/replication/anti-entropy/admin.ts";
import type { MerkleTree } from "../../core/replication/anti-entropy/merkle-tree.ts";
import type { HintCommand, HintReport } from "../../core/replication/handoff/admin.ts";
import type { TombstoneGcReport } from "../../core/replication/tombstone-gc/tombstone-gc.ts";
import type {
  DiskWriteResult,
  Engine,
  EngineEvents,
  EngineStats,
  RowRead,
  RowWrite,
  ScanPosition,
  ScanSlice,
} from "../../core/storage/engine.ts";
import { DeadlineTimer } from "../../net/tcp/deadline-timer.ts";
import { CallbackQueue } from "../../net/tcp/callback-queue.ts";
import { Drain } from "../../net/tcp/drain.ts";
import { throwLater } from "../../net/tcp/throw-later.ts";
import type { Tick, TickTask } from "../../net/tcp/tick.ts";
import { recordSpan } from "../../net/telemetry.ts";
import type { NodeEvent } from "./events.ts";
import { RequestStats } from "./request-stats.ts";

/** Where the outcome of a request goes: to a connection, or to a function in this process. */

export type OutcomeHandler = (outcome: Outcome) => void;

/**
 * Who asked for somebody else: the number is the asker's own. Called while the node runs, so it
 * only records.
 */
export interface Requester {
  onOutcome(requestId: number, outcome: Outcome): void;
}

/**
 * A request that the node has and has not answered. Either an asker waits for it or a settle
 * function.
 */
interface OpenRequest {
  readonly operation: OperationKind;
  readonly requester: Requester | undefined;
  readonly requestId: number;
  readonly callback: OutcomeHandler | undefined;
}

/** What keeps the identity of a node with its rows, as its host needs it: `NodeStorage`. */

interface IdentityStore {
  /** Called at the end of every turn. */
  renewLease(): void;
  /** Where a member was met: for the next start. */
  storeAddress(member: NodeId, address: string): void;
  /**
   * After the engine was closed. Clean is a stop after which nothing is known to this process
   * alone; sums of the rows as they were closed may be kept for the next start.
   */
  close(isClean: boolean, trees: Uint8Array | undefined): Promise<void>;
}

/** Numbers of requests stay small integers, which V8 does not box. */
const REQUEST_ID_END = 2 ** 30;

export interface HostDeps extends Omit<NodeDeps, "rows" | "effects"> {
  /** Makes the engine. Its completions may come inside `write` or at any later time. */
  /** `share`: of its usual pace, what its background work has time for; above 0, at most 1. */
  readonly engine: (events: EngineEvents, share: () => number) => Engine;
  /** Who the node is, on its disk; without one it is nobody again when it ends. */
  readonly identityStore: IdentityStore | undefined;
  readonly tick: Tick;
  /** How long `close` waits for open requests. */
  readonly drainMs: number;
}

/** The way to the other nodes. Nothing is promised of a message (see `Effects.send`). */
export interface Transport {
  /** See `Effects.send`. */
  send(to: NodeId, message: Message, isLowPriority?: boolean): void;
  /** Finds out who is at this address, or connects with the member that is said to be there. */
  contact(address: string, member: NodeId | undefined): void;
  /** The node has a new layout: these are the members to be connected with. */
  updateLayout(layout: Layout): void;
  /** Takes no new connection; those that are there go on. */
  stopAccepting(): void;
  /** Says what is still to be said, then closes everything. */
  close(): Promise<void>;
  /** Closes everything at once. */
  abort(): void;
}

/**
 * In this process a request is `submit`ted: the face of `client/door.ts`, where the order of the
 * layers lets none name it.
 */
export class Host implements Effects<Message, CoreEvent>, EngineEvents, TickTask {
  readonly id: NodeId;
  readonly generation: number;
  readonly startedAt: number = performance.now();
  readonly requests: RequestStats = new RequestStats();
  readonly #node: Node;
  readonly #engine: Engine;
  readonly #identityStore: IdentityStore | undefined;
  readonly #tick: Tick;
  readonly #drainMs: number;
  readonly #alarm: DeadlineTimer;
  readonly #open: IdTable<OpenRequest> = new IdTable(0, REQUEST_ID_END);
  readonly #eventListeners: Set<(event: NodeEvent) => void> = new Set();
  readonly #fatalListeners: Set<(error: unknown) => void> = new Set();
  readonly #completedTokens: number[] = [];
  readonly #completedResults: DiskWriteResult[] = [];
  readonly #callbacks: CallbackQueue<Outcome> = new CallbackQueue();
  readonly #drain: Drain = new Drain();
  /** Dots of refused rows are known to this process alone. */
  #hadRejectedWrite = false;
  #transport: Transport | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;
  #isSuspended = false;
  #stopped: { readonly reason: string } | undefined = undefined;
  #layout: Layout;

  constructor(deps: HostDeps) {
    this.id = deps.id;
    this.generation = deps.generation;
    this.#tick = deps.tick;
    this.#tick.first = this;
    this.#drainMs = deps.drainMs;
    this.#layout = deps.layout;
    this.#alarm = new DeadlineTimer(() => this.#onAlarm());
    this.#identityStore = deps.identityStore;
    const share = (): number => this.#node.backgroundShare(performance.now(), "storage");
    this.#engine = deps.engine(this, share);
    this.#node = new Node({ ...deps, rows: this.#engine, effects: this });
  }

  /** Once, before the first input: without links a node talks to itself only. */
  attach(transport: Transport): void {
    assert(this.#transport === undefined, "a host has one transport");
    this.#transport = transport;
  }

  /** Sums that the last life has left of exactly these rows. Before `start`. */
  restoreTrees(trees: Uint8Array): void {
    this.#node.restoreTrees(trees);
  }

  /**
   * Until `start` it only shows what it has: no time passes for it. For a node of which it is not
   * known yet whether its rows count.
   */
  suspend(): void {
    this.#isSuspended = true;
  }

  /** Once it can be reached: from now on it looks after others, and after its own rows. */
  start(): void {
    this.#isSuspended = false;
    this.#node.start(performance.now());
    this.#tick.schedule();
  }

  /**
   * Called while the node runs: a listener looks and records, it calls nothing of this host, and
   * does not throw. The answer ends the listening.
   */
  onEvent(listener: (event: NodeEvent) => void): () => void {
    this.#eventListeners.add(listener);
    return () => this.#eventListeners.delete(listener);
  }

  /**
   * The node is poisoned and everything has been stopped. Without a listener the process gets the
   * exception. The answer ends the listening.
   */
  onFatal(listener: (error: unknown) => void): () => void {
    this.#fatalListeners.add(listener);
    return () => this.#fatalListeners.delete(listener);
  }

  layout(): Layout {
    return this.#node.layout;
  }

  /** What is given to the node from outside bears it. */
  get gcEpoch(): number {
    return this.#node.gcEpoch;
  }

  stats(): EngineStats {
    return statsWithoutSystemRows(this.#engine);
  }

  /** Rows as they are stored, to be copied elsewhere; nothing once the node has stopped. */
  scan(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice | undefined {
    return this.#stopped === undefined ? this.#engine.scan(partition, from, limit) : undefined;
  }

  /** What is stored here for a key, whatever the others have; nothing once the node has stopped. */
  row(key: Key): RowRead {
    if (this.#stopped !== undefined) return undefined;
    return this.#engine.get(this.#node.layout.partitioner.of(key), key);
  }

  /** The sums by which anti-entropy compares a partition; nothing while they are being made. */
  tree(partition: number): MerkleTree | undefined {
    return this.#callNode(() => this.#node.tree(partition));
  }

  get openRequests(): number {
    return this.#node.openRequests;
  }

  /** Of `cas` buckets: whether there are any, and votes to learn again, and what is in the way. */
  get registers(): Pick<Registers, "isUsed" | "isRecovering" | "executeRecoveryCommand"> {
    return this.#node.registers;
  }

  /** How far the forgetting of deletions has got. */
  tombstones(): TombstoneGcReport {
    return this.#node.tombstones();
  }

  /** How busy it is, and what gives way to that. */
  load(): LoadReport {
    return this.#node.load(performance.now());
  }

  /** What is kept for others, seen and steered; nothing once the node has stopped. */
  hints(command: HintCommand): HintReport {
    const report = this.#callNode((now) => this.#node.hints(now, command));
    return report ?? { isCounted: false, targets: [] };
  }

  /** Anti-entropy, seen and hurried; nothing once the node has stopped. */
  repair(command: RepairCommand): RepairReport {
    return (
      this.#callNode((now) => this.#node.repair(now, command)) ?? emptyRepairReport(this.generation)
    );
  }

  /** How the cluster's way to another layout goes, as far as this node knows. */
  layoutReport(): LayoutReport {
    return this.#stopped === undefined
      ? this.#node.layoutReport()
      : emptyReport(this.#layout.epoch);
  }

  /** Asks the voters for what follows the layout of now. Not answered once the node has stopped. */
  changeLayout(next: Layout, done: (agreement: LayoutAgreement) => void): void {
    this.#callNode((now) =>
      this.#node.changeLayout(now, next, (_at, agreement) => done(agreement)),
    );
  }

  get state(): "running" | "stopping" | "stopped" {
    if (this.#stopped !== undefined) return "stopped";
    return this.#closing !== undefined ? "stopping" : "running";
  }

  // What comes in

  receive(from: NodeId, message: Message): void {
    if (this.#stopped !== undefined) return;
    try {
      this.#node.receive(performance.now(), from, message);
    } catch (error) {
      this.#crash(error);
    }
    this.#tick.schedule();
  }

  /** A node said in its greeting where it can be reached. */
  onPeerAddress(id: NodeId, generation: number, address: string): void {
    this.#identityStore?.storeAddress(id, address);
    this.receive(id, located(generation, address));
  }

  /** A request of somebody who is not in this process. */
  handleRequest(request: ClientRequest, requester: Requester, requestId: number): void {
    const { operation } = request;
    this.#run(request, { operation, requester, requestId, callback: undefined });
  }

  submit(request: ClientRequest, callback: OutcomeHandler): number {
    const { operation } = request;
    return this.#run(request, { operation, requester: undefined, requestId: 0, callback });
  }

  cancel(id: number): void {
    if (this.#open.get(id)?.callback !== undefined) this.#abandon([id]);
    this.#callbacks.cancel(id);
  }

  /** Nobody hears what it has asked any more: nothing is settled, and nothing needless is done. */
  abandonRequests(requester: Requester): void {
    const ids = this.#open.ids().filter((id) => this.#open.get(id)?.requester === requester);
    if (ids.length > 0) this.#abandon(ids);
  }

  /** Stops accepting, waits for what is open at most `drainMs`, then closes all there is. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // What the engine says

  completed(token: number, answer: DiskWriteResult): void {
    if (answer === "full") this.#hadRejectedWrite = true;
    this.#completedTokens.push(token);
    this.#completedResults.push(answer);
    this.#tick.schedule();
  }

  failed(problem: string): void {
    this.#crash(new DiskFailureError(problem));
    this.#tick.schedule();
  }

  // What goes out: called by the node, inside one of the inputs

  send(to: NodeId, message: Message, isLowPriority?: boolean): void {
    this.#transport?.send(to, message, isLowPriority);
  }

  contact(address: string, member: NodeId | undefined): void {
    this.#transport?.contact(address, member);
  }

  persist(writes: readonly RowWrite[], token: number): void {
    this.#engine.write(writes, token);
  }

  reply(id: number, outcome: Outcome): void {
    const open = this.#open.take(id);
    if (open !== undefined) this.#deliver(id, open, outcome);
  }

  emit(event: NodeEvent): void {
    if (event.kind === "request-finished") {
      this.requests.add(event);
      recordSpan(this.id, event);
    }
    for (const listener of this.#eventListeners) listener(event);
  }

  // The end of a turn

  onTickEnd(): void {
    this.#drainCompletions();
    this.#engine.flush();
    this.#identityStore?.renewLease();
    if (this.#stopped === undefined) {
      const layout = this.#node.layout;
      if (layout !== this.#layout) {
        this.#layout = layout;
        this.#transport?.updateLayout(layout);
      }
      if (!this.#isSuspended) this.#alarm.schedule(this.#node.nextDeadline);
    }
    this.#callbacks.run();
    if (!this.#callbacks.isEmpty) this.#tick.schedule();
    if (this.#closing !== undefined && this.#node.openRequests === 0) this.#drain.finish();
  }

  #run(request: ClientRequest, open: OpenRequest): number {
    const id = this.#open.nextId();
    if (this.#stopped !== undefined || this.#closing !== undefined) {
      this.#deliver(id, open, this.#rejection());
    } else {
      this.#open.set(id, open);
      const { timeoutMs } = request;
      const envelope = { id, timeoutMs, wallMs: Date.now(), forwarded: false };
      try {
        this.#node.request(performance.now(), withEnvelope(request, envelope));
      } catch (error) {
        this.#crash(error);
      }
    }
    this.#tick.schedule();
    return id;
  }

  /** Of an operator. Nothing once the node has stopped. */
  #callNode<Result>(call: (now: number) => Result): Result | undefined {
    if (this.#stopped !== undefined) return undefined;
    try {
      return call(performance.now());
    } catch (error) {
      this.#crash(error);
      return undefined;
    } finally {
      this.#tick.schedule();
    }
  }

  #abandon(ids: readonly number[]): void {
    for (const id of ids) this.#open.take(id);
    if (this.#stopped !== undefined) return;
    try {
      this.#node.abandon(performance.now(), new Set(ids));
    } catch (error) {
      this.#crash(error);
    }
    this.#tick.schedule();
  }

  #rejection(): Outcome {
    if (this.#stopped !== undefined) return stoppedOutcome(this.#stopped.reason);
    return failed("UNAVAILABLE", "the node is being closed", { needed: 1, got: 0 });
  }

  #deliver(id: number, open: OpenRequest, outcome: Outcome): void {
    if (open.requester !== undefined) open.requester.onOutcome(open.requestId, outcome);
    if (open.callback !== undefined) this.#callbacks.push(id, open.callback, outcome);
  }

  #drainCompletions(): void {
    const tokens = this.#completedTokens;
    const results = this.#completedResults;
    // What the node does with a completion may complete further writes: those are drained too.
    for (let i = 0; i < tokens.length && this.#stopped === undefined; i++) {
      try {
        this.#node.completed(performance.now(), tokens[i]!, results[i]!);
      } catch (error) {
        this.#crash(error);
      }
    }
    tokens.length = 0;
    results.length = 0;
  }

  #onAlarm(): void {
    if (this.#stopped !== undefined) return;
    try {
      this.#node.advance(performance.now(), Date.now());
    } catch (error) {
      this.#crash(error);
    }
    this.#tick.schedule();
  }

  async #close(): Promise<void> {
    this.#transport?.stopAccepting();
    if (this.#stopped === undefined && !this.#isSuspended) this.#node.leave(performance.now());
    if (this.#stopped === undefined && this.#node.openRequests > 0) {
      await this.#drain.wait(this.#drainMs);
    }
    const isPoisoned = this.#stopped !== undefined;
    this.#stop("the node was closed");
    await this.#transport?.close();
    const trees = isPoisoned || this.#identityStore === undefined ? undefined : this.#trees();
    if (!isPoisoned) await new Promise<void>((closed) => this.#engine.close(closed));
    await this.#identityStore?.close(!isPoisoned && !this.#hadRejectedWrite, trees);
  }

  /** While the rows can still be read: the last writes may not have been counted yet. */
  #trees(): Uint8Array | undefined {
    try {
      return this.#node.snapshotTrees();
    } catch (error) {
      throwLater(error);
      return undefined;
    }
  }

  #crash(error: unknown): void {
    if (this.#stopped !== undefined) return;
    this.#stop(`the node has stopped: ${error instanceof Error ? error.message : String(error)}`);
    this.#transport?.abort();
    if (this.#closing === undefined) void this.#identityStore?.close(false, undefined);
    if (this.#fatalListeners.size === 0) throwLater(error);
    for (const listener of this.#fatalListeners) listener(error);
  }

  /** No input from here on. Whoever still waits is told what is known. */
  #stop(reason: string): void {
    if (this.#stopped !== undefined) return;
    this.#stopped = { reason };
    this.#alarm.stop();
    for (const id of this.#open.ids()) {
      const open = this.#open.take(id)!;
      const isRead = isReadOnly(open.operation);
      // Who hears nothing of it asks another node.
      if (isRead && open.requester !== undefined) continue;
      const outcome = isRead ? stoppedOutcome(reason) : failed("OUTCOME_UNKNOWN", reason);
      this.#deliver(id, open, outcome);
    }
    this.#tick.schedule();
  }
}

/** A node that has stopped reads from nobody. */
function stoppedOutcome(reason: string): Outcome {
  return failed("QUORUM_NOT_MET", reason, { needed: 1, got: 0 });
}

/**
 * The disk of a node has failed: nothing can be said about what is on it, so the node has stopped
 * (law 9). The text is for its operator.
 */

export class DiskFailureError extends Error {
  override readonly name = "DiskFailureError";
}
