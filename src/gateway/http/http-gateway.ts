/**
 * The HTTP gateway. It runs in the node's process and calls the node directly.
 *
 *     listen ─▶ onEvent … ─▶ serve(node) ─▶ close
 *     alive     records the   ready          unready but serving for the shutdown delay; then
 *               wait reason                  stops accepting and completes requests in flight
 *
 * All input is untrusted. A request gets a response or its connection is closed, and no exception
 * escapes. `http-limits.ts` bounds the resources that clients can use.
 */
import { type IncomingMessage, createServer, type Server, type ServerResponse } from "node:http";
import type { Socket } from "node:net";
import { pipeline, Readable } from "node:stream";
import { formatAddress, LOCAL_ADDRESS } from "../../net/tcp/address.ts";
import type { SecureAcceptor } from "../../net/tcp/security.ts";
import { validate } from "../../server/config/setting.ts";
import { ORIGINS } from "../../server/config/value-schemas.ts";
import type { NodeEvent } from "../../server/runtime/events.ts";
import { NodeMetrics } from "../../server/telemetry/node-metrics.ts";
import { type Authenticator, withClient } from "../auth/authenticator.ts";
import { GatewayBackend, type ServedNode } from "../backend/gateway-backend.ts";
import {
  extraBodyBytes,
  resolveGatewayConfig,
  type GatewayOptions,
  type GatewayConfig,
  type HttpSettings,
} from "../backend/gateway-settings.ts";
import { HostCheck } from "../backend/host-check.ts";
import { acceptTls, closeWithin, listenAt } from "../backend/listening.ts";
import { GatewayConnections } from "../backend/gateway-connections.ts";
import type { BufferLease } from "../../server/runtime/buffer-budget.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import type { UpstashLayer } from "../redis/upstash-layer.ts";
import { assertSameSite, Cors } from "./cors.ts";
import { HttpError, errorResponse } from "./http-error.ts";
import { HTTP_LIMITS, type HttpLimits } from "./http-limits.ts";
import { BYTES_TYPE, type HttpResponse } from "./response.ts";
import { RouteContext } from "./route.ts";
import { Router } from "./router.ts";
import { ROUTES } from "./routes.ts";

interface HttpOptions extends GatewayOptions<HttpLimits> {
  /** For a node with several processes: returns the metrics of all of them. */
  readonly groupMetrics?: (() => Promise<string>) | undefined;
}

interface HttpGatewayDeps extends Required<Pick<HttpOptions, "onBug" | "groupMetrics">> {
  readonly server: Server;
  readonly config: GatewayConfig;
  readonly cors: Cors;
  readonly hosts: HostCheck;
  readonly limits: HttpLimits;
  readonly metrics: NodeMetrics;
}

/** How often Node.js checks connections for header and request timeouts. */
const CHECK_EVERY_MS = 1_000;
const NO_ROUTE = "none";
/** The status label when the client disconnected before the response. */
const NO_STATUS = "none";
const INTERNAL = new HttpError("INTERNAL", "internal error", "Check the node's log");
const WRONG_HOST = new HttpError(
  "WRONG_HOST",
  "a gateway without tokens does not accept this name in the Host header, to prevent DNS rebinding",
  "Use the gateway's IP address, set --tokens, or add the origin of the URL to --http-cors-origins",
);
const NO_REDIS = new HttpError(
  "NOT_IMPLEMENTED",
  "a store that is not a member of a cluster serves no Redis commands",
  "Use the HTTP port of gramme start, or of open({ node, http })",
);

export class HttpGateway {
  /** The bound address, with the actual port. */
  readonly address: string;
  readonly #server: Server;
  readonly #tlsAcceptor: SecureAcceptor | undefined;
  readonly #limits: HttpLimits;
  readonly #config: GatewayConfig;
  readonly #authenticator: Authenticator;
  readonly #cors: Cors;
  readonly #hosts: HostCheck;
  readonly #onBug: (error: unknown) => void;
  readonly #metrics: NodeMetrics;
  readonly #scrape: () => string | Promise<string>;
  readonly #backend: GatewayBackend = new GatewayBackend();
  readonly #router: Router = new Router(ROUTES);
  readonly #connections: GatewayConnections;
  /** Connections that have not sent a request yet. They are closed immediately at shutdown. */
  readonly #unusedSockets: Set<Socket> = new Set();
  #upstash: Promise<UpstashLayer> | undefined = undefined;
  #closing: Promise<void> | undefined = undefined;

