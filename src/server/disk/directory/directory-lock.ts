/**
 * Restricts a data directory to one process at a time. Two processes appending to the same files
 * would corrupt them. The kernel holds the lock, so it ends with the process, survives a pause, and
 * works between containers that share a volume. It does not work between machines.
 *
 * Node.js has no `flock`. On macOS, the BSDs and Windows, a flag of `open` takes an exclusive lock
 * on the file `.lock`. On Linux, the lock is a listening Unix socket in the directory:
 *
 *     .lock-mjmv3k1c-4711-9f2b1f0a      creation time, pid, random number
 *
 * A process publishes its own socket and then connects to all others. A socket that rejects the
 * connection has no process any more and is deleted. Because every process publishes before it
 * lists, the later of two concurrent processes sees the earlier one. Names are never reused, so
 * deleting a stale socket cannot delete a newer one. If two processes see each other, the one with
 * the lower name waits for the other to back off.
 */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import * as fs from "node:fs";
import { connect, createServer } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import {
  DirectoryError,
  DirectoryLockedError,
  errorMessage,
  systemErrorCode,
} from "./directory-error.ts";

export interface DirectoryLock {
  /** Calling it again has no effect. */
  release(): void;
}

/** The `open` flags that take an exclusive lock. Node.js passes them on but does not name them. */
const BSD_LOCK_FLAGS: number = 0x20 | fs.constants.O_NONBLOCK;
const OPEN_LOCK_FLAGS: Partial<Record<NodeJS.Platform, number>> = {
  darwin: BSD_LOCK_FLAGS,
  freebsd: BSD_LOCK_FLAGS,
  netbsd: BSD_LOCK_FLAGS,
  openbsd: BSD_LOCK_FLAGS,
  win32: 0x1000_0000,
};

const SOCKET_NAME = /^\.lock-[0-9a-z]+-(\d+)-[0-9a-f]{8}(\.new)?$/;
const UNPUBLISHED = ".new";
/** The kernel limits the path of a socket, and Node.js may silently truncate a longer one. */
export const SOCKET_PATH_BYTES_MAX = 100;
/** The results of `bind` on a file system that cannot hold a socket. */
const NO_SOCKETS: ReadonlySet<string> = new Set(["EPERM", "ENOTSUP", "ENOSYS", "EINVAL"]);
const WAIT_MS = 10;
const WAITS_MAX = 100;

/** This process's sockets and lock files. A pid is no proof, because containers reuse pids. */
const ownNames = new Set<string>();

/**
 * Locks an existing directory. Rejects with a DirectoryLockedError or another DirectoryError. In
 * read-only mode on a read-only file system, it only checks that no process holds the lock.
 */
export async function lockDirectory(
  directory: string,
  mode: "read-write" | "read-only" = "read-write",
): Promise<DirectoryLock> {
  const flags = OPEN_LOCK_FLAGS[process.platform];
  try {
    try {
      return flags === undefined ? await lockWithSocket(directory) : lockWithFile(directory, flags);
    } catch (error) {
      if (mode === "read-write" || systemErrorCode(error) !== "EROFS") throw error;
    }
    for (const name of socketNames(directory)) {
      if (await isListening(directory, name)) throw lockedError(directory, name);
    }
    return { release: () => {} };
  } catch (error) {
    throw error instanceof DirectoryError ? error : DirectoryError.of(directory, "lock it", error);
  }
}

function lockWithFile(directory: string, flags: number): DirectoryLock {
  const { O_CREAT, O_RDWR } = fs.constants;
  const path = join(directory, ".lock");
  let descriptor: number | undefined;
  try {
    descriptor = fs.openSync(path, O_CREAT | O_RDWR | flags, 0o600);
  } catch (error) {
    const code = systemErrorCode(error);
    if (code !== "EAGAIN" && code !== "EBUSY") throw error;
    const holder = ownNames.has(path) ? `this process (${process.pid})` : "another node";
    throw new DirectoryLockedError(directory, holder);
  }
  ownNames.add(path);
  return {
    release() {
      if (descriptor === undefined) return;
      ownNames.delete(path);
      fs.closeSync(descriptor);
      descriptor = undefined;
    },
  };
}

