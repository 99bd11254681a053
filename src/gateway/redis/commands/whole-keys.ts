/** Commands that rename, copy or inspect a whole key of any type. */
import { redisKey } from "../session/redis-key.ts";
import { recordBytes } from "../../../core/model/causality/record-codec.ts";
import type { DataType } from "../../../core/model/crdt/data-type.ts";
import type { MutationCondition } from "../../../core/model/crdt/mutation.ts";
import { ConditionalWrite } from "../../../core/model/crdt/conditional-write.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import { optionValue, parseChoice, parseInteger } from "../resp/arguments.ts";
import { StoreCall, TWO_KEYS } from "../session/command-spec.ts";
import { bucketOf, type Keyspace, parseDatabase } from "../session/keyspace.ts";
import { mutationRequest, queryRequest, KeySnapshot } from "../session/key-snapshot.ts";
import type { DataSession } from "../session/data-session.ts";
import { type DataCommand, readCommand, type DataRunner, writeCommand } from "./command.ts";
import {
  COORDINATOR_NOTE,
  readModifyWrite,
  withBothKeysLocked,
  MOVE_OVERRIDES,
  type WritePlan,
} from "./support/read-modify-write.ts";
import { ReplacementParts } from "./support/replacement-parts.ts";

const SAME_KEYS = "ERR source and destination objects are the same";
const RENAME_CONTENDED =
  "OVERLOADED the rename conflicted with concurrent writes; the source key was copied " +
  "but not deleted, so check both keys before you retry";
/** A rename copies the source again if it has changed, but starts no copy after this time. */
const RENAME_TIMEOUT_MS = 10_000;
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
    keys: TWO_KEYS,
    concurrencyNote: COORDINATOR_NOTE,
  }),
  writeCommand("move", 3, "Moves a key to another database, unless it exists there.", move, {
    concurrencyNote: MOVE_OVERRIDES.concurrencyNote!,
  }),
  keyInfoCommand(
    "memory|usage",
    -3,
    "Returns the size of the key on one replica in bytes. It is estimated for large collections.",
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
  const sampled = Math.max(1, snapshot.parts(snapshot.dataType!).size);
  return Math.round(recordBytes(snapshot.record) * Math.max(1, snapshot.summary.size / sampled));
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
  return (session, args) =>
    withBothKeysLocked(session, args, async (locked, from, to) => {
      const result = await transfer(locked, from, to, when);
      if (result === "missing") throw new RedisError("ERR no such key");
      return when === "always" ? OK : Number(result === "moved");
    });
}

function move({ bucket, keyspace }: DataSession, [, name, database]: CommandArgs): Promise<number> {
  const [from, to] = [redisKey(bucket, name!), redisKey(bucketOf(parseDatabase(database)), name!)];
  if (from === to) throw new RedisError(SAME_KEYS);
  return keyspace.withLocks([from, to], async (locked) => {
    return Number((await transfer(locked, from, to, "if-absent")) === "moved");
  });
}

/**
 * Renames by copying and then deleting. The copy replaces only the destination state that was seen
 * before the source was read, and the source is deleted only if it has not changed since the copy.
 * Concurrent writes to either key are therefore not lost.
 */
async function transfer(
  locked: Keyspace,
  from: Key,
  to: Key,
  when: MutationCondition,
): Promise<"moved" | "missing" | "exists"> {
  const endsAt = performance.now() + RENAME_TIMEOUT_MS;
  let own: ReplacementParts | undefined = undefined;
  const compute = async (
    existing: KeySnapshot,
  ): Promise<WritePlan<Copied | "missing" | "exists">> => {
    const source = new KeySnapshot(await locked.send(queryRequest(from)));
    if (source.dataType === undefined) return { steps: [], reply: "missing" };
    if (own !== undefined && !(await isCopy(locked, to, existing, own))) {
      throw new RedisError(RENAME_CONTENDED);
    }
    const isFree = when === "always" || existing.dataType === undefined || own !== undefined;
    if (from === to || !isFree) return { steps: [], reply: "exists" };
    const contents = await ReplacementParts.read(locked, from, source);
    return { steps: contents.firstSteps, reply: { source, contents } };
  };
  do {
    const copied = await readModifyWrite(locked, to, undefined, compute);
    if (typeof copied === "string") return copied;
    own = copied.contents;
    await own.writeRest(locked, to);
    if (await clearIfUnchanged(locked, from, copied.source)) return "moved";
  } while (performance.now() < endsAt);
  throw new RedisError(RENAME_CONTENDED);
}

interface Copied {
  readonly source: KeySnapshot;
  readonly contents: ReplacementParts;
}

async function isCopy(
  keyspace: Keyspace,
  key: Key,
  existing: KeySnapshot,
  of: ReplacementParts,
): Promise<boolean> {
  if (existing.dataType === undefined) return false;
  return of.hasSameParts(await ReplacementParts.read(keyspace, key, existing));
}

/** Deletes the key if it still matches the snapshot. Returns false if it has changed. */
async function clearIfUnchanged(
  keyspace: Keyspace,
  key: Key,
  { record }: KeySnapshot,
): Promise<boolean> {
  const write = new ConditionalWrite(record, [{ kind: "clear" }]);
  const before = await keyspace.send(mutationRequest(key, undefined, write.steps));
  return write.wasApplied(new KeySnapshot(before).record);
}

async function copy({ bucket, keyspace }: DataSession, args: CommandArgs): Promise<RespReply> {
  let when: MutationCondition = "if-absent";
  let into = bucket;
  for (let at = 3; at < args.length; at++) {
    if (parseChoice(args[at], ["DB", "REPLACE"]) === "REPLACE") when = "always";
    else into = bucketOf(parseDatabase(optionValue(args, ++at)));
  }
  const [from, to] = [redisKey(bucket, args[1]!), redisKey(into, args[2]!)];
  if (from === to) throw new RedisError(SAME_KEYS);
  const snapshot = new KeySnapshot(await keyspace.send(queryRequest(from)));
  if (snapshot.dataType === undefined) return 0;
  const contents = await ReplacementParts.read(keyspace, from, snapshot);
  const request = mutationRequest(to, undefined, [
    { kind: "require", when },
    ...contents.firstSteps,
  ]);
  const before = new KeySnapshot(await keyspace.send(request));
  if (when !== "always" && before.dataType !== undefined) return 0;
  await contents.writeRest(keyspace, to);
  return 1;
}
