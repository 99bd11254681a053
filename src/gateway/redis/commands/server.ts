/** The server introspection commands: `INFO`, `TIME`, `CONFIG` and `COMMAND`. */
import { commandKeys, hasMovableKeys, NO_KEYS } from "../session/command-spec.ts";
import { keylessCommand, type GatewayCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { ErrorReply, OK, type RespReply, StatusReply } from "../../../core/commands/reply.ts";
import type { RedisSession } from "../session/session.ts";
import { textOf } from "../../../core/commands/arguments.ts";
import { configGet, configSet } from "./config.ts";
import { info } from "./info.ts";
import type { DataSession } from "../session/data-session.ts";

export const SERVER_COMMANDS: readonly GatewayCommand[] = [
  {
    name: "info",
    arity: -1,
    flags: [],
    keys: NO_KEYS,
    summary: "Returns server information and statistics.",
    isExclusive: true,
    run: info,
  },
  {
    name: "time",
    arity: 1,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Returns this node's wall time in seconds and microseconds.",
    isData: true,
    run: (session: DataSession) => {
      const ms = session.wallMs();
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
    summary: "Resets the counters of INFO.",
    run: ({ server }) => {
      server.stats.reset();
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
        if (!hasWrongCount) throw new CommandFailure("ERR Invalid command specified");
        throw new CommandFailure("ERR Invalid number of arguments specified for command");
      }
      const keys = commandKeys({ command, args: requested });
      if (keys.length === 0) throw new CommandFailure("ERR The command has no key arguments");
      return keys;
    },
  },
];

function allCommands({ commands }: RedisSession["server"]): readonly GatewayCommand[] {
  return commands.groups.flatMap((group) => group.commands);
}

function named(
  { commands }: RedisSession["server"],
  args: CommandArgs,
): readonly (GatewayCommand | null)[] {
  return args.slice(2).map((arg) => commands.named(textOf(arg)) ?? null);
}

function describeCommand({ name, arity, flags, keys }: GatewayCommand): RespReply {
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
