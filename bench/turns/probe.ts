/**
 * Loaded into a node with `--import`, this module measures the longest turn of its event loop. It
 * reads the CPU time of the main thread, which other processes on the machine do not lengthen.
 *
 * Each line on stdin makes it print the longest turn since the previous line, in milliseconds.
 */
import { openSync, readSync } from "node:fs";
import { createInterface } from "node:readline";
import { isMainThread } from "node:worker_threads";

/** Several short turns can pass between two samples, so a result may be this much too high. */
const SAMPLE_EVERY_MS = 5;

if (isMainThread) {
  const file = openSync("/proc/thread-self/schedstat", "r");
  const buffer = Buffer.alloc(64);
  const cpuMs = (): number => {
    const length = readSync(file, buffer, 0, buffer.length, 0);
    return Number.parseInt(buffer.toString("latin1", 0, length), 10) / 1e6;
  };
  let [sampledMs, longestMs] = [cpuMs(), 0];
  const sample = (): void => {
    const previousMs = sampledMs;
    sampledMs = cpuMs();
    longestMs = Math.max(longestMs, sampledMs - previousMs);
  };
  setInterval(sample, SAMPLE_EVERY_MS).unref();
  createInterface({ input: process.stdin }).on("line", () => {
    sample();
    console.log(longestMs);
    longestMs = 0;
  });
}
