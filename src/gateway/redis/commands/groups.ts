/** All supported commands, grouped as in `docs/reference/redis.md`. */
import { type CommandGroup, CommandTable } from "./command-table.ts";
import { BLOCKING_COMMANDS } from "./blocking.ts";
import { CLIENT_COMMANDS } from "./clients.ts";
import { CLUSTER_COMMANDS } from "./cluster.ts";
import { CONNECTION_COMMANDS } from "./connection.ts";
import { GEO_COMMANDS } from "./geo.ts";
import { SCANNING_COMMANDS } from "./scanning.ts";
import { SERVER_COMMANDS } from "./server.ts";
import { SLOWLOG_COMMANDS } from "./slowlog.ts";
import { SORT_COMMANDS } from "./sort.ts";
import { TRANSACTION_COMMANDS } from "./transactions.ts";
import { WHOLE_KEY_COMMANDS } from "./whole-keys.ts";
import { COMBINING_COMMANDS } from "./sorted-set-algebra.ts";
import { STREAM_READ_COMMANDS } from "./stream-reads.ts";
import { SUBSCRIPTION_COMMANDS } from "./subscriptions.ts";
import { SCRIPT_COMMANDS } from "./scripts.ts";
import { CONSISTENCY_COMMANDS } from "./consistency.ts";
import { BIT_TASKS } from "./bits.ts";
import { type GatewayCommand, servedCommand } from "./command.ts";
import { HASH_TASKS } from "./hashes.ts";
import { KEY_TASKS } from "./keys.ts";
import { LIST_TASKS } from "./lists.ts";
import { REDIS_COMMANDS } from "../../../core/commands/table.ts";
import type { RedisCommand } from "../../../core/commands/command.ts";
import { SET_TASKS } from "./sets.ts";
import { SORTED_SET_TASKS } from "./sorted-sets.ts";
import { STRING_TASKS } from "./strings.ts";

export const COMMAND_GROUPS: readonly CommandGroup[] = [
  { name: "connection", commands: [...CONNECTION_COMMANDS, ...CLIENT_COMMANDS] },
  { name: "server", commands: [...SERVER_COMMANDS, ...SLOWLOG_COMMANDS] },
  { name: "cluster", commands: CLUSTER_COMMANDS },
  dataGroup("keys", REDIS_COMMANDS.keys, [
    ...KEY_TASKS,
    ...WHOLE_KEY_COMMANDS,
    ...SORT_COMMANDS,
    ...SCANNING_COMMANDS,
  ]),
  dataGroup("strings", REDIS_COMMANDS.strings, STRING_TASKS),
  dataGroup("bitmaps and HyperLogLog", REDIS_COMMANDS.bits, BIT_TASKS),
  dataGroup("hashes", REDIS_COMMANDS.hashes, HASH_TASKS),
  dataGroup("sets", REDIS_COMMANDS.sets, SET_TASKS),
  dataGroup("sorted sets", REDIS_COMMANDS.sortedSets, [...SORTED_SET_TASKS, ...COMBINING_COMMANDS]),
  { name: "geospatial indexes", commands: GEO_COMMANDS },
  dataGroup("lists", REDIS_COMMANDS.lists, LIST_TASKS),
  dataGroup("streams", REDIS_COMMANDS.streams, STREAM_READ_COMMANDS),
  { name: "blocking pops", commands: BLOCKING_COMMANDS },
  { name: "pub/sub", commands: SUBSCRIPTION_COMMANDS },
  { name: "scripts", commands: SCRIPT_COMMANDS },
  { name: "transactions", commands: TRANSACTION_COMMANDS },
  { name: "consistency", commands: CONSISTENCY_COMMANDS },
];

export const COMMANDS: CommandTable = new CommandTable(COMMAND_GROUPS);

/** `tasks` are the commands that take several keys or pages. */
function dataGroup(
  name: string,
  ofCore: readonly RedisCommand[],
  tasks: readonly GatewayCommand[],
): CommandGroup {
  return { name, commands: [...ofCore.map(servedCommand), ...tasks] };
}
