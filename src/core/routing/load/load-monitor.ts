/**
 * Combines a node's load signals. They determine which read repairs are skipped, which queued
 * messages have expired, and whether the disk is degraded.
 */
import type { Instant } from "../../base/instant.ts";
import type { BackgroundScheduler, BackgroundShare } from "../../base/background-scheduler.ts";
import { MessageAge } from "./message-age.ts";
import { type DiskHealthDeps, type DiskReport, DiskHealth } from "./disk-health.ts";
import { type ForegroundLoad, LoadPressure } from "./load-pressure.ts";

export interface LoadReport {
  readonly inFlight: number;
  /** The current adaptive limit on requests in flight. */
  readonly inFlightLimit: number;
  /** The recent mean request latency. */
  readonly latencyMs: number;
  readonly pressure: number;
  readonly shares: readonly BackgroundShare[];
  readonly readRepairsSkipped: number;
  readonly disk: DiskReport;
}

export class LoadMonitor {
  readonly pressure: LoadPressure;
  readonly disk: DiskHealth;
  readonly #foreground: ForegroundLoad;
  readonly #background: BackgroundScheduler;
  readonly #messageAge: MessageAge = new MessageAge();

  constructor(foreground: ForegroundLoad, background: BackgroundScheduler, disk: DiskHealthDeps) {
    this.disk = new DiskHealth(disk);
    this.#foreground = foreground;
    this.#background = background;
    this.pressure = new LoadPressure(foreground);
  }

  /** Records that the event loop handled a deadline `lagMs` late. */
  onEventLoopLag(now: Instant, lagMs: number): void {
    this.pressure.onEventLoopLag(now, lagMs);
    this.#messageAge.onEventLoopLag(now, lagMs);
  }

  /** Whether a message read now has expired, given the time that it had left when it was sent. */
  hasExpired(now: Instant, remainingMs: number): boolean {
    return this.#messageAge.hasExpired(now, remainingMs);
  }

  report(now: Instant): LoadReport {
    const { inFlight, latencyMs } = this.#foreground;
    const disk = this.disk.report(now);
    return {
      inFlight,
      inFlightLimit: this.#foreground.inFlightLimit(now),
      latencyMs,
      pressure: this.pressure.value(now),
      shares: this.#background.report(now),
      readRepairsSkipped: this.pressure.readRepairsSkipped,
      disk,
    };
  }
}
