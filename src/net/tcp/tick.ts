/**
 * Runs tasks once at the end of an event-loop tick, regardless of how many messages arrived in it.
 *
 * The event loop reads all ready sockets in its poll phase and then runs `setImmediate` callbacks.
 * Work that every message would otherwise repeat, such as writing to a socket or arming a timer,
 * runs there once. This batching is the largest single factor in the system's throughput.
 *
 *     poll    chunk → frames → node, repeatedly; outgoing frames are buffered
 *     check   the first task (completions, responses, timer), then one write per socket
 */
export interface TickTask {
  onTickEnd(): void;
}

export class Tick {
  /** Runs before the socket tasks, because it produces their last frames. */
  first: TickTask | undefined = undefined;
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

  readonly #onEnd = (): void => {
    this.#isScheduled = false;
    this.first?.onTickEnd();
    const tasks = this.#tasks;
    for (let i = 0; i < tasks.length; i++) tasks[i]!.onTickEnd();
    tasks.length = 0;
  };
}
