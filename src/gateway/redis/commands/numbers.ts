/**
 * The increment and decrement commands. They use CRDT counters, so concurrent increments add up.
 */
import { decimalText, parseDecimal } from "../../../core/base/decimal.ts";
import { incremented } from "../../../core/model/crdt/increment.ts";
import type { MutationStep } from "../../../core/model/crdt/mutation.ts";
import { partPath } from "../../../core/model/crdt/data-type.ts";
import { bytesToBinary, utf8Encode } from "../../../core/base/utf8.ts";
import { type CommandResult, StoreCall } from "../session/command-spec.ts";
import { KeySnapshot, mutationRequest } from "../session/key-snapshot.ts";
import { redisKey } from "../session/redis-key.ts";
import { type DataCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { NOT_A_FLOAT, NOT_FINITE, RedisError } from "../resp/redis-error.ts";
import type { DataSession } from "../session/data-session.ts";
import { LONG_MAX, parseDouble, parseLong } from "../resp/arguments.ts";
import { CollectionOps } from "./support/collection-ops.ts";

type Amount = Pick<Extract<MutationStep, { kind: "add" }>, "amount" | "arithmetic">;

export const ADDED: string =
  "All increments count. Replies are unique only while the key has one coordinator, so " +
  "do not use them as IDs.";
const MORE = { concurrencyNote: ADDED };

const texts = new CollectionOps("text");
const [UP, DOWN] = [integerAmount(1n), integerAmount(-1n)];

export const NUMBER_COMMANDS: readonly DataCommand[] = [
  writeCommand("incr", 2, "Increments by 1.", (session, args) => add(session, args, UP), MORE),
  writeCommand("decr", 2, "Decrements by 1.", (session, args) => add(session, args, DOWN), MORE),
  writeCommand(
    "incrby",
    3,
    "Increments by an integer.",
    (session, args) => add(session, args, integerAmount(parseLong(args[2]))),
    MORE,
  ),
  writeCommand("decrby", 3, "Decrements by an integer.", subtract, MORE),
  writeCommand("incrbyfloat", 3, "Increments by a floating-point number.", addFloat, MORE),
];

export const FIELD_NUMBER_COMMANDS: readonly DataCommand[] = [
  writeCommand(
    "hincrby",
    4,
    "Increments a field by an integer.",
    (session, args) => add(session, args, integerAmount(parseLong(args[3])), args[2]),
    MORE,
  ),
  writeCommand(
    "hincrbyfloat",
    4,
    "Increments a field by a floating-point number.",
    (session, args) => {
      const amount = floatAmount(args[3]!);
      if (amount === undefined) throw new RedisError("ERR value is NaN or Infinity");
      return add(session, args, amount, args[2]);
    },
    MORE,
  ),
];

function integerAmount(amount: bigint): Amount {
  const number = Number(amount);
  const exact = Number.isSafeInteger(number) ? number : parseDecimal(utf8Encode(`${amount}`))!;
  return { amount: exact, arithmetic: "integer" };
}

/** Returns undefined for an infinity. */
function floatAmount(arg: Uint8Array): Amount | undefined {
  const amount = parseDecimal(arg);
  if (amount !== undefined) return { amount, arithmetic: "extended" };
  if (Number.isFinite(parseDouble(arg))) throw new RedisError(NOT_A_FLOAT);
  return undefined;
}

function subtract(session: DataSession, args: CommandArgs): StoreCall {
  const amount = -parseLong(args[2]);
  if (amount > LONG_MAX) throw new RedisError("ERR decrement would overflow");
  return add(session, args, integerAmount(amount));
}

function addFloat(session: DataSession, args: CommandArgs): CommandResult {
  return texts.lookupFirst(session, args, undefined, () => {
    const amount = floatAmount(args[2]!);
    if (amount !== undefined) return add(session, args, amount);
    return texts.query(session, args, (parts) => {
      if (parts.has("")) floatAmount(parts.get("")!);
      throw new RedisError(NOT_FINITE);
    });
  });
}

/** The reply repeats the coordinator's arithmetic on the previous value. */
function add(
  { bucket }: DataSession,
  args: CommandArgs,
  { amount, arithmetic }: Amount,
  field?: Uint8Array,
): StoreCall {
  const [dataType, name] = field
    ? (["hash", bytesToBinary(field)] as const)
    : (["text", ""] as const);
  const step = { kind: "add", path: partPath(dataType, name), amount, arithmetic } as const;
  return new StoreCall(mutationRequest(redisKey(bucket, args[1]!), dataType, [step]), (done) => {
    const before = new KeySnapshot(done).parts(dataType).get(name);
    const after = incremented(before, step, true) as Amount["amount"];
    if (arithmetic !== "integer") return decimalText(after);
    return Number.isSafeInteger(after) ? after : BigInt(`${after}`);
  });
}
