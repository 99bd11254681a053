/**
 * Dynamo's put, as in sections 4.5 and 4.6 of the paper. Any replica of the key coordinates it.
 *
 *     1. create a new version    2. store it locally    3. send it to all N replicas
 *     4. respond once W nodes have stored it    5. give a hint to a fallback for a failed replica
 *
 * A put needs no lock and no agreement, and two concurrent puts become siblings. This is safe:
 *
 * - No version is dropped by mistake. Each has a dot that is never used again, and names the dots
 *   that it replaces. Replicas merge versions, in any order and any number of times.
 * - No acknowledged write is lost. It is durable on W distinct nodes, and also on W of the next
 *   owners while its partition moves.
 * - No response claims too much. A write fails definitely only if it has stored and sent nothing.
 *
 * A comment that starts with a rule refers to docs/internals/safety-rules.md.
 *
 * This class runs a put that simply replaces the key's value. A write that depends on more than the
 * local row, such as a delete or a put with a context, gets its version from a plan. `write.ts`
 * extends this class for those, and continues a put that meets a conflict or a new layout.
 */
import { assert } from "../base/assert.ts";
import type { Instant } from "../base/instant.ts";
import { type CausalContext, EMPTY_CONTEXT, joinContexts } from "../model/causality/context.ts";
import type { NodeId } from "../model/node-id.ts";
import {
  createVersion,
  encodedPutOutcome,
  type NewVersion,
  storeVersion,
} from "../plans/plain-put.ts";
import { rowsOf } from "../protocol/messages.ts";
import { type Failed, failed, type Outcome } from "../protocol/outcomes.ts";
import type { HeldKeys } from "../quorum/env.ts";
import { connectedReplicas, reachableNodes } from "../quorum/fallback-selector.ts";
import { type AdmittedRequest, CoordinatorOperation } from "../quorum/operation.ts";
import type { DynamoEnv } from "./env.ts";
import { WriteSender } from "./write-sender.ts";

const TIMED_OUT = "too few replicas acknowledged the write before the timeout";
const TOO_FEW_LEFT =
  "too few replicas stored the write; the others disconnected or rejected it (for example, " +
  "because of a full disk)";

export class PutOperation extends CoordinatorOperation {
  declare readonly env: DynamoEnv;
  /** It sends the messages, and its `tracker` counts the nodes that have responded. */
  readonly sender: WriteSender;
  /** What the replicas that have kept other data had seen. See `Acknowledgments.conflict`. */
  conflict: CausalContext | undefined = undefined;

  constructor(env: DynamoEnv, admitted: AdmittedRequest) {
    super(env, admitted);
    this.sender = new WriteSender(env, admitted);
  }

  start(now: Instant): void {
    const { env } = this;
    const { id, request, rowId, context } = this.admitted;
    assert(request.operation === "put" && context === undefined, "request {} needs a plan", id);

    // Nothing is stored yet, so this is the last moment at which the put can fail definitely.
    const connected = connectedReplicas(env, this.admitted);
    const problem = this.checkNodes(connected);
    if (problem !== undefined) return this.finish(now, problem);

    // Step 1: The version has a new dot of this node, and the context of the versions that it
    // replaces. These two are the paper's vector clock.
    const version = createVersion(env, request, rowId);
    const rows = version && this.store(version);

    // A damaged row or a large collection needs a plan. The router gives one to a restarted put.
    if (typeof rows !== "object") return env.restart(now, id);
    this.sender.begin(now, rows);
    // So does a put that a full disk has rejected, because the next plans of its key must see it.
    if (env.localReplica.wasRejected) return env.restart(now, id);
    this.replicate(now, connected);
    this.decide(now);
  }

  /**
   * Step 2: The local row comes first, because the next version of the key follows from it. The
   * disk acknowledges it like any other replica, so it counts toward W only once it is durable.
   */
  protected store(version: NewVersion): ReturnType<typeof storeVersion> {
    const { env, admitted } = this;
    return storeVersion(env, admitted.rowId, version, { to: env.self, id: admitted.id });
  }

