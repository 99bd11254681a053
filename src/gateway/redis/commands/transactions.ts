/**
 * The transaction commands: `MULTI`, `EXEC`, `DISCARD`, `WATCH` and `UNWATCH`. A block runs in
 * isolation (`session/isolation.ts`), or not at all.
 */
import type { Permission } from "../../../net/auth/grant.ts";
import { isSliceOver, nextSlice } from "../../../net/time-slice.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { encodeInSteps } from "../resp/encode-in-steps.ts";
import { toErrorReply } from "../resp/redis-error.ts";
import { NullArray, OK, type RespReply, StatusReply } from "../../../core/commands/reply.ts";
import { ALL_KEYS, type Invocation, NO_KEYS } from "../session/command-spec.ts";
import { parseDatabase } from "../session/databases.ts";
import { runIsolated, keysOf } from "../session/isolation.ts";
import { CROSS_DATABASE, noPermission } from "../session/program-session.ts";
import { CHANNELS, channelName } from "../session/pubsub.ts";
import { redisKey } from "../session/redis-key.ts";
import type { Program, ProgramBatch } from "../session/program.ts";
import type { RedisSession } from "../session/session.ts";
import { MultiBlock } from "../session/transaction.ts";
import { watchVersions } from "../session/watch-version.ts";
import type { GatewayCommand } from "./command.ts";
import { byDigest } from "./scripts.ts";
import { type Key, bucketOf } from "../../../core/model/keys/key.ts";
import { runTask, type Task } from "../tasks/task.ts";

type Queued = Invocation<GatewayCommand>;

const WATCHED_MAX = 4_096;
/** The first keys of a block choose its coordinator. The coordinator checks all. */
const ROUTED_KEYS_MAX = 2 * WATCHED_MAX;
const QUEUED = new StatusReply("QUEUED");
/** These commands would change the meaning of the rest of their block. */
const CHANGES_REQUESTS = new Set(["gramme.bucket", "gramme.options"]);

export const TRANSACTION_COMMANDS: readonly GatewayCommand[] = [
  {
    name: "multi",
    arity: 1,
    flags: ["fast", "no_multi"],
    keys: NO_KEYS,
    summary: "Starts queuing commands for EXEC.",
    run: (session) => {
      if (session.transaction !== undefined) {
        throw new CommandFailure("ERR MULTI calls can not be nested");
      }
      session.transaction = new MultiBlock();
      return OK;
    },
  },
  {
    name: "exec",
    arity: 1,
    flags: ["no_multi"],
    keys: NO_KEYS,
    summary: "Runs the queued commands.",
    isExclusive: true,
    run: execute,
  },
  {
    name: "discard",
    arity: 1,
    flags: ["fast", "no_multi"],
    keys: NO_KEYS,
    summary: "Discards the queued commands.",
    run: (session) => {
      if (session.transaction === undefined) throw new CommandFailure("ERR DISCARD without MULTI");
      session.transaction = undefined;
      session.watched.clear();
      return OK;
    },
  },
  {
    name: "watch",
    arity: -2,
    flags: ["fast", "no_multi"],
    keys: ALL_KEYS,
    summary: "Makes the next EXEC abort if any of the keys has changed.",
    isExclusive: true,
    run: watch,
  },
  {
    name: "unwatch",
    arity: 1,
    flags: ["fast"],
    keys: NO_KEYS,
    summary: "Stops watching all keys.",
    run: (session) => {
      session.watched.clear();
      return OK;
    },
  },
];

/** Queues a command for `EXEC`. As in Redis, a command that is refused discards the block. */
export function enqueue(
  session: RedisSession,
  transaction: MultiBlock<RedisSession>,
  invocation: Queued,
): RespReply {
  try {
    assertIsolable(invocation);
    transaction.hasSelect ||= isSelect(invocation);
    if (session.grants !== undefined) assertAllowed(session, invocation, !transaction.hasSelect);
    transaction.enqueue(invocation);
    return QUEUED;
  } catch (error) {
    transaction.isAborted = true;
    throw error;
  }
}

function isSelect({ command }: Queued): boolean {
  return command.name === "select";
}

/** Whether the command runs on the coordinator. Others run on this node, after the commit. */
function isStored({ command }: Queued): boolean {
  if (command.listing !== undefined) return true;
  return command.isScript ?? (command.isData === true && command.keys !== NO_KEYS);
}

function assertIsolable(invocation: Queued): void {
  const { name, flags } = invocation.command;
  const usesKeys = flags.includes("readonly") || flags.includes("write");
  if (isStored(invocation) || !(usesKeys || CHANGES_REQUESTS.has(name))) return;
  throw new CommandFailure(
    `ERR Command not allowed inside a transaction: '${name}' cannot run in isolation, so send it ` +
      "outside of MULTI",
  );
}

/**
 * Refuses a command that the token's grants cannot cover. The exact permissions depend on the
 * options of a command, so the coordinator checks each step again, and then discards the block.
 */
