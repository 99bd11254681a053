/**
 * A simulated proposer node. It runs concurrent proposals, with one `Proposer` per boot.
 *
 * It performs the duties of a proposal's caller: routing responses by proposal id, waking proposals
 * at their deadlines, and passing on newer epochs.
 */
import type { PaxosResponse, PaxosRequest } from "#src/core/cluster/register/messages.ts";
import type { RegisterOperation, RegisterOutcome } from "#src/core/cluster/register/operation.ts";
import { Proposal } from "#src/core/cluster/register/proposal.ts";
import { Proposer } from "#src/core/cluster/register/proposer.ts";
import type { PaxosTransport } from "#src/core/cluster/register/round.ts";
import type { NodeId } from "#src/core/model/node-id.ts";
import { PROPOSER_ID_LIMIT } from "#src/core/protocol/ballot.ts";
import { WakeTimer } from "#src/sim/subsystems/event-loop.ts";
import type { AcceptorProcess } from "./acceptor-process.ts";
import type { RegisterWorld } from "./register-world.ts";

const TIMEOUT_MS = 200;
const CONFIG = { roundTimeoutMs: 30, backoffMs: 4, backoffMsMax: 60 };

interface PendingProposal {
  readonly proposal: Proposal;
  readonly done: (outcome: RegisterOutcome) => void;
  readonly timer: WakeTimer;
}

export class ProposerProcess {
  readonly #world: RegisterWorld;
  readonly #acceptors: ReadonlyMap<NodeId, AcceptorProcess>;
  readonly #proposals: Map<number, PendingProposal> = new Map();
  #proposer: Proposer;
  #nextId = 1;
  /** The latest epoch that this node knows. */
  epoch = 0;

  constructor(world: RegisterWorld, acceptors: ReadonlyMap<NodeId, AcceptorProcess>) {
    this.#world = world;
    this.#acceptors = acceptors;
    this.#proposer = this.#boot();
  }

  propose(
    operation: RegisterOperation | undefined,
    done: (outcome: RegisterOutcome) => void,
  ): void {
    const { now, random } = this.#world;
    const id = this.#nextId++;
    const proposal = new Proposal(
      {
        id,
        deadlineAt: now + TIMEOUT_MS,
        operation,
        config: CONFIG,
        proposer: this.#proposer,
        random,
        ...this.#transport(),
      },
      this.#world.acceptorSet(this.epoch),
    );
    const timer = new WakeTimer(this.#world, () => {
      if (!this.#proposals.has(id)) return;
      proposal.onDeadline(this.#world.now);
      this.#checkOutcome(id);
    });
    this.#proposals.set(id, { proposal, done, timer });
    proposal.start(now);
    this.#checkOutcome(id);
  }

  learnEpoch(epoch: number): void {
    if (epoch <= this.epoch) return;
    this.epoch = epoch;
    const acceptorSet = this.#world.acceptorSet(epoch);
    for (const [id, { proposal }] of this.#proposals) {
      proposal.onAcceptorSet(this.#world.now, acceptorSet);
      this.#checkOutcome(id);
    }
  }

  /** Crashes and reboots the node. All pending proposals end with an unknown outcome. */
  crash(): void {
    const pending = [...this.#proposals.values()];
    this.#proposals.clear();
    this.#proposer = this.#boot();
    for (const { done } of pending) done({ kind: "unknown" });
  }

  #boot(): Proposer {
    const { random, options } = this.#world;
    const { countersMax } = options;
    const proposer = new Proposer(random.integer(PROPOSER_ID_LIMIT));
    proposer.onSeen({ counter: random.integer(countersMax), proposer: 0 });
    return proposer;
  }

  #transport(): PaxosTransport {
    return {
      isUp: () => true,
      send: (to, request) => this.#send(to, request),
    };
  }

  #send(to: NodeId, request: PaxosRequest): void {
    const acceptor = this.#acceptors.get(to)!;
    const onResponse = (response: PaxosResponse): void => this.#receive(to, response);
    this.#world.transmit(request, (received) =>
      acceptor.receive(received, (response) => this.#world.transmit(response, onResponse)),
    );
  }

  #receive(from: NodeId, response: PaxosResponse): void {
    const { now } = this.#world;
    const proposal = this.#proposals.get(response.id)?.proposal;
    if (proposal === undefined) return;
    if (response.kind === "promised") proposal.onPromised(now, from, response);
    else if (response.kind === "accepted") proposal.onAccepted(now, from, response);
    else {
      proposal.onRejected(now, from, response);
      this.learnEpoch(response.epoch);
    }
    this.#checkOutcome(response.id);
  }

  #checkOutcome(id: number): void {
    const pending = this.#proposals.get(id);
    if (pending === undefined) return;
    const { proposal, done, timer } = pending;
    if (proposal.outcome !== undefined) {
      this.#proposals.delete(id);
      return done(proposal.outcome);
    }
    timer.wakeBy(proposal.dueAt);
  }
}
