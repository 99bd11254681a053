/**
 * Operations shared by the commands for all data types. A key consists of named parts:
 * hash fields, set members or list elements. A command either queries some parts, or mutates them
 * in one write and computes its reply from their previous values.
 */
import type { KeySummary } from "../../../../core/model/crdt/answer.ts";
import { redisKey } from "../../session/redis-key.ts";
import { binaryToBytes, bytesToBinary } from "../../../../core/base/utf8.ts";
import type { MutationCondition, MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { partPath, type DataType } from "../../../../core/model/crdt/data-type.ts";
import type { Selection } from "../../../../core/model/crdt/selection.ts";
import { type CommandResult, StoreCall, countedKeys } from "../../session/command-spec.ts";
import type { CommandArgs } from "../../resp/command-reader.ts";
import { Glob } from "../../session/glob.ts";
import { RedisError, SYNTAX_ERROR } from "../../resp/redis-error.ts";
import { NullArray, type RespReply } from "../../resp/reply.ts";
import {
  mutationRequest,
  queryRequest,
  selectionRequest,
  KeySnapshot,
} from "../../session/key-snapshot.ts";
import type { DataSession } from "../../session/data-session.ts";
import {
  LONG_MAX,
  optionValue,
  parseBetween,
  parseChoice,
  parseCount,
  parseInteger,
  parseLong,
  parseOption,
} from "../../resp/arguments.ts";
import { ReplacementParts } from "./replacement-parts.ts";
import { firstOf, type Pages, PartPages } from "./part-pages.ts";
import type { Task } from "../../session/task.ts";
import { isEmptyList } from "./paged-reply.ts";

/** Maps part names, as binary strings, to their values. */
export type PartMap = ReadonlyMap<string, Uint8Array>;
type Read = (parts: PartMap) => RespReply;

/** Builds the queries and mutations for keys of one data type. */
export class CollectionOps {
  readonly #dataType: DataType;

  constructor(dataType: DataType) {
    this.#dataType = dataType;
  }

  /** Reads the named parts of the key in `args[1]`. A text has one part, whose name is empty. */
  query(
    session: DataSession,
    args: CommandArgs,
    read: Read,
    names: readonly string[] = [""],
  ): StoreCall {
    const request = queryRequest(redisKey(session.bucket, args[1]!), this.#dataType, names);
    return new StoreCall(request, (done) => read(new KeySnapshot(done).parts(this.#dataType)));
  }

  /** Reads at most one page of the key in `args[1]`. */
  select(
    session: DataSession,
    args: CommandArgs,
    selection: Selection,
    read: (snapshot: KeySnapshot) => RespReply,
  ): StoreCall {
    const key = redisKey(session.bucket, args[1]!);
    const request = selectionRequest(key, this.#dataType, selection);
    return new StoreCall(request, (done) => read(new KeySnapshot(done)));
  }

  size(session: DataSession, args: CommandArgs): StoreCall {
    return this.select(session, args, { kind: "summary" }, ({ summary }) => summary.size);
  }

  pages(session: DataSession, arg: Uint8Array): PartPages {
    return new PartPages(session.keyspace, redisKey(session.bucket, arg), this.#dataType);
  }

  /** Applies the steps in one write. `read` builds the reply from the previous state. */
  mutate(
    session: DataSession,
    arg: Uint8Array,
    steps: readonly MutationStep[],
    read: (parts: PartMap, summary: KeySummary) => RespReply,
  ): StoreCall {
    const request = mutationRequest(redisKey(session.bucket, arg), this.#dataType, steps);
    return new StoreCall(request, (done) => {
      const before = new KeySnapshot(done);
      return read(before.parts(this.#dataType), before.summary);
    });
  }

  /** Replaces the key's contents, of any type, with the parts. Resolves to their number. */
  *replace({ keyspace, bucket }: DataSession, arg: Uint8Array, parts: Pages): Task<number> {
    const key = redisKey(bucket, arg);
    const contents = yield* ReplacementParts.of(this.#dataType, parts);
    yield* keyspace.send(mutationRequest(key, undefined, contents.firstSteps));
    yield* contents.writeRest(keyspace, key);
    return contents.size;
  }

  put(name: string, value: Uint8Array, when: MutationCondition = "always"): MutationStep {
    return { kind: "put", path: partPath(this.#dataType, name), value, when };
  }

  /** Like `put`, but `WATCH` does not count it as a change if the member has this value. */
  putMember(name: string, value: Uint8Array, when: MutationCondition = "always"): MutationStep {
    return { kind: "put-member", path: partPath(this.#dataType, name), value, when };
  }

  /**
   * Runs a command in which Redis looks up the key in `args[1]` before it checks some arguments. If
   * `run` rejects them, a wrong type takes precedence, and a missing key yields `ifMissing`.
   */
  lookupFirst<Result>(
    session: DataSession,
    args: CommandArgs,
    ifMissing: RespReply | undefined,
    run: () => Result,
  ): Result | StoreCall {
    try {
      return run();
    } catch (error) {
      return this.select(session, args, { kind: "summary" }, ({ dataType }) => {
        if (dataType === undefined && ifMissing !== undefined) return ifMissing;
        throw error;
      });
    }
  }

  remove(name: string): MutationStep {
    return { kind: "remove", path: partPath(this.#dataType, name) };
  }

  /** Removes the parts named from `args[2]` on, and replies with the number that existed. */
  removeAll(session: DataSession, args: CommandArgs): StoreCall {
    const steps = uniqueNames(args, 2).map((name) => this.remove(name));
    return this.mutate(session, args[1]!, steps, (before) => before.size);
  }

  /** Returns the page at the cursor in `args[2]`. `format` builds the elements for one part. */
  scan(
    session: DataSession,
    args: CommandArgs,
    format: (name: string, value: Uint8Array) => readonly RespReply[],
  ): CommandResult {
    const cursor = parseCursor(args[2]!);
    return this.lookupFirst(session, args, ["0", []], () => {
      const { glob, count } = parseScanOptions(args, 3, ["MATCH", "COUNT"]);
      return this.select(session, args, { kind: "page", cursor, count }, (page) => {
        const parts = [...page.parts(this.#dataType)];
        const matching = parts.filter(([name]) => glob?.matches(name) !== false);
        return [`${page.summary.cursor}`, matching.flatMap(([name, value]) => format(name, value))];
      });
    });
  }
}

/**
 * Implements `LMPOP` and `ZMPOP`, whose arguments look like `2 a b MIN COUNT 3`. Pops from the
 * first non-empty key, and replies with that key and the popped elements.
 */
export function* popFirst<const End extends string>(
  args: CommandArgs,
  ends: readonly End[],
  pop: (key: Uint8Array, end: End, count: number) => Task<RespReply>,
): Task<RespReply> {
  const { keys, side: end, count } = parseMultiPop(args, ends);
  for (const key of keys) {
    const popped = yield* pop(key, end, count);
    if (!isEmptyList(popped)) return [key, popped];
  }
  return new NullArray();
}

export function parseMultiPop<const End extends string>(
  args: CommandArgs,
  ends: readonly End[],
): { keys: CommandArgs; side: End; count: number } {
  const keys = countedKeys(args, 1, SYNTAX_ERROR);
  const options = args.slice(2 + keys.length);
  const end = parseChoice(options[0], ends);
  if (options.length > 1) parseChoice(options[1], ["COUNT"]);
  const problem = "ERR count should be greater than 0";
  const count = options.length > 1 ? parseCount(optionValue(options, 2), problem, 1) : 1;
  if (options.length > 3) throw new RedisError(SYNTAX_ERROR);
  return { keys, side: end, count };
}

/** Returns the distinct arguments from index `from` on, as binary strings. */
export function uniqueNames(args: CommandArgs, from: number): readonly string[] {
  return [...new Set(args.slice(from).map((arg) => bytesToBinary(arg)))];
}

export function nameReply(name: string): Uint8Array {
  return binaryToBytes(name);
}

export function nameElements([name]: readonly [name: string, ...unknown[]]): readonly RespReply[] {
  return [nameReply(name)];
}

/** Replies with the name of the first part, or with null if there is none. */
export function* firstName(pages: Pages): Task<RespReply> {
  const part = yield* firstOf(pages);
  return part === undefined ? null : nameReply(part[0]);
}

/** Parses the `count [option]` of `HRANDFIELD` and `ZRANDMEMBER`. Returns the count. */
export function parseSampleCount(args: CommandArgs, option: string): number {
  const count = parseBetween(args[2]);
  if (args.length === 3) return count;
  parseChoice(args.length === 4 ? args[3] : undefined, [option]);
  const doubled = 2n * parseLong(args[2]);
  if (doubled > LONG_MAX || doubled < -LONG_MAX) throw new RedisError("ERR value is out of range");
  return count;
}

/** Like Redis, it accepts any unsigned 64-bit integer that C's `strtoul` does. */
export function parseCursor(arg: Uint8Array): number {
  const isValid = arg.length === 0 || /^[+-]?\d+$/.test(parseOption(arg));
  const cursor = isValid ? BigInt(parseOption(arg)) : undefined;
  if (cursor === undefined || cursor >= 2n ** 64n) throw new RedisError("ERR invalid cursor");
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
  args: CommandArgs,
  from: number,
  options: readonly string[] = ["MATCH", "COUNT", "TYPE"],
): ScanOptions {
  let glob: Glob | undefined;
  let count = SCAN_COUNT_DEFAULT;
  let type = "";
  for (let at = from; at < args.length; at += 2) {
    const option = parseChoice(args[at], options);
    const value = optionValue(args, at + 1);
    if (option === "MATCH") glob = new Glob(bytesToBinary(value));
    else if (option === "COUNT") count = parseInteger(value);
    else type = parseOption(value).toLowerCase();
    if (count < 1) throw new RedisError(SYNTAX_ERROR);
  }
  return { glob, count, type };
}
