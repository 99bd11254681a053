/** A memory limit that includes the page cache. It needs Linux and root. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";

const V1_ROOT = "/sys/fs/cgroup/memory";

export class Cgroup implements Disposable {
  readonly #path: string;

  /** On version 1, the group is below this process's own, so that its limits still apply. */
  constructor(name: string, limitMiB: number) {
    const isV1 = existsSync(V1_ROOT);
    const own = /:memory:(.*)/.exec(readFileSync("/proc/self/cgroup", "utf8"))?.[1] ?? "";
    this.#path = join(isV1 ? V1_ROOT + own : "/sys/fs/cgroup", `gramme-${process.pid}-${name}`);
    mkdirSync(this.#path);
    const file = join(this.#path, isV1 ? "memory.limit_in_bytes" : "memory.max");
    try {
      writeFileSync(file, `${limitMiB * 2 ** 20}`, { flag: "r+" });
    } catch (error) {
      rmdirSync(this.#path);
      throw error;
    }
  }

  static get isAvailable(): boolean {
    try {
      new Cgroup("probe", 1)[Symbol.dispose]();
      return true;
    } catch {
      return false;
    }
  }

  /** A command that executes its arguments in the group. Node.js reads the limit when it starts. */
  get wrapper(): readonly string[] {
    return ["sh", "-c", 'echo $$ > "$0" && exec "$@"', join(this.#path, "cgroup.procs")];
  }

  /** Its processes must have ended. */
  [Symbol.dispose](): void {
    rmdirSync(this.#path);
  }
}
