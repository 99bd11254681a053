/**
 * Limits the calls that a store runs at once. The others wait in order, up to a total size.
 *
 * A call keeps its place among the running ones while it retries. A burst or an overload therefore
 * lengthens this queue, where a call has no effect, and not the queues of the nodes.
 */
import { type Failed, failed } from "../../core/protocol/outcomes.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import { DEADLINE_MS_DEFAULT, lastStartMs } from "../../core/retry/retries.ts";
import { type ClientClock, SYSTEM_CLOCK } from "./clock.ts";

export interface CallLimits {
  readonly inFlightMax: number;
  /** The limit for running and waiting calls together. A sole call may exceed it. */
  readonly inFlightBytesMax: number;
  /** The time for which the running calls of a closing store go on, with their retries. */
  readonly drainMs: number;
}

export const DEFAULT_CALL_LIMITS: CallLimits = {
  inFlightMax: 1_024,
  inFlightBytesMax: 256 * 1024 * 1024,
  drainMs: 5_000,
};

/** Half of what a node admits by default. */
const RUNNING_BYTES_MAX = 32 * 1024 * 1024;
/** Roughly the memory of a call apart from its data. */
const CALL_BYTES = 1_024;
const RETRY_AFTER_MS = 100;

export interface QueuedCall {
  /** The call must `finish` later. */
  onAdmitted(hasWaited: boolean): void;
  onRefused(failure: Failed): void;
}

export interface QueuePlace {
  readonly call: QueuedCall;
  readonly request: ClientRequest;
  readonly since: number;
  cancelTimer: (() => void) | undefined;
  previous: QueuePlace | undefined;
  next: QueuePlace | undefined;
}

export class CallQueue {
  /** Whether the backend has begun to close, so that no call can be retried. */
  isClosed = false;
  readonly #limits: CallLimits;
  readonly #clock: ClientClock;
  #first: QueuePlace | undefined = undefined;
  #last: QueuePlace | undefined = undefined;
  #running = 0;
  /** The number of promises of `addTask` that have not settled. */
  #tasks = 0;
  #runningBytes = 0;
  #waitingBytes = 0;
  #progressAt = Number.NEGATIVE_INFINITY;
  #onEmpty: (() => void) | undefined = undefined;
  #onIdle: (() => void) | undefined = undefined;

  constructor(limits: CallLimits = DEFAULT_CALL_LIMITS, clock: ClientClock = SYSTEM_CLOCK) {
    this.#limits = limits;
    this.#clock = clock;
  }

  get running(): number {
    return this.#running;
  }

  get hasWaiting(): boolean {
    return this.#first !== undefined;
  }

  /** Admits or refuses the call now, or returns its place in the queue. */
  add(call: QueuedCall, request: ClientRequest): QueuePlace | undefined {
    const { inFlightBytesMax } = this.#limits;
    const total = this.#runningBytes + this.#waitingBytes + sizeOf(request);
    if (total > inFlightBytesMax && this.#running > 0) {
      call.onRefused(full(inFlightBytesMax, total));
    } else if (this.#first === undefined && this.#hasRoom) this.#admit(call, request, false);
    else return this.#append(call, request);
    return undefined;
  }

  remove(waiter: QueuePlace): void {
    const { previous, next } = waiter;
    if (previous === undefined) this.#first = next;
    else previous.next = next;
    if (next === undefined) this.#last = previous;
    else next.previous = previous;
    waiter.previous = waiter.next = undefined;
    waiter.cancelTimer?.();
    this.#waitingBytes -= sizeOf(waiter.request);
    if (this.#first === undefined) this.#onEmpty?.();
  }

  /** Ends a running call. A call without a timeout keeps waiting while others are being served. */
  finish(request: ClientRequest, wasServed: boolean): void {
    this.#running--;
    this.#runningBytes -= sizeOf(request);
    if (this.#isIdle) this.#onIdle?.();
    if (this.#first === undefined) return;
    const now = this.#clock.now();
    if (wasServed) this.#progressAt = now;
    while (this.#first !== undefined && this.#hasRoom) {
      const waiter: QueuePlace = this.#first;
      const { timeoutMs } = waiter.request;
      const startBy =
        timeoutMs === 0
          ? Math.max(waiter.since, this.#progressAt) + DEADLINE_MS_DEFAULT
          : waiter.since + lastStartMs(timeoutMs);
      if (now > startBy) {
        this.#expire(waiter);
      } else {
        this.remove(waiter);
        this.#admit(waiter.call, waiter.request, true);
      }
    }
  }

  /** Makes `close` wait for a task that sends several calls, as it does for one running call. */
  addTask(ended: Promise<unknown>): void {
    const onEnded = (): void => {
      this.#tasks--;
      if (this.#isIdle) this.#onIdle?.();
    };
    this.#tasks++;
    ended.then(onEnded, onEnded);
  }

  /** Runs `closeBackend` once all calls have started, and have ended or had `drainMs` to end. */
  async close(closeBackend: () => Promise<void>): Promise<void> {
    if (this.#first !== undefined) await new Promise<void>((resolve) => (this.#onEmpty = resolve));
    if (!this.#isIdle) {
      await new Promise<void>((resolve) => {
        const cancelTimer = this.#clock.after(this.#limits.drainMs, resolve);
        this.#onIdle = () => {
          cancelTimer();
          resolve();
        };
      });
    }
    this.isClosed = true;
    return closeBackend();
  }

  get #isIdle(): boolean {
    return this.#running === 0 && this.#tasks === 0;
  }

  get #hasRoom(): boolean {
    return this.#running < this.#limits.inFlightMax && this.#runningBytes < RUNNING_BYTES_MAX;
  }

  #admit(call: QueuedCall, request: ClientRequest, hasWaited: boolean): void {
    this.#running++;
    this.#runningBytes += sizeOf(request);
    call.onAdmitted(hasWaited);
  }

  #append(call: QueuedCall, request: ClientRequest): QueuePlace {
    const previous = this.#last;
    const since = this.#clock.now();
    const waiter: QueuePlace = {
      call,
      request,
      since,
      cancelTimer: undefined,
      previous,
      next: undefined,
    };
    if (previous === undefined) this.#first = waiter;
    else previous.next = waiter;
    this.#last = waiter;
    this.#waitingBytes += sizeOf(request);
    if (request.timeoutMs > 0) {
      const waitMs = lastStartMs(request.timeoutMs);
      waiter.cancelTimer = this.#clock.after(waitMs, () => this.#expire(waiter));
    }
    return waiter;
  }

  #expire(waiter: QueuePlace): void {
    this.remove(waiter);
    waiter.call.onRefused(EXPIRED);
  }
}

const EXPIRED = failed(
  "OVERLOADED",
  "the call was not sent, because it waited too long for earlier calls of this store",
  { retryAfterMs: RETRY_AFTER_MS },
);

function full(needed: number, got: number): Failed {
  const detail = `the pending calls of this store would exceed ${needed} bytes (inFlightBytesMax)`;
  return failed("OVERLOADED", detail, { needed, got, retryAfterMs: RETRY_AFTER_MS });
}

function sizeOf({ key, value, context }: ClientRequest): number {
  return CALL_BYTES + key.length + value.length + context.length;
}
