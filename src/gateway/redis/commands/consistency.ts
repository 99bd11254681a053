/**
 * `WAIT` and the `GRAMME.*` commands, which expose features that Redis lacks: quorum options, named
 * buckets, siblings and receipts.
 */
import { setTimeout as sleep } from "node:timers/promises";
import type { CallScope, SuccessOutcome } from "../../../client/request/call.ts";
import { Context } from "../../../client/request/context.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { mapConcurrent } from "../../../client/request/map-concurrent.ts";
import { receiptOf } from "../../../client/request/receipt.ts";
import { toFullKey } from "../../../client/request/user-key.ts";
import { redisKey } from "../session/redis-key.ts";
import { POLL_QUERY, replicaPoll } from "../../../core/protocol/replica-poll.ts";
import { clientRequest, type ClientRequest } from "../../../core/protocol/requests.ts";
import type { Key } from "../../../core/model/keys/key.ts";
import { bitCount } from "../../../core/base/bit-count.ts";
import { parseCount, parseInteger, parseOption, textOf } from "../../../core/commands/arguments.ts";
import {
  arityError,
  CommandFailure,
  SYNTAX_ERROR,
} from "../../../core/commands/command-failure.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { OK, type RespReply } from "../../../core/commands/reply.ts";
import { StoreCall } from "../session/command-spec.ts";
import { sendRequest } from "../session/send-request.ts";
import type { RecentWrite } from "../session/receipts.ts";
import { assertDynamo, assertOptionsFit, parseSessionOption } from "../session/session-options.ts";
import type { RedisSession } from "../session/session.ts";
import { type GatewayCommand, keylessCommand, sessionCommand } from "./command.ts";

const EXCLUSIVE = { isExclusive: true } as const;
const POLL_MS_MAX = 500;

export const CONSISTENCY_COMMANDS: readonly GatewayCommand[] = [
  keylessCommand(
    "wait",
    3,
    "Waits until the connection's last 128 writes are on N replicas beyond the first.",
    wait,
    {
      ...EXCLUSIVE,
      flags: ["blocking"],
    },
  ),
  keylessCommand(
    "gramme.options",
    -1,
    "Returns or sets the request options of this connection.",
    sessionOptions,
    EXCLUSIVE,
  ),
  keylessCommand(
    "gramme.bucket",
    -1,
    "Selects a bucket by name, like SELECT, or returns the name and kind of the selected one.",
    selectBucket,
    EXCLUSIVE,
  ),
  keylessCommand(
    "gramme.receipt",
    1,
    "Returns the coordinator and replica counts of the last request.",
    receipt,
    EXCLUSIVE,
  ),
  sessionCommand(
    "readonly",
    "gramme.siblings",
    2,
    "Returns a context and all concurrent values, newest first.",
    siblings,
  ),
  sessionCommand(
    "write",
    "gramme.put",
    4,
    "Takes a key, a value and a context, and replaces the values that the context covers.",
    put,
  ),
  sessionCommand(
    "write",
    "gramme.del",
    3,
    "Takes a key and a context, and deletes the values that the context covers.",
    remove,
  ),
];

async function wait(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  const { server, receipts } = session;
  const { ownersEach } = server.layout();
  const requested = Math.min(ownersEach, parseInteger(args[1]) + 1);
  const endsAt = performance.now() + (parseCount(args[2]) || Infinity);
  for (let pauseMs = 0; ; pauseMs = Math.min(POLL_MS_MAX, 2 * pauseMs + 1)) {
    const pending = receipts.writes.filter(({ stored }) => bitCount(stored) < requested);
    const remainingMs = Math.ceil(endsAt - performance.now());
    const isDone = session.isClosing || session.isInputEnded;
    if (pending.length === 0 || remainingMs <= 0 || isDone) break;
    if (pauseMs > 0) await sleep(Math.min(pauseMs, remainingMs));
    const timeoutMs = Math.min(remainingMs, POLL_MS_MAX);
    await mapConcurrent(pending, (each) => pollReplicas(server.scope, each, ownersEach, timeoutMs));
  }
  return (
    Math.max(1, Math.min(ownersEach, ...receipts.writes.map(({ stored }) => bitCount(stored)))) - 1
  );
}

function sessionOptions(session: RedisSession, args: CommandArgs): RespReply {
  let chosen = session.options;
  if (args.length === 1) {
    return new Map(Object.entries(chosen).map(([name, value]) => [name, String(value)]));
  }
  if (args.length % 2 === 0) throw new CommandFailure(SYNTAX_ERROR);
  for (let at = 1; at < args.length; at += 2) {
    const option = parseSessionOption(args[at]!, args[at + 1]!);
    assertOptionsFit(session.server.layout().catalogue, session.bucket, option);
    chosen = { ...chosen, ...option };
  }
  session.options = chosen;
  return OK;
}

