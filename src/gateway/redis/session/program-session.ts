/**
 * Runs programs against the view of one transaction. Every step is answered at once, so a
 * command needs no promise, unless it is so long that it lets other work run.
 *
 * As in Redis, a command that fails does not undo earlier ones. A program that exceeds a limit or
 * leaves its slot or bucket, and a block with a refused command, are aborted and write nothing.
 */
import { GrammeError, toGrammeError } from "../../../client/request/gramme-error.ts";
import { bytesToBinary } from "../../../core/base/utf8.ts";
import { bucketOf, type Key } from "../../../core/model/keys/key.ts";
import { slotOf } from "../../../core/model/ring/slot.ts";
import type { Failed, ReplyOutcome } from "../../../core/protocol/outcomes.ts";
import {
  type CallProgress,
  abortsProgram,
  type ListedKeys,
  type ListQuery,
} from "../../../core/protocol/transaction.ts";
import type { PubSubMessage } from "../../../core/wire/pubsub-codec.ts";
import { accessOf } from "../../../net/auth/token-access.ts";
import { allows, type Permission, requiredPermissions } from "../../../net/auth/grant.ts";
import type { ProgramStore } from "../../../server/runtime/program-runner.ts";
import { loadLuaEngine, type LuaEngine, type ScriptHost } from "../lua/lua-engine.ts";
import { isSliceOver, nextSlice } from "../../../net/time-slice.ts";
import type { CommandArgs } from "../resp/command-reader.ts";
import { CommandFailure } from "../../../core/commands/command-failure.ts";
import { toErrorReply } from "../resp/redis-error.ts";
import {
  ErrorReply,
  replyBytes,
  type RespReply,
  StatusReply,
} from "../../../core/commands/reply.ts";
import { encodeInSteps } from "../resp/encode-in-steps.ts";
import { ReplySize } from "../resp/reply-size.ts";
import type { RespVersion } from "../resp/reply-writer.ts";
import { commandKeys, type CommandSpec, type Invocation, startedResult } from "./command-spec.ts";
import {
  isDataCommand,
  isListingCommand,
  type IsolatedListing,
  type ListingSession,
  type TransactionSession,
} from "./data-session.ts";
import type { Keyspace } from "./keyspace.ts";
import type { Program, ProgramBatch, ProgramBatchResult, ProgramResult } from "./program.ts";
import { channelName, CHANNELS, countReceivers, messageItem } from "./pubsub.ts";
import { redisKey } from "./redis-key.ts";
import { isUnchanged, watchVersions } from "./watch-version.ts";
import { pause, runTask, type Task } from "../tasks/task.ts";
import { TimeLimit, TimeLimitError, TOO_SLOW } from "../tasks/time-limit.ts";
import {
  callOf,
  type Command,
  type EventClass,
  type CommandCall,
} from "../../../core/commands/command.ts";
import { commandRequest } from "../../../core/protocol/requests.ts";
import { keyEventItem } from "../../../server/admin/pubsub-buffer.ts";

/** After this time, a batch commits, and leaves its remaining programs to the next one. */
const BATCH_MS_MAX = 100;
const PONG = new StatusReply("PONG");
const NOT_ALLOWED = new ErrorReply("ERR This Redis command is not allowed from script");
const TOO_MANY_MESSAGES =
  "ERR the messages of the script exceed request.valueBytesMax; nothing was written or published";
export const CROSS_SLOT: string =
  "CROSSSLOT Keys in request don't hash to the same slot. This bucket is sharded, so give the " +
  "keys of a script or block a common hash tag, as in {user:7}:name, or use a grouped bucket; " +
  "nothing was written";
export const CROSS_DATABASE =
  "CROSSSLOT A script or block can use the keys of only one database; nothing was written";
const SHARDED_LISTING =
  "CROSSSLOT A script or block can use KEYS, SCAN and DBSIZE only in a grouped bucket. This " +
  "bucket is sharded, so send the command on its own; nothing was written";
