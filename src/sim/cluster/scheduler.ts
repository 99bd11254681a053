/**
 * The event queue and virtual clock of the simulator.
 *
 * Events run in (instant, sequence) order, so events at the same instant run in scheduling order on
 * every JavaScript engine. Instants lie on a grid of 1/1024 ms. Such numbers add and subtract
 * exactly, so a node is woken at its deadline and not a rounding error before it.
 *
 * Frequent events carry numbers and a message instead of a closure. Rare ones, such as a fault or a
 * client's next step, carry a closure in `action`.
 */
import { assert } from "../../core/base/assert.ts";
import type { Instant } from "../../core/base/instant.ts";
import type { Message } from "../../core/node/messages.ts";

export const DELIVER = 0;
export const COMPLETE = 1;
export const WAKE = 2;
const WORK = 3;
export const ACTION = 4;
export type EventKind =
  | typeof DELIVER
  | typeof COMPLETE
  | typeof WAKE
  | typeof WORK
  | typeof ACTION;

/** All events have all fields, so that they share one hidden class. */
export interface ScheduledEvent {
  /** The time in grid steps. A small integer needs no heap allocation. */
  readonly step: number;
  readonly sequence: number;
  readonly kind: EventKind;
  /** The index of the target node, or -1. */
  readonly target: number;
  /** The index of the node that sent the message. */
  readonly source: number;
  /** The token of a disk completion. */
  readonly token: number;
  readonly bootId: number;
  readonly message: Message | undefined;
  readonly action: (() => void) | undefined;
}

const STEPS_PER_MS = 1024;

/** Rounds `ms` up to the grid. */
export function onGrid(ms: number): number {
  return Math.ceil(ms * STEPS_PER_MS) / STEPS_PER_MS;
}

export class Scheduler {
  readonly #heap: (ScheduledEvent | undefined)[] = [];
  #size = 0;
  #step = 0;
  #sequence = 0;
  #executed = 0;

  get now(): Instant {
    return this.#step / STEPS_PER_MS;
  }

  /** The number of events returned so far. */
  get executed(): number {
    return this.#executed;
  }

  get pending(): number {
    return this.#size;
  }

  deliver(delayMs: number, source: number, target: number, message: Message): void {
    this.#push(delayMs, DELIVER, target, source, 0, 0, message, undefined);
  }

  complete(delayMs: number, target: number, bootId: number, token: number): void {
    this.#push(delayMs, COMPLETE, target, -1, token, bootId, undefined, undefined);
  }

  /** Schedules a deadline check on a node. `work` schedules its next queued input. */
  wake(delayMs: number, target: number, bootId: number): void {
    this.#push(delayMs, WAKE, target, -1, 0, bootId, undefined, undefined);
  }

  work(delayMs: number, target: number, bootId: number): void {
    this.#push(delayMs, WORK, target, -1, 0, bootId, undefined, undefined);
  }

  schedule(delayMs: number, action: () => void): void {
    this.#push(delayMs, ACTION, -1, -1, 0, 0, undefined, action);
  }

  /**
   * Returns the next event at or before `limit` (rounded up to the grid) and advances the clock to
   * it. If there is none, advances the clock to the limit.
   */
  next(limit: Instant): ScheduledEvent | undefined {
    const event = this.#heap[0];
    const lastStep = Math.ceil(limit * STEPS_PER_MS);
    if (event === undefined || event.step > lastStep) {
      if (lastStep > this.#step) this.#step = lastStep;
      return undefined;
    }
    this.#step = event.step;
    this.#executed++;
    this.#removeFirst();
    return event;
  }

  #push(
    delayMs: number,
    kind: EventKind,
    target: number,
    source: number,
    token: number,
    bootId: number,
    message: Message | undefined,
    action: (() => void) | undefined,
  ): void {
    assert(delayMs >= 0, "cannot schedule an event {} ms in the past", -delayMs);
    const step = this.#step + Math.ceil(delayMs * STEPS_PER_MS);
    const sequence = this.#sequence++;
    const event = { step, sequence, kind, target, source, token, bootId, message, action };
    this.#siftUp(event, this.#size++);
  }

  // The heap is 4-ary, which makes it half as deep as a binary heap. The comparison is inlined.

  #siftUp(event: ScheduledEvent, from: number): void {
    const heap = this.#heap;
    let index = from;
    while (index > 0) {
      const parent = (index - 1) >> 2;
      const above = heap[parent]!;
      // A new event has the highest sequence, so it stays below events with the same step.
      if (above.step <= event.step) break;
      heap[index] = above;
      index = parent;
    }
    heap[index] = event;
  }

  #removeFirst(): void {
    const heap = this.#heap;
    const size = --this.#size;
    const last = heap[size]!;
    heap[size] = undefined;
    if (size === 0) return;
    let index = 0;
    for (;;) {
      let least = index * 4 + 1;
      if (least >= size) break;
      const end = Math.min(least + 4, size);
      for (let child = least + 1; child < end; child++) {
        if (isBefore(heap[child]!, heap[least]!)) least = child;
      }
      if (!isBefore(heap[least]!, last)) break;
      heap[index] = heap[least];
      index = least;
    }
    heap[index] = last;
  }
}

function isBefore(left: ScheduledEvent, right: ScheduledEvent): boolean {
  return left.step < right.step || (left.step === right.step && left.sequence < right.sequence);
}
