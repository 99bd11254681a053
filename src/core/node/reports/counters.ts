/**
 * The numbers that each member counts, and that add up over processes and nodes. Each one is a
 * field of the node's status, of the cluster's status and of the history, and also a Prometheus
 * metric. `server/runtime/read-counters.ts` reads their values.
 */
import type { Count } from "../../base/count.ts";

/** The counters of one node. */
export interface NodeCounters {
  /** Number of rows in the storage engine, including tombstones and hints. */
  readonly keys: Count;
  /** Total size of keys and rows, excluding the engine's overhead. */
  readonly bytes: Count;
  /** Number of hints stored for unavailable replicas, one per key and target. */
  readonly hints: Count;
  /** Number of requests in progress. */
  readonly openRequests: Count;
  /** CPU time used by the whole process. */
  readonly cpuMs: Count;
  /** Resident memory of the whole process. */
  readonly residentBytes: Count;
}

interface CounterSpec {
  readonly unit?: "bytes" | "ms";
  /** Absent if a metric with labels has the same total. */
  readonly metric?: readonly [name: string, help: string];
  /** The heading of its column in `gramme status`, if it has one. */
  readonly column?: string;
  /** The column highlights any value above 0. */
  readonly isBacklog?: true;
}

export const COUNTERS: Readonly<Record<keyof NodeCounters, CounterSpec>> = {
  keys: { metric: ["gramme_rows", "Stored rows, including tombstones and hints"], column: "KEYS" },
  bytes: {
    unit: "bytes",
    metric: ["gramme_row_bytes", "Size of keys and rows, excluding the engine's overhead"],
    column: "BYTES",
  },
  hints: { column: "HINTS", isBacklog: true },
  openRequests: { metric: ["gramme_open_requests", "Operations that a shutdown would wait for"] },
  cpuMs: { unit: "ms", metric: ["process_cpu_seconds_total", "User and system CPU time"] },
  residentBytes: { unit: "bytes", metric: ["process_resident_memory_bytes", "Resident memory"] },
};

export const COUNTER_NAMES = Object.keys(COUNTERS) as readonly (keyof NodeCounters)[];

export function mapCounters(valueOf: (name: keyof NodeCounters) => number): NodeCounters {
  const entries = COUNTER_NAMES.map((name) => [name, valueOf(name)]);
  return Object.fromEntries(entries) as NodeCounters;
}
