/**
 * Spreads the computation of a large commit over several turns of the event loop.
 *
 *     plan.run ──more than one slice──▶ paused ──the last slice──▶ plan.run takes the result
 *                                         └─a key has changed────▶ plan.run starts again
 *
 * The other writes of the plan's keys wait meanwhile (`key-hold.ts`). The rows can still change,
 * through a repair or another coordinator. The computation is then discarded, so a commit always
 * follows from the rows as they are when it is made.
 */
import type { Instant } from "../base/instant.ts";
import { advance, complete, type Steps } from "../base/steps.ts";
import type { PlanEnv } from "./env.ts";

/** Further attempts do not pause, so that a key which keeps changing cannot starve its plan. */
const PAUSED_ATTEMPTS_MAX = 2;

/** Preparing or releasing this many keys costs about as much as computing one row. */
const KEYS_PER_ROW = 8;

export function keysPerSlice({ collections }: PlanEnv): number {
  return collections.sliceRows * KEYS_PER_ROW;
}

/** Passes one slice of the keys to `work` at once, and each further one in a later turn. */
export function forKeySlices<Item>(
  env: PlanEnv,
  now: Instant,
  keys: MapIterator<Item> | SetIterator<Item>,
  work: (now: Instant, slice: readonly Item[]) => void,
): void {
  const slice: Item[] = [];
  for (const key of keys) {
    if (slice.push(key) < keysPerSlice(env)) continue;
    env.deadlines.deferSlice(now, { onDeadline: (at) => forKeySlices(env, at, keys, work) });
    break;
  }
  work(now, slice);
}

export class PausedPlan {
  /** The time for the slices and their turns, up to `requestTimeoutMsMax`. */
  computedMs = 0;
  readonly #env: PlanEnv;
  readonly #resume: (now: Instant) => void;
  #steps: Steps<unknown> | undefined = undefined;
  /** It is kept until the plan runs again, which may first have to wait for something else. */
  #result: unknown = undefined;
  /** Whether none of the keys has changed since the pause. */
  #isCurrent: () => boolean = () => false;
  #isBetweenSlices = false;
  #attempts = 0;
  #pausedAt: Instant = 0;

  /** `resume` runs the plan again, after the last slice. */
  constructor(env: PlanEnv, resume: (now: Instant) => void) {
    this.#env = env;
    this.#resume = resume;
  }

  get isPaused(): boolean {
    return this.#isBetweenSlices || this.#steps !== undefined;
  }

  /** Returns the result of the paused computation, if it has ended and still holds. */
  takeResult(): unknown {
    const result = this.#result;
    this.#result = undefined;
    if (result === undefined || !this.#isCurrent()) return undefined;
    this.#attempts = 0;
    return result;
  }

  /**
   * Takes over a computation after its first slice. Returns its result if it must not pause.
   * `version` returns a number that differs after every change to one of the keys.
   */
  pause<Result>(now: Instant, steps: Steps<Result>, version: () => number): Result | undefined {
    if (this.#attempts++ >= PAUSED_ATTEMPTS_MAX) return complete(steps);
    this.#steps = steps;
    const before = version();
    this.#isCurrent = () => version() === before;
    this.#awaitTurn(now);
    return undefined;
  }

  /** Pauses for one turn, without a computation. */
  skipTurn(now: Instant): void {
    this.#isBetweenSlices = true;
    const onDeadline = (at: Instant): void => {
      this.#isBetweenSlices = false;
      this.addElapsed(at - now);
      this.#resume(at);
    };
    this.#env.deadlines.deferSlice(now, { onDeadline });
  }

  cancel(): void {
    this.#steps = this.#result = undefined;
  }

  onDeadline(now: Instant): void {
    const steps = this.#steps;
    if (steps === undefined) return;
    this.addElapsed(now - this.#pausedAt);
    // A view reads the index of its key, so it must not be used once that has changed.
    const step = this.#isCurrent() ? advance(steps, this.#env.collections.sliceRows) : undefined;
    if (step !== undefined && step.done !== true) return this.#awaitTurn(now);
    this.#steps = undefined;
    this.#result = step?.value;
    this.#resume(now);
  }

  addElapsed(elapsedMs: number): void {
    this.computedMs += Math.min(elapsedMs, this.#env.config.requestTimeoutMsMax - this.computedMs);
  }

  #awaitTurn(now: Instant): void {
    this.#pausedAt = now;
    this.#env.deadlines.deferSlice(now, this);
  }
}
