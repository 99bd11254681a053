/**
 * The proposer's state machine for one register operation, either a read or a change.
 *
 *     change ──prepared ballot──▶ accepting ◀─majority── preparing ◀────────┐
 *                                  │    │                    │              │
 *     read ─▶ reading              │    └─ rejected, timeout ┴─▶ backoff ───┘
 *                │                 ▼
 *                └─────chosen────▶ done
 *
 * The result of the change function is proposed to all voters. If it keeps the value, that value is
 * accepted again before it is returned, unless a majority already holds it (see `promise-set.ts`).
 * A read starts with a round that makes no promises and writes nothing, and proposes only if the
 * acceptors disagree. It may ask only a majority at first. The others, its spares, get the same
 * request after a short delay, or as soon as that majority fails or disagrees.
 *
 * The caller passes in every response, disconnect and deadline, and checks `outcome` and `dueAt`
 * after each.
 */
import { copyTransient } from "../../base/bytes.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type Ballot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { AcceptorState } from "./acceptor-state.ts";
import {
  type RegisterEnvelope,
  applyOperation,
  decodeEnvelope,
  findOperation,
  highestCounter,
  encodeEnvelope,
} from "./envelope.ts";
import { allVoters, JointQuorum, type VoterSets } from "./joint-quorum.ts";
import type { Accepted, Prepare, Promised, VoteRejected } from "./messages.ts";
import type { ExpiryCheck, RegisterOperation, RegisterOutcome } from "./operation.ts";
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

export interface SpareSelector {
  /** Returns the acceptors that a read skips at first. */
  select(voters: VoterSets): readonly NodeId[];
  /** Reports an acceptor that had not responded when the spares were due. */
  onSlow(acceptor: NodeId): void;
}

export interface ProposalDeps extends PaxosTransport {
  /** Must be unique among this node's proposals. Every response echoes it. */
  readonly id: number;
  readonly key: Key;
  readonly deadlineAt: Instant;
  /** Undefined for a read. */
  readonly operation: RegisterOperation | undefined;
  /** Omitted if values never expire. */
  readonly isExpired?: ExpiryCheck;
  /** Omitted if a read asks all acceptors at once. */
  readonly spares?: SpareSelector;
  readonly config: RegisterConfig;
  readonly proposer: Proposer;
  readonly random: Random;
}

/** The envelope in the accept phase, and the operation's outcome if it is accepted. */
interface Intent {
  readonly envelope: RegisterEnvelope;
  readonly outcome: RegisterOutcome;
  /** The next ballot, which the acceptors promise along with the value. */
  readonly next: Ballot | undefined;
}

type Phase = "reading" | "preparing" | "accepting" | "backoff" | "done";

const NEVER = Number.POSITIVE_INFINITY;
/**
 * Once a majority has responded, a read waits for the rest for the round timeout divided by this.
 */
const READ_WAIT_DIVISOR = 8;
const SPARES_DELAY_MS = 10;
const NO_SPARES: readonly NodeId[] = [];

export class Proposal {
  readonly #deps: ProposalDeps;
  #acceptorSet: AcceptorSet;
  #phase: Phase = "backoff";
  #round: PaxosRound;
  #promises: PromiseSet;
  #intent: Intent | undefined = undefined;
  /** The acceptors that the current round has not asked yet. */
  #spares: readonly NodeId[] = NO_SPARES;
  /** The counter of the first accept that carried the change. From then on it may take effect. */
  #since: number | undefined;
  #wakeAt: Instant = NEVER;
  #roundTimeoutMs: number;
  #backoffMs: number;
  #outcome: RegisterOutcome | undefined = undefined;

