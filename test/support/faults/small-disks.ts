/** Small disks that are mounted for the duration of a test. Only root can mount a tmpfs. */
import { execFileSync } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";

export const MIB: number = 1024 * 1024;
export const DISK_BYTES: number = 5 * MIB;

export class SmallDisks {
  readonly root: string = mkdtempSync(join(tmpdir(), "gramme-full-"));
  readonly #mounted: string[] = [];

  mount(name: string, bytes: number = DISK_BYTES): string {
    const path = join(this.root, name);
    mkdirSync(path);
    execFileSync("mount", ["-t", "tmpfs", "-o", `size=${bytes}`, "tmpfs", path], {
      stdio: "pipe",
    });
    this.#mounted.push(path);
    return path;
  }

  resize(path: string, bytes: number): void {
    execFileSync("mount", ["-o", `remount,size=${bytes}`, path], { stdio: "pipe" });
  }

  release(): void {
    // A node that was just killed may still have files open.
    for (const path of this.#mounted) execFileSync("umount", ["-l", path]);
    rmSync(this.root, { recursive: true, force: true });
  }
}

/** Returns the reason to skip a test that needs small disks, if there is one. */
export function skipReason(): string | false {
  const disks = new SmallDisks();
  try {
    disks.mount("probe");
    return false;
  } catch (error) {
    return `a tmpfs cannot be mounted: ${(error as Error).message.split("\n")[0]!}`;
  } finally {
    disks.release();
  }
}
