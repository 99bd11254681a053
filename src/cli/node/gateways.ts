/**
 * The doors of a node for those who speak other protocols. They are opened before it runs, so that
 * probes can tell one that waits from one that is dead, and closed before it stops.
 */
import { Option, type Command } from "commander";
import { type GatewaySettings, gatewayTls } from "../../gateway/backend/gateway-settings.ts";
import type { GrpcGateway } from "../../gateway/grpc/grpc-gateway.ts";
import type { HttpGateway } from "../../gateway/http/http-gateway.ts";
import type { RespServer } from "../../gateway/redis/resp-server.ts";
import { resolveRespConfig, type RespSettings } from "../../gateway/redis/resp-settings.ts";
import { parseAddress } from "../../net/tcp/address.ts";
import { isLoopback } from "../../net/tcp/loopback.ts";
import type { ListenerSettings, ProcessSettings } from "../../server/config/process-settings.ts";
import type { TlsSettings } from "../../server/config/tls-settings.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import type { NodeEvent } from "../../server/runtime/events.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { BASE_PORT_DEFAULT, integerIn } from "../shared/flags.ts";
import { printStderr, print, printError } from "../shared/output.ts";
import { areFree } from "./local-cluster.ts";

/**
 * The HTTP door on the command line: the flags of `start`, and the ports that `dev` gives out.
 *
 * Its code is loaded only for a node that has one: to start the others takes no longer for it.
 */

/** The access settings that all gateways of a process share. */
interface GatewayAccess {
  readonly tokens?: string | undefined;
  readonly tls?: TlsSettings | undefined;
}

type AllGateways = GatewayAccess & Pick<ProcessSettings, "http" | "grpc" | "redis">;

export interface HttpPortFlags {
  readonly nodes: number;
  readonly basePort: number;
  readonly httpPort?: number;
}

const HTTP_PORT_DEFAULT = 7480;

async function openHttp(id: string, all: AllGateways): Promise<HttpGateway | undefined> {
  const { listen, allowAnonymous, shutdownDelayMs } = all.http;
  if (listen === undefined) return undefined;
  const { HttpGateway: Gateway } = await import("../../gateway/http/http-gateway.ts");
  try {
    const settings = gatewaySettings(listen, allowAnonymous, all);
    const gateway = await Gateway.listen(settings, {
      limits: { shutdownDelayMs },
      onBug: onHttpBug,
      onTokenReloadError: onTokenFileError,
    });
    print(`http ${id} at ${settings.tls ? "https" : "http"}://${gateway.address}`);
    return gateway;
  } catch (error) {
    throw listenFailure(error, listen);
  }
}

/**
 * Where each node of `dev` answers HTTP. Unless it is said, that is at the usual ports when the
 * nodes are at theirs, and nowhere for a second cluster beside the first.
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

function onHttpBug(error: unknown): void {
  printError("a request over HTTP met a bug in gramme");
  printStderr(error instanceof Error ? (error.stack ?? error.message) : String(error));
}

/**
 * The door for Redis clients on the command line: the flags of `start`, and the ports that `dev`
 * gives out.
 *
 * Its code is loaded only for a node that has one: to start the others takes no longer for it.
 */

export interface RedisPortFlags {
  readonly nodes: number;
  readonly basePort: number;
  readonly redisPort?: number;
}

/** Where every Redis client looks first. */
const REDIS_PORT_DEFAULT = 6379;

/** Refuses what cannot be, before anything is open. */
function redisSettingsOf(all: AllGateways): readonly RespSettings[] {
  const { listen: redis, cluster: redisCluster, allowAnonymous } = all.redis;
  const at = (listen: string): RespSettings => gatewaySettings(listen, allowAnonymous, all);
  const gateways: readonly RespSettings[] = [
    ...(redis === undefined ? [] : [at(redis)]),
    ...(redisCluster === undefined ? [] : [{ ...at(redisCluster), isCluster: true }]),
  ];
  for (const settings of gateways) resolveRespConfig(settings);
  return gateways;
}

