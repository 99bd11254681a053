/**
 * Since when members cannot be reached. Who has been away for `awayMs` is done without, where that
 * is safe: counted once for all partitions, not anew for each.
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

  /** Of one that was never there, the first question counts. */
  isLongDown(now: Instant, node: NodeId): boolean {
    if (this.#isUp(node)) return false;
    const since = this.#since.get(node) ?? now;
    this.#since.set(node, since);
    return now - since >= this.#thresholdMs;
  }
}
