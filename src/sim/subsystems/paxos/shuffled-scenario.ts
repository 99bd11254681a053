/**
 * A minimal register scenario without a clock: a few compare-and-sets, while acceptors lose their
 * disks one at a time.
 *
 *     messages in flight   { prepare 7 → a · promised 5 → p · accept 7 → c · … }
 *     a step               a random message arrives, or a proposal times out
 *
 * Delivery order does not depend on latency, so an interleaving that a simulated network produces
 * once in a million runs occurs here about once in a thousand.
 */
import { NO_BALLOT, PROPOSER_ID_LIMIT } from "../../../core/protocol/ballot.ts";
import { Random } from "../../../core/base/random.ts";
import { utf8Decode, utf8Encode } from "../../../core/base/utf8.ts";
import type { PaxosResponse, PaxosRequest } from "../../../core/consensus/paxos/messages.ts";
import { Acceptor, rejection } from "../../../core/consensus/paxos/acceptor.ts";
import { Proposal } from "../../../core/consensus/paxos/proposal.ts";
import { Proposer } from "../../../core/consensus/paxos/proposer.ts";
import { RegisterRecovery } from "../../../core/consensus/paxos/recovery.ts";
import type { AcceptorSet } from "../../../core/consensus/paxos/round.ts";
import type { StoredRegister } from "../../../core/consensus/paxos/acceptor-state.ts";
import { type NodeId, nodeId } from "../../../core/model/ring/node-id.ts";
import type { LinearizabilityVerdict, RegisterEvent } from "../../checks/linearizability.ts";
import { checkLinearizability, type RegisterState } from "../../checks/linearizability.ts";
import { REGISTER_KEY } from "./register-world.ts";

export interface ShuffledOptions {
  readonly acceptors: number;
  readonly operations: number;
  readonly losses: number;
}

interface AcceptorNode {
  readonly name: NodeId;
  readonly acceptor: Acceptor;
  stored: StoredRegister;
  epoch: number;
  /** The recovery in progress after a disk loss. */
  recovery: RegisterRecovery | undefined;
}

interface Running {
  readonly proposal: Proposal;
  readonly proposer: Proposer;
  readonly calledAt: number;
  /** Undefined for a read. */
  readonly written: { readonly value: string; readonly expected: RegisterState } | undefined;
}

const EMPTY_STATE: StoredRegister = { vote: undefined, floor: NO_BALLOT };
const INITIAL_COUNTER_MAX = 30;
const LATE_RATE = 0.3;
const LATE_CHANCE = 0.04;
const STEPS_MAX = 150;
const CHECKER_STEPS_MAX = 100_000;
const CONFIG = { roundTimeoutMs: 1, backoffMs: 1, backoffMsMax: 1 };

export class ShuffledScenario {
  readonly #random: Random;
  readonly #options: ShuffledOptions;
  readonly #nodes: readonly AcceptorNode[];
  readonly #inFlight: (() => void)[] = [];
  /** Messages on a much slower path. */
  readonly #late: (() => void)[] = [];
  readonly #running: Map<number, Running> = new Map();
  readonly #history: RegisterEvent[] = [];
  #epoch = 0;
  #step = 0;
  #started = 0;
  #lost = 0;
  #seen: RegisterState = undefined;

