/**
 * This node's time as the leader of one log, under one ballot and in one epoch.
 *
 *     completing ──the inherited tail is chosen──▶ leading ──preempted, or a new epoch──▶ over
 *
 * One entry is in flight at a time. The next one holds all commits that have arrived meanwhile, and
 * tells the acceptors that its predecessor is chosen. The leader merges each entry into its own
 * rows at once, so these and the rows of a read quorum always have every chosen entry.
 *
 * A commit may build on those before it in the queue or in flight. It is dropped if one of them is.
 *
 * An idle leader proposes empty entries. The first one gets the last commit into the rows of the
 * other holders, and the second one out of their logs, where it would block tombstone GC. It
 * goes on while a scope is held, because the others would take its log for abandoned.
 */
import { assert } from "../base/assert.ts";
import { Deadline, type DeadlineTarget } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { Key } from "../model/keys/key.ts";
import type { NodeId } from "../model/node-id.ts";
import { type Ballot, isSameBallot } from "../protocol/ballot.ts";
import { type CallId, isSameCall } from "../protocol/call-id.ts";
import type { LogRow } from "../journal/written-row.ts";
import { type HeldScope, HeldScopes } from "../plans/held-scopes.ts";
import type { ScopeHold } from "../protocol/cross-partition.ts";
import type { LogProposal, ProposalFate } from "./proposal.ts";
import type { RowChange } from "../protocol/row-change.ts";
import type { MergeResult, PlannedRows } from "./acceptor.ts";
import type { CurrentKeys } from "./current-keys.ts";
import { DIRECT_TOKENS, type DirectResult, DirectWrite } from "./direct-commits.ts";
import { withEncoding } from "./entry-codec.ts";
import type { LogEnv } from "./env.ts";
import {
  type AcceptorResponse,
  groupsOf,
  handlingMs,
  type LogAccept,
  type LogEntry,
  type LogPosition,
  type LogTail,
  rowBytes,
} from "./messages.ts";
import { encodeReplies, replyBytes } from "./reply-store.ts";
import type { ReplyLookup } from "./reply-search.ts";
import { TermAgreement } from "./agreement.ts";
import type { Voters } from "./voters.ts";

/** An entry takes no further commits beyond this size, or beyond the rows of this many slices. */
const ENTRY_BYTES = 512 * 1024;
const ENTRY_SLICES = 8;
export const RESEND_MS = { min: 100, max: 400 } as const;
/** How long a round of confirmation waits for a bare quorum before it asks the other voters. */
const HEDGE_MS = 10;
const ALL_VOTERS = -1;
/** How long a leader is idle before its first and its second empty entry. */
const IDLE_MS = { merge: 100, forget: 500 };
/** A request of `awaitJournals` is dropped if no entry could start for this long. */
const JOURNALS_WAIT_MS = 5_000;
/** Leaves half of the safe integers to a log whose leader has an absurd clock. */
const POSITION_MAX = 2 ** 52;

/** An entry that has been sent, and its commits. In the bitmasks, bit i stands for voter i. */
interface Round {
  readonly sequence: number;
  readonly entry: LogEntry;
  readonly previous: LogEntry;
  readonly proposals: readonly LogProposal[];
  /** The fencing token of each proposal. */
  readonly tokens: readonly number[];
  readonly canUseReserve: boolean;
  accepted: number;
  full: number;
  isBackedUp?: boolean;
}

/** An inherited entry has no changes. */
interface Merge extends PlannedRows {
  /** Whether a change has been left out, because its row is damaged. */
  hasSkipped: boolean;
  result: MergeResult;
  /** The number of rows that have been stored as hints. */
  hinted: number;
}

type Callback = (now: Instant) => void;

/** The reads that wait for one round of confirmation, and the latest of their deadlines. */
interface ReadRound {
  readonly round: number;
  readonly callbacks: Callback[];
  until: Instant;
}

export interface TermOwner {
  readonly partition: number;
  readonly currentKeys: CurrentKeys;
  onLeading(now: Instant): void;
  onEnded(now: Instant): void;
  /** Reports that too many holders have no space for an entry. */
  onQuorumFull(now: Instant): void;
}

/**
 * The callbacks of a request are never called at once. They are also called when the term ends, so
 * they must check `isOver`.
 */
