/**
 * The HyperLogLog commands, which estimate the number of distinct elements. The sketch is stored as
 * a string value.
 */
import { ALL_KEYS, type CommandResult } from "../session/command-spec.ts";
import { type DataCommand, readCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { HyperLogLog } from "./support/hyper-log-log.ts";
import { readText, rewrite, STORE_OVERRIDES, WHOLE_VALUE_NOTE } from "./support/replacement.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import type { DataSession } from "../session/data-session.ts";

export const HYPERLOGLOG_COMMANDS: readonly DataCommand[] = [
  writeCommand("pfadd", -2, "Adds elements to a HyperLogLog.", add, {
    concurrencyNote: WHOLE_VALUE_NOTE,
  }),
  readCommand("pfcount", -2, "Estimates the number of distinct elements across the keys.", count, {
    keys: ALL_KEYS,
  }),
  writeCommand("pfmerge", -2, "Merges HyperLogLogs into the first key.", merge, STORE_OVERRIDES),
];

function add(session: DataSession, [, key, ...elements]: CommandArgs): CommandResult {
  return rewrite(session, key!, (before) => {
    const sketch = new HyperLogLog([before]);
    const isChanged =
      elements.filter((element) => sketch.add(element)).length > 0 || before === undefined;
    return isChanged ? { value: sketch.bytes, reply: 1 } : { reply: 0 };
  });
}

async function count(session: DataSession, args: CommandArgs): Promise<RespReply> {
  return (await unionOf(session, args.slice(1))).count;
}

async function merge(session: DataSession, args: CommandArgs): Promise<RespReply> {
  const { bytes } = await unionOf(session, args.slice(1));
  return rewrite(session, args[1]!, (before) => {
    return { value: new HyperLogLog([before, bytes]).bytes, reply: OK };
  });
}

async function unionOf(session: DataSession, keys: CommandArgs): Promise<HyperLogLog> {
  let union = new HyperLogLog([]);
  for (const key of keys) {
    union = new HyperLogLog([union.bytes, await readText(session, key)]);
  }
  return union;
}
