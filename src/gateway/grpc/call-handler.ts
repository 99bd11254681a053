/** Serves gRPC, gRPC-Web and Connect calls on accepted connections, over HTTP/2 or HTTP/1.1. */
import {
  createServer as createHttp,
  type IncomingMessage,
  type Server as HttpServer,
  type ServerResponse,
} from "node:http";
import {
  constants,
  createServer as createHttp2,
  type IncomingHttpHeaders,
  type ServerHttp2Stream,
  type Http2Server,
  Http2ServerRequest,
  Http2ServerResponse,
  type ServerHttp2Session,
} from "node:http2";
import type { Socket } from "node:net";
import { Code, ConnectError } from "@connectrpc/connect";
import { connectNodeAdapter } from "@connectrpc/connect-node";
import type { HostCheck } from "../backend/host-check.ts";
import { chargeAhead } from "../../net/time-slice.ts";
import { UnauthenticatedError } from "../auth/authenticator.ts";
import type { GatewayBackend } from "../backend/gateway-backend.ts";
import { authInterceptor, initialCallValues } from "./call-auth.ts";
import { errorInterceptor, toConnectError } from "./error-status.ts";
import { registerServices } from "./services.ts";
import {
  COMPRESSION,
  RESPONSE_COPIES,
  timeoutOf,
  UnaryCalls,
  type UnaryDeps,
} from "./unary-calls.ts";
import { unknownFieldInterceptor } from "./unknown-fields.ts";
import { UNAUTHENTICATED } from "../../net/tcp/unauthenticated-pool.ts";
import type { BufferLease } from "../../server/runtime/buffer-budget.ts";
import type { GatewayConnection, GatewayConnections } from "../backend/gateway-connections.ts";

type Handle = ReturnType<typeof connectNodeAdapter>;
type WriteCallback = (error?: Error | null) => void;

interface CallDeps extends UnaryDeps {
  readonly backend: GatewayBackend;
  readonly connections: GatewayConnections;
  /** HTTP/2 needs no such check, because browsers use it only over TLS. */
  readonly hosts: HostCheck;
}

/** The HTTP/2 flow control window. The default of 64 KiB makes large values slow. */
const STREAM_WINDOW_BYTES = 1024 * 1024;
const SESSION_WINDOW_BYTES = 8 * STREAM_WINDOW_BYTES;
/** Memory limit per connection, including responses that the client has not read yet. */
const SESSION_MEMORY_MB = 128;
const KEEP_ALIVE_MS = 60_000;
const IDLE_MS = 120_000;
const TIMER_MS_MAX = 2 ** 31 - 1;
/** Message size limit without a valid token. Connect reads the message before it authenticates. */
const UNAUTHENTICATED_BYTES_MAX = 4_096;
/** Concurrent calls without a valid token on one connection. */
const UNAUTHENTICATED_CALLS_MAX = 8;
/**
 * Node.js creates every stream that the limit allows before any of them can be refused. A lower
 * limit would fail clients, which may assume this one until they have received the settings.
 */
const INITIAL_STREAMS_MAX = 100;
/** A connection without credentials is closed after this many calls that need a token. */
const FAILED_CALLS_MAX = 32;
/** The approximate time that Connect needs for a call after its start. */
const CONNECT_CALL_MS = 0.25;
/** The approximate size of the objects that Connect allocates for a call. */
const CONNECT_CALL_BYTES = 64 * 1024;
/** This call never ends, so it counts as unauthenticated even on a gateway without tokens. */
const HEALTH_WATCH = "/grpc.health.v1.Health/Watch";
const HEALTH_SERVICE = "/grpc.health.v1.Health/";
const OWN_METHOD = /^\/gramme\.v1\.\w+\/(\w{1,64})$/;
const BAD_REQUEST = 400;
const MISDIRECTED = 421;
/** Connect prints a failed write to the console, unless its error has this code. */
const DISCONNECTED = new ConnectError("the client has disconnected", Code.Aborted);
const UNAUTHENTICATED_STATUS = {
  "grpc-status": Code.Unauthenticated,
  "grpc-message": encodeURIComponent(
    toConnectError(new UnauthenticatedError(), () => {}).rawMessage,
  ),
};

