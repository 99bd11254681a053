/**
 * A request at a node that does not own its key: sent on, once, to an owner, whose answer goes
 * back.
 *
 *     heard of it lately ───────────────▶ ask ──▶ answer
 *     not ──▶ ping ──▶ pong ────────────▶ ask ──▶ answer
 *              └─ silence ──▶ ping the next as well: whoever speaks first is asked
 *
 * An owner with a slow disk leaves requests to others in the same way, and does itself what none of
 * them takes.
 *
 * A read whose owner is lost is sent to the next one. A write is not: the lost owner may have done
 * it, and only the client can say whether doing it again is right. So an owner is given nothing
 * before it is known to be there: one that is silent takes no more from a request than a moment.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { forwardRequest, ping } from "../../protocol/messages.ts";
import { type FailureCode, type Outcome, failed } from "../../protocol/outcomes.ts";
import { isReadOnly, withEnvelope } from "../../protocol/requests.ts";
import { requiredReplicas, CoordinatorOperation } from "./operation.ts";

/** Who was there so lately is taken to be there still. */
const RECENTLY_SEEN_MS = 1_000;
/** Refusals that promise the owner did nothing and that another owner may not share. */
const NO_EFFECT_CODES: ReadonlySet<FailureCode> = new Set<FailureCode>([
  "DAMAGED",
  "OVERLOADED",
  "NOT_OWNER",
  "UNAVAILABLE",
]);

export class ForwardOperation extends CoordinatorOperation {
  /** Owners that were tried, as bits; and of those, who has not said yet whether it is there. */
  #tried = 0;
  #pinged = 0;
  #current = -1;
  #sentAt: Instant = 0;
  /** What an owner said last that did nothing: the answer when no other one speaks. */
  #rejection: Outcome | undefined = undefined;
  #isAbandoned = false;

  protected override get isForwarded(): boolean {
    return true;
  }

  start(now: Instant): void {
    this.#tryNext(now);
  }

