/**
 * Tracks the throughput of the partition transfers that a node received most recently, which is
 * used to estimate the duration of the next layout change.
 *
 *     partition 12  ├───────┤              overlapping time counts once,
 *     partition 47     ├─────────┤         and gaps between transfers
 *     partition 90                    ├──┤ do not count
 */
import type { TransferStatus } from "../../core/node/reports/status.ts";
import type { NodeEvent } from "./events.ts";

interface TransferSample {
  readonly startedMs: number;
  readonly endedMs: number;
  readonly bytes: number;
}

const SAMPLES_MAX = 64;

export class RecentTransfers {
  readonly #transfers: TransferSample[] = [];

  /** `nowMs` may come from any monotonic clock. */
  onEvent(event: NodeEvent, nowMs: number): void {
    if (event.kind !== "partition-received") return;
    const { bytes, elapsedMs } = event;
    this.#transfers.push({ startedMs: nowMs - elapsedMs, endedMs: nowMs, bytes });
    if (this.#transfers.length > SAMPLES_MAX) this.#transfers.shift();
  }

  /** Returns null if the node has received no partition since it started. */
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
