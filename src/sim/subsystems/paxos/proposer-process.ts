/**
 * A node that proposes for clients: many proposals and removals at a time, one proposer a boot.
 *
 * It does what the caller of a proposal has to do: routes answers by the id of the proposal, wakes
 * it when it is due, and tells it of an epoch that it has heard of.
 */
import type { Instant } from "../../../core/base/instant.ts";
import type { RegisterAnswer, RegisterQuestion } from "../../../core/consensus/paxos/messages.ts";
import type { ChangeOperation, RegisterOutcome } from "../../../core/consensus/paxos/operation.ts";
import { Proposal } from "../../../core/consensus/paxos/proposal.ts";
import { Proposer } from "../../../core/consensus/paxos/proposer.ts";
import { Removal } from "../../../core/consensus/paxos/removal.ts";
import type { Mail } from "../../../core/consensus/paxos/round.ts";
import type { NodeId } from "../../../core/model/ring/node-id.ts";
import { PROPOSERS } from "../../../core/protocol/ballot.ts";
import type { AcceptorProcess } from "./acceptor-process.ts";
import { REGISTER_KEY, type RegisterWorld } from "./register-world.ts";

const TIMEOUT_MS = 200;
const CONFIG = { roundMs: 30, restMs: 4, restMsMax: 60 };
const TURN_BYTES_MAX = 10_000;

interface OpenProposal {
  readonly proposal: Proposal;
  readonly done: (outcome: RegisterOutcome) => void;
  /** When it will be looked at next, at the latest. */
  wakeAt: Instant;
}

export class ProposerProcess {
  readonly #world: RegisterWorld;
  readonly #acceptors: ReadonlyMap<NodeId, AcceptorProcess>;
  readonly #proposals: Map<number, OpenProposal> = new Map();
  readonly #removals: Map<number, Removal> = new Map();
  #proposer: Proposer;
  #nextId = 1;
  /** The last that it knows to have begun. */
  epoch = 0;
  removedCount = 0;

  constructor(world: RegisterWorld, acceptors: ReadonlyMap<NodeId, AcceptorProcess>) {
    this.#world = world;
    this.#acceptors = acceptors;
    this.#proposer = this.#boot();
  }

  propose(operation: ChangeOperation | undefined, done: (outcome: RegisterOutcome) => void): void {
    const { now, random } = this.#world;
    const id = this.#nextId++;
    const proposal = new Proposal(
      {
        id,
        key: REGISTER_KEY,
        deadlineAt: now + TIMEOUT_MS,
        operation,
        config: CONFIG,
        proposer: this.#proposer,
        random,
        ...this.#mail(),
      },
      this.#world.electorate(this.epoch),
    );
    this.#proposals.set(id, { proposal, done, wakeAt: Number.POSITIVE_INFINITY });
    proposal.start(now);
    this.#look(id);
  }

  remove(): void {
    const id = this.#nextId++;
    const setup = { id, key: REGISTER_KEY, proposer: this.#proposer, ...this.#mail() };
    const removal = new Removal(setup, this.#world.electorate(this.epoch));
    this.#removals.set(id, removal);
    removal.start();
  }

  learnEpoch(epoch: number): void {
    if (epoch <= this.epoch) return;
    this.epoch = epoch;
    const electorate = this.#world.electorate(epoch);
    for (const [id, { proposal }] of this.#proposals) {
      proposal.onElectorate(this.#world.now, electorate);
      this.#look(id);
    }
  }

  /** Whoever waits for it notices, and knows nothing. */
  crash(): void {
    const open = [...this.#proposals.values()];
    this.#proposals.clear();
    this.#removals.clear();
    this.#proposer = this.#boot();
    for (const { done } of open) done({ kind: "unknown", since: 0 });
  }

  #boot(): Proposer {
    const { random, options } = this.#world;
    const { countersMax, hasTurns } = options;
    const proposer = new Proposer(random.integer(PROPOSERS), hasTurns ? TURN_BYTES_MAX : 0);
    proposer.onSeen({ counter: random.integer(countersMax), proposer: 0 });
    return proposer;
  }

  #mail(): Mail {
    return {
      isUp: () => true,
      send: (to, question) => this.#send(to, question),
    };
  }

  #send(to: NodeId, question: RegisterQuestion): void {
    const acceptor = this.#acceptors.get(to)!;
    const onAnswer = (answer: RegisterAnswer): void => this.#receive(to, answer);
    this.#world.carry(question, (carried) =>
      acceptor.receive(carried, (answer) => this.#world.carry(answer, onAnswer)),
    );
  }

  #receive(from: NodeId, answer: RegisterAnswer): void {
    const { now } = this.#world;
    const removal = this.#removals.get(answer.id);
    if (removal !== undefined) this.#tellRemoval(removal, from, answer);
    const proposal = this.#proposals.get(answer.id)?.proposal;
    if (proposal === undefined) return;
    if (answer.kind === "promised") proposal.onPromised(now, from, answer);
    else if (answer.kind === "accepted") proposal.onAccepted(now, from, answer);
    else {
      proposal.onRefused(now, from, answer);
      this.learnEpoch(answer.epoch);
    }
    this.#look(answer.id);
  }

  #tellRemoval(removal: Removal, from: NodeId, answer: RegisterAnswer): void {
    if (answer.kind === "promised") removal.onPromised(from, answer);
    else if (answer.kind === "accepted") removal.onAccepted(from, answer);
    else removal.onRefused(from, answer);
    if (removal.outcome === undefined) return;
    if (removal.outcome === "removed") this.removedCount++;
    this.#removals.delete(answer.id);
  }

  #look(id: number): void {
    const open = this.#proposals.get(id);
    if (open === undefined) return;
    const { proposal, done } = open;
    if (proposal.outcome !== undefined) {
      this.#proposals.delete(id);
      return done(proposal.outcome);
    }
    const { dueAt } = proposal;
    if (dueAt >= open.wakeAt) return;
    open.wakeAt = dueAt;
    this.#world.after(Math.max(0, dueAt - this.#world.now), () => this.#wake(id, dueAt));
  }

  #wake(id: number, wakeAt: Instant): void {
    const open = this.#proposals.get(id);
    if (open?.wakeAt !== wakeAt) return;
    open.wakeAt = Number.POSITIVE_INFINITY;
    open.proposal.onDeadline(this.#world.now);
    this.#look(id);
  }
}
