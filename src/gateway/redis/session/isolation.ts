/**
 * Runs commands of one slot in isolation, and commits their writes atomically.
 *
 *     a bucket in any mode but cas   in a transaction on the slot's preferred coordinator
 *     a cas bucket                   here, on one register, which is written back if unchanged
 *     a script without keys          here, until it uses a key; it then starts again in that slot
 */
import { toGrammeError } from "../../../client/request/gramme-error.ts";
import type { CallScope, SuccessOutcome } from "../../../client/request/call.ts";
import type { Key } from "../../../core/model/ring/key.ts";
import { slotOf } from "../../../core/model/ring/slot.ts";
import { type Failed, failed } from "../../../core/protocol/outcomes.ts";
import { type ClientRequest, clientRequest } from "../../../core/protocol/requests.ts";
import type { Grant } from "../../../net/auth/grant.ts";
import type { ProgramStore } from "../../../server/runtime/program-runner.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { RedisError } from "../resp/redis-error.ts";
import type { ErrorReply, RespReply } from "../resp/reply.ts";
import { updateRegister } from "./cas-strings.ts";
import { commandKeys, type CommandSpec, type Invocation } from "./command-spec.ts";
import type { DataSession } from "./data-session.ts";
import { type GatewayHost, sendRequest, type SessionKeyspace } from "./keyspace.ts";
import type { Program, ProgramBatch, ProgramResult } from "./program.ts";
import { CROSS_SLOT, runPrograms } from "./program-session.ts";
import type { PubSub } from "./pubsub.ts";
import type { Receipts } from "./receipts.ts";
import { redisKey } from "./redis-key.ts";
import { type ScriptCache, scriptDigestOf } from "./script-cache.ts";
import { modeIn, type SessionOptions } from "./session-options.ts";
import type { SlotBatches } from "./slot-batches.ts";

/** The part of a session that sends transactions. */
export interface IsolatingSession extends DataSession {
  readonly server: {
    readonly scope: CallScope;
    readonly commands: { find(args: CommandArgs): CommandSpec | ErrorReply };
    readonly host: GatewayHost;
    readonly channels: PubSub;
    readonly scripts: ScriptCache;
    readonly batches: SlotBatches;
  };
  readonly scope: CallScope;
  readonly keyspace: SessionKeyspace;
  readonly options: SessionOptions;
  readonly receipts: Receipts;
  readonly grants: readonly Grant[] | undefined;
  checkRequest(request: ClientRequest): Failed | undefined;
}

/** Returns the keys of the commands, if they are all in one slot. */
export function keysInOneSlot(
  bucket: string,
  invocations: readonly Invocation[],
  watched: Iterable<Key> = [],
): readonly Key[] | undefined {
  const named = invocations.flatMap((each) =>
    commandKeys(each).map((arg) => redisKey(bucket, arg)),
  );
  const keys = [...named, ...watched];
  const slot = keys.length === 0 ? 0 : slotOf(keys[0]!);
  return keys.every((key) => slotOf(key) === slot) ? keys : undefined;
}

/**
 * Returns one reply for each command, or null if a watched key has changed. A script must be given
 * by its digest, and be in the cache. Calls for one slot take effect in the order of the calls.
 */
export async function runIsolated(
  session: IsolatingSession,
  invocations: readonly Invocation[],
  watched: Program["watched"] = [],
): Promise<readonly RespReply[] | null> {
  const { bucket, protocol, grants, server } = session;
  const keys = keysInOneSlot(
    bucket,
    invocations,
    watched.map(([key]) => key),
  );
  if (keys === undefined) throw new RedisError(CROSS_SLOT);
  const commands = invocations.map(({ args }) => args);
  const digests = new Set(commands.flatMap((args) => scriptDigestOf(args) ?? []));
  const batch: ProgramBatch = {
    key: keys[0] ?? (`${bucket}/` as Key),
    programs: [{ bucket, protocol, grants, watched, commands }],
    sources: [...digests].map((sha) => [sha, server.scripts.get(sha) ?? throwNoScript()]),
  };
  const request = requestOf(session, batch.key);
  const rejection = session.checkRequest(request);
  if (rejection !== undefined) throw toGrammeError(rejection, request);
  const unlocked = session.keyspace.whenUnlocked(keys);
  if (unlocked !== undefined) await unlocked;
  const { replies, messages } = await (keys.length === 0
    ? runWithoutKeys(session, batch)
    : runInSlot(session, batch));
  for (const item of messages) server.channels.publish(item);
  return replies;
}

export function throwNoScript(): never {
  throw new RedisError("NOSCRIPT No matching script. Please use EVAL.");
}

function requestOf(session: IsolatingSession, key: Key): ClientRequest {
  const mode = modeIn(session, session.bucket);
  return clientRequest({ ...session.options, operation: "transaction", key, mode });
}

async function runInSlot(session: IsolatingSession, batch: ProgramBatch): Promise<ProgramResult> {
  const { server, options, receipts, keyspace } = session;
  const request = requestOf(session, batch.key);
  if (request.mode === "cas") {
    const send = (each: ClientRequest): Promise<SuccessOutcome> => sendRequest(server.scope, each);
    return keyspace.withLocks(batch.key, async () => {
      const [result] = await updateRegister(request, send, (step) => runHere(session, batch, step));
      return result;
    });
  }
  const submission = {
    request,
    options,
    session,
    program: batch.programs[0]!,
    sources: batch.sources,
  };
  const { result, outcome } = await server.batches.submit(submission);
  receipts.last = outcome.receipt;
  for (const key of result.writtenKeys) receipts.add(outcome, { ...request, key });
  return result;
}

async function runWithoutKeys(
  session: IsolatingSession,
  batch: ProgramBatch,
): Promise<ProgramResult> {
  let key: Key | undefined = undefined;
  try {
    return await runHere(session, batch, (request) => {
      key = request.key;
      return failed("CONFLICT", "the script has a slot");
    });
  } catch (error) {
    if (key === undefined) throw error;
    return runInSlot(session, { ...batch, key });
  }
}

async function runHere(
  session: IsolatingSession,
  batch: ProgramBatch,
  step: ProgramStore["step"],
): Promise<ProgramResult> {
  const { server, valueBytesMax } = session;
  const { subscribers } = server.host;
  const { catalogue } = server.host.layout();
  const store = { step, hold: () => undefined, valueBytesMax, subscribers, catalogue };
  const ended = await runPrograms(server.commands, batch, store);
  if ("kind" in ended) throw toGrammeError(ended, requestOf(session, batch.key));
  if (ended.status === "done") return ended.results[0]!;
  throw new RedisError(ended.status === "aborted" ? ended.error : "ERR too many scripts");
}
