/**
 * `CONFIG GET` and `CONFIG SET`. `maxmemory` and `maxmemory-policy` are the size limit of the
 * selected database's bucket, and `notify-keyspace-events` applies to the cluster. Encoding
 * thresholds have no effect. Nodes are configured by their operator, so any other setting can
 * only be set to the value that is already in effect.
 */
import type { BucketSettingsChange, LimitPolicy } from "../../../core/model/buckets/catalogue.ts";
import { TOP_ENTRIES_MAX } from "../../../core/node/reports/top-report.ts";
import { textOf } from "../../../core/commands/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { OK, type RespReply } from "../../../core/commands/reply.ts";
import { Glob } from "../../../core/commands/glob.ts";
import type { RedisSession } from "../session/session.ts";

/** The Gramme equivalent of each Redis setting that has one. */
const ALTERNATIVES: ReadonlyMap<string, string> = new Map([
  ["appendfsync", "start the node with --sync"],
  ["appendonly", "start the node with --data-dir to store data on disk"],
  ["bind", "start the node with --redis"],
  ["dir", "start the node with --data-dir"],
  ["loglevel", "start the node with --log"],
  ["maxclients", "start the node with --set limits.clientConnectionsMax=N"],
  ["port", "start the node with --redis"],
  ["proto-max-bulk-len", "start the node with --set request.valueBytesMax=N"],
  ["requirepass", "start the node with --tokens"],
  ["save", "use gramme backup for snapshots"],
  ["slowlog-log-slower-than", "start the node with --log-slow"],
]);
/**
 * The sizes at which Redis changes the encoding of a value, with their defaults. Gramme has other
 * encodings, so a listener only remembers them. `ziplist` is an old name for `listpack`.
 */
const THRESHOLDS: ReadonlyMap<string, string> = new Map([
  ["hash-max-listpack-entries", "128"],
  ["hash-max-listpack-value", "64"],
  ["hll-sparse-max-bytes", "3000"],
  ["list-compress-depth", "0"],
  ["list-max-listpack-size", "-2"],
  ["set-max-intset-entries", "512"],
  ["set-max-listpack-entries", "128"],
  ["set-max-listpack-value", "64"],
  ["stream-node-max-bytes", "4096"],
  ["stream-node-max-entries", "100"],
  ["zset-max-listpack-entries", "128"],
  ["zset-max-listpack-value", "64"],
]);
/** The classes of keyspace events that the flag `A` stands for. */
const ALL_CLASSES = "g$lshzxetd";
const NAME_LENGTH_MAX = 64;
const POLICIES: ReadonlyMap<string, LimitPolicy> = new Map([
  ["noeviction", "reject"],
  ["allkeys-lru", "lru"],
]);
const MEMORY_SIZE = /^(\d{1,16})(?:([kmg])(b?)|b?)$/;

/** Returns the selected database's limit, or the node's memory budget if it has none. */
export function maxmemoryOf({ server, bucket }: RedisSession): {
  readonly bytes: number;
  readonly policy: string;
} {
  const { maxBytes, policy } = server.layout().catalogue.get(bucket) ?? {};
  return {
    bytes: maxBytes ?? server.settings.maxMemory,
    policy: policy === "lru" ? "allkeys-lru" : "noeviction",
  };
}

/** Returns the Redis settings that have a meaning in Gramme, with the values in effect. */
function effectiveSettings(session: RedisSession): ReadonlyMap<string, string> {
  const { server } = session;
  const maxmemory = maxmemoryOf(session);
  const { storage, limits } = server.settings;
  return new Map([
    ["appendonly", storage === undefined ? "no" : "yes"],
    ["cluster-enabled", server.slots === undefined ? "no" : "yes"],
    ["databases", String(session.databases.length)],
    ["maxclients", String(limits.clientConnectionsMax)],
    ["maxmemory", String(maxmemory.bytes)],
    ["maxmemory-policy", maxmemory.policy],
    ["notify-keyspace-events", server.layout().catalogue.keyspaceEvents.replace(ALL_CLASSES, "A")],
    ["port", String(server.port)],
    ["proto-max-bulk-len", String(server.valueBytesMax)],
    ["replica-read-only", "no"],
    ["save", ""],
    ["slowlog-log-slower-than", String(server.host.log.slowMs * 1_000)],
    ["slowlog-max-len", String(TOP_ENTRIES_MAX)],
    ["timeout", "0"],
    ...[...THRESHOLDS].flatMap(([name, initial]) => {
      const value = server.thresholds.get(name) ?? initial;
      return [name, name.replace("listpack", "ziplist")].map((each) => [each, value] as const);
    }),
  ]);
}

