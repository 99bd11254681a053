/**
 * The latest statistics of all queues, for the metrics and the console. They are read only on
 * demand, one queue at a time, and all callers share them.
 */
import type { BucketAccess } from "../../client/api/buckets/bucket-access.ts";
import { existingQueues } from "../../client/api/queues/existing-queues.ts";
import { JobStore } from "../../client/api/queues/job-store.ts";
import { type QueueStats, readStats } from "../../client/api/queues/queue-stats.ts";
import type { StoreScope } from "../../client/api/store-scope.ts";
import { withTimeout } from "../../client/remote/with-timeout.ts";

const PAUSE_MS_MIN = 800;
/** Every member may refresh, and together they do so for about this share of the time. */
const CLUSTER_TIME_SHARE = 0.1;
const WAIT_MS_MAX = 2_000;

export class QueueMonitor {
  readonly #scope: StoreScope;
  /** A queue that could not be read has no entry. */
  readonly #stats: Map<string, QueueStats> = new Map();
  #refreshing: Promise<void> | undefined = undefined;
  #pausedUntil = 0;
  #lastBusyMs = 0;

  constructor(scope: StoreScope) {
    this.#scope = scope;
  }

  /** Returns the last result at once, and starts a refresh if one is due. */
  latest(): ReadonlyMap<string, QueueStats> {
    const queues = existingQueues(this.#scope);
    const names = new Set(queues.map(({ name }) => name));
    for (const name of this.#stats.keys()) if (!names.has(name)) this.#stats.delete(name);
    if (performance.now() >= this.#pausedUntil) {
      this.#refreshing ??= this.#refresh(queues).finally(() => (this.#refreshing = undefined));
    }
    return this.#stats;
  }

  /** Like `latest`, but waits a bounded time for the refresh. */
  async recent(): Promise<ReadonlyMap<string, QueueStats>> {
    const stats = this.latest();
    await withTimeout<void>(WAIT_MS_MAX, (done) => {
      void Promise.resolve(this.#refreshing).then(done);
      return () => {};
    });
    return stats;
  }

  async #refresh(queues: readonly BucketAccess<unknown>[]): Promise<void> {
    let busyMs = 0;
    for (const queue of queues) {
      const startedAt = performance.now();
      try {
        this.#stats.set(queue.name, await readStats(new JobStore(queue)));
        busyMs += performance.now() - startedAt;
      } catch {
        // `gramme queue stats` runs the same code, and prints the error.
        this.#stats.delete(queue.name);
      }
    }
    const members = this.#scope.journals!.rows.layout().nodes.length;
    // One reading may be slow because a node has paused, which must not freeze the statistics.
    const costMs = Math.min(busyMs, this.#lastBusyMs);
    this.#lastBusyMs = busyMs;
    const pauseMs = Math.max(PAUSE_MS_MIN, (costMs * members) / CLUSTER_TIME_SHARE);
    this.#pausedUntil = performance.now() + pauseMs;
  }
}
