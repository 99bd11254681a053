/**
 * Gives a node its vote on a partition: after it starts with a new disk, after a log turns out to
 * be damaged, and when it becomes an owner.
 *
 *     refilled ──no other node has any log──────────────────────────────▶ intact
 *        └──▶ read the logs of all other holders ──adopt the latest tail─┘
 *
 * A leader stores its ballot and each entry in its own log before it sends them. Whatever a lost
 * disk has voted for is therefore in the log of another holder, unless that holder is no longer
 * counting the vote. This is why recovery reads all of them. Enough of them must be intact to
 * overlap every majority, or else the log is reset to what they have. An operator must accept that
 * loss, unless it has hit only nodes without a data directory, which have no disk to bring back.
 *
 * Most entries are no longer in any log, so the rows count as part of the vote. If the refill has
 * skipped a replica that was down, the partition is refilled again first.
 *
 * A new owner leads the log once while old and new owners vote together. The tail is then on a
 * majority of the new owners. Until it is an owner it votes without recovery, because every quorum
 * also has a majority of the old owners. Those have promised each ballot before it, and their votes
 * are later than its last connection.
 */
import { assert } from "../base/assert.ts";
import { Deadline, type DeadlineTarget } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import type { NodeId } from "../model/node-id.ts";
import { type Ballot, higherBallot, NO_BALLOT } from "../protocol/ballot.ts";
import type { RefillResult } from "../protocol/refill-result.ts";
import type { LogRecoveryCommand, LogRecoveryReport, LogRecoveryWait } from "./admin.ts";
import type { LogEnv } from "./env.ts";
import {
  laterTail,
  type LogStateRequest,
  type LogStateResponse,
  type LogTail,
} from "./messages.ts";

const POLL_MS = 250;

/** The refill of a node's rows, as implemented by `ClusterLayout`. */
export interface RowRefill {
  isRefilling(partition: number): boolean;
  refillAgain(now: Instant, partition: number): void;
  /** Whether other nodes may have a later layout. */
  mayBeBehind(): boolean;
}

export interface RecoveryOwner {
  /** Calls `done` once this node leads the log in the partition's current epoch. */
  lead(now: Instant, partition: number, until: Instant, done: (now: Instant) => void): void;
  /** Ends this node's election or term. */
  resign(now: Instant, partition: number): void;
  onReset(partition: number): void;
  onRestored(now: Instant, partition: number): void;
}

/** The states that the holders of a partition have reported in one epoch. */
class Survey {
  readonly request: LogStateRequest;
  readonly gcEpoch: number;
  readonly states: Map<NodeId, Omit<LogStateResponse, "tail">> = new Map();
  /** These two cover all responses, because a holder may lose its log after it has responded. */
  promised: Ballot = NO_BALLOT;
  tail: LogTail | undefined = undefined;
  needsForce = false;

  constructor(request: LogStateRequest, gcEpoch: number) {
    this.request = request;
    this.gcEpoch = gcEpoch;
  }
}

interface Move {
  readonly survey: Survey;
  readonly done: (now: Instant) => void;
}

export class LogRecovery implements DeadlineTarget {
  readonly #env: LogEnv;
  readonly #refill: RowRefill;
  readonly #owner: RecoveryOwner;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #surveys: Map<number, Survey> = new Map();
  readonly #moves: Map<number, Move> = new Map();
  /** The partitions whose refill has missed no data in this boot, and the nodes that it skipped. */
  readonly #refilled: Map<number, readonly NodeId[]> = new Map();
  /** The partitions that have lost a row which their refill or transfer may already have passed. */
  readonly #lostMeanwhile: Set<number> = new Set();
  readonly #forced: Set<number> = new Set();
  #lastId: number;
  #peersHaveLogs = false;
  #isStarted = false;

  constructor(env: LogEnv, refill: RowRefill, owner: RecoveryOwner) {
    this.#env = env;
    this.#refill = refill;
    this.#owner = owner;
    this.#lastId = env.random.integer(2 ** 48);
  }

  /** Whether this node or one that it has asked has a log. */
  get usesLogs(): boolean {
    return this.#peersHaveLogs || this.#env.store.hasLogs;
  }

