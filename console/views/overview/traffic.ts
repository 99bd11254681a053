/** Derives rates and latency percentiles from consecutive readings of the nodes' counters. */
import { createContext } from "preact";
import { useMemo, useRef } from "preact/hooks";
import type { ClusterView } from "#src/core/node/cluster-view.ts";

/** Rates are per second. A latency is null if there was no request. */
export interface TrafficSample {
  readonly time: number;
  readonly reads: number | null;
  readonly writes: number | null;
  readonly errors: number | null;
  readonly p50: number | null;
  readonly p95: number | null;
  readonly p99: number | null;
  /** By node ID. `cpu` is a fraction of one core. */
  readonly nodes: ReadonlyMap<string, { readonly requests: number; readonly cpu: number }>;
}

const HISTORY_MS = 300_000;
/**
 * Readings that are further apart, as after a hidden tab, leave a gap in the charts. The limit must
 * exceed the time for which a node caches its view: 18 s with 100 nodes and 16,384 partitions.
 */
const INTERVAL_MS_MAX = 120_000;
const FIRST_BUCKET_MS = 1 / 8;

export const TrafficContext = createContext<readonly TrafficSample[]>([]);

export function useTrafficHistory(cluster: ClusterView | undefined): readonly TrafficSample[] {
  const last = useRef<{ cluster?: ClusterView; samples: TrafficSample[] }>({ samples: [] });
  return useMemo(() => {
    const { cluster: before, samples } = last.current;
    if (cluster === undefined || cluster.time === before?.time) return samples;
    const recent = samples.filter(({ time }) => time > cluster.time - HISTORY_MS);
    // The history restarts if the clock of the serving node steps back.
    const isLater = before !== undefined && cluster.time > before.time;
    last.current = { cluster, samples: isLater ? [...recent, sampleOf(before, cluster)] : [] };
    return last.current.samples;
  }, [cluster]);
}

function sampleOf(before: ClusterView, after: ClusterView): TrafficSample {
  const earlier = new Map(before.nodes.map(({ id, stats }) => [id, stats]));
  const elapsedMs = after.time - before.time;
  const nodes = new Map<string, { requests: number; cpu: number }>();
  const durations: number[] = [];
  let [reads, writes, errors] = [0, 0, 0];
  for (const { id, stats } of elapsedMs > INTERVAL_MS_MAX ? [] : after.nodes) {
    const old = earlier.get(id);
    // A node that has restarted counts from zero again.
    if (!stats || !old || stats.uptimeMs <= old.uptimeMs || stats.cpuMs < old.cpuMs) continue;
    const nodeMs = stats.uptimeMs - old.uptimeMs;
    const rate = (counter: "reads" | "writes" | "failed") =>
      (1_000 * Math.max(0, stats.requests[counter] - old.requests[counter])) / nodeMs;
    reads += rate("reads");
    writes += rate("writes");
    errors += rate("failed");
    const cpu = (stats.cpuMs - old.cpuMs) / nodeMs;
    nodes.set(id, { requests: rate("reads") + rate("writes"), cpu });
    for (const [bucket, count] of stats.requests.durations.entries()) {
      const added = Math.max(0, count - (old.requests.durations[bucket] ?? 0));
      durations[bucket] = (durations[bucket] ?? 0) + added;
    }
  }
  const rates =
    nodes.size > 0 ? { reads, writes, errors } : { reads: null, writes: null, errors: null };
  const at = (fraction: number) => percentile(durations, fraction);
  return { time: after.time, ...rates, p50: at(0.5), p95: at(0.95), p99: at(0.99), nodes };
}

/** Interpolates within a bucket. Each bucket ends at twice the limit of the previous one. */
function percentile(counts: readonly number[], fraction: number): number | null {
  let rank = fraction * counts.reduce((sum, count) => sum + count, 0);
  for (const [bucket, count] of counts.entries()) {
    if (count > 0 && rank <= count) {
      const upper = FIRST_BUCKET_MS * 2 ** bucket;
      const lower = bucket === 0 ? 0 : upper / 2;
      return lower + ((upper - lower) * rank) / count;
    }
    rank -= count;
  }
  return null;
}
