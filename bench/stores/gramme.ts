/** Three Gramme nodes with default settings, reached by the Redis port or the native client. */
import { mkdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { bytes, connect } from "#src/client/index.ts";
import { type Nodes, redisPortsOf, startNodes } from "../nodes.ts";
import type { ProfileQuery } from "../profile-probe.ts";
import { Connections } from "./connection.ts";
import { type RedisStore, RespClient } from "./resp-client.ts";
import { type Client, NODE_COUNT, type Store, VALUE } from "./store.ts";

export interface GrammeOptions {
  /** Without a data directory, the nodes use the memory engine. */
  readonly dir?: string;
  /** The root of another built checkout, whose nodes run instead of those of this one. */
  readonly checkout?: string;
  readonly profileDir?: string | undefined;
}

export interface GrammeRedisStore extends RedisStore {
  /** Writes a CPU profile of each node during `run`. It requires the option `profileDir`. */
  readonly profile: (name: string, run: () => Promise<unknown>) => Promise<void>;
}

const PROFILE_PROBE = new URL("../profile-probe.js", import.meta.url).href;

export async function startGrammeRedis(options: GrammeOptions = {}): Promise<GrammeRedisStore> {
  const { dir, checkout, profileDir } = options;
  const nodes = await startNodes(
    dir,
    ["--redis", "127.0.0.1:0"],
    profileDir === undefined ? [] : ["--import", PROFILE_PROBE],
    checkout === undefined ? undefined : resolve(checkout, "dist/bin/gramme.js"),
  );
  const ports = redisPortsOf(nodes);
  const connections = new Connections<RespClient>();
  const store = storeOf(
    nodes,
    "db0",
    (caller) => connections.get(caller, () => new RespClient(ports[caller % NODE_COUNT]!)),
    async () => connections.close(),
  );
  return {
    ...store,
    ports,
    profile: (name, run) => profile(nodes, profileDir!, name, run),
  };
}

export async function startGrammeNative(
  mode: "overwrite" | "linearizable",
  dir?: string,
  sharded = true,
): Promise<Store> {
  const nodes = await startNodes(dir);
  const db = await connect(nodes.addresses);
  const bucket = db.bucket("bench", bytes, { mode });
  if (!sharded) await bucket.configure({ sharded });
  const value = Buffer.from(VALUE);
  const client: Client = {
    put: (key) => bucket.put(key, value),
    async get(key) {
      if ((await bucket.get(key))?.length !== value.length) throw new Error(`${key} is missing`);
    },
  };
  return storeOf(
    nodes,
    bucket.name,
    () => client,
    () => db.close(),
  );
}

async function profile(
  { processes }: Nodes,
  dir: string,
  name: string,
  run: () => Promise<unknown>,
): Promise<void> {
  mkdirSync(dir, { recursive: true });
  await Promise.all(processes.map((node) => node.ask({ action: "start" } satisfies ProfileQuery)));
  await run();
  const pathOf = (id: string): string => join(dir, `${name}-${id}.cpuprofile`);
  await Promise.all(
    processes.map((node) =>
      node.ask({ action: "stop", path: pathOf(node.id) } satisfies ProfileQuery),
    ),
  );
  console.error(`wrote ${pathOf("*")}`);
}

function storeOf<C extends Client>(
  { processes, addresses }: Nodes,
  bucket: string,
  client: (caller: number) => C,
  disconnect: () => Promise<void>,
): Store<C> {
  const pids = processes.map(({ pid }) => pid);
  return {
    pids,
    client: async (caller) => client(caller),
    async leader() {
      await using db = await connect(addresses);
      const [coordinator] = db.bucket(bucket, bytes).ownersOf("any key");
      return processes.find(({ id }) => id === coordinator)!.pid;
    },
    async stop() {
      await disconnect();
      await Promise.all(processes.map((node) => node.kill()));
    },
  };
}
