/** XREAD and XREADGROUP, which read several streams, one after the other. */
import { ENTRIES, ID_MAX, matchId } from "../../../core/model/crdt/stream-entries.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import { parseInteger, parseLong, parseOption } from "../resp/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError, SYNTAX_ERROR, toErrorReply } from "../resp/redis-error.ts";
import { ErrorReply, NullArray, type RespReply } from "../resp/reply.ts";
import { STREAM_KEYS } from "../session/command-spec.ts";
import type { DataSession, TransactionSession } from "../session/data-session.ts";
import type { RedisSession } from "../session/session.ts";
import {
  BLOCKS,
  readCommand,
  type BlockingCommand,
  isolatedCommand,
  STEP_PER_ARGUMENT,
} from "./command.ts";
import { ConsumerGroup, noGroup } from "./support/consumer-group.ts";
import { pagedReply, isEmptyList } from "./support/paged-reply.ts";
import { parseId } from "./support/stream-id.ts";
import { GROUPS } from "../../../core/model/crdt/stream-steps.ts";
import { entryReply, idReply, readHead, StreamPages } from "./support/stream.ts";
import { type Task, waitFor } from "../session/task.ts";

/** One command delivers at most this many entries of a stream, so that its transaction is short. */
export const READ_ENTRIES_MAX = 1_000;
const IN_READ = " in XREADGROUP with GROUP option";

/** The entries of one delivery have at most this size, unless there is only one. */
export function readBytesMax({ valueBytesMax }: DataSession): number {
  return valueBytesMax / 8;
}

export const STREAM_READ_COMMANDS: readonly BlockingCommand[] = [
  {
    ...readCommand(
      "xread",
      -4,
      "Returns the entries after an ID in each stream. Supports BLOCK.",
      read,
      {
        keys: STREAM_KEYS,
        concurrencyNote: "Misses an entry of another coordinator that arrives after a greater ID.",
      },
    ),
    ...BLOCKS,
    flags: ["readonly", "blocking"],
    runBlocking: readOrWait,
  },
  {
    ...isolatedCommand(
      "write",
      "xreadgroup",
      -7,
      "Delivers entries to a consumer of a group. Supports BLOCK and NOACK.",
      readGroup,
      {
        ...STEP_PER_ARGUMENT,
        keys: STREAM_KEYS,
        concurrencyNote:
          "Every entry is delivered at least once, and in a partition possibly twice.",
      },
    ),
    ...BLOCKS,
    runBlocking: readGroupOrWait,
  },
];

/** The streams that have entries to return. */
type Found = (readonly [key: RespReply, entries: RespReply])[];

interface ReadOptions {
  count: number;
  blockMs?: number;
  group?: Uint8Array;
  consumer?: Uint8Array;
  isNoAck?: true;
  keys: CommandArgs;
  ids: CommandArgs;
}

function parseOptions(args: CommandArgs, hasGroup: boolean): ReadOptions {
  const options: ReadOptions = { count: Infinity, keys: [], ids: [] };
  for (let at = 1; options.keys.length === 0; at++) {
    const option = parseOption(args[at]);
    const left = args.length - 1 - at;
    if (option === "BLOCK" && left > 0) {
      options.blockMs = Number(
        parseLong(args[++at], "ERR timeout is not an integer or out of range"),
      );
      if (options.blockMs < 0) throw new RedisError("ERR timeout is negative");
      if (options.blockMs + Date.now() >= 2 ** 63) {
        throw new RedisError("ERR timeout is out of range");
      }
    } else if (option === "COUNT" && left > 0) {
      options.count = Math.max(0, parseInteger(args[++at])) || Infinity;
    } else if (option === "STREAMS" && left > 0) {
      if (left % 2 === 1) {
        throw new RedisError(
          `ERR Unbalanced '${hasGroup ? "xreadgroup" : "xread"}' list of streams: for each ` +
            `stream key an ID or '${hasGroup ? ">" : "$"}' must be specified.`,
        );
      }
      options.keys = args.slice(at + 1, -left / 2);
      options.ids = args.slice(-left / 2);
    } else if (option !== "NOACK" && (option !== "GROUP" || left < 2)) {
      throw new RedisError(SYNTAX_ERROR);
    } else if (!hasGroup) {
      throw new RedisError(
        `ERR The ${option} option is only supported by XREADGROUP. You called XREAD instead.`,
      );
    } else if (option === "NOACK") options.isNoAck = true;
    else [options.group, options.consumer] = [args[++at]!, args[++at]!];
  }
  if (hasGroup && options.group === undefined) {
    throw new RedisError("ERR Missing GROUP option for XREADGROUP");
  }
  return options;
}

function replyOf({ protocol }: DataSession, found: Found): RespReply | undefined {
  if (found.length === 0) return undefined;
  return protocol === 3 ? new Map(found) : found;
}

/** Runs `attempt` on the positions of the keys. With BLOCK, it runs again for keys that change. */
function* attemptOrWait(
  session: RedisSession,
  { keys, blockMs, group }: ReadOptions,
  attempt: (positions: readonly number[]) => Task<RespReply | undefined>,
): Task<RespReply> {
  if (blockMs === undefined) return (yield* attempt([...keys.keys()])) ?? new NullArray();
  const positions = new Map(keys.map((key, at) => [key, at]));
  return yield* waitFor(
    session.server.blocked.wait(session, {
      keys,
      timeoutMs: blockMs,
      consumes: group !== undefined,
      group: group && bytesToBinary(group),
      attempt: (changed) => attempt(changed.map((key) => positions.get(key)!)),
    }),
  );
}

