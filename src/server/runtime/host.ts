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
import { Numbered } from "../../core/base/numbered.ts";
import { type LayoutReport, noReport } from "../../core/cluster/rebalance/admin.ts";
import type { Agreement } from "../../core/cluster/rebalance/layout-register.ts";
import { statsWithoutNotes } from "../../core/cluster/rebalance/own-rows.ts";
import type { Registers } from "../../core/consensus/cas/registers.ts";
import type { Key } from "../../core/model/ring/key.ts";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { Fact } from "../../core/node/events.ts";
import type { Message } from "../../core/node/messages.ts";
import type { NodeSetup } from "../../core/node/node-setup.ts";
import { Node } from "../../core/node/node.ts";
import type { Effects } from "../../core/protocol/effects.ts";
import { located } from "../../core/protocol/messages.ts";
import { type Outcome, failed } from "../../core/protocol/outcomes.ts";
import { type ClientRequest, onlyReads, withEnvelope } from "../../core/protocol/requests.ts";
import type { LoadReport } from "../../core/replication/admission/load.ts";
import { type RepairOrder, type RepairReport, nothingTold } from "../../core/replication/anti-entropy/admin.ts";
import type { MerkleTree } from "../../core/replication/anti-entropy/merkle-tree.ts";
import type { HintOrder, HintReport } from "../../core/replication/handoff/admin.ts";
import type { PurgeReport } from "../../core/replication/tombstone-gc/purge.ts";
import type { DiskAnswer, Engine, EngineEvents, EngineStats, RowRead, RowWrite, ScanPosition, ScanSlice } from "../../core/storage/engine.ts";
import { Alarm } from "../../net/tcp/alarm.ts";
import { CallbackQueue } from "../../net/tcp/callback-queue.ts";
import { Drain } from "../../net/tcp/drain.ts";
import { throwLater } from "../../net/tcp/throw-later.ts";
import type { Turn, TurnTask } from "../../net/tcp/turn.ts";
import { recordSpan } from "../../net/telemetry.ts";
import { DiskFailure } from "./disk-failure.ts";
import type { HostFact } from "./host-fact.ts";
import type { IdentityKeeper } from "./identity-keeper.ts";
import type { Asker, OpenRequest, Settle } from "./open-request.ts";
import { RequestTally } from "./request-tally.ts";

/** Numbers of requests stay small integers, which V8 does not box. */
const REQUEST_ID_END = 2 ** 30;

export interface HostSetup extends Omit<NodeSetup, "rows" | "effects"> {
  /** Makes the engine. Its completions may come inside `write` or at any later time. */
  /** `share`: of its usual pace, what its background work has time for; above 0, at most 1. */
  readonly engine: (events: EngineEvents, share: () => number) => Engine;
  /** Who the node is, on its disk; without one it is nobody again when it ends. */
  readonly keeper: IdentityKeeper | undefined;
  readonly turn: Turn;
  /** How long `close` waits for open requests. */
  readonly drainMs: number;
}

/** The way to the other nodes. Nothing is promised of a message (see `Effects.send`). */
export interface Links {
  /** See `Effects.send`. */
  send(to: NodeId, message: Message, isPatient?: boolean): void;
  /** Finds out who is at this address, or connects with the member that is said to be there. */
  contact(address: string, member: NodeId | undefined): void;
  /** The node has a new layout: these are the members to be connected with. */
  follow(layout: Layout): void;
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
export class Host implements Effects<Message, Fact>, EngineEvents, TurnTask {
  readonly id: NodeId;
  readonly generation: number;
  readonly startedAt: number = performance.now();
  readonly requests: RequestTally = new RequestTally();
  readonly #node: Node;
  readonly #engine: Engine;
  readonly #keeper: IdentityKeeper | undefined;
  readonly #turn: Turn;
  readonly #drainMs: number;
  readonly #alarm: Alarm;
  readonly #open: Numbered<OpenRequest> = new Numbered(0, REQUEST_ID_END);
  readonly #factListeners: Set<(fact: HostFact) => void> = new Set();
  readonly #fatalListeners: Set<(error: unknown) => void> = new Set();
  readonly #completedTokens: number[] = [];
  readonly #completedAnswers: DiskAnswer[] = [];
  readonly #answers: CallbackQueue<Outcome> = new CallbackQueue();
  readonly #drain: Drain = new Drain();
  /** Dots of refused rows are known to this process alone. */
  #wasRefused = false;
  #links: Links | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;
  #isHeld = false;
  #end: { readonly reason: string } | undefined = undefined;
  #layout: Layout;

