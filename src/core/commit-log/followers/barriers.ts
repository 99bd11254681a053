/**
 * Lets a follower answer gets from its own rows (`follower-read.ts`). A follower is an owner of a
 * partition that does not lead its log. All gets that have arrived wait for one barrier:
 *
 *     follower                                the leader, and the others if two are no quorum
 *        │── log-confirm (the ballot of its tail) ──▶│  has it promised a higher ballot?
 *        │◀──────────────────────────── log-confirmed │  the leader adds its last chosen entry
 *        │  merges that entry, and reads its rows
 *
 * This is safe without a lease or a clock:
 *
 * - A quorum had promised no higher ballot after the gets arrived. Every entry that a client had
 *   seen by then is therefore the leader's last chosen one, or precedes that.
 * - The follower's rows are exact (`PartitionLog.isExact`) up to that entry or a later one. Its
 *   rows once had the leader's root, and it has merged every entry since, and nothing else.
 * - That entry lists the held scopes, whose rows may lack an acknowledged transaction.
 *
 * A follower whose rows are not known to be exact forwards its gets, and sends barriers only to
 * compare the roots. So does one whose last barrier has failed, for whatever reason.
 */
import { assert } from "../../base/assert.ts";
import { Deadline, type DeadlineTarget } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import { type Ballot, isSameBallot } from "../../protocol/ballot.ts";
import type { ScopeHold } from "../../protocol/cross-partition.ts";
import { isSameRoot } from "../agreement.ts";
import type { LogEnv } from "../env.ts";
import type { LogConfirmed, LogEntry, LogPosition, PartitionRoot } from "../messages.ts";
import { Voters } from "../voters.ts";

/** A later barrier fails, because only a forwarded get finds out whether the leader is silent. */
const BARRIER_MS_MAX = 50;
/** After a failed barrier, the next comparison of the roots waits this long. */
const PAUSE_MS = 100;

/** What the gets of a barrier need besides the rows. */
export interface BarrierResult {
  readonly holds: readonly ScopeHold[];
  /** No commit in the rows has a higher fencing token, and every later one does. */
  readonly token: number;
  /** A bitmask of the holders that have confirmed the ballot. */
  readonly voters: number;
}

/** It must read the rows at once. Without a result, the leader must run the gets. */
export type BarrierWaiter = (now: Instant, result: BarrierResult | undefined) => void;

interface Barrier {
  readonly round: number;
  readonly ballot: Ballot;
  readonly voters: Voters;
  readonly leader: NodeId;
  /** Whether the rows were exact when it was sent. Otherwise it only compares the roots. */
  readonly servesGets: boolean;
  readonly waiters: readonly BarrierWaiter[];
  confirmed: number;
  position: LogPosition | undefined;
}

/** The barriers of one partition. One is in flight at a time. */
export class Barriers implements DeadlineTarget {
  readonly #env: LogEnv;
  readonly #partition: number;
  readonly #deadline: Deadline = new Deadline(this);
  #sent: Barrier | undefined = undefined;
  /** The gets for the next barrier, and the node to which they would be forwarded. */
  #waiters: BarrierWaiter[] = [];
  #leader: NodeId;
  #isDeferred = false;
  #round: number;
  #comparesAt: Instant = Number.NEGATIVE_INFINITY;

  constructor(env: LogEnv, partition: number) {
    this.#env = env;
    this.#partition = partition;
    this.#leader = env.self;
    // Rule L52: A confirmation from before a restart must not count for a new round.
    this.#round = env.random.integer(2 ** 48);
  }

