/**
 * The local socket, through which other processes reach the embedded node of a data directory.
 *
 *     DIR/.access            the ID of the socket, two random keys, and the options of the store
 *     DIR/.socket-9f2b1f0a   the socket, or a named pipe on Windows
 *
 *     caller ── its key, and one byte for the protocol ──▶ node
 *            ◀───────────────────────────── its key ──────
 *
 * Only the user of the node can read the file or connect to the socket. Named pipes have no such
 * permissions, and anyone can take the name of a pipe that has closed, so both sides also show a
 * key from the file. Each boot has its own ID and keys. Only the holder of the lock publishes them.
 */
import { hash, randomBytes, timingSafeEqual } from "node:crypto";
import { once } from "node:events";
import * as fs from "node:fs";
import { createServer, Socket } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import * as v from "valibot";
import { DirectoryError, isDiskFull, systemErrorCode } from "../disk/directory/directory-error.ts";
import { SOCKET_PATH_BYTES_MAX, withSocketPath } from "../disk/directory/directory-lock.ts";

const PROTOCOLS = ["native", "http"] as const;
export type LocalProtocol = (typeof PROTOCOLS)[number];

export interface LocalAccess {
  readonly id: string;
  readonly callerKey: string;
  readonly nodeKey: string;
  readonly pid: number;
  readonly options: Readonly<Record<string, unknown>>;
}

const FILE = ".access";
const KEY_LENGTH = 32;
const KEY = v.pipe(v.string(), v.hexadecimal(), v.length(KEY_LENGTH));
const ACCESS = v.pipe(
  v.string(),
  v.parseJson(),
  v.object({
    id: v.pipe(v.string(), v.hexadecimal()),
    callerKey: KEY,
    nodeKey: KEY,
    pid: v.number(),
    options: v.record(v.string(), v.unknown()),
  }),
);
/** The other side runs application code, which can block it for a long time. */
export const LOCAL_TIMEOUT_MS = 60_000;
/** The results of `connect` while no node accepts connections. */
const NOT_LISTENING = new Set(["ENOENT", "ECONNREFUSED", "ECONNRESET", "ENOTSOCK", "EAGAIN"]);

/** Whether an embedded node has used the directory last, so that its holder will open a socket. */
export function hasAccessFile(directory: string): boolean {
  return fs.existsSync(join(directory, FILE));
}

/** Announces the socket of a new directory, before its node has started. */
export function createAccessFile(directory: string): void {
  fs.appendFileSync(join(directory, FILE), "", { mode: 0o600 });
}

/** Deletes the file, and the socket that a killed node has left. It requires the lock. */
export function removeLocalSocket(directory: string): void {
  removeStaleSocket(directory);
  fs.rmSync(join(directory, FILE), { force: true });
}

/** Returns what the latest node has published, unless that node was run by another user. */
export function readAccess(directory: string): LocalAccess | "forbidden" | undefined {
  try {
    const parsed = v.safeParse(ACCESS, fs.readFileSync(join(directory, FILE), "utf8"));
    return parsed.success ? parsed.output : undefined;
  } catch (error) {
    const code = systemErrorCode(error);
    if (code === "ENOENT") return undefined;
    if (code === "EACCES") return "forbidden";
    throw DirectoryError.of(directory, `read ${FILE}`, error);
  }
}

/**
 * Opens the socket, and returns a function that closes it. Neither the socket nor its connections
 * keep the process alive. `directory` is a real path, and the caller holds its lock.
 */
export async function listenLocally(
  directory: string,
  options: LocalAccess["options"],
  serve: (protocol: LocalProtocol, socket: Socket) => void,
): Promise<() => void> {
  const [id, callerKey, nodeKey] = [randomHex(8), randomHex(KEY_LENGTH), randomHex(KEY_LENGTH)];
  const accept = async (socket: Socket): Promise<void> => {
    const bytes = await readBytes(socket, KEY_LENGTH + 1);
    const protocol = startsWithKey(bytes, callerKey) ? PROTOCOLS[bytes![KEY_LENGTH]!] : undefined;
    if (protocol === undefined || !server.listening) return void socket.destroy();
    socket.write(nodeKey);
    serve(protocol, socket);
  };
  const server = createServer((socket) => void accept(socket.unref())).unref();
  const close = (): void => {
    server.close();
    removeSocket(directory, id);
  };
  try {
    removeStaleSocket(directory);
    writeAccess(directory, { id, callerKey, nodeKey, pid: process.pid, options });
    await withPath(directory, id, async (path) => {
      await once(server.listen({ path, exclusive: true }), "listening");
      if (process.platform !== "win32") fs.chmodSync(path, 0o600);
    });
  } catch (error) {
    close();
    // A store must open on a full disk, because deletes are the way to free space.
    if (!isDiskFull(error)) throw DirectoryError.of(directory, "open its local socket", error);
  }
  // A later accept may succeed.
  server.on("error", () => {});
  return close;
}

