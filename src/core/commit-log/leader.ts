/**
 * Gets this node a term as the leader of one log, whenever a request needs one.
 *
 *     idle ──a request──▶ preparing ──a quorum has promised──▶ term (`term.ts`)
 *                            ▲  └─ preempted ─▶ backoff ─┐      │
 *                            └───────────────────────────┴──────┘ requests are still waiting
 *
 * Any holder can take the ballot at any time. There is no lease and no election timeout, and the
 * routing of requests normally leaves one contender.
 */
import { assert } from "../base/assert.ts";
import { Deadline, type DeadlineTarget } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import {
  type Ballot,
  higherBallot,
  isHigherBallot,
  isSameBallot,
  NO_BALLOT,
} from "../protocol/ballot.ts";
import type { CurrentKeys } from "./current-keys.ts";
import type { LogEnv } from "./env.ts";
import {
  type AcceptorResponse,
  handlingMs,
  laterTail,
  type LogPrepare,
  type LogTail,
  NO_ENTRY,
} from "./messages.ts";
import { positionAt, RESEND_MS, Term, type TermOwner } from "./term.ts";
import { Voters } from "./voters.ts";

const BACKOFF_MS = { min: 8, max: 256 };
/** A new leader needs this many rounds to answer a read, so a contender must wait that long. */
const TAKEOVER = { rounds: 4, msMax: 1_000 };
/** The backoff starts from zero again after this time without a failure. */
const CONTENTION_MS = 1_000;
/** How long a leader refuses to add data after a quorum had no space for an entry. */
const QUORUM_FULL_MS = 5_000;

interface Election {
  readonly request: LogPrepare;
  readonly voters: Voters;
  readonly gcEpoch: number;
  readonly startedAt: Instant;
  promised: number;
  tail: LogTail | undefined;
}

interface Waiter {
  readonly until: Instant;
  readonly resume: ((now: Instant) => void) | undefined;
}

