/** The string commands. Increments are in `numbers.ts`, and bit operations are in `bits.ts`. */
import type { SuccessOutcome } from "../../../client/request/call.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import type { MutationStep } from "../../../core/model/crdt/mutation.ts";
import { clientRequest, TTL_MS_MAX } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import {
  ALL_KEYS,
  type CommandResult,
  StoreCall,
  KEYS_AND_VALUES,
} from "../session/command-spec.ts";
import {
  type DataCommand,
  type DataRunner,
  readCommand,
  writeCommand,
  isolatedCommand,
  withKeysLocked,
} from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import type { Keyspace } from "../session/keyspace.ts";
import { redisKey } from "../session/redis-key.ts";
import {
  parseFutureExpiry,
  isExpiryOption,
  expiryStep,
  type ExpiryOption,
} from "./support/expiry.ts";
import { arityError, RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import { summaryRequest, KeySnapshot, mutationRequest } from "../session/key-snapshot.ts";
import type { DataSession, TransactionSession } from "../session/data-session.ts";
import {
  optionValue,
  parseChoice,
  parseInteger,
  parseLong,
  parseOption,
} from "../resp/arguments.ts";
import { CollectionOps } from "./support/collection-ops.ts";
import { growValue, rewrite, textSteps } from "./support/replacement.ts";
import { mapTasks, type Task } from "../session/task.ts";
import { DECIDED, WHOLE_VALUE } from "./support/concurrency-notes.ts";

const NEWEST = "The newest of concurrent values wins.";
const texts = new CollectionOps("text");
const EMPTY = new Uint8Array(0);

export const STRING_COMMANDS: readonly DataCommand[] = [
  readCommand(
    "get",
    2,
    "Returns the value.",
    (session, args) => new StoreCall(getRequest(session, args[1]!), valueReply),
  ),
  writeCommand(
    "set",
    -3,
    "Sets the value. Supports NX, XX, GET, KEEPTTL, EX, PX, EXAT and PXAT.",
    set,
    {
      concurrencyNote: `${NEWEST} For NX and XX, see SETNX.`,
    },
  ),
  writeCommand("setex", 4, "Sets the value and a TTL in seconds.", setWithTtl("EX"), {
    concurrencyNote: NEWEST,
  }),
  writeCommand("psetex", 4, "Sets the value and a TTL in milliseconds.", setWithTtl("PX"), {
    concurrencyNote: NEWEST,
  }),
  writeCommand("setnx", 3, "Sets the value if the key does not exist.", setNew, DECIDED),
  writeCommand("getset", 3, "Sets the value and returns the previous one.", getSet, DECIDED),
  writeCommand("getdel", 2, "Deletes the key and returns its value.", getDelete, DECIDED),
  writeCommand("getex", -2, "Returns the value and optionally changes its expiry.", getAndExpire),
  readCommand("mget", -2, "Returns the values of several keys.", getMany, {
    keys: ALL_KEYS,
    concurrencyNote:
      "In a sharded bucket, keys are read separately, so the result is not a snapshot.",
  }),
  writeCommand("mset", -3, "Sets several values.", setMany, {
    keys: KEYS_AND_VALUES,
    concurrencyNote:
      "In a sharded bucket, keys are written separately. If one write fails, others may be stored.",
  }),
  withKeysLocked(
    writeCommand("msetnx", -3, "Sets several values if none of the keys exists.", setManyNew, {
      keys: KEYS_AND_VALUES,
      concurrencyNote: "Across slots, it is serialized on one node, but not across nodes.",
    }),
    (session, args) => parsePairs(session, args, "msetnx").map(({ key }) => key),
  ),
  readCommand("strlen", 2, "Returns the length of the value in bytes.", (session, args) => {
    return new StoreCall(getRequest(session, args[1]!), (done) => newestValue(done)?.length ?? 0);
  }),
  readCommand("getrange", 4, "Returns an inclusive byte range of the value.", getRange),
  readCommand("substr", 4, "Same as GETRANGE.", getRange),
  isolatedCommand("write", "append", 3, "Appends to the value.", append, WHOLE_VALUE),
  isolatedCommand(
    "write",
    "setrange",
    4,
    "Overwrites part of the value, starting at an offset.",
    setRange,
    WHOLE_VALUE,
  ),
];

/** Returns the value of the newest sibling, or undefined if the key does not exist. */
function newestValue(done: SuccessOutcome): Uint8Array | undefined {
  return done.kind === "found" ? done.siblings[0]!.value : undefined;
}

function valueReply(done: SuccessOutcome): RespReply {
  return newestValue(done) ?? null;
}

function getRequest({ bucket }: DataSession, key: Uint8Array): StoreCall["request"] {
  return clientRequest({ operation: "get", key: redisKey(bucket, key), ignoresContext: true });
}

/** Builds the write for an unconditional `SET`. An expiry in the past deletes the key instead. */
function putCall(key: Key, value: Uint8Array, expiresAtMs = Infinity, wallMs = 0): StoreCall {
  let ttlMs = 0;
  if (expiresAtMs !== Infinity) {
    ttlMs = expiresAtMs - wallMs;
    if (ttlMs <= 0) return new StoreCall(clientRequest({ operation: "delete", key }), okReply);
    if (ttlMs > TTL_MS_MAX) {
      return new StoreCall(mutationRequest(key, undefined, textSteps(value, expiresAtMs)), okReply);
    }
  }
  const request = clientRequest({ operation: "put", key, value, ttlMs, ignoresContext: true });
  return new StoreCall(request, okReply);
}

function okReply(): RespReply {
  return OK;
}

interface SetOptions {
  readonly when: "always" | "if-absent" | "if-present";
  readonly returnsOld: boolean;
  readonly keepsTtl: boolean;
  readonly expiresAtMs: number;
}

function set(session: DataSession, args: CommandArgs): CommandResult {
  const key = redisKey(session.bucket, args[1]!);
  const value = args[2]!;
  if (args.length === 3) return putCall(key, value);
  const wallMs = session.wallMs();
  const options = parseSetOptions(args, wallMs);
  const { when, returnsOld, keepsTtl, expiresAtMs } = options;
  if (when === "always" && !returnsOld && !keepsTtl) {
    return putCall(key, value, expiresAtMs, wallMs);
  }
  return conditionalSet(key, value, options, wallMs);
}

/** Parses the options of `SET` and `GETEX`. At most one of them, which may repeat, sets the TTL. */
function parseOptions(
  args: CommandArgs,
  from: number,
  flags: readonly string[],
): { provided: ReadonlySet<string>; expiry: readonly [ExpiryOption, Uint8Array] | undefined } {
  const provided = new Set<string>();
  let expiry: readonly [ExpiryOption, Uint8Array] | undefined;
  for (let at = from; at < args.length; at++) {
    const option = parseOption(args[at]);
    if (isExpiryOption(option)) expiry = [option, optionValue(args, ++at)];
    else parseChoice(args[at], flags);
    provided.add(option);
  }
  const ttls = [...provided].filter((option) => !["NX", "XX", "GET"].includes(option));
  if (ttls.length > 1 || (provided.has("NX") && provided.has("XX"))) {
    throw new RedisError(SYNTAX_ERROR);
  }
  return { provided, expiry };
}

function parseSetOptions(args: CommandArgs, wallMs: number): SetOptions {
  const { provided, expiry } = parseOptions(args, 3, ["NX", "XX", "GET", "KEEPTTL"]);
  const expiresAtMs = expiry ? parseFutureExpiry(...expiry, "set", wallMs) : Infinity;
  return {
    when: provided.has("NX") ? "if-absent" : provided.has("XX") ? "if-present" : "always",
    returnsOld: provided.has("GET"),
    keepsTtl: provided.has("KEEPTTL"),
    expiresAtMs,
  };
}

/** Sends a single mutation, whose condition the key's coordinator evaluates. */
function conditionalSet(
  key: Key,
  value: Uint8Array,
  options: SetOptions,
  wallMs: number,
): StoreCall {
  const { when, returnsOld, keepsTtl, expiresAtMs } = options;
  const steps: MutationStep[] = [{ kind: "require", when }];
  if (keepsTtl) steps.push({ kind: "replace", value, ttlMs: undefined });
  else steps.push(...textSteps(value));
  if (expiresAtMs !== Infinity) steps.push(expiryStep(expiresAtMs, wallMs));
  const request = mutationRequest(key, returnsOld ? "text" : undefined, steps);
  return new StoreCall(request, (done) => setReply(options, new KeySnapshot(done)));
}

function setReply({ when, returnsOld }: SetOptions, before: KeySnapshot): RespReply {
  if (returnsOld) return before.text ?? null;
  return isAllowed(when, before) ? OK : null;
}

function isAllowed(when: SetOptions["when"], { dataType }: KeySnapshot): boolean {
  return when === "always" || (dataType === undefined) === (when === "if-absent");
}

function setWithTtl(option: "EX" | "PX"): DataRunner {
  const name = option === "EX" ? "setex" : "psetex";
  return (session, args) => {
    const [key, wallMs] = [redisKey(session.bucket, args[1]!), session.wallMs()];
    return putCall(key, args[3]!, parseFutureExpiry(option, args[2], name, wallMs), wallMs);
  };
}

function setNew({ bucket }: DataSession, args: CommandArgs): StoreCall {
  const steps: MutationStep[] = [{ kind: "require", when: "if-absent" }, ...textSteps(args[2]!)];
  return new StoreCall(mutationRequest(redisKey(bucket, args[1]!), undefined, steps), (done) => {
    return new KeySnapshot(done).dataType === undefined ? 1 : 0;
  });
}

function getSet({ bucket }: DataSession, args: CommandArgs): StoreCall {
  return mutateReturningOld(redisKey(bucket, args[1]!), textSteps(args[2]!));
}

function getDelete({ bucket }: DataSession, args: CommandArgs): StoreCall {
  return mutateReturningOld(redisKey(bucket, args[1]!), [{ kind: "clear" }]);
}

function getAndExpire(session: DataSession, args: CommandArgs): CommandResult {
  const key = redisKey(session.bucket, args[1]!);
  if (args.length === 2) return new StoreCall(getRequest(session, args[1]!), valueReply);
  const { expiry } = parseOptions(args, 2, ["PERSIST"]);
  if (expiry === undefined) return mutateReturningOld(key, [{ kind: "expire-at", untilMs: 0 }]);
  return texts.lookupFirst(session, args, null, () => {
    const wallMs = session.wallMs();
    const expiresAtMs = parseFutureExpiry(...expiry, "getex", wallMs);
    return mutateReturningOld(key, [expiryStep(expiresAtMs, wallMs)]);
  });
}

/** Applies the steps and replies with the previous string value. */
function mutateReturningOld(key: Key, steps: readonly MutationStep[]): StoreCall {
  return new StoreCall(mutationRequest(key, "text", steps), (done) => {
    return new KeySnapshot(done).text ?? null;
  });
}

function getMany(session: DataSession, args: CommandArgs): Task<RespReply> {
  return session.buildReply((size) =>
    mapTasks(args.slice(1), function* (key) {
      try {
        return size.add(valueReply(yield* session.keyspace.send(getRequest(session, key))));
      } catch (error) {
        // `MGET` never fails because of a key's type.
        if (GrammeError.is(error, "WRONG_TYPE")) return size.add(null);
        throw error;
      }
    }),
  );
}

interface Pair {
  readonly key: Key;
  readonly value: Uint8Array;
}

function parsePairs({ bucket }: DataSession, args: CommandArgs, name: string): readonly Pair[] {
  if (args.length % 2 === 0) throw arityError(name);
  return Array.from({ length: (args.length - 1) / 2 }, (_, index) => {
    return { key: redisKey(bucket, args[2 * index + 1]!), value: args[2 * index + 2]! };
  });
}

function* setMany(session: DataSession, args: CommandArgs): Task<RespReply> {
  yield* store(session.keyspace, parsePairs(session, args, "mset"));
  return OK;
}

function setManyNew(session: DataSession, args: CommandArgs): Task<RespReply> {
  const pairs = parsePairs(session, args, "msetnx");
  const keys = pairs.map(({ key }) => key);
  return session.tryIsolate(args, keys, function* () {
    const found = yield* mapTasks(keys, (key) => session.keyspace.send(summaryRequest(key)));
    if (found.some((done) => new KeySnapshot(done).dataType !== undefined)) return 0;
    yield* store(session.keyspace, pairs);
    return 1;
  });
}

/** Writes the pairs. If a key is listed twice, its last value wins. */
function store(keyspace: Keyspace, pairs: readonly Pair[]): Task<unknown> {
  const last = new Map(pairs.map(({ key, value }) => [key, value]));
  return mapTasks([...last], ([key, value]) => keyspace.send(putCall(key, value).request));
}

/** Implements `GETRANGE`. Negative offsets count from the end. */
function getRange(session: DataSession, args: CommandArgs): StoreCall {
  const start = parseInteger(args[2]);
  const end = parseInteger(args[3]);
  return new StoreCall(getRequest(session, args[1]!), (done) => {
    const value = newestValue(done) ?? EMPTY;
    const toIndex = (at: number): number => Math.max(0, at < 0 ? value.length + at : at);
    const isInverted = start < 0 && end < 0 && parseLong(args[2]) > parseLong(args[3]);
    return isInverted ? EMPTY : value.subarray(toIndex(start), toIndex(end) + 1);
  });
}

function append(session: TransactionSession, args: CommandArgs): RespReply {
  return rewrite(session, args[1]!, (before = EMPTY) => {
    const value = Buffer.concat([before, args[2]!]);
    return { value, reply: value.length };
  });
}

function setRange(session: TransactionSession, args: CommandArgs): RespReply {
  const start = parseInteger(args[2]);
  if (start < 0) throw new RedisError("ERR offset is out of range");
  const added = args[3]!;
  return rewrite(session, args[1]!, (before = EMPTY) => {
    if (added.length === 0) return { reply: before.length };
    const value = growValue(session, before, start + added.length);
    value.set(added, start);
    return { value, reply: value.length };
  });
}
