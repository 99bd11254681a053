/** Commands that add, read and remove the entries of a stream. */
import {
  decodeId,
  encodeFields,
  ENTRIES,
  formatId,
  ID_MAX,
  idRange,
  section,
  SEQUENCES,
  type NameRange,
} from "../../../core/model/crdt/stream-entries.ts";
import { groupPrefix } from "../../../core/model/crdt/stream-steps.ts";
import { binaryToBytes, bytesToBinary } from "../../../core/base/utf8.ts";
import { parseChoice, parseInteger, parseLong, parseOption } from "../resp/arguments.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import { NullArray, OK, type RespReply } from "../resp/reply.ts";
import type { TransactionSession } from "../session/data-session.ts";
import {
  type DataRunner,
  readCommand,
  type BlockingCommand,
  isolatedCommand,
  STEP_PER_ARGUMENT,
} from "./command.ts";
import { CollectionOps } from "./support/collection-ops.ts";
import { pagedReply } from "./support/paged-reply.ts";
import { ConsumerGroup } from "./support/consumer-group.ts";
import { greater, parseDistinctIds, parseId, parseInterval } from "./support/stream-id.ts";
import { entryReply, StreamEditor, readHead, StreamPages } from "./support/stream.ts";
import type { RedisSession } from "../session/session.ts";
import { DECIDED } from "./support/concurrency-notes.ts";
import { type Task, waitFor } from "../session/task.ts";

/** Trimming with `~` removes multiples of this many entries, as Redis does by default. */
export const BLOCK_ENTRIES = 100;
const TRIM_LIMIT_DEFAULT = 100 * BLOCK_ENTRIES;
/** A trim of this many entries fits in a transaction, even if each of them has its own row. */
const TRIM_STEP = 10 * BLOCK_ENTRIES;
const streams = new CollectionOps("stream");

export const STREAM_COMMANDS: readonly BlockingCommand[] = [
  isolatedCommand(
    "write",
    "xadd",
    -5,
    "Appends an entry. Supports NOMKSTREAM, MAXLEN and MINID.",
    add,
    {
      concurrencyNote: "Every entry is kept, even if two coordinators accept the same ID.",
    },
  ),
  readCommand("xlen", 2, "Returns the number of entries.", (session, args) => {
    const range = { ...section(ENTRIES), limit: 0 };
    return streams.select(session, args, { kind: "range", range }, ({ summary }) => summary.count);
  }),
  readCommand("xrange", -4, "Returns the entries in a range of IDs.", readRange(false)),
  readCommand("xrevrange", -4, "Like XRANGE, in descending order.", readRange(true)),
  isolatedCommand("write", "xdel", -3, "Removes entries by ID.", remove, {
    ...DECIDED,
    ...STEP_PER_ARGUMENT,
  }),
  {
    ...isolatedCommand(
      "write",
      "xtrim",
      -4,
      "Removes the oldest entries by MAXLEN or MINID.",
      trim,
      DECIDED,
    ),
    isExclusive: true,
    runBlocking: trimInSteps,
  },
  isolatedCommand(
    "write",
    "xsetid",
    -3,
    "Sets the last ID and the counters of a stream.",
    setId,
    DECIDED,
  ),
];

interface AddOptions {
  maxLength?: number;
  minId?: bigint;
  isApproximate?: boolean;
  limit?: number;
  mustExist?: true;
  /** The position of XADD's ID. */
  idAt: number;
  /** Undefined for `*`. */
  id?: bigint;
  isSequenceOpen?: boolean;
}

