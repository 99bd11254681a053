/**
 * The gRPC gateway. It runs in the node's process and calls the node directly.
 *
 *     listen ─▶ serve(node) ─▶ close
 *     alive     ready          accepts no connections, completes the calls in flight
 *
 * All input is untrusted. A call gets a response or its connection is closed, and no exception
 * escapes. `grpc-limits.ts` bounds the resources that clients can use.
 */
import { createServer, type Server, type Socket } from "node:net";
import { GatewayBackend, type ServedNode } from "../backend/gateway-backend.ts";
import {
  resolveGatewayConfig,
  type GatewayOptions,
  type GatewayConfig,
  type GatewaySettings,
} from "../backend/gateway-settings.ts";
import { HostCheck } from "../backend/host-check.ts";
import { acceptTls, closeWithin, listenAt } from "../backend/listening.ts";
import { formatAddress } from "../../net/tcp/address.ts";
import type { SecureAcceptor } from "../../net/tcp/security.ts";
import { GrpcCallHandler } from "./call-handler.ts";
import { GRPC_LIMITS, type GrpcLimits } from "./grpc-limits.ts";
import { GatewayConnections } from "../backend/gateway-connections.ts";

type GrpcOptions = GatewayOptions<GrpcLimits>;

interface GrpcGatewayDeps extends Required<Pick<GrpcOptions, "onBug">> {
  readonly server: Server;
  readonly config: GatewayConfig;
  readonly limits: GrpcLimits;
}

export class GrpcGateway {
  /** The bound address, with the actual port. */
  readonly address: string;
  readonly #server: Server;
  readonly #tlsAcceptor: SecureAcceptor | undefined;
  readonly #drainMs: number;
  readonly #backend: GatewayBackend = new GatewayBackend();
  readonly #calls: GrpcCallHandler;
  readonly #sockets: Set<Socket> = new Set();
  #closing: Promise<void> | undefined = undefined;

  /** Rejects with a SettingsError, or with the system error if it cannot listen. */
  static async listen(settings: GatewaySettings, options: GrpcOptions = {}): Promise<GrpcGateway> {
    const config = resolveGatewayConfig("grpc", settings, options);
    const limits = { ...GRPC_LIMITS, ...options.limits };
    const server = createServer({ noDelay: true });
    const { onBug = () => {} } = options;
    const found = { ...config, address: await listenAt(server, config.address) };
    return new GrpcGateway({ server, config: found, limits, onBug });
  }

  private constructor({ server, config, limits, onBug }: GrpcGatewayDeps) {
    const { address, authenticator } = config;
    this.address = formatAddress(address);
    this.#server = server;
    this.#drainMs = limits.drainMs;
    const { connectionsMax, handshakeTimeoutMs } = limits;
    this.#calls = new GrpcCallHandler({
      connections: new GatewayConnections(
        server,
        this.#backend,
        connectionsMax,
        handshakeTimeoutMs,
      ),
      backend: this.#backend,
      authenticator,
      limits,
      hosts: new HostCheck(config),
      onBug,
    });
    server.on("connection", (socket) => {
      this.#sockets.add(socket);
      socket.once("close", () => this.#sockets.delete(socket));
      this.#calls.accept(socket);
    });
    // HTTP/2 clients require ALPN over TLS.
    const tls = { ALPNProtocols: ["h2", "http/1.1"] };
    this.#tlsAcceptor = acceptTls(server, config, { timeoutMs: handshakeTimeoutMs, tls });
  }

  /** Starts sending calls to a running node. */
  serve(node: ServedNode): void {
    this.#backend.serve(node);
  }

  /** Fails the health check, but continues to serve. */
  leave(): void {
    this.#backend.readiness.leave();
  }

  /** Shuts down gracefully within a time limit. Close the node afterward. */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    this.leave();
    this.#tlsAcceptor?.close();
    this.#calls.drain();
    await closeWithin(this.#server, this.#drainMs, () => {
      for (const socket of this.#sockets) socket.destroy();
    });
    await this.#backend.close();
  }
}