/** Returns undefined if the node of `access` does not accept connections. */
export async function connectLocally(
  directory: string,
  { id, callerKey, nodeKey }: LocalAccess,
  protocol: LocalProtocol,
): Promise<Socket | undefined> {
  const socket = new CallerSocket();
  try {
    await withPath(directory, id, (path) => once(socket.connect({ path }), "connect"));
  } catch (error) {
    if (NOT_LISTENING.has(systemErrorCode(error) ?? "")) return undefined;
    throw DirectoryError.of(directory, "connect to its local socket", error);
  }
  socket.write(callerKey + String.fromCharCode(PROTOCOLS.indexOf(protocol)));
  if (startsWithKey(await readBytes(socket, KEY_LENGTH), nodeKey)) return socket;
  socket.destroy();
  return undefined;
}

/**
 * Keeps reading after a write has failed. A plain socket would close then, and discard the last
 * responses of a node whose process has exited.
 */
class CallerSocket extends Socket {
  constructor() {
    super();
    this.once("end", () => this.destroy());
  }

  override _write(chunk: unknown, encoding: BufferEncoding, done: () => void): void {
    super._write(chunk, encoding, (error) => {
      if (error) Object.assign(this, { writable: false });
      else done();
    });
  }
}

function writeAccess(directory: string, access: LocalAccess): void {
  const draft = join(directory, `${FILE}.new`);
  fs.rmSync(draft, { force: true });
  fs.writeFileSync(draft, JSON.stringify(access), { mode: 0o600, flag: "wx" });
  fs.renameSync(draft, join(directory, FILE));
}

/** Returns the path of a socket that cannot be in the directory. A copy of it gets another path. */
function outsidePath(directory: string, id: string): string | undefined {
  const name = `gramme-${hash("sha256", id + directory, "hex").slice(0, 24)}`;
  if (process.platform === "win32") return `\\\\.\\pipe\\${name}`;
  const fits = Buffer.byteLength(join(directory, socketName(id))) <= SOCKET_PATH_BYTES_MAX;
  return fits || process.platform === "linux" ? undefined : join(tmpdir(), name);
}

function socketName(id: string): string {
  return `.socket-${id}`;
}

function withPath<T>(directory: string, id: string, use: (path: string) => Promise<T>): Promise<T> {
  const path = outsidePath(directory, id);
  return path === undefined ? withSocketPath(directory, socketName(id), use) : use(path);
}

function removeStaleSocket(directory: string): void {
  const access = readAccess(directory);
  if (typeof access === "object") removeSocket(directory, access.id);
}

function removeSocket(directory: string, id: string): void {
  try {
    fs.unlinkSync(outsidePath(directory, id) ?? join(directory, socketName(id)));
  } catch {
    // A socket without a listener does no harm.
  }
}

/** Reads no further than `length`. Returns undefined if the connection closes or times out. */
function readBytes(socket: Socket, length: number): Promise<Buffer | undefined> {
  return new Promise((resolve) => {
    const timer = setTimeout(() => socket.destroy(), LOCAL_TIMEOUT_MS).unref();
    const finish = (bytes?: Buffer): void => {
      clearTimeout(timer);
      socket.off("readable", onReadable).off("close", onClose);
      resolve(bytes?.length === length ? bytes : undefined);
    };
    const onReadable = (): void => {
      const bytes = socket.read(length) as Buffer | null;
      if (bytes !== null) finish(bytes);
    };
    const onClose = (): void => finish();
    socket.on("readable", onReadable).on("close", onClose);
    socket.on("error", () => {});
  });
}

function startsWithKey(bytes: Buffer | undefined, key: string): boolean {
  return bytes !== undefined && timingSafeEqual(bytes.subarray(0, KEY_LENGTH), Buffer.from(key));
}

function randomHex(length: number): string {
  return randomBytes(length / 2).toString("hex");
}
