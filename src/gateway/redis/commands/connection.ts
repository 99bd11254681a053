/** The connection commands: authentication, protocol negotiation and database selection. */
import { NO_KEYS } from "../session/command-spec.ts";
import { parseDatabase } from "../session/databases.ts";
import type { GatewayCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure, SYNTAX_ERROR } from "../../../core/commands/command-failure.ts";
import { OK, type RespReply, StatusReply } from "../../../core/commands/reply.ts";
import { DEFAULT_USER, type RedisSession } from "../session/session.ts";
import { parseInteger, parseOption, textOf } from "../../../core/commands/arguments.ts";
import { REDIS_VERSION } from "../resp/redis-version.ts";

const PONG = new StatusReply("PONG");
const RESET = new StatusReply("RESET");
const NO_PASSWORD =
  "ERR AUTH <password> called without any password configured for the default user. " +
  "Are you sure your configuration is correct?";
const WRONG_PASSWORD = "WRONGPASS invalid username-password pair or user is disabled.";
const NO_PROTOCOL = "NOPROTO unsupported protocol version";
const NAME = /^[!-~]*$/;

export const CONNECTION_COMMANDS: readonly GatewayCommand[] = [
  {
    name: "auth",
    arity: -2,
    flags: ["fast", "no_auth", "no_multi"],
    keys: NO_KEYS,
    summary: "Authenticates the connection, with a token as the password.",
    isExclusive: true,
    run: (session, args) => {
      if (args.length > 3) throw new CommandFailure(SYNTAX_ERROR);
      const isNamed = args.length === 3;
      if (!isNamed && session.server.tokens === undefined) throw new CommandFailure(NO_PASSWORD);
      const user = isNamed ? textOf(args[1]!) : DEFAULT_USER;
      logIn(session, user, textOf(args.at(-1)!));
      return OK;
    },
  },
  {
    name: "hello",
    arity: -1,
    flags: ["fast", "no_auth", "no_multi"],
    keys: NO_KEYS,
    summary: "Selects the protocol version and optionally authenticates.",
    isExclusive: true,
    run: hello,
  },
  {
    name: "ping",
    arity: -1,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Returns PONG, or the given message.",
    run: (session, args) => {
      if (args.length > 2) {
        throw new CommandFailure("ERR wrong number of arguments for 'ping' command");
      }
      return session.isSubscribeMode ? ["pong", args[1] ?? ""] : (args[1] ?? PONG);
    },
  },
  {
    name: "echo",
    arity: 2,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Returns the given message.",
    isData: true,
    run: (_session, args) => args[1]!,
  },
  {
    name: "quit",
    arity: -1,
    flags: ["fast", "no_auth", "no_multi"],
    keys: NO_KEYS,
    summary: "Closes the connection after all pending replies are sent.",
    run: (session) => {
      session.isClosing = true;
      return OK;
    },
  },
  {
    name: "reset",
    arity: 1,
    flags: ["fast", "no_auth", "no_multi"],
    keys: NO_KEYS,
    summary: "Resets the connection to its initial state.",
    isExclusive: true,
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
    summary: "Selects a database, which by default is the bucket `dbN`.",
    isExclusive: true,
    run: (session, args) => {
      const database = parseDatabase(args[1]);
      if (database !== 0 && session.server.slots !== undefined) {
        // Redis's text. The listener emulates Redis Cluster, which has only database 0.
        throw new CommandFailure("ERR SELECT is not allowed in cluster mode");
      }
      session.select(database);
      return OK;
    },
  },
];

/** Validates a client name. Like Redis, it rejects characters that would break `CLIENT LIST`. */
export function clientName(arg: Uint8Array): string {
  const name = textOf(arg);
  if (NAME.test(name)) return name;
  const problem = "Client names cannot contain spaces, newlines or special characters.";
  throw new CommandFailure(`ERR ${problem}`);
}

/** The token identifies the client, so the user name may be `default` or the token's name. */
function logIn(session: RedisSession, user: string, password: string): void {
  const { tokens } = session.server;
  // Without a token file, only the default user exists, and it accepts any password.
  if (tokens === undefined && user === DEFAULT_USER) return;
  const token = tokens?.find(password);
  if (token === undefined || (user !== DEFAULT_USER && user !== token.name)) {
    tokens?.recordFailedLogin(session.client, password);
    throw new CommandFailure(WRONG_PASSWORD);
  }
  session.logIn(token);
}

function hello(session: RedisSession, args: CommandArgs): RespReply {
  const protocol =
    args.length === 1
      ? session.protocol
      : parseInteger(args[1], "ERR Protocol version is not an integer or out of range");
  if (protocol !== 2 && protocol !== 3) throw new CommandFailure(NO_PROTOCOL);
  let name: string | undefined;
  for (let at = 2; at < args.length;) {
    const option = parseOption(args[at]);
    const left = args.length - at - 1;
    if (option === "AUTH" && left >= 2) {
      logIn(session, textOf(args[at + 1]!), textOf(args[at + 2]!));
      at += 3;
    } else if (option === "SETNAME" && left >= 1) {
      name = clientName(args[at + 1]!);
      at += 2;
    } else {
      throw new CommandFailure(`ERR Syntax error in HELLO option '${textOf(args[at]!)}'`);
    }
  }
  if (session.user === undefined) {
    throw new CommandFailure(
      "NOAUTH HELLO must be called with the client already authenticated, otherwise the " +
        "HELLO <proto> AUTH <user> <pass> option can be used to authenticate the client and " +
        "select the RESP protocol version at the same time",
    );
  }
  session.protocol = protocol;
  if (name !== undefined) session.name = name;
  return new Map<RespReply, RespReply>([
    ["server", "redis"],
    ["version", REDIS_VERSION],
    ["proto", protocol],
    ["id", session.id],
    ["mode", session.server.slots === undefined ? "standalone" : "cluster"],
    ["role", "master"],
    ["modules", []],
  ]);
}
