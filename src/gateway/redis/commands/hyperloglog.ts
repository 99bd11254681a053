/**
 * The HyperLogLog commands, which estimate the number of distinct elements. The sketch is stored as
 * a string value.
 */
import { ALL_KEYS } from "../session/command-spec.ts";
import {
  type DataCommand,
  readCommand,
  writeCommand,
  type InternalCommand,
  internalCommand,
  isolatedCommand,
} from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { HyperLogLog } from "./support/hyper-log-log.ts";
import { readText, rewrite } from "./support/replacement.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import type { DataSession, TransactionSession } from "../session/data-session.ts";
import type { Task } from "../session/task.ts";
import { STORE_OVERRIDES, WHOLE_VALUE } from "./support/concurrency-notes.ts";
import { redisKey } from "../session/redis-key.ts";

export const HYPERLOGLOG_COMMANDS: readonly DataCommand[] = [
  isolatedCommand("write", "pfadd", -2, "Adds elements to a HyperLogLog.", add, WHOLE_VALUE),
  readCommand("pfcount", -2, "Estimates the number of distinct elements across the keys.", count, {
    keys: ALL_KEYS,
  }),
  writeCommand("pfmerge", -2, "Merges HyperLogLogs into the first key.", merge, STORE_OVERRIDES),
];

function add(session: TransactionSession, [, key, ...elements]: CommandArgs): RespReply {
  return rewrite(session, key!, (before) => {
    const sketch = new HyperLogLog([before]);
    const isChanged =
      elements.filter((element) => sketch.add(element)).length > 0 || before === undefined;
    return isChanged ? { value: sketch.bytes, reply: 1 } : { reply: 0 };
  });
}

function* count(session: DataSession, args: CommandArgs): Task<RespReply> {
  return (yield* unionOf(session, args.slice(1))).count;
}

function* merge(session: DataSession, args: CommandArgs): Task<RespReply> {
  const { bytes } = yield* unionOf(session, args.slice(1));
  return yield* MERGE_SKETCH.call(session, redisKey(session.bucket, args[1]!), [bytes]);
}

export const MERGE_SKETCH: InternalCommand = internalCommand(
  "pfmerge",
  (transaction, key, [sketch]) => {
    return rewrite(transaction, key, (before) => {
      return { value: new HyperLogLog([before, sketch]).bytes, reply: OK };
    });
  },
);

function* unionOf(session: DataSession, keys: CommandArgs): Task<HyperLogLog> {
  const union = new HyperLogLog([]);
  for (const key of keys) {
    const stored = yield* readText(session, key);
    if (stored !== undefined) union.merge(stored);
  }
  return union;
}
