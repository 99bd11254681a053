/**
 * One small disk per node, under a directory whose name includes the pid, so that a later run can
 * unmount and remove the disks of a dead run. The kernel frees a loop device when it is unmounted.
 */
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { run } from "./test-network.ts";

const NAME = /^gramme-chaos-(\d+)-/;
/** The ioctl EXT4_IOC_SHUTDOWN with EXT4_GOING_FLAGS_NOLOGFLUSH. Node.js cannot make an ioctl. */
const SHUT_DOWN = `open(my $disk, "<", $ARGV[0]) or die "$!\\n";
  my $flags = pack("L", 2);
  ioctl($disk, 0x8004587d, $flags) or die "$!\\n";`;

export interface DiskSettings {
  /** Only ext4, which is on a loop device, supports power cuts. */
  readonly fileSystem: "tmpfs" | "ext4";
  readonly mebibytes: number;
}

export class SmallDisks {
  readonly root: string = mkdtempSync(join(tmpdir(), `gramme-chaos-${process.pid}-`));

  mount(name: string, { fileSystem, mebibytes }: DiskSettings): string {
    const path = join(this.root, name);
    const memory = fileSystem === "tmpfs" ? path : `${path}-device`;
    mkdirSync(memory);
    run("mount", ["-t", "tmpfs", "-o", `size=${mebibytes}m`, "tmpfs", memory]);
    if (fileSystem === "ext4") {
      const format = ["-q", "-b", "4096", "-I", "256", "-m", "0"];
      run("mkfs.ext4", [...format, imageOf(path), `${mebibytes}M`]);
      mountImage(path);
    }
    return path;
  }

  close(): void {
    removeDisks(this.root);
  }
}

/** Drops everything that the file systems have not written yet, and mounts them again. */
export function cutPower(paths: readonly string[]): void {
  for (const path of paths) run("perl", ["-e", SHUT_DOWN, path]);
  for (const path of paths) {
    run("umount", [path]);
    // `ip netns exec` gives each process a copy of all mounts. This detaches the copies.
    rmdirSync(path);
    mountImage(path);
  }
}

export function removeStaleDisks(isDead: (pid: number) => boolean): readonly string[] {
  const left = readdirSync(tmpdir()).filter((name) => {
    const pid = NAME.exec(name)?.[1];
    return pid !== undefined && isDead(Number(pid));
  });
  for (const name of left) removeDisks(join(tmpdir(), name));
  return left;
}

/** The image is on a tmpfs, because the syncs of all nodes would overload one real disk. */
function imageOf(path: string): string {
  return `${path}-device/image`;
}

function mountImage(path: string): void {
  mkdirSync(path);
  run("mount", ["-t", "ext4", "-o", "loop", imageOf(path), path]);
}

function removeDisks(root: string): void {
  for (const line of readFileSync("/proc/self/mounts", "utf8").split("\n")) {
    const path = line.split(" ")[1] ?? "";
    if (path.startsWith(`${root}/`)) run("umount", ["-l", path]);
  }
  rmSync(root, { recursive: true, force: true });
}
