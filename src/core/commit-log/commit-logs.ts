/**
 * The commit logs, which make a linearizable bucket act as one server. Read this file first. Each
 * partition has one Multi-Paxos log, whose acceptors are the holders of the partition.
 *
 *     elect     A node that has a request gets a majority to promise a new ballot. It proposes the
 *               latest entry of that majority again, and then it is the leader.
 *     write     The leader plans a commit from its rows, and sends it in the next entry. It merges
 *               the entry into its rows and responds once a majority has stored it.
 *     forget    One entry is in flight at a time. An acceptor merges the previous one into its rows
 *               before it stores the next, so a log needs only two entries and no snapshots.
 *     read      The leader reads its rows, and responds once a majority has confirmed its ballot.
 *               A follower reads its rows after a barrier, for which a majority does the same.
 *     recover   A node that has lost its disk refills its rows, and adopts the highest promise and
 *               the latest entries of all other holders, before it votes again.
 *
 * This is safe because any two majorities share a node, and a vote is durable before it counts:
 *
 * - No acknowledged write is lost. It is either in the last two entries, which every election
 *   finds, or in the rows of a majority, which a new leader reads before it trusts its own.
 * - No read is stale. A newer leader needs the promises of a majority, and one of those nodes would
 *   refuse the confirmation.
 * - No write acts twice. An entry holds the replies of its calls, and a leader looks for the reply
 *   before it runs a plan.
 *
 * Clocks play no part in this. While a partition moves, a majority means one of the old owners and
 * one of the new. docs/internals/commit-log.md has the details. A comment that starts with a rule
 * refers to docs/internals/safety-rules.md.
 *
 *     linearizable.ts ──▶ leader.ts, term.ts ──▶ acceptor.ts ──▶ log-store.ts
 *      (one request)            │                   │     ▲
 *                        direct-commits.ts ──▶ the rows   └── recovery.ts
 *
 * This file routes the messages, and combines those of one tick for each peer. It also completes
 * logs that their leader has abandoned, so that their entries reach the rows without a request.
 */
import { Deadline, type DeadlineTarget } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { ActorId } from "../model/causality/actor.ts";
import { isReserved } from "../model/buckets/catalogue.ts";
import { bucketOf, type Key } from "../model/keys/key.ts";
import type { Layout } from "../model/ring/layout.ts";
import type { NodeId } from "../model/node-id.ts";
import type { HeldScope } from "../plans/held-scopes.ts";
import { PROPOSER_ID_LIMIT } from "../protocol/ballot.ts";
import type { Completions } from "../protocol/completions.ts";
import type { Effects } from "../protocol/effects.ts";
import type { LogProgress } from "../journal/reads.ts";
import type { Term } from "./term.ts";
import type { RowDelta } from "../protocol/messages.ts";
import type { ReplyStore } from "./reply-store.ts";
import { NO_SKIP_MS } from "../protocol/skipped-entries.ts";
import type { Subsystem } from "../protocol/subsystem.ts";
import { INTENT_PREFIX } from "../protocol/transaction-rows.ts";
import type { RowReader } from "../storage/engine.ts";
import { type ChosenRows, LogAcceptor, type Refusal, type Respond } from "./acceptor.ts";
import { Barriers } from "./followers/barriers.ts";
import { CurrentKeys } from "./current-keys.ts";
import { DIRECT_TOKENS, DirectCommits, type DirectDeps } from "./direct-commits.ts";
import type { LogEnv, LogHost, LogReset } from "./env.ts";
import { Leader } from "./leader.ts";
import { LogStore } from "./log-store.ts";
import { type HeldRows, intentsIn, LoggedIntents } from "./logged-intents.ts";
import {
  type AcceptorRequest,
  type LogAccept,
  type LogEnvelope,
  type LogMessage,
  type LogTail,
  entryBytes,
  handlingMs,
  NO_ENTRY,
} from "./messages.ts";
import { LogRecovery, type RowRefill } from "./recovery.ts";
import { ReplySearch } from "./reply-search.ts";
import { PromptPeers, ResendLimit, Voters } from "./voters.ts";
import { WaitingEntries } from "./waiting-entries.ts";

