/**
 * How an acceptor learns one register again that it has lost: its disk is another one, or a row of
 * it cannot be read.
 *
 *     preparing ─so many others─▶ do all of them hold the same? ─yes────────────────▶ hold it too
 *                                              └─no─▶ accepting ─so many others─▶ hold it too
 *
 * What it may have promised and accepted it does not know, and a majority may rest on that. So
 * before it asks anybody a new epoch has begun, in which it has promised nothing yet, and whoever
 * answers refuses what is left of the one before. N - majority + 1 others share an acceptor with
 * every majority that it was part of: whatever was chosen one of them knows.
 *
 * To copy what the others hold is not enough. A value that few have accepted would look as if most
 * had chosen it, though a later one may win yet. Under a ballot of its own that is settled first.
 *
 * It is tried once. Whoever runs it drops it when it takes too long, and tries again.
 */
import { EMPTY_BYTES } from "../../base/bytes.ts";
import { type Ballot, isHigherBallot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Accepted, Promised, PaxosResponse } from "./messages.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { encodeEnvelope } from "./envelope.ts";
import type { Proposer } from "./proposer.ts";
import { copiesNeeded } from "./rejoin.ts";
import type { AcceptorSet, PaxosTransport } from "./round.ts";
import { PaxosRound } from "./round.ts";
import { PromiseSet } from "./promise-set.ts";
import type { StoredRegister } from "./acceptor-state.ts";

export interface RegisterRecoveryDeps extends PaxosTransport {
  /** As of a proposal. */
  readonly id: number;
  readonly key: Key;
  readonly proposer: Proposer;
  /** Who has lost it, and is not asked. */
  readonly self: NodeId;
  /**
   * All who have not lost it, when they are fewer than are needed, and the rest is given up. All of
   * them have to answer.
   */
  readonly survivors?: ReadonlySet<NodeId> | undefined;
}

/** What to hold from now on, or that somebody is away or has refused. */
export type RecoveryOutcome = StoredRegister | "failed";

/** More ballots than others use on one key between two tries. */
const BALLOT_LEAD = 65_536;

export class RegisterRecovery {
  readonly #deps: RegisterRecoveryDeps;
  readonly #acceptorSet: AcceptorSet;
  readonly #promises: PromiseSet;
  #phase: "preparing" | "accepting" | "done" = "preparing";
  #round: PaxosRound;
  #value: Uint8Array = EMPTY_BYTES;
  #outcome: RecoveryOutcome | undefined = undefined;

  constructor(deps: RegisterRecoveryDeps, acceptorSet: AcceptorSet) {
    const { self, isUp } = deps;
    this.#deps = { ...deps, isUp: (acceptor) => acceptor !== self && isUp(acceptor) };
    this.#acceptorSet = acceptorSet;
    this.#promises = new PromiseSet(acceptorSet.voters);
    this.#round = new PaxosRound(NO_BALLOT, acceptorSet.voters);
  }

  get outcome(): RecoveryOutcome | undefined {
    return this.#outcome;
  }

  /** Of a set without the one who has lost the register, a majority. */
  needed(set: readonly NodeId[]): number {
    const { self, survivors } = this.#deps;
    if (!set.includes(self)) return (set.length >> 1) + 1;
    if (survivors === undefined) return copiesNeeded(set.length);
    return set.filter((acceptor) => survivors.has(acceptor)).length;
  }

  start(): void {
    const { id, key, proposer } = this.#deps;
    const { epoch, voters } = this.#acceptorSet;
    const ballot = proposer.next();
    if (ballot === undefined) return this.#finish("failed");
    this.#round = new PaxosRound(ballot, voters, (set) => this.needed(set));
    this.#round.broadcast(this.#deps, { kind: "prepare", id, epoch, key, ballot });
    this.#onResponse();
  }

  onResponse(from: NodeId, response: PaxosResponse): void {
    if (response.kind === "vote-rejected") this.#skipPast(response.promise);
    if (this.#phase === "done" || !isSameBallot(response.ballot, this.#round.ballot)) return;
    if (this.#isAck(from, response)) this.#round.onAck(from);
    else if (response.kind === "vote-rejected") this.#round.onNack(from);
    this.#onResponse();
  }

  onDisconnected(acceptor: NodeId): void {
    if (this.#phase === "done") return;
    this.#round.onNack(acceptor);
    this.#onResponse();
  }

  /**
   * The next try comes a while later: one ballot higher it would never catch up with a busy key.
   */
  #skipPast(promise: Ballot): void {
    if (!isHigherBallot(promise, this.#round.ballot)) return;
    this.#deps.proposer.onSeen({ ...promise, counter: promise.counter + BALLOT_LEAD });
  }

  #isAck(from: NodeId, response: PaxosResponse): response is Promised | Accepted {
    if (response.kind === "promised") {
      return this.#phase === "preparing" && this.#promises.add(from, response);
    }
    return response.kind === "accepted" && this.#phase === "accepting";
  }

  #onResponse(): void {
    if (this.#round.isImpossible) return this.#finish("failed");
    if (!this.#round.isMet) return;
    const { ballot } = this.#round;
    const { accepted, envelope, isUnanimous } = this.#promises;
    if (this.#phase === "accepting") return this.#finishWith(ballot, this.#value);
    const value = encodeEnvelope(envelope);
    if (!isUnanimous) return this.#accept(value);
    this.#finishWith(accepted, accepted.counter > 0 ? value : EMPTY_BYTES);
  }

  #accept(value: Uint8Array): void {
    const { id, key } = this.#deps;
    const { epoch, voters } = this.#acceptorSet;
    const { ballot } = this.#round;
    this.#phase = "accepting";
    this.#value = value;
    this.#round = new PaxosRound(ballot, voters, (set) => this.needed(set));
    const next = ballot.counter;
    this.#round.broadcast(this.#deps, { kind: "accept", id, epoch, key, ballot, next, value });
    this.#onResponse();
  }

  #finishWith(accepted: Ballot, value: Uint8Array): void {
    const { ballot: promise } = this.#round;
    this.#finish({ vote: { promise, accepted, value }, floor: this.#promises.floor });
  }

  #finish(outcome: RecoveryOutcome): void {
    this.#phase = "done";
    this.#outcome = outcome;
  }
}
