/**
 * The base class of a request at its coordinator, from admission until no response is pending.
 *
 *     open ──respond──▶ responded ──last replica response, or deadline──▶ closed
 *
 * An operation responds to the client exactly once, but can stay open after that. Late replica
 * responses still feed read repair and the latency estimates.
 */
import { assert } from "../base/assert.ts";
import { EMPTY_BYTES } from "../base/bytes.ts";
import { Deadline, type DeadlineTarget } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { CausalContext } from "../model/causality/context.ts";
import { sealContext } from "../model/causality/sealed-context.ts";
import type { NodeId } from "../model/node-id.ts";
import type { RequestFinished } from "../protocol/events.ts";
import {
  type ForwarderDigest,
  type RejectReason,
  forwardResponse,
  type ReadResponse,
  type ForwardResponse,
} from "../protocol/messages.ts";
import {
  type CoreReceipt,
  CUT_OFF_DETAIL,
  type Failed,
  failed,
  type Outcome,
} from "../protocol/outcomes.ts";
import { endedTransactionOf, outcomeNameOf } from "../protocol/transaction-progress.ts";
import { hasTransactionTiming } from "../protocol/request-timing.ts";
import { type ClientRequest, isPeerStep, isReadOnly } from "../protocol/requests.ts";
import { laterOutcomesOf } from "../protocol/run.ts";
import { wouldWait } from "./shared-run.ts";
import type { CoordinatorEnv, HeldKeys, RequestSpan, RowId } from "./env.ts";
import { type QuorumSet, QuorumTracker } from "./quorum.ts";
import type { RecordDigest } from "../model/causality/record-codec.ts";
import type { RequestTimer } from "./request-timer.ts";
import type { BucketRules } from "../model/buckets/catalogue.ts";

/** How a request uses the regions. In the bitmasks, bit i stands for write replica i. */
export interface RegionRoute {
  /** The replicas that may coordinate the request. */
  readonly coordinators: number;
  /** The sets that must each reach the read quorum, unless all replicas count alike. */
  readonly readSets: readonly QuorumSet[] | undefined;
  /** The write replicas of each other region. */
  readonly remote: readonly number[];
}

/** A validated request, with its consistency levels resolved to replica counts. */
export interface AdmittedRequest {
  readonly id: number;
  readonly request: ClientRequest;
  /** The request without its bucket's defaults, which a forwarder leaves to the coordinator. */
  readonly received?: ClientRequest;
  /** See `RequestSpan.laterCount`. */
  readonly laterCount?: number;
  /** The rules of the bucket. They are chosen once, at admission. */
  readonly rules: BucketRules;
  readonly rowId: RowId;
  /** The key's replicas, in preference order. They serve reads and coordinate. */
  readonly replicas: readonly NodeId[];
  /** The replicas, followed by the other nodes that must store writes while the partition moves. */
  readonly writeReplicas: readonly NodeId[];
  /** The sets that must each reach the write quorum: during a move, and for regional levels. */
  readonly quorumSets: readonly QuorumSet[] | undefined;
  /** Undefined unless the cluster has several regions. */
  readonly regions: RegionRoute | undefined;
  /**
   * The partition epoch (the layout epoch in which the partition last changed) of these replicas.
   */
  readonly epoch: number;
  /** The GC epoch in which the request started or was last renewed. Its messages carry it. */
  gcEpoch: number;
  /** R and W: the number of responses that the read phase and the write phase need. */
  readonly readNeeded: number;
  readonly writeNeeded: number;
  /** PR and PW: how many of those responses must come from primary replicas, not fallbacks. */
  readonly readPrimaries: number;
  readonly writePrimaries: number;
  readonly context: CausalContext | undefined;
  /** The peer that forwarded the request, or undefined if a client sent it to this node. */
  readonly forwarder: NodeId | undefined;
  readonly forwarderDigest?: ForwarderDigest | undefined;
  /** Set if the run ends after its first command, because the prepare of the others has failed. */
  readonly runsAlone?: true;
  /** Set for a request that the node itself has made. It replaces the reply and its event. */
  readonly onOutcome?: (now: Instant, outcome: Outcome) => void;
  /** Set for an eviction, which is canceled if its collection has changed in the meantime. */
  readonly isWanted?: () => boolean;
  /** Set once the request has turned out to need the index of a large collection. */
  readonly needsIndex?: true;
  /** Set if this node coordinates the request although it would prefer to forward it. */
  readonly runsHere?: boolean;
  /** Set once this node, as a follower, has failed to answer the gets of the request. */
  readonly needsLeader?: true;
  /** Set once this node has resent the request, because it may have taken effect. */
  readonly isInDoubt?: true;
  /** Set for a write that must not wait in a write stall, for example because it has done so. */
  readonly skipsStall?: boolean;
  readonly startedAt: Instant;
  /** Later than `startedAt` for a write that waits in a write stall. */
  readonly runsAt: Instant;
  readonly deadlineAt: Instant;
  readonly bytes: number;
  readonly timer: RequestTimer;
}