function* read(session: DataSession, args: CommandArgs): Task<RespReply> {
  const options = parseOptions(args, false);
  const attempt = yield* readerOf(session, options);
  return (yield* attempt([...options.keys.keys()])) ?? new NullArray();
}

function* readOrWait(session: RedisSession, args: CommandArgs): Task<RespReply> {
  const options = parseOptions(args, false);
  return yield* attemptOrWait(session, options, yield* readerOf(session, options));
}

/** Resolves the IDs once, so that `$` keeps its meaning while the client waits. */
function* readerOf(
  session: DataSession,
  { keys, ids, count }: ReadOptions,
): Task<(positions: readonly number[]) => Task<RespReply | undefined>> {
  const streams = keys.map((key) => new StreamPages(session, key));
  const starts: bigint[] = [];
  for (const [at, key] of keys.entries()) {
    const text = bytesToBinary(ids[at]!);
    const id = text === "$" ? (yield* readHead(session, key)).lastId : matchId(text);
    if (id === undefined) {
      // As in Redis, a key of the wrong type is reported first.
      for (const earlier of keys.slice(0, at + 1)) yield* readHead(session, earlier);
      if (text === ">") {
        throw new RedisError(
          "ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> " +
            "<consumer> option.",
        );
      }
    }
    starts.push((id ?? parseId(text)) + 1n);
  }
  return function* (positions) {
    const found: Found = [];
    for (const at of positions) {
      const pages = streams[at]!.byId(ENTRIES, starts[at]!, ID_MAX, count);
      const entries = yield* pagedReply(session, "array", pages, (entry) => [entryReply(entry)]);
      if (!isEmptyList(entries)) found.push([keys[at]!, entries]);
    }
    return replyOf(session, found);
  };
}

/** Returns the ID after which the history of a consumer starts, or undefined for `>`. */
function parseHistoryId(arg: Uint8Array): bigint | undefined {
  const text = bytesToBinary(arg);
  if (text === "$") {
    throw new RedisError(
      "ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of " +
        "this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID " +
        "would just return an empty result set.",
    );
  }
  const after = text === ">" ? ID_MAX : parseId(text);
  return after === ID_MAX ? undefined : after;
}

function readGroup(session: TransactionSession, args: CommandArgs): RespReply {
  const options = parseOptions(args, true);
  const consumer = bytesToBinary(options.consumer!);
  const count = Math.min(options.count, READ_ENTRIES_MAX);
  const bytesMax = readBytesMax(session);
  const open = (at: number): [ConsumerGroup, bigint | undefined] => [
    ConsumerGroup.open(session, options.keys[at]!, options.group!, IN_READ),
    parseHistoryId(options.ids[at]!),
  ];
  // An error for one of several keys must not follow a delivery from another.
  if (options.keys.length > 1) for (const at of options.keys.keys()) open(at);
  const found: Found = [];
  for (const [at, key] of options.keys.entries()) {
    const [group, after] = open(at);
    const entries =
      after === undefined
        ? group.deliver(options.isNoAck ? undefined : consumer, count, bytesMax).map(entryReply)
        : readHistory(group, consumer, after, count, bytesMax);
    if (entries.length > 0 || after !== undefined) found.push([key, entries]);
    group.touch(consumer, entries.length > 0 && after === undefined && !options.isNoAck);
    group.stream.save();
  }
  return replyOf(session, found) ?? new NullArray();
}

/** Delivers the consumer's pending entries again. */
function readHistory(
  group: ConsumerGroup,
  consumer: string,
  after: bigint,
  count: number,
  bytesMax: number,
): readonly RespReply[] {
  const entries: RespReply[] = [];
  let bytes = 0;
  for (const pending of group.pendingOf(consumer, after + 1n, ID_MAX, count)) {
    const [part] = group.stream.values(ENTRIES, [pending.entry]);
    if (bytes > 0 && bytes + (part?.[1].length ?? 0) > bytesMax) return entries;
    entries.push(part ? entryReply(part) : [idReply(pending.entry), new NullArray()]);
    if (part === undefined) continue;
    bytes += part[1].length;
    group.putPending({
      ...pending,
      deliveredMs: group.stream.wallMs(),
      deliveries: pending.deliveries + 1,
    });
  }
  return entries;
}

/** Each key gets its own transaction, so the keys may be in different slots. */
function* readGroupOrWait(session: RedisSession, args: CommandArgs): Task<RespReply> {
  const options = parseOptions(args, true);
  const { keys, ids } = options;
  const start = args.slice(0, -2 * keys.length);
  for (const [at, key] of keys.length > 1 ? keys.entries() : []) {
    const name = GROUPS + bytesToBinary(options.group!);
    const { snapshot } = yield* readHead(session, key, name);
    if (!snapshot.parts("stream").has(name)) throw noGroup(key, options.group!, IN_READ);
    parseHistoryId(ids[at]!);
  }
  return yield* attemptOrWait(session, options, function* (positions) {
    const found: Found = [];
    for (const at of positions) {
      let reply: RespReply;
      try {
        reply = yield* waitFor(session.isolate([...start, keys[at]!, ids[at]!]));
      } catch (error) {
        // Another attempt would hide that entries may have become pending.
        if (found.length === 0 && !GrammeError.is(error, "OUTCOME_UNKNOWN")) throw error;
        reply = toErrorReply(error);
      }
      // An error would lose the entries of the earlier keys.
      if (reply instanceof ErrorReply) return replyOf(session, found) ?? reply;
      if (!(reply instanceof NullArray)) found.push(...(reply as Found));
    }
    return replyOf(session, found);
  });
}
