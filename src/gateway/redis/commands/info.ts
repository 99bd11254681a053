/** `INFO`, with the sections and fields that client libraries and `redis_exporter` read. */
import { randomBytes } from "node:crypto";
import { totalmem } from "node:os";
import { VERSION } from "../../../server/version.ts";
import { textOf } from "../../../core/commands/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { REDIS_VERSION } from "../resp/redis-version.ts";
import { VerbatimReply } from "../../../core/commands/reply.ts";
import type { RedisSession, RespServerState } from "../session/session.ts";
import { maxmemoryOf } from "./config.ts";
import { countKeyspaces, nearestReplica } from "../../../client/api/key-counts.ts";
import { bucketOf, keyspace } from "../../../core/model/keys/key.ts";
import type { KeyCounts } from "../../../net/admin-methods.ts";

const NODE_TIMEOUT_MS = 500;
/** Tools recognize a restart by a change of this ID. */
const RUN_ID = randomBytes(20).toString("hex");

type Fields = Readonly<Record<string, string | number>>;

const SECTIONS: Readonly<Record<string, (session: RedisSession) => Fields | Promise<Fields>>> = {
  Server: ({ server }) => {
    const seconds = Math.floor((performance.now() - server.startedAt) / 1000);
    return {
      redis_version: REDIS_VERSION,
      redis_mode: server.slots === undefined ? "standalone" : "cluster",
      gramme_version: VERSION,
      os: process.platform,
      arch_bits: /64|390x/.test(process.arch) ? 64 : 32,
      process_id: process.pid,
      run_id: RUN_ID,
      tcp_port: server.port,
      server_time_usec: Date.now() * 1000,
      uptime_in_seconds: seconds,
      uptime_in_days: Math.floor(seconds / 86_400),
    };
  },
  Clients: ({ server }) => ({
    connected_clients: server.sessions.size,
    maxclients: server.settings.limits.clientConnectionsMax,
    blocked_clients: server.blocked.count,
    tracking_clients: 0,
  }),
  Memory: (session) => {
    const memory = session.server.memoryStatus();
    const maxmemory = maxmemoryOf(session);
    return {
      ...size("used_memory", memory.rowBytes + memory.bufferBytes),
      ...size("used_memory_rss", process.memoryUsage.rss()),
      used_memory_dataset: memory.rowBytes,
      ...size("total_system_memory", totalmem()),
      ...size("maxmemory", maxmemory.bytes),
      maxmemory_dataset: memory.rowBytesMax,
      maxmemory_clients: memory.bufferBytesMax,
      maxmemory_policy: maxmemory.policy,
      mem_clients_normal: memory.bufferBytes,
    };
  },
  Persistence: ({ server }) => ({
    loading: 0,
    async_loading: 0,
    rdb_bgsave_in_progress: 0,
    aof_enabled: server.settings.storage === undefined ? 0 : 1,
    aof_rewrite_in_progress: 0,
  }),
  Stats: ({ server }) => {
    const { stats } = server;
    const { input, output } = stats.bytes;
    return {
      total_connections_received: stats.connectionCount,
      total_commands_processed: stats.commandCount,
      total_net_input_bytes: input,
      total_net_output_bytes: output,
      rejected_connections: stats.rejectedConnections,
      evicted_keys: server.bucketUsage().reduce((sum, { evictedKeys }) => sum + evictedKeys, 0),
      evicted_clients: server.memoryStatus().evictedConnections,
      keyspace_hits: stats.hits,
      keyspace_misses: stats.misses,
      total_error_replies: stats.errorCount,
    };
  },
  Replication: () => ({ role: "master", connected_slaves: 0, master_repl_offset: 0 }),
  CPU: () => {
    const { system, user } = process.cpuUsage();
    return { used_cpu_sys: (system / 1e6).toFixed(6), used_cpu_user: (user / 1e6).toFixed(6) };
  },
  Commandstats: commandStats,
  Errorstats: ({ server }) =>
    Object.fromEntries(
      Array.from(server.stats.errors, ([code, count]) => [`errorstat_${code}`, `count=${count}`]),
    ),
  Cluster: ({ server }) => ({ cluster_enabled: server.slots === undefined ? 0 : 1 }),
  Keyspace: keysByDatabase,
};