function parseOptions(args: CommandArgs, isAdd: boolean): AddOptions {
  const options: AddOptions = { idAt: args.length };
  const isTrimming = () => (options.maxLength ?? options.minId) !== undefined;
  for (let at = 2; at < options.idAt; at++) {
    const option = parseOption(args[at]);
    const left = args.length - 1 - at;
    if ((option === "MAXLEN" || option === "MINID") && left > 0) {
      if (isTrimming()) {
        throw syntaxError("MAXLEN and MINID options at the same time are not compatible");
      }
      const sign = left > 1 ? parseOption(args[at + 1]) : "";
      options.isApproximate = sign === "~";
      at += sign === "~" || sign === "=" ? 2 : 1;
      if (option === "MINID") options.minId = parseId(args[at]!);
      else options.maxLength = parseAmount(option, args[at]);
    } else if (option === "LIMIT" && left > 0) options.limit = parseAmount(option, args[++at]);
    else if (!isAdd) throw new RedisError(SYNTAX_ERROR);
    else if (option === "NOMKSTREAM") options.mustExist = true;
    else {
      const text = bytesToBinary(args[at]!);
      options.idAt = at;
      options.isSequenceOpen = text.endsWith("-*");
      if (text !== "*") options.id = parseId(text.replace(/-\*$/, "-0"));
    }
  }
  if (!isTrimming() && (options.limit ?? 0) > 0) {
    throw syntaxError("LIMIT cannot be used without specifying a trimming strategy");
  }
  if (!isTrimming() && !isAdd) throw syntaxError("XTRIM must be called with a trimming strategy");
  if (options.limit !== undefined && options.isApproximate !== true) {
    throw syntaxError("LIMIT cannot be used without the special ~ option");
  }
  return options;
}

function parseAmount(option: string, arg: Uint8Array | undefined): number {
  const amount = parseInteger(arg);
  if (amount < 0) throw new RedisError(`ERR The ${option} argument must be >= 0.`);
  return amount;
}

function syntaxError(problem: string): RedisError {
  return new RedisError(`${SYNTAX_ERROR}, ${problem}`);
}

function add(session: TransactionSession, args: CommandArgs): RespReply {
  const options = parseOptions(args, true);
  const fields = args.slice(options.idAt + 1);
  if (fields.length === 0 || fields.length % 2 === 1) {
    throw new RedisError("ERR wrong number of arguments for 'xadd' command");
  }
  if (options.id === 0n && options.isSequenceOpen !== true) {
    throw new RedisError("ERR The ID specified in XADD must be greater than 0-0");
  }
  const stream = new StreamEditor(session, args[1]!);
  const head = stream.head();
  if (!head.exists && options.mustExist) return null;
  const id = explicitId(head.lastId, options);
  const append = { kind: "append", id, value: encodeFields(fields) } as const;
  const added = decodeId(stream.mutate(append).ordered[0]![0].slice(ENTRIES.length));
  options.limit = Math.min(options.limit || TRIM_STEP, TRIM_STEP);
  removeExcess(stream, options, head.length + 1);
  return formatId(added);
}

/** Returns undefined if the ID is left to the coordinator. */
function explicitId(lastId: bigint, { id, isSequenceOpen }: AddOptions): bigint | undefined {
  if (lastId === ID_MAX) {
    throw new RedisError(
      "ERR The stream has exhausted the last possible ID, unable to add more items",
    );
  }
  const least = lastId + 1n;
  if (id === undefined || id >= least) return id;
  if (isSequenceOpen === true && least - id < SEQUENCES) return least;
  throw new RedisError(
    "ERR The ID specified in XADD is equal or smaller than the target stream top item",
  );
}

function below(id: bigint): NameRange {
  return idRange(ENTRIES, 0n, id - 1n);
}

/** Returns the number of entries to trim. */
function excessOf(
  countOf: (range: NameRange) => number,
  { maxLength = Infinity, minId, isApproximate, limit = TRIM_LIMIT_DEFAULT }: AddOptions,
  length: number,
): number {
  let excess = minId === undefined ? Math.max(0, length - maxLength) : countOf(below(minId));
  if (isApproximate !== true) return excess;
  excess = Math.min(excess, limit || Infinity);
  return excess === length ? excess : excess - (excess % BLOCK_ENTRIES);
}

/** Trims a stream of this length, and returns the number of entries removed. */
function removeExcess(stream: StreamEditor, options: AddOptions, length: number): number {
  const excess = excessOf((range) => stream.count(range), options, length);
  if (excess > 0) stream.mutate({ kind: "trim", maxLength: length - excess, minId: 0n });
  return excess;
}

function trim(session: TransactionSession, args: CommandArgs): RespReply {
  const options = parseOptions(args, false);
  const stream = new StreamEditor(session, args[1]!);
  return removeExcess(stream, options, stream.count(section(ENTRIES)));
}

