/**
 * The transaction commands: `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`. A block whose keys
 * share a slot runs in isolation (`session/isolation.ts`). Any other block runs in order.
 */
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { bytesEqual } from "../../../core/base/bytes.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError, toErrorReply } from "../resp/redis-error.ts";
import { ErrorReply, NullArray, OK, type RespReply } from "../resp/reply.ts";
import { ALL_KEYS, type Invocation, NO_KEYS, ONE_KEY } from "../session/command-spec.ts";
import { runIsolated, canIsolate, keysOf } from "../session/isolation.ts";
import { redisKey } from "../session/redis-key.ts";
import type { Program, ProgramBatch } from "../session/program.ts";
import { CROSS_SLOT } from "../session/program-session.ts";
import type { RedisSession } from "../session/session.ts";
import { Transaction } from "../session/transaction.ts";
import { watchVersions } from "../session/watch-version.ts";
import type { RedisCommand } from "./command.ts";
import { byDigest } from "./scripts.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { runTask, type Task, waitFor } from "../session/task.ts";

type Queued = readonly Invocation<RedisCommand>[];
type Watched = Program["watched"];
/** Null if a watched key has changed. */
type Replies = RespReply[] | null;

const WATCHED_MAX = 4_096;
/** These commands use no keys. In an isolated block, they run on this node after the commit. */
const STATELESS = new Set(["ping", "echo", "time", "publish", "spublish", "unwatch"]);
/** As in Redis, a block continues after these errors. After others, its order would be lost. */
const COMMAND_ERRORS: ReadonlySet<string> = new Set([
  "WRONG_TYPE",
  "NOT_A_NUMBER",
  "INVALID_ARGUMENT",
  "INVALID_REQUEST",
  "FORBIDDEN",
]);
const NOT_RUN = new ErrorReply(
  "ERR the command was not run, because the store failed an earlier command of the transaction",
);

export const TRANSACTION_COMMANDS: readonly RedisCommand[] = [
  {
    name: "multi",
    arity: 1,
    flags: ["fast", "no_multi"],
    keys: NO_KEYS,
    summary: "Starts queuing commands for EXEC.",
    run: (session) => {
      if (session.transaction !== undefined) {
        throw new RedisError("ERR MULTI calls can not be nested");
      }
      session.transaction = new Transaction();
      return OK;
    },
  },
  {
    name: "exec",
    arity: 1,
    flags: ["no_multi"],
    keys: NO_KEYS,
    summary: "Runs the queued commands.",
    concurrencyNote:
      "Isolated and atomic if all keys share a slot. Otherwise the commands run in order.",
    isExclusive: true,
    run: execute,
  },
  {
    name: "discard",
    arity: 1,
    flags: ["fast", "no_multi"],
    keys: NO_KEYS,
    summary: "Discards the queued commands.",
    run: (session) => {
      if (session.transaction === undefined) throw new RedisError("ERR DISCARD without MULTI");
      session.transaction = undefined;
      session.watched.clear();
      return OK;
    },
  },
  {
    name: "watch",
    arity: -2,
    flags: ["fast", "no_multi"],
    keys: ALL_KEYS,
    summary: "Makes the next EXEC abort if any of the keys has changed.",
    concurrencyNote:
      "Of two conflicting transactions, only one runs if all their keys share a slot, or if they " +
      "use the same node.",
    isExclusive: true,
    run: watch,
  },
  {
    name: "unwatch",
    arity: 1,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Stops watching all keys.",
    run: (session) => {
      session.watched.clear();
      return OK;
    },
  },
];

async function execute(session: RedisSession): Promise<RespReply> {
  const { transaction } = session;
  if (transaction === undefined) throw new RedisError("ERR EXEC without MULTI");
  session.transaction = undefined;
  const watched = [...session.watched];
  session.watched.clear();
  if (transaction.isAborted) {
    throw new RedisError("EXECABORT Transaction discarded because of previous errors.");
  }
  const { queued } = transaction;
  const keys = watched.map(([key]) => key);
  for (const invocation of queued) {
    for (const key of keysOf(session.bucket, invocation)) keys.push(key);
  }
  const run = (): Promise<Replies> => runBlock(session, queued, watched, keys);
  // The locks order the blocks of this node's clients. They do not affect other nodes.
  const replies = await (watched.length === 0 ? run() : session.keyspace.withLocks(keys, run));
  return replies ?? new NullArray();
}

