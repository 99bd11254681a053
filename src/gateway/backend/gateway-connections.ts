/** Tracks the connections of the HTTP or gRPC gateway: their number, memory and time. */
import type { Server as HttpServer, ServerResponse } from "node:http";
import type { Server, Socket } from "node:net";
import { FairLimit } from "../../net/auth/fair-limit.ts";
import { formatAddress } from "../../net/tcp/address.ts";
import { UNAUTHENTICATED, type UnauthenticatedEntry } from "../../net/tcp/unauthenticated-pool.ts";
import { createShare, createUnauthenticatedShare, type Share } from "../../net/time-slice.ts";
import { type BufferAccount, BufferLease } from "../../server/runtime/buffer-budget.ts";
import type { GatewayBackend } from "./gateway-backend.ts";

/** The approximate size of the objects that Node.js and the gateway allocate for a request. */
const REQUEST_OVERHEAD_BYTES = 8 * 1024;
/** The HTTP parser gets its input in pieces. See `pieceLength`. */
const PIECE_BYTES = { min: 512, max: 16 * 1024 };

type Endpoint = Pick<Socket, "remoteAddress" | "remotePort" | "localAddress">;

export class GatewayConnections {
  readonly backend: GatewayBackend;
  readonly authenticated: FairLimit<GatewayConnection>;
  /** Indexed by address, because HTTP/2 wraps each socket in a different object. */
  readonly #byAddress: Map<string, GatewayConnection> = new Map();
  readonly #byWrapper: WeakMap<Endpoint, GatewayConnection> = new WeakMap();

  /** A connection must authenticate within `timeoutMs`, and only then counts toward the maximum. */
  constructor(server: Server, backend: GatewayBackend, connectionsMax: number, timeoutMs: number) {
    this.backend = backend;
    this.authenticated = new FairLimit(connectionsMax, (connection) => connection.close());
    server.prependListener("connection", (socket) => {
      const address = addressOf(socket);
      const connection = new GatewayConnection(this, socket, timeoutMs);
      this.#byAddress.set(address, connection);
      // The connections of a local socket have no addresses.
      this.#byWrapper.set(socket, connection);
      socket.once("close", () => {
        if (this.#byAddress.get(address) === connection) this.#byAddress.delete(address);
      });
    });
  }

  /** Makes an HTTP/1.1 server parse the input of these connections only within the time slice. */
  paceParser(server: HttpServer): void {
    server.on("connection", (socket: Socket) => this.find(socket)?.paceParser());
  }

  /** Returns undefined if the connection has closed. */
  find(socket: Endpoint): GatewayConnection | undefined {
    let connection = this.#byWrapper.get(socket);
    if (connection !== undefined) return connection;
    connection = this.#byAddress.get(addressOf(socket));
    if (connection !== undefined) this.#byWrapper.set(socket, connection);
    return connection;
  }
}

export class GatewayConnection {
  /** The address of the client, as `host:port`. */
  readonly remote: string;
  isAuthenticated = false;
  share: Share = createUnauthenticatedShare();
  readonly #owner: GatewayConnections;
  readonly #socket: Socket;
  readonly #entry: UnauthenticatedEntry;
  #account: BufferAccount;
  /** The HTTP/1.1 requests that were parsed, but have not started. */
  #waitingRequests = 0;
  #isWaitingForSlice = false;

  constructor(owner: GatewayConnections, socket: Socket, timeoutMs: number) {
    this.remote = formatAddress({ host: socket.remoteAddress ?? "", port: socket.remotePort ?? 0 });
    this.#owner = owner;
    this.#socket = socket;
    this.#entry = UNAUTHENTICATED.addConnection(socket, timeoutMs);
    this.#account = this.#openAccount();
    socket.once("close", () => {
      this.#account.close();
      owner.authenticated.delete(this);
    });
  }

  get isOpen(): boolean {
    return !this.#socket.destroyed;
  }

  /** Records a request with valid credentials. Closes the connection if it gets no permit. */
  authenticate(tokenName: string | undefined): void {
    if (this.isAuthenticated || !this.isOpen) return;
    const { authenticated } = this.#owner;
    if (!authenticated.tryReserve(tokenName)) return this.close();
    authenticated.add(tokenName, this);
    this.isAuthenticated = true;
    this.share = createShare(tokenName);
    UNAUTHENTICATED.remove(this.#entry);
  }

  /** Gives an unauthenticated connection more time. It can still be evicted. */
  extendDeadline(timeoutMs: number): void {
    this.#entry.deadlineAt = performance.now() + timeoutMs;
  }

  /** Starts counting the memory of one request. */
  lease(): BufferLease {
    // The connection may be older than the node.
    if (this.#account.budget !== this.#owner.backend.buffers && this.isOpen) {
      this.#account.close();
      this.#account = this.#openAccount();
    }
    const lease = new BufferLease(this.#account);
    lease.add(REQUEST_OVERHEAD_BYTES);
    return lease;
  }

  close(): void {
    this.#socket.destroy();
  }

  /**
   * Calls `serve` within the time slice, once the earlier responses on the connection have been
   * sent. Pipelined HTTP/1.1 requests thus run one at a time, and a client that does not read holds
   * only one response.
   */
  whenFirstInLine(response: ServerResponse, serve: () => void): void {
    this.#waitingRequests++;
    const start = (): void =>
      this.share.run(() => {
        if (--this.#waitingRequests === 0) this.#socket.resume();
        if (this.isOpen) serve();
      });
    // Node.js emits the event while it is still assigning the socket.
    if (response.socket === null) response.once("socket", () => queueMicrotask(start));
    else start();
  }

  /**
   * Node.js would parse all that it has read, and create objects for thousands of pipelined
   * requests. This replaces its listener with one that stops while a request is waiting.
   */
  paceParser(): void {
    // Node.js sets `_paused` while its output is congested, and then accepts no input.
    const socket: Socket & { readonly _paused?: boolean } = this.#socket;
    const parse = socket.listeners("data").at(-1) as (piece: Buffer) => void;
    socket.off("data", parse).on("data", (chunk: Buffer) => {
      for (let rest = chunk; rest.length > 0 && socket.writable;) {
        if (this.#waitingRequests > 0 || socket._paused === true || !this.#hasTime()) {
          return socket.pause().unshift(rest);
        }
        const length = pieceLength(rest);
        parse(rest.subarray(0, length));
        rest = rest.subarray(length);
      }
    });
  }

  /** Returns false if the parser has to wait for a later slice. */
  #hasTime(): boolean {
    if (this.#isWaitingForSlice) return false;
    if (this.share.tryStart()) return true;
    this.#isWaitingForSlice = true;
    this.share.wait(() => {
      this.#isWaitingForSlice = false;
      this.#socket.resume();
    });
    return false;
  }

  #openAccount(): BufferAccount {
    return this.#owner.backend.buffers.open(() => this.close());
  }
}

/** A piece ends with the head of a request if possible. It thus has only a few requests. */
function pieceLength(input: Buffer): number {
  if (input.length <= PIECE_BYTES.min) return input.length;
  const longest = input.subarray(0, PIECE_BYTES.max);
  const headEnd = longest.indexOf("\r\n\r\n", PIECE_BYTES.min, "latin1");
  return headEnd < 0 ? longest.length : headEnd + 4;
}

function addressOf({ remoteAddress, remotePort, localAddress }: Endpoint): string {
  return `${remoteAddress} ${remotePort} ${localAddress}`;
}
