/**
 * Counts how the recent reads, or the recent writes, of a node's clients have ended.
 *
 * "Recent" means the last three seconds. If those have few requests, it means up to ten. A busy
 * node therefore shows a failure or a recovery within seconds, and a quiet one still has enough
 * requests to judge. Counting needs no clock, because `read` is called about once a second and
 * notes the totals.
 */
import type { RequestCounts } from "../../core/node/condition.ts";
import { FAILED_REQUESTS_MIN } from "../../core/node/reports/cluster-health.ts";
import {
  BUCKET_CLOSED_DETAIL,
  COLLECTION_BUSY_DETAIL,
  type Failed,
  type FailureCode,
} from "../../core/protocol/outcomes.ts";

const WINDOW_MS = { min: 3_000, max: 10_000 };
const MARK_INTERVAL_MS = 500;
const ENOUGH_REQUESTS = 2 * FAILED_REQUESTS_MIN;
/** Every other code is a correct response to the request, such as a conflict or invalid input. */
const SERVER_FAILURES: ReadonlySet<FailureCode> = new Set([
  "QUORUM_NOT_MET",
  "OUTCOME_UNKNOWN",
  "OVERLOADED",
  "UNAVAILABLE",
  "DAMAGED",
  "DISK_FULL",
  "OUT_OF_MEMORY",
]);
/** These failures only ask the client to wait for planned work. */
const PLANNED_WAITS = [BUCKET_CLOSED_DETAIL, COLLECTION_BUSY_DETAIL];

/** The totals at some time. */
interface Mark {
  readonly at: number;
  readonly succeeded: number;
  readonly failed: number;
}

export class RecentRequests {
  #succeeded = 0;
  #failed = 0;
  /** The newest comes first. */
  #marks: readonly Mark[] = [];

  onSucceeded(): void {
    this.#succeeded++;
  }

  onFailed({ code, detail }: Failed): void {
    if (!SERVER_FAILURES.has(code)) this.#succeeded++;
    else if (!PLANNED_WAITS.some((text) => detail.includes(text))) this.#failed++;
  }

  /** Counts a request that was overdue when its client stopped waiting for it. */
  onGivenUp(): void {
    this.#failed++;
  }

  /** Forgets the requests so far. */
  reset(now: number): void {
    this.#marks = [{ at: now, succeeded: this.#succeeded, failed: this.#failed }];
  }

  read(now: number): Omit<RequestCounts, "overdue"> {
    const totals = { at: now, succeeded: this.#succeeded, failed: this.#failed };
    const marks = this.#marks.filter(({ at }) => now - at <= WINDOW_MS.max);
    if (now - (marks[0]?.at ?? -Infinity) >= MARK_INTERVAL_MS) marks.unshift(totals);
    this.#marks = marks;
    const isEnough = ({ at, succeeded, failed }: Mark): boolean =>
      now - at >= WINDOW_MS.min &&
      totals.succeeded - succeeded + totals.failed - failed >= ENOUGH_REQUESTS;
    const from = marks.find(isEnough) ?? marks.at(-1)!;
    return { succeeded: totals.succeeded - from.succeeded, failed: totals.failed - from.failed };
  }
}