async function runBlock(
  session: RedisSession,
  queued: Queued,
  watched: Watched,
  keys: readonly Key[],
): Promise<Replies> {
  try {
    if (needsIsolation(queued, watched) && canIsolate(session, keys)) {
      return await runInIsolation(session, queued, watched, keys);
    }
  } catch (error) {
    // A command such as `SORT … BY` can use keys that are not among its arguments.
    if (!(error instanceof RedisError) || error.message !== CROSS_SLOT) throw error;
  }
  const versions = await runTask(watchVersions(session, keys.slice(0, watched.length)));
  const isSame = watched.every(([, version], at) => bytesEqual(version, versions[at]!));
  return isSame ? runTask(runEach(session, queued)) : null;
}

/** False also if a command of the block cannot run in a transaction. */
function needsIsolation(queued: Queued, watched: Watched): boolean {
  const stored = queued.filter(({ command }) => !STATELESS.has(command.name));
  // On its own, a command of one key is atomic already, and may be of any size.
  if (stored.length === 1 && stored[0]!.command.keys === ONE_KEY && watched.length === 0) {
    return false;
  }
  return stored.every(({ command }) => command.isData ?? command.isScript);
}

async function runInIsolation(
  session: RedisSession,
  queued: Queued,
  watched: Watched,
  keys: readonly Key[],
): Promise<Replies> {
  const commands: CommandArgs[] = [];
  const sources: ProgramBatch["sources"][number][] = [];
  // Each command becomes the index of its reply, an error, or undefined if it runs on this node.
  const prepared = queued.map(({ command, args }): number | ErrorReply | undefined => {
    if (STATELESS.has(command.name)) return undefined;
    if (!command.isScript) return commands.push(args) - 1;
    try {
      const script = byDigest(session, args);
      sources.push(...script.sources);
      return commands.push(script.args) - 1;
    } catch (error) {
      return toErrorReply(error);
    }
  });
  const stored = await runIsolated(session, { keys, commands, watched, sources });
  if (stored === null) return null;
  const replies: RespReply[] = [];
  for (const [at, each] of prepared.entries()) {
    if (each === undefined) replies.push(await replyOf(session, queued[at]!).catch(toErrorReply));
    else replies.push(typeof each === "number" ? stored[each]! : each);
  }
  return replies;
}

/** A command starts once the previous one is acknowledged, so readers see them in order. */
function runEach(session: RedisSession, queued: Queued): Task<RespReply[]> {
  return session.buildReply(function* (size) {
    const replies: RespReply[] = [];
    for (const invocation of queued) {
      try {
        replies.push(size.add(yield* waitFor(replyOf(session, invocation))));
      } catch (error) {
        replies.push(toErrorReply(error));
        if (GrammeError.is(error) && !COMMAND_ERRORS.has(error.code)) break;
      }
    }
    while (replies.length < queued.length) replies.push(NOT_RUN);
    return replies;
  });
}

async function replyOf(session: RedisSession, invocation: Queued[number]): Promise<RespReply> {
  return session.keyspace.resolve(session.run(invocation));
}

function* watch(session: RedisSession, args: CommandArgs): Task<RespReply> {
  if (session.transaction !== undefined) {
    throw new RedisError("ERR WATCH inside MULTI is not allowed");
  }
  const keys = [...new Set(args.slice(1).map((arg) => redisKey(session.bucket, arg)))];
  if (session.watched.size + keys.length > WATCHED_MAX) {
    throw new RedisError(
      `ERR a connection can watch at most ${WATCHED_MAX} keys; run UNWATCH or watch fewer keys`,
    );
  }
  const hashes = yield* watchVersions(session, keys);
  for (const [index, key] of keys.entries()) {
    if (!session.watched.has(key)) session.watched.set(key, hashes[index]!);
  }
  return OK;
}
