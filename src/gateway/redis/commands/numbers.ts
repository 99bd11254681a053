/**
 * The increment and decrement commands. They use CRDT counters, so concurrent increments add up.
 */
import { redisKey } from "../session/redis-key.ts";
import { parseNumber } from "../../../core/model/causality/counter.ts";
import { StoreCall } from "../session/command-spec.ts";
import { type DataCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import type { RespReply } from "../resp/reply.ts";
import { floatText } from "../resp/reply-writer.ts";
import { mutationRequest, KeySnapshot } from "../session/key-snapshot.ts";
import type { DataSession } from "../session/data-session.ts";
import { parseDouble, parseInteger } from "../resp/arguments.ts";

export const ADDED: string =
  "All increments count. Replies are unique only while the key has one coordinator, so " +
  "do not use them as IDs.";
const MORE = { concurrencyNote: ADDED };

export const NUMBER_COMMANDS: readonly DataCommand[] = [
  writeCommand("incr", 2, "Increments by 1.", (session, args) => add(session, args, 1), MORE),
  writeCommand("decr", 2, "Decrements by 1.", (session, args) => add(session, args, -1), MORE),
  writeCommand(
    "incrby",
    3,
    "Increments by an integer.",
    (session, args) => {
      return add(session, args, parseInteger(args[2]));
    },
    MORE,
  ),
  writeCommand(
    "decrby",
    3,
    "Decrements by an integer.",
    (session, args) => {
      return add(session, args, -parseInteger(args[2]));
    },
    MORE,
  ),
  writeCommand(
    "incrbyfloat",
    3,
    "Increments by a floating-point number.",
    (session, args) => {
      return add(session, args, parseDouble(args[2]!), false);
    },
    MORE,
  ),
];

function add(
  { bucket }: DataSession,
  args: CommandArgs,
  amount: number,
  isInteger = true,
): StoreCall {
  const step = { kind: "add", path: "", amount, isInteger } as const;
  return new StoreCall(mutationRequest(redisKey(bucket, args[1]!), "text", [step]), (done) => {
    return sumOf(new KeySnapshot(done).text, amount, isInteger);
  });
}

/** Computes the reply to an increment from the previous value. */
export function sumOf(
  before: Uint8Array | undefined,
  amount: number,
  isInteger: boolean,
): RespReply {
  const sum = (before === undefined ? 0 : (parseNumber(before) ?? 0)) + amount;
  return isInteger ? sum : floatText(sum);
}
