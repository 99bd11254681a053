/**
 * One timer for a deadline that changes frequently. It does not keep the process alive.
 *
 * The next deadline changes with every request, and rearming a timer each time would cost more than
 * the request. The timer is therefore rearmed only for an earlier deadline. If the deadline moves
 * later, the timer fires early and its owner schedules it again.
 *
 * The event loop runs timers before it reads sockets. After a pause, such as a long garbage
 * collection, responses may be waiting in sockets while their deadlines appear missed. The callback
 * is therefore delayed until the sockets have been read. A deadline that has already passed
 * needs no timer, which would wait for at least 1 ms.
 */
export class DeadlineTimer {
  readonly #onFire: () => void;
  #timer: NodeJS.Timeout | undefined = undefined;
  #armedFor: number = Infinity;
  #isStopped = false;

  /** `onFire` may be called early. The owner checks its deadlines and calls `schedule` again. */
  constructor(onFire: () => void) {
    this.#onFire = onFire;
  }

  /** Fires at this `performance.now()` time or earlier. Passing undefined has no effect. */
  schedule(deadline: number | undefined): void {
    if (deadline === undefined || deadline >= this.#armedFor || this.#isStopped) return;
    clearTimeout(this.#timer);
    this.#armedFor = deadline;
    // Timers have millisecond resolution, so round up to avoid firing just before the deadline.
    const waitMs = Math.ceil(deadline - performance.now());
    if (waitMs > 0) this.#timer = setTimeout(this.#onTimer, waitMs).unref();
    else this.#onTimer();
  }

  /** Stops the timer permanently. */
  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
  }

  readonly #onTimer = (): void => {
    this.#armedFor = -Infinity;
    setImmediate(this.#afterPoll);
  };

  readonly #afterPoll = (): void => {
    this.#armedFor = Infinity;
    if (!this.#isStopped) this.#onFire();
  };
}
