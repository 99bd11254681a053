/**
 * Where the cluster agrees on its layout: one register (`core/register`) that the voters keep, and
 * this node's part in it as a voter and as one who proposes.
 *
 *     what follows layout 7 ──▶ register: is 7 still the last? ──majority──▶ layout 8
 *                                                         └─ no: the later one is what is told
 *
 * A voter without a vote of its own actor may have lost one. It asks the others first: where nobody
 * has ever voted it is new, like them. Otherwise it votes from the first election that its disk has
 * seen, once it has what the others hold; `isVoting` tells the steward that one is needed.
 *
 * When most voters have lost theirs there is no majority left to elect anybody. Then they wait
 * until every member has been there for a while, and nobody goes by a later layout: what was agreed
 * on and forgotten was never begun, and they vote again.
 *
 * Who has proposed a layout may be the only one to know that it was agreed on, and forget it. So a
 * voter that has accepted one, and is told nothing of it, reads the register.
 */
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { Acceptor } from "../../consensus/paxos/acceptor.ts";
import { decodeEnvelope } from "../../consensus/paxos/envelope.ts";
import { everyVoter } from "../../consensus/paxos/majorities.ts";
import type { Promised, RegisterMessage, RegisterQuestion } from "../../consensus/paxos/messages.ts";
import type { ChangeOperation, RegisterOutcome } from "../../consensus/paxos/operation.ts";
import { Proposal } from "../../consensus/paxos/proposal.ts";
import { Proposer } from "../../consensus/paxos/proposer.ts";
import { DEFAULT_REGISTER_CONFIG } from "../../consensus/paxos/register-config.ts";
import { copiesNeeded, joinCopies } from "../../consensus/paxos/rejoining.ts";
import { decodeVote, encodeVote, type Held } from "../../consensus/paxos/vote.ts";
import { keyOf } from "../../model/ring/key.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/ring/node-id.ts";
import { type Ballot, NO_BALLOT, PROPOSERS } from "../../protocol/ballot.ts";
import { epochIn, layoutBytes, layoutIn } from "./kept-layout.ts";
import type { OwnRows } from "./own-rows.ts";

export interface LayoutRegisterSetup {
  readonly self: NodeId;
  readonly own: OwnRows;
  readonly random: Random;
  readonly layout: () => Layout;
  /** See `KeptLayout`. */
  readonly firstElection: () => number;
  readonly isUp: (peer: NodeId) => boolean;
  /** It does not vote before there is a new election. */
  readonly onLost: (now: Instant) => void;
  /** This layout was agreed on, and nobody has said so. */
  readonly onFound: (layout: Layout) => void;
  /** Also to this very node, which hears it when the present input is done. */
  readonly send: (to: NodeId, message: RegisterMessage) => void;
}

/** The layout that is agreed on now, be it this proposal or another one; or why nobody knows. */
export type Agreement =
  | { readonly kind: "agreed"; readonly layout: Layout; readonly isOurs: boolean }
  | Extract<RegisterOutcome, { kind: "unavailable" | "unknown" }>;

type Change = ChangeOperation["change"];

interface Open {
  readonly proposal: Proposal;
  readonly done: (now: Instant, agreement: Agreement) => void;
}

const ROW = "vote";
const KEY = keyOf("layout", "layout");
const ASK_EVERY_MS = 1_000;
const ID_MAX: number = 2 ** 48;
/** Longer than any election takes, and any proposal of before. */
const NO_ELECTION_MS = 10_000;
/** Longer than anybody waits for a proposal. */
const UNTOLD_MS = 10_000;
const READ_WITHIN_MS = 2_000;
const NEVER = Number.POSITIVE_INFINITY;

export class LayoutRegister {
  readonly #setup: LayoutRegisterSetup;
  readonly #acceptor: Acceptor = new Acceptor();
  readonly #proposer: Proposer;
  readonly #open: Map<number, Open> = new Map();
  #held: Held = { vote: undefined, floor: NO_BALLOT };
  /** Votes that are on their way to the disk. */
  #storing = 0;
  /** There was no room for the last one: what is held here is not on the disk. */
  #isUnstored = false;
  #lastId: number;
  /** What others hold, while this node does not vote. */
  readonly #copies: Map<NodeId, Held> = new Map();
  #copiesSince = 0;
  /** Others have voted, and this disk knows of no election since. */
  #hasLost = false;
  /** Since when everybody is there, and no other layout has come. */
  #allThereSince: Instant = NEVER;
  #askAt: Instant = NEVER;
  #readAt: Instant = NEVER;

  constructor(setup: LayoutRegisterSetup) {
    this.#setup = setup;
    this.#proposer = new Proposer(setup.random.integer(PROPOSERS), 0);
    this.#lastId = setup.random.integer(ID_MAX);
    const row = setup.own.getSigned(ROW);
    const vote = row === undefined ? undefined : decodeVote(row);
    if (vote !== undefined) this.#held = { vote, floor: NO_BALLOT };
    this.#acceptor.isVoting = vote !== undefined;
  }

