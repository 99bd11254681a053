/**
 * Reaches the embedded store of a data directory, in whichever process it runs.
 *
 *     connect to the local socket ─▶ no node ─▶ lock the directory and start the node
 *          ▲                                        │ another process has the lock
 *          └──────────────── wait ◀─────────────────┘
 *
 * The same steps run when a call finds its connection closed, so that a process takes the directory
 * over from one that has ended. A worker thread or a second copy of the package acts like another
 * process. No objects pass between copies, which may be of different versions.
 */
import type { Socket } from "node:net";
import { setTimeout as sleep } from "node:timers/promises";
import { RemoteClient } from "../client/remote/remote-client.ts";
import { ConnectError } from "../client/remote/connect-error.ts";
import type { HttpGateway } from "../gateway/http/http-gateway.ts";
import {
  fromSharedOptions,
  rejectConflicts,
  type SharedOptions,
  type StoreSettings,
  toSharedOptions,
} from "../server/config/shared-options.ts";
import { hasIdentityFile } from "../server/disk/directory/data-directory.ts";
import { DirectoryError, DirectoryLockedError } from "../server/disk/directory/directory-error.ts";
import { inodeOf } from "../server/disk/directory/ensure-directory.ts";
import { storedEngines } from "../server/disk/stored-engines.ts";
import { type StandaloneNode, startStandaloneNode } from "../server/lifecycle/standalone-node.ts";
import type { NodeEvent } from "../server/runtime/events.ts";
import {
  connectLocally,
  createAccessFile,
  hasAccessFile,
  LOCAL_TIMEOUT_MS,
  type LocalAccess,
  type LocalProtocol,
  readAccess,
} from "../server/transport/local-socket.ts";
import type { LocalHttp } from "../server/transport/standalone-transport.ts";

export interface DirectoryDelegate {
  /** Throws if this process must not run a node with these options. */
  checkStart?(options: SharedOptions): void;
  onEvent?(event: NodeEvent): void;
  onFatal(error: unknown): void;
}

const RETRY_MS = 25;
/** How long to wait for a holder of the lock that has not announced a local socket. */
const UNANNOUNCED_WAIT_MS = 2_000;
/** The highest limit of a client. The node applies its own. */
const VALUE_BYTES_MAX = 64 * 1024 * 1024;

export class SharedDirectory {
  readonly path: string;
  /** Set once this process runs the node. */
  node: StandaloneNode | undefined = undefined;
  /** The process that runs the node, as far as it is known, and the options of the node. */
  holder: Pick<LocalAccess, "pid" | "options"> | undefined = undefined;
  readonly #settings: StoreSettings | undefined;
  readonly #delegate: DirectoryDelegate;
  readonly #inode: bigint | undefined;
  #starting: Promise<void> | undefined = undefined;
  #isClosed = false;

  /** `path` is a real path. Without `settings`, the store keeps the options that it last had. */
  constructor(path: string, settings: StoreSettings | undefined, delegate: DirectoryDelegate) {
    this.path = path;
    this.#settings = settings;
    this.#delegate = delegate;
    this.#inode = inodeOf(path);
  }

  /** Whether the store that this process has reached was deleted or replaced since. */
  get isGone(): boolean {
    if (this.holder === undefined) return false;
    return inodeOf(this.path) !== this.#inode || !hasIdentityFile(this.path);
  }

  /** Returns a client, or undefined if this process has started the node. */
  async open(): Promise<RemoteClient | undefined> {
    if (!hasIdentityFile(this.path)) createAccessFile(this.path);
    const socket = await this.#reach("native");
    return socket && this.createClient(socket);
  }

  /** Returns a client that follows the node from process to process. Close it before `close`. */
  async createClient(first?: Socket): Promise<RemoteClient> {
    const unused = [first ?? (await this.connect("native"))];
    try {
      return await RemoteClient.connectLocally(async () => unused.pop() ?? this.connect("native"), {
        connectTimeoutMs: LOCAL_TIMEOUT_MS,
        handshakeTimeoutMs: LOCAL_TIMEOUT_MS,
        requestTimeoutMs: LOCAL_TIMEOUT_MS,
        valueBytesMax: VALUE_BYTES_MAX,
      });
    } catch (error) {
      if (!(error instanceof ConnectError)) throw error;
      // The node has stopped during the handshake.
      if (error.code === "UNAVAILABLE") return this.createClient();
      const problem = `its store refused the connection (${error.attempts[0]!.reason})`;
      throw new DirectoryError(this.path, problem, "use one version of Gramme in all processes");
    }
  }

