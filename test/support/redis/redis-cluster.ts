/**
 * A cluster of three in-memory node processes, each with a standalone and a Redis Cluster listener.
 */
import { Redis } from "ioredis";
import { grammeJson, type RunningProcess, SMALL_RING } from "../clusters/cli.ts";
import { type ProcessCluster, startCluster } from "../clusters/process-cluster.ts";
import { at, freePorts } from "../ports.ts";

export class RedisCluster implements AsyncDisposable {
  readonly ports: readonly number[];
  /** The ports of the Redis Cluster listeners. */
  readonly slotPorts: readonly number[];
  /** One client per node. */
  readonly clients: readonly [Redis, Redis, Redis];
  /** The native address of each node. */
  readonly addresses: readonly string[];
  readonly #cluster: ProcessCluster;
  readonly #opened: Redis[] = [];

  static async start(flags: readonly string[] = []): Promise<RedisCluster> {
    const ports = await freePorts(6);
    const cluster = await startCluster({
      isDurable: false,
      args: [...SMALL_RING, ...flags],
      ownArgs: (index) => ["--redis", at(ports[index]!), "--redis-cluster", at(ports[3 + index]!)],
    });
    return new RedisCluster(cluster, ports);
  }

  private constructor(cluster: ProcessCluster, ports: readonly number[]) {
    this.#cluster = cluster;
    this.addresses = cluster.addresses;
    this.ports = ports.slice(0, 3);
    this.slotPorts = ports.slice(3);
    this.clients = [this.connect(0), this.connect(1), this.connect(2)];
  }

  get nodes(): readonly RunningProcess[] {
    return this.#cluster.indices.map((index) => this.#cluster.running(index));
  }

  connect(node: number): Redis {
    // A client whose node was killed emits an error on every reconnection attempt.
    const client = new Redis(this.ports[node]!).on("error", () => {});
    this.#opened.push(client);
    return client;
  }

  /** Runs `gramme bucket set` with these arguments. */
  async setBucket(args: string): Promise<void> {
    await grammeJson(["bucket", "set", ...args.split(" "), "--node", this.addresses[0]!]);
  }

  /** Starts a node that has been killed. */
  async restart(node: number): Promise<void> {
    await this.#cluster.start(node);
  }

  async kill(node: number): Promise<void> {
    await this.#cluster.kill(node);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#opened) client.disconnect();
    await this.#cluster.end();
  }
}