export function configGet(session: RedisSession, args: CommandArgs): RespReply {
  const globs = args.slice(2).map((arg) => new Glob(textOf(arg).toLowerCase()));
  const settings = [...effectiveSettings(session)];
  return new Map(settings.filter(([name]) => globs.some((glob) => glob.matches(name))));
}

export async function configSet(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  if (args.length % 2 !== 0) {
    throw new CommandFailure("ERR wrong number of arguments for 'config|set' command");
  }
  const settings = effectiveSettings(session);
  let change: BucketSettingsChange | undefined;
  let flags: string | undefined;
  const thresholds = new Map<string, string>();
  for (let at = 2; at < args.length; at += 2) {
    const name = textOf(args[at]!.subarray(0, NAME_LENGTH_MAX)).toLowerCase();
    const value = textOf(args[at + 1]!).toLowerCase();
    if (name === "maxmemory") {
      change = { ...change, maxBytes: parseMaxmemory(value) };
      continue;
    }
    if (name === "notify-keyspace-events") {
      flags = parseEventFlags(textOf(args[at + 1]!));
      continue;
    }
    const threshold = name.replace("ziplist", "listpack");
    if (THRESHOLDS.has(threshold)) {
      thresholds.set(threshold, parseThreshold(name, value));
      continue;
    }
    if (settings.get(name) === value) continue;
    if (name === "maxmemory-policy") {
      change = { ...change, policy: parsePolicy(value) };
      continue;
    }
    // The value is not repeated, because it may be a password.
    const alternative = ALTERNATIVES.get(name) ?? "see gramme config for the settings of a node";
    throw new CommandFailure(`ERR CONFIG SET cannot change '${name}' in Gramme: ${alternative}`);
  }
  const { catalogue } = session.server;
  if (change !== undefined) await catalogue.change(session.bucket, change, session.client);
  if (flags !== undefined) await catalogue.changeKeyspaceEvents(flags, session.client);
  for (const [name, value] of thresholds) session.server.thresholds.set(name, value);
  return OK;
}

function parseThreshold(name: string, value: string): string {
  if (/^-?\d{1,19}$/.test(value)) return value;
  if (MEMORY_SIZE.test(value)) return String(parseMaxmemory(value) ?? 0);
  const problem = "argument couldn't be parsed into an integer";
  throw new CommandFailure(
    `ERR CONFIG SET failed (possibly related to argument '${name}') - ${problem}`,
  );
}

function parseEventFlags(text: string): string {
  const failure = "ERR CONFIG SET failed (possibly related to argument 'notify-keyspace-events') -";
  if (/[^Ag$lshzxeKEtmdn]/.test(text)) {
    throw new CommandFailure(`${failure} Invalid event class character. Use 'Ag$lshzxeKEtmdn'.`);
  }
  if (/[mn]/.test(text)) {
    throw new CommandFailure(
      `${failure} Gramme has no key miss or new key events; remove 'm' and 'n'`,
    );
  }
  const flags = text.includes("A") ? ALL_CLASSES + text : text;
  return `${ALL_CLASSES}KE`.replace(/./g, (flag) => (flags.includes(flag) ? flag : ""));
}

/** Returns null for 0, which removes the limit. As in Redis, `k` is 1000 and `kb` is 1024. */
function parseMaxmemory(value: string): number | null {
  const [, digits, prefix, binary] = MEMORY_SIZE.exec(value) ?? [];
  const power = prefix === undefined ? 0 : 1 + "kmg".indexOf(prefix);
  const bytes = Number(digits) * (binary === "b" ? 1024 : 1000) ** power;
  if (Number.isSafeInteger(bytes)) return bytes === 0 ? null : bytes;
  throw new CommandFailure("ERR 'maxmemory' must be a size such as 1048576, 512mb or 2gb");
}

function parsePolicy(value: string): LimitPolicy {
  const policy = POLICIES.get(value);
  if (policy !== undefined) return policy;
  throw new CommandFailure("ERR 'maxmemory-policy' must be noeviction or allkeys-lru in Gramme");
}