  /** Whether some partition waits for an operator, because most owners have lost its log. */
  get needsForce(): boolean {
    return [...this.#surveys.values()].some((survey) => survey.needsForce);
  }

  /** Whether this node has recovered for good, so that the cluster can lose another disk. */
  get hasAllVotes(): boolean {
    return this.lost().length === 0 && !this.#env.store.isMarking;
  }

  /** Whether this node remembers all its votes on the partition. */
  isIntact(partition: number): boolean {
    const { store } = this.#env;
    // Rule L26: A new disk has no mark, and a damaged log may have lost a vote since it was marked.
    if (store.isIntact(partition) && !store.log(partition).isDamaged) return true;
    return this.#hasOnlyCopy(partition);
  }

  /** A sole owner needs no recovery, because no other node could have more of its log. */
  #hasOnlyCopy(partition: number): boolean {
    const { store, layout, self } = this.#env;
    const { owners, coOwners } = layout().holders(partition);
    // Rule L26: A disk without any log may be new, and may have learned this layout from a node
    // that is behind. The other holders may have chosen entries with the votes of the old disk.
    return owners.length === 1 && owners[0] === self && (coOwners.length === 0 || store.hasLogs);
  }

  execute(now: Instant, command: LogRecoveryCommand): LogRecoveryReport {
    const lost = this.usesLogs ? this.lost() : [];
    if (command === "force") {
      for (const partition of lost) this.#forced.add(partition);
      this.schedule(now);
    }
    const waits = new Map<string, LogRecoveryWait>();
    for (const partition of lost) {
      for (const node of this.#awaited(partition)) {
        const state = this.#surveys.get(partition)?.states.get(node);
        const reason = this.#env.isUp(node) ? state?.isIntact === false && "no-state" : "down";
        if (reason === false) continue;
        const name = `${node} ${reason}`;
        waits.set(name, { node, reason, partitions: (waits.get(name)?.partitions ?? 0) + 1 });
      }
    }
    return {
      partitions: lost.length,
      forced: lost.filter((partition) => this.#forced.has(partition)).length,
      waits: [...waits.keys()].toSorted().map((name) => waits.get(name)!),
    };
  }

  /** The refill must have started. */
  start(now: Instant): void {
    this.#isStarted = true;
    this.onLayout(now);
  }

  onLayout(now: Instant): void {
    const { layout, store } = this.#env;
    const soleCopies: number[] = [];
    for (let partition = 0; partition < layout().partitionCount; partition++) {
      const isMoving = layout().holders(partition).coOwners.length > 0;
      if (isMoving && this.#hasOnlyCopy(partition)) soleCopies.push(partition);
    }
    store.markIntact(soleCopies);
    this.schedule(now);
  }

  onRefilled(now: Instant, partitions: readonly number[], result: RefillResult): void {
    const { without, isNewCluster, hasLogs } = result;
    this.#peersHaveLogs ||= hasLogs;
    const whole = partitions.filter((partition) => !this.#lostMeanwhile.delete(partition));
    // Rule L28: A replica that was skipped may have the only other copy of a chosen entry.
    if (isNewCluster || without.every((node) => this.#isRemoved(node))) {
      if (!hasLogs && !this.#env.store.hasLogs) return this.#env.store.markIntact(partitions);
      const skipped = isNewCluster ? without : [];
      for (const partition of whole) this.#refilled.set(partition, skipped);
    }
    this.#env.defer((at) => partitions.forEach((partition) => this.#recover(at, partition)));
    if (!this.#deadline.isSet) this.#env.deadlines.set(this.#deadline, now + POLL_MS);
  }

  /**
   * Call this before a damaged row is replaced by a copy that may lack a chosen entry: that of a
   * single replica, or one that may be older than an entry that the row has missed. The rows of the
   * partition then count again only once they are refilled.
   */
  onRowLost(now: Instant, partition: number): void {
    const { store, layout, self } = this.#env;
    const { tail } = store.log(partition);
    const isRefilling = this.#refill.isRefilling(partition);
    this.#refilled.delete(partition);
    // Rule L30: The refill or the transfer that is under way does not read that row again.
    if (isRefilling || !layout().isOwner(self, partition)) this.#lostMeanwhile.add(partition);
    if (tail === undefined || isRefilling) return;
    // Rule L30: Each acceptance of this node has stated that its rows have the previous entry.
    store.markLost(partition);
    this.#owner.resign(now, partition);
    this.#refill.refillAgain(now, partition);
    this.#announceLoss(partition);
  }

  /** A refill may skip a replica. An idle leader would then count these rows in its next read. */
  #announceLoss(partition: number): void {
    const { store, layout, self, send } = this.#env;
    const { promised } = store.log(partition);
    const vote = { partition, ballot: promised, epoch: layout().epochOf(partition), promised };
    for (const node of layout().holders(partition).all) {
      if (node !== self) send(node, { kind: "log-rejected", reason: "not-voting", ...vote });
    }
  }

  /** Calls `done` once the new owners of a moving partition have its log, in this epoch. */
  move(now: Instant, partition: number, done: (now: Instant) => void): void {
    const survey = this.#newSurvey(partition);
    this.#moves.set(partition, { survey, done });
    this.#advanceMove(now, partition, true);
    if (this.#moves.has(partition)) this.#env.deadlines.set(this.#deadline, now + POLL_MS);
  }

  stateOf({ partition, id }: LogStateRequest): LogStateResponse {
    const { store, isVolatile } = this.#env;
    const { promised, tail } = store.log(partition);
    const known = { isIntact: this.isIntact(partition), hasLogs: this.usesLogs, promised, tail };
    return { kind: "log-state-response", partition, id, isVolatile, ...known };
  }

  onState(now: Instant, from: NodeId, { tail, ...state }: LogStateResponse): void {
    const { partition, id } = state;
    const surveys = [this.#surveys.get(partition), this.#moves.get(partition)?.survey];
    const survey = surveys.find((each) => each?.request.id === id);
    if (survey === undefined) return;
    this.#peersHaveLogs ||= state.hasLogs;
    survey.states.set(from, state);
    // Rule L27: The lost disk may have promised any ballot that another holder has.
    survey.promised = higherBallot(survey.promised, state.promised);
    survey.tail = laterTail(survey.tail, tail);
    if (survey === surveys[0]) this.#finishRecovery(now, survey);
    else this.#advanceMove(now, partition, false);
  }

  abortBefore(gcEpoch: number): void {
    for (const [partition, survey] of this.#surveys) {
      // Rule L36: The survey may hold a tail whose deltas are in no log any more.
      if (survey.gcEpoch < gcEpoch) this.#surveys.delete(partition);
    }
  }

  /** Call this whenever recovery may be able to go on. */
  schedule(now: Instant): void {
    if (!this.#isStarted) return;
    const isDue = this.#moves.size > 0 || this.lost().some((each) => this.#isRefilled(each));
    if (isDue) this.#env.deadlines.set(this.#deadline, now);
  }

  onDeadline(now: Instant): void {
    const lost = this.lost().filter((partition) => this.#isRefilled(partition));
    for (const partition of this.#surveys.keys()) {
      if (!lost.includes(partition)) this.#surveys.delete(partition);
    }
    for (const partition of lost) this.#recover(now, partition);
    for (const partition of this.#moves.keys()) this.#advanceMove(now, partition, true);
    if (lost.length + this.#moves.size > 0) this.#env.deadlines.set(this.#deadline, now + POLL_MS);
  }

  #isRefilled(partition: number): boolean {
    return !this.#refill.isRefilling(partition);
  }

  /** Returns the partitions on which this node lacks its vote. */
  lost(): number[] {
    const { layout, self } = this.#env;
    const lost: number[] = [];
    for (let partition = 0; partition < layout().partitionCount; partition++) {
      if (!this.isIntact(partition) && layout().isOwner(self, partition)) lost.push(partition);
    }
    return lost;
  }

  #awaited(partition: number): readonly NodeId[] {
    const { layout, self } = this.#env;
    const skipped = this.#refilled.get(partition) ?? [];
    const isAwaited = (node: NodeId): boolean =>
      this.#env.isUp(node) || !(skipped.includes(node) || this.#isRemoved(node));
    return layout()
      .holders(partition)
      .all.filter((node) => node !== self && isAwaited(node));
  }

  /**
   * Whether an operator has given up on a member. It stays an owner until its partitions have
   * moved, which needs their logs. A disk may still return, unless it has been declared lost.
   */
  #isRemoved(node: NodeId): boolean {
    const { change } = this.#env.layout();
    return (this.#env.isVolatile ? change?.leaving : change?.lost)?.includes(node) === true;
  }

  #newSurvey(partition: number): Survey {
    const epoch = this.#env.layout().epochOf(partition);
    const request = { kind: "log-state-request", partition, epoch, id: ++this.#lastId } as const;
    return new Survey(request, this.#env.gcEpoch());
  }

  #isOutdated({ request }: Survey): boolean {
    return request.epoch !== this.#env.layout().epochOf(request.partition);
  }

  /** Asks the nodes that have not responded, or that may have recovered since. */
  #ask({ request, states }: Survey, nodes: readonly NodeId[]): void {
    const env = this.#env;
    for (const node of nodes) {
      if (node === env.self || states.get(node)?.isIntact === true) continue;
      if (env.isUp(node)) env.send(node, request);
    }
  }

  #recover(now: Instant, partition: number): void {
    if (this.isIntact(partition) || !this.#isRefilled(partition)) return;
    // Rule L15: The first announcement may have been lost. A new disk has no tail, and needs none,
    // because its leader has seen the connection end.
    if (this.#env.store.log(partition).tail !== undefined) this.#announceLoss(partition);
    const awaited = this.#awaited(partition);
    let survey = this.#surveys.get(partition);
    if (survey === undefined || this.#isOutdated(survey)) {
      if (!awaited.every((node) => this.#env.isUp(node))) return;
      this.#surveys.set(partition, (survey = this.#newSurvey(partition)));
    }
    this.#ask(survey, awaited);
    this.#finishRecovery(now, survey);
  }

  #finishRecovery(now: Instant, survey: Survey): void {
    const { store, layout, acceptor, self, isVolatile } = this.#env;
    const { states, request } = survey;
    const { partition } = request;
    if (this.#isOutdated(survey) || this.isIntact(partition) || this.#refill.mayBeBehind()) return;
    // Rule L27: Any holder may be a leader that still counts a vote of the lost disk.
    if (!this.#awaited(partition).every((node) => states.has(node))) return;
    const log = store.log(partition);
    const tail = laterTail(log.tail, survey.tail);
    const owners = layout().owners(partition);
    const lost = owners.filter((owner) => states.get(owner)?.isIntact !== true);
    const isAbandoned = (node: NodeId): boolean =>
      node !== self && !states.has(node) && this.#isRemoved(node);
    const isMajorityLost = 2 * lost.length > owners.length;
    if (tail !== undefined) {
      // Rule L28: The entries before the tail are only in the rows.
      if (!store.isIntact(partition) && !this.#refilled.has(partition)) {
        this.#surveys.delete(partition);
        return this.#refill.refillAgain(now, partition);
      }
      const mayFindDisk = lost.some((owner) => {
        return !(owner === self
          ? isVolatile
          : (states.get(owner)?.isVolatile ?? isAbandoned(owner)));
      });
      const isAccepted =
        this.#forced.has(partition) ||
        layout().change?.lost.some((id) => lost.includes(id)) === true;
      // Rule L29: A quorum of the lost logs may have chosen entries that no other log has.
      survey.needsForce = isMajorityLost && mayFindDisk && !isAccepted;
      if (survey.needsForce) return;
      if (!acceptor.mergeRecovered(partition, tail.previous)) return;
    }
    const promised = higherBallot(log.promised, survey.promised);
    const isEmpty = promised.counter === 0 && !log.isDamaged;
    if (!isEmpty && !store.restore(partition, promised, tail)) return;
    store.markIntact([partition]);
    assert(this.isIntact(partition), "log {} has no vote after its recovery", partition);
    for (const set of [this.#surveys, this.#refilled, this.#forced]) set.delete(partition);
    const mayMissVotes = isMajorityLost || layout().holders(partition).all.some(isAbandoned);
    if (tail !== undefined && mayMissVotes) this.#owner.onReset(partition);
    this.#owner.onRestored(now, partition);
  }

  /**
   * There is nothing to move if half of the old owners have no promise in this epoch. No election
   * has then been won, and every later one needs the new owners too. Owners that may have lost
   * their promise do not count, and after the loss of a majority all survivors must.
   */
  #advanceMove(now: Instant, partition: number, shouldAsk: boolean): void {
    const { layout, self, store } = this.#env;
    const move = this.#moves.get(partition)!;
    const { survey } = move;
    if (this.#isOutdated(survey)) return void this.#moves.delete(partition);
    const owners = layout().owners(partition);
    const finish = (at: Instant): void => {
      if (this.#moves.get(partition) !== move || this.#isOutdated(survey)) return;
      this.#moves.delete(partition);
      if (!owners.includes(self)) {
        if (this.#lostMeanwhile.has(partition)) store.markLost(partition);
        else store.markIntact([partition]);
      }
      move.done(at);
    };
    if (owners.includes(self)) survey.states.set(self, this.stateOf(survey.request));
    const states = [...survey.states.values()];
    // Rule L33: A promise without a tail counts too. Its leader may have won, and have stored its
    // first entry on a minority. That tail would later replace the entries of a lower ballot.
    if (states.some(({ promised }) => promised.counter > 0)) {
      return this.#owner.lead(now, partition, now + POLL_MS, finish);
    }
    const counted = states.filter(({ isIntact }) => isIntact);
    const needsAll = layout().hasShrunk(partition);
    if (counted.length >= (needsAll ? owners.length : owners.length / 2)) finish(now);
    else if (shouldAsk) this.#ask(survey, owners);
  }
}
