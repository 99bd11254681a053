/**
 * Operations shared by the commands for all data types. A key's record consists of named parts:
 * hash fields, set members or list elements. A command either queries some parts, or mutates them
 * in one write and computes its reply from their previous values.
 */
import { toFullKey } from "../../../../client/request/user-key.ts";
import { binaryToBytes, bytesToBinary } from "../../../../core/base/utf8.ts";
import type { MutationCondition, MutationStep } from "../../../../core/model/crdt/mutation.ts";
import { partPath, type DataType } from "../../../../core/model/crdt/data-type.ts";
import { StoreCall, countedKeys } from "../../session/command-spec.ts";
import type { CommandArgs } from "../../resp/command-reader.ts";
import { Glob } from "../../session/glob.ts";
import { RedisError, SYNTAX_ERROR } from "../../resp/redis-error.ts";
import { NullArray, type RespReply } from "../../resp/reply.ts";
import { mutationRequest, queryRequest, KeySnapshot } from "../../session/key-snapshot.ts";
import type { RedisSession } from "../../session/session.ts";
import { parseChoice, parseInteger, parseOption } from "../../resp/arguments.ts";
import { readModifyWrite, type WritePlan } from "./read-modify-write.ts";
import { replacingSteps } from "./replacement.ts";
import { ReplySize } from "../../resp/reply-size.ts";

/** Maps part names, as binary strings, to their values. */
export type PartMap = ReadonlyMap<string, Uint8Array>;
type Read = (parts: PartMap) => RespReply;

/** Builds the queries and mutations for keys of one data type. */
export class CollectionOps {
  readonly #dataType: DataType;

  constructor(dataType: DataType) {
    this.#dataType = dataType;
  }

