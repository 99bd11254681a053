/**
 * Keeps V8's young generation within the memory budget of a node that has its own process.
 *
 * V8 sizes it by the memory of the machine. On Node.js 24 it doubles under load until it takes
 * 128 MiB, a quarter of a 512 MiB budget. The maximum is fixed when the process starts, but the
 * growth factor is not, so growth is switched off at the limit and on again after V8 has shrunk it.
 */
import { PerformanceObserver } from "node:perf_hooks";
import { getHeapSpaceStatistics, setFlagsFromString } from "node:v8";

const BUDGET_SHARE = 1 / 16;
/** The maximum on Node.js 20. A smaller young generation costs throughput. */
const LIMIT_BYTES_MIN = 32 * 1024 * 1024;
/** The maximum on Node.js 24. */
const V8_BYTES_MAX = 128 * 1024 * 1024;

export function limitYoungGeneration(maxMemory: number): void {
  const limitBytes = Math.max(LIMIT_BYTES_MIN, maxMemory * BUDGET_SHARE);
  const isSetByUser = /semi.space/.test([process.env["NODE_OPTIONS"], ...process.execArgv].join());
  if (limitBytes >= V8_BYTES_MAX || isSetByUser) return;
  let canGrow = true;
  // The size changes only during a garbage collection.
  new PerformanceObserver(() => {
    const space = getHeapSpaceStatistics().find(({ space_name }) => space_name === "new_space");
    const fitsDoubled = 2 * (space?.space_size ?? 0) <= limitBytes;
    if (fitsDoubled === canGrow) return;
    canGrow = fitsDoubled;
    setFlagsFromString(`--semi-space-growth-factor=${canGrow ? 2 : 1}`);
  }).observe({ type: "gc" });
}
