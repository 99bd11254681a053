/**
 * A Redis client's connection: its commands are begun in their order, and answered in it.
 *
 *     reader ─▶ known, allowed? ─▶ kept for EXEC
 *                     └──────────▶ run ─▶ its place in the line of replies ─▶ one write a turn
 *
 * Commands that a client sends without waiting run side by side, as long as they concern different
 * keys. What cannot begin yet stays where it was received, and when too much waits there we stop
 * reading: TCP tells the client to wait (law 7).
 */
import type { Socket } from "node:net";
import { toFullKey } from "../../client/request/user-key.ts";
import { slotOf } from "../../core/model/ring/slot.ts";
import { formatAddress } from "../../net/tcp/address.ts";
import {
  type SocketEnv,
  type SocketHandler,
  BatchingSocket,
} from "../../net/tcp/batching-socket.ts";
import type { ServerLimits } from "../../server/config/server-limits.ts";
import type { RedisCommand } from "./commands/command.ts";
import { type ReplySink, ReplyQueue } from "./reply-queue.ts";
import { toErrorReply } from "./resp/redis-error.ts";
import { type CommandLimits, CommandReader } from "./resp/command-reader.ts";
import { writeReply } from "./resp/reply-writer.ts";
import { ErrorReply, type PushReply, type RespReply, StatusReply } from "./resp/reply.ts";
import {
  type Invocation,
  commandKeys,
  type CommandResult,
  StoreCall,
} from "./session/command-spec.ts";
import { InFlightKeys } from "./session/in-flight-keys.ts";
import { bucketOf } from "./session/keyspace.ts";
import type { RedisSession } from "./session/session.ts";

/**
 * A TCP connection of a Redis client: what arrives is cut into commands, what leaves is gathered
 * (`socket/turn-socket.ts`).
 */

interface CommandHandler extends SocketHandler {
  /** There may be whole commands to be read. */
  onCommands(): void;
}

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

/** Of somebody who has not said who he is. */
const UNAUTHENTICATED_LIMITS: CommandLimits = {
  argsMax: 10,
  argBytesMax: 16 * 1024,
  commandBytesMax: 64 * 1024,
};
/** Received and not begun: as much as one read of a socket brings. */
const WAITING_BYTES_MAX = 64 * 1024;
/** Unfinished commands of all connections together: a flood of them must not take all memory. */
const BUFFERED_BYTES_MAX = 512 * 1024 * 1024;
const BUFFER_FULL = new ErrorReply("OVERLOADED too many large commands arrive at once");
const QUEUED = new StatusReply("QUEUED");
const SUBSCRIBE_MODE_COMMANDS = /^(?:.*subscribe|ping|quit|reset)$/;
const SUBSCRIBE_MODE_ERROR = new ErrorReply(
  "ERR only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
);
const NO_AUTH = new ErrorReply("NOAUTH Authentication required.");

export interface RespConnectionDeps {
  readonly socketEnv: SocketEnv;
  readonly limits: ServerLimits;
  readonly commandLimits: CommandLimits;
  readonly onClosed: (session: RedisSession) => void;
}

export class RespConnection implements CommandHandler, ReplySink {
  readonly #session: RedisSession;
  readonly #deps: RespConnectionDeps;
  readonly #socket: CommandSocket;
  readonly #replies: ReplyQueue;
  readonly #inFlightKeys: InFlightKeys = new InFlightKeys();
  /** The command that cannot begin yet. */
  #waiting: Invocation<RedisCommand> | undefined = undefined;
  /** With strangers. */
  readonly #authTimer: NodeJS.Timeout | undefined = undefined;
  #bufferedBytes = 0;
  #isServing = false;
  #isPaused = false;

  constructor(socket: Socket, session: RedisSession, deps: RespConnectionDeps) {
    this.#session = session;
    this.#deps = deps;
    this.#socket = new CommandSocket(socket, this, deps.socketEnv, UNAUTHENTICATED_LIMITS);
    this.#replies = new ReplyQueue(session, this);
    if (session.user === undefined) this.#authTimer = this.#startAuthTimer();
    socket.once("end", () => {
      session.isInputEnded = true;
      this.#endWhenDone();
    });
  }