  /** Step 3: Every replica gets the version. W decides only when the client gets its response. */
  protected replicate(now: Instant, connected: number): void {
    const { env, admitted, sender } = this;
    admitted.timer.begin(now, "replicas");
    for (let replica = 0; replica < admitted.writeReplicas.length; replica++) {
      if (admitted.writeReplicas[replica] === env.self) continue;
      if ((connected & (1 << replica)) !== 0) sender.send(replica);
      else this.#onFailed(now, replica);
    }
    sender.sendToOtherRegions();
    env.deadlines.set(this.deadline, sender.fallbackAt(now));
  }

  override onWriteAck(now: Instant, replica: number): void {
    if (!this.sender.isSent) return;
    this.sender.onResponse(now, replica);
    this.sender.tracker.accept(replica);
    this.decide(now);
  }

  /**
   * Step 4: The write succeeds once W distinct nodes have it on disk. A sloppy quorum counts
   * fallbacks, as long as one of the nodes is a replica. A strict quorum counts only replicas, so
   * with R + W > N every later read includes one of them.
   *
   * A version that has been sent can spread by repair at any later time. A write that misses its
   * quorum has therefore not failed: its outcome is unknown.
   */
  protected decide(now: Instant): void {
    const { tracker } = this.sender;
    // Rule D18: With fewer than W copies, the loss of fewer than W disks could lose the write.
    if (!this.hasResponded && tracker.isMet) this.onQuorum(now);
    else if (!this.hasResponded && tracker.isImpossible) this.respondUnknown(now, TOO_FEW_LEFT);
    // The operation stays open after its response, because a late replica may still need a hint.
    if (this.hasResponded) this.linger(now, tracker.isComplete);
  }

  protected onQuorum(now: Instant): void {
    // Rule D21: A value that the put has missed would show again when the new one expires.
    if (this.conflict !== undefined) return this.writeAgain(now);
    const { env, admitted, sender } = this;
    const receipt = this.receipt(sender.tracker, sender.tracker.acked, 1);
    this.respond(now, encodedPutOutcome(env, admitted.request, sender.rows.delta, receipt));
  }

