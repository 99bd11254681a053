/**
 * Judges whether the measurements of a soak run level off. The first quarter of the run is its
 * warm-up. A measurement levels off if its median in the last quarter is not much higher than in
 * the second one. Only the samples between faults count.
 */
import type { NodeSample, Sample } from "./samples.ts";

/** In a shorter run, the data and the heaps still grow after the first quarter. */
export const JUDGED_FROM_MINUTES = 30;

export interface Measurement {
  readonly name: string;
  /** The limit is the earlier median times this factor, plus the margin. */
  readonly factor: number;
  readonly margin: number;
  readonly of: (sample: Sample) => number | undefined;
}

export interface Trend {
  readonly name: string;
  /** The medians. They are NaN if the quarter has no sample between faults. */
  readonly earlier: number;
  readonly later: number;
  readonly limit: number;
  readonly isLevel: boolean;
}

const MEMORY = { factor: 1.1, margin: 8 };
const DESCRIPTORS = { factor: 1.1, margin: 4 };

const MEASUREMENTS: readonly Measurement[] = [
  { name: "Memory of n0 (MiB)", ...MEMORY, of: ({ nodes }) => nodes[0]?.memoryMiB },
  { name: "Memory of the largest node (MiB)", ...MEMORY, of: largest("memoryMiB") },
  // Compaction frees a whole segment of 32 MiB at a time.
  { name: "Disk of the largest node (MiB)", factor: 1.15, margin: 32, of: largest("diskMiB") },
  { name: "File descriptors of n0", ...DESCRIPTORS, of: ({ nodes }) => nodes[0]?.descriptors },
  { name: "File descriptors of the largest node", ...DESCRIPTORS, of: largest("descriptors") },
  { name: "Latency, p50 (ms)", factor: 1.5, margin: 1, of: ({ p50Ms }) => p50Ms },
  { name: "Latency, p99 (ms)", factor: 1.5, margin: 10, of: ({ p99Ms }) => p99Ms },
  { name: "Memory of the client (MiB)", factor: 1.25, margin: 8, of: (s) => s.client?.memoryMiB },
];

export function trendsOf(samples: readonly Sample[]): readonly Trend[] {
  const endMs = samples.at(-1)?.atMs ?? 0;
  const quarter = (number: number): readonly Sample[] => {
    return samples.filter(({ atMs, isCalm }) => isCalm && Math.ceil((4 * atMs) / endMs) === number);
  };
  return MEASUREMENTS.map(({ name, factor, margin, of }) => {
    const [earlier, later] = [median(quarter(2).map(of)), median(quarter(4).map(of))];
    const limit = earlier * factor + margin;
    return { name, earlier, later, limit, isLevel: later <= limit };
  });
}

function largest(field: keyof NodeSample): Measurement["of"] {
  return ({ nodes }) => Math.max(...nodes.map((node) => node?.[field] ?? 0));
}

function median(values: readonly (number | undefined)[]): number {
  const sorted = values.filter((value) => value !== undefined).sort((left, right) => left - right);
  return sorted[Math.floor(sorted.length / 2)] ?? Number.NaN;
}
