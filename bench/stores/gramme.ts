/** Three Gramme nodes with default settings, reached by the Redis port or the native client. */
import { once } from "node:events";
import { mkdirSync } from "node:fs";
import { join, resolve } from "node:path";
import { bytes, connect } from "#src/client/index.ts";
import { CLI } from "../../test/support/clusters/cli.ts";
import { type ProcessCluster, startCluster } from "../../test/support/clusters/process-cluster.ts";
import { at, freePorts } from "../../test/support/ports.ts";
import { Connections } from "./connection.ts";
import { type RedisStore, RespClient } from "./resp-client.ts";
import { type Client, NODE_COUNT, type Store, VALUE } from "./store.ts";

export interface GrammeOptions {
  readonly isDurable?: boolean;
  /** The root of another built checkout, whose nodes run instead of those of this one. */
  readonly checkout?: string | undefined;
  readonly profileDir?: string | undefined;
}

export interface GrammeRedisStore extends RedisStore {
  /** The addresses of the native ports. */
  readonly addresses: readonly string[];
  /** Writes a CPU profile of each node during `run`. It requires the option `profileDir`. */
  readonly profile: (name: string, run: () => Promise<unknown>) => Promise<void>;
}

const PROFILE_PROBE = new URL("../profile-probe.js", import.meta.url).href;

export async function startGrammeRedis(options: GrammeOptions = {}): Promise<GrammeRedisStore> {
  const { isDurable = false, checkout, profileDir } = options;
  const ports = await freePorts(NODE_COUNT);
  const nodes = await startCluster({
    isDurable,
    ownArgs: (index) => ["--redis", at(ports[index]!)],
    programOf: () => [
      process.execPath,
      ...(profileDir === undefined ? [] : ["--import", PROFILE_PROBE]),
      checkout === undefined ? CLI : resolve(checkout, "dist/bin/gramme.js"),
    ],
  });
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
    addresses: nodes.addresses,
    profile: (name, run) => profile(nodes, profileDir!, name, run),
  };
}

export async function startGrammeNative(
  kind: "dynamo" | "sharded" | "group",
  isDurable: boolean,
): Promise<Store> {
  const nodes = await startCluster({ isDurable });
  const db = await connect(nodes.addresses);
  const bucket =
    kind === "dynamo"
      ? db.bucket("bench", bytes, { conflicts: "newest" })
      : (kind === "group" ? db.group("bench") : db).bucket("bench", bytes);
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
  nodes: ProcessCluster,
  dir: string,
  name: string,
  run: () => Promise<unknown>,
): Promise<void> {
  mkdirSync(dir, { recursive: true });
  const send = async (index: number, line: string): Promise<void> => {
    const { stdin, stdout } = nodes.running(index).process;
    stdin!.write(`${line}\n`);
    await once(stdout!, "data");
  };
  await Promise.all(nodes.indices.map((index) => send(index, "")));
  await run();
  const pathOf = (id: string): string => join(dir, `${name}-${id}.cpuprofile`);
  await Promise.all(nodes.indices.map((index) => send(index, pathOf(`n${index}`))));
  console.error(`wrote ${pathOf("*")}`);
}

function storeOf<C extends Client>(
  nodes: ProcessCluster,
  bucket: string,
  client: (caller: number) => C,
  disconnect: () => Promise<void>,
): Store<C> {
  const { pids, addresses } = nodes;
  return {
    pids,
    client: async (caller) => client(caller),
    async leader() {
      await using db = await connect(addresses);
      const [coordinator] = db.bucket(bucket, bytes).ownersOf("any key");
      return pids.findIndex((_, index) => `n${index}` === coordinator);
    },
    async stop() {
      await disconnect();
      await nodes.end();
    },
  };
}
