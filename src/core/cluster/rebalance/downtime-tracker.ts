/**
 * Tracks how long each member has been unreachable. After `downTimeoutMs`, a layout change proceeds
 * without the member where that is safe. The timeout is counted once per member, not per partition.
 */
import type { Instant } from "../../base/instant.ts";
import type { NodeId } from "../../model/ring/node-id.ts";

export class DowntimeTracker {
  readonly #thresholdMs: number;
  readonly #isUp: (node: NodeId) => boolean;
  readonly #since: Map<NodeId, Instant> = new Map();

  constructor(thresholdMs: number, isUp: (node: NodeId) => boolean) {
    this.#thresholdMs = thresholdMs;
    this.#isUp = isUp;
  }

  onLost(now: Instant, node: NodeId): void {
    this.#since.set(node, now);
  }

  /** For a member that has never connected, the downtime starts at the first call. */
  isLongDown(now: Instant, node: NodeId): boolean {
    if (this.#isUp(node)) return false;
    const since = this.#since.get(node) ?? now;
    this.#since.set(node, since);
    return now - since >= this.#thresholdMs;
  }
}
