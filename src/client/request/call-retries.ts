/**
 * Applies the retry policy (`core/retry/retries.ts`) to the calls that are not for a key, such as
 * scans, index queries and changes of settings. Their requests must be safe to repeat.
 *
 *     const retries = new CallRetries(options);
 *     do attempt(); while (hasFailed && (await retries.wait()));
 */
import type { Layout } from "../../core/model/ring/layout.ts";
import type { CallFailure } from "../../core/retry/call-outcome.ts";
import { RetrySchedule, SILENCE_MS } from "../../core/retry/retries.ts";
import { DeadlineTimer } from "../../net/tcp/deadline-timer.ts";
import { aborted, closed } from "./call.ts";
import type { CallOptions } from "./call-options.ts";
import { type ClientClock, sleep, SYSTEM_CLOCK } from "./clock.ts";

export type RetryOptions = Pick<CallOptions, "signal" | "timeoutMs">;

interface RetryBackend {
  readonly clock?: ClientClock;
  layout?(): Layout | undefined;
}

/** A waiting call looks this often for a new layout and at its signal. */
const CHECK_MS = 10;

export class CallRetries {
  readonly #backend: RetryBackend;
  readonly #signal: AbortSignal | undefined;
  readonly #clock: ClientClock;
  readonly #schedule: RetrySchedule;
  /** The epoch of the layout with which the latest attempt has started. */
  #epoch: number | undefined;

  constructor(backend: RetryBackend, { signal, timeoutMs = Infinity }: RetryOptions = {}) {
    this.#backend = backend;
    this.#signal = signal;
    this.#clock = backend.clock ?? SYSTEM_CLOCK;
    this.#schedule = new RetrySchedule(this.#clock.now() + timeoutMs);
    this.#begin();
  }

  /**
   * Resolves with true when the next attempt is due, or with false at the deadline. A new layout
   * ends the wait, because a layout change may soon replace that one too.
   */
  async wait(): Promise<boolean> {
    const clock = this.#clock;
    const waitMs = this.#schedule.waitMsAfter(clock.now(), clock.random());
    if (waitMs === undefined) return false;
    for (let leftMs = waitMs; leftMs > 0 && this.#signal?.aborted !== true; leftMs -= CHECK_MS) {
      await sleep(Math.min(leftMs, CHECK_MS), clock);
      if (this.#backend.layout?.()?.epoch !== this.#epoch) break;
    }
    this.#begin();
    return true;
  }

  #begin(): void {
    if (this.#signal?.aborted === true) throw aborted(this.#signal);
    this.#epoch = this.#backend.layout?.()?.epoch;
  }
}

/** Throws `CLOSED` if a response says that the store was closed, so that no retry follows. */
export function unlessClosed<Response extends object>(response: Response): Response {
  if ((response as Partial<CallFailure>).isFinal === true) throw closed();
  return response;
}

/**
 * Waits for the requests to several nodes. After each response, `extraMs` returns how much longer
 * the others are worth waiting for. This leaves a node behind that is slow without being silent.
 */
export function awaitNodes(
  requests: readonly Promise<unknown>[],
  extraMs: () => number = () => SILENCE_MS,
): Promise<void> {
  let timer: DeadlineTimer;
  return new Promise<void>((resolve, reject) => {
    timer = new DeadlineTimer(resolve);
    const counted = requests.map(async (request) => {
      await request;
      timer.schedule(performance.now() + extraMs());
    });
    Promise.all(counted).then(() => resolve(), reject);
  }).finally(() => timer.stop());
}
