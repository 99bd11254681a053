/**
 * Tracks how long each member has been unreachable. After `downTimeoutMs`, a layout change proceeds
 * without the member where that is safe. The timeout is counted once per member, not per partition.
 */
import type { Instant } from "../../../base/instant.ts";
import type { NodeId } from "../../../model/node-id.ts";

export class DowntimeTracker {
  readonly #thresholdMs: number;
  readonly #isUp: (node: NodeId) => boolean;
  readonly #since: Map<NodeId, Instant> = new Map();

  constructor(thresholdMs: number, isUp: (node: NodeId) => boolean) {
    this.#thresholdMs = thresholdMs;
    this.#isUp = isUp;
  }

  /** A closed connection and the failure detector's later verdict are the same absence. */
  onLost(now: Instant, node: NodeId): void {
    if (!this.#since.has(node)) this.#since.set(node, now);
  }

  onUp(node: NodeId): void {
    this.#since.delete(node);
  }

  /** For a member that has never connected, the downtime starts at the first call. */
  downMs(now: Instant, node: NodeId): number {
    this.onLost(now, node);
    return this.lastDownMs(now, node);
  }

  /** Returns the time since the member was lost, until `onUp` is called. */
  lastDownMs(now: Instant, node: NodeId): number {
    return now - (this.#since.get(node) ?? now);
  }

  isLongDown(now: Instant, node: NodeId): boolean {
    return !this.#isUp(node) && this.downMs(now, node) >= this.#thresholdMs;
  }
}
