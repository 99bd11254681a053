/**
 * Finds the requests that have waited too long at a node that gives no responses.
 *
 * The limit follows the client's round trips, and doubles each time that a request is sent. Silence
 * is counted in checks and not on the clock, so a pause of this process counts as one interval.
 */
import { canResend } from "../../core/protocol/requests.ts";
import { payloadBytes } from "../../core/protocol/request-size.ts";
import { DeadlineTimer } from "../../net/tcp/deadline-timer.ts";
import type { ConnectionPool } from "./connection-pool.ts";
import type { Connection } from "./connection.ts";
import type { PendingRequest, RequestTable } from "./request-table.ts";

const CHECK_INTERVAL_MS = 10;
const SILENCE_MS_MIN = 50;
const ROUND_TRIPS = 3;
const SAMPLE_WEIGHT = 1 / 16;
/** A large value gets the time to be sent and stored at this rate. */
const BYTES_PER_MS = 4_096;

type OverdueListener = (pending: PendingRequest, connection: Connection, now: number) => void;

export class SilenceDetector {
  readonly #pool: ConnectionPool;
  readonly #requests: RequestTable;
  readonly #onOverdue: OverdueListener;
  readonly #timer: DeadlineTimer = new DeadlineTimer(() => this.#check());
  /** All nodes share the average, because a node that is always left early yields no samples. */
  #roundTripMs = 0;

  constructor(pool: ConnectionPool, requests: RequestTable, onOverdue: OverdueListener) {
    this.#pool = pool;
    this.#requests = requests;
    this.#onOverdue = onOverdue;
  }

  onSent(now: number): void {
    this.#timer.schedule(now + CHECK_INTERVAL_MS);
  }

  onSuccess(elapsedMs: number): void {
    this.#roundTripMs += (elapsedMs - this.#roundTripMs) * SAMPLE_WEIGHT;
  }

  stop(): void {
    this.#timer.stop();
  }

  #check(): void {
    if (this.#requests.isEmpty) return;
    const now = performance.now();
    this.#timer.schedule(now + CHECK_INTERVAL_MS);
    const limitMs = Math.max(SILENCE_MS_MIN, ROUND_TRIPS * this.#roundTripMs);
    for (const connection of this.#pool.values()) {
      const silentMs = connection.latencyTracker.countSilentCheck() * CHECK_INTERVAL_MS;
      if (silentMs < limitMs) continue;
      for (const pending of this.#requests.values()) {
        const { request, sendCount, sentAt, respondBy } = pending;
        if (pending.connection !== connection || !canResend(request)) continue;
        const waitMs = (limitMs + payloadBytes(request) / BYTES_PER_MS) * 2 ** (sendCount - 1);
        const isOverdue = Math.min(silentMs, now - sentAt) >= waitMs;
        if (isOverdue && now + waitMs < respondBy) this.#onOverdue(pending, connection, now);
      }
    }
  }
}