const TOO_MANY_STEPS = "ERR the command takes too many steps for a transaction";

export interface CommandFinder {
  find(args: CommandArgs): CommandSpec | ErrorReply;
}

/** Whether a program wrote nothing because it does not fit in a transaction. */
export function exceedsTransaction(error: unknown): boolean {
  if (error instanceof CommandFailure) {
    return [TOO_MANY_STEPS, TOO_SLOW, CROSS_DATABASE, CROSS_SLOT].some((text) =>
      error.message.startsWith(text),
    );
  }
  return GrammeError.is(error, "VALUE_TOO_LARGE");
}

/** Whether an error reply has the text of `noPermission`, which `EXEC` and scripts may wrap. */
export function isNoPermission(text: string): boolean {
  return text.includes("NOPERM the token does not have ");
}

export function noPermission(permission: Permission): string {
  return (
    `NOPERM the token does not have ${permission} permission for this key or channel; use a ` +
    "token whose --allow grants cover it"
  );
}

/** Ends a run. Its reason is a failure of the store, or the text of an error reply. */
class Aborted extends CommandFailure {
  readonly reason: Failed | string;

  constructor(reason: Failed | string) {
    super(typeof reason === "string" ? reason : `ERR ${reason.detail}`);
    this.reason = reason;
  }
}

export async function runPrograms(
  commands: CommandFinder,
  { key, programs, sources, limitMs }: ProgramBatch,
  store: ProgramStore,
): Promise<ProgramBatchResult | Failed> {
  const slot = store.catalogue.isSharded(bucketOf(key)) ? slotOf(key) : undefined;
  const calls: Call[][] = [];
  for (const program of programs) {
    const own: Call[] = [];
    for (const args of program.commands) {
      if (own.push(invocationOf(commands, args)) % 256 === 0 && isSliceOver()) await nextSlice();
    }
    calls.push(own);
  }
  const hasScripts = calls.some((some) => some.some(({ sha }) => sha !== undefined));
  const lua = hasScripts ? await loadLuaEngine() : undefined;
  const limit = new TimeLimit(limitMs, store.isStopped);
  try {
    for (const [sha, source] of hasScripts ? sources : []) {
      await lua!.compile(sha, source, limit, programs[0]!.token);
    }
    const isMissing = ({ sha }: Call): boolean => sha !== undefined && !lua!.has(sha);
    if (calls.some((some) => some.some(isMissing))) return { status: "needs-sources" };
    const results: ProgramResult[] = [];
    const endsAt = performance.now() + BATCH_MS_MAX;
    for (const program of programs) {
      const session = new ProgramSession(commands, program, slot, store, lua, limit);
      results.push(await session.run(calls[results.length]!));
      if (performance.now() > endsAt) break;
    }
    return { status: "done", results };
  } catch (error) {
    if (error instanceof Aborted && typeof error.reason !== "string") return error.reason;
    if (error instanceof TimeLimitError && limitMs === 0) return { status: "needs-time" };
    if (!(error instanceof CommandFailure)) throw error;
    return { status: "aborted", error: error.message };
  }
}

interface Call extends Invocation {
  /** The digest, if the command is a script. */
  readonly sha: string | undefined;
}

function invocationOf(commands: CommandFinder, args: CommandArgs): Call {
  const command = commands.find(args);
  if (command instanceof ErrorReply) throw new CommandFailure(command.text);
  return { command, args, sha: command.isScript && bytesToBinary(args[1]!) };
}

