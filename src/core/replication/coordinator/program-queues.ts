/**
 * Orders the programs that use the same keys on their coordinator.
 *
 *     key a   1 ◀─ 3          3 waits for 1, and 4 waits for 2
 *     key b   2 ◀─ 4          1 and 2 run and read at the same time
 *
 * A program joins the queue of each key that it uses, and stays there until it commits or ends.
 * The queues are sorted by arrival, so a program waits only for earlier ones, which rules out
 * deadlocks and starvation. The queues only avoid useless runs: the versions of the keys decide
 * whether a run may commit.
 */
import type { Instant } from "../../base/instant.ts";
import type { Key } from "../../model/ring/key.ts";

export class QueuedProgram {
  readonly arrival: number;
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

export class ProgramQueues {
  readonly #queues: Map<Key, QueuedProgram[]> = new Map();
  readonly #unblocked: QueuedProgram[] = [];
  #arrivals = 0;
  #isResuming = false;

  arrive(resume: (now: Instant) => void): QueuedProgram {
    return new QueuedProgram(this.#arrivals++, resume);
  }

  join(program: QueuedProgram, key: Key): void {
    if (program.keys.has(key)) return;
    program.keys.add(key);
    const queue = this.#queues.get(key);
    if (queue === undefined) return void this.#queues.set(key, [program]);
    const at = queue.findLastIndex(({ arrival }) => arrival < program.arrival) + 1;
    (at === 0 ? queue[0]! : program).blockers++;
    queue.splice(at, 0, program);
  }

  leave(now: Instant, program: QueuedProgram): void {
    program.isWaiting = false;
    for (const key of program.keys) {
      const queue = this.#queues.get(key)!;
      const at = queue.indexOf(program);
      queue.splice(at, 1);
      if (queue.length === 0) this.#queues.delete(key);
      else if (at === 0 && --queue[0]!.blockers === 0) this.#unblocked.push(queue[0]!);
    }
    // Programs that have timed out leave at once, so recursion would overflow the stack.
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
