/**
 * One request at its coordinator, from admission until nobody is waited for.
 *
 *     open ──answer──▶ answered ──last owner spoke, or deadline──▶ closed
 *
 * Answering the client and being finished are two moments: what owners say after the answer still
 * feeds read repair and still tells how fast they are. The answer is given exactly once.
 */
import { assert } from "../../base/assert.ts";
import { Deadline, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { CausalContext } from "../../model/causality/context.ts";
import { sealContext } from "../../model/causality/sealed-context.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type RejectReason, forwardResponse } from "../../protocol/messages.ts";
import type { Outcome, CoreReceipt } from "../../protocol/outcomes.ts";
import { type ClientRequest, isReadOnly } from "../../protocol/requests.ts";
import type { CoordinatorEnv, RowId } from "./env.ts";
import { type QuorumSet, QuorumTracker } from "./quorum.ts";

/** A request as admitted: validated numbers in place of words, and who wants the answer. */
export interface AdmittedRequest {
  readonly id: number;
  readonly request: ClientRequest;
  readonly rowId: RowId;
  /** They are asked, and coordinate. */
  readonly replicas: readonly NodeId[];
  /** The owners, and behind them who else must hold what is written while the partition moves. */
  readonly writeReplicas: readonly NodeId[];
  /** Of a partition on the move: the two sets that must each hold it. */
  readonly quorumSets: readonly QuorumSet[] | undefined;
  /** Epoch of the partition that they are of. */
  readonly epoch: number;
  /** In which it began: what it sends bears that one. */
  readonly gcEpoch: number;
  /** Owners that must answer the reading part and hold the writing part. */
  readonly readNeeded: number;
  readonly writeNeeded: number;
  /** Of those, owners primaries: nobody may stand in for them. */
  readonly readPrimaries: number;
  readonly writePrimaries: number;
  readonly context: CausalContext | undefined;
  /** The peer that forwarded the request; undefined when it came through this node's own door. */
  readonly forwarder: NodeId | undefined;
  readonly startedAt: Instant;
  readonly deadlineAt: Instant;
  readonly bytes: number;
}

/** Who of the holders has the write. */
export function writeTracker({
  writeReplicas,
  writeNeeded,
  writePrimaries,
  quorumSets,
}: AdmittedRequest): QuorumTracker {
  return new QuorumTracker(writeReplicas.length, writeNeeded, writePrimaries, quorumSets);
}

/** Owners without whom it cannot be answered: to read, or to hold what it writes. */
export function requiredReplicas({ request, readNeeded, writeNeeded }: AdmittedRequest): number {
  return isReadOnly(request.operation) ? readNeeded : writeNeeded;
}

/** What is left of its time, in whole milliseconds, as messages carry it. */
export function remainingMs({ deadlineAt }: AdmittedRequest, now: Instant): number {
  return Math.max(0, Math.ceil(deadlineAt - now));
}

export abstract class CoordinatorOperation implements DeadlineTarget {
  readonly admitted: AdmittedRequest;
  protected readonly env: CoordinatorEnv;
  protected readonly deadline: Deadline;
  #hasResponded = false;
  #isClosed = false;

  constructor(env: CoordinatorEnv, admitted: AdmittedRequest) {
    this.env = env;
    this.admitted = admitted;
    this.deadline = new Deadline(this);
  }

  abstract start(now: Instant): void;
  abstract onDeadline(now: Instant): void;
  /** Its time is over: it is answered, if it is not yet, and nobody is waited for any longer. */
  abstract expire(now: Instant): void;
  /** Nobody is waited for any longer: a silence so far counts as an answer that took this long. */
  protected abstract abandonPending(now: Instant): void;
  /** The connection to an owner ended, or its answer will not come. */
  abstract onLost(now: Instant, replica: number): void;

  /**
   * Nobody waits for the answer any more. A write that was sent goes on, since owners may hold it;
   * what has only asked asks nobody else.
   */
  abandon(_now: Instant): void {}

  onWriteAck(_now: Instant, _owner: number): void {}
  onDigestMatch(_now: Instant, _owner: number): void {}
  onReadResponse(_now: Instant, _owner: number, _record: Uint8Array): void {}
  onRejected(now: Instant, replica: number, _reason: RejectReason): void {
    this.onLost(now, replica);
  }
  onPong(_now: Instant, _owner: number): void {}
  onForwardResponse(_now: Instant, _from: NodeId, _outcome: Outcome): void {}

  /** It was sent on to this node, and somebody waits for its answer still. */
  isForwardedTo(_node: NodeId): boolean {
    return false;
  }
  /** Whether somebody waits for what this node does for another one. */
  onPendingCheck(_now: Instant, _isWanted: boolean): void {}

  /** This node was asked to stand in for an owner, and has not said anything yet. */
  hasFallback(_node: NodeId): boolean {
    return false;
  }
  /** It keeps the write for that owner. */
  onHintAck(_now: Instant, _node: NodeId): void {}
  /** What it keeps for that owner. */
  onHintReadResponse(_now: Instant, _node: NodeId, _record: Uint8Array): void {}
  onFallbackRejected(now: Instant, node: NodeId, _reason: RejectReason): void {
    this.env.liveness.onLateResponse(node);
    this.onFallbackLost(now, node);
  }
  /** It keeps nothing, or will not say. */
  onFallbackLost(_now: Instant, _node: NodeId): void {}

  onPeerLost(now: Instant, peer: NodeId): void {
    const replica = this.admitted.writeReplicas.indexOf(peer);
    if (replica >= 0) return this.onLost(now, replica);
    if (this.hasFallback(peer)) this.onFallbackLost(now, peer);
  }

  get hasResponded(): boolean {
    return this.#hasResponded;
  }

  protected get isForwarded(): boolean {
    return false;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  protected remainingMs(now: Instant): number {
    return remainingMs(this.admitted, now);
  }

  protected respond(now: Instant, outcome: Outcome): void {
    assert(!this.#hasResponded, "request {} answered twice", this.admitted.id);
    this.#hasResponded = true;
    const { forwarder, request, startedAt, replicas } = this.admitted;
    const { effects } = this.env;
    this.env.onResponded(now, this.admitted);
    effects.emit({
      kind: "request-finished",
      operation: request.operation,
      key: request.key,
      outcome: outcome.kind === "failed" ? outcome.code : outcome.kind,
      elapsedMs: now - startedAt,
      needed: requiredReplicas(this.admitted),
      replicaCount: replicas.length,
      isForwarded: this.isForwarded,
      traceparent: request.traceparent,
    });
    if (forwarder === undefined) effects.reply(request.id, outcome);
    else effects.send(forwarder, forwardResponse(request.id, outcome));
  }

  /** Whoever was asked does not listen to it any more, once the layout is another one. */
  get isOutdated(): boolean {
    return true;
  }

  /**
   * The partition has come to other owners or another stage, and this is not answered yet: what is
   * to go on there in its place. Nothing, when it may begin anew as it came.
   */
  successor(_admitted: AdmittedRequest): CoordinatorOperation | undefined {
    return undefined;
  }

  /** Another one goes on in its place, and will answer. */
  retire(now: Instant): void {
    assert(!this.#hasResponded, "request {} was answered and needs no successor", this.admitted.id);
    this.#hasResponded = true;
    this.close(now);
  }

  /** Answered: nobody is waited for any longer. */
  stopWaiting(now: Instant): void {
    this.close(now);
  }

  protected close(now: Instant): void {
    if (this.#isClosed) return;
    assert(this.#hasResponded, "request {} closed without an answer", this.admitted.id);
    this.#isClosed = true;
    this.abandonPending(now);
    this.env.deadlines.cancel(this.deadline);
    this.env.close(this.admitted.id);
  }

  /**
   * Answered: stay for the late ones, unless everybody has spoken or the desk is full of waiting.
   */
  protected linger(now: Instant, isComplete: boolean): void {
    if (isComplete || this.env.hasTooManyOpen) this.close(now);
  }

  protected seal(context: CausalContext): Uint8Array {
    return sealContext(this.env.secret, this.admitted.rowId.key, context);
  }

  protected receipt(tracker: QuorumTracker, stored: number, siblings: number): CoreReceipt {
    return {
      coordinator: this.env.self,
      epoch: this.admitted.epoch,
      needed: tracker.needed,
      answered: tracker.acked,
      stored,
      hinted: tracker.hinted,
      siblings,
    };
  }
}
