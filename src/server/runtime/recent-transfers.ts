/**
 * How fast a node was brought partitions, the last time that it was: for the estimate of the next.
 *
 *     12  ├───────┤              8 at a time, say: the time in which any of them was on its way
 *     47     ├─────────┤         counts once, and the rest between them not at all
 *     90                    ├──┤
 */
import type { TransferStatus } from "../../core/node/status.ts";
import type { NodeEvent } from "./events.ts";

interface TransferSample {
  readonly startedMs: number;
  readonly endedMs: number;
  readonly bytes: number;
}

const SAMPLES_MAX = 64;

export class RecentTransfers {
  readonly #transfers: TransferSample[] = [];

  /** `nowMs`: of any clock that only goes forward. */
  onEvent(event: NodeEvent, nowMs: number): void {
    if (event.kind !== "partition-received") return;
    const { bytes, elapsedMs } = event;
    this.#transfers.push({ startedMs: nowMs - elapsedMs, endedMs: nowMs, bytes });
    if (this.#transfers.length > SAMPLES_MAX) this.#transfers.shift();
  }

  /** Nothing before the first one since the node was started. */
  status(): TransferStatus | null {
    if (this.#transfers.length === 0) return null;
    let untilMs = Number.NEGATIVE_INFINITY;
    let [elapsedMs, bytes] = [0, 0];
    for (const transfer of this.#transfers.toSorted(
      (one, other) => one.startedMs - other.startedMs,
    )) {
      elapsedMs += Math.max(0, transfer.endedMs - Math.max(untilMs, transfer.startedMs));
      untilMs = Math.max(untilMs, transfer.endedMs);
      bytes += transfer.bytes;
    }
    return { partitions: this.#transfers.length, bytes, elapsedMs: Math.round(elapsedMs) };
  }
}