  onCommands(): void {
    this.#serve();
    this.#trackBufferedBytes(this.#socket.reader.bufferedBytes);
    const isSmall = this.#bufferedBytes <= WAITING_BYTES_MAX;
    if (isSmall || this.#session.server.bufferedBytes <= BUFFERED_BYTES_MAX) return;
    this.#enqueueReply(BUFFER_FULL);
    this.drain();
  }

  onWritten(): void {
    this.#replies.flush();
    this.#serve();
  }

  get isWritable(): boolean {
    return this.#socket.outboundBytes < this.#deps.limits.clientOutboundBytesMax;
  }

  writeReply(reply: RespReply): void {
    if (this.#socket.isOpen) writeReply(this.#socket.writer, reply, this.#session.protocol);
  }

  onDequeued(): void {
    this.#serve();
  }

  onClose(): void {
    clearTimeout(this.#authTimer);
    this.#trackBufferedBytes(0);
    this.#session.isClosing = true;
    this.#deps.onClosed(this.#session);
  }

  /** What nobody has asked for cannot be held back by reading less: who lags behind is let go. */
  push(pushes: PushReply): void {
    if (this.isWritable) this.writeReply(pushes);
    else this.destroy("it does not take its messages");
  }

  /** Takes nothing more, answers what is open, and closes. */
  drain(): void {
    this.#session.isClosing = true;
    this.#endWhenDone();
  }

  destroy(reason: string): void {
    this.#socket.destroy(reason);
  }

  #startAuthTimer(): NodeJS.Timeout {
    const tooLate = (): void => {
      if (this.#session.user === undefined) this.destroy("it does not say who it is");
    };
    return setTimeout(tooLate, this.#deps.limits.handshakeTimeoutMs);
  }

  #trackBufferedBytes(bytes: number): void {
    this.#session.server.bufferedBytes += bytes - this.#bufferedBytes;
    this.#bufferedBytes = bytes;
  }

  #serve(): void {
    // A command that is answered at once ends here again.
    if (this.#isServing) return;
    this.#isServing = true;
    while (this.#startNext()) continue;
    this.#isServing = false;
    this.#endWhenDone();
    const isWaiting = this.#socket.reader.waitingBytes >= WAITING_BYTES_MAX;
    if (isWaiting === this.#isPaused) return;
    this.#isPaused = isWaiting;
    if (isWaiting) this.#socket.pause();
    else this.#socket.resume();
  }

  /** False when there is nothing to begin now. */
  #startNext(): boolean {
    if (this.#session.isClosing || this.#isFull || !this.isWritable) return false;
    const next = this.#waiting ?? this.#readNext();
    if (next === undefined) return false;
    if (next instanceof ErrorReply) {
      this.#enqueueReply(next);
      return true;
    }
    if (!this.#canStart(next)) {
      this.#waiting = next;
      return false;
    }
    this.#waiting = undefined;
    this.#start(next);
    return true;
  }

  get #isFull(): boolean {
    const { length } = this.#replies;
    const isThrottled = length > 0 && this.#session.server.concurrencyLimit.isFull;
    return isThrottled || length >= this.#deps.limits.clientInFlightMax;
  }

  /** A failure in place of what is no command. */
  #readNext(): Invocation<RedisCommand> | ErrorReply | undefined {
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
    if (!(command instanceof ErrorReply)) return { command, args };
    if (session.transaction !== undefined) session.transaction.isAborted = true;
    return command;
  }

  #canStart(invocation: Invocation<RedisCommand>): boolean {
    if (this.#replies.length > 0) return this.#inFlightKeys.tryAdd(invocation);
    this.#inFlightKeys.start(invocation);
    return true;
  }

  #start(invocation: Invocation<RedisCommand>): void {
    const session = this.#session;
    session.server.commandCount++;
    session.lastCommand = invocation.command.name;
    session.lastCommandAt = performance.now();
    try {
      this.#enqueueReply(this.#run(invocation), invocation.command.flags.includes("blocking"));
    } catch (error) {
      this.#enqueueReply(toErrorReply(error));
    }
  }

  #run(invocation: Invocation<RedisCommand>): CommandResult {
    const session = this.#session;
    const { name, flags, run } = invocation.command;
    if (session.user === undefined && !flags.includes("no_auth")) return NO_AUTH;
    if (flags.includes("admin")) session.assertAllowed("admin", "");
    if (session.isSubscribeMode && !SUBSCRIBE_MODE_COMMANDS.test(name)) return SUBSCRIBE_MODE_ERROR;
    const { transaction } = session;
    if (transaction === undefined || flags.includes("no_multi")) {
      return movedRedirect(session, invocation) ?? run(session, invocation.args);
    }
    transaction.enqueue(invocation);
    return QUEUED;
  }

  /** How long a command takes that waits on purpose says nothing of the pace. */
  #enqueueReply(result: CommandResult, isBlocking = false): void {
    const isSuppressed = !this.#session.shouldReply();
    const isAsync = result instanceof StoreCall || result instanceof Promise;
    if (!isAsync) return this.#replies.add(isSuppressed).resolve(result);
    const { server, keyspace, lastCommandAt } = this.#session;
    if (!isBlocking) server.concurrencyLimit.onStarted();
    if (result instanceof StoreCall) {
      keyspace.start(result.request, this.#replies.add(isSuppressed, result, lastCommandAt));
      return;
    }
    const slot = this.#replies.add(isSuppressed, undefined, isBlocking ? undefined : lastCommandAt);
    result.then(
      (reply) => slot.resolve(reply),
      (error: unknown) => slot.reject(error),
    );
  }

  #endWhenDone(): void {
    if (this.#replies.length > 0) return;
    this.#inFlightKeys.end();
    // An end gives the other side a second to read the rest.
    if (this.#socket.outboundBytes > 0) return;
    const hasMore = this.#waiting !== undefined || this.#socket.reader.waitingBytes > 0;
    if (this.#session.isClosing || (this.#session.isInputEnded && !hasMore)) {
      this.#socket.end("it has left");
    }
  }
}

/**
 * Tells a client that knows slots where a key is at home, now and then.
 *
 * Any member serves any key, so nothing has to be refused. But a client whose map is old goes on
 * taking the longer way, and few ask for a new map by themselves: a `MOVED` makes them. It is told
 * once in a while, and only when the home has just been heard: nobody is sent to a node that is
 * gone, or back and forth.
 */

const REDIRECT_INTERVAL_MS = 1_000;

function movedRedirect(session: RedisSession, invocation: Invocation): ErrorReply | undefined {
  const { slots } = session.server;
  if (slots === undefined || performance.now() - session.redirectedAt < REDIRECT_INTERVAL_MS) {
    return undefined;
  }
  const [key] = commandKeys(invocation);
  if (key === undefined) return undefined;
  const slot = slotOf(toFullKey(bucketOf(0), key));
  const home = slots.redirectTarget(slot);
  if (home === undefined) return undefined;
  session.redirectedAt = performance.now();
  return new ErrorReply(`MOVED ${slot} ${formatAddress(home)}`);
}
