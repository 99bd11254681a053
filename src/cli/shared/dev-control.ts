/**
 * The control socket of a running `gramme dev`, through which other commands find and stop it.
 *
 *     client connects ──▶ dev sends its node addresses as one line
 *     client sends "stop" ──▶ dev stops its nodes, and then closes the connection
 *
 * The socket is named after the base port, and is in a directory that only this user can access.
 * Unlike a pid file, it cannot refer to an unrelated process after a crash or a reboot.
 */
import { once } from "node:events";
import { lstatSync, mkdirSync, rmSync } from "node:fs";
import { connect, createServer, type Server, type Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { CommandError, EXIT } from "./exit-codes.ts";

export const DEV_HOST = "127.0.0.1";
const STOP = "stop";
const QUERY_TIMEOUT_MS = 2_000;
/** The kernel limits the path of a socket, and Node.js may silently truncate a longer one. */
const SOCKET_PATH_BYTES_MAX = 100;
const IS_WINDOWS = process.platform === "win32";

export class DevControl {
  /** Resolves when a client requests a stop. */
  readonly stopRequested: Promise<void>;
  readonly #server: Server;
  readonly #sockets: Set<Socket> = new Set();

  static async listen(basePort: number, addresses: () => readonly string[]): Promise<DevControl> {
    await prepareDevFiles(basePort);
    const control = new DevControl(addresses);
    const path = socketPath(basePort);
    try {
      // A cluster that was killed leaves its socket behind.
      if (!IS_WINDOWS) rmSync(path, { force: true });
      await once(control.#server.listen(path), "listening");
    } catch (error) {
      throw directoryFailure((error as Error).message);
    }
    return control;
  }

  private constructor(addresses: () => readonly string[]) {
    this.#server = createServer((socket) => {
      this.#sockets.add(socket);
      socket.on("error", () => {}).on("close", () => this.#sockets.delete(socket));
      socket.write(`${addresses().join(",")}\n`);
    });
    this.stopRequested = new Promise((resolve) => {
      this.#server.on("connection", (socket) => {
        socket.on("data", (data) => {
          if (data.toString() === STOP) resolve();
        });
      });
    });
  }

  /** Call this after the nodes have exited, because `stopDevCluster` then returns. */
  close(): void {
    this.#server.close();
    for (const socket of this.#sockets) socket.destroy();
  }
}

/** Creates the private directory. Throws if a cluster with this base port is running. */
export async function prepareDevFiles(basePort: number): Promise<void> {
  try {
    mkdirSync(directory(), { recursive: true, mode: 0o700 });
  } catch (error) {
    throw directoryFailure((error as Error).message);
  }
  const problem = findDirectoryProblem();
  if (problem !== undefined) throw directoryFailure(problem);
  const socket = await connectToDev(basePort);
  if (socket === undefined) return;
  socket.destroy();
  throw new CommandError(
    EXIT.usage,
    `a development cluster with base port ${basePort} is already running`,
    `stop it with gramme dev --stop --base-port ${basePort}, or choose another --base-port`,
  );
}

export function devLogPath(basePort: number): string {
  return join(directory(), `dev-${basePort}.log`);
}

/** Returns the other nodes of the running development cluster whose first node has this address. */
export async function findDevPeers(address: string): Promise<readonly string[]> {
  const [host, port] = address.split(":");
  const socket = host === DEV_HOST ? await connectToDev(Number(port)) : undefined;
  if (socket === undefined) return [];
  let text = "";
  socket.setTimeout(QUERY_TIMEOUT_MS, () => socket.destroy());
  socket.setEncoding("utf8").on("data", (part: string) => {
    text += part;
    if (text.endsWith("\n")) socket.destroy();
  });
  await new Promise((resolve) => socket.once("close", resolve));
  return text.endsWith("\n") ? text.trim().split(",").slice(1) : [];
}

/** Resolves when the nodes have exited. Returns false if no such cluster is running. */
export async function stopDevCluster(basePort: number, timeoutMs: number): Promise<boolean> {
  const socket = await connectToDev(basePort);
  if (socket === undefined) return false;
  socket.resume().write(STOP);
  await new Promise((resolve, reject) => {
    socket.once("close", resolve).setTimeout(timeoutMs, () => {
      const problem = `the development cluster with base port ${basePort} has not stopped`;
      reject(new CommandError(EXIT.unavailable, problem, "resume gramme dev if it is suspended"));
      socket.destroy();
    });
  });
  return true;
}

async function connectToDev(basePort: number): Promise<Socket | undefined> {
  if (findDirectoryProblem() !== undefined) return undefined;
  const socket = connect(socketPath(basePort)).on("error", () => {});
  return once(socket, "connect").then(
    () => socket,
    () => undefined,
  );
}

function directory(): string {
  return join(tmpdir(), `gramme-${process.getuid?.() ?? "dev"}`);
}

function socketPath(basePort: number): string {
  const path = join(directory(), `dev-${basePort}.sock`);
  return IS_WINDOWS ? join("\\\\?\\pipe", path) : path;
}

function findDirectoryProblem(): string | undefined {
  if (IS_WINDOWS) return undefined;
  if (Buffer.byteLength(socketPath(65_535)) > SOCKET_PATH_BYTES_MAX) return "its path is too long";
  try {
    const stats = lstatSync(directory());
    const isOwn = stats.isDirectory() && stats.uid === process.getuid!();
    return isOwn && (stats.mode & 0o077) === 0 ? undefined : "other users can access it";
  } catch (error) {
    return (error as Error).message;
  }
}

function directoryFailure(problem: string): CommandError {
  const message = `cannot create the control socket in ${directory()}: ${problem}`;
  return new CommandError(EXIT.storage, message, "set TMPDIR to another directory");
}
