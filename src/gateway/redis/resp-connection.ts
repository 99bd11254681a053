/**
 * One Redis client connection. Commands start in the order received, and replies are sent in the
 * same order.
 *
 *     reader ─▶ known, allowed? ─▶ queued for EXEC
 *                     └──────────▶ run ─▶ place in the reply queue ─▶ one socket write per tick
 *
 * The commands that start together are sent as runs (`session/runs.ts`), which keep their order.
 * `session/command-order.ts` decides which commands must wait for earlier ones.
 *
 * Commands that cannot start yet stay in the receive buffer. When that buffer is full, the
 * connection stops reading, and TCP backpressure slows the client. All buffers count toward the
 * node's `BufferBudget`. Commands start only within the time slice, under the share of their
 * session.
 */
import type { Socket } from "node:net";
import { GrammeError } from "../../client/request/gramme-error.ts";
import { slotOf } from "../../core/model/ring/slot.ts";
import { formatAddress } from "../../net/tcp/address.ts";
import type { GatewayHost } from "./session/keyspace.ts";
import { retainable } from "../../core/base/bytes.ts";
import {
  type SocketEnv,
  type SocketHandler,
  BatchingSocket,
} from "../../net/tcp/batching-socket.ts";
import type { TickTask } from "../../net/tcp/tick.ts";
import { endWork } from "../../net/time-slice.ts";
import type { ServerLimits } from "../../server/config/server-limits.ts";
import type { GatewayCommand } from "./commands/command.ts";
import { enqueue } from "./commands/transactions.ts";
import { type ReplySink, ReplyQueue } from "./reply-queue.ts";
import { toErrorReply } from "./resp/redis-error.ts";
import { ARG_OVERHEAD_BYTES, type CommandLimits, CommandReader } from "./resp/command-reader.ts";
import { writeReply } from "./resp/reply-writer.ts";
import { ErrorReply, type RespReply, PushReply } from "../../core/commands/reply.ts";
import {
  type Invocation,
  commandKeys,
  type CommandResult,
  StoreCall,
} from "./session/command-spec.ts";
import { CommandOrder } from "./session/command-order.ts";
import { redisKey } from "./session/redis-key.ts";
import type { RedisSession } from "./session/session.ts";
import type { BufferAccount, BufferBudget } from "../../server/runtime/buffer-budget.ts";

/** Receives the events of a `CommandSocket`. */
interface CommandHandler extends SocketHandler {
  /** Called when data has arrived, so the reader may have complete commands. */
  onCommands(): void;
}

/** A socket that feeds incoming bytes to a `CommandReader` and batches outgoing writes. */
class CommandSocket extends BatchingSocket<CommandHandler> {
  readonly reader: CommandReader;

  constructor(
    socket: Socket,
    handler: CommandHandler,
    socketEnv: SocketEnv,
    limits: CommandLimits,
  ) {
    super(socket, handler, socketEnv);
    this.reader = new CommandReader(limits);
  }

  protected onData(chunk: Uint8Array): void {
    this.reader.push(chunk);
    this.handler.onCommands();
  }
}

/** Tighter limits that apply until the client authenticates. */
const UNAUTHENTICATED_LIMITS: CommandLimits = {
  argsMax: 10,
  argBytesMax: 16 * 1024,
  commandBytesMax: 64 * 1024,
};
/** A connection is closed if it continues after this much input without credentials. */
const UNAUTHENTICATED_COMMANDS_MAX = 16;
const UNAUTHENTICATED_BYTES_MAX = 8 * 1024;
/** This many of the commands `GET` and `SET` may follow one reading of the clock. */
const COMMANDS_PER_CHECK = 16;
/** Reading pauses when this many received bytes are unparsed. It is the size of one socket read. */
const WAITING_BYTES_MAX = 64 * 1024;
/** More input is parsed at once, so that it counts toward the budget before the next read. */
const DEFERRED_BYTES_MAX = 1_024;
/** The approximate memory for one subscription or watched key with a long name. */
const NAME_BYTES = 512;
const TOO_MANY_CLIENTS = new ErrorReply("ERR max number of clients reached");
const SUBSCRIBE_MODE_COMMANDS = /^(?:.*subscribe|ping|quit|reset)$/;
const SUBSCRIBE_MODE_ERROR = new ErrorReply(
  "ERR only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
);
/** The commands that do not depend on the settings of any bucket. `AUTH` can select one. */
const STARTUP_COMMANDS = /^(?:ping|info|quit|client\|.*)$/;
const STARTUP_POLL_MS = 20;
const NO_REPLY = new PushReply([]);
const NO_AUTH = new ErrorReply("NOAUTH Authentication required.");
const NO_MORE_ATTEMPTS = new ErrorReply(
  "NOAUTH Authentication required. The connection has sent too much without it; connect again, " +
    "and start with AUTH and a valid token.",
);