  /** False of a voter that has lost its vote, or cannot say yet whether it has. */
  get hasVote(): boolean {
    return this.#acceptor.isVoting || !this.#isVoter;
  }

  /** False of a voter that has lost its vote: the voters have to be elected anew. */
  get isVoting(): boolean {
    return this.#acceptor.isVoting || !this.#hasLost || !this.#isVoter;
  }

  get nextDeadline(): Instant {
    let at = Math.min(this.#askAt, this.#readAt);
    for (const { proposal } of this.#open.values()) at = Math.min(at, proposal.dueAt);
    return at;
  }

  start(now: Instant): void {
    this.#awaitWord(now);
    this.#askAt = now;
  }

  /** Proposes `next` as what follows the layout of now. */
  propose(
    now: Instant,
    next: Layout,
    withinMs: number,
    done: (now: Instant, agreement: Agreement) => void,
  ): void {
    const base = this.#setup.layout();
    const change: Change = (current) => {
      const last = current === undefined ? 0 : (epochIn(current) ?? NEVER);
      // A layout that anybody goes by was agreed on: votes that know less of it were lost.
      return last <= base.epoch ? layoutBytes(next) : "keep";
    };
    this.#begin(now, change, withinMs, done);
  }

  /** Without a change it is a read. */
  #begin(now: Instant, change: Change | undefined, withinMs: number, done: Open["done"]): void {
    const { random, isUp, send, layout } = this.#setup;
    const base = layout();
    const id = ++this.#lastId;
    const setup = { id, key: KEY, deadlineAt: now + withinMs, operation: change && { id, change } };
    const parts = { config: DEFAULT_REGISTER_CONFIG, proposer: this.#proposer, random };
    const electorate = { epoch: base.votersSince, voters: base.voters };
    const proposal = new Proposal({ ...setup, ...parts, isUp, send }, electorate);
    this.#open.set(id, { proposal, done });
    proposal.start(now);
    this.#settle(now, id);
  }

  receive(now: Instant, from: NodeId, told: RegisterMessage): void {
    // Values are kept here and there, and those of a message are views of a frame.
    const message = "value" in told ? { ...told, value: told.value.slice() } : told;
    switch (message.kind) {
      case "accept":
        this.#judge(from, message);
        return this.#awaitWord(now);
      case "prepare":
      case "remove":
        return this.#judge(from, message);
      case "promised":
        if (message.id === 0) return this.#onCopy(now, from, message);
        this.#open.get(message.id)?.proposal.onPromised(now, from, message);
        break;
      case "accepted":
        this.#open.get(message.id)?.proposal.onAccepted(now, from, message);
        break;
      case "vote-refused":
        this.#open.get(message.id)?.proposal.onRefused(now, from, message);
        break;
    }
    this.#settle(now, message.id);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    for (const [id, { proposal }] of this.#open) {
      proposal.onLost(now, peer);
      this.#settle(now, id);
    }
  }

  onLayout(now: Instant): void {
    this.#awaitWord(now);
    this.#askAt = now;
    this.#allThereSince = NEVER;
    const { votersSince: epoch, voters } = this.#setup.layout();
    for (const [id, { proposal }] of this.#open) {
      proposal.onElectorate(now, { epoch, voters });
      this.#settle(now, id);
    }
  }

  advance(now: Instant): void {
    for (const [id, { proposal }] of this.#open) {
      if (now >= proposal.dueAt) proposal.onDeadline(now);
      this.#settle(now, id);
    }
    if (now >= this.#askAt) this.#askForCopies(now);
    if (now >= this.#readAt) this.#read(now);
  }

  #awaitWord(now: Instant): void {
    const { vote } = this.#held;
    const value = vote && decodeEnvelope(vote.value)?.value;
    const accepted = value === undefined ? 0 : (epochIn(value) ?? 0);
    const isUntold = this.#isVoter && accepted > this.#setup.layout().epoch;
    this.#readAt = isUntold ? now + UNTOLD_MS : NEVER;
  }

  #read(now: Instant): void {
    const { layout, onFound } = this.#setup;
    this.#readAt = NEVER;
    this.#begin(now, undefined, READ_WITHIN_MS, (at, agreement) => {
      if (agreement.kind !== "agreed") this.#awaitWord(at);
      else if (agreement.layout.epoch > layout().epoch) onFound(agreement.layout);
    });
  }

  get #isVoter(): boolean {
    return everyVoter(this.#setup.layout().voters).includes(this.#setup.self);
  }

  #settle(now: Instant, id: number): void {
    const open = this.#open.get(id);
    const outcome = open?.proposal.outcome;
    if (open === undefined || outcome === undefined) return;
    this.#open.delete(id);
    if (outcome.kind === "unavailable" || outcome.kind === "unknown") {
      return open.done(now, outcome);
    }
    const layout = outcome.value === undefined ? undefined : layoutIn(outcome.value);
    const isOurs = outcome.kind === "changed";
    const agreed = layout ?? this.#setup.layout();
    open.done(now, { kind: "agreed", layout: agreed, isOurs });
  }

  #judge(from: NodeId, question: RegisterQuestion): void {
    const { layout, send } = this.#setup;
    const { votersSince: epoch } = layout();
    // Nothing is ever removed here.
    if (question.kind === "remove") return;
    const { id, ballot } = question;
    if (question.epoch !== epoch || !this.#isVoter) {
      const reason = question.epoch !== epoch ? "stale-epoch" : "not-owner";
      const refused = { kind: "vote-refused", id, ballot, promise: NO_BALLOT } as const;
      return send(from, { ...refused, reason, epoch });
    }
    // Who does not vote tells what it holds all the same: a look binds nobody.
    const isLook = question.kind === "prepare" && ballot.counter === 0;
    const { held, answer } = isLook
      ? this.#acceptor.prepare(this.#held, question)
      : this.#acceptor.judge(this.#held, question);
    if (held !== undefined) this.#held = held;
    if (answer === undefined) return;
    const isStored = held === undefined && this.#storing === 0 && !this.#isUnstored;
    if (isStored) return send(from, answer);
    this.#store(() => send(from, answer));
  }

  /** What it says leaves when it is durable, and so does what says nothing new. */
  #store(done: (now: Instant) => void): void {
    const { vote } = this.#held;
    if (vote === undefined) return;
    this.#storing++;
    this.#setup.own.putSigned(ROW, encodeVote(vote), (now, answer) => {
      this.#storing--;
      this.#isUnstored = answer !== "durable";
      if (answer === "durable") done(now);
    });
  }

  #askForCopies(now: Instant): void {
    this.#askAt = NEVER;
    if (this.#acceptor.isVoting || !this.#isVoter) return;
    this.#askAt = now + ASK_EVERY_MS;
    const { layout, self, send } = this.#setup;
    const { voters, votersSince: epoch } = layout();
    if (epoch !== this.#copiesSince) this.#copies.clear();
    this.#copiesSince = epoch;
    const look = { kind: "prepare", id: 0, epoch, key: KEY, ballot: NO_BALLOT } as const;
    for (const voter of everyVoter(voters)) if (voter !== self) send(voter, look);
    this.#vote(now);
  }

  #onCopy(now: Instant, from: NodeId, promised: Promised): void {
    const { ballot, accepted, floor, value } = promised;
    if (this.#acceptor.isVoting || ballot.counter !== 0) return;
    const vote = accepted.counter === 0 ? undefined : voteOf(accepted, value);
    this.#copies.set(from, { vote, floor });
    this.#vote(now);
  }

  /** With enough copies: at once where nobody has voted yet, else after a new election. */
  #vote(now: Instant): void {
    const { layout, self, firstElection } = this.#setup;
    const { voters, votersSince } = layout();
    const isEnough = voters.every((set) => {
      const others = set.filter((voter) => voter !== self);
      const needed = Math.min(copiesNeeded(set.length), others.length);
      return others.filter((voter) => this.#copies.has(voter)).length >= needed;
    });
    if (!isEnough || this.#storing > 0) return;
    const joined = [...this.#copies.values()].reduce(
      (all, copy) => joinCopies([all, copy]),
      this.#held,
    );
    const isNew = joined.vote === undefined;
    this.#hasLost = !isNew && votersSince <= firstElection();
    if (this.#hasLost && !this.#isLeftAlone(now)) return this.#setup.onLost(now);
    this.#held = isNew ? { ...joined, vote: voteOf(NO_BALLOT, new Uint8Array(0)) } : joined;
    this.#store(() => {
      this.#acceptor.isVoting = true;
      this.#askAt = NEVER;
    });
    this.#askAt = now + ASK_EVERY_MS;
  }

  /** No election will come: there would have been one. */
  #isLeftAlone(now: Instant): boolean {
    const { layout, self, isUp } = this.#setup;
    const { nodes, voters } = layout();
    const isThere =
      nodes.every(({ id }) => isUp(id)) &&
      everyVoter(voters).every((voter) => voter === self || this.#copies.has(voter));
    this.#allThereSince = isThere ? Math.min(this.#allThereSince, now) : NEVER;
    return now - this.#allThereSince >= NO_ELECTION_MS;
  }
}

function voteOf(accepted: Ballot, value: Uint8Array): NonNullable<Held["vote"]> {
  return { promise: accepted, accepted, value: value.slice() };
}
