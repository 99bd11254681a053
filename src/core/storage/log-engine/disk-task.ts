/**
 * Lets the core write sequential disk I/O without promises. A task is a generator that yields each
 * operation and is resumed with its result. `JobRunner` runs background jobs in the same style.
 *
 *     const result = yield (done) => disk.append(file, pieces, done);
 *     if (result !== "done") return result;
 *     return yield (done) => disk.sync(file, done);
 */
import type { AppendResult } from "../disk.ts";

/** Starts an operation, which later calls `done` once with its result. */
export type DiskStep = (done: (result: AppendResult) => void) => void;

export type DiskTask<Result> = Generator<DiskStep, Result, AppendResult>;

export function runTask<Result>(task: DiskTask<Result>, onDone: (result: Result) => void): void {
  const advance = (result: AppendResult): void => {
    const step = task.next(result);
    if (step.done === true) onDone(step.value);
    else step.value(advance);
  };
  // A generator ignores the argument of its first `next` call.
  advance("done");
}

/** Calls `resume` in a later turn of the event loop. */
export type Pause = (resume: () => void) => void;

/** A task that also yields the cost of the work that it has done, in bytes. */
export type SlicedTask<Result> = Generator<number | DiskStep, Result, AppendResult>;

/** Indexing this many bytes of index entries or small records takes a few milliseconds. */
export const SLICE_BYTES: number = 32 * 1024;

/** Runs a task, and pauses it after each `SLICE_BYTES` of work. */
export function runInSlices<Result>(
  task: SlicedTask<Result>,
  pause: Pause | undefined,
  onDone: (result: Result) => void,
): void {
  const advance = (result: AppendResult): void => {
    let cost = 0;
    for (let step = task.next(result); ; step = task.next("done")) {
      if (step.done === true) return onDone(step.value);
      if (typeof step.value !== "number") return step.value(advance);
      cost += step.value;
      if (cost >= SLICE_BYTES && pause !== undefined) return pause(() => advance("done"));
    }
  };
  advance("done");
}

/**
 * Background work. Jobs run one at a time and in slices, so that they never delay a request for
 * long.
 *
 * A job yields either the cost of a slice in bytes, and is resumed while the budget lasts, or a
 * disk operation, and is resumed with its result.
 */

export type EngineJob = SlicedTask<AppendResult>;

export class JobRunner {
  readonly #next: () => EngineJob | undefined;
  readonly #onEnd: (result: AppendResult) => void;
  #job: EngineJob | undefined = undefined;
  #isWaiting = false;
  #result: AppendResult = "done";

  /** `next` returns the next job, if there is one. `onEnd` receives the result of each job. */
  constructor(next: () => EngineJob | undefined, onEnd: (result: AppendResult) => void) {
    this.#next = next;
    this.#onEnd = onEnd;
  }

  /** Whether the current job is waiting for the disk. */
  get isWaiting(): boolean {
    return this.#isWaiting;
  }

  /** Performs about `budgetBytes` of work, and returns whether work remains. */
  run(budgetBytes: number): boolean {
    let remaining = budgetBytes;
    while (remaining > 0) {
      if (this.#isWaiting) return true;
      this.#job ??= this.#next();
      if (this.#job === undefined) return false;
      const step = this.#job.next(this.#result);
      this.#result = "done";
      if (step.done === true) {
        this.#job = undefined;
        this.#onEnd(step.value);
      } else if (typeof step.value === "number") {
        remaining -= step.value;
      } else {
        this.#wait(step.value);
      }
    }
    return true;
  }

  /** Abandons the current job and runs no further jobs. */
  stop(): void {
    this.#job = undefined;
    this.#isWaiting = true;
  }

  #wait(start: DiskStep): void {
    this.#isWaiting = true;
    const job = this.#job;
    start((result) => {
      if (this.#job !== job) return;
      this.#result = result;
      this.#isWaiting = false;
    });
  }
}