class ProgramSession implements TransactionSession, ListingSession, Keyspace {
  readonly bucket: string;
  readonly keyspace: Keyspace = this;
  readonly valueBytesMax: number;
  /** The protocol of the running command. A script chooses its own. */
  protocol: RespVersion;
  isInScript = false;
  readonly #commands: CommandFinder;
  readonly #program: Program;
  /** Undefined in a grouped bucket. */
  readonly #slot: number | undefined;
  readonly #store: ProgramStore;
  readonly #lua: LuaEngine | undefined;
  readonly #messages: PubSubMessage[] = [];
  /** Both are set only in a grouped bucket. */
  #firstKey: Key | undefined = undefined;
  #hasSeveralSlots = false;
  #publishedBytes = 0;
  #steps = 0;
  /** Whether the caller may write all keys that the running command lists. */
  #mayWriteListed = false;
  readonly #writtenKeys: Set<Key> = new Set();
  readonly #limit: TimeLimit;
  /** A command may catch the exception, so it is kept here too. */
  #aborted: CommandFailure | undefined = undefined;

  constructor(
    commands: CommandFinder,
    program: Program,
    slot: number | undefined,
    store: ProgramStore,
    lua: LuaEngine | undefined,
    limit: TimeLimit,
  ) {
    this.bucket = program.bucket;
    this.protocol = program.protocol;
    this.valueBytesMax = store.valueBytesMax;
    this.#commands = commands;
    this.#program = program;
    this.#slot = slot;
    this.#store = store;
    this.#lua = lua;
    this.#limit = limit;
  }

  get partitionCount(): number {
    return this.#store.partitionCount;
  }

  wallMs(): number {
    return this.#store.wallMs();
  }

