/** The commands that rename, move or copy a whole key of any type. */
import { parseDatabase } from "../session/databases.ts";
import { redisKey } from "../session/redis-key.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { OK, type RespReply } from "../../../core/commands/reply.ts";
import { optionValue, parseChoice } from "../../../core/commands/arguments.ts";
import { TWO_KEYS } from "../session/command-spec.ts";
import type { DataSession } from "../session/data-session.ts";
import { type DataCommand, type DataRunner, withKeysLocked, writeCommand } from "./command.ts";
import { ReplacementParts } from "./support/replacement-parts.ts";
import type { Task } from "../tasks/task.ts";
import { CLEAR_IF_UNCHANGED } from "../../../core/commands/keys.ts";
import { READ_WHOLE_KEY } from "../../../core/commands/parts.ts";
import type { WholeKey } from "../../../core/commands/signatures.ts";

const SAME_KEYS = "ERR source and destination objects are the same";
const RENAME_CONTENDED =
  "OVERLOADED the rename conflicted with concurrent writes; the source key was copied " +
  "but not deleted, so check both keys before you retry";
/** A rename copies the source again if it has changed, but starts no copy after this time. */
const RENAME_TIMEOUT_MS = 10_000;
/** A collection with more parts may have more rows than one write can clear. */
const CLEARED_PARTS_MAX = 32;

type Condition = "always" | "if-absent";

export const WHOLE_KEY_COMMANDS: readonly DataCommand[] = [
  writeCommand("rename", 3, "Renames a key, even across partitions.", rename("always"), {
    keys: TWO_KEYS,
  }),
  writeCommand(
    "renamenx",
    3,
    "Renames a key if the new name does not exist.",
    rename("if-absent"),
    { keys: TWO_KEYS },
  ),
  writeCommand("copy", -3, "Copies a key. Supports DB and REPLACE.", copy, {
    keys: TWO_KEYS,
  }),
  withKeysLocked(
    writeCommand("move", 3, "Moves a key to another database, unless it exists there.", move),
    movedKeys,
  ),
];

function rename(when: Condition): DataRunner {
  return (session, args) => {
    const [from, to] = [redisKey(session.bucket, args[1]!), redisKey(session.bucket, args[2]!)];
    return session.tryIsolate(args, [from, to], function* () {
      const result = yield* transfer(session, from, to, when, "rename");
      if (result === "missing") throw new CommandFailure("ERR no such key");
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
  if (from === to) throw new CommandFailure(SAME_KEYS);
  return Number((yield* transfer(session, from, to, "if-absent", "move")) === "moved");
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
  when: Condition,
  event: "rename" | "move",
): Task<"moved" | "missing" | "exists"> {
  const { keyspace } = session;
  const endsAt = performance.now() + RENAME_TIMEOUT_MS;
  let own: ReplacementParts | undefined = undefined;
  do {
    const destination = yield* keyspace.send(to, READ_WHOLE_KEY, undefined);
    const source = yield* keyspace.send(from, READ_WHOLE_KEY, undefined);
    if (source.summary.dataType === undefined) return "missing";
    if (own !== undefined && !(yield* isCopy(session, to, destination, own))) break;
    const isFree =
      when === "always" || destination.summary.dataType === undefined || own !== undefined;
    if (from === to || !isFree) return "exists";
    const contents = yield* ReplacementParts.read(session, from, source);
    if (!(yield* contents.write(session, to, { ifHistory: destination.history }))) continue;
    own = contents;
    if (!(yield* clearIfUnchanged(session, from, source))) continue;
    session.notify("g", `${event}_from`, from);
    session.notify("g", `${event}_to`, to);
    return "moved";
  } while (performance.now() < endsAt);
  throw new CommandFailure(RENAME_CONTENDED);
}

function* isCopy(
  session: DataSession,
  key: Key,
  existing: WholeKey,
  of: ReplacementParts,
): Task<boolean> {
  if (existing.summary.dataType === undefined) return false;
  return yield* of.hasSameParts(yield* ReplacementParts.read(session, key, existing));
}

/** A large collection first expires, so that a failure cannot leave a part of it visible. */
function* clearIfUnchanged({ keyspace }: DataSession, key: Key, seen: WholeKey): Task<boolean> {
  const onlyExpires = seen.summary.size > CLEARED_PARTS_MAX;
  const hasEnded = yield* keyspace.send(key, CLEAR_IF_UNCHANGED, {
    history: seen.history,
    onlyExpires,
  });
  if (hasEnded && onlyExpires) {
    yield* keyspace.send(key, CLEAR_IF_UNCHANGED, { history: undefined, onlyExpires: false });
  }
  return hasEnded;
}

function* copy(session: DataSession, args: CommandArgs): Task<RespReply> {
  const { bucket, keyspace } = session;
  let when: Condition = "if-absent";
  let into = bucket;
  for (let at = 3; at < args.length; at++) {
    if (parseChoice(args[at], ["DB", "REPLACE"]) === "REPLACE") when = "always";
    else into = session.bucketOf(parseDatabase(optionValue(args, ++at)));
  }
  const [from, to] = [redisKey(bucket, args[1]!), redisKey(into, args[2]!)];
  if (from === to) throw new CommandFailure(SAME_KEYS);
  const source = yield* keyspace.send(from, READ_WHOLE_KEY, undefined);
  if (source.summary.dataType === undefined) return 0;
  const contents = yield* ReplacementParts.read(session, from, source);
  if (!(yield* contents.write(session, to, when === "always" ? {} : { ifExists: false }))) return 0;
  session.notify("g", "copy_to", to);
  return 1;
}
