/**
 * The door for Redis clients on the command line: the flags of `start`, and the ports that `dev`
 * gives out.
 *
 * Its code is loaded only for a node that has one: to start the others takes no longer for it.
 */
import { Option, type Command } from "commander";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import type { RespServer } from "../../gateway/redis/resp-server.ts";
import { checkedResp, type RespSettings } from "../../gateway/redis/resp-settings.ts";
import { type DoorFlags, doorSettings, onTokensRefused } from "./door-flags.ts";
import { CommandError, EXIT } from "../shared/exit-codes.ts";
import { BASE_PORT_DEFAULT, integerIn } from "../shared/flags.ts";
import { listenFailure } from "./listen-failure.ts";
import { areFree } from "./local-cluster.ts";
import { print } from "../shared/output.ts";

export interface RedisFlags extends DoorFlags {
  readonly redis?: string;
  readonly redisCluster?: string;
  readonly redisOpen?: true;
}

export interface RedisPortFlags {
  readonly nodes: number;
  readonly basePort: number;
  readonly redisPort?: number;
}

/** Where every Redis client looks first. */
const REDIS_PORT_DEFAULT = 6379;

/** Refuses what cannot be, before anything is open. */
export function redisOf(flags: RedisFlags): readonly RespSettings[] {
  const { redis, redisCluster, redisOpen } = flags;
  if (redis === undefined && redisCluster === undefined) {
    if (redisOpen === undefined) return [];
    const problem = "there is no door for Redis clients that this could be said of";
    throw new CommandError(EXIT.usage, problem, "open one with --redis host:port");
  }
  const at = (listen: string): RespSettings => doorSettings(listen, redisOpen === true, flags);
  const doors: readonly RespSettings[] = [
    ...(redis === undefined ? [] : [at(redis)]),
    ...(redisCluster === undefined ? [] : [{ ...at(redisCluster), isCluster: true }]),
  ];
  for (const settings of doors) checkedResp(settings);
  return doors;
}

/** Of a node that runs: its rows are what is served. */
export async function openRedis(node: RunningNode, redis: RespSettings): Promise<RespServer> {
  const { RespServer: Server } = await import("../../gateway/redis/resp-server.ts");
  try {
    const server = await Server.start(node, node.host, redis, { onTokensRefused });
    const name = redis.isCluster === true ? "redis cluster" : "redis";
    print(`${name} ${node.host.id} at ${server.address}`);
    return server;
  } catch (error) {
    throw listenFailure(error, redis.listen);
  }
}

export function redisPortFlag(command: Command): void {
  command.addOption(
    new Option("--redis-port <port>", "n0 serves Redis clients here, n1 at the next port …")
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
