/**
 * Runs the log engine's compaction, scrub and segment indexes as the background job `storage`. A
 * slice is charged with its measured time, which includes synchronous disk reads.
 */
import { type BackgroundJob, SLICE_ROWS } from "../../core/base/background-scheduler.ts";
import type { LogEngine } from "../../core/storage/log-engine/log-engine.ts";
import { SLICES_PER_PAUSE } from "./scrub-schedule.ts";

/** Compacting this many bytes of small rows takes about 1 ms. */
const WORK_BYTES = 32 * 1024;
/** The intervals between checks for new work, and for the end of a disk operation. */
const POLL_MS = { idle: 250, disk: 1 };

export class LogEngineRunner {
  readonly #engine: LogEngine;
  readonly #job: () => BackgroundJob | undefined;
  #timer: NodeJS.Timeout;
  #immediate: NodeJS.Immediate | undefined = undefined;
  #slices = 0;
  #isStopped = false;

  /** `job` returns undefined while no node uses the engine. The work then never waits. */
  constructor(engine: LogEngine, job: () => BackgroundJob | undefined) {
    this.#engine = engine;
    this.#job = job;
    this.#timer = setTimeout(this.#runSlice, 0).unref();
  }

  stop(): void {
    this.#isStopped = true;
    clearTimeout(this.#timer);
    clearImmediate(this.#immediate);
  }

  readonly #runSlice = (): void => {
    const engine = this.#engine;
    const job = this.#job();
    const startedAt = performance.now();
    const hasJob = engine.work(WORK_BYTES);
    if (this.#isStopped) return;
    const now = performance.now();
    // Without a job, the engine cannot reduce its debt, which therefore must not stall writes.
    job?.setBacklog(hasJob ? engine.backlog : 0);
    job?.charge(startedAt, (now - startedAt) * SLICE_ROWS);
    let waitMs = (job?.readyAt ?? now) - now;
    if (engine.isWaitingForDisk) waitMs = Math.max(waitMs, POLL_MS.disk);
    if (!hasJob && ++this.#slices % SLICES_PER_PAUSE === 0) waitMs = Math.max(waitMs, 1);
    if (!hasJob && !engine.isScrubbing) waitMs = POLL_MS.idle;
    if (waitMs > 0) this.#timer = setTimeout(this.#runSlice, waitMs).unref();
    else this.#immediate = setImmediate(this.#runSlice);
  };
}