/** An envelope is sent when it reaches this size, so that it cannot delay other traffic. */
const ENVELOPE_BYTES_MAX = 128 * 1024;
/** The first holder completes a log after this silence, and each further one a step later. */
const ABANDONED_MS = { first: 1_000, step: 500, check: 250 };
/** With a majority, an entry reaches the rows within this time, even if its leader is gone. */
export const MERGE_WAIT_MS_MAX = 3_000;
/** How long a node passes requests on to other replicas after its disk was full. */
const FULL_MS = 1_000;

export interface CommitLogsDeps extends LogHost {
  readonly actor: ActorId;
  readonly isVolatile?: boolean;
  readonly replyStore: ReplyStore;
  readonly rows: RowReader;
  readonly replica: ChosenRows;
  readonly hasLaterLayout: DirectDeps["hasLaterLayout"];
  readonly storeDirect: DirectDeps["store"];
  readonly effects: Pick<Effects<LogEnvelope, LogReset>, "send" | "persist" | "emit">;
  readonly completions: Completions;
  readonly isUp: (peer: NodeId) => boolean;
  /** Whether a message that a peer has sent in this GC epoch must be discarded by now. */
  readonly isGcEpochExpired: (from: NodeId, gcEpoch: number) => boolean;
  readonly refill: RowRefill;
  /** Reports the epoch in a peer's message, which may reveal a later layout. */
  readonly onPeerEpoch: (now: Instant, peer: NodeId, epoch: number) => void;
  /** Reports that a node has responded to a leader's request, and so is not silent. */
  readonly onResponse: (node: NodeId) => void;
  /** Reports a row that has entered a log, so that its tombstone must not be collected. */
  readonly onLogged: (partition: number, key: Key) => void;
}

export interface UnmergedEntry {
  readonly partition: number;
  readonly sequence: number;
  readonly rows: readonly RowDelta[];
  /** With a majority, the entry reaches the rows or is replaced before this time. */
  readonly dueAt: Instant;
}

interface OpenEnvelope {
  readonly to: NodeId;
  /** The GC epoch in which the messages were produced. */
  readonly gcEpoch: number;
  readonly messages: LogMessage[];
  bytes: number;
}

export class CommitLogs implements Subsystem, DeadlineTarget {
  readonly recovery: LogRecovery;
  readonly direct: DirectCommits;
  readonly #deps: CommitLogsDeps;
  readonly #env: LogEnv;
  readonly #leaders: Map<number, Leader> = new Map();
  readonly #barriers: Map<number, Barriers> = new Map();
  readonly #currentKeys: CurrentKeys = new CurrentKeys();
  /** The partitions whose logs may have rows or holds. */
  readonly #unsettled: Set<number> = new Set();
  readonly #deadline: Deadline = new Deadline(this);
  readonly #deferred: ((now: Instant) => void)[] = [];
  /** At most one for each peer. A `Map` would keep old envelopes from being collected. */
  readonly #outbox: OpenEnvelope[] = [];
  readonly #waiting: WaitingEntries;
  readonly #intents: LoggedIntents;
  #fullUntil: Instant = Number.NEGATIVE_INFINITY;

