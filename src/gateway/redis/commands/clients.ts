/** The `CLIENT` subcommands, which name, list, configure and close connections. */
import { binaryToBytes, bytesToBinary } from "../../../core/base/utf8.ts";
import type { NodeId } from "../../../core/model/node-id.ts";
import type { AdminParams, ClientsResult } from "../../../net/admin-methods.ts";
import { NO_KEYS } from "../session/command-spec.ts";
import type { GatewayCommand } from "./command.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure, SYNTAX_ERROR } from "../../../core/commands/command-failure.ts";
import {
  ErrorReply,
  NullArray,
  OK,
  type RespReply,
  VerbatimReply,
} from "../../../core/commands/reply.ts";
import { type RedisSession, type RespServerState } from "../session/session.ts";
import { parseInteger, parseOption, textOf } from "../../../core/commands/arguments.ts";
import { clientName } from "./connection.ts";
import { audited } from "./support/audited-command.ts";

const NODE_TIMEOUT_MS = 1_000;
/** A page of `CLIENT LIST` must fit in an admin response. */
const PAGE_CHARACTERS = 64 * 1024;

export const CLIENT_COMMANDS: readonly GatewayCommand[] = [
  {
    name: "client|setname",
    arity: 3,
    flags: [],
    keys: NO_KEYS,
    summary: "Sets the connection name.",
    run: (session, args) => {
      session.name = clientName(args[2]!);
      return OK;
    },
  },
  {
    name: "client|getname",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "Returns the connection name.",
    run: (session) => (session.name === "" ? null : session.name),
  },
  {
    name: "client|setinfo",
    arity: 4,
    flags: [],
    keys: NO_KEYS,
    summary: "Records the name or version of the client library.",
    run: setInfo,
  },
  {
    name: "client|id",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "Returns the connection ID.",
    run: (session) => session.id,
  },
  {
    name: "client|info",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "Returns information about this connection.",
    run: (session) => new VerbatimReply(`${lineOf(session)}\n`),
  },
  {
    name: "client|list",
    arity: -2,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "Lists the connections to all nodes, optionally filtered by ID or type.",
    isExclusive: true,
    run: async (session, args) => {
      const { lines } = await runOnAllNodes(session, args);
      return new VerbatimReply(lines.map((line) => `${line}\n`).join(""));
    },
  },
  {
    name: "client|kill",
    arity: -3,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "Closes connections to any node by ID, ADDR, LADDR or USER.",
    isExclusive: true,
    run: audited("client-kill", async (session, args) => {
      const { count } = await runOnAllNodes(session, args);
      if (args.length > 3) return count;
      if (count === 0) throw new CommandFailure("ERR No such client");
      return OK;
    }),
  },
  {
    name: "client|unblock",
    arity: -3,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "Ends the blocking command of a connection to any node, with TIMEOUT or ERROR.",
    isExclusive: true,
    run: async (session, args) => (await runOnAllNodes(session, args)).count,
  },
  {
    name: "client|reply",
    arity: 3,
    flags: [],
    keys: NO_KEYS,
    summary: "Turns replies ON or OFF, or skips the next one with SKIP.",
    run: (session, args) => {
      const how = parseOption(args[2]);
      if (how === "ON") session.suppression = "none";
      else if (how === "OFF") session.suppression = "all";
      else if (how === "SKIP") session.suppression = "this";
      else throw new CommandFailure(SYNTAX_ERROR);
      return OK;
    },
  },
  {
    name: "client|no-evict",
    arity: 3,
    flags: [],
    keys: NO_KEYS,
    summary: "Accepts only OFF, because no connection is exempt from the memory limits.",
    run: (_session, args) => {
      if (!parseSwitch(args[2], "ON", "OFF")) return OK;
      throw new CommandFailure(
        "ERR CLIENT NO-EVICT ON is not supported: the memory limits apply to all connections",
      );
    },
  },
  {
    name: "client|no-touch",
    arity: 3,
    flags: [],
    keys: NO_KEYS,
    summary: "Has no effect, so reads still count as uses in a cache.",
    run: (_session, args) => {
      parseSwitch(args[2], "ON", "OFF");
      return OK;
    },
  },
];