export interface RespConnectionDeps {
  readonly socketEnv: SocketEnv;
  readonly limits: ServerLimits;
  readonly commandLimits: CommandLimits;
  readonly buffers: BufferBudget;
  /** Called once, when the client has authenticated. Returns false if there are too many. */
  readonly admit: () => boolean;
  readonly onClosed: (session: RedisSession) => void;
}

export class RespConnection implements CommandHandler, ReplySink, TickTask {
  readonly #session: RedisSession;
  readonly #deps: RespConnectionDeps;
  readonly #socket: CommandSocket;
  readonly #replies: ReplyQueue;
  readonly #order: CommandOrder;
  /** The next command, if it is waiting for in-flight commands to finish. */
  #waiting: Invocation<GatewayCommand> | undefined = undefined;
  readonly #account: BufferAccount;
  /** The size of the replies that commands are still building. */
  #partialBytes = 0;
  /** The size of the arguments of `#waiting`. */
  #waitingBytes = 0;
  /** The scripts with an unknown outcome that are in `#onScriptFailed`. */
  #unknownScripts = 0;
  readonly #isSocketWritable: () => boolean;
  /** Whether `session.afterReply` is running. */
  #isSettling = false;
  /** Set while the next command waits for the node to learn the layout or the time. */
  #startupTimer: NodeJS.Timeout | undefined = undefined;
  #isBlocked = false;
  #isAdmitted = false;
  #isServing = false;
  #isPaused = false;
  #isFlushDue = false;
  #isServeDue = false;
  /** The clock is read once for all commands that start together. */
  #servedAt: number | undefined = undefined;
  /** The commands that may start without a check of the slice. Undefined before the first check. */
  #uncheckedCommands: number | undefined = undefined;
  #isWaitingForSlice = false;
  /** The input that was parsed since the connection last had credentials. */
  #unauthenticatedCommands = 0;
  #unauthenticatedBytes = 0;

  constructor(socket: Socket, session: RedisSession, deps: RespConnectionDeps) {
    this.#session = session;
    this.#deps = deps;
    this.#socket = new CommandSocket(socket, this, deps.socketEnv, UNAUTHENTICATED_LIMITS);
    this.#replies = new ReplyQueue(session, this);
    this.#order = new CommandOrder(session.runs);
    this.#account = deps.buffers.open((reason) => this.destroy(reason));
    session.holdBytes = (bytes) => {
      this.#partialBytes += bytes;
      this.#updateAccount();
      return !this.#account.isClosed;
    };
    session.setBlocked = (isBlocked) => {
      this.#isBlocked = isBlocked;
      this.#updatePause();
    };
    this.#isSocketWritable = () => socket.writable;
    socket.once("end", () => {
      session.isInputEnded = true;
      session.server.blocked.unblock(session);
      this.#endWhenDone();
    });
  }

  /** Commands of all connections start together, after the system calls that read them. */
  onCommands(): void {
    if (this.#socket.reader.bufferedBytes > DEFERRED_BYTES_MAX) return this.#serve();
    if (this.#isServeDue) return;
    this.#isServeDue = true;
    this.#deps.socketEnv.tick.addInput(this.#onInput);
  }

  readonly #onInput = (): void => {
    this.#isServeDue = false;
    this.#serve();
  };

  readonly #onSlice = (): void => {
    this.#isWaitingForSlice = false;
    this.#serve();
  };