  private constructor(deps: HttpGatewayDeps) {
    const { server, config, cors, limits, metrics, onBug, groupMetrics } = deps;
    this.#cors = cors;
    this.#scrape = groupMetrics ?? (() => this.metrics());
    this.#metrics = metrics;
    this.#server = server;
    this.address = formatAddress(config.address);
    this.#config = config;
    this.#authenticator = config.authenticator;
    this.#hosts = deps.hosts;
    this.#limits = limits;
    this.#onBug = onBug;
    // Node.js gets the first chance to report a header timeout with a 408 response.
    const timeoutMs = limits.headerTimeoutMs + 2 * CHECK_EVERY_MS;
    const { connectionsMax } = limits;
    this.#connections = new GatewayConnections(server, this.#backend, connectionsMax, timeoutMs);
    this.#connections.paceParser(server);
    server.on("connection", (socket: Socket) => {
      this.#unusedSockets.add(socket);
      socket.once("close", () => this.#unusedSockets.delete(socket));
    });
    const tls = { ALPNProtocols: ["http/1.1"] };
    this.#tlsAcceptor = acceptTls(server, config, { timeoutMs: limits.headerTimeoutMs, tls });
    server.on("clientError", (error, socket) => rejectConnection(error, socket as Socket));
    server.on("request", (request, response) => this.#onRequest(request, response));
  }

  /** Rejects with a SettingsError, or with the system error if it cannot listen. */
  static async listen(settings: HttpSettings, options: HttpOptions = {}): Promise<HttpGateway> {
    const deps = createDeps(settings, options);
    const config = { ...deps.config, address: await listenAt(deps.server, deps.config.address) };
    return new HttpGateway({ ...deps, config, metrics: new NodeMetrics() });
  }

  /** Returns a gateway that serves only the connections that are passed to `accept`. */
  static withoutPort(node: ServedNode, valueBytesMax: number): HttpGateway {
    const limits = { bodyBytesMax: HTTP_LIMITS.bodyBytesMax + extraBodyBytes(valueBytesMax) };
    const deps = createDeps({ listen: formatAddress(LOCAL_ADDRESS) }, { limits });
    const gateway = new HttpGateway({ ...deps, metrics: new NodeMetrics() });
    node.host.onEveryEvent((event) => gateway.onEvent(event));
    gateway.serve(node);
    return gateway;
  }

  accept(socket: Socket): void {
    this.#server.emit("connection", socket);
  }

  /**
   * Updates metrics and readiness. Pass it every node event from startup on. It never throws or
   * calls into the node.
   */
  onEvent(event: NodeEvent): void {
    this.#metrics.onEvent(event);
    this.#backend.readiness.onEvent(event);
  }

  /** Returns the metrics of this process in the Prometheus text format. */
  metrics(): string {
    const node = this.#backend.running;
    if (node === undefined) return this.#metrics.text(undefined);
    const hints = node.host.hints({ kind: "list" });
    const layout = node.host.layout();
    const [status, health] = [node.status(), node.host.health.assess()];
    const now = performance.now();
    return this.#metrics.text({
      status,
      layout,
      health,
      hints,
      holdAgesMs: node.host.subsystems.logs.heldScopes().map(({ since }) => now - since),
      traffic: node.traffic,
      overlay: node.host.overlay?.stats(),
      queues: this.#backend.queues.latest(),
    });
  }

  /** Starts sending requests to a running node. */
  serve(node: ServedNode): void {
    this.#backend.serve(node);
  }

  /** Fails the readiness probe and stops keeping connections alive, but continues to serve. */
  leave(): void {
    this.#backend.readiness.leave();
  }

