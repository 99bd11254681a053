/**
 * Gives a client transaction that has had a conflict a turn on its coordinator. Until its next
 * batch arrives, all writes of the keys and ranges that it has read wait (`key-hold.ts`).
 *
 *     batch ──▶ checks hold ──▶ commit
 *                 └─ no ─▶ wait for a turn ──▶ CONFLICT, and the turn begins
 *                            └─ too long ────▶ CONFLICT without a failed check
 *
 * Transactions that write get their turns one after the other, in the queues of their keys. Those
 * that only read share theirs, and wait only for the `ReadBudget` of their partition. They are in
 * no queue, so their number does not matter to a write.
 *
 * A transaction across partitions claims a turn in each of its scopes before it runs again. A part
 * of it does not wait for other turns, because its home may hold scopes. It is refused instead.
 *
 * A turn only delays writes. The checks alone decide whether a batch may commit, so a turn can
 * expire or be lost at any time. It ends early once a write has waited long enough.
 */
import { Deadline, type DeadlineTarget, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { bucketOf, type Key, keyspace, kindOf } from "../model/keys/key.ts";
import {
  type AtomicBatch,
  type AtomicCheck,
  TURN_MS_MAX,
  TURN_WAIT_MS_MAX,
  type TurnRequest,
} from "../protocol/atomic-batch.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { stepOf } from "../protocol/requests.ts";
import type { AdmittedRequest } from "../quorum/operation.ts";
import { BRIEF_HOLD_MS, KeyHold, ReadBudget } from "./key-hold.ts";
import { PlanQueues, QueuedPlan } from "./plan-queues.ts";

/** Each write searches the turns of its partition, so further readers wait for one to end. */
const PARTITION_TURNS_MAX = 256;

interface TurnEnv {
  readonly turns: Turns;
  readonly deadlines: DeadlineWheel;
}

/** The part of `PlannedWrite` that a wait needs. */
interface WaitingWrite {
  readonly admitted: AdmittedRequest;
  readonly keys: { readonly deadlineAt: Instant };
  proceed(now: Instant): void;
}

interface PartitionTurns {
  readonly turns: Set<GrantedTurn>;
  readonly budget: ReadBudget;
}

export const STILL_WAITING: Failed = failed(
  "CONFLICT",
  "it is the turn of another transaction; nothing was written, so send the batch again",
);

/** The turns of one coordinator. */
export class Turns {
  readonly queues: PlanQueues = new PlanQueues();
  /** The turns whose clients are running their callbacks, by transaction ID. */
  readonly granted: Map<number, GrantedTurn> = new Map();
  /** The keys of the queues that stand for ranges. */
  readonly prefixes: Set<Key> = new Set();
  readonly #partitions: Map<number, PartitionTurns> = new Map();

  of({ rowId: { partition } }: AdmittedRequest): PartitionTurns {
    let found = this.#partitions.get(partition);
    if (found === undefined) {
      this.#partitions.set(partition, (found = { turns: new Set(), budget: new ReadBudget() }));
    }
    return found;
  }

  /** Returns a turn for which the request must wait before it writes the key. */
  find(
    now: Instant,
    admitted: AdmittedRequest,
    key: Key,
    skipsShared = false,
  ): GrantedTurn | undefined {
    if (this.granted.size === 0 || now >= waitLimitOf(admitted)) return undefined;
    const id = transactionOf(admitted);
    for (const turn of this.of(admitted).turns) {
      // A transaction waits for the other writing ones in its queues.
      if (id !== undefined && (turn.id === id || !turn.isShared)) continue;
      if (turn.covers(key) && !(skipsShared && turn.isShared)) return turn;
    }
    return undefined;
  }

  /** Returns the hold for which a write of these keys must wait, and limits its length. */
  holdOf(now: Instant, admitted: AdmittedRequest, writes: readonly Key[]): KeyHold | undefined {
    // Rule X8: A reader takes its turns in any order, so it may be waiting for a scope that this
    // part's home holds. A part of a plain batch does wait for writers, which keep the order.
    const isPart = stepOf(admitted.request) !== undefined;
    for (const key of writes) {
      const turn = this.find(now, admitted, key, isPart);
      if (turn === undefined) continue;
      turn.endBy(waitLimitOf(admitted));
      // Two readers that have both gone on to write must not wait for each other.
      const own = this.granted.get(transactionOf(admitted) ?? -1);
      if (own?.isShared === true) own.endBy(now);
      return turn.hold;
    }
    return undefined;
  }

  /** Returns the budget for the hold of a part that only reads, unless it has a writer's turn. */
  budgetOf(admitted: AdmittedRequest): ReadBudget | undefined {
    const { items, turn } = admitted.request.body as AtomicBatch;
    if (items.length > 0 || turn === undefined) return undefined;
    return this.granted.get(turn.id)?.isShared === false ? undefined : this.of(admitted).budget;
  }

  /** Whether a part must be refused, because it would have to wait for a turn or for the budget. */
  refuses(now: Instant, admitted: AdmittedRequest, writes: readonly Key[]): boolean {
    if (writes.some((key) => this.find(now, admitted, key))) return true;
    const { turn } = admitted.request.body as AtomicBatch;
    // A rerun has claimed its turns, and goes on even if they have expired.
    if (turn === undefined || turn.isRerun) return false;
    return this.queuesOf(writes).length > 0 || (this.budgetOf(admitted)?.freeAt(now) ?? 0) > now;
  }

  /** Returns the keys and prefixes of the existing queues that a write of these keys affects. */
  queuesOf(writes: readonly Key[]): Key[] {
    return [
      ...writes.filter((key) => this.queues.has(key)),
      ...[...this.prefixes].filter((prefix) => writes.some((key) => key.startsWith(prefix))),
    ];
  }

  leave(now: Instant, place: QueuedPlan): void {
    this.queues.leave(now, place);
    for (const key of place.keys) if (!this.queues.has(key)) this.prefixes.delete(key);
  }
}

/** The wait of one batch for its turn. */
export class TurnWait implements DeadlineTarget {
  readonly #env: TurnEnv;
  readonly #request: TurnRequest;
  readonly #claim: readonly Key[] | undefined;
  readonly #deadline: Deadline = new Deadline(this);
  #place: QueuedPlan | undefined = undefined;
  #waitsUntil: Instant = Infinity;
  /** The turn in which the client has computed this batch. */
  readonly #previous: GrantedTurn | undefined;

  constructor(env: TurnEnv, request: TurnRequest, claim?: readonly Key[]) {
    this.#env = env;
    this.#claim = claim;
    this.#request = request;
    this.#previous = env.turns.granted.get(request.id);
  }

  /**
   * Returns "go" if the batch may commit or report its conflict. After undefined, it calls
   * `write.proceed`. `conflicted` has all checks of the batch if one has failed, and else none.
   * A claim counts as a conflict.
   */
  ask(
    now: Instant,
    write: WaitingWrite,
    writes: readonly Key[],
    conflicted: readonly AtomicCheck[],
  ): "go" | Failed | undefined {
    const { turns, deadlines } = this.#env;
    const { id, isRerun, waitedMs, turnMs } = this.#request;
    if (this.#place !== undefined) this.#place.isWaiting = false;
    // This comes first, because after a pause of this node the prepared rows may be outdated.
    if (now >= this.#waitsUntil) return STILL_WAITING;
    const hasConflict = conflicted.length > 0 || this.#claim !== undefined;
    // A rerun commits even if its turn has expired. Otherwise slow callbacks would only queue.
    if (hasConflict ? turnMs === 0 : isRerun) return "go";
    const affected = turns.queuesOf(writes);
    if (!hasConflict && affected.length === 0) return "go";

    this.#previous?.endBy(now);
    const place = (this.#place ??= new QueuedPlan(now - waitedMs, (at) => write.proceed(at)));
    const isShared = (this.#claim ?? writes).length === 0;
    for (const key of [...affected, ...writes]) turns.queues.join(place, key);
    for (const check of isShared ? [] : conflicted) {
      const prefixes = prefixesOf(check);
      for (const key of prefixes ?? [check.key]) turns.queues.join(place, key);
      for (const prefix of prefixes ?? []) turns.prefixes.add(prefix);
    }
    const partition = turns.of(write.admitted);
    const isFull = partition.turns.size >= PARTITION_TURNS_MAX;
    const { budget } = partition;
    const freeAt =
      this.#claim !== undefined && isRerun ? budget.advanceAt(now) : budget.freeAt(now);
    const startsAt = !isShared ? now : isFull ? Infinity : freeAt;
    if (place.blockers > 0 || startsAt > now) {
      const waitMs = Math.min(TURN_WAIT_MS_MAX, Math.max(0, write.keys.deadlineAt - now) / 2);
      this.#waitsUntil = Math.min(this.#waitsUntil, now + waitMs);
      deadlines.set(this.#deadline, Math.min(this.#waitsUntil, isShared ? startsAt : Infinity));
      place.isWaiting = true;
      return undefined;
    }
    if (hasConflict) {
      this.#place = undefined;
      const turn = new GrantedTurn(this.#env, partition, id, place, conflicted);
      turn.endBy(now + Math.min(turnMs, isShared ? BRIEF_HOLD_MS : TURN_MS_MAX));
    }
    return "go";
  }

  onDeadline(now: Instant): void {
    if (this.#place?.isWaiting !== true) return;
    this.#place.isWaiting = false;
    this.#place.resume(now);
  }

  /** Lets the next batch go on, unless this one has earned its transaction a turn. */
  end(now: Instant): void {
    const place = this.#place;
    this.#place = undefined;
    this.#env.deadlines.cancel(this.#deadline);
    if (place !== undefined) this.#env.turns.leave(now, place);
    this.#previous?.end(now);
  }
}

/** Holds what a transaction has read, and keeps it first in its queues, between two batches. */
class GrantedTurn implements DeadlineTarget {
  readonly id: number;
  /** Whether the transaction has only read. */
  readonly isShared: boolean;
  readonly hold: KeyHold;
  readonly #env: TurnEnv;
  readonly #partition: PartitionTurns;
  readonly #place: QueuedPlan;
  readonly #keys: ReadonlySet<Key>;
  readonly #prefixes: readonly Key[];
  readonly #deadline: Deadline = new Deadline(this);
  #endsAt: Instant = Infinity;

  constructor(
    env: TurnEnv,
    partition: PartitionTurns,
    id: number,
    place: QueuedPlan,
    checks: readonly AtomicCheck[],
  ) {
    this.id = id;
    this.isShared = place.keys.size === 0;
    this.hold = new KeyHold(-Infinity, this.isShared ? partition.budget : undefined);
    this.#env = env;
    this.#partition = partition;
    this.#place = place;
    this.#keys = new Set(checks.map(({ key }) => key));
    this.#prefixes = [...new Set(checks.flatMap((check) => prefixesOf(check) ?? []))];
    place.arrival = -Infinity;
    this.hold.activate(false);
    partition.turns.add(this);
    env.turns.granted.set(id, this);
  }

  covers(key: Key): boolean {
    return this.#keys.has(key) || this.#prefixes.some((prefix) => key.startsWith(prefix));
  }

  endBy(at: Instant): void {
    if (!this.hold.isActive || at >= this.#endsAt) return;
    this.#env.deadlines.set(this.#deadline, (this.#endsAt = at));
  }

  onDeadline(now: Instant): void {
    this.end(now);
  }

  end(now: Instant): void {
    if (!this.#partition.turns.delete(this)) return;
    const { turns, deadlines } = this.#env;
    deadlines.cancel(this.#deadline);
    if (turns.granted.get(this.id) === this) turns.granted.delete(this.id);
    // The waiting writes run before the next turn begins.
    this.hold.release(now);
    turns.leave(now, this.#place);
  }
}

/** Returns the time after which a write waits for no turn. Its commit needs the rest. */
function waitLimitOf({ runsAt, deadlineAt }: AdmittedRequest): Instant {
  return runsAt + Math.min(BRIEF_HOLD_MS, (deadlineAt - runsAt) / 2);
}

/** Returns the ID of the client transaction whose batch this is. */
export function transactionOf({ request }: AdmittedRequest): number | undefined {
  return request.operation === "batch" ? request.body.turn?.id : undefined;
}

/** Returns the prefixes of the keys whose writes can fail a check, unless it checks one key. */
function prefixesOf({ key, bounds, index }: AtomicCheck): readonly Key[] | undefined {
  if (bounds === undefined && index === undefined) return undefined;
  if (kindOf(key) === "tuple") return [key];
  return [keyspace(bucketOf(key), "plain"), keyspace(bucketOf(key), "tuple")] as Key[];
}
