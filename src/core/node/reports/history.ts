/** The recent load of the nodes: what each member records, and what `GET /v1/history` returns. */
import type { NodeCounters } from "./counters.ts";
import type { Count } from "../../base/count.ts";

export const HISTORY_SPANS = ["5m", "1h", "24h"] as const;
export type HistorySpan = (typeof HISTORY_SPANS)[number];

/** The length of each span, and the time between two of its samples. */
export const SPAN_TIMES: Readonly<
  Record<HistorySpan, { readonly spanMs: number; readonly stepMs: number }>
> = {
  "5m": { spanMs: 300_000, stepMs: 2_000 },
  "1h": { spanMs: 3_600_000, stepMs: 30_000 },
  "24h": { spanMs: 86_400_000, stepMs: 600_000 },
};

/** The counters and sizes of one member at one moment. The counters start with its process. */
export interface Reading extends NodeCounters {
  readonly reads: Count;
  readonly writes: Count;
  readonly failed: Count;
  /**
   * See `RequestsStatus.durations`.
   * @maxItems 64
   */
  readonly durations: readonly Count[];
}

/** A reading has an age instead of a time, so that the clocks of the nodes need not agree. */
export interface AgedReading extends Reading {
  readonly ageMs: Count;
}

/** The load during one interval, and the counters at its end. Latencies need a request. */
export interface Load extends NodeCounters {
  readonly readsPerSecond: number;
  readonly writesPerSecond: number;
  readonly failedPerSecond: number;
  readonly p50Ms: number | null;
  readonly p95Ms: number | null;
  readonly p99Ms: number | null;
  /** 1 is one busy core. */
  readonly cpuShare: number;
}

export interface HistorySample extends Load {
  /** The end of the interval, in Unix milliseconds by the clock of the serving node. */
  readonly time: number;
}

/** The response of `GET /v1/history`. */
export interface HistoryView {
  /** The totals of the responding nodes, with the oldest first. */
  readonly samples: readonly HistorySample[];
  /** The load of each responding node in the last two seconds. */
  readonly nodes: readonly (Load & { readonly id: string })[];
  /** The nodes that did not respond. The samples lack their load, also for the time before. */
  readonly unreachable: readonly string[];
}
