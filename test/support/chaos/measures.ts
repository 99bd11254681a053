/** Computes throughput, latency, unavailability and recovery time from a history. */
import type { HistoryEntry } from "#src/sim/cluster/history.ts";

export interface Phase {
  readonly fromMs: number;
  readonly toMs: number;
}

export interface PhaseStats {
  readonly perSecond: number;
  readonly failed: number;
  readonly readP50Ms: number;
  readonly readP99Ms: number;
  readonly writeP50Ms: number;
  readonly writeP99Ms: number;
}

const WINDOW_MS = 500;
const STEP_MS = 50;
const ENOUGH_SHARE = 0.8;

/** Measures the operations that completed during the phase. */
export function statsIn(history: readonly HistoryEntry[], phase: Phase): PhaseStats {
  const ended = endedIn(history, phase);
  const done = ended.filter(({ status }) => status === "ok");
  const reads = durations(done.filter(({ operation }) => operation === "get"));
  const writes = durations(done.filter(({ operation }) => operation !== "get"));
  return {
    perSecond: (done.length * 1_000) / (phase.toMs - phase.fromMs),
    failed: ended.filter(isFailure).length,
    readP50Ms: quantile(reads, 0.5),
    readP99Ms: quantile(reads, 0.99),
    writeP50Ms: quantile(writes, 0.5),
    writeP99Ms: quantile(writes, 0.99),
  };
}

/** TOO_MANY_SIBLINGS is caused by the workload and does not count as a cluster failure. */
export function isFailure({ status, code }: HistoryEntry): boolean {
  return status !== "ok" && code !== "TOO_MANY_SIBLINGS";
}

/** Counts the failed operations of the phase by operation, code and number of attempts. */
export function failuresIn(
  history: readonly HistoryEntry[],
  phase: Phase,
): ReadonlyMap<string, number> {
  const counts = new Map<string, number>();
  for (const entry of endedIn(history, phase)) {
    if (!isFailure(entry)) continue;
    const tries = entry.attempts.length > 1 ? "tried twice" : "tried once";
    const name = `${entry.operation} ${entry.code ?? ""} ${tries}`;
    counts.set(name, (counts.get(name) ?? 0) + 1);
  }
  return counts;
}

/**
 * Returns the time from the start of the phase to the first 500 ms window with 80% of the previous
 * throughput, or undefined if there is none.
 */
export function recoveredAfterMs(
  history: readonly HistoryEntry[],
  phase: Phase,
  perSecondBefore: number,
): number | undefined {
  const ends = okEnds(history);
  const enough = (perSecondBefore * ENOUGH_SHARE * WINDOW_MS) / 1_000;
  for (let from = phase.fromMs; from + WINDOW_MS <= phase.toMs; from += STEP_MS) {
    const count = ends.filter((end) => end >= from && end < from + WINDOW_MS).length;
    if (count >= enough) return from - phase.fromMs;
  }
  return undefined;
}

/** Returns the longest interval of the phase in which no operation succeeded. */
export function longestOutageMs(history: readonly HistoryEntry[], phase: Phase): number {
  let longest = 0;
  let last = phase.fromMs;
  for (const end of okEnds(history)) {
    if (end < phase.fromMs || end > phase.toMs) continue;
    longest = Math.max(longest, end - last);
    last = end;
  }
  return Math.max(longest, phase.toMs - last);
}

function endedIn(history: readonly HistoryEntry[], { fromMs, toMs }: Phase): HistoryEntry[] {
  return history.filter(({ completedAt }) => completedAt! >= fromMs && completedAt! < toMs);
}

function okEnds(history: readonly HistoryEntry[]): readonly number[] {
  const ends = history.filter(({ status }) => status === "ok").map((entry) => entry.completedAt!);
  return ends.toSorted((left, right) => left - right);
}

function durations(entries: readonly HistoryEntry[]): readonly number[] {
  return entries
    .map(({ invokedAt, completedAt }) => completedAt! - invokedAt)
    .toSorted((left, right) => left - right);
}

function quantile(sorted: readonly number[], share: number): number {
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * share))] ?? Number.NaN;
}
