/**
 * Keeps the process running while its owner has work for the application.
 *
 * The background timers of a store and the sockets of a client are unreferenced, so that an idle
 * process exits. Whatever the application awaits must therefore have a referenced timer. Pending
 * requests share this one. Each call of a scan, a feed or an admin method has one for its timeout.
 */
const RELEASE_AFTER_MS = 10_000;

export class KeepAlive {
  #timer: NodeJS.Timeout | undefined = undefined;
  #isNeeded = false;

  /** The timer is reused, so this is cheap enough to call for every request. */
  set(isNeeded: boolean): void {
    if (isNeeded === this.#isNeeded) return;
    this.#isNeeded = isNeeded;
    if (this.#timer === undefined) this.#timer = setInterval(this.#release, RELEASE_AFTER_MS);
    else if (isNeeded) this.#timer.ref();
    else this.#timer.unref();
  }

  readonly #release = (): void => {
    if (this.#isNeeded) return;
    clearInterval(this.#timer);
    this.#timer = undefined;
  };
}
