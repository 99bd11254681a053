/**
 * The CASPaxos register (see `register/`) in which the voters agree on the layout. This class
 * is the node's acceptor, if it is a voter, and its proposer.
 *
 *     successor of layout 7 ──▶ register: is 7 still the latest? ──majority──▶ layout 8
 *                                                                └─ no: returns the later layout
 *
 * Acceptor state is stamped with the node's actor ID, which changes when a disk is restored or
 * copied. Two further protocols deal with lost state. A member that finds no state with its own
 * stamp gets one through `vote-recovery.ts`, and `isVoting` tells the rebalance leader if that
 * needs an election. Voters that are gone for good are replaced through `forced-election.ts`.
 *
 * A node runs one proposal at a time, because each new ballot would reject the accept of the
 * previous one. The newest waiting proposal runs next, as it has the most time left.
 *
 * A proposer may be the only node that knows that its layout was chosen, and may then crash. A
 * voter that accepted a layout and receives no confirmation therefore reads the register itself.
 *
 * The rules that comments name are in docs/internals/safety-rules.md.
 */
import { assert } from "../../base/assert.ts";
import type { Instant } from "../../base/instant.ts";
import type { Random } from "../../base/random.ts";
import { Acceptor, NO_VOTE, rejection } from "../register/acceptor.ts";
import { allVoters } from "../register/joint-quorum.ts";
import type { PaxosRequest } from "../register/messages.ts";
import type { RegisterOperation, RegisterOutcome } from "../register/operation.ts";
import { Proposal, DEFAULT_REGISTER_CONFIG } from "../register/proposal.ts";
import { Proposer } from "../register/proposer.ts";
import type { AcceptorSet } from "../register/round.ts";
import {
  decodeAcceptorState,
  encodeAcceptorState,
  type AcceptorState,
} from "../register/acceptor-state.ts";
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import { isHigherBallot, NO_BALLOT, PROPOSER_ID_LIMIT } from "../../protocol/ballot.ts";
import { type ForcedElectionDeps, forceElection, neededToForce } from "./forced-election.ts";
import type { LayoutAgreement, OnAgreement } from "./layout-agreement.ts";
import type { CopyRequest, RegisterMessage } from "./messages.ts";
import { decodeLayoutEpoch, encodeLayoutRow, decodeLayoutRow } from "./persisted-layout.ts";
import type { CreateTimer, PartTimer } from "./rebalance-deps.ts";
import type { SystemRows } from "./system-rows.ts";
import { acceptedRow, VoteRecovery } from "./vote-recovery.ts";

export interface LayoutRegisterDeps {
  readonly self: NodeId;
  readonly systemRows: SystemRows;
  readonly random: Random;
  readonly createTimer: CreateTimer;
  readonly layout: () => Layout;
  readonly isUp: (peer: NodeId) => boolean;
  /** Whether a later layout is known to exist. */
  readonly isBehind: () => boolean;
  /** Called when `isVoting` has changed in a way that the leader must act on. */
  readonly onVotingChanged: (now: Instant) => void;
  /** Called when a read finds a chosen layout that was never announced. */
  readonly onFound: (layout: Layout) => void;
  /** Also sends to this node itself, which handles the message after the current input. */
  readonly send: (to: NodeId, message: RegisterMessage) => void;
}

type Change = RegisterOperation["change"];

interface OpenProposal {
  readonly proposal: Proposal;
  /** The epoch of the layout on which the proposal is based. */
  readonly epoch: number;
  readonly isForced: boolean;
  readonly done: OnAgreement;
}

const ROW = "vote";
const REQUEST_INTERVAL_MS = 1_000;
const ID_MAX: number = 2 ** 48;
/** Longer than any proposal timeout. */
const UNCONFIRMED_READ_DELAY_MS = 10_000;
const READ_TIMEOUT_MS = 2_000;
const NEVER = Number.POSITIVE_INFINITY;

export class LayoutRegister {
  readonly #deps: LayoutRegisterDeps;
  readonly #timer: PartTimer;
  readonly #acceptor: Acceptor = new Acceptor();
  readonly #proposer: Proposer;
  readonly #open: Map<number, OpenProposal> = new Map();
  /** The ID of the open proposal that has started. The others wait for it. */
  #running: number | undefined = undefined;
  #vote: AcceptorState | undefined;
  /** The latest state that is known to be durable. */
  #stored: AcceptorState | undefined;
  #lastId: number;
  /** Undefined once the acceptor votes. */
  #recovery: VoteRecovery | undefined = undefined;
  #requestAt: Instant = NEVER;
  #readAt: Instant = NEVER;

