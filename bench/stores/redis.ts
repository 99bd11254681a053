/**
 * A Redis or Valkey primary with two replicas. Three Sentinels are added before the primary is
 * killed or paused.
 */
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { freePorts } from "../../test/support/ports.ts";
import { Connections } from "./connection.ts";
import { type Servers, startServers } from "./processes.ts";
import { type RedisStore, RespClient } from "./resp-client.ts";
import { eventually, NODE_COUNT } from "./store.ts";

/** The default of 30 s would hide the duration of the failover itself. */
const DOWN_AFTER_MS = 1_000;

export async function startRedis(
  dir: string,
  isDurable: boolean,
  program = "redis-server",
): Promise<RedisStore> {
  const ports = await freePorts(NODE_COUNT);
  const servers = startServers(
    program,
    dir,
    ports.map((port, index) => [
      ...["--port", `${port}`, "--bind", "127.0.0.1", "--save", "", "--dbfilename", `${port}.rdb`],
      ...["--repl-diskless-sync-delay", "0", "--appendfilename", `${port}.aof`],
      ...(isDurable ? ["--appendonly", "yes", "--appendfsync", "always"] : []),
      ...(index === 0 ? [] : ["--replicaof", "127.0.0.1", `${ports[0]}`]),
    ]),
  );
  const clients = new Connections<RespClient>();
  const admin = new Connections<RespClient>();
  const readInfo = (port: number, pattern: RegExp): Promise<string> =>
    eventually(async () => {
      const info = await admin.get(port, () => new RespClient(port)).command("INFO");
      const match = pattern.exec(info);
      if (match === null) throw new Error(`INFO on port ${port} does not match ${pattern}`);
      return match[1]!;
    });
  await readInfo(ports[0]!, /slave0:.*online.*\s+slave1:.*(online)/);
  let sentinels: Servers | undefined;
  let sentinelPort: number | undefined;
  return {
    pids: servers.pids,
    ports: [ports[0]!],
    async client(caller) {
      const primary =
        sentinelPort === undefined
          ? ports[0]!
          : Number(await readInfo(sentinelPort, /master0:.*address=127.0.0.1:(\d+)/));
      return clients.get(caller, () => new RespClient(primary, true));
    },
    leader: async () => 0,
    async enableFailover() {
      const sentinelPorts = await freePorts(NODE_COUNT);
      const configs = sentinelPorts.map((port) => writeSentinelConfig(dir, port, ports[0]!));
      sentinels = startServers(
        program,
        dir,
        configs.map((config) => [config, "--sentinel"]),
      );
      for (const port of sentinelPorts) await readInfo(port, /(slaves=2,sentinels=3)/);
      sentinelPort = sentinelPorts[0];
    },
    async stop() {
      clients.close();
      admin.close();
      await Promise.all([servers.stop(), sentinels?.stop()]);
    },
  };
}

function writeSentinelConfig(dir: string, port: number, primaryPort: number): string {
  const path = join(dir, `sentinel-${port}.conf`);
  const lines = [
    `port ${port}`,
    "bind 127.0.0.1",
    `sentinel monitor bench 127.0.0.1 ${primaryPort} 2`,
    `sentinel down-after-milliseconds bench ${DOWN_AFTER_MS}`,
    // After a split vote, the next election waits twice this long. The default is three minutes.
    `sentinel failover-timeout bench ${5 * DOWN_AFTER_MS}`,
  ];
  writeFileSync(path, lines.join("\n"));
  return path;
}
