/**
 * The proposer's state machine for one register operation, either a read or a change.
 *
 *     change ───────────────▶ preparing ──majority──▶ accepting ──majority──▶ done
 *                              ▲     ▲ │ rejected          │ rejected          ▲
 *                   not chosen │     └─┴───── backoff ◀────┘                   │
 *     read ─▶ reading ─────────┴─────────────────── chosen ────────────────────┘
 *
 * The result of the change function is proposed to all voters. If it keeps the value, that value is
 * accepted again before it is returned, unless a majority already holds it (see `promise-set.ts`).
 * A read starts with a round that makes no promises and writes nothing, and proposes only if the
 * acceptors disagree.
 *
 * The caller passes in every response, disconnect and deadline, and checks `outcome` and `dueAt`
 * after each.
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { NodeId } from "../../model/node-id.ts";
import { type Ballot, isHigherBallot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import { type RegisterContent, applyOperation, findOperation, encodeContent } from "./content.ts";
import type { Accepted, Promised, VoteRejected } from "./messages.ts";
import type { RegisterOperation, RegisterOutcome } from "./operation.ts";
import type { Proposer } from "./proposer.ts";
import { type AcceptorSet, type PaxosTransport, PaxosRound } from "./round.ts";
import { PromiseSet } from "./promise-set.ts";

/** Timeouts and backoff for proposals. */
interface RegisterConfig {
  /** A round that takes longer is restarted with a higher ballot and twice the timeout. */
  readonly roundTimeoutMs: number;
  /** The maximum random delay after the first rejection. It doubles with each further one. */
  readonly backoffMs: number;
  readonly backoffMsMax: number;
}

export const DEFAULT_REGISTER_CONFIG: RegisterConfig = {
  roundTimeoutMs: 250,
  backoffMs: 4,
  backoffMsMax: 500,
};

export interface ProposalDeps extends PaxosTransport {
  /** Must be unique among this node's proposals. Every response echoes it. */
  readonly id: number;
  readonly deadlineAt: Instant;
  /** Undefined for a read. */
  readonly operation: RegisterOperation | undefined;
  readonly config: RegisterConfig;
  readonly proposer: Proposer;
  readonly random: Random;
}

type Phase = "reading" | "preparing" | "accepting" | "backoff" | "done";

const NEVER = Number.POSITIVE_INFINITY;
/**
 * Once a majority has responded, a read waits for the rest for the round timeout divided by this.
 */
const READ_WAIT_DIVISOR = 8;

export class Proposal {
  readonly #deps: ProposalDeps;
  #acceptorSet: AcceptorSet;
  #phase: Phase = "backoff";
  #round: PaxosRound;
  #promises: PromiseSet;
  /** The outcome if the accept phase succeeds. */
  #pending: RegisterOutcome | undefined = undefined;
  /** The counter of the first accept that carried the change. From then on it may take effect. */
  #since: number | undefined = undefined;
  #wakeAt: Instant = NEVER;
  #roundTimeoutMs: number;
  #backoffMs: number;
  #outcome: RegisterOutcome | undefined = undefined;

  constructor(deps: ProposalDeps, acceptorSet: AcceptorSet) {
    this.#deps = deps;
    this.#acceptorSet = acceptorSet;
    this.#round = new PaxosRound(NO_BALLOT, acceptorSet.voters);
    this.#promises = new PromiseSet(acceptorSet.voters);
    this.#roundTimeoutMs = deps.config.roundTimeoutMs;
    this.#backoffMs = deps.config.backoffMs;
  }

  get outcome(): RegisterOutcome | undefined {
    return this.#outcome;
  }

  /** When to call `onDeadline`. */
  get dueAt(): Instant {
    return this.#phase === "done" ? NEVER : Math.min(this.#wakeAt, this.#deps.deadlineAt);
  }

