/**
 * Orders the plans that use the same keys on their coordinator: programs, or batches (`turns.ts`).
 *
 *     key a   1 ◀─ 3          3 waits for 1, and 4 waits for 2
 *     key b   2 ◀─ 4          1 and 2 run and read at the same time
 *
 * A plan joins the queue of each key that it uses, and stays there until it commits or ends.
 * The queues are sorted by arrival, so a plan waits only for earlier ones, which rules out
 * deadlocks and starvation. The queues only avoid useless runs: the versions of the keys decide
 * whether a run may commit.
 */
import type { Instant } from "../base/instant.ts";
import type { Key } from "../model/keys/key.ts";

export class QueuedPlan {
  /** It may be lowered while the plan is first in all of its queues. */
  arrival: number;
  readonly keys: Set<Key> = new Set();
  /** The number of its queues in which it is not first. */
  blockers = 0;
  /** Whether `resume` is due once it has no blockers. */
  isWaiting = false;
  readonly resume: (now: Instant) => void;

  constructor(arrival: number, resume: (now: Instant) => void) {
    this.arrival = arrival;
    this.resume = resume;
  }
}

export class PlanQueues {
  readonly #queues: Map<Key, QueuedPlan[]> = new Map();
  readonly #unblocked: QueuedPlan[] = [];
  #arrivals = 0;
  #isResuming = false;

  arrive(resume: (now: Instant) => void): QueuedPlan {
    return new QueuedPlan(this.#arrivals++, resume);
  }

  has(key: Key): boolean {
    return this.#queues.has(key);
  }

  join(plan: QueuedPlan, key: Key): void {
    if (plan.keys.has(key)) return;
    plan.keys.add(key);
    const queue = this.#queues.get(key);
    if (queue === undefined) return void this.#queues.set(key, [plan]);
    const at = queue.findLastIndex(({ arrival }) => arrival <= plan.arrival) + 1;
    (at === 0 ? queue[0]! : plan).blockers++;
    queue.splice(at, 0, plan);
  }

  /** A plan with many keys leaves their queues in several calls. */
  leave(now: Instant, plan: QueuedPlan, keys: Iterable<Key> = plan.keys): void {
    plan.isWaiting = false;
    for (const key of keys) {
      const queue = this.#queues.get(key)!;
      const at = queue.indexOf(plan);
      queue.splice(at, 1);
      if (queue.length === 0) this.#queues.delete(key);
      else if (at === 0 && --queue[0]!.blockers === 0) this.#unblocked.push(queue[0]!);
    }
    // Plans that have timed out leave at once, so recursion would overflow the stack.
    if (this.#isResuming) return;
    this.#isResuming = true;
    for (const next of this.#unblocked) {
      if (!next.isWaiting || next.blockers > 0) continue;
      next.isWaiting = false;
      next.resume(now);
    }
    this.#unblocked.length = 0;
    this.#isResuming = false;
  }
}
