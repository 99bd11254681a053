/**
 * Answers leave in the order of their commands, and are ready in any order.
 *
 *     GET a ─▶ place 1 ……………… ready ─▶ written
 *     PING  ─▶ place 2   ready ………………… written behind it
 */
import type { ResultHandler, SuccessOutcome } from "../../client/request/call.ts";
import type { ClientRequest } from "../../core/protocol/requests.ts";
import type { StoreCall } from "./session/command-spec.ts";
import { toErrorReply } from "./resp/redis-error.ts";
import type { RespReply } from "./resp/reply.ts";
import type { RedisSession } from "./session/session.ts";
import { ReplySize } from "./resp/reply-size.ts";

/** Where the replies go. */
export interface ReplySink {
  /** Else they wait here, where a value that is stored in this process takes no room. */
  readonly isWritable: boolean;
  writeReply(reply: RespReply): void;
  /** There are fewer replies to come now. */
  onDequeued(): void;
}

/** Where the reply of one command will be: who waits for it is this, and no promise. */
export class ReplySlot implements ResultHandler<RespReply> {
  readonly isSuppressed: boolean;
  /** Of a command that takes a while. */
  readonly startedAt: number | undefined;
  reply: RespReply | undefined = undefined;
  next: ReplySlot | undefined = undefined;
  readonly #queue: ReplyQueue;
  readonly #call: StoreCall | undefined;

  constructor(
    queue: ReplyQueue,
    isSuppressed: boolean,
    call: StoreCall | undefined,
    startedAt: number | undefined,
  ) {
    this.#queue = queue;
    this.startedAt = startedAt;
    this.isSuppressed = isSuppressed;
    this.#call = call;
  }

  read(done: SuccessOutcome, request: ClientRequest): RespReply {
    this.#queue.session.receipts.add(done, request);
    return this.#call!.read(done);
  }

  resolve(reply: RespReply): void {
    try {
      this.reply = Array.isArray(reply) ? new ReplySize().add(reply) : reply;
    } catch (error) {
      this.reply = toErrorReply(error);
    }
    this.#queue.onReady(this);
  }

  reject(error: unknown): void {
    this.resolve(toErrorReply(error));
  }
}

export class ReplyQueue {
  readonly session: RedisSession;
  length = 0;
  readonly #sink: ReplySink;
  #first: ReplySlot | undefined = undefined;
  #last: ReplySlot | undefined = undefined;

  constructor(session: RedisSession, sink: ReplySink) {
    this.session = session;
    this.#sink = sink;
  }

  add(isSuppressed: boolean, call?: StoreCall, startedAt?: number): ReplySlot {
    const slot = new ReplySlot(this, isSuppressed, call, startedAt);
    if (this.#last === undefined) this.#first = slot;
    else this.#last.next = slot;
    this.#last = slot;
    this.length++;
    return slot;
  }

  onReady(ready: ReplySlot): void {
    if (ready.startedAt !== undefined) {
      this.session.server.concurrencyLimit.onCompleted(ready.startedAt);
    }
    if (ready === this.#first) this.flush();
  }

  /** Tells what is ready, as far as the listener takes it. */
  flush(): void {
    const { length } = this;
    let slot = this.#first;
    while (slot?.reply !== undefined && this.#sink.isWritable) {
      if (!slot.isSuppressed) this.#sink.writeReply(slot.reply);
      slot = slot.next;
      this.length--;
    }
    this.#first = slot;
    if (slot === undefined) this.#last = undefined;
    if (this.length < length) this.#sink.onDequeued();
  }
}
