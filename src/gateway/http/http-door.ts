/**
 * The HTTP door of a node, in its process: a request goes from here into the node without another
 * connection in between.
 *
 *     listen ─▶ onFact … ─▶ serve(node) ─▶ close
 *     alive     why it       ready          not ready, and all goes on for a while; then nobody
 *               waits                       is let in, and what is due is answered
 *
 * Strangers knock here. Whatever they send is answered or cut off: it never throws out of here, and
 * what it may cost stands in `http-limits.ts`.
 */
import {
  createServer,
  type IncomingMessage,
  type Server,
  type ServerOptions,
  type ServerResponse,
} from "node:http";
import { createServer as createSecureServer } from "node:https";
import type { Socket } from "node:net";
import { pipeline, Readable } from "node:stream";
import { setTimeout as sleep } from "node:timers/promises";
import type { Gate } from "../auth/gate.ts";
import { Backstage, type ServedNode } from "../backend/backstage.ts";
import {
  checkedDoor,
  type DoorOptions,
  type DoorRules,
  type DoorSettings,
} from "../backend/door-settings.ts";
import { closeWithin, listenAt } from "../backend/listening.ts";
import type { HostFact } from "../../server/runtime/host-fact.ts";
import { NodeMetrics } from "../../server/telemetry/node-metrics.ts";
import { formatAddress, parseAddress } from "../../net/tcp/address.ts";
import { isThisMachine } from "../../net/tcp/this-machine.ts";
import type { Credentials } from "../../net/tls/credentials.ts";
import type { Answer } from "./answer.ts";
import { HeldBytes, type Share } from "./held-bytes.ts";
import { HttpMetrics } from "./http-metrics.ts";
import { HTTP_LIMITS, type HttpLimits } from "./http-limits.ts";
import { Problem, problemAnswer } from "./problem.ts";
import { readBody } from "./request-body.ts";
import { Router } from "./router.ts";
import { ROUTES } from "./routes.ts";
import { Visit } from "./visit.ts";

type HttpOptions = DoorOptions<HttpLimits>;

interface HttpParts extends Required<Pick<HttpOptions, "onBug">> {
  readonly server: Server;
  readonly rules: DoorRules;
  readonly limits: HttpLimits;
}

/** Slow clients are noticed so late at most. */
const CHECK_EVERY_MS = 1_000;
const NO_ROUTE = "none";
/** The client was gone before it was answered. */
const UNHEARD = "none";
const INTERNAL = new Problem(
  "INTERNAL",
  "the node could not answer this",
  "See what the node says",
);

export class HttpDoor {
  /** With the port that listening found. */
  readonly address: string;
  readonly #server: Server;
  readonly #limits: HttpLimits;
  readonly #gate: Gate;
  readonly #isLocal: boolean;
  readonly #onBug: (error: unknown) => void;
  readonly #metrics: NodeMetrics = new NodeMetrics();
  readonly #counts: HttpMetrics = new HttpMetrics(this.#metrics.registry);
  readonly #backstage: Backstage = new Backstage();
  readonly #router: Router = new Router(ROUTES);
  readonly #held: HeldBytes;
  /** Connections on which nothing was asked yet: they are no reason to stay open. */
  readonly #silent: Set<Socket> = new Set();
  /** An answer that waits behind another one does not hear when its connection ends. */
  readonly #shares: Map<Socket, Share[]> = new Map();
  /** What the last request has called this machine. */
  #knownHost = "";
  #closing: Promise<void> | undefined = undefined;

