/** What Redis has no words for: how many owners count, concurrent values, and who has answered. */
import { setTimeout as sleep } from "node:timers/promises";
import type { CallScope, SuccessOutcome } from "../../../client/request/call.ts";
import { Context } from "../../../client/request/context.ts";
import { GrammeError } from "../../../client/request/gramme-error.ts";
import { mapConcurrent } from "../../../client/request/map-concurrent.ts";
import { receiptOf } from "../../../client/request/receipt.ts";
import { toFullKey } from "../../../client/request/user-key.ts";
import { clientRequest, type ClientRequest } from "../../../core/protocol/requests.ts";
import { bitCount } from "../../../core/replication/coordinator/quorum.ts";
import { parseCount, parseInteger, textOf } from "../resp/arguments.ts";
import { RedisError, SYNTAX_ERROR } from "../resp/redis-error.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { OK, type RespReply } from "../resp/reply.ts";
import { StoreCall } from "../session/command-spec.ts";
import { sendRequest } from "../session/keyspace.ts";
import type { RecentWrite } from "../session/receipts.ts";
import { parseSessionOption } from "../session/session-options.ts";
import type { RedisSession } from "../session/session.ts";
import { type RedisCommand, keylessCommand, readCommand, writeCommand } from "./command.ts";

const EXCLUSIVE = { isExclusive: true } as const;
const SEEN = { concurrencyNote: "What the context has not seen stays, as a sibling." };
const POLL_MS_MAX = 500;

export const CONSISTENCY_COMMANDS: readonly RedisCommand[] = [
  keylessCommand(
    "wait",
    3,
    "Waits until so many owners beside one hold the last 128 writes.",
    wait,
    {
      ...EXCLUSIVE,
      flags: ["blocking"],
    },
  ),
  keylessCommand(
    "gramme.options",
    -1,
    "Shows or sets the terms of this connection.",
    sessionOptions,
    EXCLUSIVE,
  ),
  keylessCommand(
    "gramme.bucket",
    2,
    "As SELECT, for a bucket of any name.",
    selectBucket,
    EXCLUSIVE,
  ),
  keylessCommand("gramme.receipt", 1, "Who stood behind the last answer.", receipt, EXCLUSIVE),
  readCommand(
    "gramme.siblings",
    2,
    "A context, and all concurrent values, newest first.",
    siblings,
  ),
  writeCommand("gramme.put", 4, "Key, value, context: replaces what that has seen.", put, SEEN),
  writeCommand("gramme.del", 3, "Key, context: deletes what that has seen.", remove, SEEN),
];

async function wait(session: RedisSession, args: CommandArgs): Promise<RespReply> {
  const { server, receipts } = session;
  const { ownersEach } = server.layout();
  const requested = Math.min(ownersEach, parseInteger(args[1]) + 1);
  const endsAt = performance.now() + (parseCount(args[2]) || Infinity);
  for (let pauseMs = 0; ; pauseMs = Math.min(POLL_MS_MAX, 2 * pauseMs + 1)) {
    const pending = receipts.writes.filter(({ stored: locked }) => bitCount(locked) < requested);
    const remainingMs = Math.ceil(endsAt - performance.now());
    // A register has a majority, always, and is brought to nobody else.
    const isDone = session.isClosing || session.isInputEnded || session.options.mode === "cas";
    if (pending.length === 0 || remainingMs <= 0 || isDone) break;
    if (pauseMs > 0) await sleep(Math.min(pauseMs, remainingMs));
    const timeoutMs = Math.min(remainingMs, POLL_MS_MAX);
    await mapConcurrent(pending, (each) => pollReplicas(server.scope, each, ownersEach, timeoutMs));
  }
  return (
    Math.max(
      1,
      Math.min(ownersEach, ...receipts.writes.map(({ stored: locked }) => bitCount(locked))),
    ) - 1
  );
}

function sessionOptions(session: RedisSession, args: CommandArgs): RespReply {
  let chosen = session.options;
  if (args.length === 1) {
    return new Map(Object.entries(chosen).map(([name, value]) => [name, String(value)]));
  }
  if (args.length % 2 === 0) throw new RedisError(SYNTAX_ERROR);
  for (let at = 1; at < args.length; at += 2) {
    chosen = { ...chosen, ...parseSessionOption(args[at]!, args[at + 1]!) };
  }
  session.options = chosen;
  return OK;
}

function selectBucket(session: RedisSession, args: CommandArgs): RespReply {
  const bucket = textOf(args[1]!);
  toFullKey(bucket, "any");
  session.bucket = bucket;
  return OK;
}

function receipt({ receipts: { last } }: RedisSession): RespReply {
  return last === undefined ? null : new Map<RespReply, RespReply>(Object.entries(receiptOf(last)));
}

function siblings({ bucket }: RedisSession, args: CommandArgs): StoreCall {
  return new StoreCall(
    clientRequest({ operation: "get", key: toFullKey(bucket, args[1]!) }),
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
  return new StoreCall(request, contextOf);
}

function remove(session: RedisSession, args: CommandArgs): StoreCall {
  const request = clientRequest({ operation: "delete", ...parseKeyAndContext(session, args) });
  return new StoreCall(request, (done) => (done.kind === "deleted" && done.existed ? 1 : 0));
}

function parseKeyAndContext(
  { bucket }: RedisSession,
  args: CommandArgs,
): Pick<ClientRequest, "key" | "context"> {
  return { key: toFullKey(bucket, args[1]!), context: Context.parse(textOf(args.at(-1)!)).bytes };
}

function contextOf({ context }: SuccessOutcome): string {
  return new Context(context).toString();
}

/**
 * How many owners hold a write by now. Its answer has named those that held it then; of the others
 * a read tells who holds all that those hold, and brings it to who does not.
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
      const request = clientRequest({ operation: "get", key, r, pr: r, timeoutMs });
      const { answered, stored, epoch } = (await sendRequest(scope, request, { retries: 0 }))
        .receipt;
      // What others agree on says nothing, unless one of them is known to hold it.
      if (epoch === written.epoch && (answered & written.stored) !== 0) written.stored |= stored;
      else if (r === owners) Object.assign(written, { stored, epoch });
      return;
    } catch (error) {
      if (!GrammeError.is(error)) throw error;
    }
  }
}
