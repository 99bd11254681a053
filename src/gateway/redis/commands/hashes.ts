/**
 * The hash commands. Each field is versioned separately, so a write to one field never conflicts
 * with a write to another.
 */
import { bytesToBinary } from "../../../core/base/utf8.ts";
import type { StoreCall } from "../session/command-spec.ts";
import { type DataCommand, readCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import {
  firstName,
  nameElements,
  nameReply,
  CollectionOps,
  parseSampleCount,
} from "./support/collection-ops.ts";
import { pagedReply, pairElements } from "./support/paged-reply.ts";
import { arityError } from "../resp/redis-error.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import type { DataSession } from "../session/data-session.ts";
import { FIELD_NUMBER_COMMANDS } from "./numbers.ts";
import { DECIDED } from "./support/concurrency-notes.ts";
import type { Task } from "../session/task.ts";

const hash = new CollectionOps("hash");
const NEWEST = {
  concurrencyNote: "The newest value of each field wins. A write wins over a concurrent delete.",
};
const SEEN = {
  concurrencyNote: "A field that is written concurrently survives.",
};

export const HASH_COMMANDS: readonly DataCommand[] = [
  writeCommand("hset", -4, "Sets fields and returns the number of new fields.", setFields, NEWEST),
  writeCommand(
    "hmset",
    -4,
    "Like HSET, but returns OK.",
    (session, args) => setFields(session, args, true),
    NEWEST,
  ),
  writeCommand("hsetnx", 4, "Sets a field if it does not exist.", setNewField, DECIDED),
  readCommand("hget", 3, "Returns the value of a field.", (session, args) => {
    return queryField(session, args, (value) => value ?? null);
  }),
  readCommand("hmget", -3, "Returns the values of several fields.", (session, args) => {
    const names = args.slice(2).map((arg) => bytesToBinary(arg));
    return hash.query(
      session,
      args,
      (parts) => names.map((name) => parts.get(name) ?? null),
      names,
    );
  }),
  readCommand("hgetall", 2, "Returns all fields and values.", (session, args) => {
    const pages = hash.pages(session, args[1]!).all();
    return pagedReply(session, "map", pages, ([name, value]) => [nameReply(name), value]);
  }),
  writeCommand(
    "hdel",
    -3,
    "Deletes fields and returns the number deleted.",
    (session, args) => {
      return hash.removeAll(session, args);
    },
    SEEN,
  ),
  readCommand("hlen", 2, "Returns the number of fields.", (session, args) => {
    return hash.size(session, args);
  }),
  readCommand("hexists", 3, "Checks whether a field exists.", (session, args) => {
    return queryField(session, args, (value) => (value === undefined ? 0 : 1));
  }),
  readCommand("hstrlen", 3, "Returns the length of a field's value in bytes.", (session, args) => {
    return queryField(session, args, (value) => value?.length ?? 0);
  }),
  readCommand("hkeys", 2, "Returns all field names.", (session, args) => {
    return pagedReply(session, "array", hash.pages(session, args[1]!).all(), nameElements);
  }),
  readCommand("hvals", 2, "Returns all field values.", (session, args) => {
    return pagedReply(session, "array", hash.pages(session, args[1]!).all(), ([, value]) => [
      value,
    ]);
  }),
  ...FIELD_NUMBER_COMMANDS,
  readCommand("hrandfield", -2, "Returns random fields.", randomFields),
  readCommand(
    "hscan",
    -3,
    "Iterates over fields and values. Supports MATCH and COUNT.",
    (session, args) => {
      return hash.scan(session, args, (name, value) => [nameReply(name), value]);
    },
  ),
];

function queryField(
  session: DataSession,
  args: CommandArgs,
  read: (value: Uint8Array | undefined) => RespReply,
): StoreCall {
  const name = bytesToBinary(args[2]!);
  return hash.query(session, args, (parts) => read(parts.get(name)), [name]);
}

function setFields(session: DataSession, args: CommandArgs, isOld = false): StoreCall {
  if (args.length % 2 !== 0) throw arityError(isOld ? "hmset" : "hset");
  const fields = new Map<string, Uint8Array>();
  for (let at = 2; at < args.length; at += 2) {
    fields.set(bytesToBinary(args[at]!), args[at + 1]!);
  }
  const steps = [...fields].map(([name, value]) => hash.put(name, value));
  return hash.mutate(session, args[1]!, steps, (before) => {
    return isOld ? OK : fields.size - before.size;
  });
}

function setNewField(session: DataSession, args: CommandArgs): StoreCall {
  const step = hash.put(bytesToBinary(args[2]!), args[3]!, "if-absent");
  return hash.mutate(session, args[1]!, [step], (before) => (before.size === 0 ? 1 : 0));
}

function randomFields(session: DataSession, args: CommandArgs): Task<RespReply> {
  const pages = hash.pages(session, args[1]!);
  if (args.length === 2) return firstName(pages.random(1));
  const count = parseSampleCount(args, "WITHVALUES");
  const hasValues = args.length === 4;
  return pagedReply(session, "array", pages.random(count), ([name, value]) => {
    return hasValues ? pairElements(session, [nameReply(name), value]) : [nameReply(name)];
  });
}
