/**
 * Serves calls on connections, whoever listens for those: a door of its own, or one that lets in
 * others too.
 *
 *     connection ─▶ HTTP/2   ─▶ Get, Put, Delete by gRPC ─▶ hot-calls.ts ─┐
 *                            ─▶ all else ─────────────────┐               ├─▶ services ─▶ node
 *                ─▶ HTTP/1.1 ─▶ gRPC-Web, Connect ────────┴─▶ connect ────┘
 */
import {
  createServer as createHttp,
  type IncomingMessage,
  type Server as HttpServer,
  type ServerResponse,
} from "node:http";
import {
  createServer as createHttp2,
  type Http2Server,
  Http2ServerRequest,
  Http2ServerResponse,
  type ServerHttp2Session,
} from "node:http2";
import type { Socket } from "node:net";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import { parseAddress } from "../../net/tcp/address.ts";
import { isLoopback } from "../../net/tcp/loopback.ts";
import type { Authenticator } from "../auth/authenticator.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import { authInterceptor } from "./call-auth.ts";
import { errorInterceptor } from "./error-status.ts";
import { writeDelete, writeGet, writePut } from "./fast-path-encoder.ts";
import { FastPath } from "./fast-path.ts";
import { KV } from "./generated/gramme/v1/kv_pb.ts";
import type { GrpcLimits } from "./grpc-limits.ts";
import { KvService } from "./kv-service.ts";
import { registerServices } from "./services.ts";

type Handle = ReturnType<typeof connectNodeAdapter>;

interface CallDeps {
  readonly backend: GatewayBackend;
  readonly limits: GrpcLimits;
  readonly authenticator: Authenticator;
  /** Nobody but this machine is let in. */
  readonly isLocal: boolean;
  readonly onBug: (error: unknown) => void;
}

/** What a client may send before it is told to go on: with the usual 64 KiB large values crawl. */
const STREAM_WINDOW_BYTES = 1024 * 1024;
const SESSION_WINDOW_BYTES = 8 * STREAM_WINDOW_BYTES;
/** Of one connection, with the answers that it has not taken yet. */
const SESSION_MEMORY_MB = 128;
const KEEP_ALIVE_MS = 60_000;
const IDLE_MS = 120_000;
/** On the long way a message is read before its token is looked at. */
const UNAUTHENTICATED_BYTES_MAX = 4_096;
const MISDIRECTED = 421;

export class GrpcCallHandler {
  readonly #deps: CallDeps;
  readonly #fastPath: FastPath;
  readonly #handle: Handle;
  readonly #http2: Http2Server;
  readonly #http: HttpServer;
  readonly #sessions: Set<ServerHttp2Session> = new Set();
  /** Connections without a call: they are no reason to stay open. */
  readonly #idleSockets: Set<Socket> = new Set();

  constructor(deps: CallDeps) {
    const { backend, authenticator, limits, onBug } = deps;
    const { messageBytesMax, callsMax } = limits;
    const kv = new KvService(backend);
    this.#deps = deps;
    this.#fastPath = new FastPath(deps)
      .add(KV.method.get, kv.get, writeGet)
      .add(KV.method.put, kv.put, writePut)
      .add(KV.method.delete, kv.delete, writeDelete);
    const createHandler = (readMaxBytes: number): Handle =>
      connectNodeAdapter({
        routes: (router) => registerServices(router, backend, kv),
        interceptors: [errorInterceptor(onBug), authInterceptor(authenticator)],
        readMaxBytes,
      });
    const [authenticatedHandler, anonymousHandler] = [
      createHandler(messageBytesMax),
      createHandler(UNAUTHENTICATED_BYTES_MAX),
    ];
    this.#handle = (request, response) => {
      (authenticator.isUnauthenticated(request.headers.authorization)
        ? anonymousHandler
        : authenticatedHandler)(request, response);
    };
    this.#http2 = createHttp2({
      maxSessionMemory: SESSION_MEMORY_MB,
      settings: { maxConcurrentStreams: callsMax, initialWindowSize: STREAM_WINDOW_BYTES },
    });
    this.#http2.on("session", (session) => this.#onSession(session));
    this.#http2.on("sessionError", () => {});
    this.#http2.on("stream", (stream, headers) => {
      if (this.#fastPath.serve(stream, headers)) return;
      const request = new Http2ServerRequest(stream, headers, {}, []);
      this.#handle(request, new Http2ServerResponse(stream));
    });
    this.#http = createHttp((request, response) => this.#onRequest(request, response));
    this.#http.setTimeout(IDLE_MS);
  }

  /** A connection on which nothing was read yet. */
  accept(socket: Socket): void {
    this.#idleSockets.add(socket);
    socket.once("close", () => this.#idleSockets.delete(socket));
    socket.on("error", () => {});
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    const onTimeout = (): void => void socket.destroy();
    socket.setTimeout(this.#deps.limits.handshakeTimeoutMs, onTimeout);
    detectHttpVersion(socket, (isHttp2) => {
      socket.setTimeout(0).off("timeout", onTimeout);
      if (!isHttp2) {
        this.#http.emit("connection", socket);
        return socket.resume();
      }
      this.#idleSockets.delete(socket);
      return this.#http2.emit("connection", socket);
    });
  }

  /** Each connection ends with the last of its calls. */
  drain(): void {
    for (const session of this.#sessions) session.close();
    for (const socket of this.#idleSockets) socket.destroy();
  }

  #onSession(session: ServerHttp2Session): void {
    this.#sessions.add(session);
    session.once("close", () => this.#sessions.delete(session));
    session.setLocalWindowSize(SESSION_WINDOW_BYTES);
  }

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    const { isLocal, backend } = this.#deps;
    this.#idleSockets.delete(socket);
    response.once("close", () => {
      if (backend.readiness.leaving.aborted) socket.end();
      else if (!socket.destroyed) this.#idleSockets.add(socket);
    });
    if (!isLocal || isLocalHostHeader(request.headers.host)) return this.#handle(request, response);
    response.writeHead(MISDIRECTED).end();
  }
}

/**
 * A page in a browser of this machine could give a name of its own our address, and would then be
 * let in. Names of this machine it cannot have. Browsers speak HTTP/2 only with TLS, and no
 * certificate of a node is for such a name.
 */
function isLocalHostHeader(host = "localhost"): boolean {
  const address = parseAddress(/:[0-9]+$/.test(host) ? host : `${host}:80`);
  return !("problem" in address) && isLoopback(address.host);
}

/**
 * Which HTTP a new connection speaks: gRPC needs HTTP/2, browsers and curl begin with HTTP/1.1, and
 * without TLS only the first bytes tell.
 *
 *     PRI * HTTP/2.0        so HTTP/2 begins, and no request of HTTP/1.1
 */

const PREFACE = new TextEncoder().encode("PRI ");

/**
 * Calls back once, never for a connection that ends: it is paused then, as if nothing had been
 * read.
 */
function detectHttpVersion(socket: Socket, onDetected: (isHttp2: boolean) => unknown): void {
  let first = Buffer.alloc(0);
  const onData = (chunk: Buffer): void => {
    first = Buffer.concat([first, chunk]);
    const length = Math.min(first.length, PREFACE.length);
    const isSame = first.subarray(0, length).equals(PREFACE.subarray(0, length));
    if (isSame && length < PREFACE.length) return;
    socket.off("data", onData).pause();
    socket.unshift(first);
    onDetected(isSame);
  };
  socket.on("data", onData);
}
