/**
 * Counts the requests that a node has coordinated since it started, for its status. The difference
 * between two readings gives the request rate and the latency distribution in that interval.
 */
import type { RequestsStatus } from "../../core/node/reports/status.ts";
import type { RequestFinished } from "../../core/protocol/events.ts";
import { isFailureCode } from "../../core/protocol/outcomes.ts";
import { isReadOnly } from "../../core/protocol/requests.ts";
import { wholeMsOf } from "../../core/protocol/transaction-progress.ts";

export const FIRST_BUCKET_MS: number = 1 / 8;
const BUCKET_COUNT = 20;

export class RequestStats {
  #reads = 0;
  #writes = 0;
  #failed = 0;
  readonly #readLatency = { count: 0, totalMs: 0 };
  readonly #writeLatency = { count: 0, totalMs: 0 };
  readonly #durations: Float64Array = new Float64Array(BUCKET_COUNT);
  readonly #transactionDurations: Float64Array = new Float64Array(BUCKET_COUNT);
  #reruns = 0;

  add({ operation, outcome, elapsedMs, replicaCount, isForwarded, ended }: RequestFinished): void {
    if (isForwarded) return;
    const isRead = isReadOnly(operation);
    if (isRead) this.#reads++;
    else this.#writes++;
    if (isFailureCode(outcome)) this.#failed++;
    // Requests that were rejected on admission would skew the latency.
    if (replicaCount === 0) return;
    const latency = isRead ? this.#readLatency : this.#writeLatency;
    latency.count++;
    latency.totalMs += elapsedMs;
    this.#durations[bucketIndexOf(elapsedMs)]!++;
    if (ended === undefined) return;
    this.#transactionDurations[bucketIndexOf(wholeMsOf(elapsedMs, ended))]!++;
    this.#reruns += ended.reruns;
  }

  status(): RequestsStatus {
    return {
      reads: this.#reads,
      writes: this.#writes,
      failed: this.#failed,
      readLatency: { ...this.#readLatency },
      writeLatency: { ...this.#writeLatency },
      durations: [...this.#durations],
      transactionDurations: [...this.#transactionDurations],
      reruns: this.#reruns,
    };
  }
}

function bucketIndexOf(ms: number): number {
  return Math.min(BUCKET_COUNT - 1, 32 - Math.clz32(ms / FIRST_BUCKET_MS));
}
