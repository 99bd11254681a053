/**
 * A cluster of three in-memory node processes, each with a standalone and a Redis Cluster listener.
 */
import { Redis } from "ioredis";
import { RunningProcess, SMALL_RING } from "./cli.ts";
import { at, freePorts } from "./ports.ts";

/** Makes database 0 a sharded bucket, which the cluster listener serves too. */
export const SHARDED: readonly string[] = ["--redis-databases", "0=default"];

export class RedisCluster implements AsyncDisposable {
  readonly ports: readonly number[];
  /** The ports of the Redis Cluster listeners. */
  readonly slotPorts: readonly number[];
  /** One client per node. */
  readonly clients: readonly [Redis, Redis, Redis];
  readonly nodes: readonly RunningProcess[];
  readonly #opened: Redis[] = [];

  static async start(flags: readonly string[] = []): Promise<RedisCluster> {
    const free = await freePorts(9);
    const peers = [0, 1, 2].map((index) => `n${index}=${at(free[index]!)}`).join();
    const nodes = [0, 1, 2].map((index) => {
      const member = ["--id", `n${index}`, "--listen", at(free[index]!), "--peers", peers];
      const listeners = ["--redis", at(free[3 + index]!), "--redis-cluster", at(free[6 + index]!)];
      return RunningProcess.start(["start", ...member, ...listeners, ...SMALL_RING, ...flags]);
    });
    return new RedisCluster(await Promise.all(nodes), free.slice(3, 6), free.slice(6));
  }

  private constructor(nodes: readonly RunningProcess[], ports: number[], slotPorts: number[]) {
    this.nodes = nodes;
    this.ports = ports;
    this.slotPorts = slotPorts;
    this.clients = [this.connect(0), this.connect(1), this.connect(2)];
  }

  connect(node: number): Redis {
    // A client whose node was killed emits an error on every reconnection attempt.
    const client = new Redis(this.ports[node]!).on("error", () => {});
    this.#opened.push(client);
    return client;
  }

  async kill(node: number): Promise<void> {
    await this.nodes[node]!.stop("SIGKILL");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#opened) client.disconnect();
    await Promise.all(this.nodes.map((node) => node.stop("SIGKILL")));
  }
}
