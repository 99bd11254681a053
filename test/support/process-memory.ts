/** Reads the memory use of a process (Linux only). */
import { readFileSync } from "node:fs";

/** Returns a size from a file in `/proc/PID`. */
export function procMiB(pid: number, file: string, field: string): number {
  const text = readFileSync(`/proc/${pid}/${file}`, "utf8");
  return Number(new RegExp(`^${field}:\\s*(\\d+)`, "m").exec(text)![1]) / 1_024;
}