export class Leader implements TermOwner, DeadlineTarget {
  readonly partition: number;
  readonly currentKeys: CurrentKeys;
  quorumFullUntil: Instant = Number.NEGATIVE_INFINITY;
  contestedUntil: Instant = Number.NEGATIVE_INFINITY;
  readonly #env: LogEnv;
  readonly #deadline: Deadline = new Deadline(this);
  #election: Election | undefined = undefined;
  #term: Term | undefined = undefined;
  #waiters: Waiter[] = [];
  #highestSeen: Ballot = NO_BALLOT;
  /** The time that the last election has taken. */
  #roundMs = 0;
  #failures = 0;
  #failedAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(env: LogEnv, partition: number, currentKeys: CurrentKeys) {
    this.#env = env;
    this.partition = partition;
    this.currentKeys = currentKeys;
  }

  /** The term, if requests can use it. */
  get term(): Term | undefined {
    return this.#term?.isLeading ? this.#term : undefined;
  }

  get isIdle(): boolean {
    return this.#term === undefined && !this.#deadline.isSet;
  }

  /**
   * Calls `resume` when this node leads, unless that is later than `until`. Without `resume`, the
   * ballot is not taken from an active leader.
   */
  awaitTerm(now: Instant, until: Instant, resume?: (now: Instant) => void): void {
    if (this.#waiters[0] !== undefined && this.#waiters[0].until < now) this.#dropExpired(now);
    this.#waiters.push({ until, resume });
    if (this.isIdle) return this.#elect(now);
    if (resume === undefined || this.#election?.request.isOptional !== true) return;
    this.#election = undefined;
    this.#elect(now);
  }

  onResponse(now: Instant, from: NodeId, response: AcceptorResponse): void {
    if (response.kind === "log-rejected" && response.reason === "not-voting") {
      return this.#term?.onVoteLost(now, from);
    }
    const election = this.#election;
    const ballot = election?.request.ballot ?? this.#term?.ballot;
    // Rule L8: The sender of a vote for an earlier ballot of this node may since have promised a
    // ballot between the two. Sequences and rounds also repeat from one term to the next.
    if (ballot === undefined || !isSameBallot(ballot, response.ballot)) return;
    if (response.kind === "log-rejected" && response.reason === "preempted") {
      return this.onPromised(now, response.promised);
    }
    // A holder that rejects a request has dropped it, so a resend is no duplicate.
    if (response.kind === "log-rejected") this.#env.resends.onAnswered(from, now);
    if (election === undefined) return this.#term!.onResponse(now, from, response);
    if (response.kind !== "log-promised") return;
    this.#env.resends.onAnswered(from, election.startedAt);
    const hadOwners = election.voters.hasOwnerQuorum(election.promised);
    election.promised |= election.voters.bitOf(from);
    // Rule L9: The latest tail of a quorum has every entry that can be chosen under a lower ballot.
    election.tail = laterTail(election.tail, response.tail);
    // Rule L7: A quorum of promises includes an acceptor of every chosen entry, and leaves no
    // quorum for a lower ballot.
    if (election.voters.isQuorum(election.promised)) this.#startTerm(now, election);
    else if (!hadOwners && election.voters.hasOwnerQuorum(election.promised)) {
      this.#sendPrepare(now, election);
    }
  }

  /** Handles a ballot that some acceptor has promised. A higher one ends this node's attempt. */
  onPromised(now: Instant, promised: Ballot): void {
    const own = this.#election?.request.ballot ?? this.#term?.ballot;
    if (own === undefined || !isHigherBallot(promised, own)) return;
    this.#highestSeen = higherBallot(this.#highestSeen, promised);
    this.contestedUntil = now + CONTENTION_MS;
    // Across regions, contenders that have never won would back off for less than one election.
    if (this.#env.layout().regions.length > 1) {
      this.#roundMs = Math.max(this.#roundMs, now - (this.#election?.startedAt ?? now));
    }
    // The other node completes the log. A further attempt without a request would only disturb it.
    this.#waiters = this.#waiters.filter(({ resume }) => resume !== undefined);
    this.resign(now);
  }

  /** Ends the election or the term. A new one starts if requests are waiting. */
  resign(now: Instant): void {
    if (this.#term !== undefined) return this.#term.end(now);
    if (this.#election === undefined) return;
    this.#election = undefined;
    this.#backOff(now);
  }

  onLayout(now: Instant): void {
    const voters = this.#election?.voters ?? this.#term?.voters;
    if (voters?.epoch === this.#env.layout().epochOf(this.partition)) return;
    // A new epoch is no sign of a contender.
    this.#failedAt = Number.NEGATIVE_INFINITY;
    // Rule L31: The votes so far were counted among the holders of the earlier epoch.
    this.resign(now);
  }

  abortBefore(now: Instant, gcEpoch: number): void {
    // Rule L36: The election may hold a tail whose deltas are in no log any more.
    if (this.#election !== undefined && this.#election.gcEpoch < gcEpoch) this.resign(now);
  }

  onPeerLost(peer: NodeId): void {
    this.#term?.onPeerLost(peer);
  }

  onDeadline(now: Instant): void {
    this.#dropExpired(now);
    if (this.#waiters.length === 0) this.#election = undefined;
    else if (this.#election === undefined) this.#elect(now);
    else this.#sendPrepare(now, this.#election, true);
  }

  onLeading(now: Instant): void {
    for (const { resume } of this.#waiters.splice(0)) resume?.(now);
  }

  onEnded(now: Instant): void {
    assert(this.#term?.isOver === true, "log {} has no term that has ended", this.partition);
    this.#term = undefined;
    this.#backOff(now);
  }

  onQuorumFull(now: Instant): void {
    this.quorumFullUntil = now + QUORUM_FULL_MS;
  }

  #dropExpired(now: Instant): void {
    this.#waiters = this.#waiters.filter(({ until }) => until >= now);
  }

  #backOff(now: Instant): void {
    const { random, deadlines } = this.#env;
    const takeoverMs = Math.min(Math.ceil(TAKEOVER.rounds * this.#roundMs), TAKEOVER.msMax);
    this.#failures = now - this.#failedAt > CONTENTION_MS + takeoverMs ? 0 : this.#failures + 1;
    this.#failedAt = now;
    const doubledMs = Math.min(BACKOFF_MS.min << Math.min(this.#failures, 16), BACKOFF_MS.max);
    const delayMs = Math.max(doubledMs, takeoverMs);
    const retryAt = this.#failures === 0 ? now : now + delayMs / 2 + random.integer(delayMs);
    deadlines.set(this.#deadline, retryAt);
  }

  #elect(now: Instant): void {
    const env = this.#env;
    const { partition } = this;
    assert(!this.#term && !this.#election, "log {} would have two ballots of this node", partition);
    // Rule L26: A leader counts its own promise, log and rows in every quorum.
    if (!env.canVote(partition)) return env.deadlines.set(this.#deadline, now + BACKOFF_MS.min);
    const voters = new Voters(env.layout(), partition);
    const { counter } = higherBallot(this.#highestSeen, env.store.log(partition).promised);
    const ballot = { counter: counter + 1, proposer: env.proposer };
    // Rule L6: The log forgets this ballot if the partition moves away, and it may move back.
    this.#highestSeen = ballot;
    const isOptional = this.#waiters.every(({ resume }) => resume === undefined);
    const { epoch } = voters;
    const request = { kind: "log-prepare", partition, ballot, epoch, isOptional } as const;
    // Rule L11: The own acceptor promises first. A holder that promises the ballot and then loses
    // its disk learns it again from this log.
    if (env.askSelf(now, request) !== undefined) {
      env.onFull(now);
      return this.#backOff(now);
    }
    const { tail } = env.store.log(partition);
    this.#election = { request, voters, gcEpoch: env.gcEpoch(), startedAt: now, promised: 0, tail };
    this.#sendPrepare(now, this.#election);
  }

  #sendPrepare(now: Instant, election: Election, isResend = false): void {
    const env = this.#env;
    const { request, voters, promised, tail, startedAt } = election;
    // Rule L34: The other holders vote without recovery. One that loses its disk after this promise
    // must find the ballot at the owners, or it could later help to elect a lower one.
    const asked = voters.hasOwnerQuorum(promised)
      ? voters.nodes
      : env.layout().holders(this.partition).owners;
    for (const [at, node] of asked.entries()) {
      const isMissing = node !== env.self && (promised & (1 << at)) === 0;
      if (!isMissing || !env.isUp(node)) continue;
      if (!isResend || env.resends.take(now, node, startedAt)) env.send(node, request);
    }
    // Each promise has the tail of its sender, which is usually the one that is known here.
    env.deadlines.set(this.#deadline, now + RESEND_MS.min + (tail ? handlingMs(tail) : 0));
  }

  #startTerm(now: Instant, { request, voters, promised, tail, startedAt }: Election): void {
    assert(voters.isQuorum(promised), "log {} has too few promises for a term", this.partition);
    assert(this.#term === undefined, "log {} would have two terms on this node", this.partition);
    this.#election = undefined;
    this.#env.deadlines.cancel(this.#deadline);
    // Within one region, an election that had to be resent has measured a fault and not a round.
    const isRound = now - startedAt < RESEND_MS.min || this.#env.layout().regions.length > 1;
    if (isRound) this.#roundMs = now - startedAt;
    this.#term = new Term(this.#env, this, request.ballot, voters, this.#roundMs);
    this.#term.complete(now, tail ?? firstTail(this.#env.wallMs()));
  }
}

/** A log that replaces a lost one starts above all of its entries. */
function firstTail(wallMs: number): Omit<LogTail, "ballot"> {
  const sequence = positionAt(wallMs);
  return { sequence, entry: { ...NO_ENTRY, token: sequence + 1 }, previous: NO_ENTRY };
}
