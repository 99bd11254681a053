/**
 * Runs commands of one slot, or of a bucket in a group, in isolation, and commits their writes
 * atomically. They run in a transaction on the preferred coordinator of their keys. In a Dynamo
 * bucket, they are therefore isolated only while all nodes prefer the same coordinator. A script
 * without keys runs on this node until it uses a key, and then starts again there.
 */
import { toGrammeError } from "../../../client/request/gramme-error.ts";
import { EMPTY_BYTES } from "../../../core/base/bytes.ts";
import { type Key } from "../../../core/model/keys/key.ts";
import { type Failed, failed } from "../../../core/protocol/outcomes.ts";
import type { RequestClient } from "../../../core/protocol/request-client.ts";
import { type ClientRequest, clientRequest } from "../../../core/protocol/requests.ts";
import { allows, type Grant } from "../../../net/auth/grant.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import type { RespReply } from "../../../core/commands/reply.ts";
import { commandKeys, type Invocation } from "./command-spec.ts";
import type { DataSession } from "./data-session.ts";
import { type GatewayHost } from "./keyspace.ts";
import type { Program, ProgramBatch, ProgramResult } from "./program.ts";
import { type CommandFinder, CROSS_SLOT, runPrograms } from "./program-session.ts";
import type { PubSub } from "./pubsub.ts";
import { redisKey } from "./redis-key.ts";
import { type SessionOptions, withOptions } from "./session-options.ts";
import type { Runs } from "./runs.ts";
import { firstLimitMsOf, longRunMsOf } from "../tasks/time-limit.ts";

/** The part of a session that sends transactions. */
export interface IsolatingSession extends DataSession {
  readonly server: {
    readonly commands: CommandFinder;
    readonly host: GatewayHost;
    readonly channels: PubSub;
  };
  readonly client: RequestClient;
  readonly databases: readonly string[];
  readonly options: SessionOptions;
  readonly runs: Runs;
  readonly grants: readonly Grant[] | undefined;
  checkRequest(request: ClientRequest): Failed | undefined;
}

/** The commands of one program. The optional fields are described in `Program`. */
export interface IsolatedCommands extends Partial<
  Pick<Program, "bucket" | "watched" | "stepsMax">
> {
  /** The keys that the commands name, and the watched keys. */
  readonly keys: readonly Key[];
  readonly commands: readonly CommandArgs[];
  /** The scripts that the commands name. */
  readonly sources?: ProgramBatch["sources"];
  /** The commands write nothing, so they are sent again if their coordinator fails. */
  readonly isReadOnly?: boolean;
}

export function keysOf(bucket: string, invocation: Invocation): Key[] {
  return commandKeys(invocation).map((arg) => redisKey(bucket, arg));
}

export function canIsolate(session: IsolatingSession, keys: readonly Key[]): boolean {
  return keys.every((key, at) => at === 0 || session.areTogether(keys[0]!, key));
}

/**
 * Returns one reply for each command, or null if a watched key has changed. A program with keys
 * joins the connection's runs before this returns, and so keeps its place among its commands.
 */
export async function runIsolated(
  session: IsolatingSession,
  isolated: IsolatedCommands,
): Promise<readonly RespReply[] | null> {
  const { protocol, grants, server } = session;
  const { token } = session.client;
  const { keys, commands, sources = [], watched = [], stepsMax = 0 } = isolated;
  const { bucket = session.bucket } = isolated;
  const database = session.databases.indexOf(bucket);
  if (!canIsolate(session, keys)) throw new CommandFailure(CROSS_SLOT);
  const batch: ProgramBatch = {
    key: keys[0] ?? (`${bucket}/` as Key),
    programs: [{ bucket, database, protocol, grants, token, watched, stepsMax, commands }],
    sources,
    limitMs: firstLimitMsOf(session.options.timeoutMs),
  };
  const request = requestOf(session, batch);
  const rejection = session.checkRequest(request);
  if (rejection !== undefined) throw toGrammeError(rejection, request);
  const writes = isolated.isReadOnly !== true;
  const { replies, messages } = await (keys.length === 0
    ? runWithoutKeys(session, batch, writes)
    : session.runs.addProgram(request, { batch, keys }, writes));
  for (const item of messages) server.channels.publish(item);
  return replies;
}

function requestOf({ options, grants }: IsolatingSession, { key }: ProgramBatch): ClientRequest {
  const isOrdered = grants === undefined || allows(grants, "write", key);
  return withOptions(clientRequest({ operation: "transaction", key, isOrdered }), options);
}

async function runWithoutKeys(
  session: IsolatingSession,
  batch: ProgramBatch,
  writes: boolean,
): Promise<ProgramResult> {
  let key: Key | undefined = undefined;
  try {
    return await runHere(session, batch, (used) => {
      key = used;
      return failed("CONFLICT", "the script uses a key");
    });
  } catch (error) {
    if (key === undefined) throw error;
    const keyed = { ...batch, key };
    return session.runs.addProgram(
      requestOf(session, keyed),
      { batch: keyed, keys: [key] },
      writes,
    );
  }
}

async function runHere(
  session: IsolatingSession,
  batch: ProgramBatch,
  call: (key: Key) => Failed,
): Promise<ProgramResult> {
  const { server, valueBytesMax } = session;
  const { subscribers } = server.host;
  const { catalogue, partitionCount } = server.host.layout();
  // Any key of a grouped bucket leads to its coordinator.
  const list = (): Failed => call(redisKey(batch.programs[0]!.bucket, EMPTY_BYTES));
  const free = (): undefined => undefined;
  const wallMs = (): number => session.wallMs();
  const store = {
    call,
    list,
    partitionCount,
    wallMs,
    isStopped: () => server.host.state === "stopped",
    hold: free,
    whenRoom: free,
    onSeveralSlots: free,
    valueBytesMax,
    subscribers,
    catalogue,
  };
  const ended = await runPrograms(server.commands, batch, store);
  if ("kind" in ended) throw toGrammeError(ended, requestOf(session, batch));
  if (ended.status === "done") return ended.results[0]!;
  if (ended.status === "needs-time") {
    const limitMs = longRunMsOf(session.options.timeoutMs || server.host.requestTimeoutMsMax);
    return runHere(session, { ...batch, limitMs }, call);
  }
  throw new CommandFailure(ended.status === "aborted" ? ended.error : "ERR too many scripts");
}
