/**
 * `MULTI`, `EXEC` and `DISCARD`, and `WATCH`, which makes them depend on keys being as they were.
 */
import { keyIn } from "../../../client/request/user-key.ts";
import { hash } from "node:crypto";
import { throughLanes } from "../../../client/request/lanes.ts";
import { bytesEqual, EMPTY_BYTES } from "../../../core/base/bytes.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { ALL_KEYS, type Command, NO_KEYS } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { Refusal } from "../resp/refusal.ts";
import { NoList, OK, type Reply } from "../resp/reply.ts";
import { looking } from "../session/seen-key.ts";
import type { Session } from "../session/session.ts";
import { Transaction } from "../session/transaction.ts";

const WATCHED_MAX = 4_096;

export const TRANSACTION_COMMANDS: readonly Command[] = [
  {
    name: "multi",
    arity: 1,
    flags: ["fast", "no_multi"],
    keys: NO_KEYS,
    summary: "Keeps the commands that follow for EXEC.",
    run: (session) => {
      if (session.transaction !== undefined) throw new Refusal("ERR MULTI calls can not be nested");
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
    concurrently:
      "Others are not kept out, and what was done stays done when a later command fails.",
    isAlone: true,
    run: execute,
  },
  {
    name: "discard",
    arity: 1,
    flags: ["fast", "no_multi"],
    keys: NO_KEYS,
    summary: "Forgets the commands since MULTI.",
    run: (session) => {
      if (session.transaction === undefined) throw new Refusal("ERR DISCARD without MULTI");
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
    concurrently: "Through one node only one of two goes on. Through two nodes both may.",
    isAlone: true,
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

async function execute(session: Session): Promise<Reply> {
  const { transaction } = session;
  if (transaction === undefined) throw new Refusal("ERR EXEC without MULTI");
  session.transaction = undefined;
  const watched = new Map(session.watched);
  session.watched.clear();
  if (transaction.isBroken) {
    throw new Refusal("EXECABORT Transaction discarded because of previous errors.");
  }
  if (watched.size === 0) return transaction.run(session);
  const { keyspace } = session;
  // All at once: two that wait for each other's keys would wait for long.
  const keys = [...watched.keys(), ...transaction.keys(session.bucket)];
  return keyspace.inTurn(keys, async (held) => {
    const now = await seenOf(session, [...watched.keys()]);
    const isSame = [...watched.values()].every((bytes, index) => bytesEqual(bytes, now[index]!));
    if (!isSame) return new NoList();
    session.keyspace = held;
    try {
      return await transaction.run(session);
    } finally {
      session.keyspace = keyspace;
    }
  });
}

async function watch(session: Session, words: Words): Promise<Reply> {
  if (session.transaction !== undefined) throw new Refusal("ERR WATCH inside MULTI is not allowed");
  const keys = [...new Set(words.slice(1).map((word) => keyIn(session.bucket, word)))];
  if (session.watched.size + keys.length > WATCHED_MAX) {
    throw new Refusal(`ERR a connection watches at most ${WATCHED_MAX} keys`);
  }
  const seen = await seenOf(session, keys);
  for (const [index, key] of keys.entries()) {
    if (!session.watched.has(key)) session.watched.set(key, seen[index]!);
  }
  return OK;
}

/** Hashes of records: one record has one form, and every write makes another one. */
function seenOf({ keyspace }: Session, keys: readonly Key[]): Promise<readonly Uint8Array[]> {
  return throughLanes(keys, async (key) => {
    const done = await keyspace.ask(looking(key));
    return hash("sha256", done.kind === "shown" ? done.parts : EMPTY_BYTES, "buffer");
  });
}
