/** Starts the servers of other stores, and reads the resource usage of any process (Linux only). */
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { procMiB } from "../../test/support/process-memory.ts";

export interface Servers {
  readonly pids: readonly number[];
  stop(): Promise<void>;
}

const MICROSECONDS_PER_TICK = 10_000;
/** Debian installs `nats-server` in a directory that is only in the path of root. */
const ENV = { ...process.env, PATH: `${process.env["PATH"]}:/usr/sbin` };

/** Returns undefined if the program is not installed. */
export function versionOf(program: string): string | undefined {
  const { error, stdout } = spawnSync(program, ["--version"], { env: ENV, encoding: "utf8" });
  return error === undefined ? (/\d+\.\d+\.\d+/.exec(stdout)?.[0] ?? "unknown") : undefined;
}

/** Starts one process for each list of arguments. They are killed when this process exits. */
export function startServers(
  program: string,
  cwd: string,
  argLists: readonly (readonly string[])[],
): Servers {
  const children = argLists.map((args) => spawn(program, args, { cwd, env: ENV, stdio: "ignore" }));
  const exits = children.map((child) => once(child, "exit"));
  const kill = (): void => children.forEach((child) => child.kill("SIGKILL"));
  process.on("exit", kill);
  return {
    pids: children.map(({ pid }) => pid!),
    async stop() {
      process.off("exit", kill);
      kill();
      await Promise.all(exits);
    },
  };
}

/** Includes all threads, and child processes that have ended. */
export function cpuMicroseconds(pids: readonly number[]): number {
  const ticks = pids.flatMap((pid) => {
    const stat = readFileSync(`/proc/${pid}/stat`, "utf8");
    const fieldsAfterName = stat.slice(stat.lastIndexOf(")") + 2).split(" ");
    return fieldsAfterName.slice(11, 15).map(Number);
  });
  return sum(ticks) * MICROSECONDS_PER_TICK;
}

/**
 * Returns the proportional set size, which divides each resident page among the processes that
 * share it. The code of a program therefore counts once, and not once for each server.
 */
export function proportionalMiB(pids: readonly number[]): number {
  return sum(pids.map((pid) => procMiB(pid, "smaps_rollup", "Pss")));
}

/** Counts a shared page once for each process. */
export function residentMiB(pids: readonly number[]): number {
  return sum(pids.map((pid) => procMiB(pid, "status", "VmRSS")));
}

/** Returns the bytes that a process has read from files and sockets, or from the device if more. */
export function bytesRead(pid: number): number {
  return Math.max(ioCounter(pid, "rchar"), ioCounter(pid, "read_bytes"));
}

export function ioCounter(pid: number, name: string): number {
  const counters = readFileSync(`/proc/${pid}/io`, "utf8");
  return Number(new RegExp(`^${name}: (\\d+)`, "m").exec(counters)![1]);
}

export function diskBytes(dir: string): number {
  return Number.parseInt(execFileSync("du", ["-sB1", dir], { encoding: "utf8" }));
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
