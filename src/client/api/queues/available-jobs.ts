/**
 * Lets a worker go on with the partitions that respond. A partition is left out while the index has
 * no quorum for it, and after a step of one of its jobs has failed or is late. One request at a
 * time then waits for it, and takes no place of the worker.
 */
import type { Key } from "../../../core/model/keys/key.ts";
import { type ErrorCode, GrammeError } from "../../request/gramme-error.ts";
import { pause } from "../named-consumer.ts";
import { isOutage, type JobQuery, type JobStore, type Listed } from "./job-store.ts";
import type { JobState } from "./queue-contract.ts";
import { OUTAGE_PAUSE_MS } from "./running-job.ts";

export interface AvailabilityOwner {
  readonly stopping: AbortSignal;
  /** Receives an error that the worker outlasts. */
  onOutage(error: unknown, key?: Key): void;
  /** Receives an error that ends the worker. */
  onFailure(error: unknown): void;
  /** Called when jobs may be available that the worker has left out. */
  onAvailable(): void;
}

export interface AvailablePage {
  readonly listed: readonly Listed[];
  readonly hasMore: boolean;
  readonly isAvailable: (job: Listed) => boolean;
}

/** A page waits this long for the steps of its jobs. The late ones then go on by themselves. */
const LATE_MS = 1_000;
const JOB_ERRORS: readonly ErrorCode[] = [
  "INVALID_ARGUMENT",
  "INVALID_REQUEST",
  "VALUE_TOO_LARGE",
  "WRONG_TYPE",
  "DAMAGED",
];

export class AvailableJobs {
  readonly #jobs: JobStore;
  readonly #owner: AvailabilityOwner;
  /** The partitions, and the states whose listing is partial, for which a request is waiting. */
  readonly #awaited: Set<number | JobState> = new Set();
  readonly #lateSteps: Set<Promise<unknown>> = new Set();

  constructor(jobs: JobStore, owner: AvailabilityOwner) {
    this.#jobs = jobs;
    this.#owner = owner;
  }

  async list(state: JobState, query: JobQuery): Promise<AvailablePage> {
    const jobs = this.#jobs;
    const { listed, hasMore, lacks } = await jobs.list(state, { ...query, mayBePartial: true });
    if (lacks !== undefined) void this.#await(state, () => jobs.list(state, query));
    const isAvailable = ({ key }: Listed): boolean => {
      const partition = jobs.partitionOf(key);
      return !this.#awaited.has(partition) && lacks?.(partition) !== true;
    };
    return { listed, hasMore, isAvailable };
  }

  /** Runs a step for each job, and returns its result. That is false if it fails or is late. */
  async forEach(
    listed: readonly Listed[],
    step: (key: Key) => Promise<boolean>,
  ): Promise<boolean[]> {
    if (listed.length === 0) return [];
    const results: (boolean | undefined)[] = [];
    const steps = Promise.all(
      listed.map(async ({ key }, at) => {
        results[at] = await step(key).catch((error: unknown) => (this.#onError(error, key), false));
      }),
    );
    await new Promise<void>((resolve) => {
      const cancel = this.#jobs.clock.after(LATE_MS, resolve);
      void steps.then(() => (cancel(), resolve()));
    });
    const late = listed.filter((_, at) => results[at] === undefined);
    for (const { key } of late) void this.#awaitPartition(key, 0);
    if (late.length > 0) {
      this.#lateSteps.add(steps);
      void steps.then(() => (this.#lateSteps.delete(steps), this.#owner.onAvailable()));
    }
    return listed.map((_, at) => results[at] ?? false);
  }

  /** Resolves when the late steps have ended. One of them may still start a job. */
  async drain(): Promise<void> {
    await Promise.all(this.#lateSteps);
  }

  /** A record that is invalid or too large must not stop the other jobs of its partition. */
  #onError(error: unknown, key: Key): void {
    // Full memory refuses only the enqueue of a schedule, and the other jobs must go on to free it.
    if (GrammeError.is(error, "OUT_OF_MEMORY")) {
      void this.#await("scheduled", async () => {}, OUTAGE_PAUSE_MS);
    } else if (isOutage(error)) void this.#awaitPartition(key, OUTAGE_PAUSE_MS);
    else if (GrammeError.is(error) && !JOB_ERRORS.includes(error.code)) {
      return this.#owner.onFailure(error);
    }
    this.#owner.onOutage(error, key);
  }

  #awaitPartition(key: Key, pauseMs: number): Promise<void> {
    return this.#await(this.#jobs.partitionOf(key), () => this.#jobs.read(key), pauseMs);
  }

  /** Repeats a request during an outage. The worker meets any other error again by itself. */
  async #await(
    what: number | JobState,
    request: () => Promise<unknown>,
    pauseMs = 0,
  ): Promise<void> {
    if (this.#awaited.has(what)) return;
    const { stopping } = this.#owner;
    this.#awaited.add(what);
    for (let waitMs = pauseMs; ; waitMs = OUTAGE_PAUSE_MS) {
      if (waitMs > 0) await pause(this.#jobs.clock, waitMs);
      if (stopping.aborted) return;
      const error = await request().then(
        () => undefined,
        (thrown: unknown) => thrown,
      );
      if (!isOutage(error) || stopping.aborted) break;
      this.#owner.onOutage(error);
    }
    this.#awaited.delete(what);
    this.#owner.onAvailable();
  }
}
