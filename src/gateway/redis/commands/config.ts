/**
 * `CONFIG GET` and `CONFIG SET`. Nodes are configured at startup, so `CONFIG SET` succeeds only for
 * a value that is already in effect.
 */
import { textOf } from "../resp/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError } from "../resp/redis-error.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import { Glob } from "../session/glob.ts";
import { DATABASES } from "../session/keyspace.ts";
import type { RedisSession, RespServerState } from "../session/session.ts";

/** The Gramme equivalent of each Redis setting that has one. */
const ALTERNATIVES: ReadonlyMap<string, string> = new Map([
  ["appendfsync", "start the node with --sync"],
  ["appendonly", "start the node with --data-dir to store data on disk"],
  ["bind", "start the node with --redis"],
  ["dir", "start the node with --data-dir"],
  ["loglevel", "start the node with --log"],
  ["maxclients", "start the node with --set limits.clientConnectionsMax=N"],
  ["maxmemory", "start the node with --max-memory"],
  ["maxmemory-policy", "keys are never evicted, so give them a TTL"],
  ["notify-keyspace-events", "use a watch of the TypeScript, HTTP or gRPC API"],
  ["port", "start the node with --redis"],
  ["proto-max-bulk-len", "start the node with --set request.valueBytesMax=N"],
  ["requirepass", "start the node with --tokens"],
  ["save", "use gramme backup for snapshots"],
  ["slowlog-log-slower-than", "start the node with --log-slow"],
]);
const NAME_LENGTH_MAX = 64;

/** Returns the Redis settings that have a meaning in Gramme, with the values in effect. */
function effectiveSettings(server: RespServerState): ReadonlyMap<string, string> {
  const { storage, limits } = server.settings;
  return new Map([
    ["appendonly", storage === undefined ? "no" : "yes"],
    ["cluster-enabled", server.slots === undefined ? "no" : "yes"],
    ["databases", String(server.slots === undefined ? DATABASES : 1)],
    ["maxclients", String(limits.clientConnectionsMax)],
    ["maxmemory", String(server.settings.maxMemory)],
    ["maxmemory-policy", "noeviction"],
    ["notify-keyspace-events", ""],
    ["port", String(server.port)],
    ["proto-max-bulk-len", String(server.valueBytesMax)],
    ["replica-read-only", "no"],
    ["save", ""],
    ["timeout", "0"],
  ]);
}

export function configGet({ server }: RedisSession, args: CommandArgs): RespReply {
  const globs = args.slice(2).map((arg) => new Glob(textOf(arg).toLowerCase()));
  const settings = [...effectiveSettings(server)];
  return new Map(settings.filter(([name]) => globs.some((glob) => glob.matches(name))));
}

export function configSet({ server }: RedisSession, args: CommandArgs): RespReply {
  if (args.length % 2 !== 0) {
    throw new RedisError("ERR wrong number of arguments for 'config|set' command");
  }
  const settings = effectiveSettings(server);
  for (let at = 2; at < args.length; at += 2) {
    const name = textOf(args[at]!.subarray(0, NAME_LENGTH_MAX)).toLowerCase();
    if (settings.get(name) === textOf(args[at + 1]!).toLowerCase()) continue;
    // The value is not repeated, because it may be a password.
    const alternative = ALTERNATIVES.get(name) ?? "see gramme config for the settings of a node";
    throw new RedisError(`ERR CONFIG SET cannot change '${name}' in Gramme: ${alternative}`);
  }
  return OK;
}