/** Creates the tracker of the read quorum. */
export function readTracker(admitted: AdmittedRequest, primaries: number): QuorumTracker {
  const { replicas, readNeeded, regions } = admitted;
  return new QuorumTracker(replicas.length, readNeeded, primaries, regions?.readSets);
}

/** Counts the replica that forwarded the request, if its copy of the key had this digest. */
export function countForwarder(
  { forwarder, forwarderDigest: theirs, replicas, epoch }: AdmittedRequest,
  { high, low }: RecordDigest,
  tracker: QuorumTracker,
): void {
  const isMatch = theirs?.epoch === epoch && theirs.high === high && theirs.low === low;
  // Rule D27: The read has only the local row, so it would miss anything else in that copy.
  if (isMatch && replicas.includes(forwarder!)) tracker.accept(replicas.indexOf(forwarder!));
}

/** Creates the tracker of the write quorum. */
export function writeTracker({
  writeReplicas,
  writeNeeded,
  writePrimaries,
  quorumSets,
}: AdmittedRequest): QuorumTracker {
  return new QuorumTracker(writeReplicas.length, writeNeeded, writePrimaries, quorumSets);
}

/** Seals a context for the response, unless the caller ignores it. */
export function contextFor(
  { secret }: CoordinatorEnv,
  { key, ignoresContext }: ClientRequest,
  context: CausalContext,
): Uint8Array {
  return ignoresContext ? EMPTY_BYTES : sealContext(secret, key, context);
}

/** The receipt of a write that changes nothing, and therefore needs no replication. */
export function emptyReceipt({ self }: CoordinatorEnv, { epoch }: AdmittedRequest): CoreReceipt {
  return { coordinator: self, epoch, needed: 0, answered: 0, stored: 0, hinted: 0, siblings: 0 };
}

/** The receipt in the stored reply of a write. The response has the real one. */
export function fullReceipt(
  { self }: CoordinatorEnv,
  {
    epoch,
    replicas,
    writeNeeded: needed,
  }: Pick<AdmittedRequest, "epoch" | "replicas" | "writeNeeded">,
): CoreReceipt {
  const stored = (1 << replicas.length) - 1;
  return { coordinator: self, epoch, needed, answered: stored, stored, hinted: 0, siblings: 1 };
}

/** The number of siblings in the plan's receipt is that of a read. */
export function withReceipt(outcome: Outcome, receipt: CoreReceipt): Outcome {
  if (outcome.kind === "failed") return outcome;
  const { siblings } = outcome.receipt;
  const exact = siblings === receipt.siblings ? receipt : { ...receipt, siblings };
  return { ...outcome, receipt: exact };
}

/** Returns R for a read and W for a write. */
export function requiredReplicas({ request, readNeeded, writeNeeded }: AdmittedRequest): number {
  return isReadOnly(request.operation) ? readNeeded : writeNeeded;
}