  async run(calls: readonly Call[]): Promise<ProgramResult> {
    const { watched, protocol } = this.#program;
    if (watched.length > 0) {
      const keys = watched.map(([key]) => key);
      const versions = await runTask(watchVersions(this, keys));
      const isSame = watched.every(([, version], at) => isUnchanged(version, versions[at]!));
      if (!isSame) return { replies: null, messages: [], writtenKeys: [] };
    }
    const replies: RespReply[] = [];
    const size = new ReplySize((bytes) => {
      const failure = this.#store.hold(bytes);
      if (failure !== undefined) this.#abort(failure);
    });
    for (const call of calls) {
      // A script need not take a step.
      if (replies.length > 0) this.#checkTime();
      for (let wait; (wait = isSliceOver() ? nextSlice() : this.#store.whenRoom());) await wait;
      this.protocol = protocol;
      this.isInScript = call.sha !== undefined;
      let reply = call.sha === undefined ? this.#call(call) : this.#eval(call.sha, call);
      if (reply instanceof Promise) reply = await reply;
      if (call.sha !== undefined) reply = runTask(encodeInSteps(reply, protocol));
      replies.push(size.add(reply instanceof Promise ? await reply : reply));
    }
    return { replies, messages: this.#messages, writtenKeys: [...this.#writtenKeys] };
  }

  bucketOf(database: number): string {
    return database === this.#program.database ? this.bucket : this.#abort(CROSS_DATABASE);
  }

  /** A step outside of the transaction's slot aborts it. */
  areTogether(): boolean {
    return true;
  }

  isolate(_args: CommandArgs, run: (transaction: TransactionSession) => RespReply): RespReply {
    return run(this);
  }

  tryIsolate(_args: CommandArgs, _keys: unknown, run: () => Task<RespReply>): Task<RespReply> {
    return run();
  }

  buildReply<Reply>(build: (size: ReplySize) => Task<Reply>): Task<Reply> {
    return build(new ReplySize());
  }

  notify(eventClass: EventClass, name: string, key: Key): void {
    if (this.#store.catalogue.notifies(eventClass)) this.#messages.push(keyEventItem(key, name));
  }

  answer<Input, Reply>(
    key: Key,
    command: Command<Input, Reply>,
    input: NoInfer<Input>,
    format: (reply: Reply) => RespReply,
  ): RespReply | Promise<RespReply> {
    const reply = runTask(this.#run(key, command, input));
    return reply instanceof Promise ? reply.then(format) : format(reply);
  }

  *send<Input, Reply>(
    key: Key,
    command: Command<Input, Reply>,
    input: NoInfer<Input>,
  ): Task<Reply> {
    const reply = yield* this.#run(key, command, input);
    if (isSliceOver()) yield nextSlice();
    return reply;
  }

  step<Input, Reply>(key: Key, command: Command<Input, Reply>, input: NoInfer<Input>): Reply {
    const call = callOf(command, input);
    let outcome = this.#startStep(key, call);
    while (outcome.kind === "paused") outcome = outcome.resume();
    return this.#endStep(key, call, outcome);
  }

  /** Like `step`, but a large command lets other work run between its slices. */
  *#run<Input, Reply>(
    key: Key,
    command: Command<Input, Reply>,
    input: NoInfer<Input>,
  ): Task<Reply> {
    const call = callOf(command, input);
    let outcome = this.#startStep(key, call);
    for (; outcome.kind === "paused"; outcome = outcome.resume()) yield* pause();
    return this.#endStep(key, call, outcome);
  }

  #startStep(key: Key, call: CommandCall): CallProgress<ReplyOutcome> {
    if (this.#aborted !== undefined) throw this.#aborted;
    const { grants, stepsMax } = this.#program;
    if (++this.#steps > stepsMax && stepsMax > 0) this.#abort(TOO_MANY_STEPS);
    if (grants !== undefined) {
      for (const each of requiredPermissions(accessOf(call))) this.#assertAllowed(each, key);
    }
    // A script that has not declared a key gets its slot from the first one that it uses.
    return this.#store.call(key, call, this.#isAllowed("write", key));
  }

  #endStep<Reply>(key: Key, call: CommandCall<Reply>, outcome: ReplyOutcome | Failed): Reply {
    if (outcome.kind === "failed" && abortsProgram(outcome)) this.#abort(outcome);
    if (!this.#hasSeveralSlots && key !== this.#firstKey) {
      const slot = this.#slot ?? slotOf((this.#firstKey ??= key));
      if (slotOf(key) !== slot) this.#useSeveralSlots(CROSS_SLOT);
    }
    this.#checkTime();
    if (outcome.kind === "failed") throw toGrammeError(outcome, commandRequest(key, call));
    if (call.command.effect !== "read") this.#writtenKeys.add(key);
    for (const event of outcome.events) this.#messages.push(keyEventItem(key, event));
    return outcome.reply as Reply;
  }

  list(query: ListQuery): ListedKeys {
    if (this.#aborted !== undefined) throw this.#aborted;
    const page = this.#store.list(query, this.#mayWriteListed);
    if ("kind" in page) this.#abort(page);
    this.#checkTime();
    return page;
  }

  #startListing(listing: IsolatedListing, args: CommandArgs): Task<RespReply> {
    const prefix = `${this.bucket}/${listing.prefixOf(args)}`;
    this.#assertAllowed("read", prefix);
    this.#mayWriteListed = this.#isAllowed("write", prefix);
    this.#useSeveralSlots(SHARDED_LISTING);
    return listing.run(this, args);
  }

  #useSeveralSlots(refusal: string): void {
    if (this.#slot !== undefined) this.#abort(refusal);
    if (!this.#hasSeveralSlots) this.#store.onSeveralSlots(`${this.bucket}/` as Key);
    this.#hasSeveralSlots = true;
  }

  #checkTime(): void {
    this.#aborted ??= this.#limit.check();
    if (this.#aborted !== undefined) throw this.#aborted;
  }

  #abort(reason: Failed | string): never {
    this.#aborted = new Aborted(reason);
    throw this.#aborted;
  }

  #isAllowed(permission: Permission, key: string): boolean {
    const { grants } = this.#program;
    return grants === undefined || allows(grants, permission, key);
  }

  #assertAllowed(permission: Permission, key: string): void {
    if (this.#isAllowed(permission, key)) return;
    // Only a script that runs on its own can go on after a refused command.
    const isAlone = this.isInScript && this.#program.commands.length === 1;
    throw isAlone
      ? new CommandFailure(noPermission(permission))
      : this.#abort(noPermission(permission));
  }

  #call({ command, args }: Invocation): RespReply | Promise<RespReply> {
    if (!isDataCommand(command) && !isListingCommand(command)) return NOT_ALLOWED;
    try {
      const result = startedResult(
        isDataCommand(command)
          ? command.run(this, args)
          : this.#startListing(command.listing, args),
      );
      if (!(result instanceof Promise)) return this.#unlessAborted(result);
      return result.then(
        (reply) => this.#unlessAborted(reply),
        (error: unknown) => this.#unlessAborted(toErrorReply(error)),
      );
    } catch (error) {
      return this.#unlessAborted(toErrorReply(error));
    }
  }

  #unlessAborted(reply: RespReply): RespReply {
    if (this.#aborted !== undefined) throw this.#aborted;
    return reply;
  }

  #eval(sha: string, call: Call): RespReply | Promise<RespReply> {
    const lua = this.#lua!;
    const { command, args } = call;
    const keys = commandKeys(call);
    const flags = lua.flagsOf(sha);
    const mayWrite =
      flags === undefined ? command.flags.includes("write") : !flags.includes("no-writes");
    if (mayWrite && !command.flags.includes("write")) {
      return new ErrorReply("ERR Can not execute a script with write flag using *_ro command.");
    }
    const host: ScriptHost = {
      call: (called, protocol) => {
        this.protocol = protocol;
        return this.#callFromScript(called, mayWrite);
      },
      isAllowed: (called) => this.#mayCall(called),
    };
    return lua.run(sha, keys, args.slice(3 + keys.length), host, this.#limit, this.#program.token);
  }

  /** The error texts are those of Redis. */
  #callFromScript(args: CommandArgs, mayWrite: boolean): RespReply | Promise<RespReply> {
    const command = this.#commands.find(args);
    if (command instanceof ErrorReply) {
      if (command.text.startsWith("ERR wrong number")) {
        return new ErrorReply("ERR Wrong number of args calling Redis command from script");
      }
      const isUnknown = command.text.startsWith("ERR unknown");
      return isUnknown ? new ErrorReply("ERR Unknown Redis command called from script") : command;
    }
    const { name, flags } = command;
    if (name === "ping") return args[1] ?? PONG;
    if (name === "publish" || name === "spublish") {
      return this.#publish(name === "publish" ? "" : "s", args);
    }
    if (!isDataCommand(command) && !isListingCommand(command)) return NOT_ALLOWED;
    if (flags.includes("write") && !mayWrite) {
      return new ErrorReply("ERR Write commands are not allowed from read-only scripts.");
    }
    return this.#call({ command, args });
  }

  /** The message is published after the commit. */
  #publish(kind: "" | "s", args: CommandArgs): RespReply {
    let channel: string;
    try {
      channel = channelName(args[1]!);
      this.#assertAllowed("write", CHANNELS + channel);
    } catch (error) {
      return this.#unlessAborted(toErrorReply(error));
    }
    this.#publishedBytes += replyBytes(args[1]!) + args[2]!.length;
    if (this.#publishedBytes > this.valueBytesMax) this.#abort(TOO_MANY_MESSAGES);
    this.#messages.push(messageItem(kind, channel, args[2]!));
    return countReceivers(this.#store.subscribers, kind, channel);
  }

  #mayCall(args: CommandArgs): boolean | undefined {
    const command = this.#commands.find(args);
    if (command instanceof ErrorReply) return undefined;
    if (command.name.endsWith("publish")) {
      return this.#isAllowed("write", CHANNELS + bytesToBinary(args[1]!));
    }
    if (isListingCommand(command)) {
      try {
        return this.#isAllowed("read", `${this.bucket}/${command.listing.prefixOf(args)}`);
      } catch {
        // Malformed options have no prefix.
        return this.#isAllowed("read", `${this.bucket}/`);
      }
    }
    if (!isDataCommand(command)) return command.name === "ping";
    const permission = command.flags.includes("write") ? "write" : "read";
    return commandKeys({ command, args }).every((key) => {
      return this.#isAllowed(permission, redisKey(this.bucket, key));
    });
  }
}