  /** Whether a get should wait for a barrier. Otherwise this may compare the roots. */
  isReady(now: Instant, leader: NodeId): boolean {
    this.#leader = leader;
    if (this.#env.store.log(this.#partition).isExact) return true;
    if (now >= this.#comparesAt) this.#defer();
    return false;
  }

  /** Calls the waiter once, and never at once. */
  add(waiter: BarrierWaiter): void {
    // Rule L52: The votes of the barrier in flight may be older than this get.
    this.#waiters.push(waiter);
    this.#defer();
  }

  onConfirmed(now: Instant, from: NodeId, { round, position, root }: LogConfirmed): void {
    const barrier = this.#sent;
    // Rule L52: The sender of a late confirmation may have promised a higher ballot since.
    if (barrier?.round !== round) return;
    barrier.confirmed |= barrier.voters.bitOf(from);
    if (from === barrier.leader) {
      // Rule L54: The rows would lack an entry that a client may have seen.
      if (!position || !this.#reach(barrier.ballot, position)) return this.#end(now, undefined);
      barrier.position = position;
      if (!barrier.servesGets) return this.#compare(now, position, root);
    }
    // Rule L52: The leader alone may not know that another node has taken the ballot.
    if (barrier.position !== undefined && barrier.voters.isQuorum(barrier.confirmed)) {
      this.#end(now, this.#resultOf(barrier, barrier.position));
    }
  }

  /** Reports a node that has refused a confirmation, or whose connection is lost. */
  onUnavailable(now: Instant, node: NodeId): void {
    if (this.#sent?.leader === node) this.#end(now, undefined);
  }

  onDeadline(now: Instant): void {
    this.#end(now, undefined);
  }

  #defer(): void {
    if (this.#isDeferred || this.#sent !== undefined) return;
    this.#isDeferred = true;
    this.#env.defer((now) => {
      this.#isDeferred = false;
      this.#send(now);
    });
  }

  #send(now: Instant): void {
    assert(this.#sent === undefined, "log {} would have two barriers", this.#partition);
    const { store, layout, self, deadlines } = this.#env;
    const [partition, leader, waiters] = [this.#partition, this.#leader, this.#waiters];
    const { promised: ballot, tail, isExact } = store.log(partition);
    const voters = new Voters(layout(), partition);
    const confirmed = voters.bitOf(self);
    const round = ++this.#round;
    this.#waiters = [];
    this.#sent = {
      round,
      ballot,
      voters,
      leader,
      servesGets: isExact,
      waiters,
      confirmed,
      position: undefined,
    };
    // Rule L52: This node counts its own promise, which it may have forgotten. Its own term would
    // take the confirmations of a barrier for those of its rounds.
    const mayConfirm = this.#env.canVote(partition) && ballot.proposer !== this.#env.proposer;
    if (!mayConfirm || tail === undefined) return this.#end(now, undefined);
    const request = { kind: "log-confirm", partition, ballot, epoch: voters.epoch, round } as const;
    const needsOthers = isExact && !voters.isQuorum(confirmed | voters.bitOf(leader));
    for (const node of needsOthers ? voters.nodes : [leader]) {
      if (node !== self) this.#env.send(node, request);
    }
    deadlines.set(this.#deadline, now + BARRIER_MS_MAX);
  }

  /** Returns whether the rows have the leader's last chosen entry. That may take a merge. */
  #reach(ballot: Ballot, { sequence }: LogPosition): boolean {
    const { store, acceptor, sliceRows } = this.#env;
    const { tail, isMerged } = store.log(this.#partition);
    // Rule L54: The entry of another ballot at that sequence may never be chosen.
    if (tail === undefined || !isSameBallot(tail.ballot, ballot)) return false;
    if (tail.sequence !== sequence || isMerged) return tail.sequence >= sequence;
    // A large entry is merged in slices, once the next entry arrives.
    const isLarge = tail.entry.groupSizes.length === 1 && tail.entry.rows.length > sliceRows;
    return !isLarge && acceptor.onChosen(this.#partition, undefined) === "merged";
  }

  #compare(now: Instant, position: LogPosition, root: PartitionRoot): void {
    const merged = this.#lastMerged;
    this.#end(now, undefined);
    // Rule L55: This node may have missed any number of entries, whatever its log shows.
    this.#env.store.log(this.#partition).isExact =
      merged?.sequence === position.sequence && isSameRoot(root, this.#env.rootOf(this.#partition));
  }

  /** The entry up to which exact rows reach, unless they have a part of the next one. */
  get #lastMerged(): { readonly sequence: number; readonly entry: LogEntry } | undefined {
    const { tail, isMerged, merging } = this.#env.store.log(this.#partition);
    // Rule L54: The gets of a run would see a part of a transaction.
    if (tail === undefined || merging !== undefined) return undefined;
    return isMerged ? tail : { sequence: tail.sequence - 1, entry: tail.previous };
  }

  #resultOf({ confirmed }: Barrier, position: LogPosition): BarrierResult | undefined {
    const { store, rootOf } = this.#env;
    const merged = this.#lastMerged;
    // Rule L55: A node that refills, or has a damaged row, has no root.
    if (!store.log(this.#partition).isExact || !merged || !rootOf(this.#partition)) {
      return undefined;
    }
    const { holds, token, groupSizes } = merged.entry;
    assert(merged.sequence >= position.sequence, "exact rows lack entry {}", position.sequence);
    // Rule L20: The entry may be later than the leader's response.
    const latest = Math.max(position.token, token + groupSizes.length - 1);
    return { holds, token: latest, voters: confirmed };
  }

  #end(now: Instant, result: BarrierResult | undefined): void {
    const { waiters } = this.#sent!;
    this.#sent = undefined;
    this.#env.deadlines.cancel(this.#deadline);
    if (result === undefined) {
      this.#env.store.log(this.#partition).isExact = false;
      this.#comparesAt = now + PAUSE_MS;
    }
    const ended = result === undefined ? [...waiters, ...this.#waiters.splice(0)] : waiters;
    for (const waiter of ended) waiter(now, result);
    if (this.#waiters.length > 0) this.#defer();
  }
}
