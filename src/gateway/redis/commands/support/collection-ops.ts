/**
 * What commands on hashes, sets and sorted sets have in common: they look at parts of a key, or
 * change some in one write, and answer by what there was before.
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

/** Names, as binary strings, with their values. */
export type PartMap = ReadonlyMap<string, Uint8Array>;
type Read = (parts: PartMap) => RespReply;

export class CollectionOps {
  readonly #shape: DataType;

  constructor(shape: DataType) {
    this.#shape = shape;
  }

  /** At the named parts of the key that is the second word, or at all. */
  query(
    session: RedisSession,
    args: CommandArgs,
    read: Read,
    names?: readonly string[],
  ): StoreCall {
    const request = queryRequest(toFullKey(session.bucket, args[1]!), this.#shape, names);
    return new StoreCall(request, (done) => read(new KeySnapshot(done).parts(this.#shape)));
  }

  async readAll(session: RedisSession, arg: Uint8Array): Promise<PartMap> {
    const request = queryRequest(toFullKey(session.bucket, arg), this.#shape);
    return new KeySnapshot(await session.keyspace.send(request)).parts(this.#shape);
  }

  /** `read` is given what there was before. */
  mutate(
    session: RedisSession,
    arg: Uint8Array,
    steps: readonly MutationStep[],
    read: Read,
  ): StoreCall {
    const request = mutationRequest(toFullKey(session.bucket, arg), this.#shape, steps);
    return new StoreCall(request, (done) => {
      return read(new KeySnapshot(done).parts(this.#shape));
    });
  }

  /** Looks at all parts, decides, and changes some: see `decision.ts`. */
  readModifyWrite<Result = RespReply>(
    session: RedisSession,
    arg: Uint8Array,
    compute: (parts: PartMap) => WritePlan<Result>,
  ): Promise<Result> {
    const key = toFullKey(session.bucket, arg);
    return readModifyWrite(session.keyspace, key, this.#shape, (snapshot) =>
      compute(snapshot.parts(this.#shape)),
    );
  }

  /** The key holds these parts instead of whatever it held. Answers how many they are. */
  async replace(session: RedisSession, arg: Uint8Array, parts: PartMap): Promise<RespReply> {
    const steps = replacingSteps(this.#shape, parts);
    await session.keyspace.send(mutationRequest(toFullKey(session.bucket, arg), undefined, steps));
    return parts.size;
  }

  put(name: string, value: Uint8Array, when: MutationCondition = "always"): MutationStep {
    return { kind: "put", path: partPath(this.#shape, name), value, when };
  }

  add(name: string, amount: number, isInteger: boolean): MutationStep {
    return { kind: "add", path: partPath(this.#shape, name), amount, isInteger };
  }

  remove(name: string): MutationStep {
    return { kind: "remove", path: partPath(this.#shape, name) };
  }

  /** Removes the named parts, and answers how many there were. */
  removeAll(session: RedisSession, args: CommandArgs): StoreCall {
    const steps = uniqueNames(args, 2).map((name) => this.remove(name));
    return this.mutate(session, args[1]!, steps, (before) => before.size);
  }

  /**
   * All that match, in one page: a key is read as a whole anyway. `tell` makes what a part adds to
   * the page.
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

/** `… 2 a b MIN COUNT 3`: what is popped from the first key that has anything, behind its name. */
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

/** Each once, as binary strings. */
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
  /** In small letters; empty for all. */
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
 * Names of some parts, drawn: with a negative count so many, and each perhaps several times;
 * otherwise each at most once.
 */
export function pickRandom(parts: PartMap, count: number): readonly string[] {
  const items = [...parts.keys()];
  if (items.length === 0) return [];
  const randomIndex = (from: number): number =>
    from + Math.floor(Math.random() * (items.length - from));
  if (count < 0) {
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
