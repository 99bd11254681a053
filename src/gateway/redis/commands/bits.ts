/** The commands that combine several bitmaps or HyperLogLog sketches. */
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { parseChoice } from "../../../core/commands/arguments.ts";
import { MERGE_SKETCH } from "../../../core/commands/bits.ts";
import { growValue } from "../../../core/commands/changes.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { HyperLogLog } from "../../../core/commands/hyper-log-log.ts";
import { OK, type RespReply } from "../../../core/commands/reply.ts";
import type { Part } from "../../../core/model/crdt/part.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { ALL_KEYS } from "../session/command-spec.ts";
import type { DataSession } from "../session/data-session.ts";
import { redisKey } from "../session/redis-key.ts";
import type { Task } from "../session/task.ts";
import { type DataCommand, readCommand, writeCommand } from "./command.ts";
import { readString } from "./strings.ts";
import { STORE_OVERRIDES } from "./support/concurrency-notes.ts";
import { inPages } from "./support/part-pages.ts";
import { storeResult } from "./support/replacement-parts.ts";

export const BIT_TASKS: readonly DataCommand[] = [
  writeCommand(
    "bitop",
    -4,
    "Stores the bitwise AND, OR, XOR or NOT of strings in a key.",
    combine,
    {
      ...STORE_OVERRIDES,
      keys: { first: 2, last: -1, step: 1 },
    },
  ),
  readCommand("pfcount", -2, "Estimates the number of distinct elements across the keys.", count, {
    keys: ALL_KEYS,
  }),
  writeCommand("pfmerge", -2, "Merges HyperLogLogs into the first key.", merge, STORE_OVERRIDES),
];

const OPERATIONS = {
  AND: (one: number, other: number) => one & other,
  OR: (one: number, other: number) => one | other,
  XOR: (one: number, other: number) => one ^ other,
};

/** Implements `BITOP`. It reads the source values one at a time, because each may be large. */
function* combine(
  session: DataSession,
  [, arg, into, first, ...others]: CommandArgs,
): Task<RespReply> {
  const name = parseChoice(arg, ["AND", "OR", "XOR", "NOT"]);
  if (name === "NOT" && others.length > 0) {
    throw new CommandFailure("ERR BITOP NOT must be called with a single source key.");
  }
  let result = (yield* readString(session, first!)) ?? EMPTY_BYTES;
  if (name === "NOT") result = result.map((byte) => ~byte);
  else {
    const operation = OPERATIONS[name];
    for (const key of others) {
      const value = (yield* readString(session, key)) ?? EMPTY_BYTES;
      result = growValue(session, result, value.length).map((byte, at) =>
        operation(byte, value[at] ?? 0),
      );
    }
  }
  const parts = inPages<Part>(result.length === 0 ? [] : [["", result]]);
  yield* storeResult(session, into!, "text", parts, "set");
  return result.length;
}

function* count(session: DataSession, args: CommandArgs): Task<RespReply> {
  return (yield* unionOf(session, args.slice(1))).count;
}

function* merge(session: DataSession, args: CommandArgs): Task<RespReply> {
  const { bytes } = yield* unionOf(session, args.slice(1));
  yield* session.keyspace.send(redisKey(session.bucket, args[1]!), MERGE_SKETCH, bytes);
  return OK;
}

function* unionOf(session: DataSession, keys: CommandArgs): Task<HyperLogLog> {
  const union = new HyperLogLog([]);
  for (const key of keys) {
    const stored = yield* readString(session, key);
    if (stored !== null) union.merge(stored);
  }
  return union;
}
