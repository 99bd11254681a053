/** Measures the processes and disks of a soak run from outside, through `/proc` and `statfs`. */
import { readdirSync, readFileSync, statfsSync } from "node:fs";
import type { Latency } from "./operations.ts";

const MIB = 1024 * 1024;
/** Linux reports CPU time in these units on every architecture that Node.js supports. */
const TICKS_PER_SECOND = 100;

export interface ProcessSample {
  readonly memoryMiB: number;
  readonly descriptors: number;
  /** The CPU time since the previous sample. */
  readonly cpuSeconds: number;
}

export interface NodeSample extends ProcessSample {
  /** Null during a fault that fills the disk. */
  readonly diskMiB: number | null;
}

export interface Sample extends Latency {
  readonly atMs: number;
  /** The time since the previous sample. */
  readonly forMs: number;
  /** Whether there was no fault and no recovery since the previous sample. */
  readonly isCalm: boolean;
  /** By host. A node that is not running has null. */
  readonly nodes: readonly (NodeSample | null)[];
  readonly client: ProcessSample | null;
  readonly modelSize: number;
}

export class ProcessMeter {
  #pid: number | undefined = undefined;
  #ticks = 0;

  /** Returns null if the process is not running. A new pid stands for a restart. */
  measure(pid: number | undefined): ProcessSample | null {
    if (pid === undefined) return null;
    try {
      const resident = /VmRSS:\s*(\d+)/.exec(readFileSync(`/proc/${pid}/status`, "utf8"));
      if (resident === null) return null;
      const fields = readFileSync(`/proc/${pid}/stat`, "utf8").split(") ")[1]!.split(" ");
      const ticks = Number(fields[11]) + Number(fields[12]);
      const cpuSeconds = (ticks - (pid === this.#pid ? this.#ticks : 0)) / TICKS_PER_SECOND;
      [this.#pid, this.#ticks] = [pid, ticks];
      const descriptors = readdirSync(`/proc/${pid}/fd`).length;
      return { memoryMiB: Number(resident[1]) / 1024, descriptors, cpuSeconds };
    } catch (error) {
      // The process has ended meanwhile.
      if (/^(ENOENT|ESRCH)$/.test((error as NodeJS.ErrnoException).code ?? "")) return null;
      throw error;
    }
  }
}

/** Unlike the sum of the file sizes, this includes deleted files that are still open. */
export function usedMiB(disk: string): number {
  const { blocks, bfree, bsize } = statfsSync(disk);
  return ((blocks - bfree) * bsize) / MIB;
}
