/**
 * Removes the tombstone of a deleted register once every acceptor holds it.
 *
 *     preparing ─majority: a tombstone─▶ accepting ─all acceptors─▶ send remove to all; done
 *
 * A majority is not enough. An acceptor that was left out may hold an older value, which would then
 * be the only remaining state of the register. Acceptors that remove the row raise their
 * partition's floor to the ballot, so that no older request is accepted. An acceptor that misses
 * the final message keeps its tombstone for a later removal.
 *
 * The caller may have missed a newer value and its deletion during the grace period of an older
 * tombstone. All acceptors then accept the newer tombstone, and nothing is removed.
 *
 * An expired value counts as a tombstone, and all acceptors accept one in its place.
 *
 * An instance makes a single attempt. The caller drops it on a timeout.
 */
import { type Ballot, isHigherBallot, isSameBallot, NO_BALLOT } from "../../protocol/ballot.ts";
import type { Accepted, Promised, VoteRejected } from "./messages.ts";
import type { Key } from "../../model/ring/key.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { encodeEnvelope } from "./envelope.ts";
import { allVoters } from "./joint-quorum.ts";
import type { ExpiryCheck } from "./operation.ts";
import type { Proposer } from "./proposer.ts";
import type { AcceptorSet, PaxosTransport } from "./round.ts";
import { PaxosRound } from "./round.ts";
import { PromiseSet } from "./promise-set.ts";

export interface RegisterRemovalDeps extends PaxosTransport {
  /** See `ProposalDeps.id`. */
  readonly id: number;
  readonly key: Key;
  readonly proposer: Proposer;
  /** Omitted if values never expire. */
  readonly isExpired?: ExpiryCheck;
  /** The ballot of the tombstone whose grace period has passed. If omitted, any tombstone goes. */
  readonly observedBallot?: Ballot;
}

/**
 * The result of a removal:
 *
 *     removed   `remove` was sent to all acceptors
 *     renewed   the acceptors hold a newer tombstone, which needs its own grace period
 *     kept      the register has a value, or an acceptor was down or rejected the request
 */
export type RemovalOutcome = "removed" | "renewed" | "kept";

export class RegisterRemoval {
  readonly #deps: RegisterRemovalDeps;
  readonly acceptorSet: AcceptorSet;
  readonly #promises: PromiseSet;
  #phase: "preparing" | "accepting" | "done" = "preparing";
  #round: PaxosRound;
  #outcome: RemovalOutcome | undefined = undefined;

  constructor(deps: RegisterRemovalDeps, acceptorSet: AcceptorSet) {
    this.#deps = deps;
    this.acceptorSet = acceptorSet;
    this.#promises = new PromiseSet(acceptorSet.voters, deps.isExpired);
    this.#round = new PaxosRound(NO_BALLOT, acceptorSet.voters);
  }

  get outcome(): RemovalOutcome | undefined {
    return this.#outcome;
  }

  start(): void {
    const { id, key, proposer } = this.#deps;
    const { epoch, voters } = this.acceptorSet;
    const ballot = proposer.next();
    if (ballot === undefined) return this.#finish("kept");
    this.#round = new PaxosRound(ballot, voters);
    this.#round.broadcast(this.#deps, { kind: "prepare", id, epoch, key, ballot });
    this.#onResponse();
  }

  onPromised(from: NodeId, promised: Promised): void {
    if (this.#phase !== "preparing" || !this.#isCurrentRound(promised)) return;
    if (this.#promises.add(from, promised)) this.#round.onAck(from);
    else this.#round.onNack(from);
    this.#onResponse();
  }

  onAccepted(from: NodeId, accepted: Accepted): void {
    if (this.#phase !== "accepting" || !this.#isCurrentRound(accepted)) return;
    this.#round.onAck(from);
    this.#onResponse();
  }

  onRejected(from: NodeId, rejected: VoteRejected): void {
    this.#deps.proposer.onSeen(rejected.promise);
    if (this.#isCurrentRound(rejected)) this.onDisconnected(from);
  }

  onDisconnected(acceptor: NodeId): void {
    if (this.#phase === "done") return;
    this.#round.onNack(acceptor);
    this.#onResponse();
  }

  get #isUnchanged(): boolean {
    const { observedBallot } = this.#deps;
    return observedBallot === undefined || !isHigherBallot(this.#promises.accepted, observedBallot);
  }

  #isCurrentRound({ ballot }: Promised | Accepted | VoteRejected): boolean {
    return isSameBallot(ballot, this.#round.ballot);
  }

  #onResponse(): void {
    if (this.#round.isImpossible) return this.#finish("kept");
    if (!this.#round.isMet) return;
    if (this.#phase === "accepting") {
      return this.#isUnchanged ? this.#remove() : this.#finish("renewed");
    }
    const { envelope } = this.#promises;
    if (envelope.value !== undefined) return this.#finish("kept");
    this.#accept(encodeEnvelope(envelope));
  }

  #accept(value: Uint8Array): void {
    const { id, key } = this.#deps;
    const { epoch, voters } = this.acceptorSet;
    const { ballot } = this.#round;
    this.#phase = "accepting";
    this.#round = new PaxosRound(ballot, voters, (set) => set.length);
    const next = ballot.counter;
    this.#round.broadcast(this.#deps, { kind: "accept", id, epoch, key, ballot, next, value });
    this.#onResponse();
  }

  #remove(): void {
    const { key, send } = this.#deps;
    const { epoch, voters } = this.acceptorSet;
    const { ballot } = this.#round;
    for (const acceptor of allVoters(voters)) {
      send(acceptor, { kind: "remove", epoch, key, ballot });
    }
    this.#finish("removed");
  }

  #finish(outcome: RemovalOutcome): void {
    this.#phase = "done";
    this.#outcome = outcome;
  }
}