interface SessionState {
  readonly connection: GatewayConnection;
  unauthenticatedCalls: number;
  failedCalls: number;
}

export class GrpcCallHandler {
  readonly #deps: CallDeps;
  readonly #handle: Handle;
  readonly #unary: UnaryCalls;
  readonly #http2: Http2Server;
  readonly #http: HttpServer;
  readonly #sessions: Map<ServerHttp2Session, SessionState> = new Map();
  /** Connections with no call in progress. They are closed immediately at shutdown. */
  readonly #idleSockets: Set<Socket> = new Set();

  constructor(deps: CallDeps) {
    const { backend, authenticator, limits, onBug } = deps;
    const { messageBytesMax, callsMax } = limits;
    this.#deps = deps;
    registerServices((this.#unary = new UnaryCalls(deps)), backend);
    const createHandler = (readMaxBytes: number): Handle =>
      connectNodeAdapter({
        ...COMPRESSION,
        routes: (router) => registerServices(router, backend),
        interceptors: [
          errorInterceptor(onBug),
          authInterceptor(authenticator),
          unknownFieldInterceptor,
        ],
        jsonOptions: { ignoreUnknownFields: false },
        contextValues: ({ socket }) =>
          initialCallValues(deps.connections.find(socket)?.remote ?? ""),
        readMaxBytes,
      });
    const [authenticatedHandler, anonymousHandler] = [
      createHandler(messageBytesMax),
      createHandler(UNAUTHENTICATED_BYTES_MAX),
    ];
    this.#handle = (request, response) => {
      const isAnonymous = authenticator.isUnauthenticated(request.headers.authorization);
      chargeAhead(CONNECT_CALL_MS);
      failWriteOnClose(response);
      try {
        (isAnonymous ? anonymousHandler : authenticatedHandler)(request, response);
      } catch {
        // Connect throws if it cannot convert the request's headers.
        response.writeHead(BAD_REQUEST);
        response.end();
      }
    };
    this.#http2 = createHttp2({
      maxSessionMemory: SESSION_MEMORY_MB,
      settings: {
        maxConcurrentStreams: Math.min(callsMax, INITIAL_STREAMS_MAX),
        initialWindowSize: STREAM_WINDOW_BYTES,
      },
    });
    this.#http2.on("session", (session) => this.#onSession(session));
    this.#http2.on("sessionError", () => {});
    this.#http2.on("stream", (stream, headers) =>
      this.#onStream(stream as ServerHttp2Stream, headers),
    );
    this.#http = createHttp((request, response) => this.#onRequest(request, response));
    this.#http.setTimeout(IDLE_MS);
    deps.connections.paceParser(this.#http);
  }

  /** Takes over a connection from which nothing has been read yet. */
  accept(socket: Socket): void {
    this.#idleSockets.add(socket);
    socket.once("close", () => this.#idleSockets.delete(socket));
    socket.on("error", () => {});
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    detectHttpVersion(socket, (isHttp2) => {
      if (!isHttp2) {
        this.#http.emit("connection", socket);
        return socket.resume();
      }
      // A new session parses all input that has arrived.
      return this.#deps.connections.find(socket)?.share.run(() => {
        this.#idleSockets.delete(socket);
        if (!socket.destroyed) this.#http2.emit("connection", socket);
      });
    });
  }

  /** Closes each connection after its last call completes. */
  drain(): void {
    for (const session of this.#sessions.keys()) session.close();
    for (const socket of this.#idleSockets) socket.destroy();
  }

  #onSession(session: ServerHttp2Session): void {
    deferUnsafeDestroy(session);
    const connection = this.#deps.connections.find(session.socket);
    if (connection === undefined) return session.destroy();
    this.#sessions.set(session, { connection, unauthenticatedCalls: 0, failedCalls: 0 });
    session.once("close", () => this.#sessions.delete(session));
    session.setLocalWindowSize(SESSION_WINDOW_BYTES);
  }

  #onStream(stream: ServerHttp2Stream, headers: IncomingHttpHeaders): void {
    // The close event already reports a client disconnect.
    stream.on("error", () => {});
    const state = stream.session && this.#sessions.get(stream.session as ServerHttp2Session);
    if (state === undefined) return void stream.destroy();
    const { connection } = state;
    if (!connection.isAuthenticated && !this.#isAnonymous(headers)) {
      connection.authenticate(this.#deps.authenticator.tokenName(headers.authorization));
      stream.session?.settings({ maxConcurrentStreams: this.#deps.limits.callsMax });
    }
    const lease = connection.lease();
    stream.on("close", () => lease.release());
    if (!connection.isOpen) return stream.session?.destroy();
    const isPooled = this.#isAnonymous(headers);
    const isFailing = !connection.isAuthenticated && !headers[":path"]?.startsWith(HEALTH_SERVICE);
    // The calls so far still get their errors, and the client uses a new connection for the next.
    if (isFailing && ++state.failedCalls === FAILED_CALLS_MAX) stream.session?.close();
    if (isPooled && this.#tryReject(stream, headers, connection)) return;
    if (isPooled && !admitUnauthenticated(stream, state)) return;
    dropDistantDeadline(headers);
    const start = (): void => {
      if (!isPooled && this.#unary.tryServe(stream, headers, connection.remote, lease)) return;
      const request = new Http2ServerRequest(stream, headers, {}, []);
      const response = new Http2ServerResponse(stream);
      // Connect stops reading at an error, and a stream with unread data would never close.
      stream.once("wantTrailers", () => request.removeAllListeners("readable").resume());
      countBodies(request, response, lease);
      this.#handle(request, response);
    };
    // A call without a token always waits, so that a flood is closed before any call has started.
    if (!isPooled && connection.share.tryStart()) return start();
    const stopCounting = countUnreadBody(stream, lease);
    connection.share.wait(() => {
      stopCounting();
      if (!stream.closed && !stream.destroyed) start();
    });
  }

  /**
   * Rejects a gRPC call without a valid token by its headers. Otherwise a large message or a few
   * concurrent calls would exceed a limit, and get an error that looks retryable.
   */
  #tryReject(
    stream: ServerHttp2Stream,
    { authorization, ":path": path = "", "content-type": type }: IncomingHttpHeaders,
    { remote, share }: GatewayConnection,
  ): boolean {
    const command = OWN_METHOD.exec(path)?.[1];
    if (command === undefined || !type?.startsWith("application/grpc")) return false;
    stream.resume();
    share.run(() => {
      this.#deps.authenticator.logIn(authorization, { protocol: "grpc", address: remote, command });
      if (stream.closed || stream.destroyed) return;
      stream.respond({ "content-type": type, ...UNAUTHENTICATED_STATUS }, { endStream: true });
    });
    return true;
  }

  #isAnonymous({ authorization, ":path": path }: IncomingHttpHeaders): boolean {
    if (authorization === undefined && path === HEALTH_WATCH) return true;
    return this.#deps.authenticator.isUnauthenticated(authorization);
  }

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    const { hosts, backend, connections, authenticator } = this.#deps;
    const connection = connections.find(socket);
    if (connection === undefined) return void socket.destroy();
    const { authorization } = request.headers;
    if (!connection.isAuthenticated && !authenticator.isUnauthenticated(authorization)) {
      connection.authenticate(authenticator.tokenName(authorization));
    }
    // An unauthenticated connection times out, so a keep-alive client must not reuse it.
    if (!connection.isAuthenticated) response.shouldKeepAlive = false;
    const lease = connection.lease();
    countBodies(request, response, lease);
    if (!connection.isOpen) return;
    this.#idleSockets.delete(socket);
    response.once("close", () => {
      lease.release();
      if (backend.readiness.leaving.aborted) socket.end();
      else if (!socket.destroyed) this.#idleSockets.add(socket);
    });
    dropDistantDeadline(request.headers);
    if (!hosts.accepts(request)) response.writeHead(MISDIRECTED).end();
    else connection.whenFirstInLine(response, () => this.#handle(request, response));
  }
}

/**
 * If a session is destroyed after its socket, Node.js still parses the rest of the frames that it
 * has read, and aborts the process at the data of a new stream. Node.js destroys a session itself
 * when it parses a GOAWAY frame, so all callers must wait until the parser has returned.
 */
function deferUnsafeDestroy(session: ServerHttp2Session): void {
  const destroy = session.destroy.bind(session);
  session.destroy = (error, code) => {
    if (session.destroyed || !session.socket.destroyed) destroy(error, code);
    else setImmediate(destroy, error, code);
  };
}

/**
 * Adds a call without a valid token, such as a health watch, to the unauthenticated pool. Returns
 * false if its connection has too many of them.
 */
function admitUnauthenticated(stream: ServerHttp2Stream, state: SessionState): boolean {
  const { connection } = state;
  if (state.unauthenticatedCalls >= UNAUTHENTICATED_CALLS_MAX) {
    // Rejecting thousands of streams one by one would delay other clients.
    if (connection.isAuthenticated) stream.close(constants.NGHTTP2_REFUSED_STREAM);
    else stream.session?.destroy();
    return false;
  }
  state.unauthenticatedCalls++;
  connection.extendDeadline(IDLE_MS);
  const entry = UNAUTHENTICATED.addStream(IDLE_MS, () => stream.destroy());
  stream.on("close", () => {
    state.unauthenticatedCalls--;
    UNAUTHENTICATED.remove(entry);
  });
  return true;
}

/** Counts the data that arrives for a deferred call, until the returned function is called. */
function countUnreadBody(stream: ServerHttp2Stream, lease: BufferLease): () => void {
  const push = stream.push.bind(stream);
  let bytes = 0;
  stream.push = (chunk: Uint8Array | null) => {
    bytes += chunk?.length ?? 0;
    lease.add(chunk?.length ?? 0);
    return push(chunk);
  };
  return () => {
    stream.push = push;
    lease.add(-bytes);
  };
}

/**
 * Counts the request body and the last response message of a call that Connect serves. Connect has
 * no hook for this, and it writes a message only after the previous one has been sent.
 */
function countBodies(
  request: { push(chunk: Uint8Array | null): boolean },
  response: { write(chunk: Uint8Array, ...rest: never[]): boolean },
  lease: BufferLease,
): void {
  lease.add(CONNECT_CALL_BYTES);
  const push = request.push.bind(request);
  request.push = (chunk) => {
    lease.add(chunk?.length ?? 0);
    return push(chunk);
  };
  const write = response.write.bind(response);
  let lastBytes = 0;
  response.write = (chunk, ...rest) => {
    lease.add(RESPONSE_COPIES * (chunk.length - lastBytes));
    lastBytes = chunk.length;
    return write(chunk, ...rest);
  };
}

/**
 * Connect waits for a write until it fails or the response drains. Neither happens if an HTTP/1.1
 * connection closes during the write, so the call would keep its timer and its change feed.
 */
function failWriteOnClose(response: {
  write(chunk: Uint8Array, encoding: "binary", done: WriteCallback): boolean;
  once(event: "close", listener: () => void): unknown;
}): void {
  const write = response.write.bind(response);
  let latest: WriteCallback | undefined;
  response.once("close", () => latest?.(DISCONNECTED));
  response.write = (chunk, encoding, done) => {
    latest = done;
    return write(chunk, encoding, (error) => done(error && DISCONNECTED));
  };
}

/** A deadline is passed to a timer, which fires at once if its delay is too long. */
function dropDistantDeadline(headers: IncomingHttpHeaders): void {
  if ((timeoutOf(headers).timeoutMs ?? 0) > TIMER_MS_MAX) delete headers["grpc-timeout"];
  if (Number(headers["connect-timeout-ms"]) > TIMER_MS_MAX) delete headers["connect-timeout-ms"];
}

/**
 * The start of the HTTP/2 connection preface, `PRI * HTTP/2.0`, which no HTTP/1.1 request begins
 * with. gRPC uses HTTP/2, while browsers and curl start with HTTP/1.1. Without TLS, only the first
 * bytes distinguish them.
 */

const PREFACE = new TextEncoder().encode("PRI ");

/**
 * Calls `onDetected` once, with the socket paused and the bytes pushed back. It is not called if
 * the connection ends first.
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
