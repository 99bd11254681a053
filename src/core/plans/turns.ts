/**
 * Lets the client transactions that conflict take turns on their coordinator.
 *
 *     batch ──▶ wait in the queues of its keys ──first──▶ checks hold ──▶ commit
 *                 └─ too long ─▶ CONFLICT without           └─ no ─▶ CONFLICT, and it stays first
 *                                a failed check                      until its next batch arrives
 *
 * A turn only delays the batches of other transactions. The checks alone decide whether a batch may
 * commit, so a turn can expire or be lost at any time.
 */
import { Deadline, type DeadlineTarget, type DeadlineWheel } from "../base/deadlines.ts";
import type { Instant } from "../base/instant.ts";
import { bucketOf, type Key, keyspace, kindOf } from "../model/keys/key.ts";
import {
  type AtomicCheck,
  TURN_MS_MAX,
  TURN_WAIT_MS_MAX,
  type TurnRequest,
} from "../protocol/atomic-batch.ts";
import { type Failed, failed } from "../protocol/outcomes.ts";
import { PlanQueues, QueuedPlan } from "./plan-queues.ts";

interface TurnEnv {
  readonly turns: Turns;
  readonly deadlines: DeadlineWheel;
}

/** The part of `PlannedWrite` that a wait needs. */
interface WaitingWrite {
  readonly keys: { readonly deadlineAt: Instant };
  proceed(now: Instant): void;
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
  readonly #deadline: Deadline = new Deadline(this);
  #place: QueuedPlan | undefined = undefined;
  #waitsUntil: Instant = Infinity;
  /** The turn in which the client has computed this batch. */
  readonly #previous: GrantedTurn | undefined;

  constructor(env: TurnEnv, request: TurnRequest) {
    this.#env = env;
    this.#request = request;
    this.#previous = env.turns.granted.get(request.id);
  }

  /**
   * Returns "go" if the batch may commit or report its conflict. After undefined, it calls
   * `write.proceed`. `conflicted` has all checks of the batch if one has failed, and else none.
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
    const hasConflict = conflicted.length > 0;
    // A rerun commits even if its turn has expired. Otherwise slow callbacks would only queue.
    if (hasConflict ? turnMs === 0 : isRerun) return "go";
    const affected = turns.queuesOf(writes);
    if (!hasConflict && affected.length === 0) return "go";

    this.#previous?.expireAt(now);
    const place = (this.#place ??= new QueuedPlan(now - waitedMs, (at) => write.proceed(at)));
    for (const key of [...affected, ...writes]) turns.queues.join(place, key);
    for (const check of conflicted) {
      const prefixes = prefixesOf(check);
      for (const key of prefixes ?? [check.key]) turns.queues.join(place, key);
      for (const prefix of prefixes ?? []) turns.prefixes.add(prefix);
    }
    if (place.blockers > 0) {
      const waitMs = Math.min(TURN_WAIT_MS_MAX, Math.max(0, write.keys.deadlineAt - now) / 2);
      this.#waitsUntil = Math.min(this.#waitsUntil, now + waitMs);
      deadlines.set(this.#deadline, this.#waitsUntil);
      place.isWaiting = true;
      return undefined;
    }
    if (hasConflict) {
      this.#place = undefined;
      new GrantedTurn(this.#env, id, place).expireAt(now + Math.min(turnMs, TURN_MS_MAX));
    }
    return "go";
  }

  onDeadline(now: Instant): void {
    this.#waitsUntil = now;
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

/** Keeps a transaction first in its queues between two of its batches. */
class GrantedTurn implements DeadlineTarget {
  readonly #env: TurnEnv;
  readonly #id: number;
  readonly #place: QueuedPlan;
  readonly #deadline: Deadline = new Deadline(this);
  #hasEnded = false;

  constructor(env: TurnEnv, id: number, place: QueuedPlan) {
    this.#env = env;
    this.#id = id;
    this.#place = place;
    place.arrival = -Infinity;
    env.turns.granted.set(id, this);
  }

  expireAt(at: Instant): void {
    if (!this.#hasEnded) this.#env.deadlines.set(this.#deadline, at);
  }

  onDeadline(now: Instant): void {
    this.end(now);
  }

  end(now: Instant): void {
    if (this.#hasEnded) return;
    this.#hasEnded = true;
    const { turns, deadlines } = this.#env;
    deadlines.cancel(this.#deadline);
    if (turns.granted.get(this.#id) === this) turns.granted.delete(this.#id);
    turns.leave(now, this.#place);
  }
}

/** Returns the prefixes of the keys whose writes can fail a check, unless it checks one key. */
function prefixesOf({ key, bounds, index }: AtomicCheck): readonly Key[] | undefined {
  if (bounds === undefined && index === undefined) return undefined;
  if (kindOf(key) === "tuple") return [key];
  return [keyspace(bucketOf(key), "plain"), keyspace(bucketOf(key), "tuple")] as Key[];
}