  start(now: Instant): void {
    assert(this.#phase === "backoff" && this.#wakeAt === NEVER, "a proposal starts only once");
    if (this.#deps.operation === undefined) this.#sendPrepare(now, "reading", NO_BALLOT);
    else this.#prepare(now);
  }

  onPromised(now: Instant, from: NodeId, promised: Promised): void {
    // Rule P18: a forced election reads each member, and must then exceed all that they accepted.
    this.#deps.proposer.onSeen(promised.accepted);
    // Rule P6: a promise is no acceptance, and says nothing about a later ballot.
    if (this.#phase !== "reading" && this.#phase !== "preparing") return;
    if (!isSameBallot(promised.ballot, this.#round.ballot)) return;
    if (this.#promises.add(from, promised)) this.#round.onAck(from);
    else this.#round.onNack(from);
    this.#onResponse(now);
  }

  onAccepted(now: Instant, from: NodeId, accepted: Accepted): void {
    // Rule P6: an acceptor that accepted an earlier ballot may hold another value.
    if (this.#phase !== "accepting" || !isSameBallot(accepted.ballot, this.#round.ballot)) return;
    this.#round.onAck(from);
    this.#onResponse(now);
  }

  /**
   * After a `stale-epoch` rejection, the caller calls `onAcceptorSet` once it has a later epoch.
   */
  onRejected(now: Instant, from: NodeId, rejected: VoteRejected): void {
    this.#deps.proposer.onSeen(rejected.promise);
    if (!this.#isInRound() || !isSameBallot(rejected.ballot, this.#round.ballot)) return;
    if (rejected.reason === "not-voting") this.#round.onUnavailable(from);
    else this.#round.onNack(from);
    this.#onResponse(now);
  }

  /** Called when a connection closes, so that the request or its response may be lost. */
  onDisconnected(now: Instant, acceptor: NodeId): void {
    if (!this.#isInRound()) return;
    this.#round.onUnavailable(acceptor);
    this.#onResponse(now);
  }

  /** Restarts the proposal with a new acceptor set. Earlier responses no longer count. */
  onAcceptorSet(now: Instant, acceptorSet: AcceptorSet): void {
    if (this.#phase === "done" || acceptorSet.epoch <= this.#acceptorSet.epoch) return;
    this.#acceptorSet = acceptorSet;
    // Rule P10: the promises of the earlier voters do not bind the new ones.
    this.#prepare(now);
  }

  onDeadline(now: Instant): void {
    if (this.#phase === "done") return;
    if (now >= this.#deps.deadlineAt) return this.#fail();
    if (now < this.#wakeAt) return;
    if (this.#isInRound()) this.#roundTimeoutMs *= 2;
    this.#prepare(now);
  }

  #isInRound(): boolean {
    return this.#phase !== "backoff" && this.#phase !== "done";
  }

  #onResponse(now: Instant): void {
    const { ballot, isMet, isImpossible, isComplete } = this.#round;
    const { content } = this.#promises;
    if (isImpossible) return this.#onNoMajority(now);
    if (!isMet) return;
    if (this.#phase === "accepting") return this.#finish(this.#pending!);
    const isChosen = this.#promises.isChosen;
    if (this.#phase === "preparing") this.#decide(now, ballot, content, isChosen);
    // Rule P8: a value that only a minority holds may still be replaced.
    else if (isChosen) this.#finish({ kind: "kept", value: content.value });
    else if (isComplete || !this.#promises.mayBeChosen) this.#prepare(now);
    // The remaining acceptors may hold the value too, or may be down, so wait only briefly.
    else {
      this.#wakeAt = Math.min(
        this.#wakeAt,
        now + this.#deps.config.roundTimeoutMs / READ_WAIT_DIVISOR,
      );
    }
  }

  #prepare(now: Instant): void {
    const ballot = this.#deps.proposer.next();
    if (ballot === undefined) return this.#fail();
    assert(isHigherBallot(ballot, this.#round.ballot), "each round needs a higher ballot");
    this.#sendPrepare(now, "preparing", ballot);
  }

  #sendPrepare(now: Instant, phase: "reading" | "preparing", ballot: Ballot): void {
    const { epoch, voters } = this.#acceptorSet;
    this.#promises = new PromiseSet(voters);
    this.#startRound(now, phase, ballot);
    this.#round.broadcast(this.#deps, { kind: "prepare", id: this.#deps.id, epoch, ballot });
    this.#onResponse(now);
  }

  /**
   * Applies the operation. A majority has promised `ballot`, and `content` is the latest that any
   * of them accepted. `isChosen` means that a majority holds exactly this content.
   */
  #decide(now: Instant, ballot: Ballot, content: RegisterContent, isChosen: boolean): void {
    const { operation } = this.#deps;
    const { value } = content;
    // Rule P20: another proposer may have completed an earlier attempt of this operation.
    const isApplied = operation !== undefined && findOperation(content, operation.id) !== undefined;
    if (!isApplied && content.evictedCounter >= (this.#since ?? NEVER)) return this.#fail();
    const isReadOnly = operation === undefined || isApplied;
    const changed = isReadOnly ? "keep" : operation.change(value);
    const kept = { kind: isApplied ? "changed" : "kept", value } as const;
    // Rule P8: a value that only a minority holds is accepted again. After an earlier attempt, so
    // is a chosen one, because a later round could otherwise find that attempt and apply it.
    const isFinal = isChosen && (isApplied || this.#since === undefined);
    if (changed === "keep" && isFinal) return this.#finish(kept);
    // Rule P24: a voter may have promised this ballot, lost its disk, and found no trace of the
    // epoch on the others, so that it now votes as if it were new. A quorum has that trace now, so
    // a voter that loses its promise of the next ballot will wait for an election.
    if (this.#acceptorSet.mayBeUnused) {
      this.#acceptorSet = { ...this.#acceptorSet, mayBeUnused: false };
      return this.#prepare(now);
    }
    if (changed === "keep") return this.#accept(now, ballot, content, kept);
    const { counter } = ballot;
    this.#since ??= counter;
    const updated = applyOperation(content, { id: operation!.id, counter }, changed);
    this.#accept(now, ballot, updated, { kind: "changed", value: changed });
  }

  #accept(now: Instant, ballot: Ballot, content: RegisterContent, outcome: RegisterOutcome): void {
    assert(
      this.#phase === "preparing" && this.#round.isMet,
      "an accept needs a quorum of promises",
    );
    assert(isSameBallot(ballot, this.#round.ballot), "an accept needs the promised ballot");
    const { id } = this.#deps;
    const { epoch } = this.#acceptorSet;
    this.#pending = outcome;
    this.#startRound(now, "accepting", ballot);
    const value = encodeContent(content);
    this.#round.broadcast(this.#deps, { kind: "accept", id, epoch, ballot, value });
    if (this.#round.isImpossible) this.#onNoMajority(now);
  }

  #startRound(now: Instant, phase: Phase, ballot: Ballot): void {
    this.#phase = phase;
    this.#round = new PaxosRound(ballot, this.#acceptorSet.voters);
    this.#wakeAt = now + this.#roundTimeoutMs;
  }

  #onNoMajority(now: Instant): void {
    // Nothing is in doubt and a higher ballot would not help, so fail immediately.
    if (this.#round.isUnavailable && this.#since === undefined) return this.#fail();
    this.#phase = "backoff";
    this.#wakeAt = now + this.#deps.random.fraction() * this.#backoffMs;
    this.#backoffMs = Math.min(2 * this.#backoffMs, this.#deps.config.backoffMsMax);
  }

  #fail(): void {
    // Rule P20: once an accept has carried the change, a later proposer may still complete it.
    if (this.#since === undefined) this.#finish({ kind: "unavailable", ...this.#round.shortfall });
    else this.#finish({ kind: "unknown" });
  }

  #finish(outcome: RegisterOutcome): void {
    assert(this.#phase !== "done", "a proposal ends only once");
    assert(
      !("value" in outcome) || this.#round.isMet,
      "the outcome {} needs a quorum",
      outcome.kind,
    );
    this.#phase = "done";
    this.#outcome = outcome;
  }
}
