/**
 * Sizes V8's heap by the data, and not by the memory of the machine. The flags affect the whole
 * process, so an embedded store never sets them. See docs/internals/memory.md.
 *
 * V8 fixes its maximum sizes when the process starts. It reads the flags of this file at each
 * garbage collection, so they can change later.
 */
import { PerformanceObserver } from "node:perf_hooks";
import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";

const MIB = 1024 * 1024;
/** A smaller young generation costs CPU time. */
const YOUNG_BYTES_MAX = 32 * MIB;
/** The old generation may grow by this share of the budget until its next collection. */
const GARBAGE_SHARE = 1 / 32;
const GROWTH_PERCENT = { min: 10, max: 100, step: 10 };
/**
 * A process is idle in an interval in which its event loop was hardly busy. It collects after these
 * numbers of idle intervals in a row. By the second one, the stored replies have expired.
 */
const IDLE = { intervalMs: 1_000, utilization: 0.05, collectsAfter: [20, 70] };
/** An idle collection can pause the process for over a millisecond per MiB. */
const SMALL_OLD_BYTES_MAX = 64 * MIB;
/** V8 starts an incremental collection when buffers have grown by 64 MiB since the last one. */
const TRIGGER_BYTES = 80 * MIB;

export class HeapPolicy {
  readonly #maxMemory: number;
  readonly #userFlags: string;
  readonly #setFlag: (flag: string) => void;
  /** The last flag that was set for each topic. */
  readonly #flags: Map<string, string> = new Map();
  #idleIntervals = 0;
  #isSmall = true;

  constructor(maxMemory: number, userFlags: string, setFlag: (flag: string) => void) {
    this.#maxMemory = maxMemory;
    this.#userFlags = userFlags.replaceAll("_", "-");
    this.#setFlag = setFlag;
    // After one burst, V8 would allocate the objects of all later requests in the old generation.
    this.#set("pretenuring", "--no-allocation-site-pretenuring");
    // Few objects survive in a small young generation, so more threads would only add CPU time.
    this.#set("parallel-scavenge", "--no-parallel-scavenge");
  }

  onCollected(youngBytes: number, oldBytes: number): void {
    this.#isSmall = oldBytes <= SMALL_OLD_BYTES_MAX;
    const factor = 2 * youngBytes <= YOUNG_BYTES_MAX ? 2 : 1;
    this.#set("semi-space", `--semi-space-growth-factor=${factor}`);
    const { min, max, step } = GROWTH_PERCENT;
    const percent = Math.round((100 * this.#maxMemory * GARBAGE_SHARE) / oldBytes / step) * step;
    this.#set("heap-growing", `--heap-growing-percent=${Math.min(Math.max(percent, min), max)}`);
  }

  /**
   * Returns true if a collection should start now. `utilization` is the share of the last interval
   * in which the event loop was busy.
   */
  onInterval(utilization: number): boolean {
    this.#idleIntervals = utilization < IDLE.utilization ? this.#idleIntervals + 1 : 0;
    const isDue = IDLE.collectsAfter.includes(this.#idleIntervals) && this.#isSmall;
    // A collection that starts with this flag compacts the heap, and releases the free pages.
    return this.#set("optimize-for-size", `--${isDue ? "" : "no-"}optimize-for-size`) && isDue;
  }

  /** Returns false, and does nothing, if a flag of the user has the topic in its name. */
  #set(topic: string, flag: string): boolean {
    if (this.#userFlags.includes(topic)) return false;
    if (this.#flags.get(topic) !== flag) this.#setFlag(flag);
    this.#flags.set(topic, flag);
    return true;
  }
}

/** Call this only in a process that runs nothing but Gramme. */
export function applyHeapPolicy(maxMemory = Infinity): void {
  const userFlags = [process.env["NODE_OPTIONS"], ...process.execArgv].join();
  const policy = new HeapPolicy(maxMemory, userFlags, setFlagsFromString);
  new PerformanceObserver(() => {
    let [youngBytes, oldBytes] = [0, 0];
    for (const space of getHeapSpaceStatistics()) {
      if (space.space_name === "new_space") youngBytes = space.space_size;
      else if (space.space_name !== "new_large_object_space") oldBytes += space.space_used_size;
    }
    policy.onCollected(youngBytes, oldBytes);
  }).observe({ type: "gc" });
  let before = performance.eventLoopUtilization();
  setInterval(() => {
    const now = performance.eventLoopUtilization();
    const { utilization } = performance.eventLoopUtilization(now, before);
    // The pages of this buffer are never touched, so they take no memory.
    if (policy.onInterval(utilization)) Buffer.allocUnsafeSlow(TRIGGER_BYTES);
    before = now;
  }, IDLE.intervalMs).unref();
}
