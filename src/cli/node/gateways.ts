/**
 * Opens and closes the HTTP, gRPC and Redis gateways for `gramme start`,
 * and assigns their ports for `gramme dev`.
 *
 * The HTTP and gRPC gateways open before the node starts, so that health probes can distinguish a
 * waiting node from a dead one. All gateways close before the node stops. The code of a gateway is
 * loaded only if it is enabled, which keeps startup fast.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { Option, type Command } from "commander";
import {
  extraBodyBytes,
  type GatewayOptions,
  type GatewaySettings,
  gatewayTls,
} from "../../gateway/backend/gateway-settings.ts";
import { announceListener } from "../../gateway/backend/listening.ts";
import type { GrpcGateway } from "../../gateway/grpc/grpc-gateway.ts";
import { GRPC_LIMITS } from "../../gateway/grpc/grpc-limits.ts";
import type { HttpGateway } from "../../gateway/http/http-gateway.ts";
import { HTTP_LIMITS } from "../../gateway/http/http-limits.ts";
import { preloadRedisPrograms } from "../../gateway/redis/lazy-program-runner.ts";
import type { RespServer } from "../../gateway/redis/resp-server.ts";
import { resolveRespConfig, type RespSettings } from "../../gateway/redis/resp-settings.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import { listenErrorCause } from "../../net/tcp/listen-error.ts";
import { isLoopback } from "../../net/tcp/loopback.ts";
import type { NodeSettings } from "../../server/config/node-settings.ts";
import type { ListenerSettings, ProcessSettings } from "../../server/config/process-settings.ts";
import type { TlsSettings } from "../../server/config/tls-settings.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import type { NodeEvent } from "../../server/runtime/events.ts";
import type { NodeLog } from "../../server/runtime/node-log.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { BASE_PORT_DEFAULT, integerIn } from "../shared/flags.ts";
import { importCompiled } from "./import-compiled.ts";
import { areFree } from "./local-cluster.ts";
import { stackOf } from "./process-output.ts";

/** The access settings that all gateways of a process share. */
interface GatewayAccess {
  readonly tokens?: string | undefined;
  readonly tls?: TlsSettings | undefined;
}

type AllGateways = GatewayAccess & Pick<ProcessSettings, "http" | "grpc" | "redis">;

/** Replaces the metrics of this process as a cluster node. */
interface MetricsSource {
  readonly groupMetrics?: (() => Promise<string>) | undefined;
}

export interface HttpPortFlags {
  readonly nodes: number;
  readonly basePort: number;
  readonly httpPort?: number;
}

const HTTP_PORT_DEFAULT = 7480;

async function openHttp(
  log: NodeLog,
  all: AllGateways,
  valueBytesMax: number,
  metrics: MetricsSource,
): Promise<HttpGateway | undefined> {
  const { listen, allowAnonymous, corsOrigins } = all.http;
  if (listen === undefined) return undefined;
  const { HttpGateway: Gateway } = await import("../../gateway/http/http-gateway.ts");
  try {
    const settings = { ...gatewaySettings(listen, allowAnonymous, all), corsOrigins };
    const gateway = await Gateway.listen(settings, {
      limits: { bodyBytesMax: HTTP_LIMITS.bodyBytesMax + extraBodyBytes(valueBytesMax) },
      ...metrics,
      ...loggingOptions(log, "http"),
    });
    const address = `${settings.tls ? "https" : "http"}://${gateway.address}`;
    log.onEvent({ kind: "gateway-listening", gateway: "http", address });
    return gateway;
  } catch (error) {
    throw listenFailure(error, "--http", listen);
  }
}

/**
 * Returns the HTTP port of each `dev` node. Without `--http-port`, HTTP is enabled only if the
 * nodes use the default base port, so that a second cluster does not conflict with the first.
 */
export function httpPortsOf({ nodes, basePort, httpPort }: HttpPortFlags): readonly number[] {
  const first = httpPort ?? (basePort === BASE_PORT_DEFAULT ? HTTP_PORT_DEFAULT : undefined);
  return first === undefined ? [] : Array.from({ length: nodes }, (_, index) => first + index);
}

export function httpPortFlag(command: Command): void {
  command.addOption(
    new Option("--http-port <port>", "HTTP port of n0; each further node uses the next port")
      .env("GRAMME_HTTP_PORT")
      .argParser(integerIn(1, 65_535)),
  );
}

export interface RedisPortFlags {
  readonly nodes: number;
  readonly basePort: number;
  readonly redisPort?: number;
}

