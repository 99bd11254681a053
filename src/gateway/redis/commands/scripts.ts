/** The scripting commands. They run only the scripts in `support/known-scripts.ts`. */
import { hash } from "node:crypto";
import { toFullKey } from "../../../client/request/user-key.ts";
import { keysAfterCount, NO_KEYS } from "../session/command-spec.ts";
import { type RedisCommand, keylessCommand, writeCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { COORDINATOR_NOTE, readModifyWrite } from "./support/read-modify-write.ts";
import { KNOWN_SCRIPTS } from "./support/known-scripts.ts";
import { RedisError } from "../resp/redis-error.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import type { RedisSession } from "../session/session.ts";
import { parseOption } from "../resp/arguments.ts";

const RUN = { keys: { ...NO_KEYS, countAt: 2 }, concurrencyNote: COORDINATOR_NOTE };
const UNKNOWN =
  "ERR scripts are not supported: a leaderless store cannot run them atomically. Only " +
  "the single-key scripts of some lock and rate-limit libraries are recognized.";

export const SCRIPT_COMMANDS: readonly RedisCommand[] = [
  writeCommand("eval", -3, "Runs the native implementation of a known script.", evalScript, RUN),
  writeCommand("evalsha", -3, "Runs a known script by its SHA-1 digest.", evalSha, RUN),
  keylessCommand(
    "script|load",
    3,
    "Returns the SHA-1 digest of a known script.",
    (_session, args) => known(args[2]!),
  ),
  keylessCommand("script|exists", -3, "Checks whether scripts are known.", (_session, args) => {
    return args.slice(2).map((arg) => (KNOWN_SCRIPTS.has(nameIn(arg)) ? 1 : 0));
  }),
  keylessCommand(
    "script|flush",
    -2,
    "Has no effect, because the known scripts are built in.",
    () => OK,
  ),
  keylessCommand(
    "function|flush",
    -2,
    "Has no effect, because functions are not supported.",
    () => OK,
  ),
];

function evalScript(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  return run(session, known(args[1]!), args);
}

function evalSha(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  return run(session, nameIn(args[1]!), args);
}

function run(
  { bucket, keyspace }: RedisSession,
  name: string,
  args: CommandArgs,
): Promise<RespReply> {
  const script = KNOWN_SCRIPTS.get(name);
  // Redis's text. Clients then fall back to EVAL, which reports that the script is unsupported.
  if (script === undefined) throw new RedisError("NOSCRIPT No matching script. Please use EVAL.");
  if (keysAfterCount(args, 2)?.length !== 1) throw new RedisError(UNKNOWN);
  return readModifyWrite(keyspace, toFullKey(bucket, args[3]!), "text", (snapshot) =>
    script(snapshot, args.slice(4)),
  );
}

function known(text: Uint8Array): string {
  const name = hash("sha1", text);
  if (KNOWN_SCRIPTS.has(name)) return name;
  throw new RedisError(UNKNOWN);
}

function nameIn(arg: Uint8Array): string {
  return parseOption(arg).toLowerCase();
}
