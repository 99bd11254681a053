/** All supported commands, grouped as in `docs/reference/redis.md`. */
import { type CommandGroup, CommandTable } from "./command-table.ts";
import { BLOCKING_COMMANDS } from "./blocking.ts";
import { CLIENT_COMMANDS } from "./clients.ts";
import { CLUSTER_COMMANDS } from "./cluster.ts";
import { CONNECTION_COMMANDS } from "./connection.ts";
import { GEO_COMMANDS } from "./geo.ts";
import { HASH_COMMANDS } from "./hashes.ts";
import { KEY_COMMANDS } from "./keys.ts";
import { NUMBER_COMMANDS } from "./numbers.ts";
import { SCANNING_COMMANDS } from "./scanning.ts";
import { SERVER_COMMANDS } from "./server.ts";
import { SET_COMMANDS } from "./sets.ts";
import { SLOWLOG_COMMANDS } from "./slowlog.ts";
import { SORT_COMMANDS } from "./sort.ts";
import { SORTED_SET_COMMANDS } from "./sorted-sets.ts";
import { STRING_COMMANDS } from "./strings.ts";
import { TRANSACTION_COMMANDS } from "./transactions.ts";
import { WHOLE_KEY_COMMANDS, WRITE_IF_UNCHANGED } from "./whole-keys.ts";
import { BIT_COMMANDS } from "./bits.ts";
import { HYPERLOGLOG_COMMANDS, MERGE_SKETCH } from "./hyperloglog.ts";
import { COMBINING_COMMANDS } from "./sorted-set-algebra.ts";
import { LIST_COMMANDS, REMOVE_AT } from "./lists.ts";
import { STREAM_GROUP_COMMANDS } from "./stream-groups.ts";
import { STREAM_INFO_COMMANDS } from "./stream-info.ts";
import { PENDING_COMMANDS } from "./stream-pending.ts";
import { STREAM_READ_COMMANDS } from "./stream-reads.ts";
import { STREAM_COMMANDS } from "./streams.ts";
import { SUBSCRIPTION_COMMANDS } from "./subscriptions.ts";
import { SCRIPT_COMMANDS } from "./scripts.ts";
import { CONSISTENCY_COMMANDS } from "./consistency.ts";
import { PUT_BACK } from "./support/claimed-elements.ts";

export const COMMAND_GROUPS: readonly CommandGroup[] = [
  { name: "connection", commands: [...CONNECTION_COMMANDS, ...CLIENT_COMMANDS] },
  { name: "server", commands: [...SERVER_COMMANDS, ...SLOWLOG_COMMANDS] },
  { name: "cluster", commands: CLUSTER_COMMANDS },
  {
    name: "keys",
    commands: [...KEY_COMMANDS, ...WHOLE_KEY_COMMANDS, ...SORT_COMMANDS, ...SCANNING_COMMANDS],
  },
  { name: "strings", commands: [...STRING_COMMANDS, ...NUMBER_COMMANDS] },
  { name: "bitmaps and HyperLogLog", commands: [...BIT_COMMANDS, ...HYPERLOGLOG_COMMANDS] },
  { name: "hashes", commands: HASH_COMMANDS },
  { name: "sets", commands: SET_COMMANDS },
  { name: "sorted sets", commands: [...SORTED_SET_COMMANDS, ...COMBINING_COMMANDS] },
  { name: "geospatial indexes", commands: GEO_COMMANDS },
  { name: "lists", commands: LIST_COMMANDS },
  {
    name: "streams",
    commands: [
      ...STREAM_COMMANDS,
      ...STREAM_READ_COMMANDS,
      ...STREAM_GROUP_COMMANDS,
      ...PENDING_COMMANDS,
      ...STREAM_INFO_COMMANDS,
    ],
  },
  { name: "blocking pops", commands: BLOCKING_COMMANDS },
  { name: "pub/sub", commands: SUBSCRIPTION_COMMANDS },
  { name: "scripts", commands: SCRIPT_COMMANDS },
  { name: "transactions", commands: TRANSACTION_COMMANDS },
  { name: "consistency", commands: CONSISTENCY_COMMANDS },
];

export const COMMANDS: CommandTable = new CommandTable(COMMAND_GROUPS, [
  MERGE_SKETCH,
  PUT_BACK,
  REMOVE_AT,
  WRITE_IF_UNCHANGED,
]);
