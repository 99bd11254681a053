/** All commands that a coordinator runs. */
import { BIT_COMMANDS, MERGE_SKETCH } from "./bits.ts";
import type { Command, RedisCommand, CommandCall } from "./command.ts";
import { HASH_COMMANDS } from "./hashes.ts";
import { JOB_COMMANDS } from "./jobs.ts";
import { INTERNAL_KEY_COMMANDS, KEY_COMMANDS } from "./keys.ts";
import { CLAIM, RELEASE } from "./list-claims.ts";
import { LIST_COMMANDS } from "./lists.ts";
import { ADD, NUMBER_COMMANDS, IMPORT_COUNTER } from "./numbers.ts";
import { PART_COMMANDS } from "./parts.ts";
import { SET_COMMANDS } from "./sets.ts";
import { SORTED_SET_COMMANDS } from "./sorted-sets.ts";
import { ENTRY_COMMANDS, READ_LAST_ID, TRIM_STREAM } from "./streams/entries.ts";
import { STREAM_GROUP_COMMANDS } from "./streams/groups.ts";
import { STREAM_INFO_COMMANDS } from "./streams/info.ts";
import { PENDING_COMMANDS, READ_GROUP } from "./streams/pending.ts";
import { STRING_COMMANDS } from "./strings.ts";

type Group = "keys" | "strings" | "bits" | "hashes" | "sets" | "sortedSets" | "lists" | "streams";

/** The Redis gateway serves each of these under its name. */
export const REDIS_COMMANDS: Readonly<Record<Group, readonly RedisCommand[]>> = {
  keys: KEY_COMMANDS,
  strings: [...STRING_COMMANDS, ...NUMBER_COMMANDS],
  bits: BIT_COMMANDS,
  hashes: HASH_COMMANDS,
  sets: SET_COMMANDS,
  sortedSets: SORTED_SET_COMMANDS,
  lists: LIST_COMMANDS,
  streams: [
    ...ENTRY_COMMANDS,
    ...STREAM_GROUP_COMMANDS,
    ...PENDING_COMMANDS,
    ...STREAM_INFO_COMMANDS,
  ],
};

export const ALL_COMMANDS: readonly Command[] = [
  ...Object.values(REDIS_COMMANDS).flat(),
  ...INTERNAL_KEY_COMMANDS,
  ...PART_COMMANDS,
  ...JOB_COMMANDS,
  ADD,
  IMPORT_COUNTER,
  MERGE_SKETCH,
  CLAIM,
  RELEASE,
  READ_LAST_ID,
  TRIM_STREAM,
  READ_GROUP,
];

const BY_NAME = new Map(ALL_COMMANDS.map((command) => [command.name, command]));

export function commandNamed(name: string): Command | undefined {
  return BY_NAME.get(name);
}

/** Returns the command of a call. A client in the node's process passes only its signature. */
export function commandOf({ command }: CommandCall): Command {
  return "run" in command ? (command as Command) : BY_NAME.get(command.name)!;
}
