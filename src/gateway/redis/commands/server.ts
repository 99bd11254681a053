/**
 * Commands about the server: what it is, what it can, what it was told.
 */
import { VERSION } from "../../../server/version.ts";
import { type Command, keysIn, NO_KEYS } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { Glob } from "../session/glob.ts";
import { DATABASES } from "../session/keyspace.ts";
import { Refusal } from "../resp/refusal.ts";
import { Failure, OK, type Reply, Report, Status } from "../resp/reply.ts";
import type { Session } from "../session/session.ts";
import { textOf } from "../resp/word.ts";
import { REDIS_VERSION } from "./connection.ts";

const SETTINGS_MAX = 1_000;
/** What libraries and tools ask for, as it is here. */
const FIXED_SETTINGS: ReadonlyMap<string, string> = new Map([
  ["appendonly", "no"],
  ["databases", String(DATABASES)],
  ["maxmemory", "0"],
  ["maxmemory-policy", "noeviction"],
  ["replica-read-only", "no"],
  ["save", ""],
  ["timeout", "0"],
]);

export const SERVER_COMMANDS: readonly Command[] = [
  {
    name: "info",
    arity: -1,
    flags: [],
    keys: NO_KEYS,
    summary: "What the server is, in sections.",
    run: (session, words) => new Report(info(session, words)),
  },
  {
    name: "time",
    arity: 1,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Seconds and microseconds of this node's clock.",
    run: () => {
      const ms = Date.now();
      return [String(Math.floor(ms / 1000)), String((ms % 1000) * 1000)];
    },
  },
  {
    name: "config|get",
    arity: -3,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "Settings by pattern.",
    run: (session, words) => {
      const globs = words.slice(2).map((word) => new Glob(textOf(word).toLowerCase()));
      const settings = new Map([...FIXED_SETTINGS, ...session.server.settings]);
      return new Map([...settings].filter(([name]) => globs.some((glob) => glob.matches(name))));
    },
  },
  {
    name: "config|set",
    arity: -4,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "Remembered for CONFIG GET, and without effect.",
    run: configSet,
  },
  {
    name: "config|resetstat",
    arity: 2,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "Counts connections and commands anew.",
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
    summary: "All commands, with how many words they take and which are keys.",
    run: ({ server }) => allCommands(server).map(described),
  },
  {
    name: "command|count",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "How many commands there are.",
    run: ({ server }) => allCommands(server).length,
  },
  {
    name: "command|list",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "The names of all commands.",
    run: ({ server }) => allCommands(server).map(({ name }) => name),
  },
  {
    name: "command|info",
    arity: -2,
    flags: [],
    keys: NO_KEYS,
    summary: "As COMMAND, of the named ones.",
    run: ({ server }, words) => {
      if (words.length === 2) return allCommands(server).map(described);
      return named(server, words).map((command) => command && described(command));
    },
  },
  {
    name: "command|docs",
    arity: -2,
    flags: [],
    keys: NO_KEYS,
    summary: "What commands do, in words.",
    run: commandDocs,
  },
  {
    name: "command|getkeys",
    arity: -3,
    flags: [],
    keys: NO_KEYS,
    summary: "The keys among the words of a command.",
    run: ({ server }, words) => {
      const asked = words.slice(2);
      const command = server.commands.find(asked);
      if (command instanceof Failure) throw new Refusal("ERR Invalid command specified");
      const keys = keysIn({ command, words: asked });
      if (keys.length === 0) throw new Refusal("ERR The command has no key arguments");
      return keys;
    },
  },
];

function configSet({ server }: Session, words: Words): Reply {
  if (words.length % 2 !== 0) {
    throw new Refusal("ERR wrong number of arguments for 'config|set' command");
  }
  if (server.settings.size >= SETTINGS_MAX) throw new Refusal("ERR too many settings");
  for (let at = 2; at < words.length; at += 2) {
    server.settings.set(textOf(words[at]!).toLowerCase(), textOf(words[at + 1]!));
  }
  return OK;
}

function info(session: Session, words: Words): string {
  const { server } = session;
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
    Clients: { connected_clients: server.sessions.size },
    Memory: { used_memory: process.memoryUsage.rss(), maxmemory: 0 },
    Persistence: { loading: 0 },
    Stats: {
      total_connections_received: server.connectionCount,
      total_commands_processed: server.commandCount,
    },
    Replication: { role: "master", connected_slaves: 0 },
    Cluster: { cluster_enabled: server.slots === undefined ? 0 : 1 },
  };
  const asked = new Set(words.slice(1).map((word) => textOf(word).toLowerCase()));
  const isAll = ["all", "default", "everything"].some((word) => asked.has(word));
  return Object.entries(sections)
    .filter(([name]) => asked.size === 0 || isAll || asked.has(name.toLowerCase()))
    .map(([name, fields]) => {
      const lines = Object.entries(fields).map(([field, value]) => `${field}:${value}\r\n`);
      return `# ${name}\r\n${lines.join("")}`;
    })
    .join("\r\n");
}

function allCommands({ commands }: Session["server"]): readonly Command[] {
  return commands.groups.flatMap((group) => group.commands);
}

function named({ commands }: Session["server"], words: Words): readonly (Command | null)[] {
  return words.slice(2).map((word) => commands.named(textOf(word)) ?? null);
}

function described({ name, arity, flags, keys }: Command): Reply {
  const words = flags.map((flag) => new Status(flag));
  const { first, last, step, countAt } = keys;
  if (countAt !== undefined) words.push(new Status("movablekeys"));
  return [name, arity, new Set(words), first, last, step, new Set(), [], [], []];
}

function commandDocs({ server }: Session, words: Words): Reply {
  const asked = new Set(words.length === 2 ? allCommands(server) : named(server, words));
  const docs = new Map<Reply, Reply>();
  for (const { name: group, commands } of server.commands.groups) {
    for (const command of commands) {
      if (!asked.has(command)) continue;
      const { name, summary } = command;
      docs.set(name, new Map(Object.entries({ summary, group })));
    }
  }
  return docs;
}