/** Of a node that runs: its rows are what is served. */
async function openRedis(node: RunningNode, redis: RespSettings): Promise<RespServer> {
  const { RespServer: Server } = await import("../../gateway/redis/resp-server.ts");
  try {
    const server = await Server.start(node, node.host, redis, {
      onTokenReloadError: onTokenFileError,
    });
    const name = redis.isCluster === true ? "redis cluster" : "redis";
    print(`${name} ${node.host.id} at ${server.address}`);
    return server;
  } catch (error) {
    throw listenFailure(error, redis.listen);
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
 * Where each node of `dev` serves Redis clients. Unless it is said, that is at the usual ports when
 * the nodes are at theirs, and nowhere when somebody is there: who has a Redis running keeps it.
 */
export async function redisPortsOf(flags: RedisPortFlags): Promise<readonly number[]> {
  const { nodes, basePort, redisPort } = flags;
  const first = redisPort ?? REDIS_PORT_DEFAULT;
  const ports = Array.from({ length: nodes }, (_, index) => first + index);
  if (redisPort !== undefined) return ports;
  return basePort === BASE_PORT_DEFAULT && (await areFree(ports)) ? ports : [];
}

export class Gateways {
  #http: HttpGateway | undefined = undefined;
  #grpc: GrpcGateway | undefined = undefined;
  readonly #redis: RespServer[] = [];
  #redisSettings: readonly RespSettings[] = [];

  /** When one cannot be opened, close the others. */
  async open(id: string, all: AllGateways): Promise<void> {
    const { http, grpc, redis, tokens } = all;
    const address = http.listen ?? grpc.listen ?? redis.listen ?? redis.cluster;
    if (tokens !== undefined && address === undefined) {
      printStderr("warning: --tokens has no effect without --http, --grpc or --redis");
    }
    this.#redisSettings = redisSettingsOf(all);
    this.#http = await openHttp(id, all);
    this.#grpc = await openGrpc(id, grpc, all);
  }

  onEvent(event: NodeEvent): void {
    this.#http?.onEvent(event);
  }

  /** The node runs: requests go there from now on. */
  async serve(node: RunningNode): Promise<void> {
    this.#http?.serve(node);
    this.#grpc?.serve(node);
    // Redis clients have no word for a node that is not there yet: their door opens now.
    for (const settings of this.#redisSettings) this.#redis.push(await openRedis(node, settings));
  }

  /** Again is no error. */
  async close(): Promise<void> {
    const redis = this.#redis.map((server) => server.close());
    await Promise.all([this.#http?.close(), this.#grpc?.close(), ...redis]);
  }
}

/**
 * The gRPC door on the command line: the flags of `start`, and the ports that `dev` gives out.
 *
 * Its code is loaded only for a node that has one: to start the others takes no longer for it.
 */

export interface GrpcPortFlags {
  readonly grpcPort?: number;
}

/** Before the node runs, so that probes can tell one that waits from one that is dead. */
export async function openGrpc(
  id: string,
  { listen, allowAnonymous }: ListenerSettings,
  access: GatewayAccess,
): Promise<GrpcGateway | undefined> {
  if (listen === undefined) return undefined;
  const { GrpcGateway: Gateway } = await import("../../gateway/grpc/grpc-gateway.ts");
  try {
    const gateway = await Gateway.listen(gatewaySettings(listen, allowAnonymous, access), {
      onBug: onGrpcBug,
      onTokenReloadError: onTokenFileError,
    });
    print(`grpc ${id} at ${gateway.address}`);
    return gateway;
  } catch (error) {
    throw listenFailure(error, listen);
  }
}

export function grpcPortFlag(command: Command): void {
  command.addOption(
    new Option("--grpc-port <port>", "gRPC port of n0; each further node uses the next port")
      .env("GRAMME_GRPC_PORT")
      .argParser(integerIn(1, 65_535)),
  );
}

/** What the node of this number is told. */
export function grpcArgs({ grpcPort }: GrpcPortFlags, index: number): readonly string[] {
  return grpcPort === undefined ? [] : ["--grpc", `127.0.0.1:${grpcPort + index}`];
}

function onGrpcBug(error: unknown): void {
  printError("a call over gRPC met a bug in gramme");
  printStderr(error instanceof Error ? (error.stack ?? error.message) : String(error));
}

function gatewaySettings(
  listen: string,
  allowAnonymous: boolean,
  { tokens, tls: nodeTls }: GatewayAccess,
): GatewaySettings {
  const { tls } = gatewayTls(nodeTls);
  if (tls === undefined && tokens !== undefined) warnPlaintextTokens(listen);
  return { listen, allowAnonymous, ...(tokens && { tokens }), ...(tls && { tls }) };
}

/** Of a door without TLS. */
function warnPlaintextTokens(listen: string): void {
  const address = parseAddress(listen);
  if ("problem" in address || isLoopback(address.host)) return;
  printStderr(`warning: ${listen} is plain TCP: whoever is on the way reads the tokens`);
}

function onTokenFileError(problem: string): void {
  printStderr(`warning: ${problem}. The tokens are those from before`);
}

/** The system does not let a node listen where it was told to. */

/** The end that it means; what is another error comes back as it was. */
export function listenFailure(error: unknown, listen: string): unknown {
  const { code } = error as NodeJS.ErrnoException;
  if (code === "EADDRINUSE") {
    const port = listen.slice(listen.lastIndexOf(":") + 1);
    const message = `port ${port} is in use: something else listens at ${listen}`;
    return new CommandError(EXIT.usage, message, "stop that, or choose another port");
  }
  if (code === "EADDRNOTAVAIL" || code === "EACCES" || code === "ENOTFOUND") {
    return new CommandError(EXIT.usage, `listen: cannot listen at ${listen}: ${code}`);
  }
  return error;
}