/** Outside of scripts and `MULTI`, a long trim takes several transactions. */
function* trimInSteps(session: RedisSession, args: CommandArgs): Task<RespReply> {
  const options = parseOptions(args, false);
  const { maxLength, minId, isApproximate } = options;
  const pages = new StreamPages(session, args[1]!);
  const older = minId === undefined ? 0 : yield* pages.count(below(minId));
  const excess = excessOf(() => older, options, yield* pages.count(section(ENTRIES)));
  const strategy = minId === undefined ? `MAXLEN ~ ${maxLength}` : `MINID ~ ${formatId(minId)}`;
  const limitedTo = (limit: number): CommandArgs => {
    return [args[0]!, args[1]!, ...`${strategy} LIMIT ${limit}`.split(" ").map(binaryToBytes)];
  };
  let removed = 0;
  for (let left = excess; ; left -= TRIM_STEP) {
    const isLast = left <= TRIM_STEP;
    const isAsSent = isLast && (left === excess || isApproximate !== true);
    const reply = yield* waitFor(
      session.isolate(isAsSent ? args : limitedTo(Math.min(left, TRIM_STEP))),
    );
    if (typeof reply !== "number") return reply;
    removed += reply;
    if (isLast) return removed;
  }
}

function remove(session: TransactionSession, args: CommandArgs): RespReply {
  const stream = new StreamEditor(session, args[1]!);
  const head = stream.head();
  if (!head.exists) return 0;
  const ids = parseDistinctIds(args.slice(2));
  const groups = stream.groupNames(head);
  let count = 0;
  for (const id of ids) {
    for (const [name] of stream.list(ENTRIES, idRange(ENTRIES, id, id))) {
      stream.remove(ENTRIES + name);
      for (const group of groups) stream.remove(groupPrefix(group, "u") + name);
      head.maxDeletedId = greater(head.maxDeletedId, id);
      count++;
    }
  }
  if (count > 0) stream.putState(head);
  stream.save();
  return count;
}

function readRange(reverse: boolean): DataRunner {
  return function* (session, args) {
    const [from, to] = parseInterval(args[reverse ? 3 : 2]!, args[reverse ? 2 : 3]);
    let count = Infinity;
    for (let at = 4; at < args.length; at += 2) {
      parseChoice(args[at + 1] && args[at], ["COUNT"]);
      count = parseInteger(args[at + 1]);
    }
    if (count <= 0) return (yield* readHead(session, args[1]!)).exists ? new NullArray() : [];
    const entries = new StreamPages(session, args[1]!).byId(ENTRIES, from, to, count, reverse);
    return yield* pagedReply(session, "array", entries, (entry) => [entryReply(entry)]);
  };
}

function setId(session: TransactionSession, args: CommandArgs): RespReply {
  const lastId = parseId(args[2]!);
  const tooSmall = (than: string, subject = "ID") => {
    return new RedisError(`ERR The ${subject} specified in XSETID is smaller than ${than}`);
  };
  let entriesAdded: bigint | undefined;
  let maxDeletedId = 0n;
  for (let at = 3; at < args.length; at += 2) {
    const value = args[at + 1];
    if (parseChoice(value && args[at], ["ENTRIESADDED", "MAXDELETEDID"]) === "ENTRIESADDED") {
      entriesAdded = parseLong(value);
      if (entriesAdded < 0n) throw new RedisError("ERR entries_added must be positive");
    } else {
      maxDeletedId = parseId(value!);
      if (lastId < maxDeletedId) throw tooSmall("the provided max_deleted_entry_id");
    }
  }
  const stream = new StreamEditor(session, args[1]!);
  const head = stream.head();
  if (!head.exists) throw new RedisError("ERR no such key");
  if (lastId < head.maxDeletedId) throw tooSmall("current max_deleted_entry_id");
  if (head.lastEntry !== undefined && lastId < decodeId(head.lastEntry[0])) {
    throw tooSmall("the target stream top item");
  }
  entriesAdded ??= head.entriesAdded;
  if (entriesAdded < head.length) throw tooSmall("the target stream length", "entries_added");
  maxDeletedId ||= head.maxDeletedId;
  stream.putState({ ...head, lastId, entriesAdded, maxDeletedId });
  // A group does not return to IDs that it has passed.
  for (const group of lastId < head.lastId ? ConsumerGroup.all(stream, head) : []) {
    group.moveTo(group.lastId, group.entriesRead);
  }
  stream.save();
  return OK;
}