function parseSwitch(arg: Uint8Array | undefined, on: string, off: string): boolean {
  const option = parseOption(arg);
  if (option !== on && option !== off) throw new CommandFailure(SYNTAX_ERROR);
  return option === on;
}

function setInfo(session: RedisSession, args: CommandArgs): RespReply {
  const field = parseOption(args[2]);
  const value = clientName(args[3]!);
  if (field === "LIB-NAME") session.libraryName = value;
  else if (field === "LIB-VER") session.libraryVersion = value;
  else throw new CommandFailure(`ERR Unrecognized option '${textOf(args[2]!)}'`);
  return OK;
}

/**
 * Runs `CLIENT LIST`, `KILL` or `UNBLOCK` here, and on the other nodes that respond. As in Redis
 * Cluster, the cluster listener covers only its own connections.
 */
async function runOnAllNodes(
  { id: caller, server }: RedisSession,
  args: CommandArgs,
): Promise<Omit<ClientsResult, "next">> {
  const params = { args: args.map((arg) => bytesToBinary(arg)), caller };
  const collect = async (node: NodeId): Promise<ClientsResult[]> => {
    const pages: ClientsResult[] = [];
    do {
      const after = pages.at(-1)?.next ?? 0;
      const page =
        node === server.nodeId
          ? runOnListener(server, args, caller, after)
          : await server.members.admin(
              node,
              "clients.command",
              { ...params, after },
              NODE_TIMEOUT_MS,
            );
      if (!("lines" in page)) break;
      pages.push(page);
    } while (pages.at(-1)!.next !== 0);
    return pages;
  };
  // This node comes first, because it checks the arguments.
  const own = await collect(server.nodeId);
  const members = server.slots === undefined ? server.layout().nodes.map(({ id }) => id) : [];
  const others = await Promise.all(members.filter((id) => id !== server.nodeId).map(collect));
  const pages = [own, ...others].flat();
  const count = pages.reduce((sum, page) => sum + page.count, 0);
  return { count, lines: pages.flatMap(({ lines }) => lines) };
}

/** Serves the admin method `clients.command`. Invalid arguments match no connection. */
export function runForPeer(
  server: RespServerState,
  { args, caller, after }: AdminParams<"clients.command">,
): ClientsResult {
  try {
    if (args.length >= 2) return runOnListener(server, args.map(binaryToBytes), caller, after);
  } catch (error) {
    if (!(error instanceof CommandFailure)) throw error;
  }
  return { count: 0, lines: [], next: 0 };
}

function runOnListener(
  server: RespServerState,
  args: CommandArgs,
  caller: number,
  after: number,
): ClientsResult {
  const name = parseOption(args[1]);
  if (name !== "LIST") {
    if (args.length < 3) throw new CommandFailure(SYNTAX_ERROR);
    const count = name === "KILL" ? kill(server, args, caller) : unblock(server, args);
    return { count, lines: [], next: 0 };
  }
  const lines: string[] = [];
  let characters = 0;
  for (const session of listed(server, args)) {
    if (session.id <= after) continue;
    lines.push(lineOf(session));
    characters += lines.at(-1)!.length;
    if (characters > PAGE_CHARACTERS) return { count: 0, lines, next: session.id };
  }
  return { count: 0, lines, next: 0 };
}

function listed(server: RespServerState, args: CommandArgs): readonly RedisSession[] {
  const sessions = [...server.sessions.values()];
  if (args.length === 2) return sessions;
  const option = parseOption(args[2]);
  if (option === "TYPE" && args.length === 4) {
    const type = parseOption(args[3]);
    if (type === "MASTER" || type === "REPLICA" || type === "SLAVE") return [];
    const isSubscriber = parseSwitch(args[3], "PUBSUB", "NORMAL");
    return sessions.filter((session) => session.isSubscriber === isSubscriber);
  }
  if (option !== "ID" || args.length === 3) throw new CommandFailure(SYNTAX_ERROR);
  const ids = new Set(args.slice(3).map((arg) => parseInteger(arg, "ERR Invalid client ID")));
  return sessions.filter(({ id }) => ids.has(id));
}

