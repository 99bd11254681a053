/** Starts three durable node processes, each with a Redis listener, for the duration of a test. */
import type { TestContext } from "node:test";
import { Redis } from "ioredis";
import { DurableCluster, SMALL_RESERVE } from "./durable-cluster.ts";
import { at, freePorts } from "../ports.ts";

export interface DurableRedis {
  readonly cluster: DurableCluster;
  /** The Redis port of each node. */
  readonly ports: readonly number[];
  /** Opens a connection that never sends a command twice. */
  readonly connect: (index: number) => Redis;
}

export async function startDurableRedis(
  t: TestContext,
  args: readonly string[] = [],
): Promise<DurableRedis> {
  const ports = await freePorts(3);
  const cluster = await DurableCluster.start({
    args: [...SMALL_RESERVE, ...args],
    ownArgs: (index) => ["--redis", at(ports[index]!)],
  });
  const clients: Redis[] = [];
  t.after(async () => {
    for (const client of clients) client.disconnect();
    await cluster.end();
  });
  const connect = (index: number): Redis => {
    const client = new Redis(ports[index]!, { retryStrategy: () => null }).on("error", () => {});
    clients.push(client);
    return client;
  };
  return { cluster, ports, connect };
}
