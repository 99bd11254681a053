/** A memory limit that includes the page cache, and the I/O counters of a process (Linux, root). */
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const LIMIT_BYTES: number = 512 * 1024 * 1024;
const V1_ROOT = "/sys/fs/cgroup/memory";

export class Cgroup {
  readonly #path: string;
  readonly #isV1: boolean = existsSync(V1_ROOT);

  /** On version 1, the group is below this process's own, so that its limits still apply. */
  constructor(name: string) {
    const own = /:memory:(.*)/.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1] ?? "";
    const parent = this.#isV1 ? V1_ROOT + own : "/sys/fs/cgroup";
    this.#path = join(parent, `gramme-bench-${process.pid}-${name}`);
    mkdirSync(this.#path);
    this.#write(this.#isV1 ? "memory.limit_in_bytes" : "memory.max", LIMIT_BYTES);
  }

  /** A command that executes its arguments in the group. Node.js reads the limit when it starts. */
  get wrapper(): readonly string[] {
    return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', join(this.#path, "cgroup.procs")];
  }

  /** Its processes must have ended. */
  remove(): void {
    rmdirSync(this.#path);
  }

  #write(file: string, value: number): void {
    writeFileSync(join(this.#path, file), `${value}`);
  }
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
