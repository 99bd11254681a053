/** Commands that rename, copy or inspect a whole key of any type. */
import { parseDatabase } from "../session/databases.ts";
import { redisKey } from "../session/redis-key.ts";
import type { DataType } from "../../../core/model/crdt/data-type.ts";
import {
  type MutationCondition,
  encodeMutation,
  type MutationStep,
} from "../../../core/model/crdt/mutation.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import { optionValue, parseChoice, parseInteger } from "../resp/arguments.ts";
import { StoreCall, TWO_KEYS } from "../session/command-spec.ts";
import { type Keyspace } from "../session/keyspace.ts";
import { KeySnapshot, mutationRequest, queryRequest } from "../session/key-snapshot.ts";
import type { DataSession } from "../session/data-session.ts";
import {
  type DataCommand,
  readCommand,
  type DataRunner,
  writeCommand,
  type InternalCommand,
  internalCommand,
  withKeysLocked,
} from "./command.ts";
import { ReplacementParts } from "./support/replacement-parts.ts";
import { versionIn } from "../session/watch-version.ts";
import { bytesEqual } from "../../../core/base/bytes.ts";
import { clientRequest } from "../../../core/protocol/requests.ts";
import type { Task } from "../session/task.ts";
import { DECIDED, MOVE_OVERRIDES } from "./support/concurrency-notes.ts";

const SAME_KEYS = "ERR source and destination objects are the same";
const RENAME_CONTENDED =
  "OVERLOADED the rename conflicted with concurrent writes; the source key was copied " +
  "but not deleted, so check both keys before you retry";
/** A rename copies the source again if it has changed, but starts no copy after this time. */
const RENAME_TIMEOUT_MS = 10_000;
/** The approximate size of the version and the timestamp of a part. */
const PART_OVERHEAD_BYTES = 24;
/** A collection with more parts is not cleared in a transaction, which would occupy the key. */
const CLEARED_PARTS_MAX = 4_096;
/** The name of the general-purpose Redis encoding for each type. */
const ENCODINGS: Readonly<Record<DataType, string>> = {
  text: "raw",
  hash: "hashtable",
  set: "hashtable",
  "sorted-set": "skiplist",
  list: "quicklist",
  stream: "stream",
};

export const WHOLE_KEY_COMMANDS: readonly DataCommand[] = [
  writeCommand(
    "rename",
    3,
    "Renames a key, even across partitions.",
    rename("always"),
    MOVE_OVERRIDES,
  ),
  writeCommand(
    "renamenx",
    3,
    "Renames a key if the new name does not exist.",
    rename("if-absent"),
    MOVE_OVERRIDES,
  ),
  writeCommand("copy", -3, "Copies a key. Supports DB and REPLACE.", copy, {
    ...DECIDED,
    keys: TWO_KEYS,
  }),
  withKeysLocked(
    writeCommand("move", 3, "Moves a key to another database, unless it exists there.", move, {
      concurrencyNote: "Takes two writes, like a RENAME across slots.",
    }),
    movedKeys,
  ),
  keyInfoCommand(
    "memory|usage",
    -3,
    "Estimates the size of the key on one replica in bytes.",
    estimateBytes,
  ),
  keyInfoCommand(
    "object|encoding",
    3,
    "Returns a fixed encoding name for each type.",
    ({ dataType }) => ENCODINGS[dataType!],
  ),
  keyInfoCommand("object|refcount", 3, "Returns 1, because values are never shared.", () => 1),
];

/** A query returns one page of a large collection, which serves as a sample. */
function estimateBytes(snapshot: KeySnapshot): number {
  const sample = [...snapshot.parts(snapshot.dataType!)];
  let bytes = 0;
  for (const [name, value] of sample) bytes += name.length + value.length + PART_OVERHEAD_BYTES;
  return Math.round(bytes * Math.max(1, snapshot.summary.size / Math.max(1, sample.length)));
}

function keyInfoCommand(
  name: string,
  arity: number,
  summary: string,
  format: (snapshot: KeySnapshot) => RespReply,
): DataCommand {
  const run: DataRunner = ({ bucket }, args) => {
    for (let at = 3; at < args.length; at += 2) {
      parseChoice(args[at], ["SAMPLES"]);
      if (parseInteger(optionValue(args, at + 1)) < 0) throw new RedisError(SYNTAX_ERROR);
    }
    return new StoreCall(queryRequest(redisKey(bucket, args[2]!)), (done) => {
      const snapshot = new KeySnapshot(done);
      return snapshot.dataType === undefined ? null : format(snapshot);
    });
  };
  return readCommand(name, arity, summary, run, { keys: { first: 2, last: 2, step: 1 } });
}

function rename(when: MutationCondition): DataRunner {
  return (session, args) => {
    const [from, to] = [redisKey(session.bucket, args[1]!), redisKey(session.bucket, args[2]!)];
    return session.tryIsolate(args, [from, to], function* () {
      const result = yield* transfer(session, from, to, when);
      if (result === "missing") throw new RedisError("ERR no such key");
      return when === "always" ? OK : Number(result === "moved");
    });
  };
}