export async function info(session: RedisSession, args: CommandArgs): Promise<VerbatimReply> {
  const requested = new Set(args.slice(1).map((arg) => textOf(arg).toLowerCase()));
  const isDefault = requested.size === 0 || requested.has("default");
  const isAll = requested.has("all") || requested.has("everything");
  const texts: string[] = [];
  for (const [name, fieldsOf] of Object.entries(SECTIONS)) {
    const isImplied = isAll || (isDefault && name !== "Commandstats");
    if (!isImplied && !requested.has(name.toLowerCase())) continue;
    const fields = Object.entries(await fieldsOf(session));
    texts.push(`# ${name}\r\n${fields.map(([field, value]) => `${field}:${value}\r\n`).join("")}`);
  }
  return new VerbatimReply(texts.join("\r\n"));
}

/** Returns a field in bytes, and its form for dashboards, such as `1.50M`. */
function size(name: string, bytes: number): Fields {
  const power = Math.min(5, Math.floor(Math.log2(bytes || 1) / 10));
  const number = power === 0 ? bytes : (bytes / 1024 ** power).toFixed(2);
  return { [name]: bytes, [`${name}_human`]: `${number}${"BKMGTP"[power]}` };
}

function commandStats({ server }: RedisSession): Fields {
  const fields: Record<string, string> = {};
  for (const [{ name, flags }, { calls, ms, rejected, failed }] of server.stats.commands) {
    // As in Redis, the time that a command is blocked does not count.
    const usec = flags.includes("blocking") ? 0 : Math.round(ms * 1000);
    fields[`cmdstat_${name}`] =
      `calls=${calls},usec=${usec},usec_per_call=${(usec / (calls || 1)).toFixed(2)},` +
      `rejected_calls=${rejected},failed_calls=${failed}`;
  }
  return fields;
}

/** Lists the databases that have keys, if the token may read them or has the grant `monitor`. */
async function keysByDatabase(session: RedisSession): Promise<Fields> {
  const { databases, server } = session;
  const isMonitor = session.isAllowed("monitor", "");
  const visible = databases.filter((name) => isMonitor || session.isAllowed("read", `${name}/`));
  const counts = await countKeys(server, visible);
  const fields: Record<string, string> = {};
  for (const [database, bucket] of databases.entries()) {
    const { keys = 0, expiring = 0, ttlMs = 0 } = counts.get(bucket) ?? {};
    const meanTtlMs = expiring === 0 ? 0 : Math.round(ttlMs / expiring);
    if (keys > 0) fields[`db${database}`] = `keys=${keys},expires=${expiring},avg_ttl=${meanTtlMs}`;
  }
  return fields;
}

/**
 * Counts the keys of databases for `INFO`. It lists no keys, because client libraries send `INFO`
 * on every new connection.
 *
 * Omits a bucket if no replica of one of its partitions responds. Like `DBSIZE`, the cluster
 * listener counts only the partitions that this node coordinates.
 */
async function countKeys(
  server: RespServerState,
  buckets: readonly string[],
): Promise<ReadonlyMap<string, Pick<KeyCounts, "keys" | "expiring" | "ttlMs">>> {
  const totals = new Map(buckets.map((bucket) => [bucket, { keys: 0, expiring: 0, ttlMs: 0 }]));
  if (buckets.length === 0) return totals;
  const isCoordinated = await server.slots?.preferredCoordinatorRule(false);
  const layout = server.layout();
  const all = [...Array(layout.partitionCount).keys()];
  const { counts, missing } = await countKeyspaces(server.members, {
    keyspaces: buckets.map((bucket) => keyspace(bucket, "plain")),
    partitions: all.filter((partition) => isCoordinated?.(layout, partition) ?? true),
    choose: nearestReplica({ id: server.nodeId, isConnected: (id) => server.host.isConnected(id) }),
    timeoutMs: NODE_TIMEOUT_MS,
  });
  for (const bucket of buckets) {
    const only = layout.partitioner.groupPartitionOf(`${bucket}/`);
    if (only === undefined ? missing.length > 0 : missing.includes(only)) totals.delete(bucket);
  }
  for (const count of counts) {
    const total = totals.get(bucketOf(count.keyspace));
    if (total === undefined) continue;
    total.keys += count.keys;
    total.expiring += count.expiring;
    total.ttlMs += count.ttlMs;
  }
  return totals;
}