  /**
   * Step 5: The next node after the replicas stores the version as a hint, which names the replica.
   * It delivers the hint when that replica returns (`handoff/`). Without a fallback, this node
   * keeps the hint. That one does not count, because the local row counts already.
   */
  #handOff(now: Instant, replica: number): void {
    const fallback = this.sender.nextFallback(replica);
    if (fallback === undefined) return this.sender.storeHint(now, replica);
    this.sender.tracker.expectFallback(replica);
    this.sender.sendHint(now, replica, fallback);
  }

  override onHintAck(now: Instant, fallback: NodeId): void {
    this.sender.tracker.acceptFallback(this.sender.fallbacks.onAck(fallback));
    this.decide(now);
  }

  // The rest of this file handles the failures that lead to step 5, and the end of the put.

  /** The replica has disconnected, has been declared dead, or has rejected the write. */
  onLost(now: Instant, replica: number): void {
    if (!this.sender.isSent) return;
    if (this.sender.tracker.isPending(replica)) this.#onFailed(now, replica);
    this.decide(now);
  }

  #onFailed(now: Instant, replica: number): void {
    this.sender.tracker.reject(replica);
    if (!this.sender.fallbacks.has(replica)) this.#handOff(now, replica);
  }

  override onRejected(now: Instant, replica: number): void {
    if (this.sender.isSent) this.sender.onResponse(now, replica);
    this.onLost(now, replica);
  }

  override onPeerLost(now: Instant, peer: NodeId): void {
    const replica = this.admitted.writeReplicas.indexOf(peer);
    if (replica >= 0) this.sender.onLost(now, replica);
    super.onPeerLost(now, peer);
  }

  override hasFallback(node: NodeId): boolean {
    return this.sender.hasFallback(node);
  }

  override onFallbackLost(now: Instant, fallback: NodeId): void {
    const { tracker, fallbacks } = this.sender;
    const replica = fallbacks.onLost(fallback);
    if (!tracker.isHinted(replica)) {
      if (!fallbacks.isAnyAwaited(replica)) tracker.cancelFallback(replica);
      this.#handOff(now, replica);
    }
    this.decide(now);
  }

  /** A slow replica gets a fallback too, but still counts if it responds first. */
  onDeadline(now: Instant): void {
    const { env, sender, hasResponded } = this;
    const deadlineAt = hasResponded ? sender.lingersUntil : this.admitted.deadlineAt;
    if (now >= deadlineAt) {
      sender.hintUnacknowledged(now);
      return this.expire(now);
    }
    if (now >= this.admitted.deadlineAt) return env.deadlines.set(this.deadline, deadlineAt);
    env.deadlines.set(this.deadline, sender.fallbackAt(now));
    for (const replica of sender.overdue(now)) {
      // Rule D33: A write that has its quorum still gets to N nodes, if that many are running.
      if (!hasResponded || sender.fallbacks.hasMore(replica)) this.#handOff(now, replica);
    }
    this.decide(now);
  }

  /** A replica has kept data beside the new value, because this node had missed a write. */
  onConflict(seen: CausalContext): void {
    const before = this.conflict ?? seen;
    const isUnknown = before.length === 0 || seen.length === 0;
    this.conflict = isUnknown ? EMPTY_CONTEXT : joinContexts(before, seen);
  }

  /**
   * Restarts the request for a further commit, after W nodes have stored this one. Each commit has
   * its own deadline, so that a large removal ends even if its client has left.
   */
  protected writeAgain(now: Instant): void {
    const { env } = this;
    const { id, startedAt, deadlineAt } = this.admitted;
    assert(this.sender.tracker.isMet, "request {} commits again without a quorum", id);
    const timeoutMs = Math.max(deadlineAt - startedAt, env.config.requestTimeoutMs);
    env.restart(now, id, { startedAt: now, runsAt: now, deadlineAt: now + timeoutMs });
  }

  /** Whether a version has been sent, so that the request cannot start from the beginning. */
  get hasWritten(): boolean {
    return this.sender.isSent;
  }

  /** Ends a write that cannot restart under a new layout, and returns the failure to report. */
  abort(_now: Instant, failure: Failed): Failed {
    // Rule D19: A replica may have stored the version, and repair would spread it.
    return this.hasWritten ? incomplete(failure) : failure;
  }

  expire(now: Instant): void {
    if (!this.hasResponded) this.respondUnknown(now, TIMED_OUT);
    this.close(now);
  }

  override stopWaiting(now: Instant): void {
    if (!this.isClosed && this.sender.isSent) this.sender.hintRemote(now);
    super.stopWaiting(now);
  }

  protected abandonPending(now: Instant): void {
    this.sender.abandonPending(now);
  }

  override get heldKeys(): HeldKeys["keys"] {
    return this.sender.isSent ? rowsOf(this.sender.rows).map(({ key }) => key) : super.heldKeys;
  }

  override get unacknowledged(): number {
    return this.sender.pending;
  }

  protected override get overdue(): number {
    const { tracker, isSent } = this.sender;
    if (!isSent || (tracker.isMet && tracker.hinted === 0)) return 0;
    return tracker.counted & ~(tracker.acked | tracker.failed);
  }

  /** Fails a write that the reachable nodes cannot complete. `connected` is a bitmask. */
  protected checkNodes(connected: number): Failed | undefined {
    const needed = this.admitted.writeNeeded;
    const got = reachableNodes(this.env, this.admitted, connected);
    if (got >= needed) return undefined;
    const detail = "too few nodes are reachable; nothing was written";
    return failed("QUORUM_NOT_MET", detail, { needed, got });
  }

  protected respondUnknown(now: Instant, detail: string): void {
    const counts = { needed: this.admitted.writeNeeded, got: this.sender.tracker.got };
    this.respond(now, failed("OUTCOME_UNKNOWN", detail, counts));
  }

  protected finish(now: Instant, outcome: Outcome): void {
    assert(!this.sender.isSent, "request {} ends as if it had sent nothing", this.admitted.id);
    this.respond(now, outcome);
    this.close(now);
  }
}

export function incomplete(failure: Failed): Failed {
  const detail = `the write was stored but not completed, so repeat it: ${failure.detail}`;
  return failed("OUTCOME_UNKNOWN", detail, failure);
}