  /** Shuts down gracefully within a time limit. Close the node afterward. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { drainMs } = this.#limits;
    this.leave();
    this.#tlsAcceptor?.close();
    for (const socket of this.#unusedSockets) socket.destroy();
    await closeWithin(this.#server, drainMs, () => this.#server.closeAllConnections());
    await Promise.all([this.#backend.close(), this.#upstash?.then((layer) => layer.close())]);
    this.#metrics.stop();
  }

  /** The Redis gateway is loaded for the first request that needs it, which keeps startup fast. */
  readonly #loadUpstash = (): Promise<UpstashLayer> => {
    const { node } = this.#backend;
    if (!isMember(node)) throw NO_REDIS;
    return (this.#upstash ??= import("../redis/upstash-layer.ts").then((module) => {
      return new module.UpstashLayer(node, this.#config);
    }));
  };

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    const { method = "", url = "", socket } = request;
    this.#unusedSockets.delete(socket);
    const connection = this.#connections.find(socket);
    if (connection === undefined) return void socket.destroy();
    const { authorization } = request.headers;
    if (!connection.isAuthenticated && !this.#authenticator.isUnauthenticated(authorization)) {
      connection.authenticate(this.#authenticator.tokenName(authorization));
    }
    const lease = connection.lease();
    lease.add(request.rawHeaders.reduce((sum, text) => sum + text.length, url.length));
    if (!connection.isOpen) return;
    response.on("close", () => {
      lease.release();
      const route = this.#router.routeOf(method, url)?.path ?? NO_ROUTE;
      const status = response.headersSent ? String(response.statusCode) : NO_STATUS;
      this.#metrics.onHttpResponse(route, status);
    });
    // Write errors mean that the client has disconnected, so there is nothing to report.
    response.on("error", () => {});
    // An unauthenticated connection times out, so a keep-alive client must not reuse it.
    if (!connection.isAuthenticated) response.shouldKeepAlive = false;
    connection.whenFirstInLine(response, () => void this.#serve(request, response, lease));
  }

  async #serve(
    request: IncomingMessage,
    response: ServerResponse,
    lease: BufferLease,
  ): Promise<void> {
    const result = this.#cors.share(request, await this.#dispatch(request, response, lease));
    lease.add(result.body?.length ?? 0);
    if (response.destroyed) return;
    // During shutdown, close the connection so that keep-alive clients do not reuse it.
    write(response, result, this.#backend.readiness.leaving.aborted);
    const { chunks } = result;
    if (chunks !== undefined) this.#stream(leased(chunks, lease), response);
  }

  /** Streams the chunks with backpressure. A client disconnect stops the producer. */
  #stream(chunks: AsyncIterable<string>, response: ServerResponse): void {
    const wantsBody = response.req.method !== "HEAD";
    pipeline(Readable.from(wantsBody ? chunks : [], { highWaterMark: 1 }), response, (error) => {
      // The response may have started before shutdown, without `connection: close`.
      if (this.#closing !== undefined) response.req.socket.end();
      if (error && error.code !== "ERR_STREAM_PREMATURE_CLOSE") this.#onBug(error);
    });
  }

  async #dispatch(
    request: IncomingMessage,
    response: ServerResponse,
    lease: BufferLease,
  ): Promise<HttpResponse> {
    const { method = "", url = "" } = request;
    try {
      if (!this.#hosts.accepts(request)) throw WRONG_HOST;
      const preflight = this.#cors.preflight(request);
      if (preflight !== undefined) return preflight;
      const { route, pathParams, query } = this.#router.find(method, url);
      if (this.#authenticator.file === undefined && !this.#cors.allows(request)) {
        assertSameSite(request, route);
      }
      const header = (name: string): string | undefined => {
        const value = request.headers[name];
        return typeof value === "string" ? value : undefined;
      };
      const body = (): Promise<Uint8Array> => readBody(request, this.#limits.bodyBytesMax, lease);
      const ended = (): AbortSignal => createCloseSignal(response);
      const holdBytes = (bytes: number): boolean => {
        lease.add(bytes);
        return !request.socket.destroyed;
      };
      const { authorization } = request.headers;
      const address = this.#connections.find(request.socket)?.remote ?? "";
      const client = { protocol: "http", address, command: route.name } as const;
      const guard = this.#authenticator.authenticate(authorization, route.auth, client);
      const caller = { authenticator: this.#authenticator, header: authorization, client };
      const named = withClient(guard, { protocol: "http", address });
      const ctx = new RouteContext(this.#backend, this.#scrape, named, caller, this.#loadUpstash);
      return await route.handle(
        { pathParams, query, header, body, closeSignal: ended, holdBytes },
        ctx,
      );
    } catch (error) {
      const asText = this.#router.routeOf(method, url)?.hasTextErrors;
      const result = errorResponse(error, asText);
      if (result !== undefined) return result;
      this.#onBug(error);
      return errorResponse(INTERNAL, asText)!;
    }
  }
}

function isMember(node: ServedNode): node is RunningNode {
  return "pubSubBuffer" in node;
}

function createDeps(
  settings: HttpSettings,
  options: HttpOptions,
): Omit<HttpGatewayDeps, "metrics"> {
  const { corsOrigins = [], ...shared } = settings;
  const origins = validate(ORIGINS, corsOrigins, "http.corsOrigins");
  const cors = new Cors(origins, ROUTES);
  const config = resolveGatewayConfig("http", shared, options);
  const limits = { ...HTTP_LIMITS, ...options.limits };
  const server = createServer({
    maxHeaderSize: limits.headerBytesMax,
    headersTimeout: limits.headerTimeoutMs,
    requestTimeout: limits.requestTimeoutMs,
    keepAliveTimeout: limits.idleMs,
    connectionsCheckingInterval: CHECK_EVERY_MS,
  });
  server.setTimeout(limits.idleMs);
  const { onBug = () => {}, groupMetrics } = options;
  return {
    server,
    config,
    cors,
    hosts: new HostCheck(config, origins),
    limits,
    onBug,
    groupMetrics,
  };
}

function write(response: ServerResponse, result: HttpResponse, isLast: boolean): void {
  const { status, headers = {}, type, body = "", chunks } = result;
  // Browsers must not render stored values as pages, or cache them.
  const lines = ["x-content-type-options", "nosniff", "cache-control", "no-store"];
  for (const name in headers) lines.push(name, headers[name]!);
  if (type !== undefined) lines.push("content-type", type);
  if (type === BYTES_TYPE) lines.push("content-security-policy", "sandbox");
  if (isLast) lines.push("connection", "close");
  const hasLength = chunks === undefined && status !== 204;
  if (hasLength) lines.push("content-length", String(Buffer.byteLength(body)));
  response.writeHead(status, lines);
  if (chunks === undefined) response.end(body);
}

/** Counts the two most recent chunks, which the stream and the socket may still hold. */
async function* leased(chunks: AsyncIterable<string>, lease: BufferLease): AsyncGenerator<string> {
  let [older, newer] = [0, 0];
  for await (const chunk of chunks) {
    lease.add(chunk.length - older);
    [older, newer] = [newer, chunk.length];
    yield chunk;
  }
}

/** Returns the close signal for an unbounded response. */
function createCloseSignal(response: ServerResponse): AbortSignal {
  const ended = new AbortController();
  response.once("close", () => ended.abort());
  return ended.signal;
}

const CLIENT_ERROR_STATUS: Readonly<Record<string, string>> = {
  HPE_HEADER_OVERFLOW: "431 Request Header Fields Too Large",
  ERR_HTTP_REQUEST_TIMEOUT: "408 Request Timeout",
};

/** Handles invalid HTTP, oversized headers and timeouts, for which there is no request object. */
function rejectConnection(error: NodeJS.ErrnoException, socket: Socket): void {
  if (!socket.writable) return void socket.destroy();
  const status = CLIENT_ERROR_STATUS[error.code ?? ""] ?? "400 Bad Request";
  socket.end(`HTTP/1.1 ${status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n`);
}

/**
 * Reads the whole request body. Values and JSON documents cannot be processed in parts.
 *
 * An oversized Content-Length is rejected before any byte is read. A body that exceeds the limit
 * while streaming is no longer buffered, and Node.js discards the rest until the request timeout.
 */

function readBody(
  request: IncomingMessage,
  bytesMax: number,
  lease: BufferLease,
): Promise<Uint8Array> {
  return new Promise((resolve, reject) => {
    const contentLength = Number(request.headers["content-length"] ?? 0);
    if (contentLength > bytesMax) return reject(tooLong(bytesMax));
    const chunks: Uint8Array[] = [];
    /** Replaces `chunks` once a sixteenth of the body has arrived, to spread out the copying. */
    let whole: Buffer | undefined;
    let length = 0;
    const abort = (problem: Error): void => {
      request.off("data", onData);
      request.resume();
      chunks.length = 0;
      reject(problem);
    };
    const onData = (chunk: Uint8Array): void => {
      length += chunk.length;
      if (length > bytesMax) return abort(tooLong(bytesMax));
      if (whole !== undefined) return whole.set(chunk, length - chunk.length);
      lease.add(chunk.length);
      chunks.push(chunk);
      if (length >= contentLength || length < contentLength / 16) return;
      lease.add(contentLength - length);
      whole = Buffer.allocUnsafe(contentLength);
      let at = 0;
      for (const part of chunks.splice(0)) {
        whole.set(part, at);
        at += part.length;
      }
    };
    request.on("data", onData);
    request.on("end", () =>
      resolve(whole ?? (chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks, length))),
    );
    // The connection is closed, so the client never receives this error.
    const onDisconnect = (): void =>
      reject(new HttpError("MALFORMED", "the request body is incomplete", ""));
    request.on("close", () => {
      if (!request.complete) onDisconnect();
    });
    request.on("error", onDisconnect);
  });
}

function tooLong(bytesMax: number): HttpError {
  const remedy = "Send a smaller value, or split the batch";
  return new HttpError(
    "VALUE_TOO_LARGE",
    `the request body exceeds the HTTP gateway's limit of ${bytesMax} bytes per request`,
    remedy,
  );
}
