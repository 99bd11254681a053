/**
 * Resends or fails the requests that have waited too long at a node that gives no responses.
 *
 * The limit follows the client's round trips, and doubles each time that a request is sent. Silence
 * is counted in checks and not on the clock, so a pause of this process counts as one interval.
 *
 * A write without a call ID cannot be resent, so leaving its node makes its outcome unknown. That
 * needs more evidence: the node must send nothing at all for `DEAD_MS`, although the client asks it
 * for the layout. A node that is only waiting for its disk or its peers answers that at once.
 */
import { canResend } from "../../core/protocol/requests.ts";
import { payloadBytes } from "../../core/protocol/request-size.ts";
import { lostResponse } from "../../core/retry/call-outcome.ts";
import { DeadlineTimer } from "../../net/tcp/deadline-timer.ts";
import type { Connection } from "./connection.ts";
import type { PendingRequest, RequestTable } from "./request-table.ts";

const CHECK_INTERVAL_MS = 10;
const SILENCE_MS_MIN = 50;
const PROBE_MS = 150;
const DEAD_MS = 400;
const ROUND_TRIPS = 3;
const SAMPLE_WEIGHT = 1 / 16;
/** A large value gets the time to be sent and stored at this rate. */
const BYTES_PER_MS = 4_096;

/** The client, which chooses the nodes for its requests. */
export interface SilenceDelegate<Route> {
  connections(): Iterable<Connection>;
  /** Returns a connection that could take the request over from the silent one. */
  pickInsteadOf(
    silent: Connection,
    pending: PendingRequest<Route>,
    now: number,
  ): Connection | undefined;
  send(pending: PendingRequest<Route>, connection: Connection, now: number): void;
}

/** For how long a silent connection has stayed at this count of received bytes. */
interface Stillness {
  readonly receivedBytes: number;
  readonly ms: number;
}

export class SilenceDetector<Route = undefined> {
  readonly #requests: RequestTable<Route>;
  readonly #delegate: SilenceDelegate<Route>;
  readonly #timer: DeadlineTimer = new DeadlineTimer(() => this.#check());
  readonly #stillness: WeakMap<Connection, Stillness> = new WeakMap();
  /** All nodes share the average, because a node that is always left early yields no samples. */
  #roundTripMs = 0;

  constructor(requests: RequestTable<Route>, delegate: SilenceDelegate<Route>) {
    this.#requests = requests;
    this.#delegate = delegate;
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
    for (const connection of this.#delegate.connections()) {
      const silentMs = connection.latencyTracker.countSilentCheck() * CHECK_INTERVAL_MS;
      const stillMs = this.#countStillness(connection, silentMs);
      if (silentMs < limitMs) continue;
      for (const pending of this.#requests.values()) {
        const { request, sendCount, sentAt, respondBy } = pending;
        if (pending.connection !== connection) continue;
        const transferMs = payloadBytes(request) / BYTES_PER_MS;
        const waitMs = (limitMs + transferMs) * 2 ** (sendCount - 1);
        if (Math.min(silentMs, now - sentAt) < waitMs) continue;
        if (canResend(request)) {
          if (now + waitMs < respondBy) this.#leave(pending, connection, now, false);
          continue;
        }
        if (stillMs >= PROBE_MS) connection.requestLayout();
        // The request for the layout waits behind all other bytes.
        const queuedMs = Math.max(transferMs, connection.outboundBytes / BYTES_PER_MS);
        const isDead = stillMs >= Math.max(DEAD_MS, 2 * limitMs) + queuedMs;
        this.#leave(pending, connection, now, isDead);
      }
    }
  }

  /** `isDead` is set for a write that cannot be resent, once it should stop waiting. */
  #leave(pending: PendingRequest<Route>, silent: Connection, now: number, isDead: boolean): void {
    const other = this.#delegate.pickInsteadOf(silent, pending, now);
    // If a burst keeps all nodes silent, resending it would only multiply their work.
    if (other === undefined || other.silentSince !== undefined || other.latencyTracker.hasBacklog) {
      return;
    }
    if (silent.silentSince === undefined) {
      silent.silentSince = now;
      this.#requests.expectResponse(pending, silent);
    }
    if (!canResend(pending.request)) {
      if (!isDead) return;
      silent.latencyTracker.onAbandoned();
      const detail = `${silent.node!} has stopped responding`;
      return this.#requests.fail(pending, lostResponse(false, detail));
    }
    silent.latencyTracker.onAbandoned();
    this.#requests.prepareResend(pending);
    this.#delegate.send(pending, other, now);
  }

  #countStillness(connection: Connection, silentMs: number): number {
    const { receivedBytes } = connection;
    const last = this.#stillness.get(connection);
    const isStill = silentMs > CHECK_INTERVAL_MS && last?.receivedBytes === receivedBytes;
    const ms = isStill ? last.ms + CHECK_INTERVAL_MS : 0;
    this.#stillness.set(connection, { receivedBytes, ms });
    return ms;
  }
}
