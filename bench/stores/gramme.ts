/** Three Gramme nodes with default settings, reached by the Redis port or the native client. */
import { bytes, connect } from "#src/client/index.ts";
import { type Nodes, redisPortsOf, startNodes } from "../nodes.ts";
import { Connections } from "./connection.ts";
import { RespClient } from "./resp-client.ts";
import { type Client, NODE_COUNT, type RedisStore, type Store, VALUE } from "./store.ts";

/** Without `dir`, the nodes use the memory engine. */
export async function startGrammeRedis(dir?: string): Promise<RedisStore> {
  const nodes = await startNodes(dir, ["--redis", "127.0.0.1:0"]);
  const ports = await redisPortsOf(nodes);
  const connections = new Connections<RespClient>();
  const store = storeOf(
    nodes,
    (slot) => connections.get(slot, () => new RespClient(ports[slot % NODE_COUNT]!)),
    async () => connections.close(),
  );
  return { ...store, port: ports[0]! };
}

export async function startGrammeNative(mode: "overwrite" | "cas", dir?: string): Promise<Store> {
  const nodes = await startNodes(dir);
  const db = await connect(nodes.addresses);
  const bucket = db.bucket("bench", bytes, { mode });
  const value = Buffer.from(VALUE);
  const client: Client = {
    put: (key) => bucket.put(key, value),
    async get(key) {
      if ((await bucket.get(key))?.length !== value.length) throw new Error(`${key} is missing`);
    },
  };
  return storeOf(
    nodes,
    () => client,
    () => db.close(),
  );
}

function storeOf(
  { processes }: Nodes,
  client: (slot: number) => Client,
  disconnect: () => Promise<void>,
): Store {
  const pids = processes.map(({ pid }) => pid);
  return {
    pids,
    client: async (slot) => client(slot),
    leader: async () => pids[0]!,
    async stop() {
      await disconnect();
      await Promise.all(processes.map((node) => node.kill()));
    },
  };
}