function movedKeys(session: DataSession, [, name, database]: CommandArgs): [Key, Key] {
  return [
    redisKey(session.bucket, name!),
    redisKey(session.bucketOf(parseDatabase(database)), name!),
  ];
}

function* move(session: DataSession, args: CommandArgs): Task<number> {
  const [from, to] = movedKeys(session, args);
  if (from === to) throw new RedisError(SAME_KEYS);
  return Number((yield* transfer(session, from, to, "if-absent")) === "moved");
}

/**
 * Renames by copying and then deleting. The copy replaces only the destination state that was seen
 * before the source was read, and the source is deleted only if it has not changed since the copy.
 * Concurrent writes to either key are therefore not lost, even outside of a transaction.
 */
function* transfer(
  session: DataSession,
  from: Key,
  to: Key,
  when: MutationCondition,
): Task<"moved" | "missing" | "exists"> {
  const { keyspace } = session;
  const endsAt = performance.now() + RENAME_TIMEOUT_MS;
  let own: ReplacementParts | undefined = undefined;
  do {
    const destination = yield* observe(session, to);
    const source = yield* observe(session, from);
    const existing = destination.snapshot;
    if (source.snapshot.dataType === undefined) return "missing";
    if (own !== undefined && !(yield* isCopy(keyspace, to, existing, own))) break;
    const isFree = when === "always" || existing.dataType === undefined || own !== undefined;
    if (from === to || !isFree) return "exists";
    const contents = yield* ReplacementParts.read(keyspace, from, source.snapshot);
    if (!(yield* replaceIfUnchanged(session, destination, contents.firstSteps))) continue;
    own = contents;
    yield* own.writeRest(keyspace, to);
    if (yield* replaceIfUnchanged(session, source, [{ kind: "clear" }])) return "moved";
  } while (performance.now() < endsAt);
  throw new RedisError(RENAME_CONTENDED);
}

interface Observed {
  readonly key: Key;
  /** The version that `WATCH` would record. */
  readonly version: Uint8Array;
  readonly snapshot: KeySnapshot;
}

function* observe(session: DataSession, key: Key): Task<Observed> {
  const done = yield* session.keyspace.send(queryRequest(key));
  return { key, version: versionIn(done), snapshot: new KeySnapshot(done) };
}

function* isCopy(
  keyspace: Keyspace,
  key: Key,
  existing: KeySnapshot,
  of: ReplacementParts,
): Task<boolean> {
  if (existing.dataType === undefined) return false;
  return yield* of.hasSameParts(yield* ReplacementParts.read(keyspace, key, existing));
}

/**
 * Applies steps that start with `clear`. Returns false if the key has changed. A large collection
 * is made to expire instead, which takes one row, and the write of the steps then removes its rows.
 */
function* replaceIfUnchanged(
  session: DataSession,
  { key, version, snapshot }: Observed,
  steps: readonly MutationStep[],
): Task<boolean> {
  const isLarge = snapshot.summary.size > CLEARED_PARTS_MAX;
  const first = isLarge ? [{ kind: "expire-at", untilMs: 1 } as const] : steps;
  const mutation = encodeMutation({ dataType: undefined, steps: first });
  if ((yield* WRITE_IF_UNCHANGED.call(session, key, [version, mutation])) === 0) return false;
  if (!isLarge) return true;
  const request = mutationRequest(key, undefined, [
    { kind: "require", when: "if-absent" },
    ...steps,
  ]);
  const before = new KeySnapshot(yield* session.keyspace.send(request));
  // A key that was created again in between stays. That completes a delete, but not a copy.
  return before.dataType === undefined || steps.length === 1;
}

/** Applies an encoded mutation if the key has the given version, and then returns 1. */
export const WRITE_IF_UNCHANGED: InternalCommand = internalCommand(
  "write-if-unchanged",
  (transaction, key, [version, value]) => {
    if (!bytesEqual(version!, versionIn(transaction.step(queryRequest(key))))) return 0;
    transaction.step(clientRequest({ operation: "mutate", key, value: value! }));
    return 1;
  },
);

function* copy(session: DataSession, args: CommandArgs): Task<RespReply> {
  const { bucket, keyspace } = session;
  let when: MutationCondition = "if-absent";
  let into = bucket;
  for (let at = 3; at < args.length; at++) {
    if (parseChoice(args[at], ["DB", "REPLACE"]) === "REPLACE") when = "always";
    else into = session.bucketOf(parseDatabase(optionValue(args, ++at)));
  }
  const [from, to] = [redisKey(bucket, args[1]!), redisKey(into, args[2]!)];
  if (from === to) throw new RedisError(SAME_KEYS);
  const snapshot = new KeySnapshot(yield* keyspace.send(queryRequest(from)));
  if (snapshot.dataType === undefined) return 0;
  const contents = yield* ReplacementParts.read(keyspace, from, snapshot);
  const request = mutationRequest(to, undefined, [
    { kind: "require", when },
    ...contents.firstSteps,
  ]);
  const before = new KeySnapshot(yield* keyspace.send(request));
  if (when !== "always" && before.dataType !== undefined) return 0;
  yield* contents.writeRest(keyspace, to);
  return 1;
}
