/**
 * Tells a busy process from a slow one. The event loop of a busy process is mostly active, and gets
 * CPU time. That of a throttled process gets little, and one behind a slow link is mostly idle.
 */
import { performance } from "node:perf_hooks";

const ACTIVE_SHARE_MIN = 0.5;
const CPU_SHARE_MIN = 0.15;
const INTERVAL_MS = { min: 1_000, max: 5_000 };

export class BusyMeter {
  #last = { at: -Infinity, cpuMs: 0, activeMs: 0 };
  #isBusy = true;

  /** Judges the time since an earlier call. Without a recent one, it returns true. */
  isBusy(): boolean {
    const [last, at] = [this.#last, performance.now()];
    const elapsedMs = at - last.at;
    if (elapsedMs < INTERVAL_MS.min) return this.#isBusy;
    const { user, system } = process.cpuUsage();
    const [cpuMs, activeMs] = [(user + system) / 1_000, performance.eventLoopUtilization().active];
    this.#last = { at, cpuMs, activeMs };
    const isActive = activeMs - last.activeMs >= ACTIVE_SHARE_MIN * elapsedMs;
    const getsCpu = cpuMs - last.cpuMs >= CPU_SHARE_MIN * elapsedMs;
    return (this.#isBusy = elapsedMs > INTERVAL_MS.max || (isActive && getsCpu));
  }
}