  /** Connects to the node, and starts it in this process if no other process runs it. */
  async connect(protocol: LocalProtocol): Promise<Socket> {
    const socket = (await this.#reach(protocol)) ?? (await this.#dial(protocol));
    if (socket !== undefined) return socket;
    const remedy = "check the disk and its free space, and open the store again";
    throw new DirectoryError(this.path, "its node does not accept connections", remedy);
  }

  /** Stops the node if this process runs it. */
  async close(): Promise<void> {
    this.#isClosed = true;
    await this.#starting?.catch(() => {});
    await this.node?.host.close();
  }

  /** Returns a connection to the node, or undefined if this process runs it. */
  async #reach(protocol: LocalProtocol): Promise<Socket | undefined> {
    const startedAt = performance.now();
    while (this.node === undefined) {
      if (this.isGone) {
        const problem = "it was deleted or replaced while it was in use";
        throw new DirectoryError(this.path, problem, "open the store again");
      }
      const socket = await this.#dial(protocol);
      if (socket !== undefined || this.#isClosed) return socket;
      try {
        await (this.#starting ??= this.#start());
      } catch (error) {
        this.#starting = undefined;
        if (!(error instanceof DirectoryLockedError)) throw error;
        this.#checkWait(error.holder, performance.now() - startedAt);
        await sleep(RETRY_MS * (1 + Math.random()));
      }
    }
    return undefined;
  }

  /** Throws unless the holder of the lock may still open its socket or release the lock. */
  #checkWait(holder: string, waitedMs: number): void {
    const fail = (problem: string, remedy: string): never => {
      throw new DirectoryError(this.path, `it is in use by ${holder}, ${problem}`, remedy);
    };
    if (readAccess(this.path) === "forbidden") {
      fail("and only the user of that process can share it", "run this process as that user");
    }
    if (!hasAccessFile(this.path) && waitedMs > UNANNOUNCED_WAIT_MS) {
      const remedy = "connect to the address of that node, with open({ cluster }) or --node";
      fail("and not as an embedded store", remedy);
    }
    if (waitedMs > LOCAL_TIMEOUT_MS) {
      fail("and its local socket does not respond", "wait for that process, or stop it");
    }
  }

  async #dial(protocol: LocalProtocol): Promise<Socket | undefined> {
    const access = readAccess(this.path);
    if (typeof access !== "object") return undefined;
    const socket = await connectLocally(this.path, access, protocol);
    if (socket === undefined) return undefined;
    try {
      if (this.#settings) rejectConflicts(this.path, toSharedOptions(this.#settings), access);
    } catch (error) {
      socket.destroy();
      throw error;
    }
    this.holder = access;
    return socket;
  }

  async #start(): Promise<void> {
    const settings = this.#nextSettings();
    const options = toSharedOptions(settings);
    const delegate = this.#delegate;
    delegate.checkStart?.(options);
    const node = await startStandaloneNode({
      ...settings,
      dataDir: this.path,
      onEvent: (event) => delegate.onEvent?.(event),
      onFatal: (error) => delegate.onFatal(error),
    });
    try {
      await node.transport.listen(this.path, options, lazyHttp(node));
    } catch (error) {
      await node.host.close();
      throw error;
    }
    this.node = node;
    this.holder = { pid: process.pid, options };
  }

  /** A process that takes over keeps the options, because other processes may rely on them. */
  #nextSettings(): StoreSettings {
    if (this.#settings === undefined) {
      const access = readAccess(this.path);
      const options = typeof access === "object" ? access.options : {};
      // `gramme convert` may have changed the engine to one that the options do not suit.
      const [engine] = storedEngines(this.path);
      return fromSharedOptions(
        options["storage.engine"] === engine ? options : { "storage.engine": engine },
      );
    }
    if (this.holder === undefined) return this.#settings;
    const engine = this.#settings.storage?.engine;
    return fromSharedOptions({ ...this.holder.options, "storage.engine": engine });
  }
}

/** Loads the HTTP gateway when the console first connects. */
function lazyHttp(node: StandaloneNode): LocalHttp {
  let gateway: Promise<HttpGateway> | undefined;
  return {
    accept(socket) {
      gateway ??= import("../gateway/http/http-gateway.ts").then((module) => {
        return module.HttpGateway.withoutPort(node, node.valueBytesMax);
      });
      gateway.then(
        (http) => http.accept(socket),
        () => socket.destroy(),
      );
    },
    close: () => void gateway?.then((http) => http.close()).catch(() => {}),
  };
}
