/**
 * A sequence of disk operations that reads from top to bottom, without promises: a generator that
 * yields what it waits for and is resumed with the answer.
 *
 *     const answer = yield (done) => disk.append(file, pieces, done);
 *     if (answer !== "done") return answer;
 *     return yield (done) => disk.sync(file, done);
 */
import type { AppendResult } from "../disk.ts";

/** Starts something and hands it what is to be called, later and once, with the answer. */
export type DiskStep = (done: (result: AppendResult) => void) => void;

export type DiskTask<Result> = Generator<DiskStep, Result, AppendResult>;

export function runTask<Result>(task: DiskTask<Result>, onDone: (result: Result) => void): void {
  const advance = (result: AppendResult): void => {
    const step = task.next(result);
    if (step.done === true) onDone(step.value);
    else step.value(advance);
  };
  // What the first `next` is given, nobody sees.
  advance("done");
}

/**
 * What can wait: one job at a time, in slices, so that it never holds up a request for long.
 *
 * A job is a generator. It yields the number of bytes a slice has cost, and is resumed while the
 * budget lasts; or it yields what it waits for, and is resumed with the answer.
 */

export type BackgroundJob = Generator<number | DiskStep, AppendResult, AppendResult>;

export class JobRunner {
  readonly #next: () => BackgroundJob | undefined;
  readonly #onEnd: (result: AppendResult) => void;
  #job: BackgroundJob | undefined = undefined;
  #isWaiting = false;
  #result: AppendResult = "done";

  /** `next` answers what is worth doing now; `onEnd` hears how each job has ended. */
  constructor(next: () => BackgroundJob | undefined, onEnd: (result: AppendResult) => void) {
    this.#next = next;
    this.#onEnd = onEnd;
  }

  /** Works for about so many bytes; answers whether there is more to do. */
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

  /** What is under way is given up where it stands. */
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