  constructor(deps: CommitLogsDeps) {
    const { self, random, layout, effects, completions, actor } = deps;
    const store = new LogStore(deps.rows, effects, completions, actor, layout().partitionCount);
    const respondToSelf: Respond = (now, response) => this.#handle(now, self, response);
    const replies = new ReplySearch({ ...deps, send: (to, message) => this.#send(to, message) });
    const onStored = this.#onLogged.bind(this);
    this.#deps = deps;
    this.#intents = new LoggedIntents(store, deps.rows, layout);
    this.direct = new DirectCommits({
      layout,
      hasLaterLayout: deps.hasLaterLayout,
      isFull: (now) => now < this.#fullUntil,
      store: deps.storeDirect,
    });
    this.#env = {
      ...deps,
      proposer: random.integer(PROPOSER_ID_LIMIT),
      isVolatile: deps.isVolatile === true,
      store,
      replies,
      direct: this.direct,
      acceptor: new LogAcceptor(store, deps.replica, replies, deps.sliceRows, onStored),
      promptPeers: new PromptPeers(),
      resends: new ResendLimit(),
      isUp: (node) => node === self || deps.isUp(node),
      canVote: (partition) => this.#canVote(partition),
      send: (to, message) => this.#send(to, message),
      askSelf: (now, request) => this.#env.acceptor.handle(now, request, respondToSelf),
      defer: (task) => this.defer(task),
      onFull: (now) => (this.#fullUntil = now + FULL_MS),
    };
    this.#waiting = new WaitingEntries(deps.deadlines, deps.sliceRows, (now, waiting) => {
      const { from, gcEpoch, request } = waiting;
      // Rule L36: The request may have waited until a tombstone of its deltas could be collected.
      return deps.isGcEpochExpired(from, gcEpoch) || this.#onRequest(now, from, request);
    });
    this.recovery = new LogRecovery(this.#env, deps.refill, {
      lead: (now, partition, until, done) => {
        if (this.termOf(partition) === undefined) this.awaitTerm(now, partition, until, done);
        else done(now);
      },
      resign: (now, partition) => this.#leaders.get(partition)?.resign(now),
      onReset: (partition) => effects.emit({ kind: "log-reset", partition }),
      onRestored: (now, partition) => {
        // Rule L55: A comparison of the roots may have ended during the recovery.
        store.log(partition).isExact = false;
        // Rule X14: The entries of the other holders have replaced those of this node.
        if (store.log(partition).tail !== undefined) store.skippedAt = now;
        this.#watch(now, partition);
      },
    });
  }

  get hasLogs(): boolean {
    return this.#env.store.hasLogs;
  }

  /** No call ID or fencing token in the logs of this node stands for a later time. */
  get latestMs(): number {
    const { layout, store } = this.#env;
    let latestMs = 0;
    for (let partition = 0; this.hasLogs && partition < layout().partitionCount; partition++) {
      const entry = store.log(partition).tail?.entry ?? NO_ENTRY;
      // Rule L39: The bucket of a move continues above the tokens of direct commits too.
      const tokenMs = Math.ceil((entry.token + entry.groupSizes.length + DIRECT_TOKENS) / 1_000);
      latestMs = Math.max(latestMs, entry.fenceMs, tokenMs);
    }
    return latestMs;
  }

  start(now: Instant): void {
    const { layout, self } = this.#env;
    for (let partition = 0; this.hasLogs && partition < layout().partitionCount; partition++) {
      if (!layout().isHolder(self, partition)) continue;
      this.#watch(now, partition);
      // Rule X14: This node may have skipped entries just before it has restarted.
      if (layout().holders(partition).all.length > 1) this.#env.store.skippedAt = now;
    }
    this.recovery.start(now);
  }

  /** Returns the term if this node leads the partition's log. */
  termOf(partition: number): Term | undefined {
    return this.#leaders.get(partition)?.term;
  }

  barriersOf(partition: number): Barriers {
    let barriers = this.#barriers.get(partition);
    if (barriers === undefined) {
      this.#barriers.set(partition, (barriers = new Barriers(this.#env, partition)));
    }
    return barriers;
  }

  /** Reports each change of a row, other than the collection of a tombstone. */
  onRowChanged(partition: number, key: Key): void {
    const { acceptor, store, layout } = this.#env;
    if (acceptor.isMerging || !this.#barriers.has(partition)) return;
    // Rule L55: A repair may have put this row ahead of the others. Two gets of one connection
    // could then see two commits in the wrong order.
    if (layout().catalogue.rulesOf(key).isLinearizable) store.log(partition).isExact = false;
  }

  /** Whether the local row of a key can answer a get, with no confirmation and no wait. */
  isFinal(partition: number, key: Key): boolean {
    const term = this.termOf(partition);
    // Rule L38: Any other voter may have elected another leader, and a crash could undo the row.
    if (term?.isSoleVoter !== true || !this.direct.isDurable(key)) return false;
    // Rule X2: The row of a held scope may lack an acknowledged transaction.
    if (term.holds.ofKey(this.#env.layout().partitioner, key) || isReserved(key)) return false;
    // Rule L43: A large entry may have reached some of its rows, and not this one.
    return !this.#env.pending.has(key);
  }

  /** Takes the ballot, and calls `resume` when this node leads, unless that is after `until`. */
  awaitTerm(
    now: Instant,
    partition: number,
    until: Instant,
    resume?: (now: Instant) => void,
  ): void {
    let leader = this.#leaders.get(partition);
    if (leader === undefined) {
      this.#leaders.set(partition, (leader = new Leader(this.#env, partition, this.#currentKeys)));
    }
    leader.awaitTerm(now, until, resume);
  }

  /**
   * Returns true if no entry of an earlier term can still reach the rows. Otherwise it takes the
   * ballot, so that a later call can.
   */
  complete(now: Instant, partition: number): boolean {
    if (this.#env.store.log(partition).tail === undefined || this.termOf(partition)) return true;
    this.awaitTerm(now, partition, now + ABANDONED_MS.first, () => {});
    return false;
  }

  /**
   * Returns true if the log has a tail. Otherwise it takes the ballot, whose term stores one. All
   * owners call this from about `since` on, so each one leaves some time to those before it.
   */
  ensureTail(now: Instant, partition: number, since: Instant): boolean {
    const { store, layout, self } = this.#env;
    if (store.log(partition).tail !== undefined) return true;
    const isDue = now >= since + layout().owners(partition).indexOf(self) * ABANDONED_MS.step;
    if (isDue && this.#leaders.get(partition)?.isIdle !== false) {
      this.awaitTerm(now, partition, now + ABANDONED_MS.first);
    }
    return false;
  }

  /** False if another replica is a better leader, because this node has no vote or no space. */
  shouldLead(now: Instant, partition: number): boolean {
    return now >= this.#fullUntil && this.#canVote(partition);
  }

  /** Returns the `handlingMs` of this node's log if it has an entry of several slices, or 0. */
  largeEntryMs(partition: number): number {
    const tail = this.#unsettled.has(partition) ? this.#env.store.log(partition).tail : undefined;
    if (tail === undefined) return 0;
    const rows = Math.max(tail.entry.rows.length, tail.previous.rows.length);
    return rows > this.#env.sliceRows ? handlingMs(tail) : 0;
  }

  /** Whether another node has just taken the ballot from this one. */
  isContested(now: Instant, partition: number): boolean {
    return now < (this.#leaders.get(partition)?.contestedUntil ?? now);
  }

  /** Whether this node, or too many other holders, have just had no space for an entry. */
  isFull(now: Instant, partition: number): boolean {
    return now < Math.max(this.#fullUntil, this.#leaders.get(partition)?.quorumFullUntil ?? 0);
  }

  /** Whether this node's log has a delta of the row, or lists an intent that may have one. */
  holds(partition: number, key: Key): boolean {
    if (!this.#unsettled.has(partition)) return false;
    // Rule L35: A later leader merges the delta again, and only the tombstone can then absorb it.
    if (this.#env.acceptor.holds(partition, key)) return true;
    // Rule X11: The delta rests on the present row, and may extend its TTL.
    return this.#intents.mayWrite(partition, key);
  }

  /** Whether this node's log lists a hold of the scope, or has a delta of its intent. */
  mayHold(partition: number, scope: number, intentKey: Key): boolean {
    const listed = this.#env.store.log(partition).tail?.entry.holds ?? [];
    return listed.some((hold) => hold.scope === scope) || this.holds(partition, intentKey);
  }

  /** Returns the holds of the logs that this node leads. */
  heldScopes(): readonly HeldScope[] {
    return [...this.#leaders.values()].flatMap(({ term }) => [...(term?.holds.all ?? [])]);
  }

  /** Whether any log of this node has a delta of the bucket, or lists an intent with one. */
  holdsBucket(bucket: string): boolean {
    return [...this.#unsettled].some((partition) => {
      // Rule X11: After a bucket move, the finish would write rows that no request reads.
      if (this.#intents.holdsOf(partition, bucket).length > 0) return true;
      return this.#hasRowsOf(partition, bucket);
    });
  }

  #hasRowsOf(partition: number, bucket: string | undefined): boolean {
    const { tail } = this.#env.store.log(partition);
    const rows = tail === undefined ? [] : [...tail.previous.rows, ...tail.entry.rows];
    return rows.some(({ key }) => bucket === undefined || bucketOf(key) === bucket);
  }

  /** Returns the progress of all logs, for the journal of one bucket or of all. */
  progress(bucket: string | undefined): readonly LogProgress[] {
    const { layout, store } = this.#env;
    const all: LogProgress[] = [];
    for (let partition = 0; this.hasLogs && partition < layout().partitionCount; partition++) {
      const { tail, isMerged, merging } = store.log(partition);
      if (tail === undefined) continue;
      // The next term of a sole voter is sure to choose this entry, and journals it again. A new
      // feed must skip it, because direct commits may have replaced its values.
      const isInherited = !this.termOf(partition) && layout().holders(partition).all.length === 1;
      // An entry that is being merged is chosen, and may have passed a journal that was still off.
      const isChosen = isMerged || isInherited || merging?.sequence === tail.sequence;
      const { token, groupSizes } = isChosen ? tail.entry : tail.previous;
      const sequence = Math.max(1, token + groupSizes.length - 1);
      all.push({ partition, sequence, isActive: this.#hasRowsOf(partition, bucket) });
    }
    return all;
  }

  /** Returns the deltas of a bucket that may be acknowledged, but are not in the rows yet. */
  unmergedRows(bucket: string): readonly RowDelta[] {
    return [...this.#unsettled].flatMap((partition) => {
      const { tail, isMerged } = this.#env.store.log(partition);
      const rows = tail === undefined || isMerged ? [] : tail.entry.rows;
      // Rule X11: The transaction of an intent may be acknowledged.
      const intended = this.#intents.deltasOf(partition, bucket);
      return [...rows, ...intended].filter(({ key }) => bucketOf(key) === bucket);
    });
  }

  /** Whether the rows and `unmergedRows` may lack an intent for which this node has voted. */
  lacksIntent(partition: number, bucket: string): boolean {
    // Rule X11: This node may have accepted the prepare, and have skipped the entry after it.
    return this.#unsettled.has(partition) && this.#intents.lacksDeltas(partition, bucket);
  }

  /** See `protocol/skipped-entries.ts`. */
  msSinceSkip(now: Instant): number {
    return Math.min(Math.floor(now - this.#env.store.skippedAt), NO_SKIP_MS);
  }

  /** See `LoggedIntents.watch`. A scan must not read the rows that the function returns. */
  watchHolds(isWanted: (bucket: string) => boolean): () => readonly HeldRows[] {
    return this.#intents.watch(this.#unsettled, isWanted);
  }

  /** Returns the last entry if it may be acknowledged, but is not in this node's rows yet. */
  unmergedEntry(partition: number): UnmergedEntry | undefined {
    if (!this.#unsettled.has(partition)) return undefined;
    const { tail, isMerged, acceptedAt } = this.#env.store.log(partition);
    if (tail === undefined || isMerged || tail.entry.rows.length === 0) return undefined;
    const dueAt = acceptedAt + MERGE_WAIT_MS_MAX + handlingMs(tail);
    return { partition, sequence: tail.sequence, rows: tail.entry.rows, dueAt };
  }

  /** Whether the rows are sure to have each entry of this node's votes, apart from the last one. */
  hasVotedRows(partition: number): boolean {
    // While a partition moves, its new owners may already choose entries without this node.
    const { owners, all } = this.#env.layout().holders(partition);
    return all.length === owners.length && this.#canVote(partition);
  }

  /** Whether this node leads the log, and reads from a quorum because its rows differ. */
  needsRepair(partition: number): boolean {
    return this.#leaders.get(partition)?.term?.agreement.needsRepair === true;
  }

  /** The repair of a damaged row may lack the last entry, which a new term merges again. */
  onRowRepaired(now: Instant, partition: number): void {
    // Rule L16: The term would otherwise go on to trust that row.
    this.#leaders.get(partition)?.term?.end(now);
  }

  receive(now: Instant, from: NodeId, { messages, gcEpoch }: LogEnvelope): void {
    const { partitionCount } = this.#env.layout();
    for (const message of messages) {
      if (message.partition >= partitionCount) continue;
      if (message.kind !== "log-accept") this.#handle(now, from, message);
      else this.#waiting.receive(now, { from, gcEpoch, request: message });
    }
  }

  /** Runs the task at the end of the tick, before the messages of the logs are sent. */
  defer(task: (now: Instant) => void): void {
    this.#deferred.push(task);
  }

  get needsFlush(): boolean {
    return this.#deferred.length > 0 || this.#outbox.length > 0;
  }

  /** Call this at the end of every tick. It starts the due rounds, and sends the messages. */
  flush(now: Instant): void {
    if (this.#deferred.length > 0) {
      for (const task of this.#deferred) task(now);
      this.#deferred.length = 0;
    }
    if (this.#outbox.length === 0) return;
    for (const open of this.#outbox.splice(0)) this.#sendEnvelope(open);
  }

  onLayout(now: Instant, _layout: Layout, before: Layout): void {
    const { layout, self, store } = this.#env;
    for (const leader of this.#leaders.values()) leader.onLayout(now);
    for (let partition = 0; this.hasLogs && partition < before.partitionCount; partition++) {
      if (layout().isHolder(self, partition) || !before.isHolder(self, partition)) continue;
      store.erase(partition);
    }
    this.recovery.onLayout(now);
  }

  abortBefore(now: Instant, gcEpoch: number): void {
    for (const leader of this.#leaders.values()) leader.abortBefore(now, gcEpoch);
    this.recovery.abortBefore(gcEpoch);
  }

  /** The new connection may replace one whose messages are lost. */
  onConnected(now: Instant, peer: NodeId): void {
    this.onPeerLost(now, peer);
    const layout = this.#env.layout();
    for (const [partition, leader] of this.#leaders) {
      // Rule L26: Such a peer votes without recovery. It may have lost a disk on which it was an
      // owner in a later epoch, and must not complete a quorum with votes from before that epoch.
      if (layout.isHolder(peer, partition) && !layout.isOwner(peer, partition)) leader.resign(now);
    }
    this.recovery.schedule(now);
  }

  onPeerLost(now: Instant, peer: NodeId): void {
    for (const barriers of this.#barriers.values()) barriers.onUnavailable(now, peer);
    for (const leader of this.#leaders.values()) leader.onPeerLost(peer);
  }

  /** Takes the ballot of each abandoned log. The new term then empties it. */
  onDeadline(now: Instant): void {
    const { layout, self, store, isUp, deadlines } = this.#env;
    for (const partition of this.#unsettled) {
      const { tail, writtenAt } = store.log(partition);
      if (tail === undefined || isSettled(tail)) {
        this.#unsettled.delete(partition);
        continue;
      }
      const rank = layout().holders(partition).all.indexOf(self);
      const silentMs = now - writtenAt - handlingMs(tail);
      if (silentMs < ABANDONED_MS.first + rank * ABANDONED_MS.step) continue;
      if (!this.#canVote(partition) || this.#leaders.get(partition)?.isIdle === false) continue;
      const voters = new Voters(layout(), partition);
      if (!voters.isQuorum(voters.maskOf(isUp))) continue;
      this.awaitTerm(now, partition, now + ABANDONED_MS.first);
    }
    if (this.#unsettled.size > 0) deadlines.set(this.#deadline, now + ABANDONED_MS.check);
  }

  /** A holder that is no owner needs no recovery, because a quorum also has most of the owners. */
  #canVote(partition: number): boolean {
    const { owners, all } = this.#env.layout().holders(partition);
    const { self } = this.#env;
    return owners.includes(self) ? this.recovery.isIntact(partition) : all.includes(self);
  }

  #watch(now: Instant, partition: number): void {
    const log = this.#env.store.log(partition);
    log.writtenAt = log.acceptedAt = now;
    if (log.tail === undefined) return;
    this.#onLogged(now, partition, [...log.tail.previous.rows, ...log.tail.entry.rows]);
  }

  #onLogged(now: Instant, partition: number, rows: readonly RowDelta[]): void {
    // Rule X12: A hold whose leader is gone needs a new term, even if no request arrives.
    if (rows.length === 0 && isSettled(this.#env.store.log(partition).tail!)) return;
    // Rule L35: A collection that is under way may have asked `holds` before this entry arrived.
    for (const { key, delta } of rows) {
      this.#deps.onLogged(partition, key);
      if (!isReserved(key) || !key.startsWith(INTENT_PREFIX)) continue;
      // Rule X11: The same holds for the keys of an intent.
      for (const row of intentsIn(delta).flatMap((intent) => intent.rows)) {
        this.#deps.onLogged(partition, row.key);
      }
    }
    this.#unsettled.add(partition);
    if (!this.#deadline.isSet) this.#env.deadlines.set(this.#deadline, now + ABANDONED_MS.check);
  }

  /** Returns the epoch of the partition. A later one in the message reveals a later layout. */
  #compareEpochs(now: Instant, from: NodeId, message: LogMessage): number {
    const epoch = this.#env.layout().epochOf(message.partition);
    if ("epoch" in message && message.epoch > epoch) {
      this.#deps.onPeerEpoch(now, from, message.epoch);
    }
    return epoch;
  }

  /** Returns false if the request must be repeated, because a large entry is not merged yet. */
  #onRequest(now: Instant, from: NodeId, request: AcceptorRequest): boolean {
    const { partition, ballot } = request;
    const epoch = this.#compareEpochs(now, from, request);
    // Rule L31: The quorums of a leader in another epoch need not overlap the current ones.
    const reason = request.epoch === epoch ? this.#vote(now, from, request) : "other-epoch";
    if (reason === "merging") return false;
    if (reason === undefined) return true;
    const { promised } = this.#env.store.log(partition);
    this.#send(from, { kind: "log-rejected", partition, ballot, epoch, reason, promised });
    return true;
  }

  #handle(now: Instant, from: NodeId, message: Exclude<LogMessage, LogAccept>): void {
    if (message.kind === "log-prepare" || message.kind === "log-confirm") {
      return void this.#onRequest(now, from, message);
    }
    const { partition } = message;
    const epoch = this.#compareEpochs(now, from, message);
    switch (message.kind) {
      case "log-state-request":
        // Rule L33: A node that is still in an earlier epoch could vote there after its response.
        if (message.epoch === epoch) this.#send(from, this.recovery.stateOf(message));
        return;
      case "log-state-response":
        return this.recovery.onState(now, from, message);
      case "log-reply-request":
        return this.#send(from, this.#env.replies.responseTo(message));
      case "log-reply-response":
        return this.#env.replies.onResponse(now, from, message);
      default:
        this.#deps.onResponse(from);
        if (message.kind === "log-confirmed") {
          this.#barriers.get(partition)?.onConfirmed(now, from, message);
        }
        if (message.kind === "log-rejected") {
          this.#barriers.get(partition)?.onUnavailable(now, from);
        }
        return this.#leaders.get(partition)?.onResponse(now, from, message);
    }
  }

  #vote(now: Instant, from: NodeId, request: AcceptorRequest): Refusal | undefined {
    const { partition, ballot } = request;
    // Rule L26: This log may lack a promise or an entry on which a quorum rests.
    if (!this.#canVote(partition)) return "not-voting";
    if (request.kind === "log-prepare" && request.isOptional) {
      // Its sender may only be cut off from the leader.
      const { tail, acceptedAt } = this.#env.store.log(partition);
      if (tail !== undefined && now < acceptedAt + ABANDONED_MS.first) return undefined;
    }
    // Rule L12: A term counts this node in every confirmation, and takes its previous entry from
    // this log. It must therefore end before the log votes for a higher ballot.
    this.#leaders.get(partition)?.onPromised(now, ballot);
    return this.#env.acceptor.handle(now, request, (_, response) => {
      // Rule L30: The node may have lost a row while this vote waited for the disk. The leader
      // would count its rows again.
      if (!this.#canVote(partition)) return;
      if (response.kind === "log-accepted" || response.kind === "log-confirmed") {
        response.root = this.#env.rootOf(partition);
      }
      if (response.kind === "log-confirmed") {
        response.position = this.termOf(partition)?.positionIn(ballot);
      }
      if (response.kind === "log-accepted") response.isBackedUp = this.#env.isBackedUp();
      this.#send(from, response);
    });
  }

  #send(to: NodeId, message: LogMessage): void {
    const entries = message.kind === "log-accept" ? message : "tail" in message && message.tail;
    const bytes = entries
      ? 64 + entryBytes(entries.entry) + entryBytes(entries.previous ?? NO_ENTRY)
      : 32 +
        ("spans" in message ? 24 * message.spans.length + (message.reply?.outcome.length ?? 0) : 0);
    const gcEpoch = this.#env.gcEpoch();
    const outbox = this.#outbox;
    let at = 0;
    while (at < outbox.length && outbox[at]!.to !== to) at++;
    const open = at < outbox.length ? outbox[at] : undefined;
    // Rule L36: The receiver judges the age of all messages by the GC epoch of their envelope.
    if (open?.gcEpoch === gcEpoch && open.bytes + bytes <= ENVELOPE_BYTES_MAX) {
      open.messages.push(message);
      open.bytes += bytes;
      return;
    }
    outbox[at] = { to, gcEpoch, messages: [message], bytes };
    if (open !== undefined) this.#sendEnvelope(open);
  }

  #sendEnvelope({ to, gcEpoch, messages }: OpenEnvelope): void {
    this.#deps.effects.send(to, { kind: "commit-log", gcEpoch, messages });
  }
}

function isSettled({ entry, previous }: LogTail): boolean {
  return entry.rows.length + previous.rows.length + entry.holds.length === 0;
}