  onWritten(): void {
    this.#replies.flush();
    this.#serve();
  }

  get isWritable(): boolean {
    return this.#socket.outboundBytes < this.#deps.limits.clientOutboundBytesMax;
  }

  writeReply(reply: RespReply): void {
    this.#socket.uncork();
    if (this.#socket.isOpen) writeReply(this.#socket.writer, reply, this.#session.protocol);
  }

  flushLater(): void {
    if (this.#isFlushDue) return;
    this.#isFlushDue = true;
    const { tick } = this.#deps.socketEnv;
    // A flush starts more commands. If they complete at once, the tick would otherwise never end.
    if (tick.isRunningTasks) tick.addInput(() => tick.add(this));
    else tick.add(this);
  }

  onTickEnd(): void {
    this.#isFlushDue = false;
    this.#replies.flush();
  }

  onDequeued(): void {
    this.#socket.uncork();
    this.#serve();
  }

  onHeld(): void {
    this.#updateAccount();
  }

  onClose(): void {
    clearInterval(this.#startupTimer);
    this.#account.close();
    this.#session.isClosing = true;
    this.#session.server.blocked.unblock(this.#session);
    this.#settle();
    this.#session.runs.cancelPrograms();
    this.#deps.onClosed(this.#session);
  }

  /**
   * Sends pub/sub messages. Pausing reads cannot slow them down, so a subscriber that falls behind
   * is disconnected. A message must not overtake the confirmation of its subscription.
   */
  push(pushes: PushReply): void {
    const isHeld = this.#replies.length > 0 && this.#session.lastCommand.endsWith("subscribe");
    if (!this.isWritable) this.destroy("the subscriber is not reading its messages");
    else if (isHeld) this.#replies.add(false).resolve(pushes);
    else this.writeReply(pushes);
    this.#updateAccount();
  }

  /** Stops accepting commands, sends the pending replies, and then closes. */
  drain(): void {
    this.#session.isClosing = true;
    this.#session.server.blocked.unblock(this.#session);
    this.#endWhenDone();
  }

  /**
   * Switches to the bucket that holds the selected database now. A command or transaction must not
   * span two buckets, so a connection that is in one is closed instead, and its client reconnects.
   */
  followDatabase(): void {
    const session = this.#session;
    const { database, transaction, watched, afterReply } = session;
    if (database === undefined || session.bucketOf(database) === session.bucket) return;
    const isInCommand = this.#replies.length > 0 || afterReply !== undefined;
    if (isInCommand || transaction !== undefined || watched.size > 0) this.drain();
    else session.select(database);
  }

  destroy(reason: string): void {
    this.#socket.destroy(reason);
  }

  #updateAccount(): void {
    const { outboundBytes, reader } = this.#socket;
    const { transaction, subscriptions, watched } = this.#session;
    const subscribed = subscriptions[""].size + subscriptions.p.size + subscriptions.s.size;
    const sessionBytes = (transaction?.bytes ?? 0) + (subscribed + watched.size) * NAME_BYTES;
    const waitingBytes = this.#waiting === undefined ? 0 : this.#waitingBytes;
    const commandBytes = reader.bufferedBytes + waitingBytes + this.#replies.heldBytes;
    this.#account.set(outboundBytes + commandBytes + this.#partialBytes + sessionBytes);
  }

  /**
   * Without tokens, a connection counts as authenticated from its first byte, because its first
   * command may be larger than an unauthenticated client is allowed to send.
   */
  #admit(): boolean {
    this.#isAdmitted = this.#deps.admit();
    if (this.#isAdmitted) return true;
    this.#session.server.stats.rejectedConnections++;
    this.#session.isClosing = true;
    this.#enqueueReply(TOO_MANY_CLIENTS);
    return false;
  }

  #serve(): void {
    // A command that completes synchronously re-enters this method through `onDequeued`.
    if (this.#isServing) return;
    const { runs } = this.#session;
    this.#isServing = runs.isCorked = true;
    while (this.#startNext()) continue;
    this.#isServing = runs.isCorked = false;
    runs.flush();
    if (this.#uncheckedCommands !== undefined) endWork();
    this.#servedAt = this.#uncheckedCommands = undefined;
    this.#updateAccount();
    this.#endWhenDone();
    this.#updatePause();
  }

  /** A blocked client is never paused, because a paused socket does not report a disconnect. */
  #updatePause(): void {
    const isWaiting = !this.#isBlocked && this.#socket.reader.waitingBytes >= WAITING_BYTES_MAX;
    if (isWaiting === this.#isPaused) return;
    this.#isPaused = isWaiting;
    if (isWaiting) this.#socket.pause();
    else this.#socket.resume();
  }

  /** Starts the next command. Returns false if none can start now. */
  #startNext(): boolean {
    if (this.#session.isClosing || !this.#socket.isOpen || this.#isFull()) return false;
    if (this.#session.afterReply !== undefined) return false;
    if (!this.#isAdmitted && this.#session.user !== undefined && !this.#admit()) return false;
    if (!this.#hasTime()) return false;
    const next = this.#waiting ?? this.#readWithinLimits();
    if (next === undefined) return false;
    if (next instanceof ErrorReply) {
      this.#enqueueReply(next);
      return true;
    }
    if (this.#waitsForStartup(next) || !this.#order.tryStart(next, this.#replies.length === 0)) {
      if (this.#waiting === undefined) this.#waitingBytes = bytesOfArgs(next);
      this.#waiting = next;
      return false;
    }
    this.#waiting = undefined;
    const { runs } = this.#session;
    const loadedBefore = runs.loadedBytes;
    this.#start(next);
    const { name } = next.command;
    if (name !== "get" && name !== "set") this.#uncheckedCommands = 0;
    this.#replies.chargeLast(bytesOfArgs(next), runs.loadedBytes - loadedBefore);
    // The command may have been `AUTH`, and the client may now stay idle.
    return this.#isAdmitted || this.#session.user === undefined || this.#admit();
  }

  /** Returns false if the connection has input, but has to wait for a later slice. */
  #hasTime(): boolean {
    if (this.#waiting === undefined && this.#socket.reader.waitingBytes === 0) return true;
    if (this.#isWaitingForSlice) return false;
    if (this.#uncheckedCommands !== undefined && --this.#uncheckedCommands > 0) return true;
    this.#uncheckedCommands = COMMANDS_PER_CHECK;
    const { share } = this.#session;
    if (share.tryStart()) return true;
    this.#isWaitingForSlice = true;
    share.wait(this.#onSlice);
    return false;
  }

  #isFull(): boolean {
    const { length, heldBytes, expectedBytes } = this.#replies;
    const bytes = this.#socket.outboundBytes + heldBytes + expectedBytes;
    if (bytes >= this.#account.budget.windowBytes || !this.isWritable) return true;
    if (length === 0) return false;
    // One run of each connection may wait in the node's gate. The rest wait in their buffers.
    const isBusy = this.#session.server.host.pipelineCapacity <= length;
    return isBusy || length >= this.#deps.limits.clientInFlightMax;
  }

  /** Like `#readNext`, but ends a connection that has sent too much without credentials. */
  #readWithinLimits(): Invocation<GatewayCommand> | ErrorReply | undefined {
    if (this.#session.user !== undefined) {
      this.#unauthenticatedCommands = this.#unauthenticatedBytes = 0;
      return this.#readNext();
    }
    const { reader } = this.#socket;
    const { waitingBytes } = reader;
    const isExhausted =
      this.#unauthenticatedCommands >= UNAUTHENTICATED_COMMANDS_MAX ||
      this.#unauthenticatedBytes > UNAUTHENTICATED_BYTES_MAX;
    if (isExhausted && waitingBytes > 0) {
      this.#session.isClosing = true;
      return NO_MORE_ATTEMPTS;
    }
    const next = this.#readNext();
    this.#unauthenticatedBytes += waitingBytes - reader.waitingBytes;
    if (next !== undefined) this.#unauthenticatedCommands++;
    return next;
  }

  /** Parses the next command. Returns an error reply for malformed input or an invalid command. */
  #readNext(): Invocation<GatewayCommand> | ErrorReply | undefined {
    const session = this.#session;
    const { reader } = this.#socket;
    reader.limits = session.user === undefined ? UNAUTHENTICATED_LIMITS : this.#deps.commandLimits;
    const args = reader.next();
    if (args === undefined) {
      if (reader.problem === undefined) return undefined;
      session.isClosing = true;
      return new ErrorReply(`ERR Protocol error: ${reader.problem}`);
    }
    const command = session.server.commands.find(args);
    if (!(command instanceof ErrorReply)) {
      // The account counts the arguments of a waiting command, and not the chunks around them.
      const mayWait = session.transaction !== undefined || command.flags.includes("blocking");
      return { command, args: mayWait ? args.map(retainable) : args };
    }
    if (session.transaction !== undefined) session.transaction.isAborted = true;
    return command;
  }

  /**
   * A command that waits too long also ends its connection. The commands after a refused `SELECT`
   * or `MULTI` would otherwise run in the wrong database, or outside of their transaction.
   */
  #waitsForStartup({ command }: Invocation<GatewayCommand>): boolean {
    const { host } = this.#session.server;
    if (waitReasonOf(host) === undefined || STARTUP_COMMANDS.test(command.name)) return false;
    const endsAt = performance.now() + host.requestTimeoutMs;
    this.#startupTimer ??= setInterval(() => {
      const reason = waitReasonOf(host);
      if (reason !== undefined && performance.now() < endsAt) return;
      clearInterval(this.#startupTimer);
      this.#startupTimer = undefined;
      if (reason === undefined) return this.#deps.socketEnv.tick.addInput(this.#onInput);
      this.#enqueueReply(new ErrorReply(`LOADING ${reason}; connect again, or use another node`));
      this.drain();
    }, STARTUP_POLL_MS);
    return true;
  }

  #start(invocation: Invocation<GatewayCommand>): void {
    const session = this.#session;
    const { command } = invocation;
    const isAlone = this.#replies.length === 0;
    session.server.stats.commandCount++;
    session.lastCommand = session.runningCommand = command.name;
    session.lastCommandAt = this.#servedAt ??= performance.now();
    try {
      const result = this.#run(invocation);
      // The replies to `MULTI` and to the queued commands share a system call with that of `EXEC`.
      const isBlock = command.name === "exec";
      if (isBlock && this.isWritable) this.#socket.cork();
      // In a Dynamo bucket, any failure of a coordinator leaves outcomes unknown. The client gets
      // the error there, because many clients repeat their commands after a lost connection.
      const isProgram =
        (isBlock || command.isScript) && result instanceof Promise && session.isLinearizable;
      const onFailed = isBlock ? this.#onBlockFailed : this.#onScriptFailed;
      if (result instanceof Promise) this.#order.onPending(command);
      this.#enqueueReply(isProgram ? result.catch(onFailed) : result, command);
    } catch (error) {
      this.#enqueueReply(toErrorReply(error), command);
    }
    if (!isAlone) session.runningCommand = undefined;
  }

  /**
   * Libraries take an error reply to mean that a script had no effect, and some then fall back to
   * commands that are not atomic. They handle a lost connection correctly. The connection stays
   * open if that would lose the reply of another command that has run, because a client may send
   * that command again.
   */
  readonly #onScriptFailed = async (error: unknown): Promise<never> => {
    if (!GrammeError.is(error, "OUTCOME_UNKNOWN")) throw error;
    const { runs } = this.#session;
    this.#unknownScripts++;
    // The other scripts of its run fail in the meantime.
    await new Promise((resolve) => process.nextTick(resolve));
    const expendable = this.#unknownScripts-- + runs.waitingPrograms;
    // Rule R18: Each open reply is that of a script with an unknown outcome, or of an unsent one.
    if (this.#replies.length === expendable && this.#socket.outboundBytes === 0) {
      runs.cancelPrograms();
      this.destroy("the outcome of a script is unknown");
    }
    throw error;
  };

  /**
   * A block with an unknown outcome ends the connection too, because an error reply to `EXEC` stops
   * the workers of Celery and RQ. No other command is in flight, so no reply is lost.
   */
  readonly #onBlockFailed = (error: unknown): RespReply => {
    if (!GrammeError.is(error, "OUTCOME_UNKNOWN")) throw error;
    this.#session.isClosing = true;
    return NO_REPLY;
  };

  #run(invocation: Invocation<GatewayCommand>): CommandResult {
    const session = this.#session;
    const { name, flags, runBlocking } = invocation.command;
    if (session.user === undefined && !flags.includes("no_auth")) {
      session.server.tokens?.recordFailedLogin(session.client, "");
      return NO_AUTH;
    }
    if (session.isSubscribeMode && !SUBSCRIBE_MODE_COMMANDS.test(name)) return SUBSCRIBE_MODE_ERROR;
    const { transaction } = session;
    if (transaction !== undefined && !flags.includes("no_multi")) {
      return enqueue(session, transaction, invocation);
    }
    if (flags.includes("admin")) session.assertAllowed("admin", "");
    return movedRedirect(session, invocation) ?? session.run(invocation, runBlocking);
  }

  /** Reserves the reply's place in the queue. */
  #enqueueReply(result: CommandResult, command?: GatewayCommand): void {
    const session = this.#session;
    const isSuppressed = !session.shouldReply();
    if (result instanceof StoreCall) {
      const receiver = this.#replies.add(isSuppressed, command, result);
      if (!session.keyspace.start(result.request, receiver)) this.#order.onLocked();
      return;
    }
    const queued = this.#replies.add(isSuppressed, command);
    if (!(result instanceof Promise)) return queued.resolve(result);
    result.then(
      (reply) => queued.resolve(reply),
      (error: unknown) => queued.reject(error),
    );
  }

  /** Runs `afterReply`, once the reply is written or can no longer be. */
  #settle(): void {
    const session = this.#session;
    if (session.afterReply === undefined || this.#isSettling) return;
    this.#isSettling = true;
    void session.afterReply(this.#isSocketWritable()).then(() => {
      session.afterReply = undefined;
      this.#isSettling = false;
      this.#serve();
    });
  }

  #endWhenDone(): void {
    if (this.#replies.length > 0) return;
    // Flush first, because `end` gives the client only one second to read the remaining data.
    if (this.#socket.outboundBytes > 0) return;
    if (this.#session.afterReply !== undefined) return this.#settle();
    const hasMore = this.#waiting !== undefined || this.#socket.reader.waitingBytes > 0;
    if (this.#session.isClosing || (this.#session.isInputEnded && !hasMore)) {
      if (this.#session.user === undefined) this.#socket.refuse();
      else this.#socket.end("the client connection ended");
    }
  }
}

function bytesOfArgs({ args }: Invocation): number {
  let bytes = 0;
  for (const arg of args) bytes += arg.length + ARG_OVERHEAD_BYTES;
  return bytes;
}

/**
 * The minimum time between `MOVED` redirects on one connection.
 *
 * Every node serves every key, so a redirect is never required. However, a cluster-aware client
 * with a stale slot map keeps paying for an extra hop, and few clients refresh the map until they
 * receive `MOVED`. Redirects are occasional and name only a node that recently reported its status,
 * so that clients are not sent to a dead node or bounced between nodes.
 */

const REDIRECT_INTERVAL_MS = 1_000;

function movedRedirect(session: RedisSession, invocation: Invocation): ErrorReply | undefined {
  const { slots } = session.server;
  if (slots === undefined || performance.now() - session.redirectedAt < REDIRECT_INTERVAL_MS) {
    return undefined;
  }
  const [key] = commandKeys(invocation);
  if (key === undefined || !session.isSharded) return undefined;
  const slot = slotOf(redisKey(session.bucket, key));
  const target = slots.redirectTarget(slot);
  if (target === undefined) return undefined;
  session.redirectedAt = performance.now();
  return new ErrorReply(`MOVED ${slot} ${formatAddress(target)}`);
}

function waitReasonOf({ node, subsystems }: GatewayHost): string | undefined {
  return node.layoutWaitReason ?? subsystems.clocks.waitReason;
}
