/**
 * Derives the keyspace events of a command from its arguments, its reply and the outcomes of its
 * writes. The names, classes and order of the events are those of Redis.
 */
import type { SuccessOutcome } from "../../../client/request/call.ts";
import { bytesEqual } from "../../../core/base/bytes.ts";
import { partName } from "../../../core/model/crdt/data-type.ts";
import { isClaim } from "../../../core/model/crdt/list-positions.ts";
import { decodeMutation, type MutationStep } from "../../../core/model/crdt/mutation.ts";
import { scoreOf } from "../../../core/model/crdt/score.ts";
import type { Catalogue } from "../../../core/model/ring/catalogue.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { type ClientRequest, isReadOnly } from "../../../core/protocol/requests.ts";
import type { PubSubMessage } from "../../../core/wire/pubsub-codec.ts";
import { keyEventItem } from "../../../server/admin/pubsub-buffer.ts";
import { parseOption } from "../resp/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { DoubleReply, EncodedList, ErrorReply, NullArray, type RespReply } from "../resp/reply.ts";
import {
  commandKeys,
  type CommandResult,
  type Invocation,
  StoreCall,
  type RunnableCommand,
} from "./command-spec.ts";
import type { DataSession } from "./data-session.ts";
import { KeySnapshot } from "./key-snapshot.ts";
import { redisKey } from "./redis-key.ts";
import { isTask, runTask, type Task } from "./task.ts";

/** What the writes of one command did to one of its keys. */
interface Written {
  readonly key: Key;
  isWritten: boolean;
  /** The key existed, and the command has deleted it or removed its last part. */
  isRemoved: boolean;
  /** The command has added a part or changed its value. */
  hasNewPart: boolean;
  isTrimmed: boolean;
  /** The key before the first mutation. */
  before: KeySnapshot | undefined;
}

interface Completed {
  readonly bucket: string;
  readonly name: string;
  readonly args: CommandArgs;
  readonly reply: RespReply;
  /** Whether the reply is something other than zero, a null or an empty list. */
  readonly isPositive: boolean;
  readonly keys: readonly Written[];
  /** The first key. */
  readonly key: Written;
}

/** An event's class, name and key. */
type Event = readonly [eventClass: string, name: string, key: Written];
type Rule = (command: Completed) => readonly (Event | false)[];

const deleted = (key: Written): Event | false => key.isRemoved && ["g", "del", key];
const always = (): boolean => true;
const isPositive = (command: Completed): boolean => command.isPositive;

function changesScore({ reply, key }: Completed): boolean {
  const [before] = key.before!.parts("sorted-set").values();
  return reply instanceof DoubleReply && (before === undefined || scoreOf(before) !== reply.value);
}

/** A write that overflows may extend the string, but is no event. */
function changesField({ args, reply, key }: Completed): boolean {
  const operations = args
    .slice(2)
    .map((arg) => parseOption(arg))
    .filter((word) => /^(GET|SET|INCRBY)$/.test(word));
  return (
    key.hasNewPart &&
    operations.some((word, at) => word !== "GET" && (reply as RespReply[])[at] !== null)
  );
}

/** One event for the first key, by default with the command's name, and `del` if it is emptied. */
function one(eventClass: string, when: (command: Completed) => boolean, event?: string): Rule {
  return (command) => {
    const { name, key } = command;
    return when(command) ? [[eventClass, event ?? name.replace("|", "-"), key], deleted(key)] : [];
  };
}

/** An empty result deletes the destination. */
function stored(eventClass: string, event?: string): Rule {
  return ({ name, keys, isPositive: hasResult }) => {
    const key = keys.find(({ isWritten }) => isWritten)!;
    return [hasResult ? [eventClass, event ?? name, key] : deleted(key)];
  };
}

function hasOption(args: CommandArgs, from: number, pattern: RegExp): boolean {
  return args.slice(from).some((arg) => pattern.test(parseOption(arg)));
}