export class Term implements DeadlineTarget {
  readonly ballot: Ballot;
  readonly voters: Voters;
  /** Once it is reached, all readable local rows have every chosen entry. */
  readonly agreement: TermAgreement;
  /** Whether this node is the only voter, so that no other node can take the ballot. */
  readonly isSoleVoter: boolean;
  readonly holds: HeldScopes = new HeldScopes();
  sequence = 0;
  /** No chosen commit has a higher fencing token, and every later one does. */
  token = 0;
  /** No chosen call has a later time in its ID. */
  fenceMs = 0;
  /** A bitmask of the holders that vote in this term. Only their rows count in a read. */
  responders = 0;
  isLeading = false;
  isOver = false;
  readonly #env: LogEnv;
  readonly #owner: TermOwner;
  readonly #self: number;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #idle: Deadline = new Deadline({ onDeadline: (now) => this.#startQueued(now) });
  readonly #hedge: Deadline = new Deadline({ onDeadline: (now) => this.#onHedge(now) });
  /** The voters to which the last round of confirmation was first sent. */
  #asked: number = ALL_VOTERS;
  #resendMs: number = RESEND_MS.min;
  /** The time that the last entry, or else the election, has taken. */
  #roundMs: number;
  #sentAt: Instant = 0;
  /** The last round of confirmation that was sent before the entry in flight. */
  #roundBeforeEntry = 0;
  #round: Round | undefined = undefined;
  /** Set while the entry in flight is chosen, and is being merged into the rows. */
  #merge: Merge | undefined = undefined;
  /** The voters to which the last entry was sent. */
  #sentTo = 0;
  #queue: LogProposal[] = [];
  /** The first one needs a range without pending changes, so later plans wait too. */
  #waiters: Callback[] = [];
  readonly #current: Set<Key> = new Set();
  /** Oldest first. */
  #reads: ReadRound[] = [];
  #sentRound = 0;
  readonly #confirmedRounds: number[];
  #isDeferred = false;
  /** The time of the latest resent call that has been proposed. */
  #resentMs = 0;
  /** The highest token that the last entry of this term has reserved for direct commits. */
  #directTokenMax = 0;
  /** Whether a backup may read a voter that has accepted the latest entry. */
  #isBackedUp = false;

