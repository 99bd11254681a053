/** The transport of a node without peers. Its only clients are those of the local socket. */
import type { Socket } from "node:net";
import type { Layout } from "../../core/model/ring/layout.ts";
import type { NodeId } from "../../core/model/node-id.ts";
import type { Message } from "../../core/node/messages.ts";
import type { NodeStatus } from "../../core/node/reports/status.ts";
import { type ClientRequest, withEnvelope } from "../../core/protocol/requests.ts";
import type { BulkRequest } from "../../core/wire/bulk-codec.ts";
import type { ConnectionRejection } from "../../core/wire/rejection.ts";
import { UNREACHABLE } from "../../core/wire/routing-codec.ts";
import type { AdminHandlers } from "../../net/admin-methods.ts";
import { formatAddress, LOCAL_ADDRESS } from "../../net/tcp/address.ts";
import { FrameSocket, type SocketEnv } from "../../net/tcp/frame-socket.ts";
import { DISCARD_HANDLER, Handshake, type HandshakeDelegate } from "../../net/tcp/handshake.ts";
import type { Tick } from "../../net/tcp/tick.ts";
import { WriterPool } from "../../net/tcp/writer-pool.ts";
import { createAdminHandlers, rejection } from "../admin/admin-handlers.ts";
import { BULK_SENDER_ID, BulkDataService, type BulkRequester } from "../admin/bulk-data-service.ts";
import type { ResolvedSettings } from "../config/node-settings.ts";
import type { ServerLimits } from "../config/server-limits.ts";
import type { BufferBudget } from "../runtime/buffer-budget.ts";
import type { Host } from "../runtime/host.ts";
import type { Requester } from "../runtime/host-requests.ts";
import type { Transport } from "../runtime/host-deps.ts";
import { ClientConnection, type ClientConnectionDelegate } from "./client-connection.ts";
import { listenLocally, LOCAL_TIMEOUT_MS, type LocalAccess } from "./local-socket.ts";
import { nodeHandshake } from "./tcp-transport.ts";

/** Serves the HTTP connections of the local socket. */
export interface LocalHttp {
  accept(socket: Socket): void;
  close(): void;
}

const ADDRESS = formatAddress(LOCAL_ADDRESS);
const NO_MEMBERS = "an embedded store has no other members; run it with gramme start --data-dir";

export class StandaloneTransport implements Transport, ClientConnectionDelegate {
  static readonly #listening = new Set<StandaloneTransport>();
  readonly limits: ServerLimits;
  readonly admin: AdminHandlers;
  readonly isLayoutProvisional = false;
  readonly #host: Host;
  readonly #timeoutMsMax: number;
  readonly #socketEnv: SocketEnv;
  readonly #status: () => NodeStatus;
  readonly #bulkData: BulkDataService;
  readonly #clients = new Set<ClientConnection>();
  #closeSocket: (() => void) | undefined = undefined;

  constructor(
    host: Host,
    tick: Tick,
    { limits, config, storage }: ResolvedSettings,
    status: () => NodeStatus,
  ) {
    // An idle client must still receive the changes of bucket settings.
    this.limits = { ...limits, clientIdleMs: 0 };
    this.admin = {
      ...createAdminHandlers(host),
      // A stored layout with other members would keep the directory from opening again.
      ...(storage && { "layout.change": () => rejection(NO_MEMBERS) }),
    };
    this.#host = host;
    this.#timeoutMsMax = config.requestTimeoutMsMax;
    this.#socketEnv = { tick, pool: new WriterPool() };
    this.#status = status;
    this.#bulkData = new BulkDataService(host);
  }

  /** Serves the local socket until the node stops. */
  async listen(directory: string, options: LocalAccess["options"], http: LocalHttp): Promise<void> {
    const close = await listenLocally(directory, options, (protocol, socket) => {
      if (protocol === "http") http.accept(socket);
      else this.#accept(socket);
    });
    const listening = StandaloneTransport.#listening;
    if (listening.size === 0) process.on("exit", StandaloneTransport.#onExit);
    listening.add(this);
    this.#closeSocket = () => {
      close();
      http.close();
      listening.delete(this);
      if (listening.size === 0) process.off("exit", StandaloneTransport.#onExit);
    };
    if (this.#host.state !== "running") this.stopAccepting();
  }

  /** After `process.exit`, the clients of an idle node learn that they can send requests again. */
  static readonly #onExit = (): void => {
    for (const transport of StandaloneTransport.#listening) {
      transport.stopAccepting();
      if (transport.#host.isIdle) void transport.close();
    }
  };

  #accept(socket: Socket): void {
    const delegate: HandshakeDelegate = {
      localHandshake: () => nodeHandshake(this.#host, ADDRESS),
      validatePeer: () => undefined,
      onHandshakeComplete: (frames) => {
        frames.reader.limit = this.limits.frameBytesMax;
        this.#clients.add(new ClientConnection(frames, this));
        if (this.#host.state === "stopped") void this.close();
      },
      onFailed: () => {},
    };
    const frames = new FrameSocket(socket, DISCARD_HANDLER, this.#socketEnv);
    new Handshake(frames, delegate, LOCAL_TIMEOUT_MS);
  }

  // Transport

  send(to: NodeId, message: Message): void {
    if (to === BULK_SENDER_ID) this.#bulkData.onReply(message);
  }

  contact(): void {}

  updateLayout(): void {
    for (const client of this.#clients) client.sendLayout();
  }

  announceFormat(): void {}

  formatMaxOf(): undefined {
    return undefined;
  }

  stopAccepting(): void {
    this.#closeSocket?.();
    this.#closeSocket = undefined;
  }

  /** Writes the last frames at once, because the process may not get another tick. */
  async close(): Promise<void> {
    for (const client of this.#clients) {
      client.close("the store is closing");
      client.frames.onTickEnd();
    }
  }

  abort(): void {
    this.stopAccepting();
    for (const client of this.#clients) client.frames.destroy("the node has stopped");
  }

  // Delegate methods for clients

  get requestTimeoutMs(): number {
    return this.#host.requestTimeoutMs;
  }

  get buffers(): BufferBudget {
    return this.#host.memory.buffers;
  }

  /** A local client waits for a long time by default, which may exceed the limit of the node. */
  handleRequest(request: ClientRequest, requester: Requester, requestId: number): void {
    const timeoutMs = Math.min(request.timeoutMs, this.#timeoutMsMax);
    this.#host.handleRequest(
      withEnvelope(request, { ...request, timeoutMs }),
      requester,
      requestId,
    );
  }

  handleBulkRequest(request: BulkRequest, requester: BulkRequester): void {
    this.#bulkData.handle(request, requester);
  }

  /** The stored layout has a TCP address if the directory was used by `gramme start`. */
  layout(): Layout {
    return this.#host.layout().withAddresses(() => ADDRESS);
  }

  status(): string {
    return JSON.stringify(this.#status());
  }

  reserveRelay(): ConnectionRejection {
    return { code: UNREACHABLE, message: NO_MEMBERS };
  }

  onClientClosed(connection: ClientConnection): void {
    this.#clients.delete(connection);
    this.#host.abandonRequests(connection);
  }
}