  constructor(setup: HostSetup) {
    this.id = setup.id;
    this.generation = setup.generation;
    this.#turn = setup.turn;
    this.#turn.first = this;
    this.#drainMs = setup.drainMs;
    this.#layout = setup.layout;
    this.#alarm = new Alarm(() => this.#onAlarm());
    this.#keeper = setup.keeper;
    const share = (): number => this.#node.backgroundShare(performance.now(), "storage");
    this.#engine = setup.engine(this, share);
    this.#node = new Node({ ...setup, rows: this.#engine, effects: this });
  }

  /** Once, before the first input: without links a node talks to itself only. */
  attach(links: Links): void {
    assert(this.#links === undefined, "a host has one transport");
    this.#links = links;
  }

  /** Sums that the last life has left of exactly these rows. Before `start`. */
  restoreTrees(trees: Uint8Array): void {
    this.#node.restoreTrees(trees);
  }

  /**
   * Until `start` it only shows what it has: no time passes for it. For a node of which it is not
   * known yet whether its rows count.
   */
  hold(): void {
    this.#isHeld = true;
  }

  /** Once it can be reached: from now on it looks after others, and after its own rows. */
  start(): void {
    this.#isHeld = false;
    this.#node.start(performance.now());
    this.#turn.wake();
  }

  /**
   * Called while the node runs: a listener looks and records, it calls nothing of this host, and
   * does not throw. The answer ends the listening.
   */
  onFact(listener: (fact: HostFact) => void): () => void {
    this.#factListeners.add(listener);
    return () => this.#factListeners.delete(listener);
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
  get era(): number {
    return this.#node.era;
  }

  stats(): EngineStats {
    return statsWithoutNotes(this.#engine);
  }

  /** Rows as they are stored, to be copied elsewhere; nothing once the node has stopped. */
  scan(partition: number, from: ScanPosition | undefined, limit: number): ScanSlice | undefined {
    return this.#end === undefined ? this.#engine.scan(partition, from, limit) : undefined;
  }

  /** What is stored here for a key, whatever the others have; nothing once the node has stopped. */
  row(key: Key): RowRead {
    if (this.#end !== undefined) return undefined;
    return this.#engine.get(this.#node.layout.partitioner.of(key), key);
  }

  /** The sums by which anti-entropy compares a partition; nothing while they are being made. */
  tree(partition: number): MerkleTree | undefined {
    return this.#asked(() => this.#node.tree(partition));
  }

  get openRequests(): number {
    return this.#node.openRequests;
  }

  /** Of `cas` buckets: whether there are any, and votes to learn again, and what is in the way. */
  get registers(): Pick<Registers, "isUsed" | "isMending" | "lostVotes"> {
    return this.#node.registers;
  }

  /** How far the forgetting of deletions has got. */
  tombstones(): PurgeReport {
    return this.#node.tombstones();
  }

  /** How busy it is, and what gives way to that. */
  load(): LoadReport {
    return this.#node.load(performance.now());
  }

  /** What is kept for others, seen and steered; nothing once the node has stopped. */
  hints(order: HintOrder): HintReport {
    const report = this.#asked((now) => this.#node.hints(now, order));
    return report ?? { isCounted: false, targets: [] };
  }

  /** Anti-entropy, seen and hurried; nothing once the node has stopped. */
  repair(order: RepairOrder): RepairReport {
    return this.#asked((now) => this.#node.repair(now, order)) ?? nothingTold(this.generation);
  }

  /** How the cluster's way to another layout goes, as far as this node knows. */
  layoutReport(): LayoutReport {
    return this.#end === undefined ? this.#node.layoutReport() : noReport(this.#layout.epoch);
  }

  /** Asks the voters for what follows the layout of now. Not answered once the node has stopped. */
  changeLayout(next: Layout, done: (agreement: Agreement) => void): void {
    this.#asked((now) => this.#node.change(now, next, (_at, agreement) => done(agreement)));
  }

  get state(): "running" | "stopping" | "stopped" {
    if (this.#end !== undefined) return "stopped";
    return this.#closing !== undefined ? "stopping" : "running";
  }

  // What comes in

  receive(from: NodeId, message: Message): void {
    if (this.#end !== undefined) return;
    try {
      this.#node.receive(performance.now(), from, message);
    } catch (error) {
      this.#die(error);
    }
    this.#turn.wake();
  }

  /** A node said in its greeting where it can be reached. */
  located(id: NodeId, generation: number, address: string): void {
    this.#keeper?.remember(id, address);
    this.receive(id, located(generation, address));
  }

  /** A request of somebody who is not in this process. */
  ask(request: ClientRequest, asker: Asker, askId: number): void {
    const { operation } = request;
    this.#run(request, { operation, asker, askId, settle: undefined });
  }

  submit(request: ClientRequest, settle: Settle): number {
    const { operation } = request;
    return this.#run(request, { operation, asker: undefined, askId: 0, settle });
  }

  cancel(id: number): void {
    if (this.#open.get(id)?.settle !== undefined) this.#abandon([id]);
    this.#answers.cancel(id);
  }

  /** Nobody hears what it has asked any more: nothing is settled, and nothing needless is done. */
  forget(asker: Asker): void {
    const asked = this.#open.numbers().filter((id) => this.#open.get(id)?.asker === asker);
    if (asked.length > 0) this.#abandon(asked);
  }

  /** Stops accepting, waits for what is open at most `drainMs`, then closes all there is. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  // What the engine says

  completed(token: number, answer: DiskAnswer): void {
    if (answer === "full") this.#wasRefused = true;
    this.#completedTokens.push(token);
    this.#completedAnswers.push(answer);
    this.#turn.wake();
  }

  failed(problem: string): void {
    this.#die(new DiskFailure(problem));
    this.#turn.wake();
  }

  // What goes out: called by the node, inside one of the inputs

  send(to: NodeId, message: Message, isPatient?: boolean): void {
    this.#links?.send(to, message, isPatient);
  }

  contact(address: string, member: NodeId | undefined): void {
    this.#links?.contact(address, member);
  }

  persist(writes: readonly RowWrite[], token: number): void {
    this.#engine.write(writes, token);
  }

  reply(id: number, outcome: Outcome): void {
    const open = this.#open.take(id);
    if (open !== undefined) this.#answer(id, open, outcome);
  }

  note(fact: HostFact): void {
    if (fact.kind === "request-finished") {
      this.requests.add(fact);
      recordSpan(this.id, fact);
    }
    for (const listener of this.#factListeners) listener(fact);
  }

  // The end of a turn

  endTurn(): void {
    this.#drainCompletions();
    this.#engine.flush();
    this.#keeper?.tend();
    if (this.#end === undefined) {
      const layout = this.#node.layout;
      if (layout !== this.#layout) {
        this.#layout = layout;
        this.#links?.follow(layout);
      }
      if (!this.#isHeld) this.#alarm.at(this.#node.nextDeadline);
    }
    this.#answers.run();
    if (!this.#answers.isEmpty) this.#turn.wake();
    if (this.#closing !== undefined && this.#node.openRequests === 0) this.#drain.finish();
  }

  #run(request: ClientRequest, open: OpenRequest): number {
    const id = this.#open.next();
    if (this.#end !== undefined || this.#closing !== undefined) {
      this.#answer(id, open, this.#refusal());
    } else {
      this.#open.set(id, open);
      const { timeoutMs } = request;
      const envelope = { id, timeoutMs, wallMs: Date.now(), forwarded: false };
      try {
        this.#node.request(performance.now(), withEnvelope(request, envelope));
      } catch (error) {
        this.#die(error);
      }
    }
    this.#turn.wake();
    return id;
  }

  /** Of an operator. Nothing once the node has stopped. */
  #asked<Answer>(ask: (now: number) => Answer): Answer | undefined {
    if (this.#end !== undefined) return undefined;
    try {
      return ask(performance.now());
    } catch (error) {
      this.#die(error);
      return undefined;
    } finally {
      this.#turn.wake();
    }
  }

  #abandon(ids: readonly number[]): void {
    for (const id of ids) this.#open.take(id);
    if (this.#end !== undefined) return;
    try {
      this.#node.abandon(performance.now(), new Set(ids));
    } catch (error) {
      this.#die(error);
    }
    this.#turn.wake();
  }

  #refusal(): Outcome {
    if (this.#end !== undefined) return unanswered(this.#end.reason);
    return failed("UNAVAILABLE", "the node is being closed", { needed: 1, got: 0 });
  }

  #answer(id: number, open: OpenRequest, outcome: Outcome): void {
    if (open.asker !== undefined) open.asker.settle(open.askId, outcome);
    if (open.settle !== undefined) this.#answers.push(id, open.settle, outcome);
  }

  #drainCompletions(): void {
    const tokens = this.#completedTokens;
    const answers = this.#completedAnswers;
    // What the node does with a completion may complete further writes: those are drained too.
    for (let i = 0; i < tokens.length && this.#end === undefined; i++) {
      try {
        this.#node.completed(performance.now(), tokens[i]!, answers[i]!);
      } catch (error) {
        this.#die(error);
      }
    }
    tokens.length = 0;
    answers.length = 0;
  }

  #onAlarm(): void {
    if (this.#end !== undefined) return;
    try {
      this.#node.advance(performance.now(), Date.now());
    } catch (error) {
      this.#die(error);
    }
    this.#turn.wake();
  }

  async #close(): Promise<void> {
    this.#links?.stopAccepting();
    if (this.#end === undefined && !this.#isHeld) this.#node.leave(performance.now());
    if (this.#end === undefined && this.#node.openRequests > 0) {
      await this.#drain.wait(this.#drainMs);
    }
    const isPoisoned = this.#end !== undefined;
    this.#stop("the node was closed");
    await this.#links?.close();
    const trees = isPoisoned || this.#keeper === undefined ? undefined : this.#trees();
    if (!isPoisoned) await new Promise<void>((closed) => this.#engine.close(closed));
    await this.#keeper?.close(!isPoisoned && !this.#wasRefused, trees);
  }

  /** While the rows can still be read: the last writes may not have been counted yet. */
  #trees(): Uint8Array | undefined {
    try {
      return this.#node.trees();
    } catch (error) {
      throwLater(error);
      return undefined;
    }
  }

  #die(error: unknown): void {
    if (this.#end !== undefined) return;
    this.#stop(`the node has stopped: ${error instanceof Error ? error.message : String(error)}`);
    this.#links?.abort();
    if (this.#closing === undefined) void this.#keeper?.close(false, undefined);
    if (this.#fatalListeners.size === 0) throwLater(error);
    for (const listener of this.#fatalListeners) listener(error);
  }

  /** No input from here on. Whoever still waits is told what is known. */
  #stop(reason: string): void {
    if (this.#end !== undefined) return;
    this.#end = { reason };
    this.#alarm.stop();
    for (const id of this.#open.numbers()) {
      const open = this.#open.take(id)!;
      const isRead = onlyReads(open.operation);
      // Who hears nothing of it asks another node.
      if (isRead && open.asker !== undefined) continue;
      const outcome = isRead ? unanswered(reason) : failed("OUTCOME_UNKNOWN", reason);
      this.#answer(id, open, outcome);
    }
    this.#turn.wake();
  }
}

/** A node that has stopped reads from nobody. */
function unanswered(reason: string): Outcome {
  return failed("QUORUM_NOT_MET", reason, { needed: 1, got: 0 });
}
