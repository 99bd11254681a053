/**
 * How long a change will take: each node is brought what it lacks, all at the same time, at the
 * pace at which nodes were brought partitions last.
 *
 *     n3   192 partitions, 3.1 GB    at 40 MB/s: 1 min 41 s
 *     n4    12 partitions, 0.2 GB                            the slowest counts
 */
import type { NodeId } from "../../core/model/ring/node-id.ts";
import type { PlanReport } from "../../core/model/ring/plan-report.ts";
import type { TransferStatus } from "../../core/node/status.ts";

export interface MoveEstimate {
  readonly etaMs: number;
  /** Of a node for which no own pace is known. */
  readonly bytesPerSecond: number;
  /** False when no node was brought enough to tell. */
  readonly isMeasured: boolean;
}

/** The steps of a partition, on two cores that had more to do. Not a promise. */
const PARTITIONS_PER_SECOND = 8;
/** Where no pace is known: a page of 32 KB each 16 ms, as rows come while clients are served. */
const BYTES_PER_SECOND = 2_000_000;
/** Of less most of the time went to questions and answers. */
const SAMPLE_BYTES_MIN = 10_000_000;

export function estimateMove(
  { nodes }: Pick<PlanReport, "nodes">,
  moves: ReadonlyMap<NodeId, TransferStatus | null>,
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

/** Bytes a second for one of them in the mean, if they tell it. */
function throughputOf(moves: readonly (TransferStatus | null)[]): number | undefined {
  let [bytes, elapsedMs] = [0, 0];
  for (const each of moves) {
    bytes += each?.bytes ?? 0;
    elapsedMs += each?.elapsedMs ?? 0;
  }
  return bytes < SAMPLE_BYTES_MIN || elapsedMs === 0 ? undefined : (bytes * 1_000) / elapsedMs;
}