const set: Rule = ({ args, reply, key }) => {
  const has = (pattern: RegExp): boolean => hasOption(args, 3, pattern);
  const isSkipped = has(/^NX$/) && has(/^GET$/) ? reply !== null : has(/^[NX]X$/) && reply === null;
  return isSkipped ? [] : [["$", "set", key], has(/^[EP]X(AT)?$/) && ["g", "expire", key]];
};

const expiry: Rule = ({ name, args, key, isPositive: isFound }) => {
  if (!isFound) return [];
  if (name !== "getex" || parseOption(args[2]) !== "PERSIST") {
    return [deleted(key) || ["g", "expire", key]];
  }
  return [key.before!.expiresAtMs !== Infinity && ["g", "persist", key]];
};

/** The reply of a pop from one of several keys starts with that key. */
const popped: Rule = ({ bucket, name, args, reply, keys }) => {
  if (!Array.isArray(reply)) return [];
  const key = keys.find((each) => each.key === redisKey(bucket, reply[0] as Uint8Array))!;
  const end = name.includes("mpop") ? args.findLast((arg) => END.test(parseOption(arg))) : args[0];
  const text = parseOption(end);
  const event = name.includes("z")
    ? (["z", text.endsWith("MIN") ? "zpopmin" : "zpopmax", key] as const)
    : (["l", /^B?L/.test(text) ? "lpop" : "rpop", key] as const);
  return [event, deleted(key)];
};
const END = /^(LEFT|RIGHT|MIN|MAX)$/;

const movedElement: Rule = ({ name, args, reply, key, keys }) => {
  const ends = name.endsWith("lmove") ? args.slice(3, 5) : [];
  const [out = "r", into = "l"] = ends.map((arg) => parseOption(arg)[0]!.toLowerCase());
  if (reply === null || reply instanceof NullArray) return [];
  return [["l", `${into}push`, keys.at(-1)!], ["l", `${out}pop`, key], deleted(key)];
};

const movedKey: Rule = ({ name, key, keys: [, to], isPositive: isDone }) => {
  const event = name.replace("nx", "");
  if (!isDone || to === undefined || to === key) return [];
  return [name !== "copy" && ["g", `${event}_from`, key], ["g", `${event}_to`, to]];
};

const addedScores: Rule = (command) => {
  const { args, key } = command;
  const first = args.findIndex((arg, at) => at > 1 && !/^[A-Z]{2}$|^INCR$/.test(parseOption(arg)));
  const isIncrement = hasOption(args.slice(0, first), 2, /^INCR$/);
  return [
    isIncrement
      ? changesScore(command) && ["z", "zincr", key]
      : key.hasNewPart && ["z", "zadd", key],
  ];
};

