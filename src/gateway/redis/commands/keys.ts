/** Commands that apply to a key of any type: deletion, existence, type and expiry. */
import { redisKey } from "../session/redis-key.ts";
import type { MutationStep } from "../../../core/model/crdt/mutation.ts";
import type { DataType } from "../../../core/model/crdt/data-type.ts";
import { clientRequest, type ClientRequest } from "../../../core/protocol/requests.ts";
import { ALL_KEYS, type CommandResult, StoreCall } from "../session/command-spec.ts";
import { type DataCommand, type DataRunner, readCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { parseExpiry, type ExpiryOption, expiryStep } from "./support/expiry.ts";
import { RedisError } from "../resp/redis-error.ts";
import { type RespReply, StatusReply } from "../resp/reply.ts";
import { summaryRequest, KeySnapshot, mutationRequest } from "../session/key-snapshot.ts";
import type { DataSession } from "../session/data-session.ts";
import { parseOption, textOf } from "../resp/arguments.ts";
import type { SuccessOutcome } from "../../../client/request/call.ts";
import type { Keyspace } from "../session/keyspace.ts";
import { mapTasks } from "../session/task.ts";

/** The Redis name of each data type. */
export const TYPES: Readonly<Record<DataType, string>> = {
  text: "string",
  hash: "hash",
  set: "set",
  "sorted-set": "zset",
  list: "list",
  stream: "stream",
};
const SEEN = {
  concurrencyNote: "Deletes the versions that it observes. A concurrent write survives.",
};
const LONGEST = { concurrencyNote: "The later of two concurrently set expiry times wins." };
const EXPIRE_CONDITIONS = ["NX", "XX", "GT", "LT"];

export const KEY_COMMANDS: readonly DataCommand[] = [
  writeCommand("del", -2, "Deletes keys and returns the number deleted.", remove, {
    keys: ALL_KEYS,
    ...SEEN,
  }),
  writeCommand("unlink", -2, "Same as DEL.", remove, { keys: ALL_KEYS, ...SEEN }),
  readCommand("exists", -2, "Returns how many of the keys exist.", exists, { keys: ALL_KEYS }),
  readCommand("touch", -2, "Same as EXISTS.", exists, { keys: ALL_KEYS }),
  readCommand("type", 2, "Returns the type of a key.", (session, args) => {
    return queryKey(
      session,
      args,
      ({ dataType }) => new StatusReply(dataType ? TYPES[dataType] : "none"),
    );
  }),
  writeCommand("expire", -3, "Sets the TTL in seconds.", expire("EX"), LONGEST),
  writeCommand("pexpire", -3, "Sets the TTL in milliseconds.", expire("PX"), LONGEST),
  writeCommand(
    "expireat",
    -3,
    "Sets the expiry as a Unix time in seconds.",
    expire("EXAT"),
    LONGEST,
  ),
  writeCommand(
    "pexpireat",
    -3,
    "Sets the expiry as a Unix time in milliseconds.",
    expire("PXAT"),
    LONGEST,
  ),
  writeCommand("persist", 2, "Removes the expiry.", persist, LONGEST),
  readCommand(
    "ttl",
    2,
    "Returns the TTL in seconds, -1 if there is none, or -2 if the key does not exist.",
    ttlCommand((expiresAtMs, wallMs) => Math.round((expiresAtMs - wallMs) / 1000)),
  ),
  readCommand(
    "pttl",
    2,
    "Like TTL, in milliseconds.",
    ttlCommand((expiresAtMs, wallMs) => expiresAtMs - wallMs),
  ),
  readCommand(
    "expiretime",
    2,
    "Returns the expiry as a Unix time in seconds.",
    ttlCommand((expiresAtMs) => Math.round(expiresAtMs / 1000)),
  ),
  readCommand(
    "pexpiretime",
    2,
    "Returns the expiry as a Unix time in milliseconds.",
    ttlCommand((expiresAtMs) => expiresAtMs),
  ),
];

function remove({ bucket, keyspace }: DataSession, args: CommandArgs): ReturnType<DataRunner> {
  // A key that is listed twice is deleted and counted once.
  const keys = new Set(args.slice(1).map((arg) => redisKey(bucket, arg)));
  const requests = [...keys].map((key) => clientRequest({ operation: "delete", key }));
  return countWhere(keyspace, requests, (done) => done.kind === "deleted" && done.existed);
}

function exists({ bucket, keyspace }: DataSession, args: CommandArgs): ReturnType<DataRunner> {
  const requests = args.slice(1).map((arg) => summaryRequest(redisKey(bucket, arg)));
  return countWhere(keyspace, requests, (done) => new KeySnapshot(done).dataType !== undefined);
}

function countWhere(
  keyspace: Keyspace,
  requests: readonly ClientRequest[],
  isCounted: (done: SuccessOutcome) => boolean,
): ReturnType<DataRunner> {
  if (requests.length === 1) return new StoreCall(requests[0]!, (done) => Number(isCounted(done)));
  return (function* () {
    const found = yield* mapTasks(requests, function* (request) {
      return isCounted(yield* keyspace.send(request));
    });
    return found.filter(Boolean).length;
  })();
}

function queryKey(
  { bucket }: DataSession,
  args: CommandArgs,
  read: (snapshot: KeySnapshot) => RespReply,
): StoreCall {
  return new StoreCall(summaryRequest(redisKey(bucket, args[1]!)), (done) =>
    read(new KeySnapshot(done)),
  );
}

function ttlCommand(format: (expiresAtMs: number, wallMs: number) => number): DataRunner {
  return (session, args) =>
    queryKey(session, args, ({ dataType, expiresAtMs }) => {
      if (dataType === undefined) return -2;
      return expiresAtMs === Infinity ? -1 : Math.max(0, format(expiresAtMs, session.wallMs()));
    });
}

function expire(option: ExpiryOption): DataRunner {
  return (session, args): CommandResult => {
    const conditions = args.slice(3).map((arg) => parseOption(arg));
    const unknown = conditions.findIndex((each) => !EXPIRE_CONDITIONS.includes(each));
    if (unknown >= 0) throw new RedisError(`ERR Unsupported option ${textOf(args[unknown + 3]!)}`);
    assertCompatible(conditions);
    const wallMs = session.wallMs();
    const expiresAtMs = parseExpiry(option, args[2], parseOption(args[0]).toLowerCase(), wallMs);
    const step = expiryStep(expiresAtMs, wallMs);
    if (conditions.length === 0) return setExpiry(session, args[1]!, step);
    const key = redisKey(session.bucket, args[1]!);
    return session.isolate(args, (transaction) => {
      const before = new KeySnapshot(transaction.step(summaryRequest(key)));
      const isAllowed = conditions.every((each) => allows(each, before.expiresAtMs, expiresAtMs));
      if (before.dataType === undefined || !isAllowed) return 0;
      transaction.step(mutationRequest(key, undefined, [step]));
      return 1;
    });
  };
}

function assertCompatible(conditions: readonly string[]): void {
  const provided = new Set(conditions);
  if (provided.has("NX") && provided.size > 1) {
    throw new RedisError("ERR NX and XX, GT or LT options at the same time are not compatible");
  }
  if (provided.has("GT") && provided.has("LT")) {
    throw new RedisError("ERR GT and LT options at the same time are not compatible");
  }
}

function allows(condition: string, nowMs: number, expiresAtMs: number): boolean {
  if (condition === "NX") return nowMs === Infinity;
  if (condition === "XX") return nowMs !== Infinity;
  return condition === "GT" ? expiresAtMs > nowMs : expiresAtMs < nowMs;
}

/** Sets the expiry unconditionally. The reply is 1 if the key exists, and 0 otherwise. */
function setExpiry({ bucket }: DataSession, arg: Uint8Array, step: MutationStep): StoreCall {
  return new StoreCall(mutationRequest(redisKey(bucket, arg), undefined, [step]), (done) => {
    return new KeySnapshot(done).dataType === undefined ? 0 : 1;
  });
}

function persist({ bucket }: DataSession, args: CommandArgs): StoreCall {
  const step: MutationStep = { kind: "expire-at", untilMs: 0 };
  return new StoreCall(mutationRequest(redisKey(bucket, args[1]!), undefined, [step]), (done) => {
    const { dataType, expiresAtMs } = new KeySnapshot(done);
    return dataType === undefined || expiresAtMs === Infinity ? 0 : 1;
  });
}
