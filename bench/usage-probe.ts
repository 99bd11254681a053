/**
 * Loaded into a node with `--import`, this module reports the resources that the process has used.
 * It reads `/proc`, so it requires Linux.
 *
 * A turn of the event loop is measured in CPU time of the main thread, between two calls of a timer
 * that is always due. Other load on the machine therefore does not lengthen it.
 */
import { openSync, readFileSync, readSync } from "node:fs";

/** Starts or stops the measurement of turns, which itself uses CPU time. */
export interface UsageQuery {
  readonly watchesTurns: boolean;
}

export interface Usage {
  /** The CPU time of all threads since the process started. */
  readonly cpuMs: number;
  /** The bytes written to files and sockets since the process started. */
  readonly writtenBytes: number;
  /** The longest turn since the previous query. */
  readonly longestTurnMs: number;
}

export interface TurnUsage extends Usage {
  /** The CPU time of each turn since the previous query. */
  readonly turnsMs: readonly number[];
}

const schedstat = openSync("/proc/thread-self/schedstat", "r");
const line = Buffer.alloc(64);
let timer: NodeJS.Timeout | undefined = undefined;
let turnStartMs = 0;
let turnsMs: number[] = [];

function threadCpuMs(): number {
  // This call makes the kernel update the time, which it otherwise does once per scheduler tick.
  process.cpuUsage();
  const length = readSync(schedstat, line, 0, line.length, 0);
  return Number.parseInt(line.toString("latin1", 0, length), 10) / 1e6;
}

function endTurn(): void {
  const nowMs = threadCpuMs();
  turnsMs.push(nowMs - turnStartMs);
  turnStartMs = nowMs;
}

process.on("message", ({ watchesTurns }: UsageQuery) => {
  if (timer !== undefined) endTurn();
  clearInterval(timer);
  const { user, system } = process.cpuUsage();
  const writtenBytes = Number(/wchar: (\d+)/.exec(readFileSync("/proc/self/io", "latin1"))![1]);
  const longestTurnMs = turnsMs.reduce((longest, ms) => Math.max(longest, ms), 0);
  const cpuMs = (user + system) / 1_000;
  process.send!({ cpuMs, writtenBytes, longestTurnMs, turnsMs } satisfies TurnUsage);
  timer = watchesTurns ? setInterval(endTurn, 1).unref() : undefined;
  turnStartMs = threadCpuMs();
  turnsMs = [];
});
process.channel?.unref();