/** The default port of Redis clients. */
const REDIS_PORT_DEFAULT = 6379;

/** Validates the Redis settings early, before any port is opened. */
function redisSettingsOf(all: AllGateways): readonly RespSettings[] {
  const {
    listen: redis,
    cluster: redisCluster,
    clusterPublished: published,
    allowAnonymous,
  } = all.redis;
  const at = (listen: string): RespSettings => gatewaySettings(listen, allowAnonymous, all);
  const gateways: readonly RespSettings[] = [
    ...(redis === undefined ? [] : [at(redis)]),
    ...(redisCluster === undefined ? [] : [{ ...at(redisCluster), isCluster: true, published }]),
  ];
  for (const settings of gateways) resolveRespConfig(settings);
  return gateways;
}

/** Starts a Redis gateway for a running node. */
async function openRedis(node: RunningNode, redis: RespSettings): Promise<RespServer> {
  const { RespServer: Server } = await import("../../gateway/redis/resp-server.ts");
  try {
    const { log } = node.host;
    const gateway = redis.isCluster === true ? "redis-cluster" : "redis";
    const server = await Server.start(node, redis, loggingOptions(log, gateway));
    log.onEvent({ kind: "gateway-listening", gateway, address: server.address });
    return server;
  } catch (error) {
    const flag = redis.isCluster === true ? "--redis-cluster" : "--redis";
    throw listenFailure(error, flag, redis.listen);
  }
}

export function redisPortFlag(command: Command): void {
  command.addOption(
    new Option("--redis-port <port>", "Redis port of n0; each further node uses the next port")
      .env("GRAMME_REDIS_PORT")
      .argParser(integerIn(1, 65_535)),
  );
}

/**
 * Returns the Redis port of each `dev` node. Without `--redis-port`, Redis is enabled only if the
 * nodes use the default base port and the Redis ports are free, so that a local Redis server does
 * not cause a conflict.
 */
export async function redisPortsOf(flags: RedisPortFlags): Promise<readonly number[]> {
  const { nodes, basePort, redisPort } = flags;
  const first = redisPort ?? REDIS_PORT_DEFAULT;
  const ports = Array.from({ length: nodes }, (_, index) => first + index);
  if (redisPort !== undefined) return ports;
  return basePort === BASE_PORT_DEFAULT && (await areFree(ports)) ? ports : [];
}

export class Gateways {
  readonly #log: NodeLog;
  #http: HttpGateway | undefined = undefined;
  #grpc: GrpcGateway | undefined = undefined;
  readonly #redis: RespServer[] = [];
  #redisSettings: readonly RespSettings[] = [];
  #shutdownDelayMs = 0;
  #isReady: () => boolean = () => false;
  #delay: Promise<void> | undefined = undefined;

  constructor(log: NodeLog) {
    this.#log = log;
  }

