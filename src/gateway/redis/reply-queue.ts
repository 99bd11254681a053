/**
 * The reply queue of one connection. Commands complete in any order, but their replies must be sent
 * in command order.
 *
 *     GET a ─▶ reply 1 ……………… ready ─▶ written
 *     PING  ─▶ reply 2   ready ………………… written after reply 1
 */
import type { SuccessOutcome } from "../../client/request/call.ts";
import { assert } from "../../core/base/assert.ts";
import type { Receiver } from "./session/runs.ts";
import type { CommandSpec, StoreCall } from "./session/command-spec.ts";
import { toErrorReply } from "./resp/redis-error.ts";
import { ErrorReply, replyBytes, type RespReply } from "../../core/commands/reply.ts";
import type { RedisSession } from "./session/session.ts";
import { ReplySize, retainableReply } from "./resp/reply-size.ts";
import { isNoPermission } from "./session/program-session.ts";

/** The connection to which replies are written. */
export interface ReplySink {
  /** While this is false, replies wait in the queue. */
  readonly isWritable: boolean;
  writeReply(reply: RespReply): void;
  /** Called after replies have left the queue. */
  onDequeued(): void;
  /** Calls `flush` at the end of the tick, when other replies may be ready too. */
  flushLater(): void;
  /** Called when a reply is ready but cannot be written yet. */
  onHeld(): void;
}

/**
 * The placeholder for one command's reply. It receives the store's result directly, which avoids a
 * promise per command.
 */
class QueuedReply implements Receiver<SuccessOutcome> {
  readonly isSuppressed: boolean;
  readonly command: CommandSpec | undefined;
  readonly startedAt: number;
  reply: RespReply | undefined = undefined;
  next: QueuedReply | undefined = undefined;
  /** The size of the arguments until the reply is ready, and then the size of the reply. */
  heldBytes = 0;
  /** Whether the reply keeps no larger buffer alive than `heldBytes` counts. */
  #isRetained = false;
  /** The size of the rows that the command loads, until the reply is ready. */
  expectedBytes = 0;
  readonly #queue: ReplyQueue;
  #call: StoreCall | undefined;

  constructor(
    queue: ReplyQueue,
    isSuppressed: boolean,
    command: CommandSpec | undefined,
    call: StoreCall | undefined,
  ) {
    this.command = command;
    this.startedAt = queue.session.lastCommandAt;
    this.#queue = queue;
    this.isSuppressed = isSuppressed;
    this.#call = call;
  }

  get isStoreCall(): boolean {
    return this.#call !== undefined;
  }

  onResult(done: SuccessOutcome): void {
    let reply: RespReply;
    try {
      reply = this.#call!.read(done);
    } catch (error) {
      reply = toErrorReply(error);
    }
    this.resolve(reply);
  }

  resolve(reply: RespReply): void {
    assert(this.reply === undefined, "a command has got a second reply");
    try {
      this.reply = Array.isArray(reply) ? new ReplySize().add(reply) : reply;
    } catch (error) {
      this.reply = toErrorReply(error);
    }
    // The coordinator checks the steps of a block or a script, and may be another node.
    if (reply instanceof ErrorReply && isNoPermission(reply.text)) {
      this.#queue.session.recordRefusal("lacks a grant for a key or channel", this.command?.name);
    }
    this.#queue.onReady(this);
  }

  /** Call this if the reply has to wait for a slow reader. */
  retain(): void {
    if (this.reply === undefined || this.#isRetained) return;
    this.#isRetained = true;
    this.reply = retainableReply(this.reply);
    this.#call = undefined;
  }

  reject(error: unknown): void {
    this.resolve(toErrorReply(error));
  }
}

export class ReplyQueue {
  readonly session: RedisSession;
  length = 0;
  /** The sums of the fields of the same names in all queued replies. */
  heldBytes = 0;
  expectedBytes = 0;
  readonly #sink: ReplySink;
  #first: QueuedReply | undefined = undefined;
  #last: QueuedReply | undefined = undefined;

  constructor(session: RedisSession, sink: ReplySink) {
    this.session = session;
    this.#sink = sink;
  }

  add(isSuppressed: boolean, command?: CommandSpec, call?: StoreCall): QueuedReply {
    const queued = new QueuedReply(this, isSuppressed, command, call);
    if (this.#last === undefined) this.#first = queued;
    else this.#last.next = queued;
    this.#last = queued;
    this.length++;
    return queued;
  }

  /** Records the memory of the newest command, unless it has completed already. */
  chargeLast(heldBytes: number, expectedBytes: number): void {
    const queued = this.#last;
    if (queued === undefined || queued.reply !== undefined) return;
    this.#charge(queued, heldBytes, expectedBytes);
  }

  onReady(ready: QueuedReply): void {
    this.#charge(ready, replyBytes(ready.reply!), 0);
    if (ready.isStoreCall) return this.#sink.flushLater();
    if (ready === this.#first) return this.flush();
    if (!this.#sink.isWritable) ready.retain();
    this.#sink.onHeld();
  }

  /** Writes completed replies in order for as long as the sink is writable. */
  flush(): void {
    const { length } = this;
    let queued = this.#first;
    const now = queued?.reply === undefined ? 0 : performance.now();
    // Rule R16: A reply that is ready waits for all earlier ones.
    while (queued?.reply !== undefined && this.#sink.isWritable) {
      this.session.server.stats.onReply(queued.command, queued.reply, now - queued.startedAt);
      if (!queued.isSuppressed) this.#sink.writeReply(queued.reply);
      this.heldBytes -= queued.heldBytes;
      queued = queued.next;
      this.length--;
    }
    this.#first = queued;
    if (queued === undefined) this.#last = undefined;
    else if (!this.#sink.isWritable) this.#retainReady();
    if (this.length < length) this.#sink.onDequeued();
    else this.#sink.onHeld();
  }

  #retainReady(): void {
    for (let queued = this.#first; queued !== undefined; queued = queued.next) queued.retain();
  }

  #charge(queued: QueuedReply, heldBytes: number, expectedBytes: number): void {
    this.heldBytes += heldBytes - queued.heldBytes;
    this.expectedBytes += expectedBytes - queued.expectedBytes;
    queued.heldBytes = heldBytes;
    queued.expectedBytes = expectedBytes;
  }
}