  constructor(deps: ProposalDeps, acceptorSet: AcceptorSet) {
    this.#deps = deps;
    this.#acceptorSet = acceptorSet;
    this.#round = new PaxosRound(NO_BALLOT, acceptorSet.voters);
    this.#promises = new PromiseSet(acceptorSet.voters);
    this.#since = deps.operation?.since;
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

  /** The envelope on which the outcome is based, or undefined if the acceptors have none. */
  get envelope(): RegisterEnvelope | undefined {
    if (this.#intent !== undefined) return this.#intent.envelope;
    return this.#promises.accepted.counter === 0 ? undefined : this.#promises.envelope;
  }

  /** The acceptors that acknowledged the last round. */
  get acks(): readonly NodeId[] {
    return this.#round.acks;
  }

  /** `local` is the state of this node's own acceptor, which may hold a prepared ballot. */
  start(now: Instant, local?: AcceptorState): void {
    const { operation, proposer, isExpired } = this.#deps;
    if (operation === undefined) return this.#sendPrepare(now, "reading", NO_BALLOT);
    const isPrepared = local !== undefined && proposer.takePrepared(local, this.#acceptorSet.epoch);
    // An accept without a majority leaves the outcome unknown, whereas a prepare fails cleanly.
    if (!isPrepared || !this.#isMajorityUp()) return this.#prepare(now);
    const envelope = decodeEnvelope(copyTransient(local.value));
    if (envelope === undefined) return this.#prepare(now);
    if (envelope.value !== undefined && isExpired?.(envelope.value)) return this.#prepare(now);
    this.#decide(now, local.promise, envelope, false);
  }

  onPromised(now: Instant, from: NodeId, promised: Promised): void {
    if (this.#phase !== "reading" && this.#phase !== "preparing") return;
    if (!isSameBallot(promised.ballot, this.#round.ballot)) return;
    if (this.#promises.add(from, promised)) this.#round.onAck(from);
    else this.#round.onNack(from);
    this.#onResponse(now);
  }

  onAccepted(now: Instant, from: NodeId, accepted: Accepted): void {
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
    this.#prepare(now);
  }

  onDeadline(now: Instant): void {
    if (this.#phase === "done") return;
    if (now >= this.#deps.deadlineAt) return this.#fail();
    if (now < this.#wakeAt) return;
    if (this.#isInRound() && this.#spares.length > 0) {
      const { acks } = this.#round;
      for (const acceptor of this.#asked()) {
        if (!acks.includes(acceptor)) this.#deps.spares!.onSlow(acceptor);
      }
      return this.#askSpares(now);
    }
    if (this.#isInRound()) this.#roundTimeoutMs *= 2;
    this.#prepare(now);
  }

  #isInRound(): boolean {
    return this.#phase !== "backoff" && this.#phase !== "done";
  }

  #isMajorityUp(): boolean {
    const { voters } = this.#acceptorSet;
    const quorum = new JointQuorum(voters);
    for (const voter of allVoters(voters)) if (this.#deps.isUp(voter)) quorum.accept(voter);
    return quorum.isMet;
  }

  #asked(): readonly NodeId[] {
    return allVoters(this.#acceptorSet.voters).filter((voter) => !this.#spares.includes(voter));
  }

  #askSpares(now: Instant): void {
    const spares = this.#spares;
    this.#spares = NO_SPARES;
    this.#wakeAt = now + this.#roundTimeoutMs;
    this.#round.broadcast(this.#deps, this.#prepareRequest(), spares);
    this.#onResponse(now);
  }

  #onResponse(now: Instant): void {
    if (this.#spares.length > 0 && this.#round.hasNack) return this.#askSpares(now);
    const { ballot, isMet, isImpossible, isComplete } = this.#round;
    const { envelope } = this.#promises;
    if (isImpossible) return this.#onNoMajority(now);
    if (!isMet) return;
    if (this.#phase === "accepting") return this.#onMajority();
    const isChosen = this.#promises.isChosen;
    if (this.#phase === "preparing") this.#decide(now, ballot, envelope, isChosen);
    else if (isChosen) this.#finish({ kind: "kept", value: envelope.value });
    else if (isComplete || !this.#promises.mayBeChosen) this.#prepare(now);
    else if (this.#spares.length > 0) this.#askSpares(now);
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
    this.#sendPrepare(now, "preparing", ballot);
  }

  #sendPrepare(now: Instant, phase: "reading" | "preparing", ballot: Ballot): void {
    const { voters } = this.#acceptorSet;
    this.#intent = undefined;
    this.#promises = new PromiseSet(voters, this.#deps.isExpired);
    this.#startRound(now, phase, ballot);
    if (phase === "reading") this.#spares = this.#deps.spares?.select(voters) ?? NO_SPARES;
    if (this.#spares.length > 0) this.#wakeAt = now + SPARES_DELAY_MS;
    this.#round.broadcast(this.#deps, this.#prepareRequest(), this.#asked());
    this.#onResponse(now);
  }

  #prepareRequest(): Prepare {
    const { id, key } = this.#deps;
    return { kind: "prepare", id, epoch: this.#acceptorSet.epoch, key, ballot: this.#round.ballot };
  }

  /**
   * Applies the operation. A majority has promised `ballot`, and `envelope` is the latest that any
   * of them accepted. `isChosen` means that a majority holds exactly this envelope.
   */
  #decide(now: Instant, ballot: Ballot, envelope: RegisterEnvelope, isChosen: boolean): void {
    const { operation, proposer } = this.#deps;
    const { value } = envelope;
    const { counter } = ballot;
    const earlier = operation === undefined ? undefined : findOperation(envelope, operation.id);
    const isDuplicate = earlier !== undefined && earlier.isNoOp === undefined;
    if (
      earlier === undefined &&
      this.#since !== undefined &&
      envelope.evictedCounter >= this.#since
    ) {
      return this.#fail();
    }
    const isReadOnly = operation === undefined || earlier !== undefined;
    const changed = isReadOnly ? "keep" : operation.change(value, counter);
    if (changed === "keep") {
      const outcome = isDuplicate
        ? ({ kind: "changed", value, isDuplicate } as const)
        : ({ kind: "kept", value } as const);
      // After an earlier attempt, run the accept phase anyway. A minority may hold that attempt's
      // value, which a later round could otherwise find and apply.
      if (isChosen && (isReadOnly || this.#since === undefined)) return this.#finish(outcome);
      const recordsNoOp = !isReadOnly && operation.since !== undefined;
      const unchanged = recordsNoOp
        ? applyOperation(envelope, { id: operation.id, counter, isNoOp: true }, value)
        : envelope;
      return this.#accept(now, ballot, { envelope: unchanged, outcome, next: undefined });
    }
    // Two proposers may use the same counter, but the counters of changes must strictly increase.
    const highest = highestCounter(envelope);
    if (counter <= highest) {
      proposer.onSeen({ ...ballot, counter: highest });
      return this.#prepare(now);
    }
    this.#since ??= counter;
    const updated = applyOperation(envelope, { id: operation!.id, counter }, changed);
    const outcome = { kind: "changed", value: changed, isDuplicate } as const;
    this.#accept(now, ballot, { envelope: updated, outcome, next: proposer.next() });
  }

  #accept(now: Instant, ballot: Ballot, intent: Intent): void {
    const { id, key } = this.#deps;
    const { epoch } = this.#acceptorSet;
    const next = intent.next?.counter ?? ballot.counter;
    this.#intent = intent;
    this.#startRound(now, "accepting", ballot);
    const value = encodeEnvelope(intent.envelope);
    this.#round.broadcast(this.#deps, { kind: "accept", id, epoch, key, ballot, next, value });
    if (this.#round.isImpossible) this.#onNoMajority(now);
  }

  #startRound(now: Instant, phase: Phase, ballot: Ballot): void {
    this.#phase = phase;
    this.#spares = NO_SPARES;
    this.#round = new PaxosRound(ballot, this.#acceptorSet.voters);
    this.#wakeAt = now + this.#roundTimeoutMs;
  }

  #onMajority(): void {
    const { outcome, next } = this.#intent!;
    if (next !== undefined) this.#deps.proposer.storePrepared(next, this.#acceptorSet.epoch);
    this.#finish(outcome);
  }

  #onNoMajority(now: Instant): void {
    // Nothing is in doubt and a higher ballot would not help, so fail immediately.
    if (this.#round.isUnavailable && this.#since === undefined) return this.#fail();
    this.#phase = "backoff";
    this.#wakeAt = now + this.#deps.random.fraction() * this.#backoffMs;
    this.#backoffMs = Math.min(2 * this.#backoffMs, this.#deps.config.backoffMsMax);
  }

  #fail(): void {
    if (this.#since === undefined) this.#finish({ kind: "unavailable", ...this.#round.shortfall });
    else this.#finish({ kind: "unknown", since: this.#since });
  }

  #finish(outcome: RegisterOutcome): void {
    this.#phase = "done";
    this.#outcome = outcome;
  }
}