function unblock(server: RespServerState, args: CommandArgs): number {
  if (args.length > 4) throw new CommandFailure(SYNTAX_ERROR);
  const reason = args.length === 4 ? parseOption(args[3]) : "TIMEOUT";
  if (reason !== "TIMEOUT" && reason !== "ERROR") {
    throw new CommandFailure("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR");
  }
  const other = server.sessions.get(parseInteger(args[2]));
  const error = new ErrorReply("UNBLOCKED client unblocked via CLIENT UNBLOCK");
  const reply = reason === "ERROR" ? error : new NullArray();
  return Number(other !== undefined && server.blocked.unblock(other, reply));
}

function kill(server: RespServerState, args: CommandArgs, caller: number): number {
  const isOldForm = args.length === 3;
  const [matches, skipsSelf] = isOldForm
    ? [(other: RedisSession): boolean => other.remote === textOf(args[2]!), false]
    : killFilter(args);
  const killed = [...server.sessions.values()].filter(
    (other) => matches(other) && !(skipsSelf && other.id === caller),
  );
  for (const other of killed) {
    // A client that kills its own connection receives the reply first.
    if (other.id === caller) other.isClosing = true;
    else server.disconnect(other);
  }
  return killed.length;
}

/** Parses the filters of `CLIENT KILL`. Returns a predicate and whether to skip the caller. */
function killFilter(args: CommandArgs): readonly [(other: RedisSession) => boolean, boolean] {
  if (args.length % 2 !== 0) throw new CommandFailure(SYNTAX_ERROR);
  const filters: ((other: RedisSession) => boolean)[] = [];
  let skipsSelf = true;
  for (let at = 2; at < args.length; at += 2) {
    const option = parseOption(args[at]);
    const value = textOf(args[at + 1]!);
    if (option === "ID") {
      const id = parseInteger(args[at + 1], "ERR client-id should be greater than 0");
      filters.push((other) => other.id === id);
    } else if (option === "ADDR") filters.push((other) => other.remote === value);
    else if (option === "LADDR") filters.push((other) => other.local === value);
    else if (option === "USER") filters.push((other) => other.user === value);
    else if (option === "SKIPME") skipsSelf = parseSwitch(args[at + 1], "YES", "NO");
    else throw new CommandFailure(SYNTAX_ERROR);
  }
  return [(other) => filters.every((filter) => filter(other)), skipsSelf];
}

/**
 * Formats one line of `CLIENT LIST`, with the fields that client libraries expect, in Redis order.
 * Fields that do not apply to Gramme have placeholder values.
 */
function lineOf(session: RedisSession): string {
  const { id, remote, name, database = 0, transaction, lastCommand, user, protocol } = session;
  const now = performance.now();
  const secondsSince = (at: number): number => Math.floor((now - at) / 1000);
  const flags = [
    session.server.blocked.has(session) ? "b" : "",
    session.isSubscriber ? "P" : "",
    transaction === undefined ? "" : "x",
  ];
  const fields = {
    id,
    addr: remote,
    laddr: session.local,
    fd: 0,
    name,
    age: secondsSince(session.startedAt),
    idle: secondsSince(session.lastCommandAt),
    flags: flags.join("") || "N",
    db: database,
    sub: session.subscriptions[""].size,
    psub: session.subscriptions.p.size,
    ssub: session.subscriptions.s.size,
    multi: transaction?.length ?? -1,
    qbuf: 0,
    "qbuf-free": 0,
    "argv-mem": 0,
    "multi-mem": 0,
    obl: 0,
    oll: 0,
    omem: 0,
    "tot-mem": 0,
    events: "r",
    cmd: lastCommand,
    user: user ?? "",
    redir: -1,
    resp: protocol,
    "lib-name": session.libraryName,
    "lib-ver": session.libraryVersion,
  };
  return Object.entries(fields)
    .map(([field, value]) => `${field}=${value}`)
    .join(" ");
}
