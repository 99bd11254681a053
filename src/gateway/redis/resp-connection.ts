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
import type { HostLimits } from "../../server/config/host-limits.ts";
import type { Plant } from "../../net/tcp/turn-socket.ts";
import { type Answer, Ask, type Given } from "./session/command.ts";
import type { CommandLimits } from "./resp/command-reader.ts";
import { type CommandHandler, CommandSocket } from "./resp/command-socket.ts";
import { homeHint } from "./session/home-hint.ts";
import { failureOf } from "./resp/refusal.ts";
import { Failure, type Pushes, type Reply, Status } from "./resp/reply.ts";
import { type Listener, ReplyLine } from "./resp/reply-line.ts";
import { writeReply } from "./resp/reply-writer.ts";
import type { Session } from "./session/session.ts";
import { TouchedKeys } from "./session/touched-keys.ts";

/** Of somebody who has not said who he is. */
const STRANGER_LIMITS: CommandLimits = {
  wordsMax: 10,
  wordBytesMax: 16 * 1024,
  commandBytesMax: 64 * 1024,
};
/** Received and not begun: as much as one read of a socket brings. */
const WAITING_BYTES_MAX = 64 * 1024;
/** Unfinished commands of all connections together: a flood of them must not take all memory. */
const HELD_BYTES_MAX = 512 * 1024 * 1024;
const TOO_MUCH_HELD = new Failure("OVERLOADED too many large commands arrive at once");
const QUEUED = new Status("QUEUED");
const WHILE_LISTENING = /^(?:.*subscribe|ping|quit|reset)$/;
const ONLY_LISTENS = new Failure(
  "ERR only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context",
);
const NOT_TRUSTED = new Failure("NOAUTH Authentication required.");

export interface ConnectionSetup {
  readonly plant: Plant;
  readonly limits: HostLimits;
  readonly commandLimits: CommandLimits;
  readonly onClosed: (session: Session) => void;
}

export class RespConnection implements CommandHandler, Listener {
  readonly #session: Session;
  readonly #setup: ConnectionSetup;
  readonly #socket: CommandSocket;
  readonly #replies: ReplyLine;
  readonly #touched: TouchedKeys = new TouchedKeys();
  /** The command that cannot begin yet. */
  #waiting: Given | undefined = undefined;
  /** With strangers. */
  readonly #patience: NodeJS.Timeout | undefined = undefined;
  #heldBytes = 0;
  #isServing = false;
  #isPaused = false;

  constructor(socket: Socket, session: Session, setup: ConnectionSetup) {
    this.#session = session;
    this.#setup = setup;
    this.#socket = new CommandSocket(socket, this, setup.plant, STRANGER_LIMITS);
    this.#replies = new ReplyLine(session, this);
    if (session.user === undefined) this.#patience = this.#waitForName();
    socket.once("end", () => {
      session.hasSaidAll = true;
      this.#endWhenDone();
    });
  }