const RULE_TABLE: readonly (readonly [commands: string, rule: Rule])[] = [
  ["del unlink getdel", ({ keys }) => [...new Set(keys)].map(deleted)],
  ["expire pexpire expireat pexpireat getex", expiry],
  ["persist", one("g", isPositive)],
  ["rename renamenx move copy", movedKey],
  ["set", set],
  [
    "setex psetex",
    ({ key }) => [
      ["$", "set", key],
      ["g", "expire", key],
    ],
  ],
  ["getset gramme.put", one("$", always, "set")],
  ["gramme.del", ({ key }) => [deleted(key)]],
  [
    "setnx mset msetnx",
    (command) => command.keys.map((key) => command.isPositive && ["$", "set", key]),
  ],
  ["append setrange incrbyfloat", one("$", always)],
  ["incr decr incrby decrby", one("$", always, "incrby")],
  ["setbit", one("$", ({ key }) => key.hasNewPart)],
  ["bitfield", one("$", changesField, "setbit")],
  ["bitop", stored("$", "set")],
  ["pfadd pfmerge internal|pfmerge", one("$", isPositive, "pfadd")],
  ["hset hmset", one("h", always, "hset")],
  ["hsetnx", one("h", isPositive, "hset")],
  ["hincrby hincrbyfloat", one("h", always)],
  ["hdel", one("h", isPositive)],
  ["sadd srem spop", one("s", isPositive)],
  ["sinterstore sunionstore sdiffstore", stored("s")],
  [
    "smove",
    ({ key, keys: [, to], isPositive: isDone }) =>
      isDone && to && to !== key
        ? [["s", "srem", key], deleted(key), to.hasNewPart && ["s", "sadd", to]]
        : [],
  ],
  ["zadd", addedScores],
  ["zincrby", one("z", changesScore, "zincr")],
  ["zrem zremrangebyrank zremrangebyscore zremrangebylex zpopmin zpopmax", one("z", isPositive)],
  ["zrangestore zunionstore zinterstore zdiffstore geosearchstore", stored("z")],
  ["geoadd", one("z", ({ key }) => key.hasNewPart, "zadd")],
  ["georadius georadiusbymember", stored("z", "georadiusstore")],
  ["sort", stored("l", "sortstore")],
  ["lpush lpushx", one("l", isPositive, "lpush")],
  ["rpush rpushx", one("l", isPositive, "rpush")],
  ["linsert lset lrem lpop rpop", one("l", isPositive)],
  ["internal|lrem", one("l", isPositive, "lrem")],
  ["ltrim", one("l", ({ key }) => key.before?.dataType !== undefined)],
  ["blpop brpop lmpop blmpop bzpopmin bzpopmax zmpop bzmpop", popped],
  ["lmove blmove rpoplpush brpoplpush", movedElement],
  [
    "xadd",
    ({ key, reply }) =>
      reply === null ? [] : [["t", "xadd", key], key.isTrimmed && ["t", "xtrim", key]],
  ],
  [
    "xdel xtrim xsetid xgroup|create xgroup|setid xgroup|destroy xgroup|createconsumer",
    one("t", isPositive),
  ],
  ["xgroup|delconsumer", one("t", always)],
];

export const EVENT_RULES: ReadonlyMap<string, Rule> = new Map(
  RULE_TABLE.flatMap(([commands, rule]) => commands.split(" ").map((name) => [name, rule])),
);

/** Publishes the events of one connection or program. Its concurrent writes have different keys. */
export class KeyspaceEvents {
  readonly #catalogue: () => Catalogue;
  readonly #publish: (item: PubSubMessage) => void;
  /** The keys of the running commands that take several requests. */
  readonly #running: Map<Key, Written> = new Map();

  constructor(catalogue: () => Catalogue, publish: (item: PubSubMessage) => void) {
    this.#catalogue = catalogue;
    this.#publish = publish;
  }

  /** Starts a command with `run`, and publishes its events just before its reply. */
  run<Session extends Pick<DataSession, "bucket" | "bucketOf">>(
    session: Session,
    invocation: Invocation,
    run: RunnableCommand<Session>["run"],
  ): CommandResult {
    const { command, args } = invocation;
    const rule =
      this.#catalogue().keyspaceEvents === "" ? undefined : EVENT_RULES.get(command.name);
    if (rule === undefined) return started(run(session, args));
    const { bucket } = session;
    const keys = keysOf(session, invocation);
    const finish = (reply: RespReply): RespReply => {
      if (reply instanceof ErrorReply || !keys.some(({ isWritten }) => isWritten)) return reply;
      const completed = { bucket, name: command.name, args, reply, keys, key: keys[0]! };
      for (const event of rule({ ...completed, isPositive: isPositiveReply(reply) })) {
        if (event && this.#catalogue().notifies(event[0])) {
          this.#publish(keyEventItem(event[2].key, event[1]));
        }
      }
      return reply;
    };
    const forget = (): void => {
      for (const { key } of keys) this.#running.delete(key);
    };
    for (const each of keys) this.#running.set(each.key, each);
    let result: CommandResult = null;
    try {
      result = started(run(session, args));
    } finally {
      if (!(result instanceof Promise)) forget();
    }
    if (result instanceof Promise) return result.finally(forget).then(finish);
    if (!(result instanceof StoreCall)) return finish(result);
    const { request, read } = result;
    return new StoreCall(request, (done) => {
      record(
        keys.find(({ key }) => key === request.key),
        done,
        request,
      );
      return finish(read(done));
    });
  }

