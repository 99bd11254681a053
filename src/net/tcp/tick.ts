/**
 * What is done once at the end of an event-loop turn, however much arrived in it.
 *
 * The loop reads all sockets that have bytes in its poll phase and runs `setImmediate` after it.
 * Work that each of a thousand messages would repeat (a write to a socket, arming a timer) is done
 * there once: the largest single factor in the throughput of the whole system.
 *
 *     poll    chunk → frames → node, again and again: every frame out goes into a buffer
 *     check   the first task: completions, answers, timer · then each marked socket: one write
 */
export interface TickTask {
  onTickEnd(): void;
}

export class Tick {
  /** Runs before the sockets, since it is what makes their last frames. */
  first: TickTask | undefined = undefined;
  readonly #tasks: TickTask[] = [];
  #isScheduled = false;

  /** There will be an end of turn, also when no socket has asked for one. */
  schedule(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    setImmediate(this.#onEnd);
  }

  /**
   * The task runs at the end of this turn. Its owner remembers that it asked: asking twice runs it
   * twice.
   */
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
