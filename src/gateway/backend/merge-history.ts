/**
 * Turns the readings of the members into the samples of `GET /v1/history`. Members take readings at
 * different moments, so their counters are interpolated at common times. Those are multiples of the
 * span's step, so that a sample keeps its value from one request to the next.
 */
import { nodeOf } from "../../core/model/node-id.ts";
import {
  type AgedReading,
  type HistorySpan,
  type HistoryView,
  type Load,
  type Reading,
  SPAN_TIMES,
} from "../../core/node/reports/history.ts";
import { FIRST_BUCKET_MS } from "../../server/runtime/request-stats.ts";
import { mapCounters } from "../../core/node/reports/counters.ts";

export interface MemberReadings {
  readonly id: string;
  /** The oldest comes first. Undefined if the member did not respond. */
  readonly readings: readonly AgedReading[] | undefined;
}

/** Two readings of one member. */
type Interval = readonly [start: AgedReading, end: AgedReading];

/** A shorter interval, as right after a start, would give erratic rates. */
const INTERVAL_MS_MIN = 500;

/** `now` is the time of the query, from which the ages of the readings count. */
export function mergeHistory(
  members: readonly MemberReadings[],
  span: HistorySpan,
  now: number,
): HistoryView {
  const { spanMs, stepMs } = SPAN_TIMES[span];
  // The last interval ends now, and is between half a step and one and a half steps long.
  const lastStart = Math.floor(now / stepMs - 0.5) * stepMs;
  const samples = [];
  for (let start = lastStart - spanMs + stepMs; start <= lastStart; start += stepMs) {
    const time = start === lastStart ? now : start + stepMs;
    const load = loadBetween(members, now - start, now - time);
    if (load !== undefined) samples.push({ time, ...load });
  }
  const ids = [...new Set(members.map(({ id }) => nodeOf(id)))];
  const nodes = ids.flatMap((id) => {
    const processes = members.filter((member) => nodeOf(member.id) === id);
    const load = loadBetween(processes, SPAN_TIMES["5m"].stepMs, 0);
    return load === undefined ? [] : [{ id, ...load }];
  });
  const silent = members.filter(({ readings }) => readings === undefined);
  return { samples, nodes, unreachable: [...new Set(silent.map(({ id }) => nodeOf(id)))] };
}

/** Returns undefined if no member was running between the two ages. */
function loadBetween(
  members: readonly MemberReadings[],
  startAgeMs: number,
  endAgeMs: number,
): Load | undefined {
  const intervals = members.flatMap(({ readings = [] }): Interval[] => {
    const ageMs = Math.min(startAgeMs, readings[0]?.ageMs ?? 0);
    if (ageMs - endAgeMs < INTERVAL_MS_MIN) return [];
    return [[readingAt(readings, ageMs), readingAt(readings, endAgeMs)]];
  });
  if (intervals.length === 0) return undefined;
  const sum = (of: (interval: Interval) => number): number =>
    intervals.reduce((total, interval) => total + of(interval), 0);
  const perMs = (counter: "reads" | "writes" | "failed" | "cpuMs"): number =>
    sum(([start, end]) => (end[counter] - start[counter]) / (start.ageMs - end.ageMs));
  const durations = intervals[0]![1].durations.map((_, bucket) =>
    sum(([start, end]) => (end.durations[bucket] ?? 0) - (start.durations[bucket] ?? 0)),
  );
  return {
    readsPerSecond: rounded(1_000 * perMs("reads")),
    writesPerSecond: rounded(1_000 * perMs("writes")),
    failedPerSecond: rounded(1_000 * perMs("failed")),
    p50Ms: percentileMs(durations, 0.5),
    p95Ms: percentileMs(durations, 0.95),
    p99Ms: percentileMs(durations, 0.99),
    cpuShare: rounded(perMs("cpuMs")),
    ...mapCounters((name) => Math.round(sum(([, end]) => end[name]))),
  };
}

function readingAt(readings: readonly AgedReading[], ageMs: number): AgedReading {
  const index = readings.findIndex((reading) => reading.ageMs <= ageMs);
  const [before, after] = [readings[index - 1], readings.at(index)!];
  if (before === undefined) return after;
  const share = (before.ageMs - ageMs) / (before.ageMs - after.ageMs);
  const between = (one: number, other: number): number => one + share * (other - one);
  const of = (field: Exclude<keyof Reading, "durations">): number =>
    between(before[field], after[field]);
  return {
    ageMs,
    reads: of("reads"),
    writes: of("writes"),
    failed: of("failed"),
    durations: after.durations.map((count, at) => between(before.durations[at] ?? 0, count)),
    ...mapCounters(of),
  };
}

/** Interpolates within a bucket. Each bucket ends at twice the limit of the previous one. */
function percentileMs(counts: readonly number[], fraction: number): number | null {
  let rank = fraction * counts.reduce((sum, count) => sum + count, 0);
  for (const [bucket, count] of counts.entries()) {
    if (count > 0 && rank <= count) {
      const upper = FIRST_BUCKET_MS * 2 ** bucket;
      const lower = bucket === 0 ? 0 : upper / 2;
      return rounded(lower + ((upper - lower) * rank) / count);
    }
    rank -= count;
  }
  return null;
}

function rounded(value: number): number {
  return Number(value.toPrecision(4));
}
