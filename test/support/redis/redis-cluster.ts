/**
 * A cluster of three in-memory node processes, each with a standalone and a Redis Cluster listener.
 */
import { Redis } from "ioredis";
import { grammeJson, RunningProcess, SMALL_RING } from "../clusters/cli.ts";
import { at, freePorts } from "../ports.ts";

export class RedisCluster implements AsyncDisposable {
  readonly ports: readonly number[];
  /** The ports of the Redis Cluster listeners. */
  readonly slotPorts: readonly number[];
  /** One client per node. */
  readonly clients: readonly [Redis, Redis, Redis];
  readonly nodes: RunningProcess[];
  /** The native address of each node. */
  readonly addresses: readonly string[];
  readonly #args: readonly string[][];
  readonly #opened: Redis[] = [];

  static async start(flags: readonly string[] = []): Promise<RedisCluster> {
    const free = await freePorts(9);
    const peers = [0, 1, 2].map((index) => `n${index}=${at(free[index]!)}`).join();
    const args = [0, 1, 2].map((index) => {
      const member = ["--id", `n${index}`, "--listen", at(free[index]!), "--peers", peers];
      const listeners = ["--redis", at(free[3 + index]!), "--redis-cluster", at(free[6 + index]!)];
      return ["start", ...member, ...listeners, ...SMALL_RING, ...flags];
    });
    const nodes = await Promise.all(args.map((each) => RunningProcess.start(each)));
    return new RedisCluster(nodes, args, free);
  }

  private constructor(
    nodes: RunningProcess[],
    args: readonly string[][],
    ports: readonly number[],
  ) {
    this.nodes = nodes;
    this.#args = args;
    this.addresses = ports.slice(0, 3).map((port) => at(port));
    this.ports = ports.slice(3, 6);
    this.slotPorts = ports.slice(6);
    this.clients = [this.connect(0), this.connect(1), this.connect(2)];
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
    this.nodes[node] = await RunningProcess.start(this.#args[node]!);
  }

  async kill(node: number): Promise<void> {
    await this.nodes[node]!.stop("SIGKILL");
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const client of this.#opened) client.disconnect();
    await Promise.all(this.nodes.map((node) => node.stop("SIGKILL")));
  }
}