  private constructor({ server, rules, limits, onBug }: HttpParts) {
    this.#server = server;
    this.address = formatAddress(rules.address);
    this.#gate = rules.gate;
    this.#isLocal = rules.isLocal;
    this.#limits = limits;
    this.#onBug = onBug;
    this.#held = new HeldBytes(limits.heldBytesMax);
    server.on(rules.credentials ? "secureConnection" : "connection", (socket: Socket) => {
      const shares: Share[] = [];
      this.#shares.set(socket, shares);
      this.#silent.add(socket);
      this.#counts.onConnection(1);
      socket.once("close", () => {
        this.#silent.delete(socket);
        this.#shares.delete(socket);
        for (const share of shares) share.end();
        this.#counts.onConnection(-1);
      });
    });
    server.on("clientError", (error, socket) => refuse(error, socket as Socket));
    server.on("request", (request, response) => void this.#serve(request, response));
  }

  /** Rejects with a SettingsError, or with the system's error when it cannot listen. */
  static async listen(settings: DoorSettings, options: HttpOptions = {}): Promise<HttpDoor> {
    const rules = checkedDoor("http", settings, options);
    const { address, credentials } = rules;
    const limits = { ...HTTP_LIMITS, ...options.limits };
    const setup = {
      maxHeaderSize: limits.headBytesMax,
      headersTimeout: limits.headTimeoutMs,
      requestTimeout: limits.requestTimeoutMs,
      keepAliveTimeout: limits.idleMs,
      connectionsCheckingInterval: CHECK_EVERY_MS,
    };
    const server = credentials ? secureServer(credentials, setup) : createServer(setup);
    server.maxConnections = limits.connectionsMax;
    server.setTimeout(limits.idleMs);
    const { onBug = () => {} } = options;
    const found = { ...rules, address: await listenAt(server, address) };
    return new HttpDoor({ server, rules: found, limits, onBug });
  }

  /** What the node notes, from the first fact on. It calls nothing and does not throw. */
  onFact(fact: HostFact): void {
    this.#metrics.onFact(fact);
    this.#backstage.readiness.onFact(fact);
  }

  /** The node runs: requests go there from now on. */
  serve(node: ServedNode): void {
    this.#backstage.serve(node);
  }

  /** The way out, in a bounded time. The node is to be closed after it. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const { leaveMs, drainMs } = this.#limits;
    const { readiness } = this.#backstage;
    const wasReady = readiness.reasons.length === 0;
    readiness.leave();
    if (wasReady && leaveMs > 0) await sleep(leaveMs);
    for (const socket of this.#silent) socket.destroy();
    await closeWithin(this.#server, drainMs, () => this.#server.closeAllConnections());
    await this.#backstage.close();
    this.#metrics.stop();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = "", url = "", socket } = request;
    this.#silent.delete(socket);
    const startedAt = performance.now();
    const held = this.#held.share();
    const shares = this.#shares.get(socket);
    shares?.push(held);
    response.on("close", () => {
      shares?.splice(shares.indexOf(held), 1);
      held.end();
      const route = this.#router.routeOf(method, url)?.path ?? NO_ROUTE;
      const status = response.headersSent ? String(response.statusCode) : UNHEARD;
      this.#counts.onAnswered(route, status, performance.now() - startedAt);
    });
    // A client that is gone hears nothing.
    response.on("error", () => {});
    const answer = await this.#answer(request, response, held);
    if (response.destroyed) return;
    // Clients that stay would come back by this connection.
    write(response, answer, this.#closing !== undefined);
    const { pieces } = answer;
    if (pieces !== undefined) this.#stream(pieces, response);
  }

  /** Piece by piece, as fast as it is taken. A client that goes away ends the looking for more. */
  #stream(pieces: AsyncIterable<string>, response: ServerResponse): void {
    const isAsked = response.req.method !== "HEAD";
    pipeline(Readable.from(isAsked ? pieces : [], { highWaterMark: 1 }), response, (error) => {
      // It began before the door was to close, and has not said that it is the last.
      if (this.#closing !== undefined) response.req.socket.end();
      if (error && error.code !== "ERR_STREAM_PREMATURE_CLOSE") this.#onBug(error);
    });
  }

  async #answer(request: IncomingMessage, response: ServerResponse, held: Share): Promise<Answer> {
    try {
      this.#refuseStrangeHost(request);
      const { route, parts, query } = this.#router.find(request.method ?? "", request.url ?? "");
      const header = (name: string): string | undefined => {
        const value = request.headers[name];
        return typeof value === "string" ? value : undefined;
      };
      const body = (): Promise<Uint8Array> => readBody(request, this.#limits.bodyBytesMax, held);
      const ended = (): AbortSignal => endOf(response);
      const pass = this.#gate.admit(request.headers.authorization, route.needs);
      const visit = new Visit(this.#backstage, this.#metrics, pass);
      const answer = await route.handle({ parts, query, header, body, ended }, visit);
      // What was written is told in any case.
      if (route.method === "GET") held.take(answer.body?.length ?? 0);
      return answer;
    } catch (error) {
      const answer = problemAnswer(error);
      if (answer !== undefined) return answer;
      this.#onBug(error);
      return problemAnswer(INTERNAL)!;
    }
  }

  /**
   * A page in a browser of this machine could give a name of its own our address, and would then be
   * let in. Names of this machine it cannot have.
   */
  #refuseStrangeHost({ headers: { host = "" } }: IncomingMessage): void {
    // No browser leaves it out.
    if (!this.#isLocal || host === "" || host === this.#knownHost) return;
    const address = parseAddress(/:[0-9]+$/.test(host) ? host : `${host}:80`);
    if (!("problem" in address) && isThisMachine(address.host)) {
      this.#knownHost = host;
      return;
    }
    const hint = `Ask at ${this.address}`;
    throw new Problem("WRONG_HOST", "this door is for this machine alone", hint);
  }
}

function secureServer(credentials: Credentials, setup: ServerOptions): Server {
  const server = createSecureServer({ ...credentials.current.options, ...setup });
  credentials.keepUpToDate(server);
  return server;
}

function write(response: ServerResponse, answer: Answer, isLast: boolean): void {
  const { status, headers = {}, type, body = "", pieces } = answer;
  // What is stored is nobody's page.
  const lines = ["x-content-type-options", "nosniff", "cache-control", "no-store"];
  for (const name in headers) lines.push(name, headers[name]!);
  if (type !== undefined) lines.push("content-type", type);
  if (isLast) lines.push("connection", "close");
  const hasLength = pieces === undefined && status !== 204;
  if (hasLength) lines.push("content-length", String(Buffer.byteLength(body)));
  response.writeHead(status, lines);
  if (pieces === undefined) response.end(body);
}

/** For answers without an end. Behind another answer one might never begin. */
function endOf(response: ServerResponse): AbortSignal {
  if (response.socket === null) {
    throw new Problem("MALFORMED", "this cannot be pipelined", "Wait for the answer before");
  }
  const ended = new AbortController();
  response.once("close", () => ended.abort());
  return ended.signal;
}

const REFUSALS: Readonly<Record<string, string>> = {
  HPE_HEADER_OVERFLOW: "431 Request Header Fields Too Large",
  ERR_HTTP_REQUEST_TIMEOUT: "408 Request Timeout",
};

/** What is no HTTP, too long a head, or too slow: there is no request to answer. */
function refuse(error: NodeJS.ErrnoException, socket: Socket): void {
  if (!socket.writable) return void socket.destroy();
  const status = REFUSALS[error.code ?? ""] ?? "400 Bad Request";
  socket.end(`HTTP/1.1 ${status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n`);
}