/** After this node has resent a write, only a stored reply shows that it has had no effect. */
export function failureFor({ isInDoubt, writeNeeded }: AdmittedRequest, failure: Failed): Failed {
  const { code, isSettled } = failure;
  if (!isInDoubt || isSettled || code === "OUTCOME_UNKNOWN") return failure;
  const detail = `the write was interrupted, and sending it again has failed with ${code}`;
  return failed("OUTCOME_UNKNOWN", detail, { needed: writeNeeded });
}

const ROUNDING_MS = 1e-4;

/** Returns the time until the deadline in whole milliseconds, as messages carry it. */
export function remainingMs({ deadlineAt }: AdmittedRequest, now: Instant): number {
  // The subtraction may exceed the timeout by a rounding error, and a peer rejects a longer one.
  return Math.max(0, Math.ceil(deadlineAt - now - ROUNDING_MS));
}

export abstract class CoordinatorOperation implements DeadlineTarget {
  readonly admitted: AdmittedRequest;
  readonly env: CoordinatorEnv;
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
  /** Ends the operation now. It responds with a failure if it has not responded yet. */
  abstract expire(now: Instant): void;
  /** Stops waiting for pending responses. The time waited so far counts as their latency. */
  protected abstract abandonPending(now: Instant): void;
  /** Handles a replica that will not respond, for example because its connection closed. */
  abstract onLost(now: Instant, replica: number): void;

  /**
   * Handles a client that no longer waits. A write that was sent continues, because replicas may
   * have stored it. A read queries no further replicas.
   */
  abandon(_now: Instant): void {}

  onWriteAck(_now: Instant, _replica: number): void {}
  onDigestMatch(_now: Instant, _replica: number): void {}
  onReadResponse(_now: Instant, _replica: number, _response: ReadResponse): void {}
  onRejected(now: Instant, replica: number, _reason: RejectReason): void {
    this.onLost(now, replica);
  }
  onPong(_now: Instant, _replica: number): void {}
  onForwardResponse(_now: Instant, _from: NodeId, _response: ForwardResponse): void {}

  /** Whether a fallback request to this node is pending. */
  hasFallback(_node: NodeId): boolean {
    return false;
  }
  /** Handles a fallback's acknowledgment that it has stored the hint. */
  onHintAck(_now: Instant, _node: NodeId): void {}
  /** Handles the hinted record that a fallback returned. */
  onHintReadResponse(_now: Instant, _node: NodeId, _record: Uint8Array): void {}
  onFallbackRejected(now: Instant, node: NodeId, _reason: RejectReason): void {
    this.env.liveness.onLateResponse(node);
    this.onFallbackLost(now, node);
  }
  /** Handles a fallback that rejected the request or will not respond. */
  onFallbackLost(_now: Instant, _node: NodeId): void {}

  onPeerLost(now: Instant, peer: NodeId): void {
    const replica = this.admitted.writeReplicas.indexOf(peer);
    if (replica >= 0) return this.onLost(now, replica);
    if (this.hasFallback(peer)) this.onFallbackLost(now, peer);
  }

  /** A bitmask of the write replicas whose acknowledgment is pending. */
  get unacknowledged(): number {
    return 0;
  }

  /**
   * A bitmask of the replicas that the request has waited for in vain. It is 0 if the wait has
   * ended with a regular response.
   */
  protected get overdue(): number {
    return 0;
  }

  /** The keys whose tombstones must stay if the operation outlives its GC epoch. */
  get heldKeys(): HeldKeys["keys"] {
    return [this.admitted.rowId.key];
  }

  get hasResponded(): boolean {
    return this.#hasResponded;
  }