  override onPong(now: Instant, replica: number): void {
    const { replicas, startedAt } = this.admitted;
    const bit = 1 << replica;
    this.env.liveness.onLateResponse(replicas[replica]!);
    this.env.liveness.onConfirmed(replicas[replica]!, startedAt);
    if ((this.#pinged & bit) === 0) return;
    this.#pinged &= ~bit;
    if (this.#current >= 0) this.#tried &= ~bit;
    else if (this.#isAwaited(now)) this.#forward(now, replica);
  }

  override onForwardResponse(now: Instant, from: NodeId, outcome: Outcome): void {
    const replica = this.admitted.replicas.indexOf(from);
    if (replica < 0 || replica !== this.#current) return;
    this.#current = -1;
    this.env.liveness.onResponse(from, now - this.#sentAt);
    this.env.liveness.onConfirmed(from, this.#sentAt);
    if (outcome.kind === "failed" && NO_EFFECT_CODES.has(outcome.code)) {
      // Those who own the key now are others than were tried.
      if (this.#hasMoved && this.#isAwaited(now)) return this.env.restart(now, this.admitted.id);
      this.#rejection = outcome;
      return this.#tryNext(now);
    }
    this.#finish(now, outcome);
  }

  override isForwardedTo(node: NodeId): boolean {
    // A node that was asleep hears of a request only after its client has asked another one.
    if (this.hasResponded || this.#isAbandoned) return false;
    return this.admitted.replicas[this.#current] === node;
  }

  onLost(now: Instant, replica: number): void {
    if (replica !== this.#current) return this.#onPingLost(now, replica);
    this.#current = -1;
    if (isReadOnly(this.admitted.request.operation)) return this.#tryNext(now);
    this.#finish(
      now,
      failed(
        "OUTCOME_UNKNOWN",
        `${this.admitted.replicas[replica]} was lost while it coordinated`,
        {
          needed: this.admitted.writeNeeded,
        },
      ),
    );
  }

  override abandon(now: Instant): void {
    this.#isAbandoned = true;
    if (!isReadOnly(this.admitted.request.operation) && this.#current >= 0) return;
    this.#finish(now, failed("QUORUM_NOT_MET", "its client is gone", this.#quorumCounts()));
  }

  /** An owner that runs a write goes on with it by itself, and answers. */
  override get isOutdated(): boolean {
    return isReadOnly(this.admitted.request.operation) || this.#current < 0;
  }

  protected override abandonPending(now: Instant): void {
    const current = this.#takeCurrent();
    if (current !== undefined) this.env.liveness.onAbandoned(current, now - this.#sentAt);
  }

  onDeadline(now: Instant): void {
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    this.#markUnresponsive();
    // The others had their moment.
    if (this.#rejection !== undefined && this.#nextReplica() < 0) this.#pinged = 0;
    this.#tryNext(now);
  }

  expire(now: Instant): void {
    const current = this.#takeCurrent();
    if (current === undefined) {
      this.#markUnresponsive();
      const none = failed("QUORUM_NOT_MET", "no owner is heard", this.#quorumCounts());
      return this.#finish(now, this.#rejection ?? none);
    }
    this.env.liveness.onTimeout(current, now - this.#sentAt);
    const { operation } = this.admitted.request;
    const code = isReadOnly(operation) ? "QUORUM_NOT_MET" : "OUTCOME_UNKNOWN";
    this.#finish(now, failed(code, "the coordinator did not answer in time", this.#quorumCounts()));
  }

  #onPingLost(now: Instant, replica: number): void {
    const bit = 1 << replica;
    if ((this.#pinged & bit) === 0) return;
    this.#pinged &= ~bit;
    if (this.#current < 0) this.#tryNext(now);
  }

  /** Later requests begin with others. */
  #markUnresponsive(): void {
    for (const [replica, target] of this.admitted.replicas.entries()) {
      if ((this.#pinged & (1 << replica)) !== 0) this.env.liveness.onUnresponsive(target);
    }
  }

  /** Who is waited for, and no longer. */
  #takeCurrent(): NodeId | undefined {
    const current = this.admitted.replicas[this.#current];
    this.#current = -1;
    return current;
  }

  /** Somebody waits for it still: a node that was asleep hears answers before its own deadlines. */
  #isAwaited(now: Instant): boolean {
    return !this.#isAbandoned && now < this.admitted.deadlineAt;
  }

  /** Also by the layout of now: it may be another than when the request came. */
  #isLocalReplica(): boolean {
    return !this.#hasMoved && this.admitted.replicas.includes(this.env.self);
  }

  get #hasMoved(): boolean {
    const { epoch, rowId } = this.admitted;
    return epoch !== this.env.layout().epochOf(rowId.partition);
  }

  #tryNext(now: Instant): void {
    const { env, deadline, admitted } = this;
    const isAwaited = this.#isAwaited(now);
    const replica = isAwaited ? this.#nextReplica() : -1;
    if (replica < 0) {
      if (isAwaited && this.#isLocalReplica()) {
        env.deadlines.cancel(deadline);
        return env.runLocally(now, admitted.id);
      }
      if (isAwaited && this.#pinged !== 0) return this.#awaitPongs(now);
      const none = failed("QUORUM_NOT_MET", "no owner can be reached", this.#quorumCounts());
      return this.#finish(now, this.#rejection ?? none);
    }
    this.#tried |= 1 << replica;
    const target = admitted.replicas[replica]!;
    if (env.liveness.isConfirmedSince(target, now - RECENTLY_SEEN_MS)) {
      return this.#forward(now, replica);
    }
    this.#pinged |= 1 << replica;
    env.effects.send(target, ping(admitted.id));
    const nextAt = now + env.config.fallbackDelayMs;
    env.deadlines.set(deadline, Math.min(nextAt, admitted.deadlineAt));
  }

  /** Everybody was spoken to: as long as there is time, or for a moment once one has refused. */
  #awaitPongs(now: Instant): void {
    const { deadlines, config } = this.env;
    const { deadlineAt } = this.admitted;
    const graceAt = now + config.fallbackDelayMs;
    const at = this.#rejection === undefined ? deadlineAt : Math.min(graceAt, deadlineAt);
    deadlines.set(this.deadline, at);
  }

  #forward(now: Instant, replica: number): void {
    this.#current = replica;
    this.#sentAt = now;
    const { id, replicas, request, rowId, deadlineAt } = this.admitted;
    const target = replicas[replica]!;
    const { effects, liveness, deadlines } = this.env;
    deadlines.set(this.deadline, deadlineAt);
    liveness.onRequestSent(target);
    const envelope = {
      id,
      timeoutMs: Math.max(1, this.remainingMs(now)),
      wallMs: request.wallMs,
      forwarded: true,
    };
    effects.send(target, forwardRequest(withEnvelope(request, envelope)));
    effects.emit({ kind: "request-forwarded", key: rowId.key, to: target });
  }

  /** Home first while it is as good as the others; a busy or silent home gives way. */
  #nextReplica(): number {
    const { liveness } = this.env;
    const { mode, operation } = this.admitted.request;
    if (mode === "cas" || operation === "mutate") return this.#firstInOrder();
    let best = -1;
    let bestCost = Number.POSITIVE_INFINITY;
    for (let replica = 0; replica < this.admitted.replicas.length; replica++) {
      const target = this.admitted.replicas[replica]!;
      if ((this.#tried & (1 << replica)) !== 0 || !liveness.isConnected(target)) continue;
      const isPreferred = replica === 0 && liveness.isResponsive(target);
      const cost = liveness.cost(target) * (isPreferred ? 0.5 : 1);
      if (cost < bestCost) {
        best = replica;
        bestCost = cost;
      }
    }
    return best;
  }

  /**
   * Those who change a register, or parts of a key, should meet at one node: none behind this one,
   * if it owns it. A silent one is asked when there is no other.
   */
  #firstInOrder(): number {
    const { liveness, self } = this.env;
    let unresponsive = -1;
    for (const [replica, target] of this.admitted.replicas.entries()) {
      if (target === self) return -1;
      if ((this.#tried & (1 << replica)) !== 0 || !liveness.isConnected(target)) continue;
      if (liveness.isResponsive(target)) return replica;
      if (unresponsive < 0) unresponsive = replica;
    }
    return unresponsive;
  }

  #quorumCounts(): { needed: number; got: number } {
    return { needed: requiredReplicas(this.admitted), got: 0 };
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.respond(now, outcome);
    this.close(now);
  }
}