  constructor(env: LogEnv, owner: TermOwner, ballot: Ballot, voters: Voters, roundMs: number) {
    this.#roundMs = roundMs;
    this.#env = env;
    this.#owner = owner;
    this.ballot = ballot;
    this.voters = voters;
    this.isSoleVoter = voters.nodes.length === 1;
    this.agreement = new TermAgreement(env, owner.partition, voters);
    this.#self = voters.bitOf(env.self);
    assert(this.#self !== 0, "the leader of log {} does not hold it", owner.partition);
    this.#confirmedRounds = voters.nodes.map((node) => (node === env.self ? Infinity : 0));
  }

  /** The number of owners whose rows together have every chosen entry. */
  get ownersNeeded(): number {
    return this.voters.ownersNeeded;
  }

  /** Proposes the latest tail of a quorum again, because it may have been chosen. */
  complete(now: Instant, { sequence, entry, previous }: Omit<LogTail, "ballot">): void {
    assert(!this.isLeading, "a term completes its inherited entry only once");
    const commits = { proposals: [], tokens: [], canUseReserve: true };
    this.#start(now, { sequence, entry, previous, ...commits, accepted: 0, full: 0 });
  }

  /** Whether the rows have only a part of the last entry, which is being merged in slices. */
  get isMerging(): boolean {
    return this.#merge !== undefined;
  }

  /** Returns what the barrier of a follower needs, if the rows have exactly the chosen entries. */
  positionIn(ballot: Ballot): LogPosition | undefined {
    // Rule L53: The sequences of two ballots can stand for different entries.
    if (!isSameBallot(ballot, this.ballot)) return undefined;
    // Rule L53: A follower compares its rows with these. Repair may also have given another
    // follower a part of the entry that is being merged, which a get there may have returned.
    if (!this.agreement.isReached() || this.isMerging) return undefined;
    return { sequence: this.sequence, token: this.token };
  }

  /** Whether one row is known to have every chosen entry, so that it needs no quorum read. */
  isCurrent(key: Key): boolean {
    return this.#current.has(key);
  }

  get currentKeys(): Iterable<Key> {
    return this.#current;
  }

  /** Records that a quorum read has shown this. Every later entry is merged here first. */
  markCurrent(key: Key): void {
    if (!this.isOver) this.#owner.currentKeys.add(this.#current, key);
  }

  /**
   * Returns true if a key with one of the prefixes has pending changes, which no range shows,
   * or if another plan waits for that. `resume` is then called after the next entry, or earlier.
   */
  awaitRanges(prefixes: readonly Key[], resume: Callback): boolean {
    const isInRange = (key: Key): boolean => prefixes.some((prefix) => key.startsWith(prefix));
    // Rule L18: A range shows only the rows. Later plans wait too, or the first could starve.
    const mustWait =
      this.hasWaiters || (prefixes.length > 0 && [...this.#env.pending.keys()].some(isInRange));
    if (mustWait) this.#waiters.push(resume);
    return mustWait;
  }

  /** Whether a plan waits in `awaitRanges`. */
  get hasWaiters(): boolean {
    return this.#waiters.length > 0;
  }

  /** Whether a proposal that is queued or in flight has a reply of the call. */
  isProposed(call: CallId): boolean {
    if (!call.isResent && call.timeMs > this.#resentMs) return false;
    const isOfCall = ({ reply }: LogProposal): boolean => isSameCall(call, reply?.call);
    // Rule L22: Such a proposal has no stored reply yet, but may still be chosen.
    return this.#queue.some(isOfCall) || this.#round?.proposals.some(isOfCall) === true;
  }

  /** Returns undefined while other nodes are asked, and calls `resume` when there is news. */
  lookUp(now: Instant, call: CallId, resume: Callback): ReplyLookup | undefined {
    return this.#env.replies.lookUp(now, this.#owner.partition, this.sequence, call, resume);
  }

  /** The changes must be pending (`pending-rows.ts`). They stay so until their fate is known. */
  propose(now: Instant, proposal: LogProposal): void {
    assert(this.isLeading && !this.isOver, "a commit is proposed outside of a term");
    assert(proposal.changes.length === proposal.rows.length, "a commit lacks one of its deltas");
    const call = proposal.reply?.call;
    if (call?.isResent === true) this.#resentMs = Math.max(this.#resentMs, call.timeMs);
    this.#queue.push(proposal);
    // Rule X2: The next plan must not see the scope, although the prepare is not chosen yet.
    if (proposal.holdChange?.kind === "take") this.holds.take(proposal.holdChange.held);
    if (this.#round !== undefined) return;
    // The turn in which a large commit is made has no time left to encode its entry.
    if (proposal.rows.length <= ENTRY_SLICES * this.#env.sliceRows) this.#defer();
    else this.#env.deadlines.deferSlice(now, { onDeadline: () => this.#defer() });
  }

  /**
   * Calls `done` once every backup that gets a later commit of any log also has the chosen entries
   * of this one, or with false if the term ends before. That may be at once.
   *
   * An entry is at first only in the journal of its leader, whose disk can be lost. When the next
   * one is chosen, a majority has journaled it. A backup reads a member of every majority, so that
   * is unnecessary if it reads none of the voters that have chosen the entry.
   */
  awaitJournals(now: Instant, done: (now: Instant, isJournaled: boolean) => void): void {
    if (!this.#isBackedUp) return done(now, true);
    if (this.isOver) return done(now, false);
    const empty = { changes: [], rows: [], reply: undefined, onlyDeletes: true };
    this.propose(now, {
      ...empty,
      needsEntry: true,
      isDependent: false,
      deadlineAt: now + JOURNALS_WAIT_MS,
      onSend: () => true,
      done: (at, fate) => done(at, fate === "chosen"),
    });
  }

  /** Whether a direct commit would be the next commit of the log now. */
  acceptsDirect(now: Instant): boolean {
    return this.#queue.length + this.#waiters.length === 0 && this.#mayStoreDirectly(now);
  }

  /** Returns the token of a direct commit that has just been stored. */
  takeDirectToken(): number {
    assert(this.isSoleVoter && this.#round === undefined, "a direct commit overtakes the log");
    assert(this.token < this.#directTokenMax, "a direct commit has no reserved token");
    return ++this.token;
  }

  /**
   * Calls `done` once a quorum has confirmed that no other node led at the time of this call. After
   * `until`, it may forget the call.
   */
  confirm(until: Instant, done: Callback): void {
    assert(this.isLeading, "a read precedes the inherited entry of its term");
    const last = this.#reads.at(-1);
    // Rule L13: The votes of a round that is under way may be older than this read. Another node
    // may have taken the ballot after them, and have acknowledged a write before the read began.
    if (last !== undefined && last.round > this.#sentRound) {
      last.callbacks.push(done);
      last.until = Math.max(last.until, until);
    } else this.#reads.push({ round: this.#sentRound + 1, callbacks: [done], until });
    assert(this.#reads.at(-1)!.round === this.#sentRound + 1, "a read must await the next round");
    this.#defer();
  }

  onResponse(now: Instant, from: NodeId, response: AcceptorResponse): void {
    assert(!this.isOver && isSameBallot(response.ballot, this.ballot), "a vote has another term");
    const bit = this.voters.bitOf(from);
    if (bit === 0 || response.kind === "log-promised") return;
    if (response.kind === "log-rejected") {
      if (response.reason === "gap") this.#sendRound(bit, 0);
      else if (response.reason === "full") this.#onFull(now, bit);
      return;
    }
    this.responders |= bit;
    if (this.isLeading) this.agreement.onVote(bit, response.root);
    if (response.kind === "log-confirmed") {
      const at = 31 - Math.clz32(bit);
      this.#confirmedRounds[at] = Math.max(this.#confirmedRounds[at]!, response.round);
      return this.#finishReads(now);
    }
    const round = this.#round;
    // Rule L8: The acceptance of an earlier entry says nothing about the one in flight.
    if (round?.sequence !== response.sequence) return;
    round.accepted |= bit;
    if (response.isBackedUp === true) round.isBackedUp = true;
    this.#env.resends.onAnswered(from, this.#sentAt);
    // Rule L7: Every later election hears of an entry that a quorum has accepted.
    if (!this.isMerging && this.voters.isQuorum(round.accepted)) this.#onChosen(now, round);
  }

  /** The peer may return with an empty disk. */
  onPeerLost(peer: NodeId): void {
    this.responders &= ~this.voters.bitOf(peer);
    this.#sentTo &= ~this.voters.bitOf(peer);
  }

  onVoteLost(now: Instant, peer: NodeId): void {
    // Rule L15: Keys may have been read from rows that the peer had already lost.
    if ((this.responders & this.voters.bitOf(peer)) !== 0) this.end(now);
  }

  onDeadline(now: Instant): void {
    this.#dropExpired(now);
    if (this.isOver || (this.#round === undefined && this.#reads.length === 0)) return;
    if (this.#round !== undefined) this.#resendRound(now, this.#round);
    if (this.#reads.length > 0) this.#sendConfirm(ALL_VOTERS);
    this.#resendMs = Math.min(2 * this.#resendMs, RESEND_MS.max);
    this.#setResend(now);
  }

  /** Every waiting request is resumed, and finds that the term is over. */
  end(now: Instant): void {
    if (this.isOver) return;
    this.isOver = true;
    this.#env.deadlines.cancel(this.#deadline);
    this.#env.deadlines.cancel(this.#idle);
    this.#env.deadlines.cancel(this.#hedge);
    this.#owner.currentKeys.clear(this.#current);
    const sent = this.#round;
    this.#round = undefined;
    this.#owner.onEnded(now);
    // Rule L21: The next leader may inherit the entry in flight, but never a queued commit.
    this.#drop(sent?.proposals ?? [], "unknown");
    this.#drop(this.#queue.splice(0));
    for (const held of this.holds.all) this.#release(held);
    this.#env.defer((at) => {
      for (const { callbacks } of this.#reads.splice(0)) for (const done of callbacks) done(at);
      this.#resumeWaiters(at);
    });
  }

  /** A term can be without a quorum for any length of time, while new requests keep arriving. */
  #dropExpired(now: Instant): void {
    this.#reads = this.#reads.filter(({ until }) => until >= now);
    if (this.#reads.length > 0) this.#defer();
    const dropped: LogProposal[] = [];
    this.#queue = this.#queue.filter((proposal) => {
      const isKept = proposal.deadlineAt > now && !mayDependOn(proposal, dropped);
      if (!isKept) dropped.push(proposal);
      return isKept;
    });
    this.#drop(dropped);
    // Only the waiters that have not timed out wait again.
    this.#resumeWaiters(now);
  }

  #defer(): void {
    if (this.#isDeferred) return;
    this.#isDeferred = true;
    this.#env.defer((now) => {
      this.#isDeferred = false;
      if (this.isOver) return;
      this.#storeQueued(now);
      if (this.#round === undefined && !this.isSoleVoter) this.#confirmQueued(now);
      // Rule L10: The next entry tells the acceptors to merge the one before it into their rows.
      if (this.#round === undefined && this.#queue.length > 0) this.#startQueued(now);
      if (this.isOver || (this.#reads.at(-1)?.round ?? 0) <= this.#sentRound) return;
      // Like commits, reads share the next round. Across regions, that wait would be too long.
      if (this.#reads.length > 1 && this.#env.layout().regions.length < 2) return;
      this.#sentRound++;
      this.#asked = this.#confirmers;
      this.#sendConfirm(this.#asked);
      if (this.#asked !== ALL_VOTERS) this.#env.deadlines.set(this.#hedge, now + HEDGE_MS);
      if (this.#round === undefined && this.#reads.length === 1) this.#setResend(now);
      this.#finishReads(now);
    });
  }

  /**
   * A queue without changes and replies only has outcomes that waited for the last entry. They need
   * a confirmation like any read, and an entry would delay the next commit by a write to the disks.
   */
  #confirmQueued(now: Instant): void {
    if (this.#queue.length === 0 || this.#queue.some(needsEntry)) return;
    const { token, responders } = this;
    for (const proposal of this.#queue.splice(0)) {
      // Rule L13: The acceptances of the last entry may be older than the request.
      this.confirm(proposal.deadlineAt, (at) => {
        proposal.done(at, this.isOver ? "dropped" : "chosen", token, responders);
      });
    }
    this.#setIdle(now);
  }

  #mayStoreDirectly(now: Instant): boolean {
    // Rule L39: After a crash, only the last entry shows which tokens may have been used.
    if (this.#round !== undefined || this.token >= this.#directTokenMax) return false;
    return this.isSoleVoter && this.#env.direct.isAllowed(now);
  }

  /** Stores the commits at the head of the queue directly, up to the first that needs an entry. */
  #storeQueued(now: Instant): void {
    let count = 0;
    let result: DirectResult = "stored";
    for (const proposal of this.#queue) {
      if (proposal.onDirect === undefined || proposal.deadlineAt <= now) break;
      if (!this.#mayStoreDirectly(now) || !proposal.onSend()) break;
      if ((result = this.#store(now, proposal)) !== "stored") break;
      proposal.onDirect();
      count++;
    }
    this.#queue.splice(0, count);
    if (result === "full") {
      this.#env.onFull(now);
      this.end(now);
    } else if (count > 0) this.#env.defer((at) => this.#resumeWaiters(at));
  }

  #store(now: Instant, proposal: LogProposal): DirectResult {
    const { direct, pending, stamp, defer } = this.#env;
    const { changes, rows } = proposal;
    const token = this.token + Math.min(changes.length, 1);
    const done: Callback = (at) => proposal.done(at, "chosen", token, this.#self);
    if (changes.length === 0) {
      // Rule L38: The outcome shows the changes of an earlier commit.
      if (!direct.awaitDurable(undefined, done)) defer(done);
      return "stored";
    }
    const write = new DirectWrite(direct, changes, done);
    const commit = { partition: this.#owner.partition, sequence: token };
    pending.isMerging = true;
    const result = direct.store(commit, changes, rows, stamp(now), write);
    pending.isMerging = false;
    if (result !== "stored") return result;
    this.takeDirectToken();
    direct.onStored(write);
    pending.remove(changes);
    return result;
  }

  /**
   * The plans that build on an expired commit run again before the entry starts. If they had to
   * wait for the next one, the oldest of them could expire too, and a busy key would never recover.
   */
  #startQueued(now: Instant): void {
    if (this.#queue.every(({ deadlineAt }) => deadlineAt > now)) return this.#startNext(now);
    this.#dropExpired(now);
    this.#env.defer((at) => {
      if (!this.isOver && this.#round === undefined) this.#startNext(at);
    });
  }

  #startNext(now: Instant): void {
    const proposals: LogProposal[] = [];
    const dropped: LogProposal[] = [];
    let [bytes, rows] = [0, 0];
    this.#queue = this.#queue.filter((proposal) => {
      const isValid = !mayDependOn(proposal, dropped);
      if (isValid) {
        bytes += bytesOf(proposal);
        rows += proposal.rows.length;
        const isFull = bytes > ENTRY_BYTES || rows > ENTRY_SLICES * this.#env.sliceRows;
        if (isFull && proposals.length > 0) return true;
      }
      (isValid && proposal.onSend() ? proposals : dropped).push(proposal);
      return false;
    });
    this.#drop(dropped);
    const { tail, isMerged } = this.#env.store.log(this.#owner.partition);
    assert(
      this.isLeading && isMerged && tail?.sequence === this.sequence,
      "entry {} is not chosen and merged before its successor",
      this.sequence,
    );
    const previous = tail.entry;
    // Rule L20: The clock may be behind that of an earlier leader. It matters only after a reset.
    const token = Math.max(this.token + 1, positionAt(this.#env.wallMs()));
    const holds = this.holds.listAfter(proposals);
    const { entry, tokens } = entryOf(token, this.#env.stamp(now), this.fenceMs, holds, proposals);
    const canUseReserve = proposals.every(({ onlyDeletes }) => onlyDeletes);
    const sequence = this.sequence + 1;
    this.#start(now, {
      sequence,
      entry,
      previous,
      proposals,
      tokens,
      canUseReserve,
      accepted: 0,
      full: 0,
    });
  }

  #start(now: Instant, round: Round): void {
    this.#assertCurrent();
    assert(this.#round === undefined, "entry {} would be the second in flight", round.sequence);
    this.#env.deadlines.cancel(this.#idle);
    const rejection = this.#env.askSelf(now, this.#acceptOf(round, round.previous));
    if (rejection === "merging") {
      assert(!this.isLeading, "a leader has not merged the entry before its next one");
      return this.#inNextTurn(now, (at) => this.#start(at, round));
    }
    // Rule L11: No other node gets an entry that is not in the own log. A holder that accepts it
    // and then loses its disk learns it again from this log.
    if (rejection !== undefined) {
      assert(rejection === "full", "a leader's own acceptor has refused with {}", rejection);
      this.#env.onFull(now);
      this.#queue.unshift(...round.proposals);
      return this.end(now);
    }
    const { tail } = this.#env.store.log(this.#owner.partition);
    assert(tail?.sequence === round.sequence, "the leader's log lacks entry {}", round.sequence);
    this.#round = round;
    const sentBefore = this.#sentTo;
    this.#sentTo = 0;
    this.#sentAt = now;
    this.#roundBeforeEntry = this.#sentRound;
    this.#sendRound(ALL_VOTERS, sentBefore);
    this.#resendMs = this.#firstResendMs;
    this.#setResend(now);
  }

  /** A term acts only while its own acceptor is bound to its ballot, and its voters are valid. */
  #assertCurrent(): void {
    const { store, layout } = this.#env;
    const { partition } = this.#owner;
    assert(!this.isOver, "a term of log {} acts after its end", partition);
    assert(
      isSameBallot(store.log(partition).promised, this.ballot),
      "a term of log {} has outlasted its ballot",
      partition,
    );
    assert(
      layout().epochOf(partition) === this.voters.epoch,
      "a term of log {} has outlasted its epoch",
      partition,
    );
  }

  #resendRound(now: Instant, { accepted }: Round): void {
    const { voters } = this;
    const isDue = (node: NodeId): boolean =>
      (accepted & voters.bitOf(node)) === 0 && this.#env.resends.take(now, node, this.#sentAt);
    this.#sendRound(voters.maskOf(isDue), 0);
  }

  #sendRound(targets: number, havePrevious: number): void {
    const round = this.#round;
    if (round === undefined) return;
    const { nodes } = this.voters;
    for (let at = 0; at < nodes.length; at++) {
      const bit = (1 << at) & targets & ~this.#self;
      if (bit === 0 || !this.#env.isUp(nodes[at]!)) continue;
      this.#sentTo |= bit;
      const previous = (havePrevious & bit) === 0 ? round.previous : undefined;
      this.#env.send(nodes[at]!, this.#acceptOf(round, previous));
    }
  }

  #acceptOf({ sequence, canUseReserve, entry }: Round, previous: LogEntry | undefined): LogAccept {
    return {
      kind: "log-accept",
      partition: this.#owner.partition,
      ballot: this.ballot,
      epoch: this.voters.epoch,
      sequence,
      canUseReserve,
      entry,
      previous,
    };
  }

  /**
   * The voters that a round of confirmation asks first. A bare quorum is enough, unless the votes
   * must also show who responds and whose rows agree, or the voters are in several regions.
   */
  get #confirmers(): number {
    const { voters } = this;
    const isSettled = this.responders === voters.all && this.agreement.isReached();
    if (!isSettled || this.#env.layout().regions.length > 1) return ALL_VOTERS;
    const asked = this.#env.promptPeers.quorumOf(voters, this.#self);
    return asked === voters.all ? ALL_VOTERS : asked;
  }

  #onHedge(now: Instant): void {
    for (const [at, node] of this.voters.nodes.entries()) {
      const isLate = this.#confirmedRounds[at]! < this.#sentRound;
      if (isLate && (this.#asked & (1 << at)) !== 0) this.#env.promptPeers.onLate(now, node);
    }
    this.#sendConfirm(~this.#asked);
  }

  #sendConfirm(targets: number): void {
    const { ballot, voters } = this;
    const request = {
      kind: "log-confirm",
      partition: this.#owner.partition,
      ballot,
      epoch: voters.epoch,
      round: this.#sentRound,
    } as const;
    for (let at = 0; at < voters.nodes.length; at++) {
      const node = voters.nodes[at]!;
      const isTarget = ((1 << at) & targets & ~this.#self) !== 0;
      if (isTarget && this.#env.isUp(node)) this.#env.send(node, request);
    }
  }

  #finishReads(now: Instant): void {
    for (let first = this.#reads[0]; first !== undefined; first = this.#reads[0]) {
      // Rule L13: A quorum without a higher promise shows that no other node has led meanwhile.
      if (this.isOver || first.round > this.#sentRound || !this.isConfirmed(first.round)) return;
      this.#assertCurrent();
      this.#reads.shift();
      this.#env.deadlines.cancel(this.#hedge);
      if (this.#reads.length > 0) this.#defer();
      this.#resendMs = this.#firstResendMs;
      for (const done of first.callbacks) done(now);
    }
  }

  /** Whether a quorum had promised no higher ballot when this round, or a later one, arrived. */
  isConfirmed(round: number): boolean {
    let mask = 0;
    for (let at = 0; at < this.#confirmedRounds.length; at++) {
      if (this.#confirmedRounds[at]! >= round) mask |= 1 << at;
    }
    return this.voters.isQuorum(mask);
  }

  /** The next term inherits the entry, and may use the reserve of the disks for it. */
  #onFull(now: Instant, bit: number): void {
    const round = this.#round;
    if (round === undefined || round.canUseReserve) return;
    round.full |= bit;
    const up = this.voters.maskOf((node) => this.#env.isUp(node));
    if (this.voters.isQuorum(up & ~round.full)) return;
    this.#owner.onQuorumFull(now);
    this.end(now);
  }

  #onChosen(now: Instant, round: Round): void {
    const { sequence, entry, proposals, accepted, canUseReserve } = round;
    this.#assertCurrent();
    assert(this.voters.isQuorum(accepted), "entry {} has too few acceptances", sequence);
    assert(!this.isLeading || sequence === this.sequence + 1, "entry {} is out of order", sequence);
    assert(entry.fenceMs >= this.fenceMs, "entry {} would move the call fence back", sequence);
    assert(entry.token > this.token || !this.isLeading, "entry {} repeats a token", sequence);
    this.#roundMs = now - this.#sentAt;
    const changes = changesOf(proposals);
    this.#merge = { changes, canUseReserve, hasSkipped: false, result: "merging", hinted: 0 };
    this.#mergeSlice(now, round, this.#merge);
  }

  /** The changes of a large entry stay pending, and no other entry starts, until its last slice. */
  #mergeSlice(now: Instant, round: Round, merge: Merge): void {
    const { acceptor, pending } = this.#env;
    if (merge.result === "merging") {
      const { skippedChanges } = acceptor;
      pending.isMerging = this.isLeading;
      // Rule L5: Only now may the entry reach the rows, from which repair copies it everywhere.
      merge.result = acceptor.onChosen(this.#owner.partition, this.isLeading ? merge : undefined);
      pending.isMerging = false;
      merge.hasSkipped ||= acceptor.skippedChanges > skippedChanges;
      assert(!this.isOver, "a term has ended within the merge of entry {}", round.sequence);
    }
    if (merge.result !== "merging" && this.#storeHints(now, round.entry, merge)) {
      this.#onMerged(now, round, merge);
    } else this.#inNextTurn(now, (at) => this.#mergeSlice(at, round, merge));
  }

  /** Keeps the next slice of an entry for the holders that are down. Returns true at the end. */
  #storeHints(now: Instant, entry: LogEntry, merge: Merge): boolean {
    const { isUp, storeHint, sliceRows } = this.#env;
    const down = this.voters.nodes.filter((node) => !isUp(node));
    if (down.length === 0) return true;
    // The rows of one hint must have distinct keys.
    const groups = groupsOf(entry, entry.rows);
    const isSliced = groups.length === 1;
    const parts = isSliced ? [entry.rows.slice(merge.hinted, (merge.hinted += sliceRows))] : groups;
    for (const node of down) for (const rows of parts) storeHint(now, rows, node);
    return !isSliced || merge.hinted >= entry.rows.length;
  }

  #inNextTurn(now: Instant, task: Callback): void {
    const onDeadline: Callback = (at) => {
      if (!this.isOver) task(at);
    };
    this.#env.deadlines.deferSlice(now, { onDeadline });
  }

  #onMerged(now: Instant, round: Round, { changes, hasSkipped, result }: Merge): void {
    const env = this.#env;
    const isMerged = result === "merged";
    const { sequence, entry, proposals, tokens, accepted } = round;
    this.#merge = undefined;
    this.#round = undefined;
    this.sequence = sequence;
    // The tokens of a key must not decrease when its bucket moves to this log.
    const floor = positionAt(this.#env.layout().catalogue.logFenceMs);
    const last = entry.token + entry.groupSizes.length - 1;
    this.#directTokenMax = last + DIRECT_TOKENS;
    // Rule L39: The term that has proposed an inherited entry may have used its reserved tokens.
    this.token = Math.max(this.isLeading ? last : this.#directTokenMax, floor);
    this.fenceMs = entry.fenceMs;
    env.replies.add(now, this.#owner.partition, sequence, entry);
    if (!isMerged) env.onFull(now);
    // Rule L16: The plans of this term would not see an entry that its rows have missed. A waiting
    // plan may also have read a row before that was damaged.
    if (!isMerged || (this.isLeading && hasSkipped)) {
      this.end(now);
      env.pending.drop(changes);
    } else env.pending.remove(changes);
    this.#isBackedUp = round.isBackedUp === true || env.isBackedUp();
    if (!this.isOver) this.#onHoldsChosen(now, round);
    for (let at = 0; at < proposals.length; at++) {
      proposals[at]!.done(now, "chosen", tokens[at]!, accepted);
    }
    if (this.isOver) return;
    if (this.#reads.length === 0) env.deadlines.cancel(this.#deadline);
    // Each entry postpones the timer, so a confirmation that one has overtaken is repeated here.
    else if (this.#reads[0]!.round <= this.#roundBeforeEntry) this.#sendConfirm(ALL_VOTERS);
    if (this.#queue.length > 0) this.#defer();
    else this.#setIdle(now);
    if (this.isLeading) return this.#resumeWaiters(now);
    this.isLeading = true;
    this.responders |= this.#self;
    this.#owner.onLeading(now);
  }

  #onHoldsChosen(now: Instant, { entry, proposals }: Round): void {
    if (!this.isLeading) {
      // Rule X3: The home of an inherited hold may have committed, or may still do so.
      this.holds.inherit(now, entry.holds);
      for (const held of this.holds.all) this.#env.onHeld(now, held);
    }
    for (const { holdChange } of proposals) {
      if (holdChange?.kind === "take") this.#env.onHeld(now, holdChange.held);
      // Rule X2: Ranges show only the rows, so the hold lasts until those have the deltas.
      else if (holdChange !== undefined) this.#release(holdChange.held);
    }
  }

  #release(held: HeldScope): void {
    if (this.holds.release(held)) this.#env.defer((now) => held.waiters.release(now));
  }

  #drop(proposals: readonly LogProposal[], fate: ProposalFate = "dropped"): void {
    if (proposals.length === 0) return;
    this.#env.pending.drop(changesOf(proposals));
    for (const { holdChange } of proposals) {
      if (holdChange?.kind === "take") this.#release(holdChange.held);
    }
    this.#env.defer((now) => {
      for (const proposal of proposals) proposal.done(now, fate, 0, 0);
    });
  }

  #resumeWaiters(now: Instant): void {
    const waiters = this.#waiters;
    if (waiters.length === 0) return;
    this.#waiters = [];
    for (const resume of waiters) resume(now);
  }

  get #firstResendMs(): number {
    return Math.min(RESEND_MS.min + this.#roundMs, RESEND_MS.max);
  }

  #setResend(now: Instant): void {
    const entryMs = this.#round === undefined ? 0 : handlingMs(this.#round);
    this.#env.deadlines.set(this.#deadline, now + this.#resendMs + entryMs);
  }

  #setIdle(now: Instant): void {
    const { deadlines, store } = this.#env;
    const { entry, previous } = store.log(this.#owner.partition).tail!;
    if (entry.rows.length > 0) deadlines.set(this.#idle, now + IDLE_MS.merge);
    else if (previous.rows.length + entry.holds.length > 0) {
      deadlines.set(this.#idle, now + IDLE_MS.forget);
    }
  }
}

/**
 * Returns the wall-clock time in microseconds. Each commit takes longer than a microsecond, so this
 * is above the sequences and fencing tokens that a log may have lost.
 */
export function positionAt(wallMs: number): number {
  return Math.min(Math.max(1, Math.floor(wallMs) * 1_000), POSITION_MAX);
}

function needsEntry(proposal: LogProposal): boolean {
  const { rows, reply, holdChange } = proposal;
  return rows.length > 0 || !!reply || !!holdChange || proposal.needsEntry === true;
}

function bytesOf({ rows, reply }: LogProposal): number {
  return rowBytes(rows) + replyBytes(reply);
}

function changesOf(proposals: readonly LogProposal[]): readonly RowChange[] {
  const changes: RowChange[] = [];
  for (const proposal of proposals) for (const change of proposal.changes) changes.push(change);
  return changes;
}

function mayDependOn({ isDependent }: LogProposal, dropped: readonly LogProposal[]): boolean {
  // Rule L17: Its plan may have seen changes that will never be chosen.
  return isDependent && dropped.some(({ rows }) => rows.length > 0);
}

/**
 * A commit that builds on others starts a new group, and so does one that follows a read or a run
 * of several commands. Every later write of a key thus has a higher fencing token.
 */
function entryOf(
  token: number,
  stamp: number,
  lastFenceMs: number,
  holds: readonly ScopeHold[],
  proposals: readonly LogProposal[],
): Pick<Round, "entry" | "tokens"> {
  const rows: LogRow[] = [];
  const groupSizes: number[] = [];
  let isOpen = false;
  let fenceMs = lastFenceMs;
  const tokens = proposals.map((proposal) => {
    const size = proposal.rows.length;
    if (proposal.groupSizes !== undefined) groupSizes.push(...proposal.groupSizes);
    else if (size > 0) {
      groupSizes.push(isOpen && !proposal.isDependent ? groupSizes.pop()! + size : size);
    }
    isOpen = size > 0 && proposal.groupSizes === undefined;
    // Rule L23: A search for a call ends at an entry whose fence is before the call.
    fenceMs = Math.max(fenceMs, proposal.reply?.call.timeMs ?? 0);
    for (const row of proposal.rows) rows.push(row);
    return token + groupSizes.length - 1;
  });
  const replies = encodeReplies(proposals, tokens);
  return {
    entry: withEncoding({ token, groupSizes, rows, stamp, fenceMs, replies, holds }),
    tokens,
  };
}