  /** Called after a transaction that has written a key for a running command, without an event. */
  onWritten(key: Key): void {
    const written = this.#running.get(key);
    if (written !== undefined) written.isWritten = true;
  }

  /** Called for each request of a command that takes several. */
  onOutcome(done: SuccessOutcome, request: ClientRequest): void {
    if (this.#running.size > 0) record(this.#running.get(request.key), done, request);
  }
}

function started(result: CommandResult | Task<RespReply>): CommandResult {
  return isTask<RespReply>(result) ? runTask(result) : result;
}

/** A repeated key has one object. The destination of `MOVE` or `COPY` is the second key. */
function keysOf(
  session: Pick<DataSession, "bucket" | "bucketOf">,
  invocation: Invocation,
): readonly Written[] {
  const { bucket } = session;
  const { command, args } = invocation;
  const keys = commandKeys(invocation).map((arg) => redisKey(bucket, arg));
  const isDatabase = (arg: Uint8Array, at: number): boolean => at > 2 && parseOption(arg) === "DB";
  const option = command.name === "copy" ? args.findLastIndex(isDatabase) : -1;
  const at = command.name === "move" ? 2 : option + 1;
  const database = at === 0 ? "" : parseOption(args[at]);
  // The command itself reports an invalid number.
  if (/^(\d|1[0-5])$/.test(database)) {
    keys[1] = redisKey(session.bucketOf(Number(database)), args[option < 0 ? 1 : 2]!);
  }
  const unwritten = { isWritten: false, isRemoved: false, hasNewPart: false, isTrimmed: false };
  const distinct = new Map(keys.map((key) => [key, { key, ...unwritten, before: undefined }]));
  return keys.map((key) => distinct.get(key)!);
}

function isPositiveReply(reply: RespReply): boolean {
  if (typeof reply === "number") return reply > 0;
  if (reply instanceof Set) return reply.size > 0;
  if (Array.isArray(reply) || reply instanceof EncodedList) return reply.length > 0;
  return reply !== null && !(reply instanceof NullArray);
}

function record(written: Written | undefined, done: SuccessOutcome, request: ClientRequest): void {
  if (written === undefined || isReadOnly(request.operation)) return;
  written.isWritten = true;
  if (done.kind === "deleted") written.isRemoved = done.existed;
  if (request.operation !== "mutate") return;
  const { steps } = decodeMutation(request.value)!;
  const before = new KeySnapshot(done);
  const { dataType, size, count } = before.summary;
  const parts = dataType === undefined ? new Map<string, Uint8Array>() : before.parts(dataType);
  written.before ??= before;
  written.hasNewPart ||= steps.some((step) => changesPart(step, parts));
  written.isTrimmed ||= count > 0;
  if (steps.some((step) => "value" in step || step.kind === "add")) written.isRemoved = false;
  else if (steps.some(({ kind }) => kind === "clear")) written.isRemoved ||= dataType !== undefined;
  else if (size > 0 && dataType !== "stream") {
    const names = steps.flatMap((step) => (step.kind === "remove" ? [partName(step.path)] : []));
    // A claimed element left its list when it was claimed.
    const named = names.filter(
      (name) => parts.has(name) && !(dataType === "list" && isClaim(name)),
    );
    const isPop = steps.some(({ kind }) => kind === "pop");
    if (isPop || count + named.length > 0) {
      written.isRemoved = count + (isPop ? parts.size : new Set(named).size) >= size;
    }
  }
}

function changesPart(step: MutationStep, parts: ReadonlyMap<string, Uint8Array>): boolean {
  if (!("when" in step && "path" in step)) return false;
  const before = parts.get(step.path === "" ? "" : partName(step.path));
  if (before === undefined) return step.when !== "if-present";
  if (step.when === "if-absent" || bytesEqual(before, step.value)) return false;
  if (step.kind !== "put-score") return true;
  return scoreOf(step.value) > scoreOf(before) === (step.only === "greater");
}