async function lockWithSocket(directory: string): Promise<DirectoryLock> {
  const name = `.lock-${Date.now().toString(36)}-${process.pid}-${randomBytes(4).toString("hex")}`;
  const lock = await publishSocket(directory, name);
  if (lock === undefined) return lockWithSocket(directory);
  try {
    for (let waits = 0; ; waits++) {
      const other = await findOther(directory, name);
      if (other === undefined) return lock;
      if (other < name || waits === WAITS_MAX) throw lockedError(directory, other);
      await sleep(WAIT_MS);
    }
  } catch (error) {
    lock.release();
    throw error;
  }
}

/**
 * A socket looks stale between `bind` and `listen`, so it gets its final name only afterward.
 * Returns undefined if another process deleted it in that interval.
 */
async function publishSocket(directory: string, name: string): Promise<DirectoryLock | undefined> {
  const path = join(directory, name);
  const server = createServer((socket) => socket.destroy()).unref();
  try {
    await withSocketPath(directory, name + UNPUBLISHED, (socketPath) => {
      return once(server.listen({ path: socketPath, exclusive: true }), "listening");
    });
  } catch (error) {
    if (!NO_SOCKETS.has(systemErrorCode(error) ?? "")) throw error;
    const problem = `could not create the Unix socket that locks it (${errorMessage(error)})`;
    const remedy = "use a local file system that supports sockets, such as ext4 or XFS";
    throw new DirectoryError(directory, problem, remedy, error);
  }
  // A failed accept does not affect the lock.
  server.on("error", () => {});
  try {
    // A process of another user needs write permission to test the socket.
    fs.chmodSync(path + UNPUBLISHED, 0o666);
    fs.renameSync(path + UNPUBLISHED, path);
  } catch (error) {
    server.close();
    if (systemErrorCode(error) === "ENOENT") return undefined;
    throw error;
  }
  ownNames.add(name);
  return {
    release() {
      if (!ownNames.delete(name)) return;
      server.close();
      removeStale(path);
    },
  };
}

/** Deletes stale sockets, and returns the lowest name of another published, listening socket. */
async function findOther(directory: string, own: string): Promise<string | undefined> {
  for (const name of socketNames(directory)) {
    if (name === own) continue;
    if (name.endsWith(UNPUBLISHED)) {
      // Its process has yet to list the directory, and will find our socket.
      const isLive = await isListening(directory, name).catch(() => true);
      if (!isLive) removeStale(join(directory, name));
    } else if (await isListening(directory, name)) return name;
    else removeStale(join(directory, name));
  }
  return undefined;
}

function socketNames(directory: string): readonly string[] {
  return fs
    .readdirSync(directory)
    .filter((name) => SOCKET_NAME.test(name))
    .sort();
}

/** Rejects if the result is unknown, because a guess could admit a second process. */
function isListening(directory: string, name: string): Promise<boolean> {
  return withSocketPath(directory, name, async (path) => {
    const socket = connect({ path });
    try {
      await once(socket, "connect");
      return true;
    } catch (error) {
      const code = systemErrorCode(error);
      // EAGAIN means that the backlog of a paused process is full.
      if (code === "EAGAIN" || code === "ECONNRESET") return true;
      if (code === "ECONNREFUSED") return false;
      if (!fs.existsSync(join(directory, name))) return false;
      throw error;
    } finally {
      socket.destroy();
    }
  });
}

/** Calls `use` with a path that is short enough for a socket, however long the directory's is. */
export async function withSocketPath<T>(
  directory: string,
  name: string,
  use: (path: string) => Promise<T>,
): Promise<T> {
  const path = join(directory, name);
  if (Buffer.byteLength(path) <= SOCKET_PATH_BYTES_MAX) return use(path);
  const descriptor = fs.openSync(directory, "r");
  try {
    const alias = `/proc/self/fd/${descriptor}`;
    if (fs.existsSync(alias)) return await use(join(alias, name));
    const problem = "its path is too long for the Unix socket that locks it";
    throw new DirectoryError(directory, problem, "mount /proc, or use a shorter path");
  } finally {
    fs.closeSync(descriptor);
  }
}

function lockedError(directory: string, name: string): DirectoryLockedError {
  const pid = SOCKET_NAME.exec(name)![1]!;
  const holder = ownNames.has(name)
    ? `this process (${pid})`
    : `process ${pid}, which may be in another container`;
  return new DirectoryLockedError(directory, holder);
}

function removeStale(path: string): void {
  try {
    fs.unlinkSync(path);
  } catch {
    // A socket without a listener locks nothing, so it may stay.
  }
}