function assertAllowed(session: RedisSession, invocation: Queued, isInBucket: boolean): void {
  const { command, args } = invocation;
  const refuse = (permission: Permission): never => {
    throw new CommandFailure(noPermission(permission));
  };
  if (command.flags.includes("admin")) session.assertAllowed("admin", "");
  if (command.name.endsWith("publish")) {
    if (!session.isAllowed("write", CHANNELS + channelName(args[1]!))) refuse("write");
  }
  const keys = isInBucket ? keysOf(session.bucket, invocation) : [];
  const writes = command.flags.includes("write") && command.isScript !== true;
  const mayWrite = (key: Key): boolean => session.isAllowed("write", key);
  if (writes && keys.length > 0 && !keys.some(mayWrite)) refuse("write");
  const mayUse = (key: Key): boolean =>
    session.isAllowed("read", key) || (command.flags.includes("write") && mayWrite(key));
  if (!keys.every(mayUse)) refuse("read");
}

async function execute(session: RedisSession): Promise<RespReply> {
  const { transaction } = session;
  if (transaction === undefined) throw new CommandFailure("ERR EXEC without MULTI");
  session.transaction = undefined;
  const watched = [...session.watched];
  session.watched.clear();
  if (transaction.isAborted) {
    throw new CommandFailure("EXECABORT Transaction discarded because of previous errors.");
  }
  try {
    const replies = await runBlock(session, transaction.queued, watched);
    return await runTask(encodeInSteps(replies ?? new NullArray(), session.protocol));
  } catch (error) {
    if (!(error instanceof CommandFailure) || !error.message.startsWith("NOPERM")) throw error;
    throw new CommandFailure(`EXECABORT Transaction discarded because of: ${error.message}`);
  }
}

/** Returns null if a watched key has changed. */
async function runBlock(
  session: RedisSession,
  queued: readonly Queued[],
  watched: Program["watched"],
): Promise<RespReply[] | null> {
  const keys = watched.map(([key]) => key);
  const commands: CommandArgs[] = [];
  const sources: ProgramBatch["sources"][number][] = [];
  let { bucket } = session;
  const buckets = new Set(keys.map(bucketOf));
  // Each command becomes the index of its stored reply, its reply, or undefined if it runs later.
  const prepared: (number | [RespReply] | undefined)[] = [];
  for (const invocation of queued) {
    if (isSliceOver()) await nextSlice();
    // The token may have changed since the command was queued.
    if (session.grants !== undefined && !isStored(invocation)) {
      assertAllowed(session, invocation, false);
    }
    try {
      if (isStored(invocation)) {
        const script = invocation.command.isScript && byDigest(session, invocation.args);
        for (const key of keysOf(bucket, invocation)) {
          if (keys.length < ROUTED_KEYS_MAX) keys.push(key);
        }
        if (script) sources.push(...script.sources);
        prepared.push(commands.push((script ?? invocation).args) - 1);
        buckets.add(bucket);
      } else if (invocation.command.name === "script|load") {
        prepared.push([await replyOf(session, invocation)]);
      } else {
        if (isSelect(invocation)) bucket = session.bucketOf(parseDatabase(invocation.args[1]));
        prepared.push(undefined);
      }
    } catch (error) {
      prepared.push([toErrorReply(error)]);
    }
  }
  const [only] = buckets;
  if (buckets.size > 1) throw new CommandFailure(CROSS_DATABASE);
  const isReadOnly = queued.every(({ command }) => !command.flags.includes("write"));
  const stored =
    only === undefined
      ? []
      : await runIsolated(session, { bucket: only, keys, commands, watched, sources, isReadOnly });
  if (stored === null) return null;
  const replies: RespReply[] = [];
  for (const [at, each] of prepared.entries()) {
    if (each === undefined && isSliceOver()) await nextSlice();
    if (each === undefined) replies.push(await replyOf(session, queued[at]!).catch(toErrorReply));
    else replies.push(typeof each === "number" ? stored[each]! : each[0]);
  }
  return replies;
}

async function replyOf(session: RedisSession, invocation: Queued): Promise<RespReply> {
  return session.keyspace.resolve(session.run(invocation));
}

function* watch(session: RedisSession, args: CommandArgs): Task<RespReply> {
  if (session.transaction !== undefined) {
    throw new CommandFailure("ERR WATCH inside MULTI is not allowed");
  }
  const keys = [...new Set(args.slice(1).map((arg) => redisKey(session.bucket, arg)))];
  if (session.watched.size + keys.length > WATCHED_MAX) {
    throw new CommandFailure(
      `ERR a connection can watch at most ${WATCHED_MAX} keys; run UNWATCH or watch fewer keys`,
    );
  }
  const hashes = yield* watchVersions(session, keys);
  for (const [index, key] of keys.entries()) {
    if (!session.watched.has(key)) session.watched.set(key, hashes[index]!);
  }
  return OK;
}