  /** Opens the HTTP and gRPC gateways. If this rejects, the caller must still call `close`. */
  async open(all: AllGateways, valueBytesMax: number, metrics: MetricsSource = {}): Promise<void> {
    this.#redisSettings = redisSettingsOf(all);
    this.#shutdownDelayMs = all.http.shutdownDelayMs;
    this.#http = await openHttp(this.#log, all, valueBytesMax, metrics);
    this.#grpc = await openGrpc(this.#log, all.grpc, all, valueBytesMax);
    // Loading code blocks the event loop, which would delay the requests of a running node.
    if (this.#redisSettings.length === 0) return;
    await importCompiled(() => import("../../gateway/redis/resp-server.ts"));
    await preloadRedisPrograms();
  }

  /** Returns the metrics of this process, or none without an HTTP gateway. */
  metrics(): string {
    return this.#http?.metrics() ?? "";
  }

  onEvent(event: NodeEvent): void {
    this.#http?.onEvent(event);
  }

  /** Routes requests to the node, which is now running. */
  async serve(node: RunningNode): Promise<void> {
    if (this.#http !== undefined) announceListener(node, "http", this.#http.address);
    if (this.#grpc !== undefined) announceListener(node, "grpc", this.#grpc.address);
    // The Redis protocol has no readiness probe, so this gateway opens only once the node runs.
    for (const settings of this.#redisSettings) this.#redis.push(await openRedis(node, settings));
    // These come last, so that their probes fail until every listener is open.
    this.#http?.serve(node);
    this.#grpc?.serve(node);
    const { host, readiness } = node;
    this.#isReady = () =>
      readiness.reasons.length === 0 && host.layout().node(host.id) !== undefined;
  }

  /**
   * Stops accepting clients while the node keeps running. The HTTP gateway stays open for the
   * liveness probe and for requests that a load balancer still sends.
   */
  async leave(): Promise<void> {
    await this.#failProbes();
    await Promise.all([this.#grpc?.close(), ...this.#redis.map((server) => server.close())]);
  }

  /** Closes all gateways. It is safe to call more than once. */
  async close(): Promise<void> {
    await this.#failProbes();
    const redis = this.#redis.map((server) => server.close());
    await Promise.all([this.#http?.close(), this.#grpc?.close(), ...redis]);
  }

  /** Resolves after the shutdown delay, during which a load balancer may still send clients. */
  #failProbes(): Promise<void> {
    this.#http?.leave();
    this.#grpc?.leave();
    this.#delay ??= sleep(this.#isReady() ? this.#shutdownDelayMs : 0);
    return this.#delay;
  }
}

export interface GrpcPortFlags {
  readonly grpcPort?: number;
}

/**
 * Opens the gateway before the node starts, so that health probes get a response while it waits.
 */
async function openGrpc(
  log: NodeLog,
  { listen, allowAnonymous }: ListenerSettings,
  access: GatewayAccess,
  valueBytesMax: number,
): Promise<GrpcGateway | undefined> {
  if (listen === undefined) return undefined;
  const { GrpcGateway: Gateway } = await import("../../gateway/grpc/grpc-gateway.ts");
  try {
    const gateway = await Gateway.listen(gatewaySettings(listen, allowAnonymous, access), {
      limits: { messageBytesMax: GRPC_LIMITS.messageBytesMax + extraBodyBytes(valueBytesMax) },
      ...loggingOptions(log, "grpc"),
    });
    log.onEvent({ kind: "gateway-listening", gateway: "grpc", address: gateway.address });
    return gateway;
  } catch (error) {
    throw listenFailure(error, "--grpc", listen);
  }
}

export function grpcPortFlag(command: Command): void {
  command.addOption(
    new Option("--grpc-port <port>", "gRPC port of n0; each further node uses the next port")
      .env("GRAMME_GRPC_PORT")
      .argParser(integerIn(1, 65_535)),
  );
}

function loggingOptions(log: NodeLog, gateway: string): Omit<GatewayOptions<object>, "limits"> {
  return {
    onBug: (error) => log.onEvent({ kind: "gateway-failed", gateway, stack: stackOf(error) }),
    onEvent: (event) => log.onEvent(event),
  };
}

function gatewaySettings(
  listen: string,
  allowAnonymous: boolean,
  { tokens, tls: nodeTls }: GatewayAccess,
): GatewaySettings {
  const { tls } = gatewayTls(nodeTls);
  return { listen, allowAnonymous, ...(tokens && { tokens }), ...(tls && { tls }) };
}

/**
 * Logs the listeners that accept tokens from other machines without TLS. `native` has the settings
 * of the native port, if that port takes tokens.
 */
export function reportUnencryptedTokens(
  log: NodeLog,
  { tokens, http, grpc, redis }: AllGateways,
  native: Partial<Pick<NodeSettings, "listen" | "tls" | "allowInsecure">>,
): void {
  if (tokens === undefined || (native.tls !== undefined && native.tls.optional !== true)) return;
  const listeners = [native.listen, http.listen, grpc.listen, redis.listen, redis.cluster];
  const exposed = listeners.filter((listen = "") => {
    const address = parseAddress(listen);
    return !("problem" in address) && !isLoopback(address.host);
  });
  if (exposed.length === 0) return;
  const isAllowed = native.allowInsecure === true;
  log.onEvent({ kind: "tokens-unencrypted", addresses: exposed.join(", "), isAllowed });
}

/** Converts a failure to bind a port to a usage error. Returns other errors unchanged. */
export function listenFailure(error: unknown, flag: string, listen: string): unknown {
  const cause = listenErrorCause(error);
  if (cause === undefined) return error;
  if ((error as NodeJS.ErrnoException).code === "EADDRINUSE") {
    const port = listen.slice(listen.lastIndexOf(":") + 1);
    const message = `port ${port} is in use: this or another process already listens at ${listen}`;
    return new CommandError(
      EXIT.usage,
      message,
      `stop that process, or choose another port with ${flag}`,
    );
  }
  const remedy = `choose another address or port with ${flag}`;
  return new CommandError(EXIT.usage, `cannot listen at ${listen}: ${cause}`, remedy);
}