  onCommands(): void {
    this.#serve();
    this.#noteHeld(this.#socket.reader.heldBytes);
    const isSmall = this.#heldBytes <= WAITING_BYTES_MAX;
    if (isSmall || this.#session.server.heldBytes <= HELD_BYTES_MAX) return;
    this.#settle(TOO_MUCH_HELD);
    this.leave();
  }

  onWritten(): void {
    this.#replies.goOn();
    this.#serve();
  }

  get isTaking(): boolean {
    return this.#socket.outboundBytes < this.#setup.limits.clientOutboundBytesMax;
  }

  hear(reply: Reply): void {
    if (this.#socket.isOpen) writeReply(this.#socket.writer, reply, this.#session.protocol);
  }

  onShorter(): void {
    this.#serve();
  }

  onClose(): void {
    clearTimeout(this.#patience);
    this.#noteHeld(0);
    this.#session.isLeaving = true;
    this.#setup.onClosed(this.#session);
  }

  /** What nobody has asked for cannot be held back by reading less: who lags behind is let go. */
  push(pushes: Pushes): void {
    if (this.isTaking) this.hear(pushes);
    else this.destroy("it does not take its messages");
  }

  /** Takes nothing more, answers what is open, and closes. */
  leave(): void {
    this.#session.isLeaving = true;
    this.#endWhenDone();
  }

  destroy(reason: string): void {
    this.#socket.destroy(reason);
  }

  #waitForName(): NodeJS.Timeout {
    const tooLate = (): void => {
      if (this.#session.user === undefined) this.destroy("it does not say who it is");
    };
    return setTimeout(tooLate, this.#setup.limits.greetingTimeoutMs);
  }

  #noteHeld(bytes: number): void {
    this.#session.server.heldBytes += bytes - this.#heldBytes;
    this.#heldBytes = bytes;
  }

  #serve(): void {
    // A command that is answered at once ends here again.
    if (this.#isServing) return;
    this.#isServing = true;
    while (this.#beginNext()) continue;
    this.#isServing = false;
    this.#endWhenDone();
    const isWaiting = this.#socket.reader.waitingBytes >= WAITING_BYTES_MAX;
    if (isWaiting === this.#isPaused) return;
    this.#isPaused = isWaiting;
    if (isWaiting) this.#socket.pause();
    else this.#socket.resume();
  }

  /** False when there is nothing to begin now. */
  #beginNext(): boolean {
    if (this.#session.isLeaving || this.#isFull || !this.isTaking) return false;
    const next = this.#waiting ?? this.#readNext();
    if (next === undefined) return false;
    if (next instanceof Failure) {
      this.#settle(next);
      return true;
    }
    if (!this.#mayBegin(next)) {
      this.#waiting = next;
      return false;
    }
    this.#waiting = undefined;
    this.#begin(next);
    return true;
  }

  get #isFull(): boolean {
    const { length } = this.#replies;
    const isPaced = length > 0 && this.#session.server.pace.isFull;
    return isPaced || length >= this.#setup.limits.clientInFlightMax;
  }

  /** A failure in place of what is no command. */
  #readNext(): Given | Failure | undefined {
    const session = this.#session;
    const { reader } = this.#socket;
    reader.limits = session.user === undefined ? STRANGER_LIMITS : this.#setup.commandLimits;
    const words = reader.next();
    if (words === undefined) {
      if (reader.problem === undefined) return undefined;
      session.isLeaving = true;
      return new Failure(`ERR Protocol error: ${reader.problem}`);
    }
    const command = session.server.commands.find(words);
    if (!(command instanceof Failure)) return { command, words };
    if (session.transaction !== undefined) session.transaction.isBroken = true;
    return command;
  }

  #mayBegin(given: Given): boolean {
    if (this.#replies.length > 0) return this.#touched.admits(given);
    this.#touched.start(given);
    return true;
  }

  #begin(given: Given): void {
    const session = this.#session;
    session.server.commandCount++;
    session.lastCommand = given.command.name;
    session.lastCommandAt = performance.now();
    try {
      this.#settle(this.#run(given), given.command.flags.includes("blocking"));
    } catch (error) {
      this.#settle(failureOf(error));
    }
  }

  #run(given: Given): Answer {
    const session = this.#session;
    const { name, flags, run } = given.command;
    if (session.user === undefined && !flags.includes("no_auth")) return NOT_TRUSTED;
    if (flags.includes("admin")) session.refuseUnlessAllowed("admin", "");
    if (session.onlyListens && !WHILE_LISTENING.test(name)) return ONLY_LISTENS;
    const { transaction } = session;
    if (transaction === undefined || flags.includes("no_multi")) {
      return homeHint(session, given) ?? run(session, given.words);
    }
    transaction.keep(given);
    return QUEUED;
  }

  /** How long a command takes that waits on purpose says nothing of the pace. */
  #settle(answer: Answer, isBlocking = false): void {
    const isSilent = !this.#session.takesReply();
    const isLater = answer instanceof Ask || answer instanceof Promise;
    if (!isLater) return this.#replies.add(isSilent).resolve(answer);
    const { server, keyspace, lastCommandAt } = this.#session;
    if (!isBlocking) server.pace.onBegun();
    if (answer instanceof Ask) {
      keyspace.start(answer.request, this.#replies.add(isSilent, answer, lastCommandAt));
      return;
    }
    const place = this.#replies.add(isSilent, undefined, isBlocking ? undefined : lastCommandAt);
    answer.then(
      (reply) => place.resolve(reply),
      (error: unknown) => place.reject(error),
    );
  }

  #endWhenDone(): void {
    if (this.#replies.length > 0) return;
    this.#touched.end();
    // An end gives the other side a second to read the rest.
    if (this.#socket.outboundBytes > 0) return;
    const hasMore = this.#waiting !== undefined || this.#socket.reader.waitingBytes > 0;
    if (this.#session.isLeaving || (this.#session.hasSaidAll && !hasMore)) {
      this.#socket.end("it has left");
    }
  }
}