  /** The period that counts as latency for the limit on requests in flight. */
  protected get span(): RequestSpan {
    return this.admitted;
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

  protected respond(now: Instant, result: Outcome): void {
    const outcome = result.kind === "failed" ? failureFor(this.admitted, result) : result;
    assert(!this.#hasResponded, "request {} responded twice", this.admitted.id);
    this.#hasResponded = true;
    const { forwarder, request, received = request, onOutcome, timer } = this.admitted;
    const { effects } = this.env;
    this.#accountWait(now);
    this.env.onResponded(now, this.span, timer.timing);
    if (onOutcome !== undefined) return onOutcome(now, outcome);
    // At the home of a batch across partitions, only `received` is the whole batch.
    if (!isPeerStep(request) && !wouldWait(request, outcome)) this.#report(now, received, outcome);
    const later = laterOutcomesOf(outcome);
    const count = Math.min(later.length, request.later.length);
    for (let at = 0; at < count; at++) this.#report(now, request.later[at]!, later[at]!);
    if (forwarder === undefined) effects.reply(request.id, outcome, timer.timing);
    else effects.send(forwarder, forwardResponse(request.id, this.#marked(outcome), timer.timing));
  }

  /** Tells the forwarder if this node lacks the connections for a quorum, so that it moves on. */
  #marked(outcome: Outcome): Outcome {
    if (outcome.kind !== "failed" || outcome.code !== "QUORUM_NOT_MET") return outcome;
    const { self, liveness } = this.env;
    const reached = this.admitted.writeReplicas.filter(
      (id) => id === self || liveness.isConnected(id),
    );
    if (reached.length >= outcome.needed) return outcome;
    return { ...outcome, detail: `${outcome.detail} (${self} ${CUT_OFF_DETAIL})` };
  }

  #report(now: Instant, command: ClientRequest, outcome: Outcome): void {
    const { request, startedAt, replicas, timer } = this.admitted;
    let event: RequestFinished = {
      kind: "request-finished",
      operation: command.operation,
      key: command.key,
      outcome: outcomeNameOf(command, outcome),
      elapsedMs: now - startedAt,
      needed: requiredReplicas(this.admitted),
      replicaCount: replicas.length,
      isForwarded: this.isForwarded,
      traceparent: request.traceparent,
    };
    const ended = endedTransactionOf(command, outcome);
    if (ended !== undefined) event = { ...event, ended };
    const { scopes, prepareMs, holdMs } = timer.timing;
    const hasMore = hasTransactionTiming(timer.timing);
    this.env.effects.emit(hasMore ? { ...event, scopes, prepareMs, holdMs } : event);
  }

  #accountWait(now: Instant): void {
    const { timer, writeReplicas } = this.admitted;
    const { overdue } = this;
    if (overdue === 0) return timer.account(now);
    const nodes = writeReplicas.filter((_, replica) => (overdue & (1 << replica)) !== 0);
    timer.account(now, nodes);
  }

  /**
   * Whether to reroute the operation when its partition's epoch changes. Replicas reject the old
   * one.
   */
  get isOutdated(): boolean {
    return true;
  }

  /** Closes the operation without a response, because a successor will respond. */
  retire(now: Instant): void {
    assert(
      !this.#hasResponded,
      "request {} has already responded and cannot be retired",
      this.admitted.id,
    );
    this.#hasResponded = true;
    this.#accountWait(now);
    this.close(now);
  }

  /** Closes an operation that has responded, without waiting for late replicas. */
  stopWaiting(now: Instant): void {
    this.close(now);
  }

  protected close(now: Instant): void {
    if (this.#isClosed) return;
    assert(this.#hasResponded, "request {} was closed without a response", this.admitted.id);
    this.#isClosed = true;
    this.abandonPending(now);
    this.env.deadlines.cancel(this.deadline);
    this.env.close(this.admitted.id);
  }

  /**
   * After responding, stays open for late replicas, unless none is pending or too many are open.
   */
  protected linger(now: Instant, isComplete: boolean): void {
    if (isComplete) this.close(now);
    else if (this.env.hasTooManyOpen) this.stopWaiting(now);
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