  constructor(deps: LayoutRegisterDeps) {
    this.#deps = deps;
    this.#timer = deps.createTimer(this);
    // Rule P1: a proposer forgets its counter in a restart, so each boot needs an ID of its own.
    this.#proposer = new Proposer(deps.random.integer(PROPOSER_ID_LIMIT));
    this.#lastId = deps.random.integer(ID_MAX);
    // Rule P11: a row with another stamp is from an old copy of the disk, and may lack later votes.
    const row = deps.systemRows.getStamped(ROW);
    this.#vote = this.#stored = row === undefined ? undefined : decodeAcceptorState(row);
    if (this.#vote === undefined) this.#startRecovery();
  }

  /** False for a voter that has lost its acceptor state or does not know yet whether it has. */
  get hasVote(): boolean {
    return this.#stored !== undefined || !this.#isVoter;
  }

  /** False for a voter that needs a new election, and for a member that must not be elected yet. */
  get isVoting(): boolean {
    return this.#stored !== undefined || (this.#isVoter && !this.#recovery?.needsElection);
  }

  get nextDeadline(): Instant {
    let at = Math.min(this.#requestAt, this.#readAt);
    for (const { proposal } of this.#open.values()) at = Math.min(at, proposal.dueAt);
    return at;
  }

  start(now: Instant): void {
    this.#scheduleRead(now);
    this.#requestAt = now;
    this.#timer.start(now);
  }

  /**
   * Proposes `next` as the successor of the current layout. If `next` is the current layout, a
   * majority only confirms that it has no successor.
   */
  propose(now: Instant, next: Layout, timeoutMs: number, done: OnAgreement): void {
    const base = this.#deps.layout();
    assert(next.epoch <= base.epoch + 1, "layout {} cannot follow {}", next.epoch, base.epoch);
    if (next === base) {
      const confirm: OnAgreement = (at, agreement) => {
        const isLatest = agreement.kind === "agreed" && agreement.layout.epoch <= base.epoch;
        done(at, isLatest ? { kind: "agreed", layout: base, isOurs: true } : agreement);
      };
      // Rule P21: a read would not do, because it also counts voters that have lost their state.
      return this.#start(now, () => "keep", timeoutMs, confirm);
    }
    this.#start(now, this.#successor(next), timeoutMs, (at, agreement) => {
      const needed = agreement.kind === "unavailable" ? neededToForce(base, next) : undefined;
      if (needed === undefined) done(at, agreement);
      else this.#force(at, next, needed, done);
    });
  }

  #force(now: Instant, next: Layout, members: readonly NodeId[], done: OnAgreement): void {
    const run: ForcedElectionDeps["run"] = (at, forced, acceptors, onRun) =>
      this.#start(at, forced && this.#successor(forced), READ_TIMEOUT_MS, onRun, acceptors);
    forceElection({ layout: this.#deps.layout, run }, now, next, members, done);
  }

  #successor(next: Layout): Change {
    return (current) => {
      const held = current === undefined ? 0 : (decodeLayoutEpoch(current) ?? NEVER);
      // Rule P9: an epoch has only one layout. An adopted layout was chosen, even if the register
      // holds an older one because most voters have lost their state.
      const isTaken = Math.max(held, this.#deps.layout().epoch) >= next.epoch;
      return isTaken ? "keep" : encodeLayoutRow(next);
    };
  }

  /** Starts a proposal, or a read if `change` is undefined. `forcedSet` replaces the voters. */
  #start(
    now: Instant,
    change: Change | undefined,
    timeoutMs: number,
    done: OnAgreement,
    forcedSet?: AcceptorSet,
  ): void {
    const { random, isUp, layout } = this.#deps;
    const base = layout();
    const id = ++this.#lastId;
    const isForced = forcedSet !== undefined;
    const send = (to: NodeId, request: PaxosRequest): void =>
      this.#deps.send(to, isForced ? { kind: "forced-request", request } : request);
    const deps = { id, deadlineAt: now + timeoutMs, operation: change && { id, change } };
    const parts = { config: DEFAULT_REGISTER_CONFIG, proposer: this.#proposer, random };
    const acceptorSet = forcedSet ?? acceptorsOf(base);
    const proposal = new Proposal({ ...deps, ...parts, isUp, send }, acceptorSet);
    this.#open.set(id, { proposal, epoch: base.epoch, isForced, done });
    this.#runNext(now);
    this.#timer.update(now);
  }

  #runNext(now: Instant): void {
    if (this.#running !== undefined) return;
    const { epoch } = this.#deps.layout();
    const [id, next] =
      [...this.#open].findLast(([, open]) => open.epoch === epoch && now < open.proposal.dueAt) ??
      [];
    if (id === undefined) return;
    this.#running = id;
    next!.proposal.start(now);
    this.#finishProposal(now, id);
  }

  receive(now: Instant, from: NodeId, received: RegisterMessage): void {
    if (received.kind === "forced-request") {
      return this.#onForcedRequest(now, from, withOwnValue(received.request));
    }
    const message = withOwnValue(received);
    switch (message.kind) {
      case "prepare":
      case "accept":
        if (this.#admits(from, message)) this.#castVote(now, from, message, false);
        return;
      case "copy-request":
        return this.#onCopyRequest(now, from, message);
      case "copy-response":
        return this.#recovery?.onCopy(now, from, message);
      case "promised":
        this.#open.get(message.id)?.proposal.onPromised(now, from, message);
        break;
      case "accepted":
        this.#open.get(message.id)?.proposal.onAccepted(now, from, message);
        break;
      case "vote-rejected":
        this.#open.get(message.id)?.proposal.onRejected(now, from, message);
        break;
    }
    this.#finishProposal(now, message.id);
  }

  onPeerConnected(now: Instant, peer: NodeId): void {
    if (allVoters(this.#deps.layout().voters).includes(peer)) this.#requestCopies(now);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    for (const [id, { proposal }] of this.#open) {
      proposal.onDisconnected(now, peer);
      this.#finishProposal(now, id);
    }
  }

  onLayout(now: Instant): void {
    this.#requestAt = now;
    this.#scheduleRead(now);
    this.#recovery?.onLayout();
    const layout = this.#deps.layout();
    for (const [id, { proposal, epoch, isForced, done }] of this.#open) {
      if (id === this.#running) {
        // The voters of a new election must not receive forced requests.
        if (!isForced) proposal.onAcceptorSet(now, acceptorsOf(layout));
        this.#finishProposal(now, id);
      } else if (epoch < layout.epoch) {
        this.#open.delete(id);
        done(now, { kind: "agreed", layout, isOurs: false });
      }
    }
  }

  advance(now: Instant): void {
    for (const [id, { proposal }] of this.#open) {
      proposal.onDeadline(now);
      this.#finishProposal(now, id);
    }
    if (now >= this.#requestAt) this.#requestCopies(now);
    if (now >= this.#readAt) this.#read(now);
  }

  #scheduleRead(now: Instant): void {
    const value = acceptedRow(this.#vote);
    const accepted = value === undefined ? 0 : (decodeLayoutEpoch(value) ?? 0);
    const isUnconfirmed = this.#isVoter && accepted > this.#deps.layout().epoch;
    this.#readAt = isUnconfirmed ? now + UNCONFIRMED_READ_DELAY_MS : NEVER;
    this.#timer.update(now);
  }

  #read(now: Instant): void {
    const { layout, onFound } = this.#deps;
    this.#readAt = NEVER;
    this.#start(now, undefined, READ_TIMEOUT_MS, (at, agreement) => {
      if (agreement.kind !== "agreed") this.#scheduleRead(at);
      else if (agreement.layout.epoch > layout().epoch) onFound(agreement.layout);
    });
  }

  get #isVoter(): boolean {
    return allVoters(this.#deps.layout().voters).includes(this.#deps.self);
  }

  #finishProposal(now: Instant, id: number): void {
    // Each input of a proposal ends here, and may have moved its deadline.
    this.#timer.update(now);
    const open = this.#open.get(id);
    const outcome = open?.proposal.outcome;
    if (open === undefined || outcome === undefined) return;
    this.#open.delete(id);
    if (id === this.#running) this.#running = undefined;
    open.done(now, this.#agreementOf(outcome));
    this.#runNext(now);
  }

  #agreementOf(outcome: RegisterOutcome): LayoutAgreement {
    if (outcome.kind === "unavailable" || outcome.kind === "unknown") return outcome;
    const layout = outcome.value === undefined ? undefined : decodeLayoutRow(outcome.value);
    const isOurs = outcome.kind === "changed";
    return { kind: "agreed", layout: layout ?? this.#deps.layout(), isOurs };
  }

  /** Rejects the request unless this node is a voter in its epoch. */
  #admits(from: NodeId, request: PaxosRequest): boolean {
    const { layout, send } = this.#deps;
    const epoch = layout().votersSince;
    // Rule P10: a majority of other voters need not intersect a majority of the present ones.
    const isStale = request.epoch !== epoch;
    if (!isStale && this.#isVoter) return true;
    send(from, rejection(request, isStale ? "stale-epoch" : "not-owner", { epoch }));
    return false;
  }

  #onCopyRequest(now: Instant, from: NodeId, request: CopyRequest): void {
    this.#recovery?.onRequest(now, from, request);
    // A rejection tells the sender of a later election, as it would tell a proposer.
    if (!this.#admits(from, { ...request, kind: "prepare", ballot: NO_BALLOT })) return;
    // Rule P14: a copy includes the promise, which the recovering voter may have made too.
    this.#respond(from, { kind: "copy-response", id: request.id, ...(this.#vote ?? NO_VOTE) });
  }

  #onForcedRequest(now: Instant, from: NodeId, request: PaxosRequest): void {
    const { layout, send, isBehind } = this.#deps;
    const { epoch } = layout();
    // Rule P16: a member that knows of a later layout may adopt it, so no other may be forced.
    if (isBehind() || epoch > request.epoch) {
      return send(from, rejection(request, "stale-epoch", { epoch }));
    }
    if (request.ballot.counter > 0) this.#recovery?.onForcedVote(request.epoch);
    this.#castVote(now, from, request, true);
  }

  #castVote(now: Instant, from: NodeId, request: PaxosRequest, isForced: boolean): void {
    // A non-voting acceptor still returns its state, because a read makes no promise.
    const isReadOnly = request.ballot.counter === 0;
    const acceptor = isReadOnly || isForced ? new Acceptor() : this.#acceptor;
    const { stored: state, response } = acceptor.handle(this.#vote, request);
    if (state !== undefined) this.#setVote(state);
    if (response !== undefined) this.#respond(from, response);
    if (request.kind === "accept") this.#scheduleRead(now);
  }

  #respond(to: NodeId, response: RegisterMessage): void {
    const { send } = this.#deps;
    // Rule P19: after a restart, a stored state would count as recovered.
    if (!this.#acceptor.isVoting) return send(to, response);
    // Rule P4: even a response that changes nothing may reveal a state that is not durable yet.
    if (this.#vote === this.#stored) send(to, response);
    else this.#store(() => send(to, response));
  }

  #setVote(vote: AcceptorState): void {
    const { promise, accepted } = this.#vote ?? NO_VOTE;
    assert(!isHigherBallot(promise, vote.promise), "the promise must not decrease");
    assert(!isHigherBallot(accepted, vote.accepted), "the accepted ballot must not decrease");
    this.#vote = vote;
  }

  /** Calls `done` once the state is durable, and never if the disk is full. */
  #store(done?: () => void): void {
    const vote = this.#vote;
    assert(vote !== undefined && this.#acceptor.isVoting, "only a recovered state may be stored");
    this.#deps.systemRows.putStamped(ROW, encodeAcceptorState(vote), (now, result) => {
      if (result !== "durable") return;
      const isNowElectable = this.#stored === undefined && !this.#isVoter;
      this.#stored = vote;
      this.#requestAt = NEVER;
      if (isNowElectable) this.#deps.onVotingChanged(now);
      done?.();
    });
  }

  /** Repeats until this node has a durable state of its own. */
  #requestCopies(now: Instant): void {
    this.#requestAt = NEVER;
    const { layout, self } = this.#deps;
    if (this.#stored !== undefined || !layout().processCounts.has(self)) return;
    this.#requestAt = now + REQUEST_INTERVAL_MS;
    // The state may be recovered, and a full disk may have refused it.
    if (this.#recovery === undefined) this.#store();
    else this.#recovery.requestCopies(now);
  }

  #startRecovery(): void {
    this.#acceptor.isVoting = false;
    this.#recovery = new VoteRecovery({
      ...this.#deps,
      nextId: () => ++this.#lastId,
      ownVote: () => this.#vote ?? NO_VOTE,
      onElectionNeeded: this.#deps.onVotingChanged,
      onRecovered: (state) => {
        this.#recovery = undefined;
        this.#setVote(state);
        this.#acceptor.isVoting = true;
        this.#store();
      },
    });
  }
}

/** Copies the value, because it outlives the message, whose bytes are a view of the frame. */
function withOwnValue<Message extends RegisterMessage>(message: Message): Message {
  return "value" in message ? { ...message, value: message.value.slice() } : message;
}

/** Any layout after an election shows that a quorum has voted in the epoch of that election. */
function acceptorsOf({ epoch, voters, votersSince }: Layout): AcceptorSet {
  return { epoch: votersSince, voters, mayBeUnused: epoch === votersSince };
}
