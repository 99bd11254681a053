/**
 * Serves calls on connections, whoever listens for those: a door of its own, or one that lets in
 * others too.
 *
 *     connection ─▶ HTTP/2   ─▶ Get, Put, Delete by gRPC ─▶ hot-calls.ts ─┐
 *                            ─▶ all else ─────────────────┐               ├─▶ services ─▶ node
 *                ─▶ HTTP/1.1 ─▶ gRPC-Web, Connect ────────┴─▶ connect ────┘
 */
import { connectNodeAdapter } from "@connectrpc/connect-node";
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
import type { Gate } from "../auth/gate.ts";
import type { Backstage } from "../backend/backstage.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import { isThisMachine } from "../../net/tcp/this-machine.ts";
import { withPass } from "./admission.ts";
import { withStatus } from "./failure-status.ts";
import { tellHttp } from "./first-bytes.ts";
import { KV } from "./generated/gramme/v1/kv_pb.ts";
import type { GrpcLimits } from "./grpc-limits.ts";
import { writeDelete, writeGet, writePut } from "./hot-answers.ts";
import { HotCalls } from "./hot-calls.ts";
import { KvService } from "./kv-service.ts";
import { registerServices } from "./services.ts";

type Handle = ReturnType<typeof connectNodeAdapter>;

interface CallSetup {
  readonly backstage: Backstage;
  readonly limits: GrpcLimits;
  readonly gate: Gate;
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
const STRANGER_BYTES_MAX = 4_096;
const MISDIRECTED = 421;

export class CallHandler {
  readonly #setup: CallSetup;
  readonly #hot: HotCalls;
  readonly #handle: Handle;
  readonly #http2: Http2Server;
  readonly #http: HttpServer;
  readonly #sessions: Set<ServerHttp2Session> = new Set();
  /** Connections without a call: they are no reason to stay open. */
  readonly #quiet: Set<Socket> = new Set();

  constructor(setup: CallSetup) {
    const { backstage, gate, limits, onBug } = setup;
    const { messageBytesMax, callsMax } = limits;
    const kv = new KvService(backstage);
    this.#setup = setup;
    this.#hot = new HotCalls(setup)
      .add(KV.method.get, kv.get, writeGet)
      .add(KV.method.put, kv.put, writePut)
      .add(KV.method.delete, kv.delete, writeDelete);
    const upTo = (readMaxBytes: number): Handle =>
      connectNodeAdapter({
        routes: (router) => registerServices(router, backstage, kv),
        interceptors: [withStatus(onBug), withPass(gate)],
        readMaxBytes,
      });
    const [ofKnown, ofStrangers] = [upTo(messageBytesMax), upTo(STRANGER_BYTES_MAX)];
    this.#handle = (request, response) => {
      (gate.isStranger(request.headers.authorization) ? ofStrangers : ofKnown)(request, response);
    };
    this.#http2 = createHttp2({
      maxSessionMemory: SESSION_MEMORY_MB,
      settings: { maxConcurrentStreams: callsMax, initialWindowSize: STREAM_WINDOW_BYTES },
    });
    this.#http2.on("session", (session) => this.#onSession(session));
    this.#http2.on("sessionError", () => {});
    this.#http2.on("stream", (stream, headers) => {
      if (this.#hot.serve(stream, headers)) return;
      const request = new Http2ServerRequest(stream, headers, {}, []);
      this.#handle(request, new Http2ServerResponse(stream));
    });
    this.#http = createHttp((request, response) => this.#onRequest(request, response));
    this.#http.setTimeout(IDLE_MS);
  }

  /** A connection on which nothing was read yet. */
  accept(socket: Socket): void {
    this.#quiet.add(socket);
    socket.once("close", () => this.#quiet.delete(socket));
    socket.on("error", () => {});
    socket.setKeepAlive(true, KEEP_ALIVE_MS);
    const giveUp = (): void => void socket.destroy();
    socket.setTimeout(this.#setup.limits.greetingMs, giveUp);
    tellHttp(socket, (isHttp2) => {
      socket.setTimeout(0).off("timeout", giveUp);
      if (!isHttp2) {
        this.#http.emit("connection", socket);
        return socket.resume();
      }
      this.#quiet.delete(socket);
      return this.#http2.emit("connection", socket);
    });
  }

  /** Each connection ends with the last of its calls. */
  leave(): void {
    for (const session of this.#sessions) session.close();
    for (const socket of this.#quiet) socket.destroy();
  }

  #onSession(session: ServerHttp2Session): void {
    this.#sessions.add(session);
    session.once("close", () => this.#sessions.delete(session));
    session.setLocalWindowSize(SESSION_WINDOW_BYTES);
  }

  #onRequest(request: IncomingMessage, response: ServerResponse): void {
    const { socket } = request;
    const { isLocal, backstage } = this.#setup;
    this.#quiet.delete(socket);
    response.once("close", () => {
      if (backstage.readiness.leaving.aborted) socket.end();
      else if (!socket.destroyed) this.#quiet.add(socket);
    });
    if (!isLocal || isNamedHere(request.headers.host)) return this.#handle(request, response);
    response.writeHead(MISDIRECTED).end();
  }
}

/**
 * A page in a browser of this machine could give a name of its own our address, and would then be
 * let in. Names of this machine it cannot have. Browsers speak HTTP/2 only with TLS, and no
 * certificate of a node is for such a name.
 */
function isNamedHere(host = "localhost"): boolean {
  const address = parseAddress(/:[0-9]+$/.test(host) ? host : `${host}:80`);
  return !("problem" in address) && isThisMachine(address.host);
}
