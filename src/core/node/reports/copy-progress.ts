/**
 * The progress of layout changes and refills, in bytes and keys. A count of partitions would say
 * little, because a grouped bucket is one partition of any size.
 *
 * What remains is the size of a partition on its owners, minus its size on the receiver. Writes
 * count on both sides, so an ETA falls only as the receiver really catches up.
 */
import type { Layout } from "../../model/ring/layout.ts";
import type { NodeId } from "../../model/node-id.ts";
import type { DataSize } from "../../model/ring/changes/plan-report.ts";
import type { CopyProgress } from "./cluster-view.ts";
import type { WorkReport } from "./status.ts";

/** By member, including each process. */
export type SizeReports = ReadonlyMap<string, Pick<WorkReport, "sizes" | "incomingBytesPerSecond">>;

interface Copy {
  readonly to: NodeId;
  readonly partition: number;
  readonly isDone: boolean;
}

const EMPTY: DataSize = { keys: 0, bytes: 0 };

export class ClusterSizes {
  /** The size on the fullest owner. A partition without a responding owner gets the median. */
  readonly partitions: readonly DataSize[];
  readonly #layout: Layout;
  readonly #reports: SizeReports;
  readonly #stored: Map<string, ReadonlyMap<number, DataSize>> = new Map();

  constructor(layout: Layout, reports: SizeReports) {
    this.#layout = layout;
    this.#reports = reports;
    for (const [id, { sizes }] of reports) {
      this.#stored.set(id, new Map(sizes.map(([at, keys, bytes]) => [at, { keys, bytes }])));
    }
    const sizes = Array.from({ length: layout.partitionCount }, (_, partition) => {
      const owners = layout.owners(partition).filter((id) => reports.has(id));
      return owners.map((id) => this.#sizeOn(id, partition)).sort(largestFirst)[0];
    });
    const known = sizes.filter((size) => size !== undefined).sort(largestFirst);
    this.partitions = sizes.map((size) => size ?? known[known.length >> 1] ?? EMPTY);
  }

  changeProgress(): CopyProgress {
    const layout = this.#layout;
    const copies = this.partitions.flatMap((_, partition) => {
      return layout.nextOwners(partition).flatMap((to) => {
        const isDone = layout.isOwner(to, partition);
        const hasStayed = isDone && layout.initialOwners(partition).includes(to);
        return hasStayed ? [] : { to, partition, isDone };
      });
    });
    return this.#progressOf(copies);
  }

  /** `refilling` has the partitions that the processes of one node have yet to refill. */
  refillProgress(processes: readonly string[], refilling: ReadonlySet<number>): CopyProgress {
    const copies = this.partitions.flatMap((_, partition) => {
      const to = this.#layout.owners(partition).find((id) => processes.includes(id));
      return to === undefined ? [] : { to, partition, isDone: !refilling.has(partition) };
    });
    return this.#progressOf(copies);
  }

  #progressOf(copies: readonly Copy[]): CopyProgress {
    const [copied, total] = [{ ...EMPTY }, { ...EMPTY }];
    const remaining = new Map<NodeId, number>();
    for (const { to, partition, isDone } of copies) {
      const size = this.partitions[partition]!;
      const stored = isDone ? size : this.#sizeOn(to, partition);
      for (const unit of ["keys", "bytes"] as const) {
        total[unit] += size[unit];
        copied[unit] += Math.min(size[unit], stored[unit]);
      }
      const missing = size.bytes - stored.bytes;
      if (missing > 0) remaining.set(to, (remaining.get(to) ?? 0) + missing);
    }
    return { copied, total, etaMs: this.#etaMs(remaining) };
  }

  /** The slowest receiver sets the time. An idle one may be waiting for its turn. */
  #etaMs(remaining: ReadonlyMap<NodeId, number>): number | null {
    let [seconds, allBytes, allRates] = [0, 0, 0];
    for (const [id, bytes] of remaining) {
      const rate = this.#reports.get(id)?.incomingBytesPerSecond ?? 0;
      if (rate > 0) seconds = Math.max(seconds, bytes / rate);
      allBytes += bytes;
      allRates += rate;
    }
    return allRates === 0 ? null : Math.round(1_000 * Math.max(seconds, allBytes / allRates));
  }

  #sizeOn(id: NodeId, partition: number): DataSize {
    return this.#stored.get(id)?.get(partition) ?? EMPTY;
  }
}

function largestFirst(one: DataSize, other: DataSize): number {
  return other.bytes - one.bytes;
}