function selectBucket(session: RedisSession, args: CommandArgs): RespReply {
  if (args.length > 2) throw arityError("gramme.bucket");
  if (args.length === 1) {
    const kind = session.server.layout().catalogue.kindOf(session.bucket);
    return new Map(Object.entries({ name: session.bucket, kind }));
  }
  const bucket = textOf(args[1]!);
  toFullKey(bucket, "any");
  if (bucket !== (session.boundBucket ?? bucket)) {
    session.recordRefusal("is bound to another bucket");
    throw new CommandFailure(
      `NOPERM token ${session.user} is bound to bucket ${session.boundBucket}`,
    );
  }
  session.bucket = bucket;
  session.database = undefined;
  return OK;
}

function receipt({ receipts: { last } }: RedisSession): RespReply {
  return last === undefined ? null : new Map<RespReply, RespReply>(Object.entries(receiptOf(last)));
}

function siblings(session: RedisSession, args: CommandArgs): StoreCall {
  return new StoreCall(
    clientRequest({ operation: "get", key: dynamoKey(session, args), isOrdered: true }),
    (done) => {
      return [
        contextOf(done),
        done.kind === "found" ? done.siblings.map(({ value }) => value) : [],
      ];
    },
  );
}

function put(session: RedisSession, args: CommandArgs): StoreCall {
  const request = clientRequest({
    operation: "put",
    value: args[2]!,
    ...parseKeyAndContext(session, args),
  });
  return new StoreCall(request, (done) => {
    session.notify("$", "set", request.key);
    return contextOf(done);
  });
}

function remove(session: RedisSession, args: CommandArgs): StoreCall {
  const request = clientRequest({ operation: "delete", ...parseKeyAndContext(session, args) });
  return new StoreCall(request, (done) => {
    if (done.kind !== "deleted" || !done.existed) return 0;
    session.notify("g", "del", request.key);
    return 1;
  });
}

function parseKeyAndContext(
  session: RedisSession,
  args: CommandArgs,
): Pick<ClientRequest, "key" | "context" | "isOrdered"> {
  const key = dynamoKey(session, args);
  return { key, context: Context.parse(textOf(args.at(-1)!)).bytes, isOrdered: true };
}

/** Returns the key of a command on siblings and contexts, which only a Dynamo bucket has. */
function dynamoKey({ server, bucket }: RedisSession, args: CommandArgs): Key {
  assertDynamo(server.layout().catalogue, bucket, parseOption(args[0]));
  return redisKey(bucket, args[1]!);
}

function contextOf({ context }: SuccessOutcome): string {
  return new Context(context).toString();
}

/**
 * Updates the set of replicas known to store a write. The write's receipt named the replicas that
 * had stored it at the time. A read reveals which other replicas are now up to date with those, and
 * triggers read repair for the rest.
 */
async function pollReplicas(
  scope: CallScope,
  written: RecentWrite,
  owners: number,
  timeoutMs: number,
): Promise<void> {
  const { key } = written;
  for (let r = owners; r > bitCount(written.stored); r--) {
    try {
      const holders = written.isLogged ? await leaderOf(scope, key, timeoutMs) : written.stored;
      const request = replicaPoll(key, r, timeoutMs);
      const { answered, stored, epoch } = (await sendRequest(scope, request, { retries: 0 }))
        .receipt;
      // Agreement among replicas proves nothing unless one of them is known to store the write.
      if (epoch === written.epoch && (answered & holders) !== 0) written.stored |= stored;
      else if (r === owners) Object.assign(written, { stored, epoch });
      return;
    } catch (error) {
      if (!GrammeError.is(error)) throw error;
    }
  }
}

/**
 * Returns the leader of the key's log as a bitmask of the replicas. After this read, its row has
 * every acknowledged write, which the other replicas may have only in their logs.
 */
async function leaderOf(scope: CallScope, key: Key, timeoutMs: number): Promise<number> {
  const read = clientRequest({ operation: "query", key, body: POLL_QUERY, timeoutMs });
  const done = await sendRequest(scope, read, { retries: 0 });
  const layout = scope.backend.layout!()!;
  const at = layout.owners(layout.partitioner.of(key)).indexOf(done.receipt.coordinator);
  return at < 0 ? 0 : 1 << at;
}