  constructor(seed: number, options: ShuffledOptions) {
    this.#random = new Random(seed);
    this.#options = options;
    this.#nodes = Array.from({ length: options.acceptors }, (_, index) => {
      const name = nodeId(`a${index}`);
      return { name, acceptor: new Acceptor(), stored: EMPTY_STATE, epoch: 0, recovery: undefined };
    });
  }

  run(): LinearizabilityVerdict {
    const { operations, losses } = this.#options;
    while (this.#step++ < STEPS_MAX) {
      const kind = this.#random.integer(12);
      if (kind === 0 && this.#started < operations) this.#startOperation();
      else if (kind === 1 && this.#lost < losses) this.#loseDisk();
      else if (kind === 2) this.#timeOutProposal();
      else this.#deliver();
    }
    for (const { calledAt: invokedAt, written } of this.#running.values()) {
      if (written === undefined) continue;
      this.#history.push({
        kind: "cas",
        ...written,
        isDone: true,
        invokedAt,
        completedAt: undefined,
      });
    }
    return checkLinearizability(this.#history, CHECKER_STEPS_MAX);
  }

  /** Starts a new epoch for an acceptor that is about to recover. */
  beginFence(): number {
    return ++this.#epoch;
  }

  #randomProposer(): Proposer {
    const proposer = new Proposer(this.#random.integer(PROPOSER_ID_LIMIT), 0);
    proposer.onSeen({ counter: this.#random.integer(INITIAL_COUNTER_MAX), proposer: 0 });
    return proposer;
  }

  #acceptorSet(epoch: number): AcceptorSet {
    return { epoch, voters: [this.#nodes.map(({ name }) => name)] };
  }

  #startOperation(): void {
    const id = ++this.#started;
    const proposer = this.#randomProposer();
    const isRead = this.#random.chance(0.2);
    const written = isRead ? undefined : { value: `v${id}`, expected: this.#seen };
    const change = (current: Uint8Array | undefined): Uint8Array | "keep" =>
      textOf(current) === written?.expected ? utf8Encode(written!.value) : "keep";
    const proposal = new Proposal(
      {
        id,
        key: REGISTER_KEY,
        deadlineAt: Number.POSITIVE_INFINITY,
        operation: isRead ? undefined : { id, change },
        config: CONFIG,
        proposer,
        random: this.#random,
        isUp: () => true,
        send: (to, request) =>
          this.#send(to, request, (response) => this.#onResponse(id, to, response)),
      },
      this.#acceptorSet(this.#random.integer(this.#epoch + 1)),
    );
    this.#running.set(id, { proposal, proposer, calledAt: this.#step, written });
    proposal.start(0);
    this.#checkOutcome(id);
  }

  #send(to: NodeId, request: PaxosRequest, onResponse: (response: PaxosResponse) => void): void {
    this.#enqueue(() => {
      const response = this.#handle(
        this.#nodes.find(({ name }) => name === to)!,
        request,
      );
      if (response !== undefined) this.#enqueue(() => onResponse(response));
    });
  }

  #handle(node: AcceptorNode, request: PaxosRequest): PaxosResponse | undefined {
    if (request.kind === "remove") return undefined;
    const { epoch } = node;
    if (request.epoch < epoch) return rejection(request, "stale-epoch", { epoch });
    node.epoch = request.epoch;
    const { stored, response } = node.acceptor.handle(node.stored, request);
    if (stored !== undefined) node.stored = stored;
    return response;
  }

  #onResponse(id: number, from: NodeId, response: PaxosResponse): void {
    const proposal = this.#running.get(id)?.proposal;
    if (proposal === undefined) return;
    if (response.kind === "promised") proposal.onPromised(0, from, response);
    else if (response.kind === "accepted") proposal.onAccepted(0, from, response);
    else {
      proposal.onRejected(0, from, response);
      if (response.reason === "stale-epoch") {
        proposal.onAcceptorSet(0, this.#acceptorSet(response.epoch));
      }
    }
    this.#checkOutcome(id);
  }

  #checkOutcome(id: number): void {
    const { proposal, calledAt: invokedAt, written } = this.#running.get(id)!;
    const { outcome } = proposal;
    if (outcome === undefined) return;
    this.#running.delete(id);
    const completedAt = this.#step;
    if (outcome.kind === "unavailable" || outcome.kind === "unknown") {
      if (outcome.kind === "unavailable" || written === undefined) return;
      this.#history.push({
        kind: "cas",
        ...written,
        isDone: true,
        invokedAt,
        completedAt: undefined,
      });
      return;
    }
    this.#seen = textOf(outcome.value);
    const times = { invokedAt, completedAt };
    if (outcome.kind === "kept") this.#history.push({ kind: "read", value: this.#seen, ...times });
    else this.#history.push({ kind: "cas", ...written!, isDone: true, ...times });
  }

  #enqueue(deliver: () => void): void {
    (this.#random.chance(LATE_RATE) ? this.#late : this.#inFlight).push(deliver);
  }

  #deliver(): void {
    const isLate = this.#inFlight.length === 0 || this.#random.chance(LATE_CHANCE);
    const queue = isLate ? this.#late : this.#inFlight;
    if (queue.length === 0) return;
    const [deliver] = queue.splice(this.#random.integer(queue.length), 1);
    deliver!();
  }

  #loseDisk(): void {
    if (this.#nodes.some(({ acceptor }) => !acceptor.isVoting)) return;
    const node = this.#random.pick(this.#nodes);
    this.#lost++;
    // A disk loss is dangerous when messages sent before it arrive long after it, so delay them
    // all.
    this.#late.push(...this.#inFlight.splice(0));
    node.stored = EMPTY_STATE;
    node.epoch = 0;
    node.acceptor.isVoting = false;
    this.#recover(node, this.beginFence());
  }

  #recover(node: AcceptorNode, epoch: number): void {
    const recovery: RegisterRecovery = new RegisterRecovery(
      {
        id: 0,
        key: REGISTER_KEY,
        proposer: this.#randomProposer(),
        self: node.name,
        isUp: () => true,
        send: (to, request) =>
          this.#send(to, request, (response) => {
            if (node.recovery !== recovery) return;
            recovery.onResponse(to, response);
            this.#onRecovery(node, recovery, epoch);
          }),
      },
      this.#acceptorSet(epoch),
    );
    node.recovery = recovery;
    recovery.start();
  }

  #onRecovery(node: AcceptorNode, { outcome }: RegisterRecovery, epoch: number): void {
    if (outcome === undefined) return;
    if (outcome === "failed") return this.#recover(node, epoch);
    node.recovery = undefined;
    node.stored = outcome;
    node.epoch = epoch;
    node.acceptor.isVoting = true;
  }

  /** Times out a random proposal, which then starts a new round. */
  #timeOutProposal(): void {
    const running = [...this.#running];
    if (running.length === 0) return;
    const [id, { proposal }] = this.#random.pick(running);
    proposal.onDeadline(proposal.dueAt);
    this.#checkOutcome(id);
  }
}

function textOf(bytes: Uint8Array | undefined): RegisterState {
  return bytes === undefined ? undefined : utf8Decode(bytes, 0, bytes.length);
}
