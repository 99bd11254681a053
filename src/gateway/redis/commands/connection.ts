/**
 * Commands about the connection itself.
 */
import { type Command, NO_KEYS } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { bucketOf, DATABASES } from "../session/keyspace.ts";
import { Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import { OK, type Reply, Status } from "../resp/reply.ts";
import { DEFAULT_USER, type Session } from "../session/session.ts";
import { integerOf, optionOf, textOf } from "../resp/word.ts";

/** Clients decide by it what they may ask for: this is the Redis whose commands these are. */
export const REDIS_VERSION = "7.2.4";

const PONG = new Status("PONG");
const RESET = new Status("RESET");
const NO_PASSWORD =
  "ERR AUTH <password> called without any password configured for the default user. " +
  "Are you sure your configuration is correct?";
const WRONG_PASSWORD = "WRONGPASS invalid username-password pair or user is disabled.";
const NO_PROTOCOL = "NOPROTO unsupported protocol version";
const NAME = /^[!-~]*$/;

export const CONNECTION_COMMANDS: readonly Command[] = [
  {
    name: "auth",
    arity: -2,
    flags: ["fast", "no_auth", "no_multi"],
    keys: NO_KEYS,
    summary: "Says who the client is.",
    isAlone: true,
    run: (session, words) => {
      if (words.length > 3) throw new Refusal(SYNTAX_ERROR);
      const isNamed = words.length === 3;
      if (!isNamed && session.server.tokens === undefined) throw new Refusal(NO_PASSWORD);
      const user = isNamed ? textOf(words[1]!) : DEFAULT_USER;
      logIn(session, user, textOf(words.at(-1)!));
      return OK;
    },
  },
  {
    name: "hello",
    arity: -1,
    flags: ["fast", "no_auth", "no_multi"],
    keys: NO_KEYS,
    summary: "Chooses the protocol, and says who the client is.",
    isAlone: true,
    run: hello,
  },
  {
    name: "ping",
    arity: -1,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Answers PONG, or the given text.",
    run: (session, words) => {
      if (words.length > 2) {
        throw new Refusal("ERR wrong number of arguments for 'ping' command");
      }
      return session.onlyListens ? ["pong", words[1] ?? ""] : (words[1] ?? PONG);
    },
  },
  {
    name: "echo",
    arity: 2,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Answers the given text.",
    run: (_session, words) => words[1]!,
  },
  {
    name: "quit",
    arity: -1,
    flags: ["fast", "no_auth", "no_multi"],
    keys: NO_KEYS,
    summary: "Ends the connection when all is answered.",
    run: (session) => {
      session.isLeaving = true;
      return OK;
    },
  },
  {
    name: "reset",
    arity: 1,
    flags: ["fast", "no_auth", "no_multi"],
    keys: NO_KEYS,
    summary: "Makes the connection as it was at first.",
    isAlone: true,
    run: (session) => {
      session.reset();
      return RESET;
    },
  },
  {
    name: "select",
    arity: 2,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Chooses the database: 0 is the default bucket, n the bucket `dbn`.",
    isAlone: true,
    run: (session, words) => {
      const database = integerOf(words[1]);
      if (database < 0 || database >= DATABASES) throw new Refusal("ERR DB index is out of range");
      if (database !== 0 && session.server.slots !== undefined) {
        throw new Refusal("ERR SELECT is not allowed in cluster mode");
      }
      session.database = database;
      session.bucket = bucketOf(database);
      return OK;
    },
  },
];

/** Refuses as Redis does what a list of clients could not show. */
export function clientName(word: Uint8Array): string {
  const name = textOf(word);
  if (NAME.test(name)) return name;
  const problem = "Client names cannot contain spaces, newlines or special characters.";
  throw new Refusal(`ERR ${problem}`);
}

/** A token says who somebody is, so his name need not be said. */
function logIn(session: Session, user: string, password: string): void {
  const { tokens } = session.server;
  // Without tokens there is one user, and every password of his is right.
  if (tokens === undefined && user === DEFAULT_USER) return;
  const token = tokens?.find(password);
  if (token === undefined || (user !== DEFAULT_USER && user !== token.name)) {
    throw new Refusal(WRONG_PASSWORD);
  }
  session.logIn(token);
}

function hello(session: Session, words: Words): Reply {
  const protocol = words.length === 1 ? session.protocol : integerOf(words[1], NO_PROTOCOL);
  if (protocol !== 2 && protocol !== 3) throw new Refusal(NO_PROTOCOL);
  let name: string | undefined;
  for (let at = 2; at < words.length;) {
    const option = optionOf(words[at]);
    const left = words.length - at - 1;
    if (option === "AUTH" && left >= 2) {
      logIn(session, textOf(words[at + 1]!), textOf(words[at + 2]!));
      at += 3;
    } else if (option === "SETNAME" && left >= 1) {
      name = clientName(words[at + 1]!);
      at += 2;
    } else {
      throw new Refusal(`ERR Syntax error in HELLO option '${textOf(words[at]!)}'`);
    }
  }
  if (session.user === undefined) {
    throw new Refusal(
      "NOAUTH HELLO must be called with the client already authenticated, otherwise the " +
        "HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and " +
        "select the RESP protocol version at the same time",
    );
  }
  session.protocol = protocol;
  if (name !== undefined) session.name = name;
  return new Map<Reply, Reply>([
    ["server", "redis"],
    ["version", REDIS_VERSION],
    ["proto", protocol],
    ["id", session.id],
    ["mode", "standalone"],
    ["role", "master"],
    ["modules", []],
  ]);
}
