/** The server introspection commands: `INFO`, `TIME`, `CONFIG` and `COMMAND`. */
import { VERSION } from "../../../server/version.ts";
import { commandKeys, hasMovableKeys, NO_KEYS } from "../session/command-spec.ts";
import { keylessCommand, type RedisCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError } from "../resp/redis-error.ts";
import { ErrorReply, OK, type RespReply, VerbatimReply, StatusReply } from "../resp/reply.ts";
import type { RedisSession } from "../session/session.ts";
import { textOf } from "../resp/arguments.ts";
import { configGet, configSet, maxmemoryOf } from "./config.ts";
import { REDIS_VERSION } from "../resp/redis-version.ts";

export const SERVER_COMMANDS: readonly RedisCommand[] = [
  {
    name: "info",
    arity: -1,
    flags: [],
    keys: NO_KEYS,
    summary: "Returns server information and statistics.",
    run: (session, args) => new VerbatimReply(info(session, args)),
  },
  {
    name: "time",
    arity: 1,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Returns this node's clock in seconds and microseconds.",
    isData: true,
    run: () => {
      const ms = Date.now();
      return [String(Math.floor(ms / 1000)), String((ms % 1000) * 1000)];
    },
  },
  keylessCommand("role", 1, "Returns master, because every node accepts writes.", () => [
    "master",
    0,
    [],
  ]),
  keylessCommand("module|list", 2, "Returns an empty list.", () => []),
  {
    name: "config|get",
    arity: -3,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "Returns the settings that match a pattern.",
    run: configGet,
  },
  {
    name: "config|set",
    arity: -4,
    flags: ["admin"],
    keys: NO_KEYS,
    summary:
      "Sets maxmemory and maxmemory-policy for the selected database, and notify-keyspace-events.",
    run: configSet,
  },
  {
    name: "config|resetstat",
    arity: 2,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "Resets the connection and command counters.",
    run: ({ server }) => {
      server.connectionCount = 0;
      server.commandCount = 0;
      return OK;
    },
  },
  {
    name: "command",
    arity: -1,
    flags: [],
    keys: NO_KEYS,
    summary: "Returns the arity, flags and key positions of all commands.",
    run: ({ server }) => allCommands(server).map(describeCommand),
  },
  {
    name: "command|count",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "Returns the number of commands.",
    run: ({ server }) => allCommands(server).length,
  },
  {
    name: "command|list",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "Returns all command names.",
    run: ({ server }) => allCommands(server).map(({ name }) => name),
  },
  {
    name: "command|info",
    arity: -2,
    flags: [],
    keys: NO_KEYS,
    summary: "Like COMMAND, for the named commands.",
    run: ({ server }, args) => {
      if (args.length === 2) return allCommands(server).map(describeCommand);
      return named(server, args).map((command) => command && describeCommand(command));
    },
  },
  {
    name: "command|docs",
    arity: -2,
    flags: [],
    keys: NO_KEYS,
    summary: "Returns the summary and group of commands.",
    run: commandDocs,
  },
  {
    name: "command|getkeys",
    arity: -3,
    flags: [],
    keys: NO_KEYS,
    summary: "Extracts the keys from a command's arguments.",
    run: ({ server }, args) => {
      const requested = args.slice(2);
      const command = server.commands.find(requested);
      if (command instanceof ErrorReply) {
        const hasWrongCount = command.text.startsWith("ERR wrong number of arguments");
        if (!hasWrongCount) throw new RedisError("ERR Invalid command specified");
        throw new RedisError("ERR Invalid number of arguments specified for command");
      }
      const keys = commandKeys({ command, args: requested });
      if (keys.length === 0) throw new RedisError("ERR The command has no key arguments");
      return keys;
    },
  },
];

function info(session: RedisSession, args: CommandArgs): string {
  const { server } = session;
  const memory = server.memoryStatus();
  const maxmemory = maxmemoryOf(session);
  const sections = {
    Server: {
      redis_version: REDIS_VERSION,
      redis_mode: server.slots === undefined ? "standalone" : "cluster",
      gramme_version: VERSION,
      os: process.platform,
      process_id: process.pid,
      tcp_port: server.port,
      uptime_in_seconds: Math.floor((performance.now() - server.startedAt) / 1000),
    },
    Clients: { connected_clients: server.sessions.size, blocked_clients: server.blocked.count },
    Memory: {
      used_memory: memory.rowBytes + memory.bufferBytes,
      used_memory_rss: process.memoryUsage.rss(),
      used_memory_dataset: memory.rowBytes,
      maxmemory: maxmemory.bytes,
      maxmemory_dataset: memory.rowBytesMax,
      maxmemory_clients: memory.bufferBytesMax,
      maxmemory_policy: maxmemory.policy,
    },
    Persistence: { loading: 0 },
    Stats: {
      total_connections_received: server.connectionCount,
      total_commands_processed: server.commandCount,
      evicted_keys: server.bucketUsage().reduce((sum, { evictedKeys }) => sum + evictedKeys, 0),
      evicted_clients: memory.evictedConnections,
    },
    Replication: { role: "master", connected_slaves: 0 },
    Cluster: { cluster_enabled: server.slots === undefined ? 0 : 1 },
  };
  const requested = new Set(args.slice(1).map((arg) => textOf(arg).toLowerCase()));
  const isAll = ["all", "default", "everything"].some((arg) => requested.has(arg));
  return Object.entries(sections)
    .filter(([name]) => requested.size === 0 || isAll || requested.has(name.toLowerCase()))
    .map(([name, fields]) => {
      const lines = Object.entries(fields).map(([field, value]) => `${field}:${value}\r\n`);
      return `# ${name}\r\n${lines.join("")}`;
    })
    .join("\r\n");
}

function allCommands({ commands }: RedisSession["server"]): readonly RedisCommand[] {
  return commands.groups.flatMap((group) => group.commands);
}

function named(
  { commands }: RedisSession["server"],
  args: CommandArgs,
): readonly (RedisCommand | null)[] {
  return args.slice(2).map((arg) => commands.named(textOf(arg)) ?? null);
}

function describeCommand({ name, arity, flags, keys }: RedisCommand): RespReply {
  const args = flags.map((flag) => new StatusReply(flag));
  const { first, last, step } = keys;
  if (hasMovableKeys(keys)) args.push(new StatusReply("movablekeys"));
  return [name, arity, new Set(args), first, last, step, new Set(), [], [], []];
}

function commandDocs({ server }: RedisSession, args: CommandArgs): RespReply {
  const requested = new Set(args.length === 2 ? allCommands(server) : named(server, args));
  const docs = new Map<RespReply, RespReply>();
  for (const { name: group, commands } of server.commands.groups) {
    for (const command of commands) {
      if (!requested.has(command)) continue;
      const { name, summary } = command;
      docs.set(name, new Map(Object.entries({ summary, group })));
    }
  }
  return docs;
}
