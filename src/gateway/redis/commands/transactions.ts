/**
 * `MULTI`, `EXEC` and `DISCARD`, and `WATCH`, which makes them depend on keys being as they were.
 */
import { toFullKey } from "../../../client/request/user-key.ts";
import { hash } from "node:crypto";
import { mapConcurrent } from "../../../client/request/map-concurrent.ts";
import { bytesEqual, EMPTY_BYTES } from "../../../core/base/bytes.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { ALL_KEYS, NO_KEYS } from "../session/command-spec.ts";
import type { RedisCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError } from "../resp/redis-error.ts";
import { NullArray, OK, type RespReply } from "../resp/reply.ts";
import { queryRequest } from "../session/key-snapshot.ts";
import type { RedisSession } from "../session/session.ts";
import { Transaction } from "../session/transaction.ts";

const WATCHED_MAX = 4_096;

export const TRANSACTION_COMMANDS: readonly RedisCommand[] = [
  {
    name: "multi",
    arity: 1,
    flags: ["fast", "no_multi"],
    keys: NO_KEYS,
    summary: "Keeps the commands that follow for EXEC.",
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
    summary: "Runs the commands since MULTI.",
    concurrencyNote:
      "Others are not kept out, and what was done stays done when a later command fails.",
    isExclusive: true,
    run: execute,
  },
  {
    name: "discard",
    arity: 1,
    flags: ["fast", "no_multi"],
    keys: NO_KEYS,
    summary: "Forgets the commands since MULTI.",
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
    summary: "EXEC does nothing when one of the keys has changed until then.",
    concurrencyNote: "Through one node only one of two goes on. Through two nodes both may.",
    isExclusive: true,
    run: watch,
  },
  {
    name: "unwatch",
    arity: 1,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Forgets the keys of WATCH.",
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
  // All at once: two that wait for each other's keys would wait for long.
  const keys = [...watched.keys(), ...transaction.keys(session.bucket)];
  return keyspace.withLocks(keys, async (locked) => {
    const now = await recordHashes(session, [...watched.keys()]);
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
    throw new RedisError(`ERR a connection watches at most ${WATCHED_MAX} keys`);
  }
  const snapshot = await recordHashes(session, keys);
  for (const [index, key] of keys.entries()) {
    if (!session.watched.has(key)) session.watched.set(key, snapshot[index]!);
  }
  return OK;
}

/** Hashes of records: one record has one form, and every write makes another one. */
function recordHashes(
  { keyspace }: RedisSession,
  keys: readonly Key[],
): Promise<readonly Uint8Array[]> {
  return mapConcurrent(keys, async (key) => {
    const done = await keyspace.send(queryRequest(key));
    return hash("sha256", done.kind === "parts" ? done.parts : EMPTY_BYTES, "buffer");
  });
}
