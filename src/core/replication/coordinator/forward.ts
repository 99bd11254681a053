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
import { ask, ping } from "../../protocol/messages.ts";
import { type FailureCode, type Outcome, failed } from "../../protocol/outcomes.ts";
import { onlyReads, withEnvelope } from "../../protocol/requests.ts";
import { neededBy, Operation } from "./operation.ts";

/** Who was there so lately is taken to be there still. */
const THERE_MS = 1_000;
/** Refusals that promise the owner did nothing and that another owner may not share. */
const UNTOUCHED: ReadonlySet<FailureCode> = new Set<FailureCode>([
  "DAMAGED",
  "OVERLOADED",
  "NOT_OWNER",
  "UNAVAILABLE",
]);

export class ForwardOperation extends Operation {
  /** Owners that were tried, as bits; and of those, who has not said yet whether it is there. */
  #tried = 0;
  #pinged = 0;
  #asked = -1;
  #askedAt: Instant = 0;
  /** What an owner said last that did nothing: the answer when no other one speaks. */
  #refusal: Outcome | undefined = undefined;
  #isAbandoned = false;

  protected override get isSentOn(): boolean {
    return true;
  }

  start(now: Instant): void {
    this.#askNext(now);
  }

  override onPong(now: Instant, owner: number): void {
    const { owners, startedAt } = this.admitted;
    const bit = 1 << owner;
    this.desk.liveness.onSpoke(owners[owner]!);
    this.desk.liveness.onThere(owners[owner]!, startedAt);
    if ((this.#pinged & bit) === 0) return;
    this.#pinged &= ~bit;
    if (this.#asked >= 0) this.#tried &= ~bit;
    else if (this.#isWanted(now)) this.#ask(now, owner);
  }

  override onAnswer(now: Instant, from: NodeId, outcome: Outcome): void {
    const owner = this.admitted.owners.indexOf(from);
    if (owner < 0 || owner !== this.#asked) return;
    this.#asked = -1;
    this.desk.liveness.onAnswered(from, now - this.#askedAt);
    this.desk.liveness.onThere(from, this.#askedAt);
    if (outcome.kind === "failed" && UNTOUCHED.has(outcome.code)) {
      // Those who own the key now are others than were tried.
      if (this.#hasMoved && this.#isWanted(now)) return this.desk.beginAnew(now, this.admitted.id);
      this.#refusal = outcome;
      return this.#askNext(now);
    }
    this.#finish(now, outcome);
  }

  override isAskedOf(node: NodeId): boolean {
    // A node that was asleep hears of a request only after its client has asked another one.
    if (this.isAnswered || this.#isAbandoned) return false;
    return this.admitted.owners[this.#asked] === node;
  }

  onLost(now: Instant, owner: number): void {
    if (owner !== this.#asked) return this.#onPingLost(now, owner);
    this.#asked = -1;
    if (onlyReads(this.admitted.request.operation)) return this.#askNext(now);
    this.#finish(
      now,
      failed("OUTCOME_UNKNOWN", `${this.admitted.owners[owner]} was lost while it coordinated`, {
        needed: this.admitted.writeNeeded,
      }),
    );
  }

  override abandon(now: Instant): void {
    this.#isAbandoned = true;
    if (!onlyReads(this.admitted.request.operation) && this.#asked >= 0) return;
    this.#finish(now, failed("QUORUM_NOT_MET", "its client is gone", this.#numbers()));
  }

  /** An owner that runs a write goes on with it by itself, and answers. */
  override get isOutdated(): boolean {
    return onlyReads(this.admitted.request.operation) || this.#asked < 0;
  }

  protected override giveUpOnSilent(now: Instant): void {
    const asked = this.#forgetAsked();
    if (asked !== undefined) this.desk.liveness.onGivenUp(asked, now - this.#askedAt);
  }

  onDeadline(now: Instant): void {
    if (now >= this.admitted.deadlineAt) return this.expire(now);
    this.#noteUnheard();
    // The others had their moment.
    if (this.#refusal !== undefined && this.#next() < 0) this.#pinged = 0;
    this.#askNext(now);
  }

  expire(now: Instant): void {
    const asked = this.#forgetAsked();
    if (asked === undefined) {
      this.#noteUnheard();
      const none = failed("QUORUM_NOT_MET", "no owner is heard", this.#numbers());
      return this.#finish(now, this.#refusal ?? none);
    }
    this.desk.liveness.onSilent(asked, now - this.#askedAt);
    const { operation } = this.admitted.request;
    const code = onlyReads(operation) ? "QUORUM_NOT_MET" : "OUTCOME_UNKNOWN";
    this.#finish(now, failed(code, "the coordinator did not answer in time", this.#numbers()));
  }

  #onPingLost(now: Instant, owner: number): void {
    const bit = 1 << owner;
    if ((this.#pinged & bit) === 0) return;
    this.#pinged &= ~bit;
    if (this.#asked < 0) this.#askNext(now);
  }

  /** Later requests begin with others. */
  #noteUnheard(): void {
    for (const [owner, target] of this.admitted.owners.entries()) {
      if ((this.#pinged & (1 << owner)) !== 0) this.desk.liveness.onUnheard(target);
    }
  }

  /** Who is waited for, and no longer. */
  #forgetAsked(): NodeId | undefined {
    const asked = this.admitted.owners[this.#asked];
    this.#asked = -1;
    return asked;
  }

  /** Somebody waits for it still: a node that was asleep hears answers before its own deadlines. */
  #isWanted(now: Instant): boolean {
    return !this.#isAbandoned && now < this.admitted.deadlineAt;
  }

  /** Also by the layout of now: it may be another than when the request came. */
  #isOurs(): boolean {
    return !this.#hasMoved && this.admitted.owners.includes(this.desk.self);
  }

  get #hasMoved(): boolean {
    const { epoch, place } = this.admitted;
    return epoch !== this.desk.layout().epochOf(place.partition);
  }

  #askNext(now: Instant): void {
    const { desk, deadline, admitted } = this;
    const isWanted = this.#isWanted(now);
    const owner = isWanted ? this.#next() : -1;
    if (owner < 0) {
      if (isWanted && this.#isOurs()) {
        desk.deadlines.cancel(deadline);
        return desk.takeBack(now, admitted.id);
      }
      if (isWanted && this.#pinged !== 0) return this.#listen(now);
      const none = failed("QUORUM_NOT_MET", "no owner can be reached", this.#numbers());
      return this.#finish(now, this.#refusal ?? none);
    }
    this.#tried |= 1 << owner;
    const target = admitted.owners[owner]!;
    if (desk.liveness.isThereSince(target, now - THERE_MS)) return this.#ask(now, owner);
    this.#pinged |= 1 << owner;
    desk.effects.send(target, ping(admitted.id));
    const nextAt = now + desk.config.standInAfterMs;
    desk.deadlines.set(deadline, Math.min(nextAt, admitted.deadlineAt));
  }

  /** Everybody was spoken to: as long as there is time, or for a moment once one has refused. */
  #listen(now: Instant): void {
    const { deadlines, config } = this.desk;
    const { deadlineAt } = this.admitted;
    const momentAt = now + config.standInAfterMs;
    const at = this.#refusal === undefined ? deadlineAt : Math.min(momentAt, deadlineAt);
    deadlines.set(this.deadline, at);
  }

  #ask(now: Instant, owner: number): void {
    this.#asked = owner;
    this.#askedAt = now;
    const { id, owners, request, place, deadlineAt } = this.admitted;
    const target = owners[owner]!;
    const { effects, liveness, deadlines } = this.desk;
    deadlines.set(this.deadline, deadlineAt);
    liveness.onAsked(target);
    const envelope = {
      id,
      timeoutMs: Math.max(1, this.remainingMs(now)),
      wallMs: request.wallMs,
      forwarded: true,
    };
    effects.send(target, ask(withEnvelope(request, envelope)));
    effects.note({ kind: "request-forwarded", key: place.key, to: target });
  }

  /** Home first while it is as good as the others; a busy or silent home gives way. */
  #next(): number {
    const { liveness } = this.desk;
    const { mode, operation } = this.admitted.request;
    if (mode === "cas" || operation === "change") return this.#first();
    let best = -1;
    let bestCost = Number.POSITIVE_INFINITY;
    for (let owner = 0; owner < this.admitted.owners.length; owner++) {
      const target = this.admitted.owners[owner]!;
      if ((this.#tried & (1 << owner)) !== 0 || !liveness.isLinked(target)) continue;
      const isHome = owner === 0 && liveness.isHeard(target);
      const cost = liveness.cost(target) * (isHome ? 0.5 : 1);
      if (cost < bestCost) {
        best = owner;
        bestCost = cost;
      }
    }
    return best;
  }

  /**
   * Those who change a register, or parts of a key, should meet at one node: none behind this one,
   * if it owns it. A silent one is asked when there is no other.
   */
  #first(): number {
    const { liveness, self } = this.desk;
    let silent = -1;
    for (const [owner, target] of this.admitted.owners.entries()) {
      if (target === self) return -1;
      if ((this.#tried & (1 << owner)) !== 0 || !liveness.isLinked(target)) continue;
      if (liveness.isHeard(target)) return owner;
      if (silent < 0) silent = owner;
    }
    return silent;
  }

  #numbers(): { needed: number; got: number } {
    return { needed: neededBy(this.admitted), got: 0 };
  }

  #finish(now: Instant, outcome: Outcome): void {
    this.answerWith(now, outcome);
    this.close(now);
  }
}
