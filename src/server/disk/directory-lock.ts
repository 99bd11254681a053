/**
 * Restricts a data directory to one process at a time. Two processes appending to the same files
 * would corrupt them.
 *
 *     .lock-4711-88123-2b1f…    pid, process start time in ticks, boot ID of the machine
 *
 * A process creates its own lock file (O_EXCL) and then lists the others. It deletes those of dead
 * processes, and fails if a live process holds one. Because every process creates before it lists,
 * the later of two concurrent processes sees the earlier one. Each name identifies one process
 * instance, so deleting a stale lock can never delete a newer one, which a single fixed name could
 * not guarantee.
 *
 * If two candidates see each other before either holds the lock, the one with the lower name waits
 * for the other to back off. A holder's file is one byte long, and a candidate's is empty.
 *
 * A process counts as dead if its pid does not exist, was reused or is a zombie, or if the machine
 * has rebooted, so a kill needs no manual cleanup. On systems that provide no start time or boot
 * ID, only the pid is checked, and the error names the lock file. Processes that cannot see each
 * other's pids, such as on two machines or in two containers, must not share a directory.
 */
import * as fs from "node:fs";
import { join } from "node:path";
import { DirectoryError, DirectoryLockedError, systemErrorCode } from "./directory-error.ts";

/** Identifies a process instance. A field that the system does not provide is `UNKNOWN`. */
interface LockOwner {
  readonly pid: number;
  readonly start: string;
  readonly boot: string;
}

const UNKNOWN = "x";
const LOCK_NAME = /^\.lock-(\d+)-(\d+|x)-([0-9a-z-]+)$/;
const HELD_BYTES = 1;
const WAIT_MS = 5;
/** A candidate lists the directory right after creating its file, so 250 ms in total is ample. */
const WAITS_MAX = 50;

export class DirectoryLock {
  readonly path: string;

  private constructor(path: string) {
    this.path = path;
  }

  /** Locks an existing directory. Throws a DirectoryLockedError or another DirectoryError. */
  static acquire(directory: string): DirectoryLock {
    const owner = thisProcess();
    const name = lockFileName(owner);
    const path = join(directory, name);
    try {
      fs.closeSync(fs.openSync(path, "wx", 0o600));
    } catch (error) {
      if (systemErrorCode(error) === "EEXIST") {
        throw new DirectoryLockedError(directory, owner.pid, path);
      }
      throw DirectoryError.of(directory, "create the lock file", error);
    }
    try {
      waitForOthers(directory, name);
      // Extending the file with truncate allocates no block, so this works on a full disk.
      fs.truncateSync(path, HELD_BYTES);
    } catch (error) {
      remove(path);
      throw error instanceof DirectoryError
        ? error
        : DirectoryError.of(directory, "acquire the lock", error);
    }
    return new DirectoryLock(path);
  }

  /** The file name is unique to this process, so this never deletes another process's lock. */
  release(): void {
    remove(this.path);
  }
}

/** Returns once no other live process has a lock file here, or throws a DirectoryLockedError. */
function waitForOthers(directory: string, own: string): void {
  for (let waits = 0; ; waits++) {
    const other = findOther(directory, own);
    if (other === undefined) return;
    const path = join(directory, other.name);
    if (other.name < own || waits === WAITS_MAX || isHeld(path)) {
      throw new DirectoryLockedError(directory, other.owner.pid, path);
    }
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, WAIT_MS);
  }
}

/**
 * Deletes stale locks, and returns the live holder or else the live candidate with the lowest name.
 */
function findOther(
  directory: string,
  own: string,
): { readonly name: string; readonly owner: LockOwner } | undefined {
  const names = fs.readdirSync(directory).filter((name) => name !== own && LOCK_NAME.test(name));
  const live = names.sort().flatMap((name) => {
    const owner = parseLockFileName(name);
    if (isAlive(owner)) return [{ name, owner }];
    remove(join(directory, name));
    return [];
  });
  return live.find(({ name }) => isHeld(join(directory, name))) ?? live[0];
}

function isHeld(path: string): boolean {
  return (fs.statSync(path, { throwIfNoEntry: false })?.size ?? 0) >= HELD_BYTES;
}

function isAlive({ pid, start, boot }: LockOwner): boolean {
  const currentBoot = bootId();
  if (boot !== UNKNOWN && currentBoot !== UNKNOWN && boot !== currentBoot) return false;
  try {
    // Signal 0 only checks whether the process exists.
    process.kill(pid, 0);
  } catch (error) {
    if (systemErrorCode(error) === "ESRCH") return false;
  }
  const processStat = readProcessStat(pid);
  if (processStat === undefined) return true;
  return !processStat.hasExited && (start === UNKNOWN || start === processStat.start);
}

/**
 * Parses /proc/PID/stat, in which field 3 is the state and field 22 is the start time. Field 2 is
 * the program name in parentheses, and may itself contain spaces and parentheses.
 *
 *     4711 (node (x) y) S 1 4711 ...
 */
function readProcessStat(
  pid: number,
): { readonly start: string; readonly hasExited: boolean } | undefined {
  const stat = tryReadText(`/proc/${pid}/stat`);
  const fields = stat?.slice(stat.lastIndexOf(")") + 2).split(" ") ?? [];
  const state = fields[0];
  const start = fields[19];
  if (state === undefined || start === undefined) return undefined;
  return { start, hasExited: state === "Z" || state === "X" };
}

function thisProcess(): LockOwner {
  return {
    pid: process.pid,
    start: readProcessStat(process.pid)?.start ?? UNKNOWN,
    boot: bootId(),
  };
}

function bootId(): string {
  return tryReadText("/proc/sys/kernel/random/boot_id")?.trim() ?? UNKNOWN;
}

function lockFileName({ pid, start, boot }: LockOwner): string {
  return `.lock-${pid}-${start}-${boot}`;
}

function parseLockFileName(name: string): LockOwner {
  const [, pid, start, boot] = LOCK_NAME.exec(name)!;
  return { pid: Number(pid), start: start!, boot: boot! };
}

function tryReadText(path: string): string | undefined {
  try {
    return fs.readFileSync(path, "latin1");
  } catch {
    return undefined;
  }
}

function remove(path: string): void {
  fs.rmSync(path, { force: true });
}
