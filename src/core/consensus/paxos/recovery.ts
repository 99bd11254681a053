/**
 * Recovers an acceptor's state for one register after a disk loss or a damaged row.
 *
 *     preparing ─enough others─▶ do all hold the same ballot? ─yes──────────────────▶ store it
 *                                           └─no─▶ accepting ─enough others─────────▶ store it
 *
 * The acceptor no longer knows its promises and accepted values, although a majority may depend on
 * them. A new epoch must therefore start before recovery. The acceptor has promised nothing in that
 * epoch, and every node that responds rejects the remaining requests of the old one. Any N -
 * majority + 1 other acceptors intersect every majority that included this one, so at least one of
 * them knows any chosen value.
 *
 * Copying their state is not enough. A value that only a minority accepted would then look chosen,
 * although a later value may still win. Recovery resolves this first, under its own ballot.
 *
 * An instance makes a single attempt. The caller drops it on a timeout and retries.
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
  /** See `ProposalDeps.id`. */
  readonly id: number;
  readonly key: Key;
  readonly proposer: Proposer;
  /** The acceptor that lost its state. It is sent no requests. */
  readonly self: NodeId;
  /**
   * For a forced recovery, the intact acceptors, which are fewer than normally required. All of
   * them must respond.
   */
  readonly survivors?: ReadonlySet<NodeId> | undefined;
}

/** The state to store, or `failed` if too many acceptors were down or rejected the request. */
export type RecoveryOutcome = StoredRegister | "failed";

/** More ballots than other proposers use on one key between two attempts. */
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

  /** Returns the responses required from a set. A set without this node needs a majority. */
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

  /** Skips far ahead. Retries are delayed, so one ballot higher would never catch a busy key. */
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