  /** Reads the named parts of the key in `args[1]`, or all parts if `names` is omitted. */
  query(
    session: RedisSession,
    args: CommandArgs,
    read: Read,
    names?: readonly string[],
  ): StoreCall {
    const request = queryRequest(toFullKey(session.bucket, args[1]!), this.#dataType, names);
    return new StoreCall(request, (done) => read(new KeySnapshot(done).parts(this.#dataType)));
  }

  async readAll(session: RedisSession, arg: Uint8Array): Promise<PartMap> {
    const request = queryRequest(toFullKey(session.bucket, arg), this.#dataType);
    return new KeySnapshot(await session.keyspace.send(request)).parts(this.#dataType);
  }

  /** Applies the steps in one write. `read` builds the reply from the parts' previous values. */
  mutate(
    session: RedisSession,
    arg: Uint8Array,
    steps: readonly MutationStep[],
    read: Read,
  ): StoreCall {
    const request = mutationRequest(toFullKey(session.bucket, arg), this.#dataType, steps);
    return new StoreCall(request, (done) => {
      return read(new KeySnapshot(done).parts(this.#dataType));
    });
  }

  /** Reads all parts, computes a plan and applies it. See `read-modify-write.ts`. */
  readModifyWrite<Result = RespReply>(
    session: RedisSession,
    arg: Uint8Array,
    compute: (parts: PartMap) => WritePlan<Result>,
  ): Promise<Result> {
    const key = toFullKey(session.bucket, arg);
    return readModifyWrite(session.keyspace, key, this.#dataType, (snapshot) =>
      compute(snapshot.parts(this.#dataType)),
    );
  }

  /** Replaces the key's contents, of any type, with `parts`. Resolves to the number of parts. */
  async replace(session: RedisSession, arg: Uint8Array, parts: PartMap): Promise<RespReply> {
    const steps = replacingSteps(this.#dataType, parts);
    await session.keyspace.send(mutationRequest(toFullKey(session.bucket, arg), undefined, steps));
    return parts.size;
  }

  put(name: string, value: Uint8Array, when: MutationCondition = "always"): MutationStep {
    return { kind: "put", path: partPath(this.#dataType, name), value, when };
  }

  add(name: string, amount: number, isInteger: boolean): MutationStep {
    return { kind: "add", path: partPath(this.#dataType, name), amount, isInteger };
  }

  remove(name: string): MutationStep {
    return { kind: "remove", path: partPath(this.#dataType, name) };
  }

  /** Removes the parts named from `args[2]` on, and replies with the number that existed. */
  removeAll(session: RedisSession, args: CommandArgs): StoreCall {
    const steps = uniqueNames(args, 2).map((name) => this.remove(name));
    return this.mutate(session, args[1]!, steps, (before) => before.size);
  }

  /**
   * Returns all matching parts in a single page, because the whole record is read in any case.
   * `format` builds the reply elements for one part.
   */
  scan(
    session: RedisSession,
    args: CommandArgs,
    format: (name: string, value: Uint8Array) => readonly RespReply[],
  ): StoreCall {
    parseCursor(args[2]!);
    const { glob } = parseScanOptions(args, 3);
    return this.query(session, args, (parts) => {
      const matching = [...parts].filter(([name]) => glob?.matches(name) !== false);
      return ["0", matching.flatMap(([name, value]) => format(name, value))];
    });
  }
}

/**
 * Implements `LMPOP` and `ZMPOP`, whose arguments look like `2 a b MIN COUNT 3`. Pops from the
 * first non-empty key, and replies with that key and the popped elements.
 */
export async function popFirst<const End extends string>(
  args: CommandArgs,
  ends: readonly End[],
  pop: (key: Uint8Array, end: End, count: number) => Promise<readonly RespReply[] | undefined>,
): Promise<RespReply> {
  const keys = countedKeys(args, 1);
  const [side, option, number, ...more] = args.slice(2 + keys.length);
  const end = parseChoice(side, ends);
  const count =
    option === undefined ? 1 : parseOption(option) === "COUNT" ? parseInteger(number) : 0;
  if (count < 1 || more.length > 0) throw new RedisError(SYNTAX_ERROR);
  for (const key of keys) {
    const popped = (await pop(key, end, count)) ?? [];
    if (popped.length > 0) return [key, popped];
  }
  return new NullArray();
}

/** Returns the distinct arguments from index `from` on, as binary strings. */
export function uniqueNames(args: CommandArgs, from: number): readonly string[] {
  return [...new Set(args.slice(from).map((arg) => bytesToBinary(arg)))];
}

export function nameReply(name: string): Uint8Array {
  return binaryToBytes(name);
}

export function parseCursor(arg: Uint8Array): number {
  const cursor = parseInteger(arg, "ERR invalid cursor");
  if (cursor < 0) throw new RedisError("ERR invalid cursor");
  return cursor;
}

interface ScanOptions {
  readonly glob: Glob | undefined;
  readonly count: number;
  /** The Redis type name in lowercase, or empty for all types. */
  readonly type: string;
}

const SCAN_COUNT_DEFAULT = 10;

export function parseScanOptions(args: CommandArgs, from: number): ScanOptions {
  let glob: Glob | undefined;
  let count = SCAN_COUNT_DEFAULT;
  let type = "";
  for (let at = from; at < args.length; at += 2) {
    const option = parseOption(args[at]);
    const value = args[at + 1];
    if (value === undefined) throw new RedisError(SYNTAX_ERROR);
    if (option === "MATCH") glob = new Glob(bytesToBinary(value));
    else if (option === "COUNT") count = parseInteger(value);
    else if (option === "TYPE") type = parseOption(value).toLowerCase();
    else throw new RedisError(SYNTAX_ERROR);
  }
  if (count < 1) throw new RedisError(SYNTAX_ERROR);
  return { glob, count, type };
}

/**
 * Picks random part names. A positive count returns up to that many distinct names. A negative
 * count returns exactly `-count` names, which may repeat.
 */
export function pickRandom(parts: PartMap, count: number): readonly string[] {
  const items = [...parts.keys()];
  if (items.length === 0) return [];
  const randomIndex = (from: number): number =>
    from + Math.floor(Math.random() * (items.length - from));
  if (count < 0) {
    // Redis's text. A negative count allows repeats, so only this limit bounds the reply's length.
    if (count < -RANDOM_COUNT_MAX) throw new RedisError("ERR value is out of range");
    const size = new ReplySize();
    return Array.from({ length: -count }, () => size.add(items[randomIndex(0)]!));
  }
  const left = [...items];
  const end = Math.min(count, items.length);
  for (let at = 0; at < end; at++) {
    const other = randomIndex(at);
    [left[at], left[other]] = [left[other]!, left[at]!];
  }
  return left.slice(0, end);
}

const RANDOM_COUNT_MAX = 1_000_000;
