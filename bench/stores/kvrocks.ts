/** A Kvrocks primary with two replicas, each of which syncs its writes. */
import { mkdirSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "../nodes.ts";
import { Connections } from "./connection.ts";
import { startServers } from "./processes.ts";
import { RespClient } from "./resp-client.ts";
import { eventually, NODE_COUNT, type Store } from "./store.ts";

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
  const clients = new Connections<RespClient>();
  return {
    pids: servers.pids,
    client: async (caller) => clients.get(caller, () => new RespClient(ports[0]!, true)),
    leader: async () => servers.pids[0]!,
    async stop() {
      clients.close();
      await servers.stop();
    },
  };
}
