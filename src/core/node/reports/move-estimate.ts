/**
 * Estimates the duration of a layout change. All nodes receive their partitions in parallel, each
 * at the throughput of its last transfer.
 *
 *     n3   192 partitions, 3.1 GiB   at 40 MiB/s: 1 min 43 s
 *     n4    12 partitions, 0.2 GiB                           the slowest node sets the total
 */
import type { PlannedNode } from "../../model/ring/changes/plan-report.ts";
import type { TransferStatus } from "./status.ts";

export interface MoveEstimate {
  readonly etaMs: number;
  /** The throughput assumed for a node that has no measurement of its own. */
  readonly bytesPerSecond: number;
  /** False if past transfers were too small to measure, so that a default was used. */
  readonly isMeasured: boolean;
}

/** The per-partition overhead on an idle cluster. It is only a rough guide. */
const PARTITIONS_PER_SECOND = 64;
/** A cautious throughput, for a cluster that has not measured one yet. */
const BYTES_PER_SECOND = 2_000_000;
/** In smaller transfers, round trips dominate the elapsed time. */
const SAMPLE_BYTES_MIN = 10_000_000;

export function estimateMove(
  { nodes }: { readonly nodes: readonly Pick<PlannedNode, "id" | "gained" | "incomingBytes">[] },
  moves: ReadonlyMap<string, TransferStatus | null>,
): MoveEstimate {
  const measured = throughputOf([...moves.values()]);
  const bytesPerSecond = measured ?? BYTES_PER_SECOND;
  const seconds = nodes.map(({ id, gained, incomingBytes }) => {
    const throughput = throughputOf([moves.get(id) ?? null]) ?? bytesPerSecond;
    return gained / PARTITIONS_PER_SECOND + incomingBytes / throughput;
  });
  const etaMs = Math.round(Math.max(0, ...seconds) * 1_000);
  return { etaMs, bytesPerSecond: Math.round(bytesPerSecond), isMeasured: measured !== undefined };
}

/** Returns the mean bytes per second, or undefined if the sample is too small. */
function throughputOf(moves: readonly (TransferStatus | null)[]): number | undefined {
  let [bytes, elapsedMs] = [0, 0];
  for (const each of moves) {
    bytes += each?.bytes ?? 0;
    elapsedMs += each?.elapsedMs ?? 0;
  }
  return bytes < SAMPLE_BYTES_MIN || elapsedMs === 0 ? undefined : (bytes * 1_000) / elapsedMs;
}
