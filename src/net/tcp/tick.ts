/**
 * Runs tasks once at the end of an event-loop tick, regardless of how many messages arrived in it.
 *
 * The event loop reads all ready sockets in its poll phase and then runs `setImmediate` callbacks.
 * Work that every message would otherwise repeat, such as writing to a socket or arming a timer,
 * runs there once. This batching is the largest single factor in the system's throughput.
 *
 *     poll    chunk → frames → node, repeatedly; outgoing frames are buffered
 *     check   deferred input, the first task (requests, completions, timer), one write per socket
 */
export interface TickTask {
  onTickEnd(): void;
}

export class Tick {
  /** Runs before the socket tasks, because it produces their last frames. */
  first: TickTask | undefined = undefined;
  /** While this is set, an added task still runs in the current tick. */
  isRunningTasks = false;
  #inputs: (() => void)[] = [];
  readonly #afterInputs: (() => void)[] = [];
  readonly #tasks: TickTask[] = [];
  #isScheduled = false;

  /** Ensures that the end of the tick runs, even if no task was added. */
  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#onEnd);
  }

  /** Runs the task at the end of this tick. A task that is added twice runs twice. */
  add(task: TickTask): void {
    this.#tasks.push(task);
    this.schedule();
  }

  /** Runs the function before the next run of the first task. */
  addInput(run: () => void): void {
    this.#inputs.push(run);
    this.schedule();
  }

  /** Like `addInput`, but the function follows all inputs, even if one of them has added it. */
  afterInputs(run: () => void): void {
    this.#afterInputs.push(run);
    this.schedule();
  }

  readonly #onEnd = (): void => {
    const inputs = this.#inputs;
    if (inputs.length > 0) this.#inputs = [];
    try {
      for (const run of inputs) run();
      while (this.#afterInputs.length > 0) this.#afterInputs.shift()!();
    } finally {
      // The tasks that the inputs have added run below, and need no further tick.
      this.#isScheduled = false;
      if (this.#inputs.length + this.#afterInputs.length > 0) this.schedule();
    }
    this.first?.onTickEnd();
    const tasks = this.#tasks;
    this.isRunningTasks = true;
    for (let i = 0; i < tasks.length; i++) tasks[i]!.onTickEnd();
    this.isRunningTasks = false;
    tasks.length = 0;
  };
}
