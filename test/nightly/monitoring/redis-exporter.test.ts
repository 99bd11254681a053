/** Runs `redis_exporter` against a real Redis and against a cluster, after the same commands. */
import { Redis } from "ioredis";
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import { RespServer } from "#src/gateway/redis/resp-server.ts";
import { eventually } from "../../support/eventually.ts";
import { LocalCluster } from "../../support/clusters/local-cluster.ts";
import { at, freePorts } from "../../support/ports.ts";
import { debianProgram, redisProgram } from "../../support/programs.ts";
import { shardDatabase } from "../../support/redis/raw-redis-client.ts";

const exporter = debianProgram("prometheus-redis-exporter");
const redisServer = redisProgram("redis-server");

/** The samples that must be equal. */
const EQUAL =
  /^redis_(up|db_keys|db_keys_expiring|keyspace_(hits|misses)_total)\b|cmd="(get|set|del|hset)"|err="WRONGTYPE"/;

/** The other metrics of the exporter's dashboard, which must be above zero. */
const POSITIVE =
  "connected_clients config_maxclients memory_used_bytes commands_processed_total " +
  "commands_duration_seconds_total net_input_bytes_total net_output_bytes_total " +
  "cpu_user_seconds_total db_avg_ttl_seconds";

async function runCommands(port: number): Promise<void> {
  const redis = new Redis(port).on("error", () => {});
  try {
    for (let index = 0; index < 30; index++) await redis.set(`plain:${index}`, "v");
    for (let index = 0; index < 5; index++) await redis.del(`plain:${index}`);
    for (let index = 0; index < 9; index++) await redis.get(`plain:${index}`);
    await redis.set("expired", "v", "PX", 1);
    await redis.set("session", "v", "EX", 3_600);
    await redis.select(7);
    await redis.hset("large", Object.fromEntries(Array.from(Array(500).keys(), (n) => [n, n])));
    await redis.expire("large", 3_600);
    await assert.rejects(redis.incr("large"), /WRONGTYPE/);
  } finally {
    redis.disconnect();
  }
}

test(
  "redis_exporter: reports the keys and commands of a cluster as it does those of Redis",
  { skip: exporter.skip || redisServer.skip },
  async (t) => {
    const [redisPort = 0, exporterPort = 0] = await freePorts(2);
    const children = [
      spawn(redisServer.path, ["--port", `${redisPort}`, "--bind", "127.0.0.1", "--save", ""]),
      spawn(exporter.path, ["-web.listen-address", at(exporterPort)], { stdio: "ignore" }),
    ];
    t.after(() => children.forEach((child) => child.kill("SIGKILL")));
    // No node stores all keys, and database 0 is sharded.
    const settings = { replicas: 2, partitions: 16, request: { timeoutMs: 10_000 } };
    const cluster = await LocalCluster.start({ settings });
    const server = await RespServer.start(cluster.nodes[0]!, { listen: at(0) });
    t.after(() => server.close().then(() => cluster.stop()));
    await shardDatabase(server);
    await Promise.all([runCommands(redisPort), runCommands(server.port)]);

    const scrape = async (port: number): Promise<readonly string[]> => {
      const response = await fetch(`http://${at(exporterPort)}/scrape?target=${at(port)}`);
      return (await response.text()).split("\n").filter((line) => line.startsWith("redis_"));
    };
    const comparable = (lines: readonly string[]): readonly string[] =>
      lines.filter((line) => EQUAL.test(line) && !/duration|latenc/.test(line));
    const compare = async (): Promise<readonly string[]> => {
      const [ours, theirs] = await Promise.all([scrape(server.port), scrape(redisPort)]);
      assert.deepEqual(comparable(ours), comparable(theirs));
      return ours;
    };
    const lines = await eventually("the metrics are equal", compare);
    assert.ok(lines.includes('redis_db_keys{db="db0"} 26'));
    assert.ok(lines.some((line) => line.startsWith("redis_slowlog_length ")));
    for (const name of POSITIVE.split(" ")) {
      const samples = lines.filter((line) => line.split(/[{ ]/)[0] === `redis_${name}`);
      assert.ok(
        samples.some((line) => Number(line.split(" ").at(-1)) > 0),
        name,
      );
    }
    await cluster.nodes.pop()!.stop();
    await eventually("the other replicas count the keys of a stopped node", compare);
  },
);
