/**
 * The timer that turns a suspect member into a dead one unless it refutes.
 *
 *     suspect ──────────────── max ────────────────▶ dead      no confirmation
 *     suspect ─────── one more accuser ─────▶ dead
 *     suspect ── enough accusers ──▶ dead
 *          └── refuted: alive again, and the suspicion ends
 *
 * Accusers are counted by ID, so a repeated accusation has no effect. The first accuser, which
 * started the suspicion, does not count as a confirmation.
 */
import { type DeadlineTarget, type DeadlineWheel, Deadline } from "../../base/deadlines.ts";
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { MembershipConfig } from "./membership-config.ts";
import { suspicionMs, suspicionMsMin } from "./scale.ts";

/** Returns the number of accusers after the first that reduce the timeout to its minimum. */
export function requiredConfirmations(suspicionMult: number, clusterSize: number): number {
  const confirmationsNeeded = Math.max(suspicionMult - 2, 0);
  return clusterSize - 2 < confirmationsNeeded ? 0 : confirmationsNeeded;
}

export interface SuspicionDeps {
  readonly config: MembershipConfig;
  readonly clusterSize: number;
  readonly confirmationsNeeded: number;
  readonly deadlines: DeadlineWheel;
  /** Called when the timeout passes without a refutation. */
  onExpired(now: Instant): void;
}

export class Suspicion implements DeadlineTarget {
  readonly #deps: SuspicionDeps;
  readonly #minMs: number;
  readonly #deadline: Deadline = new Deadline(this);
  readonly #accusers: Set<NodeId> = new Set();
  #startedAt: Instant;

  constructor(now: Instant, deps: SuspicionDeps) {
    const { suspicionMult, probeIntervalMs } = deps.config;
    this.#deps = deps;
    this.#minMs = suspicionMsMin(suspicionMult, deps.clusterSize, probeIntervalMs);
    this.#startedAt = now;
    this.#arm(now);
  }

  /** The number of accusers after the first. */
  get confirmations(): number {
    return Math.max(this.#accusers.size - 1, 0);
  }

  get timeoutMs(): number {
    const maxMs = this.#minMs * this.#deps.config.suspicionMaxMult;
    return suspicionMs(this.#minMs, maxMs, this.confirmations, this.#deps.confirmationsNeeded);
  }

  /** Returns true if the accuser is new and counts, so that the accusation is worth gossiping. */
  accuse(now: Instant, accuser: NodeId | ""): boolean {
    if (accuser === "" || this.#accusers.has(accuser)) return false;
    if (this.confirmations >= this.#deps.confirmationsNeeded && this.#accusers.size > 0) {
      return false;
    }
    this.#accusers.add(accuser);
    this.#arm(now);
    return true;
  }

  /** Restarts the timer after a stall, during which this node could not receive a refutation. */
  restart(now: Instant): void {
    this.#startedAt = now;
    this.#arm(now);
  }

  end(): void {
    this.#deps.deadlines.cancel(this.#deadline);
  }

  onDeadline(now: Instant): void {
    const { config, deadlines } = this.#deps;
    // A refutation may be waiting in a socket. Sockets are read after timers, so check again later.
    if (this.isLate(now)) deadlines.set(this.#deadline, now + config.probeTimeoutMs);
    else this.#deps.onExpired(now);
  }

  /** A timer this late indicates that the process was not running. */
  isLate(now: Instant): boolean {
    return now - this.#deadline.dueMs > this.#deps.config.gossipIntervalMs;
  }

  /** A confirmation can move the timeout into the past, which must not count as a stall. */
  #arm(now: Instant): void {
    this.#deps.deadlines.set(this.#deadline, Math.max(now, this.#startedAt + this.timeoutMs));
  }
}
