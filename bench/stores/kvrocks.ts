/** A Kvrocks primary with two replicas, each of which syncs its writes. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "../../test/support/ports.ts";
import { Connections } from "./connection.ts";
import { startServers } from "./processes.ts";
import { RespClient } from "./resp-client.ts";
import { eventually, NODE_COUNT, type Store } from "./store.ts";

const STALLED_AFTER_MS = 1_000;

export async function startKvrocks(dir: string): Promise<Store> {
  const ports = await freePorts(NODE_COUNT);
  const servers = startServers(
    "kvrocks",
    dir,
    ports.map((port, index) => {
      const lines = [`port ${port}`, `dir ${join(dir, `${port}`)}`, "log-level error"];
      lines.push("rocksdb.write_options.sync yes");
      if (index > 0) lines.push(`slaveof 127.0.0.1 ${ports[0]}`);
      mkdirSync(join(dir, `${port}`));
      writeFileSync(join(dir, `${port}.conf`), lines.join("\n"));
      return ["-c", `${port}.conf`];
    }),
  );
  for (const port of ports.slice(1)) {
    await eventually(async () => {
      const client = new RespClient(port);
      const info = await client.command("INFO", "replication").finally(() => client.close());
      if (!info.includes("link_status:up")) throw new Error(`port ${port} does not replicate`);
    });
  }
  const clients = new KvrocksClients(ports[0]!);
  return {
    pids: servers.pids,
    client: async (caller) => ({
      put: (key) => clients.send(caller, (client) => client.put(key)),
      get: (key) => clients.send(caller, (client) => client.get(key)),
    }),
    leader: async () => servers.pids[0]!,
    async stop() {
      clients.close();
      await servers.stop();
    },
  };
}

/**
 * One connection for each caller. Kvrocks 2.14 occasionally stops responding on a connection that
 * uses `WAIT`, although its replicas have every write. The request is then repeated on a new one.
 */
export class KvrocksClients {
  readonly #connections: Connections<RespClient> = new Connections();
  readonly #open: () => RespClient;

  constructor(port: number) {
    this.#open = () => new RespClient(port, true);
  }

  async send<T>(caller: number, request: (client: RespClient) => Promise<T>): Promise<T> {
    const client = this.#connections.get(caller, this.#open);
    let hasStalled = false;
    const timer = setTimeout(() => {
      hasStalled = true;
      client.close();
    }, STALLED_AFTER_MS);
    try {
      return await request(client);
    } catch (error) {
      if (!hasStalled) throw error;
      console.error("Kvrocks did not respond, so the client reconnects.");
      return await request(this.#connections.get(caller, this.#open));
    } finally {
      clearTimeout(timer);
    }
  }

  close(): void {
    this.#connections.close();
  }
}
