/**
 * The recent readings of this member, for the console's charts. Each span has a bounded list, and a
 * longer span keeps fewer of the readings. They are kept in memory only, and leave the node only
 * when somebody asks for them.
 */
import {
  type AgedReading,
  HISTORY_SPANS,
  type HistorySpan,
  type Reading,
  SPAN_TIMES,
} from "../../core/node/reports/history.ts";
import type { RequestStats } from "./request-stats.ts";
import { type CountedHost, readCounters } from "./read-counters.ts";

interface StoredReading {
  readonly at: number;
  readonly reading: Reading;
}

const INTERVAL_MS = SPAN_TIMES["5m"].stepMs;

export class ReadingHistory {
  readonly #read: () => Reading;
  readonly #now: () => number;
  readonly #stored: Record<HistorySpan, StoredReading[]> = { "5m": [], "1h": [], "24h": [] };
  #timer: NodeJS.Timeout | undefined = undefined;

  constructor(read: () => Reading, now: () => number = () => performance.now()) {
    this.#read = read;
    this.#now = now;
  }

  start(): void {
    this.#record();
    this.#timer = setInterval(() => this.#record(), INTERVAL_MS).unref();
  }

  stop(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
  }

  /**
   * Returns the readings of a span, with the oldest first. Every span ends with the latest two
   * readings and a new one, which give the current load.
   */
  list(span: HistorySpan): readonly AgedReading[] {
    if (this.#timer === undefined) return [];
    const now = this.#now();
    const latest = this.#stored["5m"].slice(-2);
    const earlier = this.#stored[span].filter(({ at }) => at < latest[0]!.at);
    return [...earlier, ...latest, { at: now, reading: this.#read() }].map(({ at, reading }) => {
      return { ...reading, ageMs: Math.round(now - at) };
    });
  }

  #record(): void {
    const entry = { at: this.#now(), reading: this.#read() };
    for (const span of HISTORY_SPANS) {
      const { spanMs, stepMs } = SPAN_TIMES[span];
      const stored = this.#stored[span];
      // A timer does not fire at exact intervals.
      if (entry.at - (stored.at(-1)?.at ?? -Infinity) < stepMs - INTERVAL_MS / 2) continue;
      if (stored.push(entry) > spanMs / stepMs + 2) stored.shift();
    }
  }
}

export function takeReading(host: CountedHost & { readonly requests: RequestStats }): Reading {
  const { reads, writes, failed, durations } = host.requests.status();
  return { ...readCounters(host), reads, writes, failed, durations };
}
