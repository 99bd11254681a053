/** `HSCAN`, `SSCAN` and `ZSCAN`, and the arguments that they share with `SCAN`. */
import { binaryToBytes, bytesToBinary } from "../base/utf8.ts";
import type { DataType } from "../model/crdt/data-type.ts";
import { PAGE_PARTS_MAX, rowPage } from "../model/crdt/part-pages.ts";
import { optionValue, parseChoice, parseInteger, parseOption } from "./arguments.ts";
import { CommandFailure, SYNTAX_ERROR } from "./command-failure.ts";
import { type Operands, type RedisCommand, redisCommand } from "./command.ts";
import { Glob } from "./glob.ts";
import type { RespReply } from "./reply.ts";

/** `format` returns the element that follows the name of a part, if there is one. */
export function scanCommand(
  name: string,
  dataType: DataType,
  summary: string,
  format?: (value: Uint8Array) => RespReply,
): RedisCommand {
  return redisCommand(
    { name, arity: -3, effect: "read", summary, readsParts: () => PAGE_PARTS_MAX },
    (view, operands, context): RespReply => {
      const start = parseCursor(operands[0]!);
      context.expect(dataType);
      if (view.dataType === undefined) return ["0", []];
      const { glob, count } = parseScanOptions(operands, 1, ["MATCH", "COUNT"]);
      const { parts, cursor } = rowPage(view, start, count);
      const elements: RespReply[] = [];
      for (const [member, value] of parts) {
        if (glob?.matches(member) === false) continue;
        elements.push(binaryToBytes(member));
        if (format !== undefined) elements.push(format(value));
      }
      return [`${cursor}`, elements];
    },
  );
}

/** Like Redis, it accepts any unsigned 64-bit integer that C's `strtoul` does. */
export function parseCursor(arg: Uint8Array): number {
  const isValid = arg.length === 0 || /^[+-]?\d+$/.test(parseOption(arg));
  const cursor = isValid ? BigInt(parseOption(arg)) : undefined;
  if (cursor === undefined || cursor >= 1n << 64n) throw new CommandFailure("ERR invalid cursor");
  return Math.min(Number(BigInt.asUintN(64, cursor)), Number.MAX_SAFE_INTEGER);
}

interface ScanOptions {
  readonly glob: Glob | undefined;
  readonly count: number;
  /** The Redis type name in lowercase, or empty for all types. */
  readonly type: string;
}

const SCAN_COUNT_DEFAULT = 10;

export function parseScanOptions(
  args: Operands,
  from: number,
  options: readonly string[] = ["MATCH", "COUNT", "TYPE"],
): ScanOptions {
  let pattern: Uint8Array | undefined;
  let count = SCAN_COUNT_DEFAULT;
  let type = "";
  for (let at = from; at < args.length; at += 2) {
    const option = parseChoice(args[at], options);
    const value = optionValue(args, at + 1);
    if (option === "MATCH") pattern = value;
    else if (option === "COUNT") count = parseInteger(value);
    else type = parseOption(value).toLowerCase();
    if (count < 1) throw new CommandFailure(SYNTAX_ERROR);
  }
  return { glob: pattern && new Glob(bytesToBinary(pattern)), count, type };
}
