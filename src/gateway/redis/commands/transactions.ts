/**
 * The transaction commands: `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`.
 * `session/transaction.ts` queues and runs the commands of a transaction.
 */
import { toFullKey } from "../../../client/request/user-key.ts";
import { bytesEqual } from "../../../core/base/bytes.ts";
import { ALL_KEYS, NO_KEYS } from "../session/command-spec.ts";
import type { RedisCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError } from "../resp/redis-error.ts";
import { NullArray, OK, type RespReply } from "../resp/reply.ts";
import type { RedisSession } from "../session/session.ts";
import { Transaction } from "../session/transaction.ts";
import { watchVersions } from "./support/watch-version.ts";

const WATCHED_MAX = 4_096;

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
      "Not isolated from other clients. Earlier commands are not rolled back if a " +
      "later one fails.",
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
      "Of two conflicting transactions, only one runs if they use the same node. On " +
      "different nodes, both may run.",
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
  const watched = new Map(session.watched);
  session.watched.clear();
  if (transaction.isAborted) {
    throw new RedisError("EXECABORT Transaction discarded because of previous errors.");
  }
  if (watched.size === 0) return transaction.run(session);
  const { keyspace } = session;
  // Lock all keys up front, so that two transactions cannot deadlock until the lock timeout.
  const keys = [...watched.keys(), ...transaction.keys(session.bucket)];
  return keyspace.withLocks(keys, async (locked) => {
    const now = await watchVersions(session, [...watched.keys()]);
    const isSame = [...watched.values()].every((bytes, index) => bytesEqual(bytes, now[index]!));
    if (!isSame) return new NullArray();
    session.keyspace = locked;
    try {
      return await transaction.run(session);
    } finally {
      session.keyspace = keyspace;
    }
  });
}

async function watch(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  if (session.transaction !== undefined) {
    throw new RedisError("ERR WATCH inside MULTI is not allowed");
  }
  const keys = [...new Set(args.slice(1).map((arg) => toFullKey(session.bucket, arg)))];
  if (session.watched.size + keys.length > WATCHED_MAX) {
    throw new RedisError(
      `ERR a connection can watch at most ${WATCHED_MAX} keys; run UNWATCH or watch fewer keys`,
    );
  }
  const hashes = await watchVersions(session, keys);
  for (const [index, key] of keys.entries()) {
    if (!session.watched.has(key)) session.watched.set(key, hashes[index]!);
  }
  return OK;
}
