/**
 * `CLIENT`: what connections say of themselves, and about each other.
 */
import { type Command, NO_KEYS } from "../session/command.ts";
import type { Words } from "../resp/command-reader.ts";
import { Refusal, SYNTAX_ERROR } from "../resp/refusal.ts";
import { OK, type Reply, Report } from "../resp/reply.ts";
import type { Session } from "../session/session.ts";
import { integerOf, optionOf, textOf } from "../resp/word.ts";
import { clientName } from "./connection.ts";

export const CLIENT_COMMANDS: readonly Command[] = [
  {
    name: "client|setname",
    arity: 3,
    flags: [],
    keys: NO_KEYS,
    summary: "Names the connection.",
    run: (session, words) => {
      session.name = clientName(words[2]!);
      return OK;
    },
  },
  {
    name: "client|getname",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "The name of the connection.",
    run: (session) => (session.name === "" ? null : session.name),
  },
  {
    name: "client|setinfo",
    arity: 4,
    flags: [],
    keys: NO_KEYS,
    summary: "Says which library the client uses.",
    run: setInfo,
  },
  {
    name: "client|id",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "The number of the connection.",
    run: (session) => session.id,
  },
  {
    name: "client|info",
    arity: 2,
    flags: [],
    keys: NO_KEYS,
    summary: "What is known of this connection.",
    run: (session) => new Report(`${lineOf(session)}\n`),
  },
  {
    name: "client|list",
    arity: -2,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "What is known of all connections to this node, or with ID of some.",
    run: (session, words) => {
      const sessions = listed(session, words);
      return new Report(sessions.map((each) => `${lineOf(each)}\n`).join(""));
    },
  },
  {
    name: "client|kill",
    arity: -3,
    flags: ["admin"],
    keys: NO_KEYS,
    summary: "Ends connections to this node, by ID, ADDR or USER.",
    run: kill,
  },
  {
    name: "client|reply",
    arity: 3,
    flags: [],
    keys: NO_KEYS,
    summary: "Whether commands are answered: ON, OFF, or SKIP for the next.",
    run: (session, words) => {
      const how = optionOf(words[2]);
      if (how === "ON") session.silence = "none";
      else if (how === "OFF") session.silence = "all";
      else if (how === "SKIP") session.silence = "this";
      else throw new Refusal(SYNTAX_ERROR);
      return OK;
    },
  },
  ...["client|no-evict", "client|no-touch"].map((name): Command => ({
    name,
    arity: 3,
    flags: [],
    keys: NO_KEYS,
    summary: "Accepted: nothing is evicted here.",
    run: () => OK,
  })),
];

function setInfo(session: Session, words: Words): Reply {
  const field = optionOf(words[2]);
  const value = clientName(words[3]!);
  if (field === "LIB-NAME") session.libraryName = value;
  else if (field === "LIB-VER") session.libraryVersion = value;
  else throw new Refusal(`ERR Unrecognized option '${textOf(words[2]!)}'`);
  return OK;
}

function listed({ server }: Session, words: Words): readonly Session[] {
  const sessions = [...server.sessions.values()];
  if (words.length === 2) return sessions;
  const option = optionOf(words[2]);
  if (option === "TYPE" && words.length === 4) {
    return optionOf(words[3]) === "NORMAL" ? sessions : [];
  }
  if (option !== "ID" || words.length === 3) throw new Refusal(SYNTAX_ERROR);
  const ids = new Set(words.slice(3).map((word) => integerOf(word, "ERR Invalid client ID")));
  return sessions.filter(({ id }) => ids.has(id));
}

function kill(session: Session, words: Words): Reply {
  const isOldForm = words.length === 3;
  const [isMeant, spares] = isOldForm
    ? [(other: Session): boolean => other.remote === textOf(words[2]!), false]
    : killFilter(words);
  const killed = [...session.server.sessions.values()].filter(
    (other) => isMeant(other) && !(spares && other === session),
  );
  for (const other of killed) {
    // Who ends himself is told before.
    if (other === session) session.isLeaving = true;
    else session.server.disconnect(other);
  }
  if (!isOldForm) return killed.length;
  if (killed.length === 0) throw new Refusal("ERR No such client");
  return OK;
}

/** Whom it concerns, and whether whoever asks is spared. */
function killFilter(words: Words): readonly [(other: Session) => boolean, boolean] {
  if (words.length % 2 !== 0) throw new Refusal(SYNTAX_ERROR);
  const filters: ((other: Session) => boolean)[] = [];
  let spares = true;
  for (let at = 2; at < words.length; at += 2) {
    const option = optionOf(words[at]);
    const value = textOf(words[at + 1]!);
    if (option === "ID") {
      const id = integerOf(words[at + 1], "ERR client-id should be greater than 0");
      filters.push((other) => other.id === id);
    } else if (option === "ADDR") filters.push((other) => other.remote === value);
    else if (option === "USER") filters.push((other) => other.user === value);
    else if (option === "SKIPME") spares = value.toLowerCase() !== "no";
    else throw new Refusal(SYNTAX_ERROR);
  }
  return [(other) => filters.every((filter) => filter(other)), spares];
}

/** The fields that libraries look for, in their order; what does not exist here is none. */
function lineOf(session: Session): string {
  const { id, remote, name, database, transaction, lastCommand, user, protocol } = session;
  const now = performance.now();
  const secondsSince = (at: number): number => Math.floor((now - at) / 1000);
  const fields = {
    id,
    addr: remote,
    laddr: `:${session.server.port}`,
    fd: 0,
    name,
    age: secondsSince(session.startedAt),
    idle: secondsSince(session.lastCommandAt),
    flags: transaction === undefined ? "N" : "x",
    db: database,
    sub: 0,
    psub: 0,
    ssub: 0,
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
