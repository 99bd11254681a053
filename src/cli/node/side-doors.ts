/**
 * The doors of a node for those who speak other protocols. They are opened before it runs, so that
 * probes can tell one that waits from one that is dead, and closed before it stops.
 */
import type { GrpcDoor } from "../../gateway/grpc/grpc-door.ts";
import type { HostFact } from "../../server/runtime/host-fact.ts";
import type { RunningNode } from "../../server/lifecycle/start-node.ts";
import type { HttpDoor } from "../../gateway/http/http-door.ts";
import { type GrpcFlags, openGrpc } from "./grpc.ts";
import type { RespServer } from "../../gateway/redis/resp-server.ts";
import type { RespSettings } from "../../gateway/redis/resp-settings.ts";
import { type HttpFlags, openHttp } from "./http.ts";
import { remark } from "../shared/output.ts";
import { openRedis, type RedisFlags, redisOf } from "./redis.ts";

export interface SideDoorFlags extends HttpFlags, GrpcFlags, RedisFlags {}

export class SideDoors {
  #http: HttpDoor | undefined = undefined;
  #grpc: GrpcDoor | undefined = undefined;
  readonly #redis: RespServer[] = [];
  #redisSettings: readonly RespSettings[] = [];

  /** When one cannot be opened, close the others. */
  async open(id: string, flags: SideDoorFlags): Promise<void> {
    const { http, grpc, redis, redisCluster, tokens } = flags;
    const doors = [http, grpc, redis, redisCluster];
    if (tokens !== undefined && doors.every((door) => door === undefined)) {
      remark("warning: nobody is asked for tokens: that is for --http, --grpc and --redis");
    }
    this.#redisSettings = redisOf(flags);
    this.#http = await openHttp(id, flags);
    this.#grpc = await openGrpc(id, flags);
  }

  onFact(fact: HostFact): void {
    this.#http?.onFact(fact);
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
